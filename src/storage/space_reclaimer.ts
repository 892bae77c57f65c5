import { reclaimCooldownCalls, reclaimDeletedBytesMin, reclaimFlushesMax, reclaimObsoleteBytesMin } from './limits.js';
import type { BatchApplier } from './rocksdb/batch_applier.js';
import type { Database } from './rocksdb/rocksdb_binding.js';

type FlushableDatabase = Pick<Database, 'prepareFlush' | 'compactionState'>;
type Deletions = Pick<BatchApplier, 'largeRanges' | 'deletedBytes'>;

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
 * - Otherwise it flushes at a limited rate. It flushes once after a large range delete, which RocksDB
 *   compacts immediately if it frees enough. After many bytes were deleted in any way, it repeats until
 *   level 0 is compacted, because the few tombstones of large values would never fill a write buffer.
 *
 * It also flushes once for obsolete files. If a read still uses the inputs of a compaction when that ends, RocksDB
 * can keep them until its next flush or compaction, for which they may leave no room.
 */
export class SpaceReclaimer {
  readonly #db: FlushableDatabase;
  readonly #applier: Deletions;
  /** Whether the account has room for a flush, and for the compaction that it may start. */
  readonly #mayFlush: (freedBytes: number) => boolean;
  readonly #measureObsolete: () => number;
  /** The obsolete bytes when the last flush began. If they stay, another flush would not delete them either. */
  #seenObsoleteBytes = 0;
  /** The obsolete bytes that the flush in progress deletes. */
  #freedBytes = 0;
  /** Runs the next step of the flush in progress, or is null. */
  #continueFlush: (() => boolean) | null = null;
  /** The flushes that may still be forced so that level 0 is compacted. */
  #flushesLeft = 0;
  /** The value of applier.largeRanges when the last flush began. */
  #seenRanges = 0;
  /** The value of applier.deletedBytes when it last caused flushes. */
  #seenBytes = 0;
  /** The requests that must pass before the next flush while space is not scarce. */
  #cooldownCalls = 0;

  constructor(
    db: FlushableDatabase,
    applier: Deletions,
    mayFlush: (freedBytes: number) => boolean,
    measureObsolete: () => number,
  ) {
    this.#db = db;
    this.#applier = applier;
    this.#mayFlush = mayFlush;
    this.#measureObsolete = measureObsolete;
  }

  /** True if further steps on a full disk will flush. */
  get isFlushDue(): boolean {
    return this.#flushesLeft > 0 && this.#mayFlush(0);
  }

  /** Runs one step of a flush, if one is needed. Returns true if more steps are needed. */
  step(isSpaceLow: boolean): boolean {
    if (this.#continueFlush === null) {
      this.#freedBytes = this.#takeObsolete();
      if (!this.#shouldFlush(isSpaceLow) && this.#freedBytes === 0) return false;
    }
    const step = this.#mayFlush(this.#freedBytes) ? (this.#continueFlush ?? this.#db.prepareFlush()) : null;
    this.#continueFlush = step?.() === true ? step : null;
    // A flush that had to stop has deleted nothing, and is tried again.
    if (step === null && this.#freedBytes > 0) this.#seenObsoleteBytes = 0;
    return this.#continueFlush !== null;
  }

  /** Returns the size of the obsolete files if they need a flush, and otherwise 0. */
  #takeObsolete(): number {
    if (this.#db.compactionState().isBusy) return 0;
    const bytes = this.#measureObsolete();
    const isNew = bytes !== this.#seenObsoleteBytes;
    this.#seenObsoleteBytes = bytes;
    return isNew && bytes >= reclaimObsoleteBytesMin ? bytes : 0;
  }

  #shouldFlush(isSpaceLow: boolean): boolean {
    if (this.#cooldownCalls > 0) this.#cooldownCalls--;
    const { isBusy, bufferedDeletes, level0Files } = this.#db.compactionState();
    // The work in progress may be enough, and another flush could stall writes.
    if (isBusy) return false;
    const { largeRanges, deletedBytes } = this.#applier;
    const hasDeletedMuch = deletedBytes - this.#seenBytes >= reclaimDeletedBytesMin;
    if (hasDeletedMuch) this.#seenBytes = deletedBytes;
    // This count covers range deletes too, because each also writes a point delete (batch_applier.ts).
    if (hasDeletedMuch || (isSpaceLow && bufferedDeletes > 0)) this.#flushesLeft = reclaimFlushesMax;
    if (bufferedDeletes === 0 && level0Files === 0) this.#flushesLeft = 0;
    const isWanted = this.#flushesLeft > 0 || (!isSpaceLow && largeRanges !== this.#seenRanges);
    if (!isWanted || (!isSpaceLow && this.#cooldownCalls > 0)) return false;
    this.#seenRanges = largeRanges;
    this.#cooldownCalls = reclaimCooldownCalls;
    this.#flushesLeft = Math.max(0, this.#flushesLeft - 1);
    return true;
  }
}
