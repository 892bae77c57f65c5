import t from 'tap';
import { must } from '../../../src/base/assert.js';
import {
  addStores,
  filledCluster,
  measureWork,
  settle,
  ticksPerMinute,
} from '../../../bench/support/placement_model/filled_cluster.js';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { moveLimitsDefault } from '../../../placement/planning/planning_settings.js';
import { simCases } from '../simulator/cases.js';
import type { CaseReport, Scale } from '../simulator/sim_case.js';
import { runCase } from '../simulator/sim_case.js';

/** Runs the placement simulator's cases at a small scale. `npm run bench -- placement` runs the full scale. */
function report(name: string, scale: Scale): CaseReport {
  const simCase = must(
    simCases.find((c) => c.name === name),
    `a case ${name}`,
  );
  return runCase(simCase, scale);
}

t.test('a new store takes its share with the fewest moves', async (t) => {
  const found = report('new-store', { stores: 3, shards: 120 });
  t.equal(found.moves, found.leastMoves);
  t.equal(found.movedTwice, 0);
  t.ok(found.replicaSpread <= 0.05, `replicas within ${found.replicaSpread}`);
  t.ok(found.leaderSpread <= 0.05, `leaders within ${found.leaderSpread}`);
});

t.test('a drained store ends up empty, with almost no unnecessary moves', async (t) => {
  const found = report('drain', { stores: 5, shards: 100 });
  t.ok(found.moves <= found.leastMoves * 1.1, `${found.moves} moves, at least ${found.leastMoves}`);
  t.ok(found.restAfterMs > 0, 'it converges');
});

t.test('a lost rack is rebuilt with about as many moves as it had replicas', async (t) => {
  const found = report('rack-loss', { stores: 8, shards: 80 });
  t.ok(found.moves <= found.leastMoves * 1.1, `${found.moves} moves, at least ${found.leastMoves}`);
});

t.test('a flapping store causes no replica moves, and its leaders move back only a few times', async (t) => {
  const shards = 100;
  const stores = 5;
  const found = report('flapping-store', { stores, shards });
  t.equal(found.moves, 0);
  const share = shards / stores;
  t.ok(found.transfers <= 5 * share, `${found.transfers} transfers for 20 returns of ${share} leaders`);
});

t.test('hot shards that one store leads are spread without moving a replica', async (t) => {
  const found = report('hot-shard', { stores: 6, shards: 120 });
  t.equal(found.moves, 0);
  t.ok(found.workSpread < 1, `no store bears twice its share: ${found.workSpread}`);
});

t.test('shards of very different sizes converge, and none is moved twice', async (t) => {
  const found = report('skewed-sizes', { stores: 5, shards: 200 });
  t.not(found.restAfterMs, -1, 'it converges');
  t.equal(found.movedTwice, 0);
  t.ok(found.byteSpread <= 0.15, `bytes within ${found.byteSpread}`);
});

const large = { stores: 20, shards: 100 };

/** Runs for some minutes, and returns the kinds of the operators that finished meanwhile. */
function runMinutes(cluster: SimCluster, minutes: number): string[] {
  const before = cluster.finished.length;
  cluster.run(minutes * ticksPerMinute);
  return cluster.finished.slice(before).map(({ plan }) => plan.kind);
}

for (const zones of [0, 4]) {
  t.test(`200,000 reads per second on one shard spread within 5 minutes, with ${zones} zones`, async (t) => {
    const cluster = filledCluster({ ...large, zones });
    cluster.traffic.range = { from: 0.3, width: 1 / large.shards, readsPerS: 200_000 };
    runMinutes(cluster, 5);
    const { busyStores, busiestOverMean } = measureWork(cluster);
    t.ok(busyStores >= 10, `${busyStores} stores`);
    t.ok(busiestOverMean <= 1.25, `${busiestOverMean} times the mean`);
  });
}

for (const [name, shards, load] of [
  ['reads on 40 shards', 40, { readsPerS: 200_000 }],
  ['reads on 45 shards, which 20 stores cannot share evenly', 45, { readsPerS: 200_000 }],
  ['writes on 20 shards', 20, { writesPerS: 60_000 }],
] as const) {
  t.test(`a moving hot range settles at 1.25 times the mean, and then nothing changes: ${name}`, async (t) => {
    const cluster = filledCluster(large);
    for (const from of [0.5, 0.013, 0.27]) {
      cluster.traffic.range = { from, width: shards / large.shards, ...load };
      runMinutes(cluster, 5);
      const { busiestOverMean } = measureWork(cluster);
      t.ok(busiestOverMean <= 1.25, `${busiestOverMean} times the mean`);
    }
    settle(cluster);
    t.strictSame(runMinutes(cluster, 11), []);
    t.ok(measureWork(cluster).busiestOverMean <= 1.25);
  });
}

t.test('shards that were split for load stay while it lasts, and merge when it ends', async (t) => {
  const shards = 32;
  const cluster = filledCluster({ stores: 8, shards });
  const before = cluster.shards.size;
  cluster.traffic.range = { from: 0.3, width: 0.01, readsPerS: 120_000 };
  runMinutes(cluster, 90);
  t.ok(cluster.shards.size >= before + 6, `${cluster.shards.size} shards`);
  t.strictSame(runMinutes(cluster, 70), [], 'nothing oscillates, even after the cooldown of merges');
  cluster.traffic.range = { from: 0, width: 0 };
  runMinutes(cluster, 250);
  t.ok(cluster.shards.size <= before + 2, `${cluster.shards.size} shards, and ${before} before the load`);
});

t.test('stores with ten times the disk space lead no more shards than the others', async (t) => {
  const cluster = filledCluster({ stores: 10, shards: 240, tebibytes: 1 });
  addStores(cluster, 2, { tebibytes: 10 });
  settle(cluster);
  const leaders = [...cluster.leadersPerStore().values()];
  t.ok(Math.max(...leaders) <= 1.1 * (240 / 12), leaders.join(' '));
  t.ok(must(cluster.replicasPerStore().get(12), 'a store') > 200, 'they still hold most replicas');
});

t.test('the repair of a dead store grows with the cluster, unless a limit is set', async (t) => {
  const countRepairs = (stores: number, limits = {}): number => {
    const cluster = new SimCluster({ sharesBandwidth: true, limits: { ...moveLimitsDefault, ...limits } });
    addStores(cluster, stores);
    const others = (at: number): number[] => [2 + (at % (stores - 1)), 2 + ((at + 1) % (stores - 1))];
    cluster.createPlacedKeyspace(
      Array.from({ length: 400 }, (_, at) => [...others(at), 1]),
      { bytes: () => 2 ** 27 },
    );
    cluster.balancing = false;
    cluster.kill(1);
    let most = 0;
    for (let tick = 0; tick < 60; tick++) {
      cluster.run(1);
      most = Math.max(most, cluster.planner.table.size);
    }
    return most;
  };
  t.equal(countRepairs(4), 36, 'each of three stores sends 12 copies');
  t.equal(countRepairs(20), 64);
  t.equal(countRepairs(60), 180);
  t.equal(countRepairs(60, { repairsPerStore: 24 }), 24);
  t.equal(countRepairs(60, { movesInCluster: 64 }), 64);
});
