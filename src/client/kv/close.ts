import { checkOptionNames, isPlainObject, validateFlag, validateSignal, validateTimeoutMs } from '../core/arguments.js';
import type { Scope } from './entry.js';
import type { Duration } from '../core/time_values.js';
import { abortedError } from '../errors.js';

export interface CloseOptions {
  /**
   * If true, close() first waits until no read, write or transaction is pending, including those that begin
   * meanwhile. It does not wait for watches, feeds, lock waiters or queue handlers.
   */
  readonly drain?: boolean | undefined;
  /** The longest wait of `drain`, after which the client closes anyway. Default: the client's timeout. */
  readonly timeoutMs?: Duration | undefined;
  /** Ends the wait of `drain`. The client closes anyway, and the call then rejects with ABORTED. */
  readonly signal?: AbortSignal | undefined;
}

const closeOptionNames: ReadonlySet<string> = new Set(['drain', 'timeoutMs', 'signal']);

/** Implements Kv.close(). */
export async function closeScope(scope: Scope, argument: unknown): Promise<void> {
  // As an event listener, close() receives an event or the name of a signal.
  const options: CloseOptions = isPlainObject(argument) ? argument : {};
  checkOptionNames(options, closeOptionNames);
  const drains = validateFlag(options.drain, 'drain');
  const timeoutMs = options.timeoutMs === undefined ? scope.timeoutMs : validateTimeoutMs(options.timeoutMs);
  const signal = validateSignal(options.signal);
  const { leases, client, consumers } = scope;
  leases.isClosed = true;
  for (const consumer of consumers) consumer.abort();
  // Pending writes may depend on the locks and leases.
  if (drains) await client.pending.drain(timeoutMs, signal);
  const isCutShort = drains && signal?.aborted === true;
  await Promise.all([...leases].map((lease) => lease.release()));
  await Promise.all([client.settled(), client.history.closeSnapshots()]);
  client.close();
  await client.released;
  if (isCutShort) throw abortedError(signal.reason);
}
