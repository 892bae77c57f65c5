import { clockToleranceMs } from '../limits.js';

/** With fewer stores nobody knows whose clock is wrong. */
const storesMin = 3;

/**
 * How the wall clocks of the stores differ. A store whose clock is wrong should not lead: a store of cluster
 * version 1 expires entries by its own clock, and any store checks certificates with it.
 */
export class WallClocks {
  /** Milliseconds by which each store's clock is ahead of a clock that is common to all. */
  private readonly ahead = new Map<number, number>();
  /** null: something has changed since it was found. */
  private median: number | null = null;

  /** `nowMs`: of one and the same monotonic clock in all calls. */
  heard(storeId: number, wallMs: number, nowMs: number): void {
    this.ahead.set(storeId, wallMs - nowMs);
    this.median = null;
  }

  forget(storeId: number): void {
    this.ahead.delete(storeId);
    this.median = null;
  }

  /** How far a store's clock is ahead of most others, milliseconds, below zero: behind; 0: it is right. */
  errorOf(storeId: number): number {
    const own = this.ahead.get(storeId);
    if (own === undefined || this.ahead.size < storesMin) return 0;
    this.median ??= [...this.ahead.values()].sort((a, b) => a - b)[this.ahead.size >> 1] ?? 0;
    const error = own - this.median;
    return Math.abs(error) < clockToleranceMs ? 0 : error;
  }
}
