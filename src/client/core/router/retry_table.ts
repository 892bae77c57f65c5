import { quotaExceededReason } from '../../../model/wire_errors.js';
import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import { flattenDetails, SkerryError, type SkerryErrorCode } from '../../errors.js';

/**
 * The retry policy for all failed attempts. There is one row for each error type in error.proto, and three
 * for failures that only the client sees.
 *
 *     redirect   retry at the leader that the response names, or back off if it names none
 *     refresh    the route was stale: update it from the response or by a lookup, and retry
 *     backOff    retry after a delay
 *     rotate     retry at another placement member
 *     fail       return the row's code to the caller
 *
 * If `certain` is false, the attempt may have been applied. Such a write is retried only with the same
 * session and sequence number. If it times out, it fails with UNDETERMINED, never with DEADLINE_EXCEEDED.
 */
export type FailureKind =
  | NonNullable<ErrorReply['detail']>['$case']
  /** The stream was lost after the operation had been written to it. */
  | 'connectionLost'
  /** The store could not be reached; the operation was not written to any stream. */
  | 'unreachable'
  /** A failed precondition with the reason QUOTA_EXCEEDED. */
  | 'quotaExceeded'
  /** An error of a type that this client does not know. */
  | 'unknown';

type RetryAction = 'redirect' | 'refresh' | 'backOff' | 'rotate' | 'fail';

interface RetryRule {
  readonly action: RetryAction;
  readonly certain: boolean;
  readonly code: SkerryErrorCode;
}

const rule = (action: RetryAction, certain: boolean, code: SkerryErrorCode): RetryRule =>
  Object.freeze({ action, certain, code });

export const retryTable: Readonly<Record<FailureKind, RetryRule>> = Object.freeze({
  notLeader: rule('redirect', true, 'NOT_LEADER'),
  epochNotMatch: rule('refresh', true, 'STALE_ROUTE'),
  shardNotFound: rule('refresh', true, 'SHARD_NOT_FOUND'),
  keyNotInShard: rule('refresh', true, 'STALE_ROUTE'),
  storeNotMatch: rule('refresh', true, 'STALE_ROUTE'),
  serverIsBusy: rule('backOff', true, 'SERVER_BUSY'),
  // An operation in the `noWait` lane fails instead of backing off.
  keyLocked: rule('backOff', true, 'KEY_LOCKED'),
  diskFull: rule('backOff', true, 'DISK_FULL'),
  // The deadline passed on the store's clock first, and the store proposed nothing.
  deadlineExceeded: rule('backOff', true, 'DEADLINE_EXCEEDED'),
  undetermined: rule('redirect', false, 'UNDETERMINED'),
  connectionLost: rule('refresh', false, 'STORE_UNAVAILABLE'),
  unreachable: rule('refresh', true, 'STORE_UNAVAILABLE'),
  placementUnavailable: rule('rotate', true, 'PLACEMENT_UNAVAILABLE'),
  // The shard no longer has the deduplication state for this write, so an earlier attempt may have been
  // applied. If that is impossible, the router retries with a new sequence number.
  sessionExpired: rule('fail', false, 'UNDETERMINED'),
  clusterMismatch: rule('fail', true, 'CLUSTER_MISMATCH'),
  invalidArgument: rule('fail', true, 'INVALID_ARGUMENT'),
  keyspaceNotFound: rule('fail', true, 'KEYSPACE_NOT_FOUND'),
  alreadyExists: rule('fail', true, 'ALREADY_EXISTS'),
  failedPrecondition: rule('fail', true, 'FAILED_PRECONDITION'),
  quotaExceeded: rule('fail', true, 'QUOTA_EXCEEDED'),
  storeNotFound: rule('fail', true, 'STORE_NOT_FOUND'),
  operatorNotFound: rule('fail', true, 'OPERATOR_NOT_FOUND'),
  permissionDenied: rule('fail', true, 'PERMISSION_DENIED'),
  unauthenticated: rule('fail', true, 'UNAUTHENTICATED'),
  unknown: rule('fail', false, 'INTERNAL'),
});

/** Returns the row for an error reply. Error types from newer servers map to `unknown`. */
export function classifyFailure(reply: ErrorReply): FailureKind {
  const { detail } = reply;
  if (detail?.$case === 'failedPrecondition' && detail.value.reason === quotaExceededReason) return 'quotaExceeded';
  const kind = detail?.$case;
  return kind !== undefined && kind in retryTable ? kind : 'unknown';
}

/** Converts an error reply to the caller's error, when no retry follows. */
export function toSkerryError(reply: ErrorReply): SkerryError {
  const { code, action } = retryTable[classifyFailure(reply)];
  return new SkerryError(code, reply.message === '' ? code : reply.message, {
    retryable: action !== 'fail',
    details: flattenDetails(reply),
  });
}
