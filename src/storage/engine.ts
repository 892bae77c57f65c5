import type { RowRange } from './keys.js';
import type { EngineSpace } from './space/account.js';

/**
 * The interface of a key-value storage engine.
 *
 * Ordering: calls on one engine take effect in the order in which they are made. A read issued after write()
 * sees that write even if its promise has not settled, so a turn's applies and reads need not wait for each
 * other. Reads may settle in any order, but only a scan can see a later write.
 *
 * Durability: write() resolves when the batch is visible and atomic with respect to a process crash, but
 * before it is on disk. sync() resolves when all earlier writes are on disk. A failed write or sync is fatal:
 * the engine latches the error and rejects every later call with it. After a machine crash, the data consists
 * of the last sync plus a prefix of the later batches. Each batch is atomic, even with deleteRange.
 *
 * Keys are 1 to 8192 bytes long. Keys that start with a zero byte are reserved for the engine. Range bounds
 * may be any bytes up to that length. All rejections are EngineErrors.
 *
 * Two faster paths are separate from this interface, and work with every engine: the value cache (cacheOf in
 * cached_engine.ts), and pages that are encoded for a client (scanEncoded in encoded_page.ts).
 */
export interface Engine {
  /** False once the engine has failed or close() was called. */
  readonly usable: boolean;
  /** For monitoring only. No result of another call depends on these figures. */
  readonly stats: EngineStats;
  newBatch(): EngineBatch;
  /**
   * The bytes of batches whose write() has not settled. Callers that do not await their writes must apply
   * backpressure as it grows. Above writeBacklogBytesMax (limits.ts), the engine fails with the fatal error
   * `stalled`.
   */
  readonly writeBacklogBytes: number;
  /** Applies the batch atomically. The engine takes ownership of the batch; do not use it again. */
  write(batch: EngineBatch): Promise<void>;
  /** A durability barrier over all earlier writes. */
  sync(): Promise<void>;
  /**
   * Returns one value per key, in the order given, with null for absent keys. They are views into one
   * buffer, so copy any that you keep for long. The result ends early, after the value with which it
   * exceeds `bytesMax` (default getManyBytesMax), so that the caller can continue without reading it again.
   */
  getMany(keys: readonly Buffer[], bytesMax?: number): Promise<(Buffer | null)[]>;
  /**
   * Returns one consistent page of [start, end). An empty `end` means unbounded. A scan that waits for
   * the disk or skips many tombstones lets later calls run first, and may see their writes (`isLate`).
   */
  scan(options: RangeScan): Promise<RangePage>;
  /**
   * Opens a consistent snapshot that includes all writes issued before this call. The caller must close it.
   * Rejects with `tooManyViews` if openViewsMax are open. A view's reads may settle after later engine calls.
   */
  openView(): Promise<EngineView>;
  /**
   * Opens a bulk loader for packed rows (packed_rows.ts). The target ranges must be empty, and must not be
   * written to until the loader is finished or closed. Rejects with `busy` if openLoadersMax are open.
   */
  openLoader(targets: readonly LoadTarget[]): Promise<EngineLoader>;
  /**
   * Opens a writer of table files, whose paths begin with `pathPrefix`. The caller must remove them. It counts
   * as an open loader, and rejects with `unsupported` unless the engine is accelerated.
   */
  openStager(sorted: LoadTarget, pathPrefix: string): Promise<EngineStager>;
  /**
   * Adds the rows of a stager's files to the empty range of its target, like a loader. The files remain. It
   * does not need the accelerator. Rejects with a non-fatal `corruption` error if reopened files are missing
   * or corrupt.
   */
  loadTables(range: RowRange, staged: StagedTables): Promise<void>;
  /**
   * Estimates the size of [start, end). Each call scans only a bounded slice (size_map.ts). With `thorough`,
   * it scans after smaller changes, so that repeated calls follow the size closely.
   */
  approximateSize(start: Buffer, end: Buffer, thorough?: boolean): Promise<RangeSize>;
  diskBytes(): Promise<number>;
  /** Lets the engine keep large values in blob files until it closes. Only reclaimSpace() collects them. */
  allowBlobFiles(): Promise<void>;
  /**
   * Reclaims the disk space of deleted and replaced rows in the background, and resolves once nothing more can be
   * freed. Call it periodically, even if an earlier call is still running. It is nearly free if there is nothing
   * to reclaim. With `isSpaceLow`, it also reclaims small amounts.
   */
  reclaimSpace(isSpaceLow: boolean): Promise<void>;
  close(): Promise<void>;
}

export interface CompactionStats {
  /** RocksDB's estimate of the bytes that compactions must rewrite until no level exceeds its target. */
  readonly debtBytes: number;
  /** A read may have to search every file in level 0. */
  readonly level0Files: number;
}

/** The state of compaction and the space are as of the last diskBytes(). */
export interface EngineStats extends CompactionStats {
  readonly space: EngineSpace;
  /** True if the engine uses the native accelerator (accelerator/accelerator.ts). */
  readonly isAccelerated: boolean;
  /** The threads that read while the disk is slow, as of the latest reply. */
  readonly readerThreads: number;
}

export interface RangeSize {
  /** The uncompressed bytes of keys and values. */
  readonly bytes: number;
  readonly keys: number;
  /**
   * True if the figures cover the whole range. Otherwise they are a lower bound that grows with each call. A
   * small range is complete on the first call. A thorough estimate does not rely on sizes from before the
   * engine was opened.
   */
  readonly complete: boolean;
  /** Marks a thorough estimate in which some part is still a guess. Further calls count those parts. */
  readonly isRough?: true;
  /**
   * A position that divides `bytes` into about equal parts, which need not be the key of a row. It is present
   * only for large ranges, and only if the engine knows one without a scan.
   */
  readonly middle?: Buffer;
}

/** An atomic write batch. Keys and values are copied immediately, so their buffers may be reused. */
export interface EngineBatch {
  /** Whether the value cache should keep the values of subsequent operations. Initially true. */
  keep: boolean;
  readonly count: number;
  /** Bytes of keys and values so far. */
  readonly bytes: number;
  /** Stores `value`, prefixed with `head` if given. */
  put(key: Buffer, value: Buffer, head?: Buffer): void;
  delete(key: Buffer): void;
  /**
   * Deletes [start, end) at this position in the batch, atomically with the other operations. An empty `end`
   * means unbounded. It is cheap, but a batch with a range of many keys or bytes is written twice
   * (batch_applier.ts), so keep bulk writes out of such a batch.
   */
  deleteRange(start: Buffer, end: Buffer): void;
}

export interface RangeScan extends RowRange {
  readonly limit: number;
  /**
   * The page ends once it holds this many bytes, or once cutPageBytesMax bytes of truncated values were read
   * for it. At least one row is returned if the range has any.
   */
  readonly maxBytes: number;
  readonly reverse: boolean;
  /** Truncates each value to this many bytes. 0 returns only keys. By default, values are not truncated. */
  readonly valueBytesMax?: number;
  /** Makes later calls wait for the disk reads of this scan, so that only tombstones can make it late. */
  readonly inOrder?: boolean;
}

export interface Row {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface RangePage {
  readonly rows: readonly Row[];
  /** True if there may be more rows. The next page may still be empty. */
  readonly more: boolean;
  /** Present if the page may include writes that were issued after the scan. */
  readonly isLate?: true;
}

/** A consistent snapshot of the engine, unaffected by later writes. */
export interface EngineView {
  /** Like Engine.getMany(). */
  getMany(keys: readonly Buffer[], bytesMax: number): Promise<(Buffer | null)[]>;
  /** Scans forwards only. */
  scan(options: Omit<RangeScan, 'reverse'>): Promise<RangePage>;
  /** Returns a page of rows in packed form, without the closing count (packed_rows.ts). */
  pack(options: PackOptions): Promise<PackedPage>;
  close(): Promise<void>;
}

export interface PackOptions extends Pick<RangeScan, 'start' | 'end' | 'limit' | 'maxBytes'> {
  /** The tag written before each row. */
  readonly tag: number;
  /** The length of the key prefix to omit, at most 9 bytes. */
  readonly skip: number;
  readonly chunkBytes: number;
}

export interface PackedPage {
  readonly chunks: readonly Buffer[];
  readonly rows: number;
  /** Where the next page starts, or null if this is the last page. */
  readonly next: Buffer | null;
}

/** The destination of packed rows with one tag. Each key gets `prefix` and must then be in [start, end). */
export interface LoadTarget extends RowRange {
  readonly tag: number;
  /** At most 9 bytes. */
  readonly prefix: Buffer;
  /** The required length of the rows' keys. By default, any length is accepted. */
  readonly keyBytes?: number | undefined;
  /**
   * True if the keys ascend and have any length. The engine may then reject rows that are out of order, and
   * may ingest them as files, so that they become visible as late as finish(). At most one target is sorted.
   */
  readonly isSorted?: boolean | undefined;
}

/**
 * Bulk-loads rows into the engine. Except for the rows of a sorted target, each write() is ordered with the
 * engine's other calls and is visible when it resolves. Loading is not atomic: until finish() and a sync(), a
 * crash may leave any part of the rows.
 */
export interface EngineLoader {
  /**
   * Loads the next chunk, which may end mid-row. Malformed data rejects with a non-fatal `corruption` error
   * and closes the loader. The caller may reuse the chunk as soon as the call returns.
   */
  write(chunk: Buffer): Promise<void>;
  /**
   * Resolves with the row count once all rows are visible. Rejects with `corruption` if the closing count is
   * missing or wrong.
   */
  finish(): Promise<number>;
  /** Aborts the load. Rows that were already written remain, and none appears once it has resolved. */
  close(): Promise<void>;
}

/**
 * Writes the packed rows of a sorted target to table files, which the engine can later adopt without writing
 * the rows again. It changes nothing in the engine, so none of its errors is fatal. An error closes it.
 */
export interface EngineStager {
  /**
   * Takes the next chunk, as EngineLoader.write() does. Resolves with the packed rows of all other targets
   * that end in this chunk.
   */
  write(chunk: Buffer): Promise<Buffer>;
  /**
   * Resolves once the content of all files is on disk, though not their names. `end` is the closing count of
   * the rows that write() has returned.
   */
  finish(): Promise<{ readonly end: Buffer; readonly list: Buffer }>;
  /** Once it has resolved, no further file appears. */
  close(): Promise<void>;
}

export interface StagedTables {
  readonly pathPrefix: string;
  /** The description of the files that EngineStager.finish() returned. */
  readonly list: Buffer;
  /** True if another process staged them. Their rows are then verified and copied. */
  readonly isReopened: boolean;
}

/**
 * Why an engine call failed.
 *
 *   unsupported   no RocksDB binding loads here, the data directory belongs to another binding, or a call
 *                 needs the accelerator
 *   locked        another process has the directory open
 *   corruption    a file is corrupt, or packed rows are malformed or out of range
 *   io            a file system error (full disk, failed sync, missing permissions)
 *   closed        the engine, view or loader is closed
 *   busy          too many reads are queued or loaders are open; retry later
 *   tooManyViews  openViewsMax views are open
 *   stalled       the write backlog exceeded writeBacklogBytesMax (fatal)
 *   died          the storage thread exited unexpectedly (fatal)
 */
export type EngineErrorCode =
  'unsupported' | 'locked' | 'corruption' | 'io' | 'closed' | 'busy' | 'tooManyViews' | 'stalled' | 'died';

/** Returns true if a read hit corrupt rows. The engine keeps running, but the replica that owns them cannot. */
export function isCorruptionError(error: unknown): boolean {
  return error instanceof EngineError && error.code === 'corruption' && !error.fatal;
}

/** The error type of all engine calls. After a `fatal` error, the engine accepts only close(). */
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
