import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { StoreLoad } from '../../view/store_loads.js';
import type { BlockingReason } from '../blocking_reason.js';
import type { PlanningContext } from '../planning_context.js';

/** A scheduler's decision on one change. */
export type ChangeVerdict =
  | { readonly kind: 'plan'; readonly plan: OperatorPlan }
  /** The change would improve the balance, and waits until the blocker has gone. */
  | { readonly kind: 'blocked'; readonly blocker: BlockingReason }
  /** The change would not improve the balance, or a rule forbids it. Nothing waits for it. */
  | { readonly kind: 'unwanted'; readonly blocker: BlockingReason };

/** The decision on moving a shard's replica or leadership to one store. */
export interface TargetVerdict {
  readonly target: StoreLoad;
  readonly verdict: ChangeVerdict;
}

/**
 * The decisions of a scheduler that evens out replicas or leaders. The scheduler takes every plan from
 * decide(), and skips a candidate only by a test that decide() also makes. `why` and the wait for balance
 * (balance_survey.ts) call the same functions, so they know every obstacle that the scheduler knows.
 */
export interface Balancer {
  readonly name: 'balance-replicas' | 'balance-leaders';
  /** The amount that it evens out. */
  readonly getScore: (load: StoreLoad) => number;
  /** Returns what holds back all of its changes, or null. */
  readonly findClusterBlocker: (context: PlanningContext) => BlockingReason | null;
  /** Returns what holds back the shard, whatever the target, or null. */
  readonly findShardBlocker: (context: PlanningContext, shard: ShardRecord) => BlockingReason | null;
  /** Returns why the two scores count as even, or null if the source's is clearly higher. */
  readonly checkTolerance: (context: PlanningContext, source: StoreLoad, target: StoreLoad) => BlockingReason | null;
  /** Selects the stores that it considers for a source. `stores` has the lowest score first. */
  readonly selectTargets: (context: PlanningContext, source: StoreLoad, stores: readonly StoreLoad[]) => StoreLoad[];
  /** The shards whose replica or leadership the store could give away. */
  readonly listShards: (context: PlanningContext, source: StoreLoad) => ReadonlySet<number>;
  /** Decides on each of the targets that can be considered for this shard. */
  readonly decide: (
    context: PlanningContext,
    shard: ShardRecord,
    source: StoreLoad,
    targets: readonly StoreLoad[],
  ) => Iterable<TargetVerdict>;
  /** Describes one of its changes, as in "move a replica". */
  readonly action: string;
}

/** The stores that take part in balancing, lowest score first. */
export function rankStores({ loads }: PlanningContext, getScore: Balancer['getScore']): StoreLoad[] {
  const stores = [...loads.values()].filter(({ store, isDown }) => store.state === 'up' && !isDown);
  return stores.sort((a, b) => getScore(a) - getScore(b));
}

export function block(blocker: BlockingReason): ChangeVerdict {
  return { kind: 'blocked', blocker };
}

export function decline(blocker: BlockingReason): ChangeVerdict {
  return { kind: 'unwanted', blocker };
}

/** Returns the plan, unless there is a blocker. */
export function planUnless(blocker: BlockingReason | null, plan: OperatorPlan): ChangeVerdict {
  return blocker === null ? { kind: 'plan', plan } : block(blocker);
}
