import { blobCollection as limits, reclaimHeadroomBytes } from '../limits.js';
import type { BlobStore, DataFiles } from './accelerator.js';

/** What the collector observes of its storage thread. */
export interface BlobSurroundings {
  /** An estimate of the bytes of all rows that were deleted, and of all large values that were replaced. */
  releasedBytes(): number;
  freeBytes(): number;
  /** True while a flush or a compaction is running or due. */
  isBusy(): boolean;
  nowMs(): number;
}

interface Totals {
  readonly tableBytes: number;
  readonly blobBytes: number;
  readonly garbageBytes: number;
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
 *    collector has it copy the live values of the oldest files, as few at a time as is efficient.
 */
export class BlobCollector {
  readonly #store: BlobStore;
  readonly #around: BlobSurroundings;
  /** releasedBytes() at the last push. It starts below zero, to cover what an earlier run released. */
  #pushedBytes = -1;
  #pushedMs: number;
  /** The levels that the current push has yet to pass. */
  #pushesLeft = 0;
  #relocation: Relocation | null = null;
  /** The share of the files that RocksDB relocates, or NaN if a change of it has failed. */
  #share = 0;
  /** The number of files that the last complete relocation left. */
  #mergedFiles = 0;

  constructor(store: BlobStore, around: BlobSurroundings) {
    this.#store = store;
    this.#around = around;
    this.#pushedMs = around.nowMs();
  }

  /** Starts or ends background work. If it returns true, call it again soon. Calls must not overlap. */
  async step(isSpaceLow: boolean): Promise<boolean> {
    if (this.#share === 0 && !this.#store.hasFiles()) return false;
    // Read first, so that the list includes the result of a compaction that ends in between.
    const isBusy = this.#around.isBusy();
    const files = await this.#store.listFiles();
    const totals = {
      tableBytes: sum(files.tables, (table) => table.bytes),
      blobBytes: sum(files.blobs, (blob) => blob.bytes),
      garbageBytes: sum(files.blobs, (blob) => blob.garbageBytes),
    };
    // The other half is for the writes that continue.
    const roomBytes = (this.#around.freeBytes() - reclaimHeadroomBytes) / 2;
    this.#updateRelocation(files, totals, isSpaceLow);
    await this.#relocate(files, totals, roomBytes);
    if (roomBytes < 0) return false;
    if (this.#pushesLeft === 0 && this.#isPushDue(totals, isSpaceLow)) await this.#startPush(files);
    else if (this.#pushesLeft > 0 && !isBusy) await this.#continuePush(files);
    return this.#pushesLeft > 0 || this.#share > 0;
  }

  #isPushDue({ tableBytes, blobBytes, garbageBytes }: Totals, isSpaceLow: boolean): boolean {
    const allBytes = tableBytes + blobBytes;
    const { hiddenShare, deadShare, bytesMin } = isSpaceLow ? limits.scarce : limits.ample;
    const hiddenBytes = Math.min(this.#around.releasedBytes() - this.#pushedBytes, blobBytes - garbageBytes);
    if (hiddenBytes <= 0 || blobBytes < deadShare * allBytes) return false;
    const isMuch = hiddenBytes >= Math.max(bytesMin, hiddenShare * allBytes, deadShare * allBytes - garbageBytes);
    // The estimate misses a few large values among many small ones.
    const intervalMs = Math.max(limits.pushIntervalMsMin, tableBytes / limits.pushBytesPerMs);
    return isMuch || this.#around.nowMs() - this.#pushedMs >= intervalMs;
  }

  async #startPush({ tables }: DataFiles): Promise<void> {
    this.#pushedBytes = this.#around.releasedBytes();
    this.#pushedMs = this.#around.nowMs();
    // Level 0 and the level into which it is compacted may be empty now.
    this.#pushesLeft = new Set(tables.map(({ level }) => level).filter((level) => level > 0)).size + 1;
    await this.#store.pushDown(true);
  }

  async #continuePush({ tables }: DataFiles): Promise<void> {
    const lastLevel = tables.at(-1)?.level ?? 0;
    const hasArrived = tables.every(({ level }) => level === 0 || level === lastLevel);
    this.#pushesLeft = hasArrived ? 0 : this.#pushesLeft - 1;
    if (this.#pushesLeft > 0) await this.#store.pushDown(false);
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
    if (isMerging || hasGarbage(startShare)) this.#relocation = { lastFile: blobs.at(-1)?.number ?? 0, isMerging };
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
