import { replicaOn } from '../../../src/model/shard_rules.js';
import { replicaScore, shardUsage, storeUsage } from '../choose_target.js';
import type { BlockingReason, RejectionKind } from '../blocking_reason.js';
import { clusterMovesReached, limitReached, limitBlocker } from '../move_limits.js';
import { computePlanEffect, type OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';
import { isSettled, ShardLayout } from '../shard_layout.js';
import { balanceTolerance, planRound, wouldOverload } from './scheduler.js';

/**
 * Equalizes the stores' usage per unit of weight. Every move goes from a store with a higher score to one
 * with a lower score, and only if the difference exceeds the tolerance. Each move therefore reduces the
 * imbalance, and none is undone later.
 */
export function* balanceReplicas(context: PlanningContext): Iterable<OperatorPlan> {
  // Repairs and drains already choose the emptiest stores, so an imbalance during them is temporary.
  if (isRepairing(context)) return;
  for (const shardClass of shardClasses) {
    // Each choice gets its own budget, so that one that finds nothing cannot starve the next one.
    context.cursors.refill();
    const planned = yield* planRound(context, (plannedShardIds) => nextMove(context, shardClass, plannedShardIds));
    if (planned > 0) return;
  }
}

function isRepairing({ operators }: PlanningContext): boolean {
  for (const { plan } of operators.running()) {
    if (plan.source === 'checker' && computePlanEffect(plan).adds.length > 0) return true;
  }
  return false;
}

/** The class of shards that one pass considers. */
interface ShardClass {
  readonly name: string;
  readonly leaders: boolean;
  readonly spreads: boolean;
  readonly hot: boolean;
}

/**
 * The classes of shards, in order of preference:
 *
 * - Followers move first, because moving a leader also costs a transfer.
 * - Shards whose keyspace has few replicas on the target move first, so that each keyspace is spread as well.
 * - Hot shards move last, because copying them costs most. They are not excluded, because a new store would
 *   stay empty if all shards were hot.
 */
const shardClasses: readonly ShardClass[] = [
  { name: 'spreading followers', leaders: false, spreads: true, hot: false },
  { name: 'followers', leaders: false, spreads: false, hot: false },
  { name: 'leaders', leaders: true, spreads: false, hot: false },
  { name: 'hot followers', leaders: false, spreads: false, hot: true },
  { name: 'hot leaders', leaders: true, spreads: false, hot: true },
];

function nextMove(
  context: PlanningContext,
  shardClass: ShardClass,
  plannedShardIds: ReadonlySet<number>,
): OperatorPlan | null {
  const { view, limits } = context;
  if (clusterMovesReached(context.loads, limits) !== null) return null;
  const stores = [...context.loads.values()].filter((load) => load.store.state === 'up');
  const sources = stores
    .filter((l) => l.outgoing < limits.movesPerStore && view.isConnected(l.store.storeId))
    .sort((a, b) => replicaScore(b) - replicaScore(a));
  const targets = stores
    .filter((l) => l.incoming < limits.movesPerStore && l.acceptsReplicas)
    .sort((a, b) => replicaScore(a) - replicaScore(b));
  for (const source of context.cursors.takeTurns(`move ${shardClass.name}`, sources)) {
    const eligible = selectTargets(context, source, targets);
    const plan = eligible.length === 0 ? null : findMove(context, shardClass, source, eligible, plannedShardIds);
    if (plan !== null) return plan;
  }
  return null;
}

/** A store whose disk is nearly full accepts replicas only from other nearly full stores. */
export function mayMoveBetween(source: StoreLoad, target: StoreLoad): boolean {
  return hasSpace(target) || (target.acceptsReplicas && !hasSpace(source));
}

/** How many target stores are considered in each pool of a source, lowest score first. */
const targetsPerPoolMax = 16;

/** A misplaced replica may go to a store of no such pool, so the emptiest of all stores count too. */
function selectTargets(context: PlanningContext, source: StoreLoad, targets: readonly StoreLoad[]): StoreLoad[] {
  const eligible: StoreLoad[] = [];
  let open = context.peers.poolsOf(source).map(({ storeIds }) => ({ storeIds, left: targetsPerPoolMax }));
  for (const target of targets) {
    const pools = open.filter(({ storeIds }) => storeIds.has(target.store.storeId));
    if (!mayMoveBetween(source, target) || (pools.length === 0 && eligible.length >= targetsPerPoolMax)) continue;
    const blocker = pairBlocker(context, source, target);
    // A larger store further on may still have room for a shard that would tip this one.
    if (blocker?.kind === 'tolerance' && blocker.larger - blocker.smaller <= blocker.tolerance) break;
    if (blocker !== null) continue;
    eligible.push(target);
    for (const pool of pools) pool.left--;
    open = open.filter(({ left }) => left > 0);
    if (open.length === 0) break;
  }
  return eligible;
}

/** Returns why no replica should move from one store to the other, or null if one may. */
export function pairBlocker(
  { limits, peers }: PlanningContext,
  source: StoreLoad,
  target: StoreLoad,
): BlockingReason | null {
  const [larger, smaller] = [replicaScore(source), replicaScore(target)];
  const tolerance = balanceTolerance(peers.targetScore(source, 'usage'));
  // Moving even the smallest shard must not reverse the difference.
  if (larger - smaller <= tolerance || larger - smaller < 1 / source.weight + 1 / target.weight) {
    return { kind: 'tolerance', larger, smaller, tolerance };
  }
  if (source.outgoing >= limits.movesPerStore) return limitBlocker('movesPerStore', source.store.storeId, limits);
  if (target.incoming >= limits.movesPerStore) return limitBlocker('movesPerStore', target.store.storeId, limits);
  return null;
}

function findMove(
  context: PlanningContext,
  shardClass: ShardClass,
  source: StoreLoad,
  targets: readonly StoreLoad[],
  plannedShardIds: ReadonlySet<number>,
): OperatorPlan | null {
  const { view, cursors } = context;
  const from = source.store.storeId;
  for (const shardId of cursors.iterate(`move ${shardClass.name} ${from}`, view.state.shards.idsOn(from))) {
    if (plannedShardIds.has(shardId) || (view.findLeader(shardId)?.leaderStoreId === from) !== shardClass.leaders)
      continue;
    if (view.isHot(shardId) !== shardClass.hot) continue;
    const shard = view.state.shards.get(shardId);
    if (shard === undefined || moveBlocker(context, shard) !== null) continue;
    const layout = new ShardLayout(context, shard);
    for (const target of targets) {
      if (shardClass.spreads && !improvesSpread(context, shard, source, target)) continue;
      if (!mayMove(layout, source, target)) continue;
      const to = target.store.storeId;
      const reason = `store ${from} has ${source.replicas} replicas, store ${to} has ${target.replicas}`;
      const plan = planBalancingMove(context, shard, { from, to, kind: 'balance-replica', reason });
      if (plan !== null) return plan;
    }
  }
  return null;
}

/** Returns why balancing may not move the shard to any store, or null if it may. */
export function moveBlocker(context: PlanningContext, shard: ShardRecord): BlockingReason | null {
  const blocker = context.operators.balanceBlocker(shard.shardId, context.view.nowMs);
  return blocker ?? (isSettled(context, shard) ? null : { kind: 'unhealthy' });
}

/** Whether the keyspace has fewer replicas on the target than on the source. */
function improvesSpread({ view }: PlanningContext, shard: ShardRecord, source: StoreLoad, target: StoreLoad): boolean {
  const replicasPerWeight = (load: StoreLoad): number =>
    view.state.shards.countReplicas(shard.keyspaceId, load.store.storeId) / load.weight;
  return replicasPerWeight(target) < replicasPerWeight(source);
}

function mayMove(layout: ShardLayout, source: StoreLoad, target: StoreLoad): boolean {
  const usage = shardUsage(layout.context.view, layout.shard.shardId);
  // After the move, the source's score must still be at least as high as the target's.
  if ((storeUsage(source) - usage) / source.weight < (storeUsage(target) + usage) / target.weight) return false;
  return locationRejection(layout, source, target) === null;
}

/** Returns the constraint that forbids the move, or null if there is none. */
export function locationRejection(layout: ShardLayout, source: StoreLoad, target: StoreLoad): RejectionKind | null {
  const { shard } = layout;
  const { view } = layout.context;
  if (replicaOn(shard, target.store.storeId) !== undefined) return 'holdsReplica';
  if (view.awaitsCopies(shard)) return 'growing';
  if (view.policyOf(shard).boundary !== undefined) return 'unsplit';
  const from = source.store.storeId;
  return layout.findRejection({ role: layout.roleOn(from), from, purpose: 'balance' }, target);
}

/** Plans a move that evens out the stores. Returns null if it would exceed a limit or overload a store. */
export function planBalancingMove(
  context: PlanningContext,
  shard: ShardRecord,
  { from, to, kind, reason }: { readonly from: number; readonly to: number } & Pick<OperatorPlan, 'kind' | 'reason'>,
): OperatorPlan | null {
  const steps = moveSteps(context.view, shard, from, to, context.loads);
  const plan: OperatorPlan = { shardId: shard.shardId, kind, source: 'scheduler', steps, reason };
  return limitReached(plan, context.loads, context.limits) === null && !wouldOverload(context, plan) ? plan : null;
}
