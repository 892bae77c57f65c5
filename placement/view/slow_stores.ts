import { slowAfterMs, slowSyncUs, healthyAfterMs } from '../limits.js';

/**
 * The maximum fraction of the stores that may count as slow, although one store always may. If more are slow,
 * they share a cause that transfers cannot fix, such as network storage, and the few others would get all
 * leaders.
 */
const slowPartMax = 1 / 3;

interface Record {
  slow: boolean;
  /** The time since which the reports have contradicted `slow`, or -1 if the last report agreed with it. */
  sinceMs: number;
}

/**
 * Tracks stores whose disks are too slow to lead shards. A store becomes slow after a period of high sync
 * latency, and recovers after a longer period below half of that latency. If many stores are slow, none
 * counts as slow.
 */
export class SlowStores {
  readonly #records = new Map<number, Record>();
  #slowCount = 0;

  has(storeId: number): boolean {
    if (this.#records.get(storeId)?.slow !== true) return false;
    return this.#slowCount <= Math.max(1, this.#records.size * slowPartMax);
  }

  /** Forgets a removed store, so that it does not keep other stores from counting as slow. */
  forget(storeId: number): void {
    if (this.#records.get(storeId)?.slow === true) this.#slowCount--;
    this.#records.delete(storeId);
  }

  record(storeId: number, syncP99Us: number, nowMs: number): void {
    let record = this.#records.get(storeId);
    if (record === undefined) this.#records.set(storeId, (record = { slow: false, sinceMs: -1 }));
    const contradictsState = record.slow ? syncP99Us < slowSyncUs / 2 : syncP99Us >= slowSyncUs;
    if (!contradictsState) {
      record.sinceMs = -1;
      return;
    }
    if (record.sinceMs === -1) record.sinceMs = nowMs;
    if (nowMs - record.sinceMs < (record.slow ? healthyAfterMs : slowAfterMs)) return;
    record.slow = !record.slow;
    this.#slowCount += record.slow ? 1 : -1;
    record.sinceMs = -1;
  }
}
