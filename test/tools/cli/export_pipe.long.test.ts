import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package_root.js';
import { connect } from '../../../src/client/index.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { readSnapshotsMax } from '../../../store/history/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { ended, skerryInShell } from './support/run_skerry.js';

t.test('an export closes its snapshot if its reader exits early, or if it is interrupted', async (t) => {
  const cluster = await startLocalCluster({ stores: 3 });
  t.teardown(() => cluster.stop());
  await using kv = await connect({ placement: cluster.placement });
  await Promise.all(Array.from({ length: 3_000 }, (_, at) => kv.set(['row', at], 'x'.repeat(1_000))));
  const command = `${skerryInShell()} kv export --placement ${cluster.placement} | head -1`;
  assertMatch(t, await ended(spawn('sh', ['-c', command], { stdio: ['ignore', 'pipe', 'pipe'] })), { stderr: '' });
  const args = [join(packageRoot, 'bin/skerry.js'), 'kv', 'export', '--placement', cluster.placement];
  const interrupted = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(interrupted.stdout, 'readable');
  interrupted.kill('SIGINT');
  interrupted.stdout.resume();
  t.strictSame(await once(interrupted, 'exit'), [null, 'SIGINT']);
  await using snapshots = new AsyncDisposableStack();
  for (let at = 0; at < readSnapshotsMax; at++) snapshots.use(await kv.snapshot());
  t.pass('all snapshots of the store are available');
});
