import { invalidArgument, type SkerryError } from '../errors.js';
import { CallbackContext } from './callback_context.js';
import type { RawTransaction } from './transactions/raw_transaction.js';

/*
 * Refuses the writes that the callback of a transaction or an update makes through its client. Such a write would
 * survive a failure of the transaction, and be repeated in each attempt.
 *
 * Only the public methods check, at the moment of the call. The client's own upkeep and the later steps of a write
 * bypass them, so the context that they happen to inherit does not matter.
 */

interface Callback {
  readonly client: object;
  /** The error of a refused write, which also fails the transaction. */
  failure: SkerryError | null;
  /** For each transaction that the callback has started, the end of its first attempt. */
  readonly nested: Promise<unknown>[];
}

/** Wraps each attempt of a transaction that a callback has started. */
export type AttemptGuard = <T>(raw: RawTransaction, attempt: () => Promise<T>) => Promise<T>;

const callbacks = new CallbackContext<Callback>();

/** Runs the callback of a transaction or an update. @throws SkerryError INVALID_ARGUMENT NESTED_WRITE */
export async function runCallback<T>(client: object, body: () => T | Promise<T>): Promise<T> {
  const callback: Callback = { client, failure: null, nested: [] };
  let value: T;
  try {
    value = await callbacks.run(callback, body);
  } catch (error) {
    throw callback.failure ?? error;
  }
  // A transaction that was not awaited has yet to show whether it writes.
  if (callback.nested.length > 0) await Promise.all(callback.nested);
  if (callback.failure !== null) throw callback.failure;
  return value;
}

/** Returns the outcome of a write that a callback of this client is making, or null if the write may begin. */
export function refuseIfNested(client: object): Promise<never> | null {
  const outer = listCallbacks(client);
  return outer.length === 0 ? null : markHandled(Promise.reject(fail(outer)));
}

/** Starts a write, unless a callback of this client is making it. */
export function guardWrite<T>(client: object, write: () => Promise<T>): Promise<T> {
  return refuseIfNested(client) ?? write();
}

/** Starts a transaction. If a callback of this client is making it, an attempt that writes is refused. */
export function guardTransaction<T>(client: object, start: (guard?: AttemptGuard) => Promise<T>): Promise<T> {
  const outer = listCallbacks(client);
  if (outer.length === 0) return start();
  const firstAttempt = Promise.withResolvers<undefined>();
  let isFirst = true;
  for (const { nested } of outer) nested.push(firstAttempt.promise);
  const guard: AttemptGuard = async (raw, attempt) => {
    try {
      const value = await attempt();
      if (raw.bufferedBytes === 0) return value;
      if (isFirst) void markHandled(result);
      throw fail(outer);
    } finally {
      isFirst = false;
      firstAttempt.resolve(undefined);
    }
  };
  const result = start(guard).finally(() => firstAttempt.resolve(undefined));
  return result;
}

/** Starts work that may write, or call code that does, although a callback has caused it. */
export function outsideCallbacks<T>(work: () => T): T {
  return callbacks.leave(work);
}

export function isInCallback(): boolean {
  return callbacks.list().length > 0;
}

function listCallbacks(client: object): readonly Callback[] {
  const running = callbacks.list();
  return running.length === 0 ? running : running.filter((callback) => callback.client === client);
}

function fail(outer: readonly Callback[]): SkerryError {
  const message =
    'the callback of a transaction or an update() wrote through the client, so neither write was applied: ' +
    'write through its `tx`, as in `view.in(tx)` or `collection.in(tx)`, or move the write out of the callback';
  const error = invalidArgument('body', 'NESTED_WRITE', message);
  for (const callback of outer) callback.failure ??= error;
  return error;
}

/** The transaction reports the error, so a write that is not awaited must not end the process. */
function markHandled<T>(refused: Promise<T>): Promise<T> {
  refused.catch(() => undefined);
  return refused;
}
