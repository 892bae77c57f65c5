import { excessDemandDropsMin, excessDemandGapMs, excessDemandShareMin, responseRateIntervalMs } from '../../limits.js';

/**
 * Measures for how long callers have been submitting operations faster than the stores serve them.
 *
 * The unserved operations are those that are pending, were rejected or have timed out. Under overload, their
 * number keeps reaching new highs. If callers await their operations, it never exceeds their concurrency,
 * however slow the stores are, until operations really time out.
 *
 * A stall such as an election does not count, because it says nothing about the rate at which the stores will
 * serve the queue afterwards. An interval without responses therefore ends only when many operations fail.
 * That case must count, because a queue as long as the timeout lets no response arrive in time.
 */
export class ExcessDemand {
  /** The operations that were rejected or have timed out, in all and in this interval. */
  #dropped = 0;
  #recentlyDropped = 0;
  /** The highest number of unserved operations, now and at the start of the interval. */
  #peak = 0;
  #earlierPeak = 0;
  #intervalStartMs = -Infinity;
  #responses = 0;
  #isStarved = false;
  #lastArrivalMs = -Infinity;
  /** The ends of the first and the last interval of the current period of growth, or null without one. */
  #growth: { readonly firstMs: number; lastMs: number } | null = null;

  /** The length of the current period of growth in milliseconds, or 0 if there is none. */
  get durationMs(): number {
    return this.#growth === null ? 0 : this.#growth.lastMs - this.#growth.firstMs;
  }

  /** True if operations have been failing since the last response, for at least an interval. */
  get isStarved(): boolean {
    return this.#isStarved;
  }

  /** Records an operation that arrives during congestion, while `pending` others are queued or in flight. */
  recordArrival(pending: number, nowMs: number): void {
    if (nowMs - this.#lastArrivalMs > excessDemandGapMs) {
      // The peak of an earlier load would hide the growth of this one.
      this.#dropped = this.#peak = this.#earlierPeak = 0;
      this.#growth = null;
    }
    this.#lastArrivalMs = nowMs;
    this.#peak = Math.max(this.#peak, pending + this.#dropped);
  }

  /** Records an operation that was rejected or has timed out. */
  recordDropped(nowMs: number): void {
    this.#dropped++;
    if (++this.#recentlyDropped >= excessDemandDropsMin) this.#endIntervalIfDue(nowMs);
  }

  recordResponse(nowMs: number): void {
    this.#responses++;
    this.#isStarved = false;
    this.#endIntervalIfDue(nowMs);
  }

  #endIntervalIfDue(nowMs: number): void {
    if (nowMs - this.#intervalStartMs < responseRateIntervalMs) return;
    if (this.#growth !== null && nowMs - this.#growth.lastMs > excessDemandGapMs) this.#growth = null;
    if (this.#peak - this.#earlierPeak > this.#responses * excessDemandShareMin) {
      this.#growth ??= { firstMs: nowMs, lastMs: nowMs };
      this.#growth.lastMs = nowMs;
    }
    this.#isStarved = this.#responses === 0;
    this.#earlierPeak = this.#peak;
    this.#intervalStartMs = nowMs;
    this.#responses = 0;
    this.#recentlyDropped = 0;
  }
}
