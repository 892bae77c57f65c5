import { responseRateHalfLifeMs, responseRateIntervalMs } from '../../limits.js';

/**
 * Estimates how long an operation will be queued: the number of responses that must arrive first, divided by
 * the recent response rate.
 *
 * - The rate is measured only while operations are queued. At other times it reflects demand, not the stores'
 *   capacity.
 * - The first measurement starts at the first response. The time before that is spent on route lookups, on
 *   waking hibernating shards, or in the caller's own code.
 * - Until the rate is known, a burst is accepted. The rate is discarded when the load ends.
 */
export class WaitingTime {
  /** The start of the current interval, or null if the queue is empty. */
  #sinceMs: number | null = null;
  #responses = 0;
  /** Responses per millisecond, or null if unknown. */
  #rate: number | null = null;
  /** True once the first response of the first measurement has arrived. */
  #hasStarted = false;
  /** When the queue last became empty. */
  #idleMs = -Infinity;

  begin(nowMs: number): void {
    if (this.#sinceMs !== null) return;
    if (nowMs - this.#idleMs > responseRateHalfLifeMs) this.#rate = null;
    this.#sinceMs = nowMs;
  }

  recordResponse(nowMs: number): void {
    if (this.#sinceMs === null) return;
    if (this.#rate === null && !this.#hasStarted) {
      this.#hasStarted = true;
      this.#sinceMs = nowMs;
      return;
    }
    this.#responses++;
    this.#rotateWindow(nowMs);
  }

  end(nowMs: number): void {
    if (this.#sinceMs === null) return;
    this.#sinceMs = null;
    this.#idleMs = nowMs;
    this.#hasStarted = false;
    this.#responses = 0;
  }

  /** Returns the expected milliseconds until this many responses have arrived, or 0 if unknown. */
  expectedMs(responsesBefore: number, nowMs: number): number {
    this.#rotateWindow(nowMs);
    return this.#rate === null ? 0 : responsesBefore / this.#rate;
  }

  #rotateWindow(nowMs: number): void {
    const sinceMs = this.#sinceMs;
    if (sinceMs === null || nowMs - sinceMs < responseRateIntervalMs) return;
    const elapsedMs = nowMs - sinceMs;
    if (this.#rate === null && this.#responses === 0) return;
    const rate = this.#responses / elapsedMs;
    const kept = 0.5 ** (elapsedMs / responseRateHalfLifeMs);
    this.#rate = this.#rate === null ? rate : this.#rate * kept + rate * (1 - kept);
    this.#sinceMs = nowMs;
    this.#responses = 0;
  }
}
