import { isJointShard } from '../../../src/model/shard_rules.js';
import { hotStoreOpsMin, hotTolerance } from '../../limits.js';
import { limitReached } from '../move_limits.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { StoreLoad } from '../../view/store_loads.js';
import { eligibleSuccessors } from '../choose_target.js';
import type { PlanningContext } from '../planning_context.js';
import { planRound } from './scheduler.js';

/**
 * Balances the stores' operations per second by transferring the leadership of hot shards. A transfer moves
 * the reads and half of the cost of writes. The other half stays with the replicas regardless of the leader.
 * A shard that is too hot for any store is split instead (checkers/split_checker.ts).
 */
export function hotShards(context: PlanningContext): OperatorPlan[] {
  return planRound(context, (plannedShardIds) => nextTransfer(context, plannedShardIds));
}

function nextTransfer(context: PlanningContext, plannedShardIds: ReadonlySet<number>): OperatorPlan | null {
  const stores = [...context.loads.values()].filter((load) => load.acceptsLeaders);
  stores.sort((a, b) => b.work - a.work);
  const [hottest, coolest] = [stores[0], stores.at(-1)];
  if (hottest === undefined || coolest === undefined) return null;
  const mean = stores.reduce((sum, load) => sum + load.work, 0) / stores.length;
  const tolerance = Math.max(hotStoreOpsMin, mean * hotTolerance);
  if (hottest.work - coolest.work <= tolerance) return null;
  const plan = hottestTransfer(context, hottest, tolerance, plannedShardIds);
  return plan === null || limitReached(plan, context.loads, context.limits) !== null ? null : plan;
}

/** The hottest shard on the store whose transfer makes the load more even. */
function hottestTransfer(
  context: PlanningContext,
  source: StoreLoad,
  tolerance: number,
  plannedShardIds: ReadonlySet<number>,
): OperatorPlan | null {
  const { view, operators } = context;
  let best: { shardId: number; work: number; successor: StoreLoad } | null = null;
  for (const shardId of view.leaders.ledBy(source.store.storeId)) {
    const work = view.shardOpsPerSecond(shardId);
    if (work <= (best?.work ?? 0) || plannedShardIds.has(shardId) || !view.isHot(shardId)) continue;
    if (operators.transferBlocker(shardId, view.nowMs) !== null) continue;
    const shard = view.state.shards.get(shardId);
    if (shard === undefined || isJointShard(shard)) continue;
    for (const successor of eligibleSuccessors(context, shard, source.store.storeId)) {
      // The source must have clearly more load before the transfer, and at least as much after it, so that
      // the transfer is never reversed.
      if (source.work - successor.work <= tolerance || source.work - work < successor.work + work) continue;
      if (best === null || work > best.work || successor.work < best.successor.work)
        best = { shardId, work, successor };
    }
  }
  if (best === null) return null;
  const to = best.successor.store.storeId;
  return {
    shardId: best.shardId,
    kind: 'move-hot-leader',
    source: 'scheduler',
    steps: [{ kind: 'transferLeader', storeId: to }],
    reason:
      `it has ${Math.round(best.work)} operations per second; store ${source.store.storeId} ` +
      `has ${Math.round(source.work)}, store ${to} ${Math.round(best.successor.work)}`,
  };
}
