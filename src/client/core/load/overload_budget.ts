import { assert } from '../../../base/assert.js';
import { overloadMemoryMs, overloadTriesMax, overloadTriesPerSecond } from '../../limits.js';

/** The details of a store's overload rejection. */
export interface OverloadRejection {
  readonly limit: string;
  readonly retryAfterMs: number;
}

/**
 * A token bucket that limits the attempts at an overloaded store in proportion to its successes, so that
 * rejecting requests remains a bounded share of its work.
 *
 * Each attempt takes one token, and each success returns two. The bucket also refills slowly over time, for a
 * store that serves nothing. Without a token, an operation backs off as if the store had rejected it.
 */
export class OverloadBudget {
  #tries: number = overloadTriesMax;
  #refilledMs: number;
  last: OverloadRejection;
  #rejectedAtMs: number;

  constructor(first: OverloadRejection, nowMs: number) {
    this.last = first;
    this.#refilledMs = nowMs;
    this.#rejectedAtMs = nowMs;
  }

  recordAttempt(): void {
    this.#tries = Math.max(0, this.#tries - 1);
  }

  recordServed(): void {
    this.#tries = Math.min(overloadTriesMax, this.#tries + 2);
  }

  recordRejection(rejection: OverloadRejection, nowMs: number): void {
    this.last = rejection;
    this.#rejectedAtMs = nowMs;
  }

  /** Whether the last rejection is so old that the store counts as healthy again. */
  hasExpired(nowMs: number): boolean {
    return nowMs - this.#rejectedAtMs >= overloadMemoryMs;
  }

  mayTry(nowMs: number): boolean {
    assert(nowMs >= this.#refilledMs, 'time does not go back');
    const added = ((nowMs - this.#refilledMs) * overloadTriesPerSecond) / 1000;
    this.#tries = Math.min(overloadTriesMax, this.#tries + added);
    this.#refilledMs = nowMs;
    return this.#tries >= 1;
  }
}

/** The budgets of recently overloaded stores. Stores limit reads and writes separately, so each has its own. */
export class OverloadBudgets {
  readonly #reads = new Map<number, OverloadBudget>();
  readonly #writes = new Map<number, OverloadBudget>();

  find(storeId: number, isWrite: boolean, nowMs: number): OverloadBudget | undefined {
    const budgets = isWrite ? this.#writes : this.#reads;
    const budget = budgets.get(storeId);
    if (budget === undefined || !budget.hasExpired(nowMs)) return budget;
    budgets.delete(storeId);
    return undefined;
  }

  recordRejection(storeId: number, isWrite: boolean, rejection: OverloadRejection, nowMs: number): void {
    const budget = this.find(storeId, isWrite, nowMs);
    if (budget !== undefined) budget.recordRejection(rejection, nowMs);
    else (isWrite ? this.#writes : this.#reads).set(storeId, new OverloadBudget(rejection, nowMs));
  }
}
