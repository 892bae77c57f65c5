import { setImmediate as nextIteration } from 'node:timers/promises';
import { fillKey } from '../keys.js';
import { engineKeyBytesMax } from '../limits.js';
import { collectedBlobFilesMin, selectOldestQuarter } from './binding_space.js';
import { type FileList, type ListedTable, sumBytes } from './file_list.js';
import type { Database } from './rocksdb_binding.js';

const mib = 1024 * 1024;
/** Collection starts at this share of dead bytes, and relocation ends at that share of garbage. */
const thresholds = {
  ample: { startShare: 0.25, stopShare: 0.15, bytesMin: 32 * mib },
  scarce: { startShare: 0.05, stopShare: 0.1, bytesMin: 16 * mib },
} as const;
/** The tombstones of the first attempt to push a table down. Each further attempt has four times as many. */
const firstTombstones = 16_384;
/** The most tombstones of one push: some seconds of CPU time, and enough for rows of 200 bytes on average. */
const pushTombstonesMax = 1_500_000;
/** The most flushes of one push, which under continuous writes would never find the upper levels empty. */
const pushFlushesMax = 16;
/** The tombstones of one write: a few milliseconds of the storage thread. */
const sliceTombstones = 1_024;
/** Follows the first key of a table, so that hardly any row lies between the two. */
const separator = Buffer.from('\0\0\0\0push');
/** `harper` puts a value of this size into a blob file. */
const paddingBytes = 2_048;

export type CollectedDatabase = Pick<
  Database,
  'compact' | 'compactionState' | 'newBatch' | 'openCursor' | 'prepareFlush'
> & { listFiles(): FileList };

/** What the collector observes of its storage thread. */
export interface PlainSurroundings {
  /** An estimate of the bytes that are dead, although no compaction has found that yet. */
  hiddenBytes(): number;
  /** Reports that a push has ended which began with this many hidden bytes. */
  onPushed(hiddenBytes: number): void;
  /** Whether the disk has room for a flush, and for the compaction that follows it. */
  hasRoom(): boolean;
  /** Reports the tombstone of a key that had no row. */
  onTombstone(key: Buffer): void;
}

interface Push {
  readonly hiddenBytes: number;
  flushes: number;
  tombstones: number;
}

/**
 * Frees the space of dead values without the accelerator. RocksDB compacts a level only when it is large, so a
 * few small rows in an upper level can hide any number of dead values below them, and it collects blob files only
 * during such compactions. Each step forces one compaction, with the means that the binding has:
 *
 * - `harper` has a manual compaction of the upper levels, which also copies the values that it meets in the
 *   oldest quarter of the blob files. Tombstones of absent keys draw in the tables that refer to those files.
 * - `nxtedition` has none. But RocksDB counts each tombstone as twice the average value, so enough tombstones of
 *   absent keys make a table look large, and RocksDB then compacts it by itself.
 */
export class PlainCollector {
  readonly #db: CollectedDatabase;
  readonly #around: PlainSurroundings;
  #push: Push | null = null;
  #isRelocating = false;
  /** Makes the keys of each slice of tombstones differ from all earlier ones. */
  #slices = 0;
  #paddings = 0;

  constructor(db: CollectedDatabase, around: PlainSurroundings) {
    this.#db = db;
    this.#around = around;
  }

  /** Starts background work. If it returns true, call it again soon. Calls must not overlap. */
  async step(isSpaceLow: boolean): Promise<boolean> {
    // The work in progress may be enough, and another flush could stall writes.
    if (this.#db.compactionState().isBusy) return this.#push !== null || this.#isRelocating || isSpaceLow;
    const files = this.#db.listFiles();
    if (this.#push !== null && this.#hasEnded(this.#push, files)) {
      this.#around.onPushed(this.#push.hiddenBytes);
      this.#push = null;
    }
    this.#plan(files, isSpaceLow);
    if ((this.#push === null && !this.#isRelocating) || !this.#around.hasRoom()) return false;
    if (this.#db.compact !== undefined) await this.#compact(files);
    else if (this.#push !== null) await this.#weighDown(this.#push, files);
    return true;
  }

  #plan({ tables, blobs }: FileList, isSpaceLow: boolean): void {
    const { startShare, stopShare, bytesMin } = isSpaceLow ? thresholds.scarce : thresholds.ample;
    const allBytes = sumBytes(tables) + sumBytes(blobs);
    const isMuch = (bytes: number, share: number): boolean => bytes >= Math.max(bytesMin, share * allBytes);
    // Only `harper` can copy the live values out of a blob file.
    const collected = this.#db.compact === undefined ? [] : blobs;
    const garbageBytes = collected.reduce((total, blob) => total + blob.garbageBytes, 0);
    const hiddenBytes = Math.min(this.#around.hiddenBytes(), allBytes - garbageBytes);
    this.#isRelocating = isMuch(garbageBytes, this.#isRelocating ? stopShare : Math.max(startShare, stopShare));
    const isDue = isMuch(hiddenBytes, startShare / 4) && isMuch(hiddenBytes + garbageBytes, startShare);
    if (isDue) this.#push ??= { hiddenBytes: this.#around.hiddenBytes(), flushes: 0, tombstones: 0 };
  }

  #hasEnded({ flushes, tombstones }: Push, { tables }: FileList): boolean {
    if (flushes === 0) return false;
    if (this.#db.compact !== undefined || flushes >= pushFlushesMax) return true;
    if (tables.some(({ level }) => level === 0)) return false;
    return tombstones >= pushTombstonesMax || findSparsestTable(tables) === undefined;
  }

  async #compact({ tables, blobs }: FileList): Promise<void> {
    if (this.#isRelocating && blobs.length < collectedBlobFilesMin) {
      const batch = this.#db.newBatch();
      const key = Buffer.concat([fillKey, Buffer.from([this.#paddings++ % collectedBlobFilesMin])]);
      batch.put(key, Buffer.alloc(paddingBytes));
      batch.write(false);
      await this.#flush();
      return;
    }
    const lastBlob = this.#isRelocating ? (selectOldestQuarter(blobs, 0).at(-1)?.number ?? 0) : 0;
    for (const table of tables) {
      if (table.oldestBlob !== 0 && table.oldestBlob <= lastBlob) await this.#writeTombstones(table, 1);
    }
    if (this.#push !== null) this.#push.flushes++;
    this.#db.compact?.();
  }

  async #weighDown(push: Push, { tables }: FileList): Promise<void> {
    // Without such a table, the weight makes RocksDB compact level 0 before that has four files.
    const table = findSparsestTable(tables) ?? tables[0];
    const count = Math.min(Math.max(firstTombstones, 3 * push.tombstones), pushTombstonesMax - push.tombstones);
    const isLevel0Waiting = tables.some(({ level }) => level === 0);
    const written = isLevel0Waiting ? 0 : count;
    if (table !== undefined) await this.#writeTombstones(table, written);
    push.tombstones += written;
    push.flushes++;
    await this.#flush();
  }

  async #flush(): Promise<void> {
    for (const continueFlush = this.#db.prepareFlush(); continueFlush();) await nextIteration();
  }

  /** Deletes keys in the range of a table. Each slice first makes sure that they have no rows. */
  async #writeTombstones(table: ListedTable, count: number): Promise<void> {
    const prefix = Buffer.concat([Buffer.from(table.firstKeyHex, 'hex'), separator]);
    const toKey = (slice: number, number: number): Buffer => {
      const key = Buffer.concat([prefix], prefix.length + 6);
      key.writeUInt32BE(slice, prefix.length);
      key.writeUInt16BE(number, prefix.length + 4);
      return key;
    };
    if (toKey(0, 0).length > engineKeyBytesMax) return;
    const batch = this.#db.newBatch();
    for (let left = count; left > 0; left -= sliceTombstones) {
      const [slice, length] = [this.#slices++, Math.min(left, sliceTombstones)];
      if (this.#hasRows(toKey(slice, 0), toKey(slice, length))) return;
      const keys = Array.from({ length }, (_, number) => toKey(slice, number));
      for (const key of keys) batch.delete(key);
      batch.write(false);
      for (const key of keys) this.#around.onTombstone(key);
      await nextIteration();
    }
  }

  #hasRows(start: Buffer, end: Buffer): boolean {
    const cursor = this.#db.openCursor({ start, end, reverse: false, values: false, stepBytes: engineKeyBytesMax });
    try {
      return cursor.read(1).rows.length > 0;
    } finally {
      cursor.close();
    }
  }
}

/** Returns the table between level 0 and the last level that covers the most bytes for its own size. */
function findSparsestTable(tables: readonly ListedTable[]): ListedTable | undefined {
  const lastLevel = tables.at(-1)?.level ?? 0;
  const lowest = tables.filter(({ level }) => level === lastLevel);
  const rate = ({ firstKeyHex, lastKeyHex, bytes }: ListedTable): number =>
    sumBytes(lowest.filter((other) => other.firstKeyHex <= lastKeyHex && other.lastKeyHex >= firstKeyHex)) / bytes;
  return tables
    .filter(({ level }) => level > 0 && level < lastLevel)
    .map((table) => ({ table, ratio: rate(table) }))
    .filter(({ ratio }) => ratio > 0)
    .sort((a, b) => b.ratio - a.ratio)[0]?.table;
}
