import t from 'tap';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { connect } from '../../../src/client/index.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { runSkerry } from './support/run_skerry.js';

t.test('the command line and an application see the same data', async (t) => {
  const cluster = await startLocalCluster({ stores: 1 });
  await cluster.createKeyspace('default');
  const app = await connect({ placement: cluster.placement, timeoutMs: 60_000 });
  t.teardown(() => app.close().finally(() => cluster.stop()));
  const kv = async (args: string[], input = ''): Promise<string> => {
    const { code, stdout, stderr } = await runSkerry(['--timeout', '60000', 'kv', ...args], {
      env: cluster.environment,
      input,
    });
    t.equal(code, exitCodes.ok, `kv ${args.join(' ')}: ${stderr}`);
    return stdout.toString();
  };

  await kv(['import', '--key', 'id', '--key-prefix', '["user"]', '--numbers', 'id'], 'id;name\r\n7;Ada\r\n8;Bo\r\n');
  t.strictSame((await app.get(['user', 7])).value, { id: 7, name: 'Ada' });
  await app.increment(['user', 7, 'logins']);
  await kv(['set', '["user"]', 'true', '--json']);
  await kv(['set', '["user"]', '--stdin'], 'false\n');
  t.strictSame((await app.get(['user'])).value, false);

  const scanned = await kv(['scan', '--prefix', '["user"]']);
  t.strictSame(scanned.trimEnd().split('\n').sort(), [
    '["user", 7, "logins"]\t1',
    '["user", 7]\t{"id":7,"name":"Ada"}',
    '["user", 8]\t{"id":8,"name":"Bo"}',
  ]);
  await app.lock('hidden');
  t.equal(await kv(['count']), '4\n');
  await kv(['delete', '--stdin'], scanned);
  t.equal(await app.count({}), 1);

  await app.raw.history.setRetention(60_000);
  await app.set(['t', 'a#indexes', 0], 1);
  await app.set(['t', 'b'], 2);
  const prefix = ['--prefix', '["t"]'];
  t.equal(await kv(['scan', ...prefix, '--limit', '1']), '["t", "b"]\t2\n', 'index rows are hidden');
  t.equal(await kv(['count', ...prefix]), '1\n');
  t.equal(await kv(['watch', ...prefix, '--full-scan', '--limit', '1']), 'set\t["t", "b"]\t2\n');
  const exported = await kv(['export', ...prefix]);
  t.equal(exported.trimEnd().split('\n').length, 1);
  const changes = await kv(['changes', ...prefix, '--snapshot', '--limit', '1']);
  t.ok(changes.startsWith(`{"type":"set",${exported.slice(1, exported.indexOf('"value"'))}`), changes);
  t.equal(await kv(['count', '--prefix', '["t", "a#indexes"]']), '1\n', 'unless the prefix names them');
  t.equal(await kv(['delete', ...prefix, '--full-scan', '--dry-run']), '2\n');
});
