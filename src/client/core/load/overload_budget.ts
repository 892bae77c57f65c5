import { assert } from '../../../base/assert.js';
import { overloadMemoryMs, overloadTriesMax, overloadTriesPerSecond } from '../../limits.js';

/** The details of a store's overload rejection. */
export interface OverloadRejection {
  readonly limit: string;
  readonly retryAfterMs: number;
}

/**
 * Token buckets that limit the attempts at each overloaded store in proportion to its successes, so that
 * rejecting requests remains a bounded share of its work.
 *
 * Each attempt takes one token, and each success returns two. A bucket also refills slowly over time, for a
 * store that serves nothing. Without a token, an operation backs off as if the store had rejected it.
 */
export class OverloadBudgets {
  readonly #buckets = new Map<number, { tries: number; refilledMs: number; last: OverloadRejection; lastMs: number }>();

  /** Takes a token and returns null, or else returns the store's last rejection. A required attempt needs none. */
  tryAttempt(storeId: number, isRequired: boolean, nowMs: number): OverloadRejection | null {
    const bucket = this.#buckets.get(storeId);
    if (bucket === undefined) return null;
    assert(nowMs >= bucket.refilledMs, 'time does not go back');
    const added = ((nowMs - bucket.refilledMs) * overloadTriesPerSecond) / 1000;
    bucket.tries = Math.min(overloadTriesMax, bucket.tries + added);
    bucket.refilledMs = nowMs;
    if (nowMs - bucket.lastMs >= overloadMemoryMs) this.#buckets.delete(storeId);
    else if (bucket.tries < 1 && !isRequired) return bucket.last;
    bucket.tries = Math.max(0, bucket.tries - 1);
    return null;
  }

  recordServed(storeId: number): void {
    const bucket = this.#buckets.get(storeId);
    if (bucket !== undefined) bucket.tries = Math.min(overloadTriesMax, bucket.tries + 2);
  }

  recordRejection(storeId: number, last: OverloadRejection, nowMs: number): void {
    const { tries = overloadTriesMax, refilledMs = nowMs } = this.#buckets.get(storeId) ?? {};
    this.#buckets.set(storeId, { tries, refilledMs, last, lastMs: nowMs });
  }
}
