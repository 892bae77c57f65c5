import type { FlowLimits } from '../load/flow_host.js';
import type { Operation } from './operation.js';
import type { FailureKind } from './retry_table.js';

/** The I/O that the router needs from its host. */
export interface RouterPort {
  /**
   * Queues the operation on a store's connection, which calls prepare() and then handleResponse() or
   * handleFailure().
   */
  send(storeId: number, operation: Operation): void;
  /** Starts connecting, if necessary. The outcome is reported to `Router.stores` asynchronously. */
  connect(storeId: number): void;
  /** Sends a probe to a connected store. The response is reported to `Router.stores` asynchronously. */
  probe(storeId: number): void;
  /** Withdraws the operation's current attempt, so that a late response is ignored. */
  withdraw(storeId: number, operation: Operation): void;
  /** Returns the operations that wait for a store's response, or for its connection to accept them. */
  listOutstanding(): readonly Operation[];
  /**
   * Looks up the routes of encoded keys, which are in ascending order. Only one lookup runs at a time.
   * lookUpDone() or keyspaceDropped() is called asynchronously.
   */
  lookUp(keys: readonly Buffer[]): void;
  /** Requests a session id, one request at a time. sessionOpened() or sessionFailed() must follow. */
  openSession(): void;
  /** Runs `fn` on the next tick, so that a caller that retries immediately cannot block the event loop. */
  nextTurn(fn: () => void): void;
}

export interface RouterStats {
  readonly inFlight: number;
  readonly waiting: number;
  /** The number of attempts, excluding the first of each operation. */
  readonly retries: number;
  /** Route lookups that were sent to placement. */
  readonly lookUps: number;
  /** The number of failed attempts, by row of the retry table. */
  readonly failures: Readonly<Partial<Record<FailureKind, number>>>;
}

export interface RouterLimits extends FlowLimits {
  /** The bound of the route cache. By default, there is none. */
  readonly cachedRoutes?: number;
}
