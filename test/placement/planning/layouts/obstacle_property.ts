import type { SimCluster } from '../../../../bench/support/placement_model/sim_cluster.js';
import {
  diskBalanceRatioMax,
  manualCooldownMs,
  moveCooldownMs,
  transferCooldownMs,
} from '../../../../placement/limits.js';
import { computePlanEffect } from '../../../../placement/operators/operator.js';
import { finish } from '../../../../placement/paced_work.js';
import { type Decision, explainStore } from '../../../../placement/planning/explain.js';
import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { drawCluster } from './random_cluster.js';

/*
 * Each seed draws a cluster, disturbs it, and asks `why` whenever nothing moves. Every store must then have a
 * reason, an obstacle must agree with what the test did, and if no change is wanted, none may follow once the
 * cooldowns and the pause have ended.
 */

/** Longer than an election, and than placement needs to notice a silent store. */
const quietTicks = 16;
const heartbeatTicks = 4;

export function askWhy(cluster: SimCluster, storeId: number): Decision[] {
  const decisions = finish(explainStore(cluster.planner.explainContext(), cluster.state.stores.find(storeId)));
  return decisions.filter(({ by }) => by.startsWith('balance-'));
}

export function readChange({ proposal }: Decision): { shardId: number; ends: number[] } | null {
  const [, shardId, ...ends] = /of shard (\d+) from store (\d+) to store (\d+)/.exec(proposal) ?? [];
  return shardId === undefined ? null : { shardId: Number(shardId), ends: ends.map(Number) };
}

/** Placement reserves room for a copy for up to 20 s, because a report may not show it yet. */
function sumRecentCopies({ finished, shards, nowMs }: SimCluster, storeId: number): number {
  return finished
    .filter(({ plan, finishedAtMs }) => nowMs - finishedAtMs < 22_000 && computePlanEffect(plan).adds.includes(storeId))
    .reduce((sum, { plan }) => sum + (shards.get(plan.shardId)?.bytes ?? 0), 0);
}

/** Checks the reason against the simulated stores and the finished operators, not against the planner. */
function isTrue(cluster: SimCluster, decision: Decision): boolean {
  const { blocker } = decision;
  const { shardId = 0, ends = [] } = readChange(decision) ?? {};
  const isDead = (storeId: number): boolean => cluster.stores.get(storeId)?.alive === false;
  const hasDeadReplica = cluster.shards.get(shardId)?.shard.replicas.some(({ storeId }) => isDead(storeId)) === true;
  if (blocker === null) return false;
  if (blocker.kind === 'switchedOff') return !cluster.balancing;
  if (blocker.kind === 'unhealthy') return hasDeadReplica || cluster.planner.blocked.has(shardId);
  if (blocker.kind === 'resting') {
    const isCause = cluster.finished.some(({ plan, finishedAtMs }) => {
      const cooldownMs = computePlanEffect(plan).adds.length > 0 ? moveCooldownMs : transferCooldownMs;
      return plan.shardId === shardId && finishedAtMs + cooldownMs === blocker.untilMs;
    });
    return isCause && blocker.untilMs > cluster.nowMs;
  }
  if (blocker.kind !== 'store') return shardId === 0;
  const { storeId, cause } = blocker;
  if (shardId !== 0 && !ends.includes(storeId)) return false;
  if (cause === 'unreachable') return isDead(storeId);
  if (cause === 'returning') return cluster.view.returning.has(storeId);
  if (cause === 'flapping') return cluster.view.isFlapping(storeId);
  const { capacityBytes, baseBytes = 0 } = must(cluster.stores.get(storeId), 'the store');
  const usedBytes = baseBytes + cluster.view.usage.on(storeId).bytes + (cluster.shards.get(shardId)?.bytes ?? 0);
  if (cause === 'diskFilling') return usedBytes >= diskBalanceRatioMax * capacityBytes;
  if (cause === 'noRoom') return usedBytes + sumRecentCopies(cluster, storeId) > capacityBytes;
  const shard = cluster.state.shards.get(shardId);
  return cause === 'unsplit' && shard !== undefined && cluster.view.policyOf(shard).boundary !== undefined;
}

function disturb(cluster: SimCluster, random: Prng): void {
  const store = must(cluster.stores.get(random.int(1, cluster.stores.size)), 'a store');
  const { labels } = cluster.state.stores.find(store.storeId);
  const action = random.int(0, 6);
  if (action <= 1) {
    const alike = labels.filter(({ key }) => key !== 'host').map(({ key, value }) => [key, value] as const);
    cluster.addStore(Object.fromEntries(alike), store.capacityBytes);
  } else if (action === 2) cluster.balancing = !cluster.balancing;
  else if (action === 3) cluster.leadAll(store.alive ? store.storeId : 0);
  else if (action === 4) store.baseBytes = Math.round(0.84 * store.capacityBytes);
  else if (!store.alive) cluster.revive(store.storeId);
  else if ([...cluster.stores.values()].every(({ alive }) => alive)) cluster.kill(store.storeId);
}

function runTrial(seed: number, reached: Set<string>): string | null {
  const cluster = drawCluster(seed);
  cluster.skipsIdlePasses = true;
  const random = new Prng(seed);
  const countBalancing = (): number => cluster.finished.filter(({ plan }) => plan.kind.startsWith('balance-')).length;
  for (let step = 0; step < 6; step++) {
    disturb(cluster, random);
    if (cluster.runUntilQuiet(400, quietTicks) === -1) continue;
    const states = [...cluster.state.stores.all()];
    const decisions = states.flatMap(({ storeId }) => askWhy(cluster, storeId));
    const wrong = decisions.find((decision) => !isTrue(cluster, decision));
    if (wrong !== undefined) {
      // A cooldown or a silence may have ended since the last heartbeat.
      cluster.run(heartbeatTicks);
      if (cluster.lastBusyMs > cluster.nowMs - 1_000) continue;
      return `step ${step}: nothing moves, and why says ${JSON.stringify(wrong)}`;
    }
    for (const { blocker } of decisions) reached.add(blocker?.kind === 'store' ? blocker.cause : (blocker?.kind ?? ''));
    if (decisions.some((decision) => readChange(decision) !== null)) continue;
    if ([...cluster.stores.values()].some(({ alive }) => !alive)) continue;
    const [before, all] = [countBalancing(), cluster.finished.length];
    cluster.balancing = true;
    cluster.skip(manualCooldownMs);
    // All stores are up and no cooldown is left, so the next pass starts whatever is wanted.
    cluster.runUntilQuiet(400, heartbeatTicks);
    // Another change, such as a merge, can upset the balance.
    const isAlone = cluster.finished.length - all === countBalancing() - before;
    if (isAlone && countBalancing() > before) return `step ${step}: why wanted nothing, but balancing went on`;
    reached.add('balanced');
  }
  return null;
}

/** Returns the problems, and adds the reasons that `why` gave to `reached`. */
export function runObstacleTrials(seeds: readonly number[], reached = new Set<string>()): string[] {
  return seeds.flatMap((seed) => {
    const problem = runTrial(seed, reached);
    return problem === null ? [] : `SEED=${seed}: ${problem}`;
  });
}
