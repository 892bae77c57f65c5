import type { Footprint } from '../../../model/footprint.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { Claim, WaitQueue } from '../../../model/wait_queue.js';
import { Signals } from '../abort_signals.js';
import { abortedError, closedError, SkerryError } from '../../errors.js';
import { withoutStack } from '../load/overloaded_error.js';
import { localHoldMsMax, transactionCheckMs, waitingForKeyMin, waitingTransactionsMax } from '../../limits.js';
import { LoadShedder } from '../load/load_shedder.js';
import type { BatchContext } from '../router/batch.js';

/** The transactions that wait for one key. Load is shed per key, so a hot key affects no other key. */
interface KeyLoad {
  readonly name: string;
  readonly shedder: LoadShedder;
  waiting: number;
}

interface Waiter {
  readonly claim: Claim;
  readonly load: KeyLoad;
  readonly queuedMs: number;
  readonly deadlineMs: number;
  readonly reject: (error: SkerryError) => void;
  detach: (() => void) | null;
}

/**
 * Serializes the conflicting transactions of one client, so that they do not invalidate each other. A claim
 * is a transaction's in-memory latch on its keys.
 *
 * A claim expires after localHoldMsMax if others are waiting, unless it is extended. A callback that waits
 * for another transaction on the same key therefore causes a conflict, not a deadlock.
 *
 * An overloaded key sheds transactions, which would otherwise get their claims just before their deadlines.
 */
export class LocalQueue {
  readonly #runtime: Runtime;
  readonly #queue = new WaitQueue();
  readonly #waiters = new Set<Waiter>();
  /** The time at which each claim expires. */
  readonly #holdDeadlines = new Map<Claim, number>();
  readonly #signals = new Signals<Waiter>((waiter, cause) => this.#fail(waiter, abortedError(cause)));
  /** Runs only while there are waiters. */
  #timer: TimerHandle | null = null;
  readonly #shedsLoad: boolean;
  /** Only keys with waiters are listed. */
  readonly #loads = new Map<string, KeyLoad>();

  constructor(runtime: Runtime, shedsLoad: boolean) {
    this.#runtime = runtime;
    this.#shedsLoad = shedsLoad;
  }

  /** Returns a claim if no waiting is needed, and otherwise null. */
  tryEnter(footprint: Footprint): Claim | null {
    if (this.#queue.blocks(footprint)) return null;
    const claim = new Claim(footprint, () => undefined);
    this.#queue.add(claim);
    this.#holdDeadlines.set(claim, this.#runtime.nowMs() + localHoldMsMax);
    return claim;
  }

  /** Waits for a claim. @throws SkerryError DEADLINE_EXCEEDED, ABORTED, CLIENT_OVERLOADED, CLIENT_CLOSED */
  enter(footprint: Footprint, { deadlineMs, signal }: Pick<BatchContext, 'deadlineMs' | 'signal'>): Promise<Claim> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted === true) throw abortedError(signal.reason);
      if (this.#waiters.size >= waitingTransactionsMax) {
        const message = `${waitingTransactionsMax} transactions of this client are waiting for keys: retry later`;
        throw new SkerryError('CLIENT_OVERLOADED', message, { retryable: true });
      }
      const granted = this.tryEnter(footprint);
      if (granted !== null) {
        resolve(granted);
        return;
      }
      const load = this.#findLoad(footprint);
      const queuedMs = this.#runtime.nowMs();
      if (this.#shedsLoad && !load.shedder.admits(deadlineMs - queuedMs, load.waiting)) {
        load.shedder.refuse(reject);
        return;
      }
      const claim = new Claim(footprint, () => {
        load.shedder.recordServed();
        this.#forget(waiter);
        this.#holdDeadlines.set(claim, this.#runtime.nowMs() + localHoldMsMax);
        resolve(claim);
      });
      const waiter: Waiter = { claim, load, queuedMs, deadlineMs, reject, detach: null };
      this.#queue.add(claim);
      this.#waiters.add(waiter);
      if (load.waiting++ === 0) this.#loads.set(load.name, load);
      if (signal !== undefined) this.#signals.register(waiter, signal);
      this.#timer ??= this.#runtime.every(transactionCheckMs, () => this.#checkTimes());
    });
  }

  /** Returns the load of the key with the most readers. Transactions that conflict in ranges share one. */
  #findLoad({ reads, writes }: Footprint): KeyLoad {
    let name = '';
    for (const key of [...reads, ...writes]) if (this.readers(key) > this.readers(name)) name = key;
    return this.#loads.get(name) ?? { name, shedder: new LoadShedder(this.#runtime, waitingForKeyMin), waiting: 0 };
  }

  extend(claim: Claim, untilMs: number): void {
    if (this.#holdDeadlines.has(claim)) this.#holdDeadlines.set(claim, untilMs);
  }

  leave(claim: Claim): void {
    this.#holdDeadlines.delete(claim);
    this.#queue.release(claim);
  }

  /** The number of transactions that read this key and have a claim or are waiting for one. */
  readers(name: string): number {
    return this.#queue.readers(name);
  }

  close(message?: string): void {
    const error = closedError(message);
    for (const waiter of [...this.#waiters].reverse()) this.#fail(waiter, error);
  }

  #checkTimes(): void {
    const nowMs = this.#runtime.nowMs();
    for (const waiter of this.#waiters) {
      const { load, queuedMs, deadlineMs } = waiter;
      if (deadlineMs <= nowMs) {
        load.shedder.recordDropped();
        this.#fail(waiter, contentionError());
      } else if (load.shedder.hasWaitedTooLong(deadlineMs - queuedMs, nowMs - queuedMs, load.waiting)) {
        this.#remove(waiter);
        load.shedder.refuse(waiter.reject);
      }
    }
    for (const [claim, deadlineMs] of this.#holdDeadlines) if (deadlineMs <= nowMs) this.leave(claim);
  }

  #fail(waiter: Waiter, error: SkerryError): void {
    this.#remove(waiter);
    waiter.reject(error);
  }

  #remove(waiter: Waiter): void {
    this.#forget(waiter);
    this.#queue.release(waiter.claim);
  }

  #forget(waiter: Waiter): void {
    waiter.detach?.();
    if (!this.#waiters.delete(waiter)) return;
    if (--waiter.load.waiting === 0) this.#loads.delete(waiter.load.name);
    if (this.#waiters.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }
}

export function contentionError(): SkerryError {
  const message = 'the transaction timed out because other writes kept changing its keys: raise timeoutMs';
  const details = { operation: 'transaction' };
  return withoutStack(() => new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true, details }));
}
