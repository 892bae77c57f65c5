import { status, type StatusObject } from '@grpc/grpc-js';
import type { AuthResult, Credentials } from '../../../access/authenticator.js';
import { toErrorStatus } from './error_status.js';

export const clusterIdKey = 'skerry-cluster-id';

/** Says who may call a service. Its handlers still check the grants, which depend on the request. */
export interface CallerRules {
  readonly clusterId: number;
  readonly admit: (caller: Credentials) => AuthResult;
}

const retryable = { retryable: 'true', may_be_applied: 'false' };

/** Returns the status with which to reject a call, or null. `namedCluster` is its header, if it has one. */
export function checkCaller(rules: CallerRules, namedCluster: unknown, caller: Credentials): StatusObject | null {
  // The cluster comes first, because the caller's token is unknown in another one.
  if (namedCluster !== undefined && namedCluster !== String(rules.clusterId)) {
    const message = `this store belongs to another cluster than ${clusterIdKey} names: retry at another store`;
    return toErrorStatus(status.FAILED_PRECONDITION, message, { reason: 'CLUSTER_MISMATCH', metadata: retryable });
  }
  const { error } = rules.admit(caller);
  if (error === undefined) return null;
  const { detail, message } = error;
  // A new store does not know the access rules yet.
  if (detail?.$case === 'serverIsBusy') {
    const { limit, retryAfterMs } = detail.value;
    const metadata = { limit, retry_after_ms: String(retryAfterMs), ...retryable };
    return toErrorStatus(status.RESOURCE_EXHAUSTED, message, { reason: 'SERVER_BUSY', metadata }, retryAfterMs);
  }
  const cause = detail?.$case === 'unauthenticated' ? detail.value : {};
  const metadata = { ...cause, retryable: 'false', may_be_applied: 'false' };
  return toErrorStatus(status.UNAUTHENTICATED, message, { reason: 'UNAUTHENTICATED', metadata });
}
