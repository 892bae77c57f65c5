import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { shardSilenceMs, transactionCheckMs, waitingOpsMin } from '../../limits.js';
import { LoadShedder } from '../load/load_shedder.js';
import { sharedChecksMax } from '../router/key_queues.js';

/** The commits for one key above which new transactions wait. Those that do not run yet keep the key busy. */
const commitsMax = sharedChecksMax + waitingOpsMin;
/** Commits that do not succeed for this long have stalled. It exceeds a commit between continents. */
const stallMs = 2 * shardSilenceMs;

interface Waiter {
  readonly queuedMs: number;
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** A key that too many commits check. Its waiters are no more than the transactions that callers have started. */
interface CongestedKey {
  readonly waiters: Set<Waiter>;
  readonly shedder: LoadShedder;
  /** When one of its commits last succeeded, or else when it became congested. */
  progressMs: number;
}

/**
 * Holds back the transactions that begin by reading a key which too many commits check, such as the definition
 * of a collection. Only sharedChecksMax of those commits run at a time, so their backlog would grow while the
 * windows have room. It could not be shed either, because its transactions have been admitted.
 *
 * Nothing waits for commits that make no progress, which may need a silent shard or the waiter's own caller.
 */
export class SharedReads {
  readonly #runtime: Runtime;
  /** By encoded key, the unfinished commits that check it. */
  readonly #commits = new Map<string, number>();
  readonly #congested = new Map<string, CongestedKey>();
  /** Runs only while a key is congested. */
  #timer: TimerHandle | null = null;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Counts a commit that checks these keys, until it ends. */
  async track<T>(names: readonly string[], commit: () => Promise<T>): Promise<T> {
    for (const name of names) this.#commits.set(name, this.#countCommits(name) + 1);
    try {
      const result = await commit();
      for (const name of names) {
        const key = this.#congested.get(name);
        if (key === undefined) continue;
        key.progressMs = this.#runtime.nowMs();
        key.shedder.recordServed(key.progressMs);
        // Two, because a transaction may end without a commit.
        if (this.#countCommits(name) <= commitsMax) this.#release(key, 2);
      }
      return result;
    } catch (error) {
      for (const name of names) this.#congested.get(name)?.shedder.recordDropped();
      throw error;
    } finally {
      for (const name of names) {
        const left = this.#countCommits(name) - 1;
        if (left > 0) this.#commits.set(name, left);
        else this.#commits.delete(name);
      }
    }
  }

  /**
   * Returns null if a transaction may begin by reading these keys, or else a promise for its turn.
   * @throws SkerryError CLIENT_OVERLOADED
   */
  wait(names: readonly string[], deadlineMs: number): Promise<void> | null {
    const isBusy = (name: string): boolean =>
      this.#countCommits(name) > commitsMax || (this.#congested.get(name)?.waiters.size ?? 0) > 0;
    const name = names.find(isBusy);
    if (name === undefined) return null;
    const queuedMs = this.#runtime.nowMs();
    const { waiters, shedder, progressMs } = this.#congested.get(name) ?? this.#addCongested(name, queuedMs);
    if (queuedMs - progressMs > stallMs) return null;
    return new Promise((resolve, reject) => {
      if (shedder.admits(Math.round(deadlineMs - queuedMs), waiters.size, this.#countCommits(name))) {
        waiters.add({ queuedMs, deadlineMs, resolve, reject });
      } else shedder.refuse(reject);
    });
  }

  #countCommits(name: string): number {
    return this.#commits.get(name) ?? 0;
  }

  #addCongested(name: string, progressMs: number): CongestedKey {
    const key = { waiters: new Set<Waiter>(), shedder: new LoadShedder(this.#runtime, waitingOpsMin), progressMs };
    this.#congested.set(name, key);
    this.#timer ??= this.#runtime.every(transactionCheckMs, () => this.#check());
    return key;
  }

  #release({ waiters }: CongestedKey, count: number): void {
    const sizeAfter = waiters.size - count;
    for (const waiter of waiters) {
      if (waiters.size <= sizeAfter) return;
      waiters.delete(waiter);
      waiter.resolve();
    }
  }

  #check(): void {
    const nowMs = this.#runtime.nowMs();
    for (const [name, key] of this.#congested) {
      const { waiters, shedder } = key;
      for (const waiter of waiters) {
        const { queuedMs, deadlineMs } = waiter;
        if (shedder.hasWaitedTooLong(deadlineMs - queuedMs, nowMs - queuedMs, waiters.size))
          shedder.refuse(waiter.reject);
        // Its read then fails with the usual error.
        else if (nowMs >= deadlineMs) waiter.resolve();
        else continue;
        waiters.delete(waiter);
      }
      const commits = this.#countCommits(name);
      const isStalled = nowMs - key.progressMs > stallMs;
      this.#release(key, commits === 0 || isStalled ? Infinity : sharedChecksMax - commits);
      if (commits === 0) this.#congested.delete(name);
    }
    if (this.#congested.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }
}
