import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { AuditEntry } from '../../../placement/audit_log.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { clusterFor } from '../../cluster/support.js';
import { type Ended, runSkerry } from './support/run_skerry.js';
import { testDirectory } from '../../support/test_directory.js';

t.test('the CLI alone can manage the users of a cluster with TLS', async (t) => {
  const log = join(testDirectory(t), 'audit.jsonl');
  const cluster = await clusterFor(t, { stores: 1, tls: true, placementFlags: ['--audit-log', log] });
  await writeCertificates({ directory: cluster.certificates, hosts: [], users: ['web'], days: 1 });
  const run = (command: string, name = 'user-admin', token = ''): Promise<Ended> => {
    const { cert, key } = certificatePaths(cluster.certificates, name);
    const who = { SKERRY_TLS_CERT: cert, SKERRY_TLS_KEY: key, ...(token === '' ? {} : { SKERRY_TOKEN: token }) };
    return runSkerry(command.split(' '), { env: { ...cluster.environment, ...who } });
  };
  const does = async (command: string, name?: string, token?: string, code: number = exitCodes.ok): Promise<string> => {
    const ended = await run(command, name, token);
    t.equal(ended.code, code, `${command}: ${ended.stderr}`);
    return ended.stdout.toString().trim();
  };
  const { denied } = exitCodes;
  await does('keyspace create orders --replicas 1');
  t.equal(await does('access status'), 'access: required\nadministrators: admin');
  t.match((await run('user set admin')).stderr, /admin would be locked out/);
  await does('store list', 'user-web', '', denied);
  await does('role set shop read:orders write:orders:web/ write:orders:["web"] cluster-read');
  t.match(await does('role list'), /shop +read:orders write:orders:web\/ write:orders:\["web"\] cluster-read/);
  await does('user set web shop');
  await does('kv set web/1 x --keyspace orders', 'user-web');
  const refused = await run('kv set other x --keyspace orders', 'user-web');
  t.equal(refused.code, denied);
  t.match(refused.stderr, /user web lacks the grant write .*\[PERMISSION_DENIED\]/);

  const made = await does('token create web --expires-in 1d --output json');
  const { token, tokenId } = JSON.parse(made) as { token: string; tokenId: number };
  t.equal(await does('kv get web/1 --keyspace orders', 'user-admin', token), 'x');
  await does('access open', 'user-admin', token, denied);
  await does(`token revoke ${tokenId}`);
  await does('kv get web/1 --keyspace orders', 'user-admin', token, denied);
  t.notOk((await does('token list')).includes(token));

  t.match((await run('access open', 'placement')).stderr, /TLS implies access control/);
  t.match((await run('user delete admin', 'placement')).stderr, /must keep a user who has the role admin/);
  await does('user set web admin', 'placement');
  await does('user delete admin', 'user-web');
  const entries = readFileSync(log, 'utf8').trimEnd().split('\n');
  const calls = entries.map((line) => JSON.parse(line) as AuditEntry).map(({ user, outcome }) => `${user} ${outcome}`);
  t.ok(calls.includes('web permissionDenied') && calls.includes('a server ok') && calls.includes('admin ok'));
  t.notOk(entries.join().includes(token));
});
