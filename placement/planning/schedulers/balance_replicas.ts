import { replicaOn } from '../../../src/model/shard_rules.js';
import { moveCooldownMs } from '../../limits.js';
import { findRejection, replicaScore, shardUsage, storeUsage } from '../choose_target.js';
import type { BlockingReason, RejectionKind } from '../blocking_reason.js';
import { clusterMovesReached, limitBlocker } from '../move_limits.js';
import { computePlanEffect, type OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';
import { isSettled, ShardLayout } from '../shard_layout.js';
import { type Balancer, block, decline, rankStores, type ChangeVerdict } from './balancer.js';
import { decideBalancingMove } from './balancing_move.js';
import { balanceTolerance, planRound } from './scheduler.js';
import { countReplicas, findNarrowestGroup } from './spread_groups.js';

/**
 * Equalizes the stores' usage per unit of weight. Every move goes from a store with a higher score to one
 * with a lower score, and only if the difference exceeds the tolerance. Each move therefore reduces the
 * imbalance, and none is undone later.
 */
export function* balanceReplicas(context: PlanningContext): Iterable<OperatorPlan> {
  for (const shardClass of shardClasses) {
    // Each choice gets its own budget, so that one that finds nothing cannot starve the next one.
    context.cursors.refill();
    const planned = yield* planRound(context, (plannedShardIds) => nextMove(context, shardClass, plannedShardIds));
    if (planned > 0) return;
  }
}

export const replicaBalancer: Balancer = {
  name: 'balance-replicas',
  action: 'move a replica',
  getScore: replicaScore,
  findClusterBlocker,
  findShardBlocker: moveBlocker,
  checkTolerance,
  selectTargets,
  listShards: ({ view }, { store }) => view.state.shards.idsOn(store.storeId),
  *decide(context, shard, source, targets) {
    const layout = new ShardLayout(context, shard);
    for (const target of targets) yield { target, verdict: decideMove(layout, source, target) };
  },
};

function findClusterBlocker({ operators, loads, limits }: PlanningContext): BlockingReason | null {
  // Repairs and drains already choose the emptiest stores, so an imbalance during them is temporary.
  for (const { plan } of operators.running()) {
    if (plan.source === 'checker' && computePlanEffect(plan).adds.length > 0) return { kind: 'repairing' };
  }
  return clusterMovesReached(loads, limits);
}

/** The rejections that end without a change of the policy or the labels. */
const passingRejections: ReadonlySet<RejectionKind> = new Set([
  'growing',
  'unsplit',
  'unreachable',
  'diskFull',
  'diskFilling',
  'noRoom',
]);

/** Decides on the move of one replica. Whether it is wanted comes first, and then what holds it back. */
function decideMove(layout: ShardLayout, source: StoreLoad, target: StoreLoad): ChangeVerdict {
  const { context, shard } = layout;
  const [from, to] = [source.store.storeId, target.store.storeId];
  const reject = (kind: RejectionKind): ChangeVerdict =>
    decline({ kind: 'noCandidate', rejected: [{ storeId: to, kind }] });
  if (replicaOn(shard, to) !== undefined) return reject('holdsReplica');
  const even = checkTolerance(context, source, target);
  if (even !== null) return decline(even);
  const usage = shardUsage(context.view, shard.shardId);
  // After the move, the source's score must still be at least as high as the target's.
  if ((storeUsage(source) - usage) / source.weight < (storeUsage(target) + usage) / target.weight)
    return decline({ kind: 'overshoot' });
  const cause = locationRejection(layout, source, target);
  if (cause !== null)
    return passingRejections.has(cause) ? block({ kind: 'store', storeId: to, cause }) : reject(cause);
  const blocker =
    findSpaceBlocker(source, target) ??
    moveBlocker(context, shard, [target]) ??
    findSourceBlocker(context, source) ??
    findTargetBlocker(context, target);
  if (blocker !== null) return block(blocker);
  const reason = `store ${from} has ${source.replicas} replicas, store ${to} has ${target.replicas}`;
  return decideBalancingMove(context, shard, { from, to, kind: 'balance-replica', reason });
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
  if (findClusterBlocker(context) !== null) return null;
  const stores = rankStores(context, replicaScore);
  const sources = stores.filter((load) => findSourceBlocker(context, load) === null);
  sources.sort((a, b) => replicaScore(b) - replicaScore(a));
  const targets = stores.filter((load) => findTargetBlocker(context, load) === null);
  for (const source of context.cursors.takeTurns(`move ${shardClass.name}`, sources)) {
    const eligible = selectTargets(context, source, targets).filter(
      (target) => findSpaceBlocker(source, target) === null,
    );
    const plan = eligible.length === 0 ? null : findMove(context, shardClass, source, eligible, plannedShardIds);
    if (plan !== null) return plan;
  }
  return null;
}

function findSourceBlocker({ view, limits }: PlanningContext, { store, outgoing }: StoreLoad): BlockingReason | null {
  const { storeId } = store;
  if (!view.isConnected(storeId)) return { kind: 'store', storeId, cause: 'unreachable' };
  return outgoing >= limits.movesPerStore ? limitBlocker('movesPerStore', storeId, limits) : null;
}

function findTargetBlocker({ view, limits }: PlanningContext, target: StoreLoad): BlockingReason | null {
  const { storeId } = target.store;
  const cause = findRejection(view, target);
  if (cause !== null) return { kind: 'store', storeId, cause };
  return target.incoming >= limits.movesPerStore ? limitBlocker('movesPerStore', storeId, limits) : null;
}

/** A store whose disk is nearly full accepts replicas only from other nearly full stores. */
function findSpaceBlocker(source: StoreLoad, target: StoreLoad): BlockingReason | null {
  if (hasSpace(target) || !hasSpace(source)) return null;
  return { kind: 'store', storeId: target.store.storeId, cause: 'diskFilling' };
}

/** How many target stores are considered in each pool of a source, lowest score first. */
const targetsPerPoolMax = 16;

/**
 * A misplaced replica may go to a store of no such pool, so the emptiest of all stores count too. A store that
 * is blocked takes the place of no other.
 */
function selectTargets(context: PlanningContext, source: StoreLoad, targets: readonly StoreLoad[]): StoreLoad[] {
  const selected: StoreLoad[] = [];
  let unblocked = 0;
  let open = context.peers.poolsOf(source).map(({ storeIds }) => ({ storeIds, left: targetsPerPoolMax }));
  for (const target of targets) {
    const pools = open.filter(({ storeIds }) => storeIds.has(target.store.storeId));
    if (pools.length === 0 && unblocked >= targetsPerPoolMax) continue;
    const even = checkTolerance(context, source, target);
    // A larger store further on may still have room for a shard that would tip this one.
    if (even?.kind === 'tolerance' && even.larger - even.smaller <= even.tolerance) break;
    if (even !== null) continue;
    selected.push(target);
    if ((findTargetBlocker(context, target) ?? findSpaceBlocker(source, target)) !== null) continue;
    unblocked++;
    for (const pool of pools) pool.left--;
    open = open.filter(({ left }) => left > 0);
    if (open.length === 0) break;
  }
  return selected;
}

function checkTolerance({ peers }: PlanningContext, source: StoreLoad, target: StoreLoad): BlockingReason | null {
  const [larger, smaller] = [replicaScore(source), replicaScore(target)];
  const tolerance = balanceTolerance(peers.targetScore(source, 'usage'));
  // Moving even the smallest shard must not reverse the difference.
  const isEven = larger - smaller <= tolerance || larger - smaller < 1 / source.weight + 1 / target.weight;
  return isEven ? { kind: 'tolerance', larger, smaller, tolerance } : null;
}

/** How many further shards are examined for one whose leader sends fewer copies. */
const sendersComparedMax = 16;

/** A shard's leader sends its copy, and each store has its own rate limit, so the moves are spread over senders. */
function findMove(
  context: PlanningContext,
  shardClass: ShardClass,
  source: StoreLoad,
  targets: readonly StoreLoad[],
  plannedShardIds: ReadonlySet<number>,
): OperatorPlan | null {
  const { view, cursors } = context;
  const from = source.store.storeId;
  const countSending = (storeId: number): number => context.loads.get(storeId)?.sending ?? 0;
  let best: OperatorPlan | null = null;
  let [bestSending, compared] = [Infinity, 0];
  for (const shardId of cursors.iterate(`move ${shardClass.name} ${from}`, view.state.shards.idsOn(from))) {
    if (best !== null && ++compared > sendersComparedMax) break;
    const leaderStoreId = view.findLeader(shardId)?.leaderStoreId ?? 0;
    if (plannedShardIds.has(shardId) || (leaderStoreId === from) !== shardClass.leaders) continue;
    if (view.isHot(shardId) !== shardClass.hot || countSending(leaderStoreId) >= bestSending) continue;
    const shard = view.state.shards.get(shardId);
    const plan = shard === undefined ? null : planMove(context, shardClass, shard, source, targets);
    if (shard === undefined || plan === null) continue;
    [best, bestSending] = [plan, countSending(leaderStoreId)];
    // The other shards of the source are most likely led from the same few stores.
    const isLeastBusy = shard.replicas.every(({ storeId }) => storeId === from || countSending(storeId) >= bestSending);
    if (shardClass.leaders || isLeastBusy) break;
  }
  return best;
}

function planMove(
  context: PlanningContext,
  shardClass: ShardClass,
  shard: ShardRecord,
  source: StoreLoad,
  targets: readonly StoreLoad[],
): OperatorPlan | null {
  if (moveBlocker(context, shard, targets) !== null) return null;
  const layout = new ShardLayout(context, shard);
  for (const target of targets) {
    if (shardClass.spreads && !improvesSpread(context, shard, source, target)) continue;
    const verdict = decideMove(layout, source, target);
    if (verdict.kind === 'plan') return verdict.plan;
  }
  return null;
}

/**
 * Returns why balancing may move the shard to none of the targets, or null if it may. The cooldown keeps
 * balancing from revising its own choice, so it does not apply to a store that has joined since.
 */
export function moveBlocker(
  context: PlanningContext,
  shard: ShardRecord,
  targets: readonly StoreLoad[] = [],
): BlockingReason | null {
  const { view, operators } = context;
  const manual = operators.manualBlocker(shard.shardId, view.nowMs);
  if (manual !== null) return manual;
  const blocker = operators.balanceBlocker(shard.shardId, view.nowMs);
  const isWaived =
    blocker?.kind === 'resting' &&
    targets.some(({ store }) => view.hasJoinedSince(store.storeId, blocker.untilMs - moveCooldownMs));
  if (blocker !== null && !isWaived) return blocker;
  return isSettled(context, shard) ? null : { kind: 'unhealthy' };
}

/** Whether the shard's keyspace or range has fewer replicas on the target than on the source. */
function improvesSpread({ view }: PlanningContext, shard: ShardRecord, source: StoreLoad, target: StoreLoad): boolean {
  const group = findNarrowestGroup(view, shard);
  const replicasPerWeight = (load: StoreLoad): number => countReplicas(view, group, load.store.storeId) / load.weight;
  return replicasPerWeight(target) < replicasPerWeight(source);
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
