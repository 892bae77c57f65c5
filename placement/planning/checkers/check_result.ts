import type { BlockingReason } from '../blocking_reason.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { PlanningContext } from '../planning_context.js';

/** A desired change: the kind of operator that would make it, and the reason. */
export interface DesiredChange {
  readonly kind: string;
  readonly reason: string;
}

/** A desired change and the reason why it is blocked. */
export interface Blocked {
  readonly desired: DesiredChange;
  readonly blocker: BlockingReason;
}

/** The result of checking one shard. The kind `healthy` means that the shard needs no change. */
export type CheckResult =
  | { readonly kind: 'healthy' }
  | { readonly kind: 'plan'; readonly plan: OperatorPlan }
  /** A necessary change is blocked. The cluster's health report lists it. */
  | ({ readonly kind: 'blocked' } & Blocked)
  /** An optional change is deferred. It is not a health issue, but `skerry shard why` shows it. */
  | ({ readonly kind: 'deferred' } & Blocked);

export type Checker = (context: PlanningContext, shard: ShardRecord) => CheckResult;

export const healthy: CheckResult = { kind: 'healthy' };

export function blocked(kind: string, reason: string, blocker: BlockingReason): CheckResult {
  return { kind: 'blocked', desired: { kind, reason }, blocker };
}

export function repair(shard: ShardRecord, kind: string, reason: string, steps: OperatorPlan['steps']): CheckResult {
  return { kind: 'plan', plan: { shardId: shard.shardId, kind, source: 'checker', steps, reason } };
}

/** The cost of a check, relative to that of a healthy shard. A repair compares all stores. */
export function checkWork({ kind }: CheckResult, stores: number): number {
  return kind === 'plan' || kind === 'blocked' ? 1 + Math.floor(stores / 16) : 1;
}
