import { clockToleranceMs } from '../limits.js';

/** With fewer stores, there is no majority to show whose clock is wrong. */
const storesMin = 3;

/**
 * Tracks the offsets between the stores' wall clocks. A store whose clock is wrong should not lead, because
 * it validates certificates with that clock.
 */
export class WallClocks {
  /** The offset of each store's clock from a common reference clock, in milliseconds. */
  readonly #offsets = new Map<number, number>();
  /** The cached median offset, or null if it must be recomputed. */
  #median: number | null = null;

  /** `nowMs` must come from the same monotonic clock in all calls. */
  record(storeId: number, wallMs: number, nowMs: number): void {
    this.#offsets.set(storeId, wallMs - nowMs);
    this.#median = null;
  }

  forget(storeId: number): void {
    this.#offsets.delete(storeId);
    this.#median = null;
  }

  /** The store's offset from the median in milliseconds (negative if behind), or 0 if it is within tolerance. */
  estimateError(storeId: number): number {
    const own = this.#offsets.get(storeId);
    if (own === undefined || this.#offsets.size < storesMin) return 0;
    this.#median ??= [...this.#offsets.values()].sort((a, b) => a - b)[this.#offsets.size >> 1] ?? 0;
    const error = own - this.#median;
    return Math.abs(error) < clockToleranceMs ? 0 : error;
  }
}
