import type { BlockingReason } from '../blocking_reason.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { PlanningContext } from '../planning_context.js';

/** What should be done: the kind of operator that would do it, and the reason. */
export interface Want {
  readonly kind: string;
  readonly reason: string;
}

/** Something that should be done, and what holds it back. */
export interface Blocked {
  readonly wants: Want;
  readonly obstacle: BlockingReason;
}

/** What a checker finds about one shard. */
export type CheckResult =
  | { readonly kind: 'sound' }
  | { readonly kind: 'plan'; readonly plan: OperatorPlan }
  /** Something should be done and cannot be. The cluster's findings tell it to people. */
  | ({ readonly kind: 'blocked' } & Blocked)
  /** Something may be done and can wait. It is not a finding, but `skerry shard why` tells it. */
  | ({ readonly kind: 'resting' } & Blocked);

export type Checker = (context: PlanningContext, shard: ShardRecord) => CheckResult;

export const sound: CheckResult = { kind: 'sound' };

export function blocked(kind: string, reason: string, obstacle: BlockingReason): CheckResult {
  return { kind: 'blocked', wants: { kind, reason }, obstacle };
}

export function repair(shard: ShardRecord, kind: string, reason: string, steps: OperatorPlan['steps']): CheckResult {
  return { kind: 'plan', plan: { shardId: shard.shardId, kind, source: 'checker', steps, reason } };
}
