import { operatorsPerRoundMax } from '../../limits.js';
import type { PlanningContext } from '../planning_context.js';
import type { OperatorPlan } from '../../operators/operator.js';
import { addInFlight, type StoreLoad } from '../../view/store_loads.js';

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

/** The amount that a store of weight 1 would have if the stores were perfectly balanced. */
export function fairShare(stores: readonly StoreLoad[], getAmount: (load: StoreLoad) => number): number {
  const sum = (getValue: (load: StoreLoad) => number): number => stores.reduce((all, load) => all + getValue(load), 0);
  return stores.length === 0 ? 0 : sum(getAmount) / sum((load) => load.weight);
}

/**
 * The tolerance within which two scores count as equal. Moving one shard changes the difference by two, so a
 * tolerance below one would make shards oscillate. A difference of one percent of the fair share is not worth
 * the traffic.
 */
export function balanceTolerance(targetScore: number): number {
  return Math.max(1, Math.floor(targetScore / 100));
}
