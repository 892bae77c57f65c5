import t from 'tap';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { moveCooldownMs } from '../../../placement/limits.js';
import { explainShard } from '../../../placement/planning/explain.js';
import { must } from '../../../src/base/assert.js';
import { hasAllRounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';
import { askWhy, readChange, runObstacleTrials } from './layouts/obstacle_property.js';

/* SEED and SEED_COUNT select the random cases. further_seeds.long.test.ts runs more of them. */

t.test('whenever nothing moves, why gives a true reason', async (t) => {
  const reached = new Set<string>();
  t.strictSame(runObstacleTrials(listSeeds(hasAllRounds ? 50 : 20), reached), []);
  for (const name of ['balanced', 'tolerance', 'noCandidate', 'switchedOff', 'resting', 'unreachable', 'diskFilling'])
    t.ok(reached.has(name), `the clusters reach ${name}`);
});

function createGrownCluster(): SimCluster {
  const cluster = new SimCluster();
  for (let count = 0; count < 3; count++) cluster.addStore();
  cluster.createKeyspace(24);
  for (let count = 0; count < 3; count++) {
    cluster.runUntilQuiet(400);
    cluster.addStore();
  }
  return cluster;
}

t.test('a store that joins after a move does not wait for its cooldown', async (t) => {
  const cluster = createGrownCluster();
  cluster.runUntilQuiet(400);
  t.ok(cluster.nowMs < moveCooldownMs);
  t.ok((cluster.replicasPerStore().get(6) ?? 0) >= 11, [...cluster.replicasPerStore().values()].join());
});

t.test('a store that has grown waits for the cooldown, and why names it for the store and the shard', async (t) => {
  const cluster = createGrownCluster();
  cluster.runUntilQuiet(400);
  must(cluster.stores.get(1), 'the store').capacityBytes *= 2;
  cluster.runUntilQuiet(400);
  const decision = must(askWhy(cluster, 1)[0], 'a decision');
  t.equal(decision.blocker?.kind, 'resting');
  const shard = cluster.state.shards.find(readChange(decision)?.shardId ?? 0);
  const ofShard = explainShard(cluster.planner.explainContext(), shard).find(({ by }) => by === 'balance-replicas');
  t.strictSame(ofShard?.blocker, decision.blocker);
});
