import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import { OpKind } from '../../../net/wire/kv_codec.js';
import { flattenDetails, SkerryError, type SkerryErrorCode } from '../../errors.js';
import { type LastFailure, type Operation, WriteOperation } from './operation.js';
import type { OverloadRejection } from '../load/overload_budget.js';
import { withoutStack } from '../load/overloaded_error.js';
import { retryTable } from './retry_table.js';
import { plural } from '../../../base/plural.js';
import { keyspaceRateLimit } from '../../../model/wire_errors.js';

/** Builds the errors that callers receive for failed operations. */

/** Whether an attempt of a write was sent and its outcome is unknown. */
export function isUncertain(operation: Operation): boolean {
  if (!(operation instanceof WriteOperation)) return false;
  return operation.maybeApplied || operation.written || operation.isBatched;
}

export function mayHaveApplied(error: unknown): error is SkerryError {
  return error instanceof SkerryError && (error.code === 'UNDETERMINED' || error.details['maybeApplied'] === true);
}

/** A shard finds these errors after deduplication and records them, so no attempt of the write is applied. */
export function isCounterError(error: unknown): boolean {
  const reason = error instanceof SkerryError ? error.details['reason'] : undefined;
  return reason === 'NOT_A_COUNTER' || reason === 'COUNTER_OVERFLOW';
}

function toFailureCause(failure: LastFailure | null): SkerryError | undefined {
  if (failure === null) return undefined;
  const { code, action } = retryTable[failure.kind];
  return new SkerryError(code, failure.message === '' ? failure.kind : failure.message, {
    retryable: action !== 'fail',
    details: { kind: failure.kind, storeId: failure.storeId },
  });
}

const waitDescriptions: Readonly<Record<Operation['state'], string>> = {
  waiting: 'it was still waiting for an in-flight slot or for an earlier write to its key',
  routing: 'it was still waiting for its route; are the placement members reachable?',
  backoff: 'no store could serve it; run skerry cluster health for details',
  sent: 'it was waiting for a response',
  suspended: 'its keys span several shards, and not all of them had responded',
  done: 'it had already finished',
};

const kindNames: ReadonlyMap<OpKind, string> = new Map([
  ...Object.entries(OpKind).map(([name, kind]) => [kind, name] as const),
  [OpKind.batchGet, 'getMany'],
  [OpKind.watchMore, 'watch'],
]);

function nameOperation(operation: Operation): string {
  if (!(operation instanceof WriteOperation)) return kindNames.get(operation.kind) ?? 'request';
  const { mutations, conditions } = operation;
  if (conditions.transaction !== undefined) return 'commit';
  const only = mutations.length === 1 ? mutations[0] : undefined;
  if (only === undefined) return 'write';
  return only.kind === 'fold' ? only.by : only.kind === 'swap' ? 'compareAndSwap' : only.kind;
}

/** Returns the shard that an operation was sent to or waits for, or 0 if there is no single one. */
function findShardId({ state, shardId, queue }: Operation): number {
  if (state === 'suspended') return 0;
  return shardId === 0 ? (queue?.shardId ?? 0) : shardId;
}

/**
 * Builds the error for an operation that has timed out or is about to. It says whether the outcome is known.
 * It names no key, because messages reach logs. pending_calls.ts adds the stack.
 */
function timeoutError(operation: Operation, what: string): SkerryError {
  const uncertain = isUncertain(operation);
  const outcome = uncertain ? 'the write may or may not take effect' : 'it did not take effect';
  const name = nameOperation(operation);
  const shardId = findShardId(operation);
  const { attempts } = operation;
  const subject = shardId === 0 ? name : `${name} on shard ${shardId}`;
  return withoutStack(
    () =>
      new SkerryError(uncertain ? 'UNDETERMINED' : 'DEADLINE_EXCEEDED', `${subject}: ${what}; ${outcome}`, {
        cause: toFailureCause(operation.lastFailure),
        retryable: !uncertain,
        details: shardId === 0 ? { attempts, operation: name } : { attempts, operation: name, shardId },
      }),
  );
}

/** The error for a write that timed out before the client had a session. */
export function noSessionError(operation: Operation): SkerryError {
  const cause = 'the first write of a client needs a session from placement, which did not provide one';
  return timeoutError(operation, `timed out: ${cause} (a majority of the placement members must be running)`);
}

function describeLastFailure({ lastFailure: failure }: Operation): string {
  if (failure === null) return '';
  return ` (last${failure.storeId === 0 ? '' : `, store ${failure.storeId}`}: ${failure.kind}, ${failure.message})`;
}

export function deadlineError(operation: Operation): SkerryError {
  const last = describeLastFailure(operation);
  return timeoutError(
    operation,
    `timed out after ${plural(operation.attempts, 'attempt')}: ${waitDescriptions[operation.state]}${last}`,
  );
}

/** The error for an operation that is not sent or retried, because a response would arrive too late. */
export function tooLateError(operation: Operation, leftMs: number, neededMs: number): SkerryError {
  const left = Math.max(0, Math.round(leftMs));
  const last = describeLastFailure(operation);
  const what = isUncertain(operation) ? 'not retried after an attempt without a response' : 'not sent';
  return timeoutError(
    operation,
    `${what}: ${left} ms are left and responses currently take at least ${Math.ceil(neededMs)} ms${last}`,
  );
}

/** The error for abort() and close(). details.maybeApplied says whether a write may have been applied. */
export function abandonedError(
  operation: Operation,
  code: 'ABORTED' | CloseCode,
  message: string,
  cause: unknown,
): SkerryError {
  return new SkerryError(code, message, { cause, details: { maybeApplied: isUncertain(operation) } });
}

/** Why a router accepts no more operations: its client was closed, or has moved to a recreated keyspace. */
export type CloseCode = 'CLIENT_CLOSED' | 'KEYSPACE_NOT_FOUND';

/** The error for a failure that the retry table does not retry. */
export function finalError(
  operation: Operation,
  code: SkerryErrorCode,
  reply: ErrorReply | null,
  message: string,
): SkerryError {
  const details = reply === null ? {} : flattenDetails(reply);
  const text = message === '' ? code : message;
  const error = new SkerryError(code, text, { details });
  // Earlier attempts of an invalid request were rejected too, unless its validity depends on a store's clock.
  const isNever = code === 'INVALID_ARGUMENT' && details['reason'] !== 'REVISION_TOO_LATE';
  if (!isUncertain(operation) || code === 'UNDETERMINED' || isNever || isCounterError(error)) return error;
  return new SkerryError('UNDETERMINED', `an earlier attempt may have been applied, and its retry failed: ${text}`, {
    cause: error,
    details,
  });
}

/** The error for an operation that must run in a single shard, but whose keys span several. */
export function keysInSeveralShardsError(operation: Operation): SkerryError {
  const error = new SkerryError('INVALID_ARGUMENT', 'the keys now span several shards', {
    details: { field: 'mutations', reason: 'KEYS_IN_SEVERAL_SHARDS' },
  });
  if (!isUncertain(operation)) return error;
  return new SkerryError('UNDETERMINED', 'the shard was split while the outcome of an atomic batch was unknown', {
    cause: error,
  });
}

export function overtakenError(): SkerryError {
  return new SkerryError(
    'STORE_UNAVAILABLE',
    'the write was not applied, but the response with the reason was lost, and later writes of this client may ' +
      'have changed its keys; read them, and repeat the write',
    { retryable: true },
  );
}

const busyCauses: ReadonlyMap<string, string> = new Map([
  [
    'clock_unverified',
    'a store rejects writes with a TTL until a majority of the stores agrees on the time (see `skerry cluster health`)',
  ],
  ['clock_step', 'a store rejects writes with a TTL while it follows a jump of its clock (see its log)'],
  [keyspaceRateLimit, 'the keyspace has reached its request rate limit (see `skerry keyspace limits show`)'],
]);

/** The error for an operation that an overloaded store did not apply. */
export function busyError(operation: Operation, { limit, retryAfterMs }: OverloadRejection): SkerryError {
  const cause = busyCauses.get(limit) ?? `a store has reached its limit ${limit}`;
  const message = `${cause}: try again in ${retryAfterMs} ms; it did not take effect`;
  const details = { kind: 'serverIsBusy', limit, retryAfterMs, attempts: operation.attempts };
  return withoutStack(() => new SkerryError('SERVER_BUSY', message, { retryable: true, details }));
}

/** The error for a write that is not sent, because too many abandoned writes to its shard may still apply. */
export function blockedError(): SkerryError {
  const message =
    'too many writes to this shard got no response while an older write with a longer timeout is still ' +
    'being retried; await or abort that write';
  const details = { limit: 'unsettledWrites' };
  return withoutStack(() => new SkerryError('CLIENT_OVERLOADED', message, { retryable: true, details }));
}
