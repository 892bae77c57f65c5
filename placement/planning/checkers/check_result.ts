import type { BlockingReason } from '../blocking_reason.js';
import type { OperatorPlan } from '../../operators/operator.js';
import type { ShardPolicy } from '../rules/shard_policy.js';
import type { ShardRecord } from '../../state/state_records.js';

/** A desired change: the kind of operator that would make it, and the reason. */
export interface DesiredChange {
  readonly kind: string;
  readonly reason: string;
}

/** A desired change and the reason why it is blocked. */
export interface Blocked {
  readonly desired: DesiredChange;
  readonly blocker: BlockingReason;
  /** Why the stores cannot meet the shard's policy, if that is the cause (rules/shortage.ts). */
  readonly shortage?: { readonly keyspaceId: number; readonly text: string };
  /** The policy that the planner has checked. The shard may have another one before its next check. */
  readonly policy?: ShardPolicy;
}

/** The result of checking one shard. The kind `healthy` means that the shard needs no change. */
export type CheckResult =
  | { readonly kind: 'healthy' }
  | { readonly kind: 'plan'; readonly plan: OperatorPlan }
  /** A necessary change is blocked. The cluster's health report lists it. */
  | ({ readonly kind: 'blocked' } & Blocked)
  /** An optional change is deferred. It is not a health issue, but `skerry shard why` shows it. */
  | ({ readonly kind: 'deferred' } & Blocked);

export const healthy: CheckResult = { kind: 'healthy' };

export function blocked(kind: string, reason: string, blocker: BlockingReason): CheckResult {
  return { kind: 'blocked', desired: { kind, reason }, blocker };
}

export function repair(shard: ShardRecord, kind: string, reason: string, steps: OperatorPlan['steps']): CheckResult {
  return { kind: 'plan', plan: { shardId: shard.shardId, kind, source: 'checker', steps, reason } };
}

/** Returns the first plan, so that a change that is blocked holds back no other one. */
export function chooseResult(results: Iterable<CheckResult>): CheckResult {
  let chosen = healthy;
  for (const result of results) {
    if (result.kind === 'plan') return result;
    if (chosen.kind !== 'blocked' && result.kind !== 'healthy') chosen = result;
  }
  return chosen;
}

/** The cost of a check, relative to that of a healthy shard. A repair compares all stores. */
export function checkWork({ kind }: CheckResult, stores: number): number {
  return kind === 'plan' || kind === 'blocked' ? 1 + Math.floor(stores / 16) : 1;
}
