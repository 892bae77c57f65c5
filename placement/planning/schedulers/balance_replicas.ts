import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { replicaScore, shardUse, useOf, voterHolders, holders } from '../choose_target.js';
import type { BlockingReason, RejectionKind } from '../blocking_reason.js';
import { isApart } from '../isolation.js';
import { clusterMovesReached, limitReached, reached } from '../move_limits.js';
import { computePlanEffect, type OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import { replicaOn } from '../../operators/step.js';
import { computeRuleFit, setback } from '../rules/fit.js';
import { hasLabels } from '../rules/placement_rules.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';
import { evenEnough, fairShare, planRound } from './scheduler.js';

/**
 * Makes use per unit of weight equal. Every move goes from a store above its share to one below, and only
 * while the difference is worth it. So each move lowers the spread, and none is undone later.
 */
export function balanceReplicas(context: PlanningContext): OperatorPlan[] {
  // Repairs and drains put replicas where there are fewest. What looks uneven on the way is not.
  if (isRepairing(context)) return [];
  for (const choice of choices) {
    // Each choice has its own budget. Otherwise one that finds nothing would keep the next one from looking.
    context.cursors.refill();
    const plans = planRound(context, (taken) => nextMove(context, choice, taken));
    if (plans.length > 0) return plans;
  }
  return [];
}

function isRepairing({ operators }: PlanningContext): boolean {
  for (const { plan } of operators.running()) {
    if (plan.source === 'checker' && computePlanEffect(plan).adds.length > 0) return true;
  }
  return false;
}

/** The kind of shards that one pass looks at. */
interface Choice {
  readonly name: string;
  readonly leaders: boolean;
  readonly spreads: boolean;
  readonly hot: boolean;
}

/**
 * In order of preference:
 *
 * - Followers go first, because moving a leader also costs a transfer.
 * - Shards go first whose keyspace has little on the target, so that each keyspace is spread, too.
 * - Hot shards go last, because copying them costs most. But they do go: where all shards are hot, a new
 *   store would otherwise stay empty.
 */
const choices: readonly Choice[] = [
  { name: 'spreading followers', leaders: false, spreads: true, hot: false },
  { name: 'followers', leaders: false, spreads: false, hot: false },
  { name: 'leaders', leaders: true, spreads: false, hot: false },
  { name: 'hot followers', leaders: false, spreads: false, hot: true },
  { name: 'hot leaders', leaders: true, spreads: false, hot: true },
];

function nextMove(context: PlanningContext, choice: Choice, taken: ReadonlySet<number>): OperatorPlan | null {
  const { view, limits } = context;
  if (clusterMovesReached(context.loads, limits) !== null) return null;
  const stores = [...context.loads.values()].filter((load) => load.store.state === 'up');
  const fair = fairShare(stores, useOf);
  const sources = stores
    .filter((l) => view.isConnected(l.store.storeId))
    .sort((a, b) => replicaScore(b) - replicaScore(a));
  const targets = stores.filter((l) => l.acceptsReplicas).sort((a, b) => replicaScore(a) - replicaScore(b));
  for (const source of sources) {
    if (context.cursors.isSpent) break;
    const worthy: StoreLoad[] = [];
    for (const target of targets) {
      if (!mayRelieve(source, target)) continue;
      const held = pairObstacle(context, source, target, fair);
      if (held === null) worthy.push(target);
      if (held?.kind === 'tolerance' || worthy.length === targetsPerSourceMax) break;
    }
    const plan = worthy.length === 0 ? null : findMove(context, choice, source, worthy, taken);
    if (plan !== null) return plan;
  }
  return null;
}

/** Stores whose disks are nearly full get replicas only of others like them. */
export function mayRelieve(source: StoreLoad, target: StoreLoad): boolean {
  return hasSpace(target) || (target.acceptsReplicas && !hasSpace(source));
}

/** Stores to which a shard is offered: those with the smallest shares. */
const targetsPerSourceMax = 16;

/** Why nothing should move from one store to the other; null: something may. */
export function pairObstacle(
  { limits }: Pick<PlanningContext, 'limits'>,
  source: StoreLoad,
  target: StoreLoad,
  fair: number,
): BlockingReason | null {
  const [larger, smaller] = [replicaScore(source), replicaScore(target)];
  const tolerance = evenEnough(fair);
  // Moving even the smallest shard must not reverse the difference.
  if (larger - smaller <= tolerance || larger - smaller < 1 / source.weight + 1 / target.weight) {
    return { kind: 'tolerance', larger, smaller, tolerance };
  }
  if (source.outgoing >= limits.movesPerStore) return reached('movesPerStore', source.store.storeId, limits);
  if (target.incoming >= limits.movesPerStore) return reached('movesPerStore', target.store.storeId, limits);
  return null;
}

function findMove(
  context: PlanningContext,
  choice: Choice,
  source: StoreLoad,
  targets: readonly StoreLoad[],
  taken: ReadonlySet<number>,
): OperatorPlan | null {
  const { view, cursors } = context;
  const from = source.store.storeId;
  for (const shardId of cursors.through(`move ${choice.name} ${from}`, view.state.shards.idsOn(from))) {
    if (taken.has(shardId) || (view.leaderOf(shardId)?.leaderStoreId === from) !== choice.leaders) continue;
    if (view.isHot(shardId) !== choice.hot) continue;
    const shard = view.state.shards.get(shardId);
    if (shard === undefined || movableObstacle(context, shard) !== null) continue;
    for (const target of targets) {
      if (choice.spreads && !spreads(context, shard, source, target)) continue;
      if (!mayMove(context, shard, source, target)) continue;
      const plan = moveOf(context, shard, source, target);
      if (limitReached(plan, context.loads, context.limits) === null) return plan;
    }
  }
  return null;
}

/** Why balance leaves the shard where it is, whatever the stores; null: it may move. */
export function movableObstacle(
  { view, operators }: Pick<PlanningContext, 'view' | 'operators'>,
  shard: ShardRecord,
): BlockingReason | null {
  const held = operators.moveObstacle(shard.shardId, view.nowMs);
  if (held !== null) return held;
  // Requested learners stay where they are. Any other learner is about to become a voter or to go.
  if (!view.isHealthy(shard) || shard.replicas.some((r) => r.role !== ReplicaRole.VOTER)) return { kind: 'unhealthy' };
  return null;
}

/** Whether the keyspace has fewer replicas on the target than on the source. */
function spreads({ view }: PlanningContext, shard: ShardRecord, source: StoreLoad, target: StoreLoad): boolean {
  const on = (load: StoreLoad): number =>
    view.state.shards.replicasOf(shard.keyspaceId, load.store.storeId) / load.weight;
  return on(target) < on(source);
}

function mayMove(context: PlanningContext, shard: ShardRecord, source: StoreLoad, target: StoreLoad): boolean {
  const use = shardUse(context.view, shard.shardId);
  // After the move the source must still have at least as large a share as the target.
  if ((useOf(source) - use) / source.weight < (useOf(target) + use) / target.weight) return false;
  return placeRejection(context, shard, source, target) === null;
}

/** Why a replica cannot go from one store to the other because of hosts, labels or zones; null: it can. */
export function placeRejection(
  { view }: Pick<PlanningContext, 'view'>,
  shard: ShardRecord,
  source: StoreLoad,
  target: StoreLoad,
): RejectionKind | null {
  if (replicaOn(shard, target.store.storeId) !== undefined) return 'holdsReplica';
  const rules = view.rulesOf(shard);
  if (!hasLabels(target.store, rules.votersOn)) return 'labels';
  if (!isApart(target.store, holders(view, shard, source.store.storeId))) return 'sharesHost';
  const others = voterHolders(view, shard, source.store.storeId);
  switch (setback(computeRuleFit(rules, [...others, source.store]), computeRuleFit(rules, [...others, target.store]))) {
    case null:
      return null;
    case 'sharedHosts':
      return 'sharesHost';
    case 'strays':
      return 'labels';
    case 'hasLeaderPlace':
      return 'leaderPlace';
    case 'spread':
    case 'crowd':
      return 'fewerZones';
  }
}

function moveOf(context: PlanningContext, shard: ShardRecord, source: StoreLoad, target: StoreLoad): OperatorPlan {
  const [from, to] = [source.store.storeId, target.store.storeId];
  const steps = moveSteps(context.view, shard, from, to, context.loads);
  const reason = `store ${from} has ${source.replicas} replicas, store ${to} has ${target.replicas}`;
  return { shardId: shard.shardId, kind: 'balance-replica', source: 'scheduler', steps, reason };
}
