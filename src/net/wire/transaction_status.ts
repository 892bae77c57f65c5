import type { WriteResult } from './write_result_codec.js';

/**
 * The typed results of the steps of two-phase commit. On the wire, each is a WriteResult (kv.proto), and only
 * this module knows which combination of its fields means what.
 */

/** What the primary shard knows about a transaction. */
export type TransactionStatus =
  /** The transaction has no commit record and may still commit. */
  | { readonly kind: 'pending' }
  /** `keys` lists the keys that it writes in other commands, and is empty if the record has a span. */
  | { readonly kind: 'committed'; readonly revision: number; readonly keys: readonly Buffer[] }
  /** The transaction has no commit record, and its deadline has passed. Any remaining lock is rolled back. */
  | { readonly kind: 'expired' }
  /**
   * Like `expired`, in response to a request to roll back. `clock` is the primary's revision. It is above the
   * revision of a commit that has left no record.
   */
  | { readonly kind: 'rolledBack'; readonly clock: number };

/** The result of a commit step. */
export type CommitStepResult =
  | { readonly kind: 'committed'; readonly revision: number }
  /** The deadline had passed. `clock` is the shard's revision. */
  | { readonly kind: 'late'; readonly clock: number }
  /** A check or a compare-and-swap failed. */
  | { readonly kind: 'conflict' };

const noResult: WriteResult = { applied: false, current: null, revision: 0, failedChecks: [], findings: [] };

export function statusToResult(status: TransactionStatus): WriteResult {
  if (status.kind === 'rolledBack') return { ...noResult, revision: status.clock };
  if (status.kind !== 'committed') return { ...noResult, applied: status.kind === 'expired' };
  return { ...noResult, applied: true, revision: status.revision, lockedKeys: status.keys };
}

export function statusFromResult({ applied, revision, lockedKeys = [] }: WriteResult): TransactionStatus {
  if (!applied) return revision === 0 ? { kind: 'pending' } : { kind: 'rolledBack', clock: revision };
  // The keys are copied, because they are views into the frame.
  return revision === 0
    ? { kind: 'expired' }
    : { kind: 'committed', revision, keys: lockedKeys.map((key) => Buffer.from(key)) };
}

export function lateCommitToResult(clock: number): WriteResult {
  return { ...noResult, revision: clock };
}

export function commitFromResult({ applied, revision }: WriteResult): CommitStepResult {
  if (applied) return { kind: 'committed', revision };
  return revision > 0 ? { kind: 'late', clock: revision } : { kind: 'conflict' };
}
