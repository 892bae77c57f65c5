import type { Operation } from './operation.js';
import type { FailureKind } from './retry_table.js';

/** The calls that the router makes to its shell. */
export interface RouterPort {
  /** To a store's connection, which calls prepare() when it writes it, then answered() or failed(). */
  send(storeId: number, operation: Operation): void;
  /** Unless that has begun. stores.connected() or stores.lost() follows, but not within the call. */
  connect(storeId: number): void;
  /** The operation is over: an answer that still arrives is ignored. */
  withdraw(storeId: number, operation: Operation): void;
  /** One at a time. Empty keys are open. lookUpDone() or keyspaceDropped() follows, not within the call. */
  lookUp(startKey: Buffer, endKey: Buffer): void;
  /** Requests a session id. sessionOpened() or sessionRefused() must follow. One at a time. */
  openSession(): void;
  /** In the next turn of the event loop: a caller that retries at once must not block the loop. */
  nextTurn(fn: () => void): void;
}

export interface RouterStats {
  readonly inFlight: number;
  readonly waiting: number;
  /** Attempts beyond the first of each operation. */
  readonly retries: number;
  /** Route lookups that were sent to placement. */
  readonly lookUps: number;
  /** Failures by their row in the retry table. */
  readonly failures: Readonly<Partial<Record<FailureKind, number>>>;
}

export interface RouterLimits {
  readonly inFlightOps: number;
  readonly inFlightBytes: number;
  readonly waitingBytes: number;
  /** By default, only `waitingBytes` limits the number of waiting operations. */
  readonly waitingOps?: number;
}
