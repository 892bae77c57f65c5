import type { EmptySpans } from '../empty_spans.js';
import type { EncodedPage, EncodedScan } from '../encoded_page.js';
import type { PackOptions, RangeScan } from '../engine.js';
import type { ReplyBody } from '../rocksdb/rocksdb_protocol.js';

/**
 * The accelerator is an optional native addon for the nxtedition binding. It does what the binding cannot:
 *
 * - It reads single keys from a snapshot in native threads (get_threads.h). The binding has no snapshots, and
 *   its concurrent reads need worker threads, which take seconds to start and cost more CPU for each key.
 * - It makes gets cheaper while the disk is fast. The memtables have Bloom filters, which the binding offers
 *   only together with another table format.
 * - It reads a whole page of rows in one call, in the form in which the page is sent. The binding creates two
 *   buffers for each row.
 * - It finds keys without reading their blobs, and fetches the blobs of scans ahead (blob_read_ahead.h).
 * - It writes table files and ingests them (table_files.ts). The rows of a snapshot are then written once, as
 *   they arrive (table_stager.ts). They bypass the WAL, the write buffer and most compactions. It also flushes
 *   the write buffer on request, which frees the space of a removed replica.
 * - It keeps large values in blob files, which compactions do not copy (blob_collector.ts), and keeps
 *   compactions within the free space (compaction_guard.ts).
 * - It computes the checksums of snapshot chunks faster than zlib does (fast_crc32.ts).
 *
 * Its pages have the same bytes as those of the JavaScript code, and the binding reads all its files, so a
 * store can run with it or without it at any start.
 *
 * An instance belongs to one thread. Any thread that has the database can create its own.
 */
export interface Accelerator {
  /** The threads that getMany() has started. They last until the database closes. */
  readonly getThreads: number;
  readonly blobStore: BlobStore;
  /**
   * Reads the keys concurrently, as they are at the time of the call, and starts no more once the values exceed
   * `bytesMax`. `window` is the first size of its ReadWindow. Returns undefined if no thread can start.
   */
  getMany(keys: readonly Buffer[], bytesMax: number, window: number): Promise<(Buffer | null)[]> | undefined;
  /**
   * Reads a page of the live data synchronously. Returns null if the page would cross a run of tombstones,
   * which only RangeReader can skip without blocking the thread.
   */
  encodePage(options: EncodedScan, emptySpans: Pick<EmptySpans, 'firstGap'>): AcceleratedPage | null;
  /**
   * Returns the first keys of a range synchronously, without reading their blobs. Returns null if one step would
   * skip more than `skippedMax` tombstones, for which 0 means no limit.
   */
  listKeys(range: Pick<RangeScan, 'start' | 'end' | 'reverse'>, limit: number, skippedMax: number): Buffer[] | null;
  /** Starts to load the blobs of a page into the page cache. It is only advice, and may be ignored. */
  readBlobsAhead(page: RangeScan): void;
  /** Opens a view of the database as it is now. */
  openView(): PackingView;
  openTable(path: string): TableFile;
  /** Moves a finished table file into the database, atomically and durably. */
  ingest(path: string): Promise<unknown>;
  /** Starts a flush of the write buffer unless it is empty, and does not wait for it. */
  startFlush(): void;
  /** From now on, values of at least `bytesMin` go to blob files. With 0, none do. */
  useBlobFiles(bytesMin: number, compression: boolean): void;
}

/** Controls compactions and the garbage collection of blob files. */
export interface BlobStore {
  listFiles(): Promise<DataFiles>;
  /** Resolves once the write buffer is in level 0. */
  flush(): Promise<unknown>;
  /** Schedules the compaction of each level into the next. */
  pushDown(): Promise<unknown>;
  /**
   * Compacts table files of one level into files of about `fileBytes` in `level`, which is their own unless that
   * is 0. Resolves to false if a compaction of RocksDB has taken one of them.
   */
  rewrite(tables: readonly RankedTable[], level: number, fileBytes: number): Promise<boolean>;
  limitCompactions(limits: CompactionLimits): Promise<unknown>;
  /** Makes RocksDB copy the live values of this share of the files, again and again until the share is 0. */
  relocateOldest(share: number): Promise<unknown>;
}

export interface CompactionLimits {
  /** RocksDB cuts new table files so that their later compactions have about this size at most. */
  readonly bytes: number;
  readonly fileBytes: number;
  /** If true, RocksDB starts no compaction by itself. */
  readonly isPaused: boolean;
}

export interface DataFiles {
  /** Oldest first. */
  readonly blobs: readonly BlobFile[];
  /** By ascending level. Level 0 begins with its newest file, and the others with their first key. */
  readonly tables: readonly RankedTable[];
  readonly levels: number;
  /** The level into which level 0 is compacted. */
  readonly baseLevel: number;
  /** The size of new table files. */
  readonly fileBytes: number;
  /** The size of the write buffers. */
  readonly bufferedBytes: number;
  /** True if RocksDB starts no compaction by itself. */
  readonly isPaused: boolean;
}

export interface BlobFile {
  readonly number: number;
  readonly bytes: number;
  readonly garbageBytes: number;
}

export interface RankedTable {
  readonly number: number;
  readonly level: number;
  readonly bytes: number;
  /** Its rows and point tombstones. */
  readonly rows: number;
  /** The number of the oldest blob file to which it refers, or 0. */
  readonly oldestBlob: number;
  /** True if it contains mostly large values, as after a snapshot, a rebuild or an upgrade. */
  readonly hasLargeValues: boolean;
  /** Numbers that are ordered like its first and last key. */
  readonly firstKey: number;
  readonly lastKey: number;
  readonly isCompacting: boolean;
  /** The files of the next level that its range tombstones delete entirely. It is 0 in level 0. */
  readonly coveredBytes: number;
}

export interface AcceleratedPage extends EncodedPage {
  readonly more: boolean;
  /** The key of the last row, or null if the page is empty. */
  readonly last: Buffer | null;
  /** The time that it took to find the first row. */
  readonly seekMs: number;
}

/** Only one call may be in progress. */
export interface PackingView {
  /** Returns the same as packPage() in rocksdb_protocol.ts. `end` must be a real bound. */
  pack(options: Omit<PackOptions, 'chunkBytes'>): Promise<ReplyBody<'pack'>>;
  close(): void;
}

/** A table file outside the database. Addon documents the methods. Only one call may be in progress. */
export interface TableFile {
  append(prefix: Buffer, runs: readonly Buffer[]): Promise<unknown>;
  finish(): Promise<unknown>;
  /** Leaves the file in place. */
  close(): void;
}
