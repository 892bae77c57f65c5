import { isJointShard } from '../../../src/model/shard_rules.js';
import { leadersComparedMax } from '../../limits.js';
import { leaderCount, findLowestScore, eligibleSuccessors } from '../choose_target.js';
import type { BlockingReason } from '../blocking_reason.js';
import { clusterTransfersReached, limitBlocker } from '../move_limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { StoreLoad } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';
import { balanceTolerance, planRound, wouldOverload } from './scheduler.js';

/**
 * Equalizes the number of leaders per store, using only leader transfers. Among a few candidates, it
 * picks the shard that also evens out the load best. A hot shard is transferred only if no other shard can
 * be, and only if that evens out the load. Otherwise hotShards would move it back.
 */
export function balanceLeaders(context: PlanningContext): Iterable<OperatorPlan> {
  return planRound(context, (plannedShardIds) => nextTransfer(context, plannedShardIds));
}

function nextTransfer(context: PlanningContext, plannedShardIds: ReadonlySet<number>): OperatorPlan | null {
  const { loads, limits, cursors } = context;
  if (clusterTransfersReached(loads, limits) !== null) return null;
  const stores = [...loads.values()].filter((load) => load.acceptsLeaders);
  stores.sort((a, b) => b.leaders - a.leaders);
  const smallest = stores.at(-1);
  if (smallest === undefined) return null;
  const sources = stores.filter((source) => leaderPairBlocker(context, source, smallest)?.kind !== 'tolerance');
  for (const source of cursors.takeTurns('transfer', sources)) {
    if (source.transfers >= limits.transfersPerStore) continue;
    const plan = findTransfer(context, source, plannedShardIds);
    if (plan !== null) return plan;
  }
  return null;
}

/** Returns why no leadership should be transferred from one store to the other, or null if it may be. */
export function leaderPairBlocker(
  { view, limits, peers }: PlanningContext,
  source: StoreLoad,
  target: StoreLoad,
): BlockingReason | null {
  const [larger, smaller] = [source.leaders, target.leaders];
  const tolerance = balanceTolerance(peers.targetScore(source, 'leaders'));
  if (larger - smaller <= tolerance) {
    return { kind: 'tolerance', larger, smaller, tolerance };
  }
  if (view.slowStores.delays.isBusyReceiving(target.store.storeId, view.nowMs)) return { kind: 'receiving' };
  for (const { transfers, store } of [source, target]) {
    if (transfers >= limits.transfersPerStore) return limitBlocker('transfersPerStore', store.storeId, limits);
  }
  return null;
}

function findTransfer(
  context: PlanningContext,
  source: StoreLoad,
  plannedShardIds: ReadonlySet<number>,
): OperatorPlan | null {
  const { view, cursors } = context;
  const from = source.store.storeId;
  let hot: OperatorPlan | null = null;
  let best: OperatorPlan | null = null;
  let smallestMiss = Infinity;
  let compared = 0;
  for (const shardId of cursors.iterate(`transfer ${from}`, view.leaders.ledBy(from))) {
    if (plannedShardIds.has(shardId)) continue;
    const shard = view.state.shards.get(shardId);
    if (shard === undefined || transferBlocker(context, shard) !== null) continue;
    const eligible = eligibleSuccessors(context, shard, from).filter(
      (load) => successorBlocker(context, shard, source, load) === null,
    );
    const successor = findLowestScore(eligible, leaderCount);
    if (successor === null) continue;
    if (view.isHot(shardId)) {
      hot ??= planTransfer(shardId, source, successor);
      continue;
    }
    const miss = Math.abs(view.shardOpsPerSecond(shardId) - fittingWork(source, successor));
    if (miss < smallestMiss) {
      best = planTransfer(shardId, source, successor);
      smallestMiss = miss;
    }
    if (miss === 0 || ++compared === leadersComparedMax) break;
  }
  return best ?? hot;
}

/** The ideal load of a transferred leader, with which load and leader count become even at the same time. */
function fittingWork(source: StoreLoad, successor: StoreLoad): number {
  return (source.work - successor.work) / (source.leaders - successor.leaders);
}

function planTransfer(shardId: number, source: StoreLoad, successor: StoreLoad): OperatorPlan {
  const [from, to] = [source.store.storeId, successor.store.storeId];
  const reason = `store ${from} leads ${source.leaders} shards, store ${to} leads ${successor.leaders}`;
  return {
    shardId,
    kind: 'balance-leader',
    source: 'scheduler',
    steps: [{ kind: 'transferLeader', storeId: to }],
    reason,
  };
}

/** Returns why balancing may not transfer the shard's leadership, or null if it may. */
export function transferBlocker(
  { view, operators }: Pick<PlanningContext, 'view' | 'operators'>,
  shard: ShardRecord,
): BlockingReason | null {
  const blocker = operators.transferBlocker(shard.shardId, view.nowMs);
  if (blocker !== null) return blocker;
  return isJointShard(shard) ? { kind: 'unhealthy' } : null;
}

/** Returns why this shard's leadership should not go from one store to the other, or null if it may. */
export function successorBlocker(
  context: PlanningContext,
  shard: ShardRecord,
  source: StoreLoad,
  successor: StoreLoad,
): BlockingReason | null {
  const blocker = leaderPairBlocker(context, source, successor);
  if (blocker !== null) return blocker;
  const steps = [{ kind: 'transferLeader', storeId: successor.store.storeId } as const];
  if (wouldOverload(context, { shardId: shard.shardId, steps })) return { kind: 'hot' };
  if (!context.view.isHot(shard.shardId)) return null;
  const work = context.view.shardOpsPerSecond(shard.shardId);
  return source.work - work < successor.work + work ? { kind: 'hot' } : null;
}
