import { answerRateHalfLifeMs, answerRateIntervalMs } from '../limits.js';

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
  #answers = 0;
  /** Responses per millisecond, or null if unknown. */
  #rate: number | null = null;
  /** True once the first response of the first measurement has arrived. */
  #begun = false;
  /** When the queue last became empty. */
  #idleMs = -Infinity;

  begin(nowMs: number): void {
    if (this.#sinceMs !== null) return;
    if (nowMs - this.#idleMs > answerRateHalfLifeMs) this.#rate = null;
    this.#sinceMs = nowMs;
  }

  answered(nowMs: number): void {
    if (this.#sinceMs === null) return;
    if (this.#rate === null && !this.#begun) {
      this.#begun = true;
      this.#sinceMs = nowMs;
      return;
    }
    this.#answers++;
    this.#turn(nowMs);
  }

  end(nowMs: number): void {
    if (this.#sinceMs === null) return;
    this.#sinceMs = null;
    this.#idleMs = nowMs;
    this.#begun = false;
    this.#answers = 0;
  }

  /** Returns the expected milliseconds until this many responses have arrived, or 0 if unknown. */
  expectedMs(answersBefore: number, nowMs: number): number {
    this.#turn(nowMs);
    return this.#rate === null ? 0 : answersBefore / this.#rate;
  }

  #turn(nowMs: number): void {
    const sinceMs = this.#sinceMs;
    if (sinceMs === null || nowMs - sinceMs < answerRateIntervalMs) return;
    const elapsedMs = nowMs - sinceMs;
    if (this.#rate === null && this.#answers === 0) return;
    const rate = this.#answers / elapsedMs;
    const kept = 0.5 ** (elapsedMs / answerRateHalfLifeMs);
    this.#rate = this.#rate === null ? rate : this.#rate * kept + rate * (1 - kept);
    this.#sinceMs = nowMs;
    this.#answers = 0;
  }
}
