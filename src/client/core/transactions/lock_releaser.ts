import { divideBySize } from '../../../base/chunks.js';
import { markReached } from '../../../base/coverage_marks.js';
import { sleep, within } from '../../../base/runtime.js';
import type { EncodedRange, Settlement, TransactionId } from '../../../gen/skerry/v1/kv.js';
import {
  forgetDelayMs,
  largePreparesMax,
  resolveBatchKeysMax,
  resolveTimeoutMs,
  resolveWaitMs,
  validatedRangesMax,
} from '../../limits.js';
import { releaseRange, sendResolveLocks, type TransactionPort } from './steps.js';
import { forEachBounded } from '../bounded.js';

interface PendingResolution {
  readonly settlements: readonly Settlement[];
  readonly done: (isResolved: boolean) => void;
}

/**
 * Resolves the locks and deletes the records of this client's transactions, in one batch per tick. If that
 * fails, the shard's leader cleans them up later.
 */
export class LockReleaser {
  readonly #port: TransactionPort;
  #pending: PendingResolution[] = [];
  /** The records of resolved transactions. Deleting them is not urgent, so it is batched. */
  #forgotten: Settlement[] = [];
  /** Transactions in progress and their pending cleanup. */
  readonly #unfinished = new Set<Promise<unknown>>();
  /** The resolution of key locks that was started last. */
  #lastResolution: Promise<unknown> = Promise.resolve();

  constructor(port: TransactionPort) {
    this.#port = port;
  }

  /** Resolves the locks on these keys, a few groups at a time. Returns false if that failed. */
  resolveLocks(id: TransactionId, groups: readonly (readonly Buffer[])[], revision: number): Promise<boolean> {
    const resolveGroup = (keys: readonly Buffer[]): Promise<boolean> =>
      new Promise((done) => {
        if (this.#pending.length === 0) this.#port.runtime.nextTurn(() => this.#flushPending());
        this.#pending.push({ settlements: keys.map((key) => ({ id, key, revision })), done });
      });
    const [first, second] = groups;
    if (first === undefined) return Promise.resolve(true);
    const resolution = second === undefined ? resolveGroup(first) : allSucceed(groups, largePreparesMax, resolveGroup);
    this.#lastResolution = resolution;
    return this.track(resolution);
  }

  /** Waits until the key locks of the last transaction are resolved, but not for its record. */
  async waitUntilUnlocked(): Promise<void> {
    await this.#lastResolution;
  }

  /** Releases range locks. See ReleaseStep in kv.proto for `revision` and `clock`. */
  releaseRanges(id: TransactionId, ranges: readonly EncodedRange[], revision: number, clock: number): Promise<boolean> {
    if (ranges.length === 0) return Promise.resolve(true);
    const release = (range: EncodedRange): Promise<boolean> =>
      releaseRange(this.#port, { id, range, revision, clock }, this.#port.runtime.nowMs() + resolveTimeoutMs).then(
        () => true,
        () => false,
      );
    return this.track(allSucceed(ranges, validatedRangesMax, release));
  }

  #flushPending(): void {
    const pending = this.#pending;
    this.#pending = [];
    for (const batch of divideBySize(pending, ({ settlements }) => settlements.length, resolveBatchKeysMax)) {
      const notify = (isResolved: boolean): void => batch.forEach(({ done }) => done(isResolved));
      this.#resolveNow(batch.flatMap(({ settlements }) => settlements)).then(
        () => notify(true),
        () => notify(false),
      );
    }
  }

  #resolveNow(settlements: readonly Settlement[]): Promise<void> {
    return sendResolveLocks(this.#port, settlements, this.#port.runtime.nowMs() + resolveTimeoutMs);
  }

  /** Waits until this client's transactions have left no locks or records, for at most resolveWaitMs. */
  async waitUntilResolved(): Promise<void> {
    if (this.#unfinished.size > 0) markReached('close-awaits-lock-resolution');
    const finish = async (): Promise<void> => {
      // A transaction that finishes can add cleanup work.
      while (this.#unfinished.size > 0) await Promise.allSettled(this.#unfinished);
    };
    await within(this.#port.runtime, resolveWaitMs, finish());
  }

  /** Makes waitUntilResolved() wait for `work`. */
  async track<T>(work: Promise<T>): Promise<T> {
    this.#unfinished.add(work);
    try {
      return await work;
    } finally {
      this.#unfinished.delete(work);
    }
  }

  /** Resolves the locks of a committed transaction, and then deletes its record. */
  finish(id: TransactionId, primaryKey: Buffer, keys: readonly (readonly Buffer[])[], revision: number): Promise<void> {
    return this.track(this.#finish(id, primaryKey, keys, revision));
  }

  async #finish(
    id: TransactionId,
    primaryKey: Buffer,
    keys: readonly (readonly Buffer[])[],
    revision: number,
  ): Promise<void> {
    if (!(await this.resolveLocks(id, keys, revision))) return;
    this.#forgotten.push({ id, key: primaryKey, revision: 0 });
    if (this.#forgotten.length > 1) return;
    await sleep(this.#port.runtime, forgetDelayMs);
    while (this.#forgotten.length > 0) {
      const records = this.#forgotten.splice(0, resolveBatchKeysMax);
      await this.#resolveNow(records).catch(() => undefined);
    }
  }
}

/** Runs `work` for all items, also after a failure, because each success frees keys. */
async function allSucceed<T>(items: readonly T[], max: number, work: (item: T) => Promise<boolean>): Promise<boolean> {
  let failures = 0;
  await forEachBounded(items, max, async (item) => {
    if (!(await work(item))) failures++;
  });
  return failures === 0;
}
