import t from 'tap';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { checksPerTickMax, idsPerCallMax, idsPerSegment } from '../../../placement/limits.js';
import { must } from '../../../src/base/assert.js';

/** Returns a cluster whose last shard must leave a draining store, which the planner has not noticed yet. */
function clusterWithRepair() {
  const cluster = new SimCluster();
  cluster.balancing = false;
  const [a = 0, b = 0, c = 0, draining = 0] = Array.from({ length: 4 }, () => cluster.addStore());
  cluster.createPlacedKeyspace(Array.from({ length: 32 }, () => [a, b, c]));
  for (let ids = 0; ids < idsPerSegment; ids += idsPerCallMax)
    cluster.apply({ kind: 'allocateIds', count: idsPerCallMax });
  cluster.createPlacedKeyspace([[a, b, draining]]);
  cluster.run(8);
  cluster.apply({ kind: 'setStoreState', storeId: draining, state: 'draining' });
  const { planner } = cluster;
  const shardIds = [...cluster.shards.keys()];
  const last = must(shardIds.pop(), 'the last shard');
  const checkOne = (): void => planner.tick(() => true);
  return { planner, shardIds, last, checkOne };
}

t.test('shards that are queued again and again do not starve one with a distant id', async (t) => {
  const { planner, shardIds, last, checkOne } = clusterWithRepair();
  for (let tick = 0; tick < 2 * shardIds.length; tick++) {
    for (const shardId of [...shardIds, last]) planner.shardChanged(shardId);
    checkOne();
  }
  t.ok(planner.table.onShard(last));
});

t.test('a new leader queues a shard that needs a repair, however many first reports there are', async (t) => {
  const { planner, last, checkOne } = clusterWithRepair();
  // The first plan only makes the planner fetch ids for its operators.
  for (let attempt = 0; attempt < 2; attempt++) {
    for (let at = 0; at < checksPerTickMax; at++) planner.shardReported(2 * idsPerSegment + at, false);
    planner.shardReported(last, true);
    for (let tick = 0; tick < 4; tick++) checkOne();
  }
  t.ok(planner.table.onShard(last));
});
