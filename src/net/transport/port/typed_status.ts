import { type handleUnaryCall, status, type StatusObject, type UntypedServiceImplementation } from '@grpc/grpc-js';
import { abbreviate } from '../../../base/abbreviate.js';
import { snakeCase } from '../../../base/config/config_schema.js';
import type { TypedError } from '../../../model/wire_errors.js';
import { toErrorStatus } from './error_status.js';

/**
 * Turns the field `error` of a response into a failing gRPC status, which is what scripts and generated clients check.
 *
 * Skerry's own channel (src/net/rpc) reads that field, also when a member forwards a call, and so does that of
 * release 0.7.0. It is recognized by the missing header `user-agent`, which gRPC libraries always send.
 */

/** gRPC libraries accept 8 KiB of trailers. A message is in them twice, and escaping can triple its bytes. */
const messageBytesMax = 1_000;
const detailBytesMax = 200;

type ErrorKind = NonNullable<TypedError['detail']>['$case'];

/** The status, and the code that the JavaScript client reports. Libraries retry UNAVAILABLE, so it has no effect. */
const outcomes: Readonly<Record<ErrorKind, readonly [status, string]>> = {
  invalidArgument: [status.INVALID_ARGUMENT, 'INVALID_ARGUMENT'],
  keyspaceNotFound: [status.NOT_FOUND, 'KEYSPACE_NOT_FOUND'],
  shardNotFound: [status.NOT_FOUND, 'SHARD_NOT_FOUND'],
  storeNotFound: [status.NOT_FOUND, 'STORE_NOT_FOUND'],
  operatorNotFound: [status.NOT_FOUND, 'OPERATOR_NOT_FOUND'],
  alreadyExists: [status.ALREADY_EXISTS, 'ALREADY_EXISTS'],
  failedPrecondition: [status.FAILED_PRECONDITION, 'FAILED_PRECONDITION'],
  clusterMismatch: [status.FAILED_PRECONDITION, 'CLUSTER_MISMATCH'],
  permissionDenied: [status.PERMISSION_DENIED, 'PERMISSION_DENIED'],
  unauthenticated: [status.UNAUTHENTICATED, 'UNAUTHENTICATED'],
  serverIsBusy: [status.RESOURCE_EXHAUSTED, 'SERVER_BUSY'],
  diskFull: [status.RESOURCE_EXHAUSTED, 'DISK_FULL'],
  deadlineExceeded: [status.DEADLINE_EXCEEDED, 'DEADLINE_EXCEEDED'],
  placementUnavailable: [status.UNAVAILABLE, 'PLACEMENT_UNAVAILABLE'],
  notLeader: [status.UNAVAILABLE, 'NOT_LEADER'],
  epochNotMatch: [status.UNAVAILABLE, 'STALE_ROUTE'],
  keyNotInShard: [status.UNAVAILABLE, 'STALE_ROUTE'],
  storeNotMatch: [status.UNAVAILABLE, 'STALE_ROUTE'],
  keyLocked: [status.ABORTED, 'KEY_LOCKED'],
  undetermined: [status.UNKNOWN, 'UNDETERMINED'],
  sessionExpired: [status.UNKNOWN, 'UNDETERMINED'],
};

const retryableStatuses = [status.UNAVAILABLE, status.RESOURCE_EXHAUSTED, status.DEADLINE_EXCEEDED, status.ABORTED];

interface TypedResponse {
  readonly error?: TypedError | undefined;
  /** A wait that fails still names its operator. */
  readonly operator?: { readonly operatorId: number } | undefined;
}

/** Wraps the handlers of a service whose methods are all unary. */
export function failWithStatuses(implementation: UntypedServiceImplementation): UntypedServiceImplementation {
  const wrap =
    (handle: handleUnaryCall<unknown, TypedResponse>): handleUnaryCall<unknown, TypedResponse> =>
    (call, callback) => {
      if (call.metadata.get('user-agent').length === 0) {
        handle(call, callback);
        return;
      }
      handle(call, (failure, response, ...rest) => {
        if (response?.error === undefined) callback(failure, response, ...rest);
        else callback(toTypedStatus(response.error, response.operator?.operatorId));
      });
    };
  const handlers = Object.entries(implementation as Record<string, handleUnaryCall<unknown, TypedResponse>>);
  return Object.fromEntries(handlers.map(([name, handle]) => [name, wrap(handle)]));
}

export function toTypedStatus({ message, detail }: TypedError, operatorId?: number): StatusObject {
  // A member of a later release can forward a kind of error that this one does not know.
  const [code, reason] = detail === undefined ? [status.UNKNOWN, 'INTERNAL'] : outcomes[detail.$case];
  const metadata: Record<string, string> = {};
  const fields = { operatorId, ...detail?.value, retryable: retryableStatuses.includes(code) };
  for (const [name, value] of Object.entries<unknown>(fields)) {
    const text = [value].flat().filter(isScalar).join(',');
    if (text !== '') metadata[snakeCase(name)] = shorten(text, detailBytesMax);
  }
  const retryAfterMs = detail?.$case === 'serverIsBusy' ? detail.value.retryAfterMs : undefined;
  return toErrorStatus(code, shorten(message, messageBytesMax), { reason, metadata }, retryAfterMs);
}

function isScalar(value: unknown): value is string | number | boolean {
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
}

/** Keeps the end of the text, which has the remedy. grpc-js cannot encode an unpaired surrogate. */
function shorten(text: string, bytesMax: number): string {
  const kept = abbreviate(text, bytesMax);
  // A UTF-16 code unit has at most three bytes in UTF-8.
  return (Buffer.byteLength(kept) <= bytesMax ? kept : abbreviate(text, Math.floor(bytesMax / 3))).toWellFormed();
}
