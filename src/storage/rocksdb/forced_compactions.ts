import { setImmediate as nextIteration } from 'node:timers/promises';
import { fillKey, firstKey } from '../keys.js';
import { engineKeyBytesMax } from '../limits.js';
import { collectedBlobFilesMin, selectOldestQuarter } from './binding_space.js';
import { type FileList, type ListedTable, sumBytes } from './file_list.js';
import type { Database } from './rocksdb_binding.js';

/** The tombstones of the first attempt to push a table down. An attempt without effect triples them. */
const firstTombstones = 16_384;
/** The most tombstones of one push: some seconds of CPU time, and enough for rows of 200 bytes on average. */
const pushTombstonesMax = 3_000_000;
/** The most flushes of one push, which under continuous writes would never find the upper levels empty. */
const pushFlushesMax = 32;
/** The tombstones of one write: a few milliseconds of the storage thread. */
const sliceTombstones = 1_024;
/** Is appended to the key of a row, so that hardly any other row lies between the two keys. */
const separator = Buffer.from('\0\0\0\0push');
/** `harper` puts a value of this size into a blob file. */
const paddingBytes = 2_048;

/** The progress of a push, which joins the upper levels with the last one. */
export interface PushProgress {
  flushes: number;
  tombstones: number;
  /** The latest tombstones, and the size of the last level before them. */
  attempt?: { readonly count: number; readonly lowestBytes: number };
}

type CompactedDatabase = Pick<Database, 'compact' | 'newBatch' | 'openCursor' | 'prepareFlush'>;

/**
 * Forces compactions with the means that a binding has without the accelerator. Each call starts one, and the
 * next call must wait until RocksDB is idle.
 *
 * - `harper` has a manual compaction of the upper levels, which also copies the values that it meets in the
 *   oldest quarter of the blob files. Tombstones of absent keys draw in the tables that refer to those files.
 * - `nxtedition` has none. But RocksDB counts each tombstone as twice the average value, so enough tombstones of
 *   absent keys make a table look large, and RocksDB then compacts it by itself.
 */
export class ForcedCompactions {
  readonly #db: CompactedDatabase;
  readonly #onTombstone: (key: Buffer) => void;
  /** Makes the keys of each slice of tombstones differ from all earlier ones. */
  #slices = 0;
  #paddings = 0;

  constructor(db: CompactedDatabase, onTombstone: (key: Buffer) => void) {
    this.#db = db;
    this.#onTombstone = onTombstone;
  }

  get canRelocate(): boolean {
    return this.#db.compact !== undefined;
  }

  hasEnded({ flushes, tombstones }: PushProgress, { tables }: FileList): boolean {
    if (flushes === 0) return false;
    if (this.#db.compact !== undefined || flushes >= pushFlushesMax) return true;
    if (tables.some(({ level }) => level === 0)) return false;
    return tombstones >= pushTombstonesMax || findSparsestOverlap(tables) === undefined;
  }

  async continuePush(push: PushProgress, { tables }: FileList): Promise<void> {
    push.flushes++;
    if (this.#db.compact !== undefined) {
      this.#db.compact();
      return;
    }
    // RocksDB compacts level 0 when it is heavy enough, and otherwise at four files.
    const keyHex = findSparsestOverlap(tables);
    if (keyHex !== undefined) {
      const lowestBytes = sumBytes(selectLastLevel(tables));
      const { count, lowestBytes: bytesBefore } = push.attempt ?? { count: firstTombstones, lowestBytes: NaN };
      const wanted = lowestBytes === bytesBefore ? 3 * count : count;
      push.attempt = { count: Math.min(wanted, pushTombstonesMax - push.tombstones), lowestBytes };
      push.tombstones += push.attempt.count;
      await this.#writeTombstones(keyHex, push.attempt.count);
    }
    await this.#flush();
  }

  /** Copies the live values of the oldest blob files. */
  async relocate({ tables, blobs }: FileList): Promise<void> {
    if (blobs.length < collectedBlobFilesMin) {
      const batch = this.#db.newBatch();
      const key = Buffer.concat([fillKey, Buffer.from([this.#paddings++ % collectedBlobFilesMin])]);
      batch.put(key, Buffer.alloc(paddingBytes));
      batch.write(false);
      await this.#flush();
      return;
    }
    const lastBlob = selectOldestQuarter(blobs, 0).at(-1)?.number ?? 0;
    for (const table of tables) {
      if (table.oldestBlob !== 0 && table.oldestBlob <= lastBlob) await this.#writeTombstones(table.firstKeyHex, 1);
    }
    this.#db.compact?.();
  }

  async #flush(): Promise<void> {
    for (const continueFlush = this.#db.prepareFlush(); continueFlush();) await nextIteration();
  }

  /** Deletes keys that directly follow a key. Each slice first makes sure that they have no rows. */
  async #writeTombstones(afterKeyHex: string, count: number): Promise<void> {
    const prefix = Buffer.concat([Buffer.from(afterKeyHex, 'hex'), separator]);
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
      if (prefix.compare(firstKey) >= 0) for (const key of keys) this.#onTombstone(key);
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

/**
 * Finds the table between level 0 and the last level that covers the most bytes for its own size. Returns a key
 * in the range of that table and of one in the last level, because RocksDB drops a tombstone outside the latter.
 */
function findSparsestOverlap(tables: readonly ListedTable[]): string | undefined {
  const lowest = selectLastLevel(tables);
  let best: { readonly ratio: number; readonly keyHex?: string } = { ratio: 0 };
  for (const { level, firstKeyHex, lastKeyHex, bytes } of tables) {
    if (level === 0 || level === lowest[0]?.level) continue;
    const covered = lowest.filter((other) => other.firstKeyHex < lastKeyHex && other.lastKeyHex > firstKeyHex);
    const coveredHex = covered[0]?.firstKeyHex ?? '';
    const ratio = sumBytes(covered) / bytes;
    if (ratio > best.ratio) best = { ratio, keyHex: coveredHex > firstKeyHex ? coveredHex : firstKeyHex };
  }
  return best.keyHex;
}

function selectLastLevel(tables: readonly ListedTable[]): ListedTable[] {
  return tables.filter(({ level }) => level === tables.at(-1)?.level);
}
