import type { BatchApplier } from './rocksdb/batch_applier.js';
import { reclaimFillBytes, reclaimPushesMax, reclaimCooldownCalls, reclaimHeadroomBytes } from './limits.js';
import { fillKey } from './keys.js';
import type { Database, RawBatch, RocksdbBinding } from './rocksdb/rocksdb_binding.js';

type FillBinding = Pick<RocksdbBinding, 'batch_init' | 'batch_put' | 'batch_write' | 'batch_clear' | 'db_get_property'>;

/**
 * Reclaims the disk space of deleted rows.
 *
 * A tombstone frees the data that it covers only when RocksDB compacts the two together. RocksDB does that
 * automatically once a table file covers enough data below it, but tombstones reach a file only when the
 * write buffer (memtable) fills. That may never happen, because a store with a full disk accepts only
 * deletes. The binding cannot trigger a flush or a compaction, so this class forces a flush by filling the
 * buffer with versions of one row, of which the flush keeps only the last.
 *
 * - When space is scarce, it flushes after any delete, and repeats until level 0 is compacted. RocksDB
 *   compacts level 0 at four files at the latest.
 * - Otherwise it flushes only after large range deletes, and at a limited rate. RocksDB compacts large
 *   deletions immediately, and the rest together with later files.
 */
export class SpaceReclaimer {
  readonly #binding: FillBinding;
  readonly #db: Database;
  readonly #applier: Pick<BatchApplier, 'largeRanges'>;
  readonly #freeBytes: () => number;
  readonly #raw: RawBatch;
  readonly #filling = Buffer.alloc(reclaimFillBytes / fillRows);
  /** The size of the write buffer after the last fill step, or null if no fill is in progress. */
  #buffered: number | null = null;
  #pushesLeft = 0;
  /**
   * The value of applier.largeRanges at the last fill. `cooldownCalls` is the cooldown until the next one.
   */
  #seenRanges = 0;
  #cooldownCalls = 0;

  constructor(binding: FillBinding, db: Database, applier: Pick<BatchApplier, 'largeRanges'>, freeBytes: () => number) {
    this.#binding = binding;
    this.#db = db;
    this.#applier = applier;
    this.#freeBytes = freeBytes;
    this.#raw = binding.batch_init();
  }

  /** Runs one fill step of a few milliseconds, if needed. Returns true if more steps are needed. */
  step(isSpaceLow: boolean): boolean {
    if (this.#buffered === null && !this.#shouldReclaim(isSpaceLow)) return false;
    if (this.#freeBytes() < reclaimHeadroomBytes) {
      this.#buffered = null;
      return false;
    }
    const before = this.#buffered ?? this.#property('cur-size-active-mem-table');
    for (let row = 0; row < fillRows; row++) {
      this.#binding.batch_put(this.#raw, fillKey, this.#filling, null);
      this.#binding.batch_write(this.#db, this.#raw, null);
      this.#binding.batch_clear(this.#raw);
    }
    const after = this.#property('cur-size-active-mem-table');
    // If the buffer shrank, RocksDB has switched to a new one and is flushing the old one.
    this.#buffered = after < before ? null : after;
    return this.#buffered !== null;
  }

  #shouldReclaim(isSpaceLow: boolean): boolean {
    if (this.#cooldownCalls > 0) this.#cooldownCalls--;
    // A flush or compaction is in progress. It may be enough, and another full buffer would stall writes.
    if (busyProperties.some((name) => this.#property(name) > 0)) return false;
    const { largeRanges } = this.#applier;
    if (!isSpaceLow) {
      if (largeRanges === this.#seenRanges || this.#cooldownCalls > 0) return false;
      this.#seenRanges = largeRanges;
      this.#cooldownCalls = reclaimCooldownCalls;
      return true;
    }
    // This count covers range deletes too, because each also writes a point delete (batch_applier.ts).
    const deletes = this.#property('num-deletes-active-mem-table') + this.#property('num-deletes-imm-mem-tables');
    if (deletes > 0) this.#pushesLeft = reclaimPushesMax;
    else if (this.#property('num-files-at-level0') === 0) this.#pushesLeft = 0;
    if (this.#pushesLeft === 0) return false;
    this.#pushesLeft--;
    return true;
  }

  #property(name: string): number {
    return Number(this.#binding.db_get_property(this.#db, `rocksdb.${name}`));
  }
}

const fillRows = 16;
const busyProperties = [
  'mem-table-flush-pending',
  'num-running-flushes',
  'compaction-pending',
  'num-running-compactions',
];
