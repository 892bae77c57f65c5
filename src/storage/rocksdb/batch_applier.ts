import { assert } from '../../base/assert.js';
import { inRange } from '../../model/encoded_key.js';
import { toErrorCode, type Database, type DatabaseBatch } from './rocksdb_binding.js';
import type { EmptySpans } from '../empty_spans.js';
import { deleteRangePointBytesMax, deleteRangePointsMax, mergedBatchBytesMax } from '../limits.js';
import { deleteRangeOp, putOp, visitAll, visitNewest } from '../op_batch.js';
import { redoKey, rowBounds } from '../keys.js';
import { RangeReader } from './rocksdb_reader.js';
import type { StorageClock } from './storage_clock.js';
import type { SizeMap } from '../size_map.js';

/**
 * Writes batches to RocksDB through one reused native batch.
 *
 * Batches without range deletes are merged until flush(). A batch with deleteRange is written separately,
 * because neither binding can put a range tombstone into a batch:
 *
 * - If every range has few keys and few bytes, those keys are read and deleted individually in the same
 *   native batch, which is one atomic write.
 * - Otherwise the batch is written with a redo record, in three steps:
 *
 *       1. The whole batch is stored as the value of the redo key, in one atomic write.
 *       2. Its operations run in order as several writes, with one Database.deleteRange() per range.
 *       3. The last write deletes the redo key.
 *
 * After a crash between steps 1 and 3, redo() repeats steps 2 and 3 when the database is opened. This is safe
 * because the operations are idempotent. Intermediate states are never visible, because the same thread
 * serves reads and opens views, either before step 1 or after step 3, and discards what reader threads may
 * have seen in between. A crash before step 1 is durable leaves the old state.
 *
 * RocksDB recovers a prefix of its WAL, so the steps need no sync between them.
 */
export class BatchApplier {
  readonly #db: Database;
  readonly #sizes: SizeMap;
  readonly #emptySpans: EmptySpans;
  readonly #reader: RangeReader;
  readonly #batch: DatabaseBatch;
  /** The number of batches that needed a redo record since the engine was opened. */
  largeRanges = 0;
  #batchBytes = 0;

  constructor(db: Database, sizes: SizeMap, emptySpans: EmptySpans, clock: StorageClock) {
    this.#db = db;
    this.#sizes = sizes;
    this.#emptySpans = emptySpans;
    this.#reader = new RangeReader(db, emptySpans, clock.nowMs);
    this.#batch = db.newBatch();
  }

  /** True while operations are waiting for flush(). Keys are never empty, so each one adds to `batchBytes`. */
  get dirty(): boolean {
    return this.#batchBytes > 0;
  }

  /** An estimate of the bytes of all rows that were deleted since the engine was opened. */
  get deletedBytes(): number {
    return this.#sizes.deletedBytes;
  }

  /** True once the merged batch is large enough to be flushed. */
  get full(): boolean {
    return this.#batchBytes >= mergedBatchBytesMax;
  }

  /** Merges a batch without range deletes into the next flush(). */
  merge(parts: readonly Buffer[]): void {
    visitNewest(parts, this.#mergePoint);
  }

  /** Adds one row to the next flush(). */
  readonly put = (key: Buffer, value: Buffer): void => this.#mergePoint(putOp, key, value);

  /** Writes the merged operations atomically. With `sync`, RocksDB's whole WAL is durable afterwards. */
  flush(sync: boolean): void {
    this.#batch.write(sync);
    this.#batchBytes = 0;
  }

  /** Writes one batch that has range deletes. Any merged operations must be flushed first. */
  writeWithRanges(parts: readonly Buffer[]): void {
    assert(!this.dirty, 'a batch with range deletes is applied alone');
    const deletedBefore = this.#sizes.deletedBytes;
    visitAll(parts, this.#noteSize);
    // Listing a range that is known to be large would only block the thread, with a read for each blob.
    const isLarge = this.#sizes.deletedBytes - deletedBefore > 2 * deleteRangePointBytesMax;
    if (!isLarge && this.#addAsPoints(parts)) {
      this.flush(false);
    } else {
      this.#batch.clear();
      this.#add(redoKey, Buffer.concat(parts));
      this.flush(false);
      this.#runRanges(parts);
      this.largeRanges++;
    }
    visitAll(parts, this.#noteSpan);
  }

  /** Completes a batch that a crash interrupted. Call it once, before any other method. */
  redo(): void {
    const [row] = this.#db.getMany([redoKey]);
    if (row === undefined) return;
    assert(row !== null, 'one value is always read');
    this.#runRanges([row]);
  }

  #runRanges(parts: readonly Buffer[]): void {
    // Later scans must skip point tombstones in steps, even after writes have divided the range.
    const onTombstone = (key: Buffer): void => this.#emptySpans.noteDelete(key);
    visitAll(parts, (kind, key, value) => {
      if (kind !== deleteRangeOp) {
        this.#visitPoint(kind, key, value);
        return;
      }
      if (this.dirty) this.flush(false);
      const { start, end } = rowBounds(key, value);
      if (Buffer.compare(start, end) < 0) this.#db.deleteRange({ start, end }, onTombstone);
    });
    this.#delete(redoKey);
    this.flush(false);
  }

  /**
   * Adds the batch with its ranges expanded to point deletes. Returns false if there are too many keys, in
   * which case the native batch is left partly filled.
   */
  #addAsPoints(parts: readonly Buffer[]): boolean {
    const earlier: Buffer[] = [];
    let fits = true;
    visitAll(parts, (kind, key, value) => {
      if (!fits) return;
      if (kind !== deleteRangeOp) {
        this.#visitPoint(kind, key, value);
        earlier.push(key);
        return;
      }
      const { start, end } = rowBounds(key, value);
      const keys = this.#listKeys(start, end);
      fits = keys !== null && earlier.length <= deleteRangePointsMax;
      if (keys === null || !fits) return;
      for (const found of keys) this.#delete(found);
      // The range also covers earlier operations of the same batch.
      for (const own of earlier) if (inRange(own, start, end)) this.#delete(own);
    });
    return fits;
  }

  /**
   * Returns the keys in [start, end). Returns null if the range has too many keys or bytes, if some rows are
   * corrupt, or if skipping tombstones takes too long. A range tombstone handles all of these cases.
   */
  #listKeys(start: Buffer, end: Buffer): Buffer[] | null {
    const limits = { limit: deleteRangePointsMax, maxBytes: deleteRangePointBytesMax };
    try {
      const { rows, next } = this.#reader.read({ start, end, ...limits, reverse: false });
      return next === null ? rows.map(({ key }) => key) : null;
    } catch (error) {
      if (toErrorCode(error) !== 'corruption') throw error;
      return null;
    }
  }

  readonly #mergePoint = (kind: number, key: Buffer, value: Buffer): void => {
    this.#visitPoint(kind, key, value);
    this.#noteSize(kind, key, value);
    this.#noteSpan(kind, key, value);
  };

  readonly #noteSize = (kind: number, key: Buffer, value: Buffer): void => {
    if (kind === putOp) this.#sizes.notePut(key, value);
    else if (kind === deleteRangeOp) this.#sizes.noteRange(key, value);
    else this.#sizes.noteDelete(key);
  };

  readonly #noteSpan = (kind: number, key: Buffer, value: Buffer): void => {
    if (kind === putOp) {
      this.#emptySpans.notePut(key);
    } else if (kind === deleteRangeOp) {
      const { start, end } = rowBounds(key, value);
      this.#emptySpans.noteRange(start, end);
    } else {
      this.#emptySpans.noteDelete(key);
    }
  };

  readonly #visitPoint = (kind: number, key: Buffer, value: Buffer): void => {
    if (kind === putOp) this.#add(key, value);
    else this.#delete(key);
  };

  #add(key: Buffer, value: Buffer): void {
    this.#batch.put(key, value);
    this.#batchBytes += key.length + value.length;
  }

  #delete(key: Buffer): void {
    this.#batch.delete(key);
    this.#batchBytes += key.length;
  }
}
