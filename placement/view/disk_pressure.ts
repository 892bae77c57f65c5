import type { StoreReport } from '../../src/gen/skerry/v1/placement.js';
import { fullDiskGraceMs, fullDiskMemoryMs, reclaimDelayMs, diskEvacuationRatio } from '../limits.js';
import { countGarbageBytes, countKeptBytes, countUsableBytes, findFullDiskCause } from './store_space.js';

interface DiskHistory {
  /** The time since which the store has continuously reported a full disk, or null. */
  fullSinceMs: number | null;
  /** The store's usage when its disk was last full for a long time, and the time of that measurement. */
  lastFull: { readonly usedBytes: number; readonly atMs: number } | null;
  /** The recent maximum of the size of the store's replicas. */
  peak: { readonly bytes: number; readonly atMs: number };
  /** The bytes of the copies that ended in this period of `arrivalPeriodMs`, and in the one before. */
  arrived: { bytes: number; readonly earlierBytes: number; readonly sinceMs: number };
}

/** Longer than a store needs to measure and report the space that a new replica takes. */
const arrivalPeriodMs = 10_000;

/** Tracks which disks are too full, for the scheduler that moves replicas off them. */
export class DiskPressure {
  readonly #disks = new Map<number, DiskHistory>();

  /** `replicaBytes` is the size of the store's replicas, as their leaders estimate it. */
  recordReport(storeId: number, report: StoreReport, replicaBytes: number, nowMs: number): void {
    const { diskFull, usedBytes } = report;
    const disk = this.#disks.get(storeId) ?? {
      fullSinceMs: null,
      lastFull: null,
      peak: { bytes: 0, atMs: nowMs },
      arrived: { bytes: 0, earlierBytes: 0, sinceMs: nowMs },
    };
    this.#disks.set(storeId, disk);
    if (nowMs - disk.arrived.sinceMs >= arrivalPeriodMs)
      disk.arrived = { bytes: 0, earlierBytes: disk.arrived.bytes, sinceMs: nowMs };
    const wasFullForLong = this.#isFullForLong(disk, report, nowMs);
    disk.fullSinceMs = diskFull ? (disk.fullSinceMs ?? nowMs) : null;
    if (diskFull && wasFullForLong) disk.lastFull = { usedBytes, atMs: nowMs };
    else if (nowMs - (disk.lastFull?.atMs ?? nowMs) > fullDiskMemoryMs) disk.lastFull = null;
    if (replicaBytes >= disk.peak.bytes || nowMs - disk.peak.atMs > reclaimDelayMs) {
      disk.peak = { bytes: replicaBytes, atMs: nowMs };
    }
  }

  /**
   * The bytes that the store can use. If other files share its disk, the disk is full below the reported
   * capacity, and balancing must not fill it up again as soon as it has been relieved.
   */
  capacityBytes(storeId: number, report: StoreReport): number {
    const usedWhenFull = this.#disks.get(storeId)?.lastFull?.usedBytes ?? 0;
    const usableBytes = countUsableBytes(report);
    return usedWhenFull === 0 ? usableBytes : Math.min(usableBytes, usedWhenFull);
  }

  recordArrival(storeId: number, bytes: number): void {
    const disk = this.#disks.get(storeId);
    if (disk !== undefined) disk.arrived.bytes += bytes;
  }

  /** The rest of the store's usable space. It counts recent copies, which the report may not show yet. */
  freeBytes(storeId: number, report: StoreReport | undefined): number {
    if (report === undefined || report.capacityBytes === 0 || report.usedBytes === 0) return Infinity;
    return countUsableBytes(report) - countKeptBytes(report) - this.arrivedBytes(storeId);
  }

  /** The bytes of the recent copies to the store. */
  arrivedBytes(storeId: number): number {
    const { bytes = 0, earlierBytes = 0 } = this.#disks.get(storeId)?.arrived ?? {};
    return bytes + earlierBytes;
  }

  /**
   * Whether more replicas should leave the store. `planned` counts the moves in flight as complete. The
   * space of replicas that have left recently counts as free, because reclaiming it takes minutes. So do
   * dead and pinned bytes, which a move would not free any sooner.
   */
  needsRelief(
    storeId: number,
    report: StoreReport,
    replicaBytes: { readonly now: number; readonly planned: number },
    nowMs: number,
  ): boolean {
    const disk = this.#disks.get(storeId);
    if (disk === undefined) return false;
    // A full store reclaims space within seconds, so its reports are current.
    if (this.#isFullForLong(disk, report, nowMs)) return true;
    const leftBytes = Math.max(0, disk.peak.bytes - replicaBytes.now);
    // The store's garbage includes the replicas that have left, as soon as it has measured them.
    const freedBytes = Math.max(leftBytes, countGarbageBytes(report)) + replicaBytes.now - replicaBytes.planned;
    return report.capacityBytes > 0 && report.usedBytes - freedBytes >= report.capacityBytes * diskEvacuationRatio;
  }

  forget(storeId: number): void {
    this.#disks.delete(storeId);
  }

  /** A store that garbage has filled gets time to free it. The time is limited, because it may be unable to. */
  #isFullForLong({ fullSinceMs }: DiskHistory, { space }: StoreReport, nowMs: number): boolean {
    const graceMs = findFullDiskCause(space) === 'live' ? fullDiskGraceMs : reclaimDelayMs;
    return fullSinceMs !== null && nowMs - fullSinceMs >= graceMs;
  }
}
