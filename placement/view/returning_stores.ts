import { returnHoldMsMax, returnSettleMs } from '../limits.js';

/**
 * Tracks stores that were away and are still catching up. One shard is current long before the others, but its callers
 * would wait behind their backlogs if its leader moved to the store.
 */
export class ReturningStores {
  /** When each store was last seen absent, and last seen absent or lagging. */
  readonly #returns = new Map<number, { readonly absentAtMs: number; laggedAtMs: number }>();

  /** Must be called well within returnSettleMs for every store. */
  observe(storeId: number, store: { readonly isAbsent: boolean; lags(): boolean }, nowMs: number): void {
    if (store.isAbsent) this.#returns.set(storeId, { absentAtMs: nowMs, laggedAtMs: nowMs });
    const times = this.#returns.get(storeId);
    if (times === undefined || store.isAbsent) return;
    if (store.lags()) times.laggedAtMs = nowMs;
    if (nowMs - times.laggedAtMs >= returnSettleMs || nowMs - times.absentAtMs >= returnHoldMsMax) this.forget(storeId);
  }

  has(storeId: number): boolean {
    return this.#returns.has(storeId);
  }

  forget(storeId: number): void {
    this.#returns.delete(storeId);
  }
}
