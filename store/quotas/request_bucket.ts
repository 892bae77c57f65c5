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
  /** The retry time that was assigned to the last rejected request, by its credit. */
  readonly #lastRetryAtMs = new Map<number, number>();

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

  /** `creditMs` is the time whose tokens the request may use in advance. */
  hasToken(nowMs: number, creditMs = 0): boolean {
    this.#refill(nowMs);
    return this.#tokens + creditMs * this.#perMs >= 1;
  }

  take(cost: number): void {
    this.#tokens -= cost;
  }

  /**
   * Returns the delay for a rejected request. Retries are scheduled in the order of rejection, so that
   * callers do not compete for every token.
   */
  scheduleRetry(cost: number, nowMs: number, creditMs = 0): number {
    const nextTokenAtMs = nowMs + (1 - this.#tokens) / this.#perMs - creditMs;
    const scheduledAtMs = Math.max(nextTokenAtMs, (this.#lastRetryAtMs.get(creditMs) ?? 0) + cost / this.#perMs);
    const retryAtMs = Math.min(scheduledAtMs, nowMs + rateRetryQueueMsMax);
    this.#lastRetryAtMs.set(creditMs, retryAtMs);
    return Math.max(1, Math.ceil(retryAtMs - nowMs));
  }

  #refill(nowMs: number): void {
    this.#tokens = Math.min(this.#capacity, this.#tokens + (nowMs - this.#refilledAtMs) * this.#perMs);
    this.#refilledAtMs = nowMs;
  }
}
