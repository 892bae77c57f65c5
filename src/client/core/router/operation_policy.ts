import type { WireResult } from '../../../net/wire/kv_codec.js';
import type { SkerryError } from '../../errors.js';
import type { Operation } from './operation.js';
import { deadlineError, keysInSeveralShardsError } from './operation_errors.js';
import type { FailureKind } from './retry_table.js';

/** The indexes into [key, ...moreKeys] of an operation, grouped by shard. */
export type KeyGroups = readonly (readonly number[])[];

/** What the router does next with an operation. An error fails it. */
export type Verdict<Step extends string> = Step | SkerryError;

/**
 * The hooks with which a kind of operation extends routing and retries. The router calls these methods at the
 * stages of an operation, in about this order.
 */
export interface OperationPolicy<T extends Operation = Operation> {
  /** The operation has begun to wait for a slot. No attempt of it may have been applied. */
  onQueued(operation: T): void;
  /** Returns true if the policy holds the operation back, and will start it later. */
  hold(operation: T): boolean;
  /** The operation has no route and is about to wait for a lookup. */
  onRouteLost(operation: T): void;
  /** The operation spans shards and cannot be divided. */
  onIndivisible(operation: T, groups: KeyGroups): Verdict<'suspended' | 'resend'>;
  /** The operation is about to be replaced by one part per group. */
  onDivided(operation: T, groups: KeyGroups, parts: readonly T[]): void;
  /** The operation is about to be sent to a shard. Returns an error to reject it instead. */
  onRouted(operation: T, shardId: number): SkerryError | null;
  /** An attempt is about to be encoded. */
  beginAttempt(operation: T, nowMs: number): void;
  /** Returns the operation's own result from a RunResult, or null if it has none. @throws WireError */
  unpackRun(operation: T, body: Buffer): WireResult | null;
  attemptSucceeded(operation: T): Verdict<'finish' | 'resend'>;
  attemptFailed(operation: T, kind: FailureKind): Verdict<'useRetryTable' | 'resend'>;
  /** Returns the error for an operation that has reached its deadline. */
  timeoutError(operation: T): SkerryError;
  /** Frees what a finished operation holds. `isAbandoned` means that it may still reach a store. */
  release(operation: T, isAbandoned: boolean): void;
}

/** The policy of reads and other idempotent operations, which keep no state between attempts. */
export function idempotentPolicy(release: (operation: Operation) => void): OperationPolicy {
  return {
    onQueued: () => undefined,
    hold: () => false,
    onRouteLost: () => undefined,
    onIndivisible: keysInSeveralShardsError,
    onDivided: () => undefined,
    onRouted: () => null,
    beginAttempt: () => undefined,
    unpackRun: () => null,
    attemptSucceeded: () => 'finish',
    attemptFailed: () => 'useRetryTable',
    timeoutError: deadlineError,
    release,
  };
}
