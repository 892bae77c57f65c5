import t from 'tap';
import type { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { finish } from '../../../placement/paced_work.js';
import { forecastDrains } from '../../../placement/planning/drain_forecast.js';
import { assert } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { rounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';
import { drawCluster } from './layouts/random_cluster.js';

/*
 * Each seed draws a cluster with nearly full disks, and requests a drain before the policy has split or moved any
 * shard. If the forecast has no doubt, the real planner must finish. SEED and SEED_COUNT select the cases.
 */

const [ticksMax, quietTicks] = [2_000, 12];
/** Longer than the planner counts a finished copy twice. */
const arrivalTicks = 100;

function countLeft({ state }: SimCluster): number {
  const draining = [...state.stores.all()].filter((store) => store.state === 'draining');
  return draining.reduce((sum, { storeId }) => sum + state.shards.idsOn(storeId).size, 0);
}

/** Returns what the forecast said, and whether the drain then finished. */
function runTightTrial(seed: number): { kind: string; hasFinished: boolean } {
  const random = new Prng(seed + 2_000_000);
  const cluster = drawCluster(seed);
  cluster.skipsIdlePasses = true;
  cluster.balancing = false;
  const spareBytesMax = random.int(1, 24) * 2 ** 20;
  for (const store of cluster.stores.values()) {
    const usedBytes = (store.baseBytes ?? 0) + cluster.view.usage.on(store.storeId).bytes;
    store.capacityBytes = usedBytes + random.int(0, spareBytesMax);
  }
  cluster.skip(0);
  cluster.view.census.refresh();
  const storeId = random.int(1, cluster.stores.size);
  const forecast = finish(forecastDrains(cluster.planner.context(), { storeIds: [storeId], isForced: false }));
  if (forecast.rejection !== null || forecast.blockedReplicas > 0) return { kind: 'blocked', hasFinished: false };
  const isUnsplit = [...cluster.state.shards.all()].some(
    (shard) => cluster.view.policyOf(shard).boundary !== undefined,
  );
  if (forecast.barelyFits) return { kind: 'open', hasFinished: false };
  cluster.apply({ kind: 'setStoreState', storeId, state: 'draining' });
  // Only a drain that seems stuck has to wait until its copies no longer count twice.
  for (const ticks of [quietTicks, arrivalTicks])
    if (countLeft(cluster) > 0) assert(cluster.runUntilQuiet(ticksMax, ticks) >= 0, 'the drains end');
  const kind = isUnsplit ? 'promised before a split' : 'promised';
  return { kind, hasFinished: countLeft(cluster) === 0 };
}

t.test('a drain that the forecast promises finishes, also on tight disks and before splits', async (t) => {
  const trials = listSeeds(rounds(200)).map((seed) => ({ seed, ...runTightTrial(seed) }));
  t.strictSame(
    trials.filter(({ kind, hasFinished }) => kind.startsWith('promised') && !hasFinished),
    [],
  );
  const reached = new Set(trials.map(({ kind }) => kind));
  for (const kind of ['open', 'promised', 'promised before a split']) t.ok(reached.has(kind), `they reach ${kind}`);
});
