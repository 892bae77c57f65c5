import type { RowRange } from './keys.js';

/**
 * The KV engine interface.
 *
 * ORDER. Calls on one engine take effect in the order in which they are made. A read that is issued after
 * write() was called sees that write, whether or not its promise has settled. So the applying and the reads
 * of a turn need not wait for each other.
 *
 * DURABILITY. write() resolves when the batch is visible and atomic against a process crash; it is NOT yet on
 * disk. sync() resolves when everything written before it was called is on disk. A failed write or sync is
 * fatal: the engine latches the error, every later call rejects with it. After a crash of the machine the
 * data is that of the last sync plus a prefix of the batches after it, each whole or absent, those with
 * deleteRange too.
 *
 * KEYS are 1 to 8192 bytes; those that begin with a zero byte are the engine's own and refused. Bounds of
 * ranges may be any bytes up to that length. All rejections are EngineError.
 */
export interface Engine {
  /** False once the engine has failed or close() was called. */
  readonly usable: boolean;
  /** Hits and misses of the values in the event loop's memory; null: this engine keeps none there. */
  readonly cacheStats: CacheStats | null;
  newBatch(): EngineBatch;
  /**
   * Bytes of batches whose write() has not settled. Callers that write without waiting must slow down when it
   * grows: past writeBacklogBytesMax (limits.ts) the engine fails with a fatal `stalled`.
   */
  readonly writeBacklogBytes: number;
  /** Applies the batch atomically. The batch belongs to the engine from then on; do not touch it again. */
  write(batch: EngineBatch): Promise<void>;
  /**
   * Reads from now on see the batch's operations so far. The caller keeps the batch, may add more and hold it
   * again. It must write() it when `complete` is called: before anything that needs the batch (ORDER), and
   * when it is large enough; at once without a cache. One batch is held at a time.
   */
  hold(batch: EngineBatch, complete: () => void): void;
  /** Makes the caller write the held batch, if there is one. */
  writeHeld(): void;
  /** A durability barrier over all earlier writes. */
  sync(): Promise<void>;
  /**
   * The answer of getMany() if it is all in memory; null: call getMany(). The values are views that last
   * until the next write(), hold() or getMany(), and never across an await. Copy what you keep.
   */
  getNow(keys: readonly Buffer[], bytesMax?: number): (Buffer | null)[] | null;
  /**
   * The values in the order of the keys; null: there is none. They are views into one buffer: copy what you
   * keep for long. Rejects with `tooLarge` past bytesMax (default: getManyBytesMax).
   */
  getMany(keys: readonly Buffer[], bytesMax?: number): Promise<(Buffer | null)[]>;
  /**
   * One page of [start, end), as of one point in time. An empty end is the end of the data. A scan that
   * passes many deleted rows lets later calls go first, and may see their writes.
   */
  scan(options: RangeScan): Promise<RangePage>;
  /**
   * A consistent view of the data as of all writes issued before this call. Must be closed; rejects with
   * `tooManyViews` when openViewsMax are open. Pages of a view may settle after later calls on the engine.
   */
  openView(): Promise<EngineView>;
  /**
   * Loads packed rows (packed_rows.ts) into these ranges. The caller has emptied the ranges, and nobody
   * writes to them until the loader is finished or closed. Rejects with `busy` when openLoadersMax are open.
   */
  openLoader(targets: readonly LoadTarget[]): Promise<EngineLoader>;
  /** The approximate size of [start, end). Cheap: each call counts at most a bounded slice (size_map.ts). */
  approximateSize(start: Buffer, end: Buffer): Promise<RangeSize>;
  diskBytes(): Promise<number>;
  /**
   * Gives the space of deleted rows back to the disk, in the background. Call it now and then. It costs up to
   * one write buffer, and next to nothing when there is nothing to gain. `scarce`: even a small gain counts.
   */
  reclaimSpace(scarce: boolean): Promise<void>;
  close(): Promise<void>;
}

export interface CacheStats {
  /** Values asked for by key that were in memory, and that were not. */
  readonly hits: number;
  readonly misses: number;
  readonly entries: number;
  readonly bytes: number;
}

export interface RangeSize {
  /** Bytes of keys and values, not compressed. */
  readonly bytes: number;
  readonly keys: number;
  /**
   * True: the whole range was counted since the engine was opened. False: the figures are a lower bound that
   * grows with each call. A small range is complete and exact at once.
   */
  readonly complete: boolean;
}

/** Collects writes. Keys and values are copied at once: their buffers may be used again. */
export interface EngineBatch {
  /** Whether a cache keeps the values of the following operations, for likely reads. True at first. */
  keep: boolean;
  readonly count: number;
  /** Bytes of keys and values so far. */
  readonly bytes: number;
  /** `head`, if any, is written before the value. */
  put(key: Buffer, value: Buffer, head?: Buffer): void;
  delete(key: Buffer): void;
  /**
   * Deletes [start, end) at this point of the batch, atomic with the rest; an empty end is the end of the
   * data. Cheap, but a batch with a range of over deleteRangePointsMax keys is written twice
   * (batch_applier.ts): keep bulk writes out of it.
   */
  deleteRange(start: Buffer, end: Buffer): void;
}

export interface RangeScan extends RowRange {
  readonly limit: number;
  /**
   * The page ends early once it holds this many bytes, or cutPageBytesMax bytes of values had to be read for
   * it; at least one row is returned if there is one.
   */
  readonly maxBytes: number;
  readonly reverse: boolean;
  /** So many bytes of each value, from its beginning; 0: only keys. Absent: whole values. */
  readonly valueBytesMax?: number;
}

export interface Row {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface RangePage {
  readonly rows: readonly Row[];
  /** True: there may be more rows. The next page tells, and may be empty. */
  readonly more: boolean;
}

/** A consistent view that stays as it is while the engine goes on. */
export interface EngineView {
  /** Not in reverse. */
  scan(options: Omit<RangeScan, 'reverse'>): Promise<RangePage>;
  /** A page of rows as packed bytes, without a closing count (packed_rows.ts). */
  pack(options: PackOptions): Promise<PackedPage>;
  close(): Promise<void>;
}

export interface PackOptions extends Pick<RangeScan, 'start' | 'end' | 'limit' | 'maxBytes'> {
  /** Goes before each row. */
  readonly tag: number;
  /** How many bytes at the beginning of each key are left out. */
  readonly skip: number;
  readonly chunkBytes: number;
}

export interface PackedPage {
  readonly chunks: readonly Buffer[];
  readonly rows: number;
  /** Where the next page begins; null: this was the last one. */
  readonly next: Buffer | null;
}

/** Where packed rows of one tag go: to the key prefix ‖ row's key, which must be in [start, end). */
export interface LoadTarget extends RowRange {
  readonly tag: number;
  /** At most 9 bytes. */
  readonly prefix: Buffer;
  /** The length that keys of rows must have; default: any. */
  readonly keyBytes?: number | undefined;
}

/**
 * Loads rows into the engine. Each write() is in order with the other calls, and visible when it resolves.
 * The rows are not atomic: before finish() and a sync() a crash may leave any part of them.
 */
export interface EngineLoader {
  /** Takes the next chunk, cut anywhere. Malformed bytes reject with `corruption`, not fatal, and end it. */
  write(chunk: Buffer): Promise<void>;
  /** The number of rows, once all are visible. `corruption`: the closing count is missing or wrong. */
  finish(): Promise<number>;
  /** Gives up. What was written stays. */
  close(): Promise<void>;
}

/**
 * Why an engine call failed.
 *
 *   unsupported  no RocksDB binding loads here, or the data directory belongs to another one
 *   locked       another process has the directory open
 *   corruption   a file is damaged; packed rows are not whole or not of their range
 *   io           the file system said no (full disk, failed sync, missing rights)
 *   closed       the engine or view was closed
 *   busy         too many reads are waiting or loaders are open; try again later
 *   tooManyViews openViewsMax views are open
 *   tooLarge     the values of one getMany exceed what it was to return at most
 *   stalled      writes were issued far faster than the engine takes them (writeBacklogBytesMax); fatal
 *   died         the storage thread ended by itself; fatal
 */
export type EngineErrorCode =
  'unsupported' | 'locked' | 'corruption' | 'io' | 'closed' | 'busy' | 'tooManyViews' | 'tooLarge' | 'stalled' | 'died';

/** True if rows of a read are lost. The engine goes on, but the replica that owns them cannot. */
export function isDamage(error: unknown): boolean {
  return error instanceof EngineError && error.code === 'corruption' && !error.fatal;
}

/** Every rejection of an engine. `fatal`: the engine has latched it and takes no more calls but close(). */
export class EngineError extends Error {
  override readonly name = 'EngineError';
  readonly code: EngineErrorCode;
  readonly fatal: boolean;

  constructor(code: EngineErrorCode, message: string, options: { fatal?: boolean; cause?: unknown } = {}) {
    super(message, options);
    this.code = code;
    this.fatal = options.fatal ?? false;
  }
}
