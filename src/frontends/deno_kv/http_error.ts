import { SkerryError, type SkerryErrorCode } from '../../client/index.js';
import { DenoKvError } from './data/values.js';

/**
 * An error response with an HTTP status and a message. Deno's clients retry every request indefinitely after
 * a 5xx, including writes, and throw an error with the message after a 4xx. The statuses therefore mean:
 *
 *   5xx    nothing was applied, and a retry may succeed
 *   409    the outcome of the write is unknown
 *   other  nothing was applied, and a retry will not succeed
 */
export class HttpError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export const serviceUnavailable = 503;
/** The transient errors. */
const transientCodes: ReadonlySet<SkerryErrorCode> = new Set([
  'DEADLINE_EXCEEDED',
  'ABORTED',
  'CLIENT_CLOSED',
  'CLIENT_OVERLOADED',
  'PLACEMENT_UNAVAILABLE',
  'STORE_UNAVAILABLE',
  'NOT_LEADER',
  'STALE_ROUTE',
  'SERVER_BUSY',
  'KEY_LOCKED',
  'DISK_FULL',
  'SHARD_NOT_FOUND',
  'STORE_NOT_FOUND',
]);
const unknownOutcome = 409;

export function toHttpError(error: unknown): HttpError {
  if (error instanceof HttpError) return error;
  if (error instanceof DenoKvError) return new HttpError(400, error.message);
  if (!(error instanceof SkerryError)) return new HttpError(unknownOutcome, `internal error: ${String(error)}`);
  const { code, details, message } = error;
  if (code === 'UNDETERMINED' || code === 'INTERNAL' || details['maybeApplied'] === true) {
    const remedy = 'read the entries before you retry';
    return new HttpError(unknownOutcome, `the outcome of this write is unknown: ${remedy} (${message})`);
  }
  if (code === 'UNAUTHENTICATED') return new HttpError(401, message);
  if (code === 'PERMISSION_DENIED') return new HttpError(403, message);
  return transientCodes.has(code)
    ? new HttpError(serviceUnavailable, `${message}; nothing was written`)
    : new HttpError(400, message);
}
