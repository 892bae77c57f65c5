import { hotGainShareMin, overloadPatienceMs } from '../../limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import { isPolicyMove } from '../../operators/policy_moves.js';
import { describePlannedSteps, type Step } from '../../operators/step.js';
import { inOneStep } from '../../paced_work.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import type { BlockingReason } from '../blocking_reason.js';
import { mayDivideLoad, splitStep } from '../checkers/split_checker.js';
import { eligibleSuccessors } from '../choose_target.js';
import { limitReached } from '../move_limits.js';
import type { PlanningContext } from '../planning_context.js';
import { leaderRank, neverRank } from '../rules/leader_rank.js';
import { transferBlocker } from './balance_leaders.js';
import { locationRejection } from './balance_replicas.js';
import { SchedulerCursors } from './cursors.js';
import { type Explanation, planRound, type Scheduler, type SchedulerState } from './scheduler.js';
import { isSettled, ShardLayout } from '../shard_layout.js';

export const hotShardScheduler: Scheduler = {
  name: 'hot-shards',
  plan: hotShards,
  explainShard: (state, shard) =>
    shard.replicas.flatMap(({ storeId }) => {
      const source = state.planning.loads.get(storeId);
      const hasLoad = source !== undefined && state.planning.view.usage.busyOn(storeId).has(shard.shardId);
      return hasLoad ? explainSource(state, source, () => [shard]) : [];
    }),
  explainStore: (state, source) =>
    inOneStep(
      () => explainSource(state, source, (budget) => listBusyShards(state.planning, source, budget)),
      state.planning.view.usage.busyOn(source.store.storeId).size,
    ),
  // It follows the load, which may never stop changing.
  awaited: null,
};

/**
 * Balances the stores' operations per second, with the cheapest change that helps:
 *
 * 1. A leader transfer moves a shard's reads and half of the cost of its writes.
 * 2. If a store stays overloaded, one of its busy replicas moves to a store with little work.
 * 3. If its shards are too busy for any other store, one is split, so that a half can move.
 *
 * The target of a change ends up with clearly less work than the source had, so no change is reversed.
 */
export function hotShards(context: PlanningContext): Iterable<OperatorPlan> {
  const { view, loads, cursors } = context;
  const stores = [...loads.values()].filter((load) => load.acceptsLeaders);
  const overloaded = stores.filter((load) => isOverloaded(context, load)).map(({ store }) => store.storeId);
  cursors.overloads.keepOnly(overloaded, view.nowMs);
  /** The stores for which this round has found no further change. */
  const stuck = new Set<StoreLoad>();
  return planRound(context, (plannedShardIds) => {
    stores.sort((a, b) => b.work - a.work);
    const sources = stores.filter((load) => !stuck.has(load) && isBusy(context, load));
    for (const source of cursors.takeTurns('hot', sources)) {
      const shards = listBusyShards(context, source, cursors).filter(({ shardId }) => !plannedShardIds.has(shardId));
      let plan = findTransfer(context, source, selectFree(context, shards, transferBlocker));
      if (plan === null && isOverloaded(context, source) && findPatienceBlocker(context, source) === null) {
        plan = relieve(context, source, selectFree(context, shards, findMoveBlocker), cursors);
        // The search is costly, and the halves of a split need time to measure their load.
        if (plan?.kind !== 'move-hot-replica') cursors.overloads.restart(source.store.storeId, view.nowMs);
      }
      if (plan !== null && limitReached(plan, loads, context.limits) === null) return plan;
      stuck.add(source);
    }
    return null;
  });
}

type FindBlocker = (context: PlanningContext, shard: ShardRecord) => BlockingReason | null;

/** Explains what would relieve the store. It has a budget of its own, so that it changes no later decision. */
function explainSource(
  { planning, balance }: SchedulerState,
  source: StoreLoad,
  listShards: (budget: SchedulerCursors) => readonly ShardRecord[],
): Explanation[] {
  if (!source.acceptsLeaders || !isBusy(planning, source)) return [];
  const { view, loads, limits } = planning;
  const shards = listShards(new SchedulerCursors());
  const mayMove = isOverloaded(planning, source);
  const transfer = (some: readonly ShardRecord[]): OperatorPlan | null => findTransfer(planning, source, some);
  const move = (some: readonly ShardRecord[]): OperatorPlan | null =>
    mayMove ? relieve(planning, source, some, new SchedulerCursors()) : null;
  const plan =
    transfer(selectFree(planning, shards, transferBlocker)) ??
    move(selectFree(planning, shards, findMoveBlocker)) ??
    transfer(shards) ??
    move(shards);
  if (plan === null) {
    const load = `${Math.round(source.work)} operations per second`;
    const proposal = `relieve store ${source.store.storeId}, which has ${load}`;
    return [{ proposal, blocker: { kind: mayMove ? 'noRelief' : 'notOverloaded' } }];
  }
  const shard = view.state.shards.find(plan.shardId);
  const own =
    plan.kind === 'move-hot-leader'
      ? transferBlocker(planning, shard)
      : (findMoveBlocker(planning, shard) ?? findPatienceBlocker(planning, source));
  const paused: BlockingReason | null =
    planning.isPaused('policyMoves') && isPolicyMove(plan, view) ? { kind: 'paused', activity: 'policyMoves' } : null;
  const steps = describePlannedSteps(plan.steps).join('; ');
  const proposal = `${plan.kind} of shard ${plan.shardId}: ${steps}; ${plan.reason}`;
  return [{ proposal, blocker: balance ?? own ?? paused ?? limitReached(plan, loads, limits) }];
}

function isBusy({ peers }: PlanningContext, load: StoreLoad): boolean {
  return load.work > peers.workLevels(load).high;
}

function isOverloaded({ peers }: PlanningContext, load: StoreLoad): boolean {
  return load.work > peers.workLevels(load).overloaded;
}

function listBusyShards({ view }: PlanningContext, { store }: StoreLoad, cursors: SchedulerCursors): ShardRecord[] {
  return [...cursors.iterate(`hot ${store.storeId}`, view.usage.busyOn(store.storeId))]
    .flatMap((shardId) => view.state.shards.get(shardId) ?? [])
    .sort((a, b) => a.shardId - b.shardId);
}

function selectFree(context: PlanningContext, shards: readonly ShardRecord[], find: FindBlocker): ShardRecord[] {
  return shards.filter((shard) => find(context, shard) === null);
}

function findPatienceBlocker({ view, cursors }: PlanningContext, { store }: StoreLoad): BlockingReason | null {
  return cursors.overloads.ageMs(store.storeId, view.nowMs) < overloadPatienceMs ? { kind: 'briefOverload' } : null;
}

/** Load cannot wait for the cooldown of a moved shard. The gain that a move needs prevents oscillation. */
function findMoveBlocker(context: PlanningContext, shard: ShardRecord): BlockingReason | null {
  const manual = context.operators.manualBlocker(shard.shardId, context.view.nowMs);
  return manual ?? (isSettled(context, shard) ? null : { kind: 'unhealthy' });
}

/** Returns by how much moving `work` lowers the larger work of two stores, or 0 if it is not worth it. */
function computeGain({ peers }: PlanningContext, source: StoreLoad, target: StoreLoad, work: number): number {
  const difference = source.work - target.work;
  const gain = Math.min(work, difference - work);
  return difference > peers.workLevels(source).tolerance && gain >= hotGainShareMin * work ? gain : 0;
}

function isLedBy({ view }: PlanningContext, { shardId }: ShardRecord, { store }: StoreLoad): boolean {
  return view.findLeader(shardId)?.leaderStoreId === store.storeId;
}

function findTransfer(
  context: PlanningContext,
  source: StoreLoad,
  shards: readonly ShardRecord[],
): OperatorPlan | null {
  let best: OperatorPlan | null = null;
  let bestGain = 0;
  for (const shard of shards) {
    if (!isLedBy(context, shard, source)) continue;
    const work = context.view.shardOpsPerSecond(shard.shardId);
    for (const target of eligibleSuccessors(context, shard, source.store.storeId).sort((a, b) => a.work - b.work)) {
      const gain = computeGain(context, source, target, work);
      if (gain <= bestGain) continue;
      bestGain = gain;
      const steps: Step[] = [{ kind: 'transferLeader', storeId: target.store.storeId }];
      best = toPlan(context, 'move-hot-leader', { shard, source, target, leaving: source }, steps);
    }
  }
  return best;
}

interface Move {
  readonly shard: ShardRecord;
  readonly source: StoreLoad;
  readonly target: StoreLoad;
  /** The store that loses its replica. */
  readonly leaving: StoreLoad;
}

/** Moves or splits one of the shards of an overloaded store. */
function relieve(
  context: PlanningContext,
  source: StoreLoad,
  movable: readonly ShardRecord[],
  budget: SchedulerCursors,
): OperatorPlan | null {
  const { view, loads } = context;
  const targets = [...loads.values()].filter((load) => load.acceptsLeaders && hasSpace(load));
  targets.sort((a, b) => b.work - a.work).reverse();
  const move = findMove(context, source, movable, { targets, budget }, 'whole');
  if (move !== null) {
    const to = move.target.store.storeId;
    const steps = moveSteps(view, move.shard, move.leaving.store.storeId, to, loads);
    if (isLedBy(context, move.shard, source)) steps.push({ kind: 'transferLeader', storeId: to });
    return toPlan(context, 'move-hot-replica', move, steps);
  }
  const divisible = movable.filter((shard) => isLedBy(context, shard, source) && mayDivideLoad(context, shard));
  divisible.sort((a, b) => view.shardOpsPerSecond(b.shardId) - view.shardOpsPerSecond(a.shardId));
  const half = findMove(context, source, divisible, { targets, budget }, 'part');
  return half === null ? null : toPlan(context, 'split-hot-shard', half, [splitStep(half.shard, true)]);
}

/** Finds the best move of a shard, or of the smallest part that is worth splitting off. */
function findMove(
  context: PlanningContext,
  source: StoreLoad,
  shards: readonly ShardRecord[],
  { targets, budget }: { readonly targets: readonly StoreLoad[]; readonly budget: SchedulerCursors },
  what: 'whole' | 'part',
): Move | null {
  const { view } = context;
  const workLevels = context.peers.workLevels(source);
  let best: Move | null = null;
  let bestGain = 0;
  for (const shard of shards) {
    const leads = isLedBy(context, shard, source);
    const writes = view.status(shard.shardId)?.writesPerS ?? 0;
    const whole = writes + (leads ? view.shardOpsPerSecond(shard.shardId) : 0);
    if (what === 'part' && whole < workLevels.tolerance) continue;
    const work = what === 'part' ? workLevels.tolerance / 2 : whole;
    const layout = new ShardLayout(context, shard);
    const { rules } = layout.slots;
    const mayLead = ({ store }: StoreLoad): boolean =>
      leaderRank(rules, store) !== neverRank && leaderRank(rules, store) <= leaderRank(rules, source.store);
    // If the leader's replica must stay in its zone, a follower's replica can move and take over.
    const followers = layout.current.voters.flatMap(({ storeId }) =>
      storeId === source.store.storeId ? [] : (context.loads.get(storeId) ?? []),
    );
    const holders = leads ? [source, ...followers] : [source];
    for (const target of targets) {
      const gain = computeGain(context, source, target, work);
      if (gain <= bestGain || !budget.spend()) break;
      if (leads && !mayLead(target)) continue;
      const leaving = holders.find((holder) => locationRejection(layout, holder, target) === null);
      if (leaving === undefined) continue;
      best = { shard, source, target, leaving };
      bestGain = gain;
    }
  }
  return best;
}

function toPlan({ view }: PlanningContext, kind: string, { shard, source, target }: Move, steps: Step[]): OperatorPlan {
  const reason =
    `it has ${Math.round(view.shardOpsPerSecond(shard.shardId))} operations per second; ` +
    `store ${source.store.storeId} has ${Math.round(source.work)}, ` +
    `store ${target.store.storeId} ${Math.round(target.work)}`;
  return { shardId: shard.shardId, kind, source: 'scheduler', steps, reason };
}
