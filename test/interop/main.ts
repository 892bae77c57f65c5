import { execFile } from 'node:child_process';
import { cpSync, readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { connect } from '../../src/client/index.js';
import { certificatePaths, writeCertificates } from '../../src/tools/certificates/certificates.js';
import { startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { assertMatch } from '../support/assertions.js';
import { hosts, users } from '../net/tls/support/unusual_names.js';

/* `npm run interop` checks Skerry with Python and Go. It downloads and compiles their gRPC libraries. */

const timeout = 1_800_000;
t.setTimeout(timeout);
const run = promisify(execFile);
const root = t.testdir();

await t.test('Go accepts the certificates of skerry cert', { timeout }, async (t) => {
  const directory = join(root, 'certs');
  await writeCertificates({ directory, hosts: [...hosts.keys()], users, days: 20_000 });
  const file = (name: string): string => certificatePaths(directory, name).cert;
  const servers = [...hosts.values(), 'other.example'].map((host) => `${file('store')}=${host}`);
  const program = join(packageRoot, 'test/interop/verify_certificates.go');
  const { stdout } = await run('go', [
    'run',
    program,
    file('ca'),
    ...servers,
    ...users.map((name) => file(`user-${name}`)),
  ]);
  t.match(stdout, /^\S+=other\.example x509: certificate is valid for [^\n]+\n$/, 'only the wrong host fails');
});

// The commands generate files, so they run in a copy.
for (const name of ['examples/grpc', 'proto', 'buf.yaml'])
  cpSync(join(packageRoot, name), join(root, name), { recursive: true });
symlinkSync(join(packageRoot, 'node_modules'), join(root, 'node_modules'));
const page = readFileSync(join(packageRoot, 'docs/grpc.md'), 'utf8');

for (const language of ['Python', 'Go']) {
  await t.test(`the commands for ${language} in docs/grpc.md work`, { timeout }, async (t) => {
    const commands =
      new RegExp(`^## ${language}\\n.*?\`\`\`sh\\n(.*?)\\n\`\`\``, 'ms').exec(page)?.[1]?.split('\n') ?? [];
    const cwd = join(root, 'examples/grpc', language.toLowerCase());
    await run('sh', ['-ec', commands.slice(0, -1).join('\n')], { cwd });
    // With one replica per shard, a request for a wrongly hashed key reaches a store that cannot serve it.
    const cluster = await startLocalCluster({ stores: 3, tls: true });
    t.teardown(() => cluster.stop());
    await cluster.createKeyspace('default');
    const create = ['keyspace', 'create', 'hashed', '--shards', '6', '--replicas', '1', '--timeout', '60000'];
    assertMatch(t, await runSkerry(create, { env: cluster.environment }), { code: 0 });
    const keys = ['a', 'b', 'c', 'grüße', 'x{tag}y', 'x{}{y}', 'user/7'];
    for (const keyspace of ['default', 'hashed']) {
      const env = { ...process.env, ...cluster.environment, SKERRY_KEYSPACE: keyspace };
      const { stdout } = await run('sh', ['-ec', `${commands.at(-1) ?? ''} "$@"`, 'sh', ...keys], { cwd, env });
      const kv = await connect({ ...cluster.connection, keyspace, timeoutMs: 60_000 });
      const entries = await Promise.all(['greeting', ...keys].map((key) => kv.get(key))).finally(() => kv.close());
      t.strictSame(
        entries.map(({ value }) => value),
        entries.map(() => ({ from: language })),
        keyspace,
      );
      t.equal(stdout, entries.map(({ key, revision }) => `${String(key)} ${language} ${String(revision)}\n`).join(''));
    }
  });
}
