import t from 'tap';
import { must } from '../../src/base/assert.js';
import { mergedShardsMax } from '../../store/limits.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('a store that missed more merges than are remembered gets a replica of the merged shard', async (t) => {
  const splitKeys = Array.from({ length: mergedShardsMax + 3 }, (_, at) => `k${100 + at}`);
  const { clock, cluster, admin, store, connect } = await startWholeCluster(
    t,
    { stores: 3, placements: 1 },
    { splitKeys },
  );
  const client = await connect();
  for (const key of ['a', ...splitKeys]) await clock.resolve(client.set(key, key));
  await admin((one) => one.setSettings({ 'pause.balancing': true }));
  const returning = store(2);
  const { storeId } = returning;
  const boot = returning.boot.bind(returning);
  returning.boot = () => undefined;
  returning.kill();
  await clock.advance(5_000);
  for (const { shardId } of cluster.shards()) await admin((one) => one.removeReplica({ shardId, storeId, wait: true }));
  const { shardId: targetShardId } = must(cluster.shards()[0], 'a shard');
  for (const { shardId } of cluster.shards().slice(1))
    await admin((one) => one.mergeShards({ shardId, targetShardId, wait: true }));

  boot();
  await clock.advance(3_000);
  await admin((one) => one.addReplica({ shardId: targetShardId, storeId, learner: false, wait: false }));
  const { replicas } = must(returning.store, 'the store');
  await clock.advance(30_000);
  t.strictSame(
    [...replicas.machines()].map(({ shardId, phase }) => [shardId, phase]),
    [[targetShardId, 'normal']],
  );
  const limits = { limit: 100, maxBytes: 1 << 20, reverse: false };
  const page = await clock.resolve(replicas.engine.scan({ start: Buffer.from('d'), end: Buffer.from('e'), ...limits }));
  t.equal(page.rows.length, splitKeys.length + 1, 'destroying the merged replicas has deleted no row of the snapshot');
});
