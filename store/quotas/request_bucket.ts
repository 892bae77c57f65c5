import { rateBurstMs, rateRetryQueueMsMax } from '../limits.js';

/**
 * A token bucket for one store's share of a rate limit. A request needs only one token and may leave a debt,
 * so a batch that is larger than the bucket is admitted too, and the following requests wait for it.
 */
export class RequestBucket {
  #perMs = 0;
  #capacity = 1;
  #tokens: number;
  #refilledAtMs: number;
  /** The retry time that was assigned to the last rejected request. */
  #lastRetryAtMs = 0;

  constructor(perSecond: number, nowMs: number) {
    this.#tokens = 0;
    this.#refilledAtMs = nowMs;
    this.setRate(perSecond, nowMs);
    this.#tokens = this.#capacity;
  }

  setRate(perSecond: number, nowMs: number): void {
    this.#refill(nowMs);
    this.#perMs = perSecond / 1_000;
    this.#capacity = Math.max(1, this.#perMs * rateBurstMs);
  }

  hasToken(nowMs: number): boolean {
    this.#refill(nowMs);
    return this.#tokens >= 1;
  }

  take(cost: number): void {
    this.#tokens -= cost;
  }

  /**
   * Returns the delay for a rejected request. Retries are scheduled in the order of rejection, so that
   * callers do not compete for every token.
   */
  scheduleRetry(cost: number, nowMs: number): number {
    const nextTokenAtMs = nowMs + (1 - this.#tokens) / this.#perMs;
    const turnAtMs = Math.max(nextTokenAtMs, this.#lastRetryAtMs + cost / this.#perMs);
    this.#lastRetryAtMs = Math.min(turnAtMs, nowMs + rateRetryQueueMsMax);
    return Math.max(1, Math.ceil(this.#lastRetryAtMs - nowMs));
  }

  #refill(nowMs: number): void {
    this.#tokens = Math.min(this.#capacity, this.#tokens + (nowMs - this.#refilledAtMs) * this.#perMs);
    this.#refilledAtMs = nowMs;
  }
}
