import { status, type StatusObject } from '@grpc/grpc-js';
import { snakeCase } from '../../base/config/config_schema.js';
import type { SkerryError, SkerryErrorCode } from '../../client/errors.js';
import { toErrorStatus } from '../../net/transport/port/error_status.js';
import { statusTextBytesMax } from './limits.js';

/** Proxies and client libraries retry UNAVAILABLE, so a write with an unknown outcome never has that code. */
const statusCodes: Readonly<Record<SkerryErrorCode, status>> = {
  INVALID_ARGUMENT: status.INVALID_ARGUMENT,
  DEADLINE_EXCEEDED: status.DEADLINE_EXCEEDED,
  UNDETERMINED: status.UNKNOWN,
  ABORTED: status.ABORTED,
  CLIENT_CLOSED: status.UNAVAILABLE,
  CLIENT_OVERLOADED: status.RESOURCE_EXHAUSTED,
  PLACEMENT_UNAVAILABLE: status.UNAVAILABLE,
  STORE_UNAVAILABLE: status.UNAVAILABLE,
  NOT_LEADER: status.UNAVAILABLE,
  STALE_ROUTE: status.UNAVAILABLE,
  SERVER_BUSY: status.RESOURCE_EXHAUSTED,
  KEY_LOCKED: status.ABORTED,
  DISK_FULL: status.RESOURCE_EXHAUSTED,
  QUOTA_EXCEEDED: status.RESOURCE_EXHAUSTED,
  CLUSTER_MISMATCH: status.FAILED_PRECONDITION,
  KEYSPACE_NOT_FOUND: status.NOT_FOUND,
  SHARD_NOT_FOUND: status.UNAVAILABLE,
  STORE_NOT_FOUND: status.UNAVAILABLE,
  OPERATOR_NOT_FOUND: status.NOT_FOUND,
  ALREADY_EXISTS: status.ALREADY_EXISTS,
  FAILED_PRECONDITION: status.FAILED_PRECONDITION,
  PERMISSION_DENIED: status.PERMISSION_DENIED,
  UNAUTHENTICATED: status.UNAUTHENTICATED,
  UNREADABLE: status.DATA_LOSS,
  INTERNAL: status.INTERNAL,
};

/** The request fields that the client's options come from. Any other name is the same in snake case. */
const requestFields: ReadonlyMap<string, string> = new Map([
  ['expireInMs', 'ttl_ms'],
  ['ttl', 'ttl_ms'],
  ['maxStaleness', 'max_staleness_ms'],
  ['sinceRevision', 'since_revision'],
  ['fullScan', 'full_scan'],
  ['delay', 'delay_ms'],
  ['backoff', 'backoff_ms'],
  ['visibilityTimeout', 'visibility_timeout_ms'],
  ['maxAttempts', 'max_attempts'],
  ['deadLetter', 'dead_letter_queue'],
]);
const optionNames = new RegExp(`\\b(?:${[...requestFields.keys()].join('|')})\\b(?: \\(--full-scan\\))?`, 'g');

/** An overloaded store refuses most of its calls, all with the same error. */
let lastRefusal: { readonly error: SkerryError; readonly status: StatusObject } | null = null;

/** Converts an error to a status with google.rpc.ErrorInfo and, if a delay is known, google.rpc.RetryInfo. */
export function toCallStatus(error: SkerryError, isWrite: boolean): StatusObject {
  if (error.code !== 'CLIENT_OVERLOADED' || isOutcomeUnknown(error)) return buildStatus(error, isWrite);
  if (lastRefusal?.error.message !== error.message || lastRefusal.error.details['limit'] !== error.details['limit']) {
    lastRefusal = { error, status: buildStatus(error, false) };
  }
  return lastRefusal.status;
}

function buildStatus(error: SkerryError, isWrite: boolean): StatusObject {
  const mayBeApplied = isWrite && isOutcomeUnknown(error);
  const reason = mayBeApplied ? 'UNDETERMINED' : error.code;
  const code = statusCodes[reason];
  const inRequestTerms = (text: string): string => (reason === 'INVALID_ARGUMENT' ? renameOptions(text) : text);
  const message = shorten(inRequestTerms(error.message));
  const metadata: Record<string, string> = {};
  const fields = { ...error.details, retryable: error.retryable && !mayBeApplied, mayBeApplied };
  for (const [name, value] of Object.entries<unknown>(fields)) {
    const isScalar = typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
    if (!isScalar || name === 'kind' || name === 'maybeApplied') continue;
    metadata[snakeCase(name)] = shorten(inRequestTerms(String(value)));
  }
  const { retryAfterMs } = error.details;
  const delayMs = typeof retryAfterMs === 'number' && !mayBeApplied ? retryAfterMs : undefined;
  return toErrorStatus(code, message, { reason, metadata }, delayMs);
}

/** Whether a write that failed with this error may have been applied. */
export function isOutcomeUnknown({ code, details }: SkerryError): boolean {
  return code === 'UNDETERMINED' || code === 'INTERNAL' || details['maybeApplied'] === true;
}

function renameOptions(text: string): string {
  return text.replace(optionNames, (found) => requestFields.get(found.split(' ')[0] ?? '') ?? found);
}

/** The conversion also replaces unpaired surrogates, which grpc-js cannot encode. */
function shorten(text: string): string {
  return Buffer.from(text).toString('utf8', 0, statusTextBytesMax);
}
