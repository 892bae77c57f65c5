import { checkOptionNames, isPlainObject, validateFlag, validateTimeoutMs } from '../core/arguments.js';
import type { Scope } from './entry.js';

export interface CloseOptions {
  /**
   * If true, close() first waits until no read, write or transaction is pending, including those that begin
   * meanwhile. It does not wait for watches, feeds, lock waiters or queue handlers.
   */
  readonly drain?: boolean | undefined;
  /** The longest wait of `drain`, after which the client closes anyway. Default: the client's timeout. */
  readonly timeoutMs?: number | undefined;
}

const closeOptionNames: ReadonlySet<string> = new Set(['drain', 'timeoutMs']);

/** Implements Kv.close(). */
export async function closeScope(scope: Scope, argument: unknown): Promise<void> {
  // As an event listener, close() receives an event or the name of a signal.
  const options: CloseOptions = isPlainObject(argument) ? argument : {};
  checkOptionNames(options, closeOptionNames);
  const drains = validateFlag(options.drain, 'drain');
  const timeoutMs = options.timeoutMs === undefined ? scope.timeoutMs : validateTimeoutMs(options.timeoutMs);
  const { leases, client, consumers } = scope;
  leases.isClosed = true;
  for (const consumer of consumers) consumer.abort();
  // Pending writes may depend on the locks and leases.
  if (drains) await client.pending.drain(timeoutMs);
  await Promise.all([...leases].map((lease) => lease.release()));
  await Promise.all([client.settled(), client.history.closeSnapshots()]);
  client.close();
  await client.released;
}
