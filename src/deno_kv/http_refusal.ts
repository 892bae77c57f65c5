import { SkerryError, type SkerryErrorCode } from '../client/index.js';
import { DenoKvError } from './data/values.js';

/**
 * A request that is answered with a status and a text. Deno's clients repeat a request after any 5xx, for as
 * long as it takes, also a write. After a 4xx they throw an error with the text. So:
 *
 *   5xx   nothing took effect, and it may work later
 *   409   nobody knows whether the write took effect
 *   else  nothing took effect, and it never will
 */
export class HttpRefusal extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export const later = 503;
/** What a cluster gets over. */
const passing: ReadonlySet<SkerryErrorCode> = new Set([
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

export function refusalFor(error: unknown): HttpRefusal {
  if (error instanceof HttpRefusal) return error;
  if (error instanceof DenoKvError) return new HttpRefusal(400, error.message);
  if (!(error instanceof SkerryError)) return new HttpRefusal(unknownOutcome, `internal error: ${String(error)}`);
  const { code, details, message } = error;
  if (code === 'UNDETERMINED' || code === 'INTERNAL' || details['maybeApplied'] === true) {
    const cure = 'read the entries before you retry';
    return new HttpRefusal(unknownOutcome, `the outcome of this write is unknown: ${cure} (${message})`);
  }
  return passing.has(code) ? new HttpRefusal(later, `${message}; nothing was written`) : new HttpRefusal(400, message);
}
