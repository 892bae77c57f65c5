import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import {
  addStores,
  finishGrouping,
  measurePeers,
  settle,
  ticksPerMinute,
  upgradedCluster,
} from '../../../bench/support/placement_model/filled_cluster.js';
import type { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { moveSteps } from '../../../placement/operators/plans.js';
import { moveLimitsDefault } from '../../../placement/planning/planning_settings.js';

/** Runs for some minutes, and returns the kinds of the operators that finished meanwhile. */
function runMinutes(cluster: SimCluster, minutes: number): string[] {
  const before = cluster.finished.length;
  cluster.run(minutes * ticksPerMinute);
  return cluster.finished.slice(before).map(({ plan }) => plan.kind);
}

for (const shape of [{}, { zones: 3 }]) {
  t.test(`an upgraded cluster moves into groups once, and keeps its zones: ${JSON.stringify(shape)}`, async (t) => {
    const cluster = upgradedCluster({ stores: 12, shards: 240, ...shape });
    t.ok(measurePeers(cluster) >= 8);
    const before = cluster.finished.length;
    cluster.run(2);
    const loads = [...cluster.planner.context().loads.values()];
    t.equal(Math.max(...loads.map(({ incoming }) => incoming)), 1, 'a store receives one copy at a time');
    finishGrouping(cluster);
    t.ok(measurePeers(cluster) <= 6, `${measurePeers(cluster)} peers`);
    const kinds = new Set(cluster.finished.slice(before).map(({ plan }) => plan.kind));
    t.strictSame(
      [...kinds].filter((kind) => kind !== 'balance-leader'),
      ['group-replica'],
      'balancing undoes nothing',
    );
    const zones = ({ replicas }: Shard): number => new Set(replicas.map((r) => r.storeId % (shape.zones ?? 12))).size;
    t.ok([...cluster.shards.values()].every(({ shard }) => zones(shard) === 3));
    t.strictSame(runMinutes(cluster, 6), []);

    const { copiedBytes } = cluster;
    addStores(cluster, 1, shape);
    settle(cluster, 40);
    t.ok(cluster.copiedBytes - copiedBytes <= 1.3 * cluster.view.storeUsage(13).bytes, 'a new store');
  });
}

t.test('grouping yields to repairs, pauses, limits and manual moves', async (t) => {
  const limits = { ...moveLimitsDefault, movesInCluster: 3 };
  const cluster = upgradedCluster({ stores: 12, shards: 60 }, { limits });
  const running = (): string[] => [...cluster.planner.table.running()].map(({ plan }) => plan.kind);
  cluster.balancing = false;
  t.strictSame(runMinutes(cluster, 1), []);
  // Odd and even stores form the groups, so this move takes the shard out of its group or leaves it outside.
  const shard = must([...cluster.state.shards.all()][0], 'a shard');
  const [first = 0, second = 0, from = 0] = shard.replicas.map(({ storeId }) => storeId);
  const to = must(
    [3, 4, 5, 6, 7, 8].find((id) => id % 2 !== first % 2 && id !== second && id !== from),
    'a store',
  );
  const steps = moveSteps(cluster.view, shard, from, to, cluster.planner.context().loads);
  t.ok(
    cluster.planner.controller.admit({ shardId: shard.shardId, kind: 'move', source: 'admin', steps, reason: '' }).ok,
  );
  runMinutes(cluster, 1);
  const arrivals = cluster.arrivals.get(shard.shardId);
  cluster.balancing = true;
  let most = 0;
  for (let tick = 0; tick < 40; tick++) {
    cluster.run(1);
    most = Math.max(most, running().filter((kind) => kind === 'group-replica').length);
  }
  t.equal(most, 2, 'a second swap would exceed the limit');
  cluster.kill(12);
  const killedAtMs = cluster.nowMs;
  finishGrouping(cluster);
  const started = (kind: string): number[] =>
    cluster.finished.filter(({ plan }) => plan.kind === kind).map(({ createdAtMs }) => createdAtMs);
  const repairedAtMs = Math.max(...started('replace-down-replica'));
  t.notOk(started('group-replica').some((atMs) => atMs > killedAtMs && atMs <= repairedAtMs));
  t.ok(started('group-replica').some((atMs) => atMs > repairedAtMs));
  t.equal(cluster.arrivals.get(shard.shardId), arrivals, 'the manual move stays');
});
