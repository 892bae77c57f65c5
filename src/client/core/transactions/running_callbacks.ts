import { drainMicrotasks } from '../../../base/real_time.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { Signals } from '../abort_signals.js';
import { abortedError, closedError, invalidArgument, SkerryError } from '../../errors.js';
import { withoutStack } from '../load/overloaded_error.js';
import { callbackGraceMs, transactionCheckMs } from '../../limits.js';
import type { BatchContext } from '../router/batch.js';
import type { TransactionAttempt } from './raw_transaction.js';
import type { Reservation } from './reservation.js';

/** A callback and a write that have both waited this long may be deadlocked. It is above a round trip. */
const deadlockSuspicionMs = 500;

interface CallbackHost {
  readonly runtime: Runtime;
  hasWriteOlderThan(ageMs: number): boolean;
}

/** What a transaction remembers of its callbacks from one attempt to the next. */
export interface CallbackHistory {
  longestCallbackMs: number;
  /** It is taken from a callback that may be deadlocked. */
  reservation: Reservation | null;
}

interface Callback {
  readonly attempt: TransactionAttempt;
  readonly history: CallbackHistory;
  readonly beganMs: number;
  readonly deadlineMs: number;
  readonly reject: (error: unknown) => void;
  detach: (() => void) | null;
}

/**
 * Runs the transaction callbacks of an application, and keeps two mistakes from doing harm:
 *
 * - A callback that never returns ends at the deadline, at its signal, or when the client is closed.
 * - A callback that returns while one of its reads is in flight has lost an `await`, and the writes that
 *   follow the read would be missing from the commit.
 */
export class RunningCallbacks {
  readonly #host: CallbackHost;
  readonly #running = new Set<Callback>();
  readonly #signals = new Signals<Callback>((callback, cause) => callback.reject(abortedError(cause)));
  /** Runs only while there are callbacks. */
  #timer: TimerHandle | null = null;
  #isClosed = false;
  #closeMessage: string | undefined;

  constructor(host: CallbackHost) {
    this.#host = host;
  }

  /**
   * Resolves with the result of `body` if the attempt may commit.
   * @throws whatever `body` throws, or SkerryError DEADLINE_EXCEEDED, ABORTED, CLIENT_CLOSED or
   * INVALID_ARGUMENT
   */
  async run<T>(
    body: (attempt: TransactionAttempt) => T | Promise<T>,
    attempt: TransactionAttempt,
    history: CallbackHistory,
    { deadlineMs, signal }: Pick<BatchContext, 'deadlineMs' | 'signal'>,
  ): Promise<T> {
    if (this.#isClosed) throw closedError(this.#closeMessage);
    if (signal?.aborted === true) throw abortedError(signal.reason);
    const call = async (): Promise<T> => {
      const value = await body(attempt);
      // A function that was not awaited may be between two of its calls.
      await drainMicrotasks();
      if (attempt.readsInFlight === 0) return value;
      attempt.abandon();
      throw missingAwaitError();
    };
    const beganMs = this.#host.runtime.nowMs();
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const callback: Callback = { attempt, history, beganMs, deadlineMs, reject, detach: null };
    this.#add(callback, signal);
    call().then(resolve, reject);
    try {
      return await promise;
    } finally {
      history.longestCallbackMs = Math.max(history.longestCallbackMs, this.#host.runtime.nowMs() - beganMs);
      this.#remove(callback);
    }
  }

  close(message?: string): void {
    this.#isClosed = true;
    this.#closeMessage = message;
    for (const callback of this.#running) callback.reject(closedError(message));
  }

  #add(callback: Callback, signal: AbortSignal | undefined): void {
    this.#running.add(callback);
    if (signal !== undefined) this.#signals.register(callback, signal);
    this.#timer ??= this.#host.runtime.every(transactionCheckMs, () => {
      this.#checkDeadlines();
      this.#breakDeadlocks();
    });
  }

  #remove(callback: Callback): void {
    callback.detach?.();
    this.#running.delete(callback);
    if (this.#running.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  /**
   * A callback may await a write that waits for its reservation, for example behind a range deletion. What a
   * callback awaits is invisible, so one that is unusually slow loses its reservation if a write is stalled.
   * A wrong suspicion costs one attempt, and the next one gets twice the time.
   */
  #breakDeadlocks(): void {
    const nowMs = this.#host.runtime.nowMs();
    let hasStalledWrite: boolean | undefined;
    for (const { attempt, history, beganMs } of this.#running) {
      if (history.reservation === null || attempt.readsInFlight > 0) continue;
      if (nowMs - beganMs < Math.max(deadlockSuspicionMs, 2 * history.longestCallbackMs)) continue;
      hasStalledWrite ??= this.#host.hasWriteOlderThan(deadlockSuspicionMs);
      if (!hasStalledWrite) return;
      history.reservation.release();
      history.reservation = null;
    }
  }

  #checkDeadlines(): void {
    const nowMs = this.#host.runtime.nowMs();
    for (const { attempt, deadlineMs, reject } of this.#running) {
      // A read fails at the deadline by itself, and its error names the cause.
      if (nowMs >= deadlineMs + (attempt.readsInFlight > 0 ? callbackGraceMs : 0)) reject(callbackTimeoutError());
    }
  }
}

export function missingAwaitError(): SkerryError {
  const message =
    'the callback returned while a call of its transaction was in flight, so nothing was written: ' +
    'await every call, and use for...of or Promise.all() instead of forEach(async ...)';
  return invalidArgument('body', 'MISSING_AWAIT', message);
}

function callbackTimeoutError(): SkerryError {
  const message =
    'the callback of the transaction did not return in time, so nothing was written: ' +
    'move slow calls out of it, or raise timeoutMs';
  const details = { reason: 'CALLBACK_TIMEOUT', operation: 'transaction' };
  return withoutStack(() => new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true, details }));
}
