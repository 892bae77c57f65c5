import { blobCollection as limits, reclaimHeadroomBytes } from '../limits.js';
import type { BlobStore, DataFiles } from './accelerator.js';

/** What the collector observes of its storage thread. */
export interface BlobSurroundings {
  /** An estimate of the bytes of all rows that were deleted, and of all large values that were replaced. */
  releasedBytes(): number;
  /** Increases whenever a large range is deleted. */
  largeRanges(): number;
  freeBytes(): number;
  /** True while a flush or a compaction is running or due. */
  isBusy(): boolean;
  nowMs(): number;
}

interface Totals {
  readonly tableBytes: number;
  readonly blobBytes: number;
  readonly garbageBytes: number;
  /** The bytes of all files with large values. A push moves those of table files into blob files. */
  readonly largeBytes: number;
}

/** A relocation ends at the latest when `lastFile`, the newest file at its start, is gone. */
interface Relocation {
  readonly lastFile: number;
  /** True if its purpose is to merge small files, and not to free garbage. */
  readonly isMerging: boolean;
}

/**
 * Frees the space of dead values in blob files. RocksDB does the work in its compactions, but its own policy
 * copies live values all the time, and frees nothing once the writes have ended.
 *
 * 1. Pushing down. RocksDB learns that a value is dead only when a compaction joins it with the later write.
 *    The table files hold only references, so they may never grow enough to cause one. The collector
 *    therefore has the upper levels compacted when much was released, and at a low rate otherwise.
 * 2. Relocation. RocksDB deletes a blob file once all its values are dead. While there is much garbage, the
 *    collector has it copy the live values of the oldest files, as few at a time as is efficient. While
 *    replicas leave the store it waits for a while, because it would copy values that are about to be deleted.
 */
export class BlobCollector {
  readonly #store: BlobStore;
  readonly #around: BlobSurroundings;
  /** releasedBytes() at the last push. It starts below zero, to cover what an earlier run released. */
  #pushedBytes = -1;
  #pushedMs: number;
  /** The levels that the current push has yet to pass. */
  #pushesLeft = 0;
  /** True if the last step of that push did not fit on the disk, and must be repeated. */
  #isPushRefused = false;
  #relocation: Relocation | null = null;
  /** The share of the files that RocksDB relocates, or NaN if a change of it has failed. */
  #share = 0;
  /** The number of files that the last complete relocation left. */
  #mergedFiles = 0;
  #limitsCompactions = false;
  /** largeRanges() when it last changed, the time of that change, and the time since the one before. */
  #removal = { count: 0, atMs: -Infinity, gapMs: Infinity };
  /** When the relocation that is waiting became due, and the size of all files then. */
  #waiting: { readonly sinceMs: number; readonly bytes: number } | null = null;

  constructor(store: BlobStore, around: BlobSurroundings) {
    this.#store = store;
    this.#around = around;
    this.#pushedMs = around.nowMs();
  }

  /** Starts or ends background work. If it returns true, call it again soon. Calls must not overlap. */
  async step(isSpaceLow: boolean): Promise<boolean> {
    // Read first, so that the list includes the result of a compaction that ends in between.
    const isBusy = this.#around.isBusy();
    const files = await this.#store.listFiles();
    const blobBytes = sum(files.blobs, (blob) => blob.bytes);
    const totals = {
      tableBytes: sum(files.tables, (table) => table.bytes),
      blobBytes,
      largeBytes: blobBytes + sum(files.tables, (table) => (table.hasLargeValues ? table.bytes : 0)),
      garbageBytes: sum(files.blobs, (blob) => blob.garbageBytes),
    };
    // The other half is for the writes that continue.
    const roomBytes = (this.#around.freeBytes() - reclaimHeadroomBytes) / 2;
    this.#noteRemovals();
    this.#updateRelocation(files, totals, isSpaceLow);
    await this.#relocate(files, totals, roomBytes);
    if (roomBytes < 0) return false;
    await this.#limitCompactions(totals, roomBytes);
    // A full disk takes no writes, so it needs no room for them.
    const bytesMax = Math.floor(isSpaceLow ? 2 * roomBytes : roomBytes);
    if (this.#pushesLeft === 0 && this.#isPushDue(totals, isSpaceLow)) await this.#startPush(files, bytesMax);
    else if (this.#pushesLeft > 0 && !isBusy) await this.#continuePush(files, bytesMax);
    return (this.#pushesLeft > 0 && !this.#isPushRefused) || this.#share > 0;
  }

  /** A small file of references can overlap the whole next level, which its compaction rewrites at once. */
  async #limitCompactions({ tableBytes, largeBytes, blobBytes }: Totals, roomBytes: number): Promise<void> {
    const { ample, scarce } = limits;
    const mayPush = largeBytes >= scarce.deadShare * (tableBytes + blobBytes);
    const isNeeded = mayPush && roomBytes < Math.min(tableBytes, ample.compactionBytes);
    if (isNeeded === this.#limitsCompactions) return;
    await this.#store.limitCompactions((isNeeded ? scarce : ample).compactionBytes);
    this.#limitsCompactions = isNeeded;
  }

  #isPushDue({ tableBytes, blobBytes, garbageBytes, largeBytes }: Totals, isSpaceLow: boolean): boolean {
    const allBytes = tableBytes + blobBytes;
    const { hiddenShare, deadShare, bytesMin } = isSpaceLow ? limits.scarce : limits.ample;
    const hiddenBytes = Math.min(this.#around.releasedBytes() - this.#pushedBytes, largeBytes - garbageBytes);
    if (hiddenBytes <= 0 || largeBytes < deadShare * allBytes) return false;
    const isMuch = hiddenBytes >= Math.max(bytesMin, hiddenShare * allBytes, deadShare * allBytes - garbageBytes);
    // The estimate misses a few large values among many small ones.
    const intervalMs = Math.max(limits.pushIntervalMsMin, tableBytes / limits.pushBytesPerMs);
    return isMuch || this.#around.nowMs() - this.#pushedMs >= intervalMs;
  }

  async #startPush({ tables }: DataFiles, bytesMax: number): Promise<void> {
    this.#pushedBytes = this.#around.releasedBytes();
    this.#pushedMs = this.#around.nowMs();
    // Level 0 and the level into which it is compacted may be empty now.
    this.#pushesLeft = new Set(tables.map(({ level }) => level).filter((level) => level > 0)).size + 1;
    this.#isPushRefused = !(await this.#store.pushDown(true, bytesMax));
  }

  async #continuePush({ tables }: DataFiles, bytesMax: number): Promise<void> {
    const lastLevel = tables.at(-1)?.level ?? 0;
    const hasArrived = tables.every(({ level }) => level === 0 || level === lastLevel);
    if (!this.#isPushRefused) this.#pushesLeft = hasArrived ? 0 : this.#pushesLeft - 1;
    if (this.#pushesLeft > 0) this.#isPushRefused = !(await this.#store.pushDown(false, bytesMax));
  }

  #updateRelocation({ blobs }: DataFiles, { tableBytes, blobBytes, garbageBytes }: Totals, isSpaceLow: boolean): void {
    const allBytes = tableBytes + blobBytes;
    const { startShare, stopShare, bytesMin } = isSpaceLow ? limits.scarce : limits.ample;
    const hasGarbage = (share: number): boolean => garbageBytes >= Math.max(bytesMin, share * allBytes);
    if (this.#relocation !== null) {
      const isComplete = (blobs[0]?.number ?? Infinity) > this.#relocation.lastFile;
      if (!isComplete && (this.#relocation.isMerging || hasGarbage(stopShare))) return;
      if (isComplete) this.#mergedFiles = blobs.length;
      this.#relocation = null;
    }
    // Each flush with one large value adds a file, and RocksDB keeps them all open.
    const filesMax = Math.max(limits.smallFilesMax + allBytes / limits.smallFileBytes, 2 * this.#mergedFiles);
    const isMerging = !isSpaceLow && blobs.length > filesMax;
    const isDue = isMerging || hasGarbage(startShare);
    if (isDue && !isSpaceLow && this.#waitForRemovals(allBytes)) return;
    this.#waiting = null;
    if (isDue) this.#relocation = { lastFile: blobs.at(-1)?.number ?? 0, isMerging };
  }

  #noteRemovals(): void {
    const [count, atMs] = [this.#around.largeRanges(), this.#around.nowMs()];
    if (count !== this.#removal.count) this.#removal = { count, atMs, gapMs: atMs - this.#removal.atMs };
  }

  /** Returns true if a relocation that is due should not start yet. */
  #waitForRemovals(allBytes: number): boolean {
    const { gapMs, waitMsMax, growthShare } = limits.removals;
    const nowMs = this.#around.nowMs();
    const { sinceMs, bytes } = (this.#waiting ??= { sinceMs: nowMs, bytes: allBytes });
    const areRemovalsOngoing = Math.max(this.#removal.gapMs, nowMs - this.#removal.atMs) < gapMs;
    return areRemovalsOngoing && nowMs - sinceMs < waitMsMax && allBytes <= (1 + growthShare) * bytes;
  }

  async #relocate(files: DataFiles, { blobBytes }: Totals, roomBytes: number): Promise<void> {
    const lastFile = this.#relocation?.lastFile ?? 0;
    const fitting = countFitting(
      files.blobs.filter(({ number }) => number <= lastFile),
      roomBytes,
    );
    const wanted = Math.min(fitting, countEfficient(files, blobBytes));
    const current = Math.floor(this.#share * files.blobs.length);
    // Each change syncs RocksDB's options, so a similar share is kept.
    if (wanted === 0 ? this.#share === 0 : 2 * current >= wanted && current <= Math.min(fitting, 2 * wanted)) return;
    const share = wanted === 0 ? 0 : Math.min(1, (wanted + 0.5) / files.blobs.length);
    this.#share = NaN;
    await this.#store.relocateOldest(share);
    this.#share = share;
  }
}

/** Returns how many of the oldest files can be copied. They are deleted only afterwards. */
function countFitting(blobs: DataFiles['blobs'], roomBytes: number): number {
  let liveBytes = 0;
  const count = blobs.findIndex(({ bytes, garbageBytes }) => (liveBytes += bytes - garbageBytes) > roomBytes);
  return count === -1 ? blobs.length : count;
}

/** Returns how many of the oldest files outweigh the table files that a relocation must rewrite for them. */
function countEfficient({ blobs, tables }: DataFiles, blobBytes: number): number {
  const referringBytes = new Map<number, number>();
  for (const { oldestBlob, bytes } of tables)
    referringBytes.set(oldestBlob, (referringBytes.get(oldestBlob) ?? 0) + bytes);
  const bytesMin = Math.min(limits.stepBytes, limits.stepShare * blobBytes);
  let [stepBytes, tableBytes] = [0, 0];
  for (const [at, { number, bytes }] of blobs.entries()) {
    stepBytes += bytes;
    tableBytes += referringBytes.get(number) ?? 0;
    if (stepBytes >= Math.max(bytesMin, limits.stepBytesPerTableByte * tableBytes)) return at + 1;
  }
  return blobs.length;
}

function sum<T>(items: readonly T[], measure: (item: T) => number): number {
  return items.reduce((total, item) => total + measure(item), 0);
}
