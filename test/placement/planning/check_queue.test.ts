import t from 'tap';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { checksPerTickMax, idsPerCallMax, idsPerSegment } from '../../../placement/limits.js';
import { newOperator } from '../../../placement/operators/operator.js';
import { addSteps } from '../../../placement/operators/plans.js';
import { finish } from '../../../placement/paced_work.js';
import { moveLimitsDefault } from '../../../placement/planning/planning_settings.js';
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
  return { planner, last };
}

t.test('shards that are queued again and again do not starve one with a distant id', async (t) => {
  const { planner, last } = clusterWithRepair();
  for (let tick = 0; tick < 4; tick++) {
    for (let shardId = 1; shardId <= 2 * checksPerTickMax; shardId++) planner.shardReported(shardId, false);
    planner.shardChanged(last);
    finish(planner.checkShards());
  }
  t.ok(planner.table.onShard(last));
});

t.test('a new leader queues a shard that needs a repair, however many first reports there are', async (t) => {
  const { planner, last } = clusterWithRepair();
  // A full queue leaves no room for the patrol, which would also find the shard.
  const fillQueue = (): void => {
    for (let at = 0; at < 2 * checksPerTickMax; at++) planner.shardReported(2 * idsPerSegment + at, false);
  };
  // The first plan only makes the planner fetch ids for its operators.
  for (let attempt = 0; attempt < 2; attempt++) {
    fillQueue();
    planner.shardReported(last, true);
    for (let tick = 0; tick < 2; tick++) finish(planner.checkShards());
  }
  t.ok(planner.table.onShard(last));
});

t.test('the checks count an operator that has started during their pause', async (t) => {
  const cluster = new SimCluster({ limits: { ...moveLimitsDefault, movesInCluster: 1 } });
  cluster.balancing = false;
  const [a = 0, b = 0, c = 0, draining = 0] = Array.from({ length: 4 }, () => cluster.addStore());
  cluster.createPlacedKeyspace([
    [a, b, c],
    [a, b, draining],
  ]);
  cluster.run(8);
  cluster.apply({ kind: 'setStoreState', storeId: draining, state: 'draining' });
  const { planner } = cluster;
  const [healthy = 0, leaving = 0] = cluster.shards.keys();
  for (const shardId of [healthy, leaving]) planner.shardChanged(shardId);
  const checks = planner.checkShards();
  checks.next();
  const plan = {
    shardId: healthy,
    kind: 'add-replica',
    source: 'admin',
    steps: addSteps(draining),
    reason: '',
  } as const;
  planner.table.add(newOperator(1_000_000, plan, cluster.nowMs));
  checks.next(true);
  finish(checks);
  t.strictSame([planner.table.onShard(leaving), planner.blocked.has(leaving)], [undefined, true]);
});
