import { serviceSamplesMin, serviceWindowMs } from '../../limits.js';

/**
 * Tracks the recent minimum latency of one kind of operation. Sending an operation with less time left would
 * only waste a store's work. It uses the minimum instead of the mean because one store may be faster than the
 * others. The value is discarded when there are few samples, because a wrong value could otherwise block the
 * operations that would correct it.
 */
export class ServiceTime {
  #sinceMs = -Infinity;
  #fastestMs = Infinity;
  #samples = 0;
  #lastFastestMs = 0;

  observe(tookMs: number, nowMs: number): void {
    this.#rotateWindow(nowMs);
    this.#samples++;
    if (tookMs < this.#fastestMs) this.#fastestMs = tookMs;
  }

  /** Returns the minimum latency in milliseconds, or 0 if it is unknown. */
  fastestMs(nowMs: number): number {
    this.#rotateWindow(nowMs);
    return Math.min(this.#lastFastestMs, this.#fastestMs);
  }

  #rotateWindow(nowMs: number): void {
    const elapsedMs = nowMs - this.#sinceMs;
    if (elapsedMs < serviceWindowMs) return;
    const known = elapsedMs < 2 * serviceWindowMs && this.#samples >= serviceSamplesMin;
    this.#lastFastestMs = known ? this.#fastestMs : 0;
    this.#sinceMs = nowMs;
    this.#fastestMs = Infinity;
    this.#samples = 0;
  }
}
