import { hotGainShareMin, overloadPatienceMs } from '../../limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import type { Step } from '../../operators/step.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import { mayDivideLoad, splitStep } from '../checkers/split_checker.js';
import { eligibleSuccessors } from '../choose_target.js';
import { limitReached } from '../move_limits.js';
import type { PlanningContext } from '../planning_context.js';
import { leaderRank, neverRank } from '../rules/leader_rank.js';
import { transferBlocker } from './balance_leaders.js';
import { locationRejection } from './balance_replicas.js';
import { planRound } from './scheduler.js';
import { isSettled, ShardLayout } from '../shard_layout.js';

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
  const { view, loads, peers, cursors } = context;
  const stores = [...loads.values()].filter((load) => load.acceptsLeaders);
  const overloaded = stores
    .filter((load) => load.work > peers.workLevels(load).overloaded)
    .map(({ store }) => store.storeId);
  cursors.overloads.keepOnly(overloaded, view.nowMs);
  /** The stores for which this round has found no further change. */
  const stuck = new Set<StoreLoad>();
  return planRound(context, (plannedShardIds) => {
    stores.sort((a, b) => b.work - a.work);
    const sources = stores.filter((load) => !stuck.has(load) && load.work > peers.workLevels(load).high);
    for (const source of cursors.takeTurns('hot', sources)) {
      const { storeId } = source.store;
      const shards = [...cursors.iterate(`hot ${storeId}`, view.usage.busyOn(storeId))]
        .flatMap((shardId) => (plannedShardIds.has(shardId) ? [] : (view.state.shards.get(shardId) ?? [])))
        .sort((a, b) => a.shardId - b.shardId);
      const plan = findTransfer(context, source, shards) ?? relieve(context, source, shards, stores);
      if (plan !== null && limitReached(plan, loads, context.limits) === null) return plan;
      stuck.add(source);
    }
    return null;
  });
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
    if (!isLedBy(context, shard, source) || transferBlocker(context, shard) !== null) continue;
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

/** Moves or splits a shard of a store that has been overloaded for a while. `stores` is busiest first. */
function relieve(
  context: PlanningContext,
  source: StoreLoad,
  shards: readonly ShardRecord[],
  stores: readonly StoreLoad[],
): OperatorPlan | null {
  const { view, loads, cursors } = context;
  const from = source.store.storeId;
  if (source.work <= context.peers.workLevels(source).overloaded) return null;
  if (cursors.overloads.ageMs(from, view.nowMs) < overloadPatienceMs) return null;
  const targets = stores.filter(hasSpace).reverse();
  // Load cannot wait for the cooldown of a moved shard. The gain that a move needs prevents oscillation.
  const movable = shards.filter(
    (shard) => context.operators.manualBlocker(shard.shardId, view.nowMs) === null && isSettled(context, shard),
  );
  const move = findMove(context, source, movable, targets, 'whole');
  if (move !== null) {
    const to = move.target.store.storeId;
    const steps = moveSteps(view, move.shard, move.leaving.store.storeId, to, loads);
    if (isLedBy(context, move.shard, source)) steps.push({ kind: 'transferLeader', storeId: to });
    return toPlan(context, 'move-hot-replica', move, steps);
  }
  // The search is costly, and the halves of a split need time to measure their load.
  cursors.overloads.restart(from, view.nowMs);
  const divisible = movable.filter((shard) => isLedBy(context, shard, source) && mayDivideLoad(context, shard));
  divisible.sort((a, b) => view.shardOpsPerSecond(b.shardId) - view.shardOpsPerSecond(a.shardId));
  const half = findMove(context, source, divisible, targets, 'part');
  return half === null ? null : toPlan(context, 'split-hot-shard', half, [splitStep(half.shard, true)]);
}

/** Finds the best move of a shard, or of the smallest part that is worth splitting off. */
function findMove(
  context: PlanningContext,
  source: StoreLoad,
  shards: readonly ShardRecord[],
  targets: readonly StoreLoad[],
  what: 'whole' | 'part',
): Move | null {
  const { view, cursors } = context;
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
      if (gain <= bestGain || !cursors.spend()) break;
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
