import type { Runtime, TimerHandle } from '../../base/runtime.js';
import { bulkLimits } from './limits.js';

/**
 * Gathers the bulk writes of several connections, so that they share a commit. A commit costs two Raft
 * entries for each of its shards, however many keys it has there.
 *
 * Writes wait only while an earlier bulk commit runs, and only briefly. A slow or failed commit suggests
 * a locked key or a failing shard, which must not affect other connections, so sharing then pauses. Under
 * overload all commits are slow, and sharing helps most, so a commit is compared with those before it.
 */
export class BulkGate {
  readonly #runtime: Runtime;
  readonly #startAll: (slots: readonly number[]) => void;
  readonly #slots = new Set<number>();
  #timer: TimerHandle | null = null;
  #willOpen = false;
  #pausedUntilMs = -Infinity;
  /** The start times of the running commits, oldest first. */
  readonly #commits = new Set<{ readonly beganMs: number }>();
  /** The durations of the last commits. */
  #recentMs: readonly number[] = [];

  constructor(runtime: Runtime, startAll: (slots: readonly number[]) => void) {
    this.#runtime = runtime;
    this.#startAll = startAll;
  }

  get isPaused(): boolean {
    const nowMs = this.#runtime.nowMs();
    const [oldest] = this.#commits;
    return nowMs < this.#pausedUntilMs || nowMs - (oldest?.beganMs ?? nowMs) > this.#slowMs;
  }

  get #slowMs(): number {
    const usualMs = this.#recentMs.length === 0 ? 0 : Math.min(...this.#recentMs);
    return Math.min(Math.max(bulkLimits.slowMs, bulkLimits.slowFactor * usualMs), bulkLimits.slowMsMax);
  }

  /** Defers the start of a slot's first task. */
  add(slot: number): void {
    this.#slots.add(slot);
    if (this.#commits.size === 0) this.#openSoon();
    else this.#timer ??= this.#runtime.after(bulkLimits.waitMsMax, () => this.#openSoon());
  }

  /** Records the start of a commit. Call the result when it has ended. */
  begin(): (hasSucceeded: boolean) => void {
    const commit = { beganMs: this.#runtime.nowMs() };
    this.#commits.add(commit);
    return (hasSucceeded) => {
      this.#commits.delete(commit);
      const nowMs = this.#runtime.nowMs();
      const tookMs = nowMs - commit.beganMs;
      if (!hasSucceeded || tookMs > this.#slowMs) this.#pausedUntilMs = nowMs + bulkLimits.pauseMs;
      if (hasSucceeded) this.#recentMs = [...this.#recentMs, tookMs].slice(-bulkLimits.comparedCommits);
      if (this.#commits.size === 0) this.#openSoon();
    };
  }

  /** The next turn includes the other connections that are readable now. */
  #openSoon(): void {
    if (this.#willOpen) return;
    this.#willOpen = true;
    this.#runtime.nextTurn(() => {
      this.#willOpen = false;
      this.#timer?.cancel();
      this.#timer = null;
      const slots = [...this.#slots];
      this.#slots.clear();
      this.#startAll(slots);
    });
  }
}
