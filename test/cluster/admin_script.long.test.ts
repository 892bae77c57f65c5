import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { errorMessage } from '../../src/base/thrown.js';
import { AdminClient, connect, type Kv } from '../../src/client/index.js';
import { type LocalCluster, startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';

const moves = 20;
const restartIntervalMs = 15_000;
/** With 500 kB in each shard, this makes the script outlast several restarts on any machine. */
const snapshotBytesPerSecond = 250_000;

async function runLoad(kv: Kv, isDone: () => boolean): Promise<{ calls: number; failures: string[] }> {
  const load = { calls: 0, failures: [] as string[] };
  const work = async (worker: number): Promise<void> => {
    for (let round = 0; !isDone(); round++) {
      const key = `load/${worker}/${round % 100}`;
      try {
        await kv.set(key, round);
        if ((await kv.get(key)).value !== round) load.failures.push(`${key} lost the value ${round}`);
      } catch (error) {
        load.failures.push(errorMessage(error));
      }
      load.calls += 2;
      await setTimeout(80);
    }
  };
  await Promise.all([0, 1, 2, 3].map(work));
  return load;
}

/** Alternates between orderly stops and kills. Returns the number of restarts. */
async function restartLeaders(cluster: LocalCluster, admin: AdminClient, isDone: () => boolean): Promise<number> {
  const startMs = performance.now();
  let restarts = 0;
  while (!isDone()) {
    await setTimeout(100);
    if (performance.now() - startMs < (restarts + 0.5) * restartIntervalMs) continue;
    const leader = cluster.placements[(await admin.clusterStatus()).leaderId - 1];
    if (leader === undefined) continue;
    await (restarts++ % 2 === 0 ? leader.stop() : leader.kill());
    await leader.start();
  }
  return restarts;
}

t.test('a script with set -e reshapes a loaded cluster while the placement leader keeps restarting', async (t) => {
  const cluster = await startLocalCluster({ stores: 3, placements: 3 });
  t.teardown(() => cluster.stop());
  await cluster.createKeyspace('orders', { shards: moves });
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  const kv = await connect({ ...cluster.connection, keyspace: 'orders' });
  t.teardown(() => kv.close());
  await admin.setSettings({ snapshot_bytes_per_second: snapshotBytesPerSecond, 'pause.splits': true });
  for (let i = 0; i < 10 * moves; i++) await kv.set(`bulk/${i}`, randomBytes(37_500).toString('base64'));
  const shardIds: string[] = [];
  for await (const { route } of admin.listShards('orders')) shardIds.push(String(route?.shard?.shardId));

  const words = ['test/cluster/admin_script.sh', process.execPath, resolve('bin'), cluster.dataDir, ...shardIds];
  const script = spawn('sh', words, { env: { ...process.env, ...cluster.environment }, detached: true });
  // The new store outlives the script, in its process group.
  t.teardown(() => void process.kill(-must(script.pid, 'a process'), 'SIGKILL'));
  let output = '';
  for (const stream of [script.stdout, script.stderr]) stream.on('data', (chunk) => (output += String(chunk)));
  const isDone = (): boolean => script.exitCode !== null || script.signalCode !== null;
  const [load, restarts] = await Promise.all([
    runLoad(kv, isDone),
    restartLeaders(cluster, admin, isDone),
    once(script, 'exit'),
  ]);

  t.equal(script.exitCode, 0, 'the script succeeds', { output: output.slice(-1_000) });
  t.strictSame(load.failures, [], `none of ${load.calls} data calls fails`);
  t.ok(restarts >= 2, `the placement leader was restarted ${restarts} times`);
  const requested = (await admin.listOperators({ history: true })).filter(({ source }) => source === 'admin');
  t.strictSame(
    requested.map(({ state }) => state),
    shardIds.map(() => 'success'),
    'each move ran once',
  );
  const stores = (await admin.listStores()).sort((a, b) => a.storeId - b.storeId);
  t.strictSame(
    stores.map(({ replicaCount }) => replicaCount),
    [moves, 0, moves, moves],
  );
  t.strictSame((await admin.getKeyspacePolicy('orders')).leaderOn, [{ key: 'host', values: ['h4'] }]);
});
