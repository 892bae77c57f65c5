import { sleep, within } from '../../base/runtime.js';
import type { Settlement, TransactionId } from '../../gen/skerry/v1/kv.js';
import { forgetDelayMs, settledKeysMax, settleTimeoutMs, settleWaitMs } from '../limits.js';
import { settle, type TransactionPort } from './steps.js';

interface Wanted {
  readonly settlements: readonly Settlement[];
  readonly done: (settled: boolean) => void;
}

/**
 * Resolves the locks and deletes the records of this client's transactions, in one batch per tick. If that
 * fails, the shard's leader cleans them up later.
 */
export class LockReleaser {
  readonly #port: TransactionPort;
  #wanted: Wanted[] = [];
  /** The records of resolved transactions. Deleting them is not urgent, so it is batched. */
  #forgotten: Settlement[] = [];
  /** Transactions in progress and their pending cleanup. */
  readonly #unfinished = new Set<Promise<unknown>>();

  constructor(port: TransactionPort) {
    this.#port = port;
  }

  /** Resolves the locks on these keys. Returns false if that failed. */
  settle(id: TransactionId, keys: readonly Buffer[], revision: number): Promise<boolean> {
    if (keys.length === 0) return Promise.resolve(true);
    const settled = new Promise<boolean>((done) => {
      if (this.#wanted.length === 0) this.#port.runtime.nextTurn(() => this.#settleWanted());
      this.#wanted.push({ settlements: keys.map((key) => ({ id, key, revision })), done });
    });
    return this.track(settled);
  }

  #settleWanted(): void {
    const wanted = this.#wanted;
    this.#wanted = [];
    for (let from = 0; from < wanted.length;) {
      let keys = 0;
      let to = from;
      for (; to < wanted.length && (to === from || keys < settledKeysMax); to++) {
        keys += wanted[to]?.settlements.length ?? 0;
      }
      const together = wanted.slice(from, to);
      const tell = (settled: boolean): void => together.forEach(({ done }) => done(settled));
      this.#settleNow(together.flatMap(({ settlements }) => settlements)).then(
        () => tell(true),
        () => tell(false),
      );
      from = to;
    }
  }

  #settleNow(settlements: readonly Settlement[]): Promise<void> {
    return settle(this.#port, settlements, this.#port.runtime.nowMs() + settleTimeoutMs);
  }

  /** Waits until this client's transactions have left no locks or records, for at most settleWaitMs. */
  async settled(): Promise<void> {
    const finish = async (): Promise<void> => {
      // A transaction that finishes can add cleanup work.
      while (this.#unfinished.size > 0) await Promise.allSettled(this.#unfinished);
    };
    await within(this.#port.runtime, settleWaitMs, finish());
  }

  /** Makes settled() wait for `work`. */
  async track<T>(work: Promise<T>): Promise<T> {
    this.#unfinished.add(work);
    try {
      return await work;
    } finally {
      this.#unfinished.delete(work);
    }
  }

  /** Resolves the locks of a committed transaction, and then deletes its record. */
  finish(id: TransactionId, primaryKey: Buffer, keys: readonly Buffer[], revision: number): Promise<void> {
    return this.track(this.#finish(id, primaryKey, keys, revision));
  }

  async #finish(id: TransactionId, primaryKey: Buffer, keys: readonly Buffer[], revision: number): Promise<void> {
    if (!(await this.settle(id, keys, revision))) return;
    this.#forgotten.push({ id, key: primaryKey, revision: 0 });
    if (this.#forgotten.length > 1) return;
    await sleep(this.#port.runtime, forgetDelayMs);
    while (this.#forgotten.length > 0) {
      const records = this.#forgotten.splice(0, settledKeysMax);
      await this.#settleNow(records).catch(() => undefined);
    }
  }
}
