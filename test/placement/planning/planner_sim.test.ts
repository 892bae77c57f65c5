import t from 'tap';
import { distinctHosts } from '../../../placement/planning/isolation.js';
import { moveLimitsDefault } from '../../../placement/planning/planning_settings.js';
import { filledCluster, measureWork, ticksPerMinute } from '../../../bench/support/placement_model/filled_cluster.js';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';

function spread(counts: ReadonlyMap<number, number>): number {
  return Math.max(...counts.values()) - Math.min(...counts.values());
}

function totalArrivals(cluster: SimCluster): number {
  return [...cluster.arrivals.values()].reduce((sum, n) => sum + n, 0);
}

function clusterOf(stores: number, shards: number, replicaCount = 3): SimCluster {
  const cluster = new SimCluster();
  for (let i = 0; i < stores; i++) cluster.addStore();
  cluster.createKeyspace(shards, replicaCount);
  cluster.run(8);
  return cluster;
}

t.test('a cluster that is balanced from the start gets no operators', async (t) => {
  const cluster = clusterOf(3, 256);
  cluster.run(200);
  t.equal(cluster.finished.length, 0, 'no operator was created');
  t.ok(spread(cluster.leadersPerStore()) <= 1);
});

t.test('a fourth store takes its share with the fewest moves, and no shard moves twice', async (t) => {
  const cluster = clusterOf(3, 300);
  cluster.addStore();
  t.not(cluster.runUntilQuiet(20_000), -1, 'the cluster converges');
  const replicas = cluster.replicasPerStore();
  t.ok(spread(replicas) <= 2, `replicas are even: ${[...replicas.values()].join(' ')}`);
  const least = 300 * 3 * (1 / 4);
  t.ok(totalArrivals(cluster) <= least * 1.1, `${totalArrivals(cluster)} moves, at least ${least} are needed`);
  t.equal(Math.max(...cluster.arrivals.values()), 1, 'no shard was moved twice');
  const leaders = cluster.leadersPerStore();
  t.ok(spread(leaders) <= 300 / 4 / 20, `leaders are even: ${[...leaders.values()].join(' ')}`);
});

t.test('a larger store takes a larger share of the replicas', async (t) => {
  const cluster = clusterOf(4, 200);
  cluster.addStore({}, 2_000);
  t.not(cluster.runUntilQuiet(20_000), -1, 'the cluster converges');
  const replicas = cluster.replicasPerStore();
  // There are 600 replicas and weights 1, 1, 1, 1 and 2, but a store holds at most one replica per shard.
  t.ok(Math.abs((replicas.get(5) ?? 0) - 200) <= 4, `${replicas.get(5)} replicas on the larger store`);
  t.ok(Math.abs((replicas.get(1) ?? 0) - 100) <= 4, `${replicas.get(1)} replicas on a smaller one`);
  t.ok(spread(cluster.leadersPerStore()) <= 1, 'leaders do not follow the size of the disk');
});

t.test('the replicas of a dead store are rebuilt elsewhere, but only after the grace period', async (t) => {
  const cluster = clusterOf(4, 100);
  cluster.kill(2);
  cluster.run(30);
  t.equal(totalArrivals(cluster), 0, 'nothing is rebuilt within the grace time');
  t.not(cluster.runUntilQuiet(20_000), -1, 'the cluster converges');
  t.equal(cluster.state.shards.idsOn(2).size, 0, 'the dead store holds nothing any more');
  for (const shard of cluster.state.shards.all()) t.equal(shard.replicas.length, 3);
  const survivors = [1, 3, 4].map((id) => cluster.leadersPerStore().get(id) ?? 0);
  t.ok(Math.max(...survivors) - Math.min(...survivors) <= 2, `leaders are even: ${survivors.join(' ')}`);
});

t.test('without a spare store, the shards of a dead store are blocked until it returns', async (t) => {
  const cluster = clusterOf(3, 20);
  cluster.kill(2);
  cluster.run(200);
  t.equal(totalArrivals(cluster), 0);
  t.equal(cluster.planner.blocked.size, 20);
  cluster.revive(2);
  cluster.run(100);
  t.equal(cluster.planner.blocked.size, 0, 'its return heals the shards');
});

t.test('draining empties a store of leaders and replicas', async (t) => {
  const cluster = clusterOf(4, 100);
  cluster.apply({ kind: 'setStoreState', storeId: 3, state: 'draining' });
  t.not(cluster.runUntilQuiet(20_000), -1, 'the cluster converges');
  t.equal(cluster.state.shards.idsOn(3).size, 0);
  t.equal(cluster.view.leaders.countOn(3), 0);
  for (const shard of cluster.state.shards.all()) t.equal(shard.replicas.length, 3);
});

t.test('a store that stops being drained is filled again', async (t) => {
  const cluster = clusterOf(4, 60);
  cluster.apply({ kind: 'setStoreState', storeId: 3, state: 'draining' });
  cluster.runUntilQuiet(20_000);
  cluster.apply({ kind: 'setStoreState', storeId: 3, state: 'up' });
  // Shards that balancing moved have a cooldown, but those that a drain moved do not.
  t.not(cluster.runUntilQuiet(20_000), -1, 'the cluster converges');
  t.ok(spread(cluster.replicasPerStore()) <= 2, [...cluster.replicasPerStore().values()].join(' '));
});

t.test('leaders that an outage concentrated are spread again', async (t) => {
  const cluster = clusterOf(3, 90);
  cluster.kill(1);
  cluster.run(20);
  t.equal(cluster.view.leaders.countOn(1), 0, 'the others took over');
  cluster.revive(1);
  t.not(cluster.runUntilQuiet(5_000), -1, 'the cluster converges');
  t.ok(spread(cluster.leadersPerStore()) <= 1, [...cluster.leadersPerStore().values()].join(' '));
});

for (const busyFirst of [true, false]) {
  t.test(`after an outage, both busy and idle leaders move back, busy first: ${busyFirst}`, async (t) => {
    const cluster = new SimCluster({ limits: { ...moveLimitsDefault, transfersPerStore: 30 } });
    for (let i = 0; i < 2; i++) cluster.addStore();
    cluster.createKeyspace(60, 2, { readsPerS: (at) => (at < 30 === busyFirst ? 100 : 0) });
    cluster.run(8);
    // Two steps, so that the store receives the leaders in shard order.
    for (const storeId of [2, 1]) cluster.leadAll(storeId);
    t.equal(cluster.view.leaders.countOn(1), 60);
    t.not(cluster.runUntilQuiet(5_000), -1, 'the cluster converges');
    t.ok(spread(cluster.leadersPerStore()) <= 1, [...cluster.leadersPerStore().values()].join(' '));
    t.ok(cluster.transfers <= 30, `${cluster.transfers} transfers`);
    const busy = [...cluster.view.leaders.ledBy(1)].filter(
      (shardId) => cluster.view.shardOpsPerSecond(shardId) > 0,
    ).length;
    t.ok(Math.abs(busy - 15) <= 2, `${busy} of 30 busy leaders stayed`);
  });
}

t.test('balancing does not oscillate over 1,000 rounds', async (t) => {
  const cluster = clusterOf(5, 51, 3);
  cluster.runUntilQuiet(5_000);
  const before = cluster.finished.length;
  // The capacities fluctuate slightly.
  for (let round = 0; round < 1_000; round++) {
    for (const store of cluster.stores.values()) store.capacityBytes = 1_000 + ((round * store.storeId) % 7);
    cluster.run(2);
  }
  t.equal(cluster.finished.length, before, 'no operator was created');
});

t.test('replicas stay on distinct hosts and in distinct zones through every move', async (t) => {
  const cluster = new SimCluster();
  for (const host of ['a', 'a', 'b', 'b', 'c', 'c']) cluster.addStore({ host, zone: `z${host}` });
  cluster.createKeyspace(60);
  cluster.run(8);
  cluster.addStore({ host: 'd', zone: 'zd' });
  t.not(cluster.runUntilQuiet(20_000), -1, 'the cluster converges');
  for (const shard of cluster.state.shards.all()) {
    const stores = shard.replicas.flatMap((r) => cluster.state.stores.get(r.storeId) ?? []);
    t.equal(distinctHosts(stores), 3, `shard ${shard.shardId} is on three hosts`);
  }
  t.ok((cluster.replicasPerStore().get(7) ?? 0) > 20, 'the new host took its share');
});

t.test('with balancing switched off, an empty store stays empty but repairs continue', async (t) => {
  const cluster = clusterOf(3, 30);
  cluster.balancing = false;
  cluster.addStore();
  cluster.run(400);
  t.equal(cluster.replicasPerStore().get(4), 0);
  cluster.kill(1);
  t.not(cluster.runUntilQuiet(20_000, 100), -1);
  t.equal(cluster.replicasPerStore().get(4), 30);
});

t.test('the load of one shard spreads over all stores', async (t) => {
  const cluster = filledCluster({ stores: 6, shards: 24 });
  cluster.traffic.range = { from: 0.3, width: 0.01, readsPerS: 120_000 };
  cluster.run(2 * ticksPerMinute);
  t.equal(measureWork(cluster).busyStores, 6);
});

for (const [name, driftPerS] of [
  ['one hot key', 0],
  ['an ascending key', 1e-7],
] as const) {
  t.test(`${name} causes no split, and ever fewer attempts`, async (t) => {
    const cluster = filledCluster({ stores: 3, shards: 12 });
    const before = cluster.finished.length;
    cluster.traffic.range = { from: 0.3, width: 0, driftPerS, writesPerS: 250_000 };
    cluster.run(4 * ticksPerMinute);
    t.equal(cluster.shards.size, 12);
    const attempts = cluster.finished.slice(before).map(({ plan, state }) => `${plan.kind} ${state}`);
    t.strictSame(attempts, Array(4).fill('split-shard canceled'));
  });
}
