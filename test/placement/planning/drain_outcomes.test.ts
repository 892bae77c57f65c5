import t from 'tap';
import type { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { finish } from '../../../placement/paced_work.js';
import { forecastDrains } from '../../../placement/planning/drain_forecast.js';
import { assert } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { rounds } from '../../support/rounds.js';
import { firstSeed, listSeeds } from '../../support/seeds.js';
import { drawCluster } from './layouts/random_cluster.js';

/*
 * Each seed draws stores, disks, a policy and a layout, and requests drains twice, the second time while the first
 * ones run. The real planner then has to leave as many replicas on the draining stores as the last forecast said.
 * Balancing is off, because the forecast assumes that nothing else changes. SEED and SEED_COUNT select the cases.
 */

const seeds = listSeeds(rounds(70));
const [ticksMax, quietTicks] = [2_000, 12];
/** Longer than the planner counts a finished copy twice. */
const arrivalTicks = 100;

function countLeft({ state }: SimCluster): number {
  const draining = [...state.stores.all()].filter((store) => store.state === 'draining');
  return draining.reduce((sum, { storeId }) => sum + state.shards.idsOn(storeId).size, 0);
}

/** Returns what the last accepted forecast said, and what the planner did. */
function runTrial(seed: number): { kind: string; expected: number; left: number } {
  const random = new Prng(seed + 1_000_000);
  const cluster = drawCluster(seed);
  cluster.skipsIdlePasses = true;
  cluster.balancing = false;
  cluster.skip(0);
  assert(cluster.runUntilQuiet(ticksMax, quietTicks) >= 0, 'the cluster settles');
  let [kind, expected] = ['rejected', countLeft(cluster)];
  for (const ticks of [0, random.int(0, 8)]) {
    cluster.run(ticks);
    const storeIds = [...new Set(Array.from({ length: random.int(1, 2) }, () => random.int(1, cluster.stores.size)))];
    const isForced = random.int(0, 2) === 0;
    const forecast = finish(forecastDrains(cluster.planner.context(), { storeIds, isForced }));
    if (forecast.rejection !== null) continue;
    const [storeId = 0, ...otherStoreIds] = storeIds;
    const force = isForced && { isDrainForced: isForced };
    cluster.apply({ kind: 'setStoreState', storeId, otherStoreIds, state: 'draining', ...force });
    expected = forecast.blockedReplicas;
    if (forecast.barelyFits) kind = 'open';
    else if (forecast.warnings.some((text) => text.includes('capacity'))) kind = 'space';
    else kind = expected === 0 ? 'finishes' : 'blocked';
  }
  assert(cluster.runUntilQuiet(ticksMax, arrivalTicks) >= 0, 'the drains end');
  return { kind, expected, left: countLeft(cluster) };
}

t.test(`the forecast agrees with the planner on ${seeds.length} random clusters from seed ${firstSeed}`, async (t) => {
  const reached = new Set<string>();
  const problems: string[] = [];
  for (const seed of seeds) {
    const { kind, expected, left } = runTrial(seed);
    reached.add(kind);
    // How many shards of different sizes fit depends on the order of their copies.
    const agrees = kind === 'space' ? expected > 0 === left > 0 : kind === 'open' || expected === left;
    if (!agrees) problems.push(`SEED=${seed}: ${kind}, with ${left} replicas left instead of ${expected}`);
  }
  t.strictSame(problems, []);
  for (const kind of ['rejected', 'finishes', 'space']) t.ok(reached.has(kind), `the clusters reach ${kind}`);
});
