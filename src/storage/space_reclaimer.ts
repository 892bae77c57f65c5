import { reclaimCooldownCalls, reclaimFlushesMax, reclaimHeadroomBytes } from './limits.js';
import type { BatchApplier } from './rocksdb/batch_applier.js';
import type { Database } from './rocksdb/rocksdb_binding.js';

type FlushableDatabase = Pick<Database, 'prepareFlush' | 'compactionState'>;

/**
 * Reclaims the disk space of deleted rows.
 *
 * A tombstone frees the data that it covers only when RocksDB compacts the two together. RocksDB does that
 * automatically once a table file covers enough data below it, but tombstones reach a file only when the
 * write buffer (memtable) fills. That may never happen, because a store with a full disk accepts only
 * deletes. This class therefore forces flushes, and leaves the choice of files to compact to RocksDB.
 *
 * - When space is scarce, it flushes after any delete, and repeats until level 0 is compacted. RocksDB
 *   compacts level 0 at four files at the latest.
 * - Otherwise it flushes only after large range deletes, and at a limited rate. RocksDB compacts large
 *   deletions immediately, and the rest together with later files.
 */
export class SpaceReclaimer {
  readonly #db: FlushableDatabase;
  readonly #applier: Pick<BatchApplier, 'largeRanges'>;
  readonly #freeBytes: () => number;
  /** Runs the next step of the flush in progress, or is null. */
  #continueFlush: (() => boolean) | null = null;
  /** The flushes that may still be forced so that level 0 is compacted. */
  #flushesLeft = 0;
  /** The value of applier.largeRanges when the last flush for large ranges began. */
  #seenRanges = 0;
  /** The requests that must pass before the next flush for large ranges. */
  #cooldownCalls = 0;

  constructor(db: FlushableDatabase, applier: Pick<BatchApplier, 'largeRanges'>, freeBytes: () => number) {
    this.#db = db;
    this.#applier = applier;
    this.#freeBytes = freeBytes;
  }

  /** Runs one step of a flush, if one is needed. Returns true if more steps are needed. */
  step(isSpaceLow: boolean): boolean {
    if (this.#continueFlush === null && !this.#shouldFlush(isSpaceLow)) return false;
    const step = this.#freeBytes() < reclaimHeadroomBytes ? null : (this.#continueFlush ?? this.#db.prepareFlush());
    this.#continueFlush = step?.() === true ? step : null;
    return this.#continueFlush !== null;
  }

  #shouldFlush(isSpaceLow: boolean): boolean {
    if (this.#cooldownCalls > 0) this.#cooldownCalls--;
    const { isBusy, bufferedDeletes, level0Files } = this.#db.compactionState();
    // The work in progress may be enough, and another flush could stall writes.
    if (isBusy) return false;
    const { largeRanges } = this.#applier;
    if (!isSpaceLow) {
      if (largeRanges === this.#seenRanges || this.#cooldownCalls > 0) return false;
      this.#seenRanges = largeRanges;
      this.#cooldownCalls = reclaimCooldownCalls;
      return true;
    }
    // This count covers range deletes too, because each also writes a point delete (batch_applier.ts).
    if (bufferedDeletes > 0) this.#flushesLeft = reclaimFlushesMax;
    else if (level0Files === 0) this.#flushesLeft = 0;
    if (this.#flushesLeft === 0) return false;
    this.#flushesLeft--;
    return true;
  }
}
