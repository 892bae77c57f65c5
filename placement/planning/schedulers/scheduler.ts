import { hotShardOpsMin, operatorsPerRoundMax } from '../../limits.js';
import type { PlanningContext } from '../planning_context.js';
import { computePlanEffect, type OperatorPlan } from '../../operators/operator.js';
import { addInFlight } from '../../view/store_loads.js';

/** Examines the whole cluster and plans changes that balance it. The planner may stop after any plan. */
export type Scheduler = (context: PlanningContext) => Iterable<OperatorPlan>;

/**
 * Plans changes until there are no more or the round reaches its limit. Each change counts as in flight when
 * the next one is planned. `plannedShardIds` holds the shards that already have a plan in this round.
 * Returns the number of plans.
 */
export function* planRound(
  { loads, view }: PlanningContext,
  nextPlan: (plannedShardIds: ReadonlySet<number>) => OperatorPlan | null,
): Generator<OperatorPlan, number> {
  const plannedShardIds = new Set<number>();
  while (plannedShardIds.size < operatorsPerRoundMax) {
    const plan = nextPlan(plannedShardIds);
    if (plan === null) break;
    plannedShardIds.add(plan.shardId);
    addInFlight(loads, view, plan);
    yield plan;
  }
  return plannedShardIds.size;
}

/**
 * The tolerance within which two scores count as equal. Moving one shard changes the difference by two, so a
 * tolerance below one would make shards oscillate. A difference of one percent of the fair share is not worth
 * the traffic.
 */
export function balanceTolerance(targetScore: number): number {
  return Math.max(1, Math.floor(targetScore / 100));
}

/** Whether a plan would move a busy shard's work to a store from which hotShards would move it away again. */
export function wouldOverload(context: PlanningContext, plan: Pick<OperatorPlan, 'shardId' | 'steps'>): boolean {
  const { view, loads } = context;
  const ops = view.shardOpsPerSecond(plan.shardId);
  if (ops < hotShardOpsMin) return false;
  const overloads = (from: number | undefined, to: number | undefined, work: number): boolean => {
    const target = loads.get(to ?? 0);
    if (target === undefined || work === 0) return false;
    return (
      target.work + work > Math.max(context.peers.workLevels(target).high, (loads.get(from ?? 0)?.work ?? 0) - work)
    );
  };
  const { adds, removes, leaderTo } = computePlanEffect(plan);
  if (adds.length > 0 && overloads(removes[0], adds[0], view.status(plan.shardId)?.writesPerS ?? 0)) return true;
  return leaderTo !== 0 && overloads(view.findLeader(plan.shardId)?.leaderStoreId, leaderTo, ops);
}
