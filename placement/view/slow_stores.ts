import { slowAfterMs, slowSyncUs, healthyAfterMs } from '../limits.js';

/**
 * The largest part of the stores that may count as slow; at least one may. If more are slow, they share a
 * cause that no transfer cures, such as a network disk, and the few others would get all leaders.
 */
const slowPartMax = 1 / 3;

interface Record {
  slow: boolean;
  /** Since when the reports have contradicted `slow`; -1: the last one did not. */
  sinceMs: number;
}

/**
 * Stores whose disks are so slow that they should not lead: their syncs were slow for a while. They are sound
 * again after less than half of that, for a longer while. While many are slow, none counts as slow.
 */
export class SlowStores {
  private readonly records = new Map<number, Record>();
  private slowCount = 0;

  has(storeId: number): boolean {
    if (this.records.get(storeId)?.slow !== true) return false;
    return this.slowCount <= Math.max(1, this.records.size * slowPartMax);
  }

  /** The store was removed: it must not keep others from counting as slow. */
  forget(storeId: number): void {
    if (this.records.get(storeId)?.slow === true) this.slowCount--;
    this.records.delete(storeId);
  }

  heard(storeId: number, syncP99Us: number, nowMs: number): void {
    let record = this.records.get(storeId);
    if (record === undefined) this.records.set(storeId, (record = { slow: false, sinceMs: -1 }));
    const saysOtherwise = record.slow ? syncP99Us < slowSyncUs / 2 : syncP99Us >= slowSyncUs;
    if (!saysOtherwise) {
      record.sinceMs = -1;
      return;
    }
    if (record.sinceMs === -1) record.sinceMs = nowMs;
    if (nowMs - record.sinceMs < (record.slow ? healthyAfterMs : slowAfterMs)) return;
    record.slow = !record.slow;
    this.slowCount += record.slow ? 1 : -1;
    record.sinceMs = -1;
  }
}
