import { divideBySize } from '../../../base/chunks.js';
import { markReached } from '../../../base/coverage_marks.js';
import { sleep, within } from '../../../base/runtime.js';
import type { EncodedRange, ReleaseStep, Settlement, TransactionId } from '../../../gen/skerry/v1/kv.js';
import {
  forgetDelayMs,
  forgetWaitMs,
  largePreparesMax,
  resolveBatchKeysMax,
  resolveTimeoutMs,
  resolveWaitMs,
  settleWaitMs,
  validatedRangesMax,
} from '../../limits.js';
import type { Operation } from '../router/operation.js';
import { createRepeatableStep, type ProtocolStep, sendStep, stepInit, type TransactionPort } from './steps.js';
import { forEachBounded } from '../bounded.js';

/** Keys in groups, each of which one step can resolve. */
type KeyLists = readonly (readonly Buffer[])[];

interface PendingResolution {
  readonly settlements: readonly Settlement[];
  readonly mayWait: boolean;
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
  #lastCommitMs = -Infinity;

  constructor(port: TransactionPort) {
    this.#port = port;
  }

  /** Resolves the locks on these keys, a few groups at a time. Returns false if that failed. */
  resolveLocks(id: TransactionId, groups: KeyLists, revision: number, mayWait = false): Promise<boolean> {
    const resolveGroup = (keys: readonly Buffer[]): Promise<boolean> =>
      new Promise((done) => {
        if (this.#pending.length === 0) this.#port.runtime.nextTurn(() => this.#flushPending());
        this.#pending.push({ settlements: keys.map((key) => ({ id, key, revision })), mayWait, done });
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
    // A range may take several steps and span several shards.
    const release = async (range: EncodedRange): Promise<boolean> => {
      const deadlineMs = this.#port.runtime.nowMs() + resolveTimeoutMs;
      for (let startKey: Buffer | undefined = Buffer.from(range.startKey); startKey !== undefined;) {
        const value: ReleaseStep = { id, range: { ...range, startKey }, revision, clock };
        const sent = sendStep(this.#port, startKey, { $case: 'release', value }, deadlineMs);
        const result = await sent.catch(() => null);
        if (result === null) return false;
        startKey = result.resumeKey;
      }
      return true;
    };
    return this.track(allSucceed(ranges, validatedRangesMax, release));
  }

  #flushPending(): void {
    const pending = this.#pending;
    this.#pending = [];
    for (const batch of divideBySize(pending, ({ settlements }) => settlements.length, resolveBatchKeysMax)) {
      const waitMs = batch.every(({ mayWait }) => mayWait) ? settleWaitMs : undefined;
      const resolved = this.#resolveNow(
        batch.flatMap(({ settlements }) => settlements),
        waitMs,
      );
      for (const { done } of batch) void resolved.then(done);
    }
  }

  /** The keys may be in any number of shards. Returns false if the step has failed in one of them. */
  #resolveNow(settlements: readonly Settlement[], waitMs: number | undefined): Promise<boolean> {
    const port = this.#port;
    const deadlineMs = port.runtime.nowMs() + resolveTimeoutMs;
    return new Promise((done) => {
      let missing = 1;
      const createStep = (part: readonly Settlement[]): Operation => {
        const [key = Buffer.alloc(0), ...moreKeys] = part.map((one) => port.encodedKey(Buffer.from(one.key)));
        const init = stepInit(key, deadlineMs, () => done(false));
        const content: ProtocolStep = { $case: 'settle', value: { settlements: [...part], waitMs } };
        const step = createRepeatableStep(init, content, () => {
          if (--missing === 0) done(true);
        });
        step.moreKeys = moreKeys;
        step.divide = (groups) => {
          missing += groups.length - 1;
          return groups.map((group) => createStep(group.flatMap((at) => part[at] ?? [])));
        };
        return step;
      };
      port.submit(createStep(settlements), { lane: 'direct' });
    });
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
  async finish(id: TransactionId, primaryKey: Buffer, keys: KeyLists, revision: number): Promise<void> {
    // Only a steady flow of commits brings the entries that these steps could share.
    const nowMs = this.#port.runtime.nowMs();
    const mayWait = nowMs - this.#lastCommitMs < forgetDelayMs && keys.length === 1;
    this.#lastCommitMs = nowMs;
    if (!(await this.resolveLocks(id, keys, revision, mayWait))) return;
    this.#forgotten.push({ id, key: primaryKey, revision: 0 });
    if (this.#forgotten.length > 1) return;
    await sleep(this.#port.runtime, forgetDelayMs);
    const records = this.#forgotten.splice(0);
    const waitMs = records.length > 1 ? forgetWaitMs : undefined;
    await Promise.all(
      [...divideBySize(records, () => 1, resolveBatchKeysMax)].map((batch) => this.#resolveNow(batch, waitMs)),
    );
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
