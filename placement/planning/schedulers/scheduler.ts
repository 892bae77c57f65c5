import { hotShardOpsMin, operatorsPerRoundMax } from '../../limits.js';
import type { PlanningContext } from '../planning_context.js';
import { computePlanEffect, type OperatorPlan } from '../../operators/operator.js';
import type { Steps } from '../../paced_work.js';
import type { ShardRecord } from '../../state/state_records.js';
import { addInFlight, type StoreLoad } from '../../view/store_loads.js';
import type { BlockingReason } from '../blocking_reason.js';

/** A change that a checker or scheduler would make, and what blocks it. */
export interface Explanation {
  /** The desired change, or an empty string if there is none. */
  readonly proposal: string;
  /** The blocking reason, or null if the change is not blocked. */
  readonly blocker: BlockingReason | null;
}

export interface SchedulerState {
  readonly planning: PlanningContext;
  /** Why the balancing schedulers are paused, or null if they are running. */
  readonly balance: BlockingReason | null;
}

/**
 * A scheduler examines the whole cluster. It cannot run without its explanations, which must call the functions
 * with which it decides. They return nothing for a shard or store that does not concern the scheduler.
 */
export interface Scheduler {
  /** Its name in the output of `why`. */
  readonly name: string;
  /** Plans one round of changes. The planner may stop after any plan. */
  readonly plan: (context: PlanningContext) => Iterable<OperatorPlan>;
  readonly explainShard: (state: SchedulerState, shard: ShardRecord) => Explanation[];
  readonly explainStore: (state: SchedulerState, load: StoreLoad) => Steps<Explanation[]>;
  /** Null if the cluster counts as balanced although the scheduler has changes left. */
  readonly awaited: {
    readonly moves: 'replicas' | 'leaders';
    /** Returns a change that may start, or else one for each obstacle, or nothing if no change is wanted. */
    readonly survey: (state: SchedulerState) => Steps<Explanation[]>;
  } | null;
}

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
