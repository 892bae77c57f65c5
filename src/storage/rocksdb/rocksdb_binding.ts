import type { Accelerator } from '../accelerator/accelerator.js';
import { type CompactionStats, EngineError, type EngineErrorCode } from '../engine.js';
import type { RowRange } from '../keys.js';
import type { BindingSpace } from './binding_space.js';
import type { FileList } from './file_list.js';

/**
 * The interface between the storage thread and RocksDB. Each binding has an adapter that implements it and
 * makes up for what the binding lacks: nxtedition_binding.ts and harper_binding.ts. Calls block the thread
 * unless they return a promise.
 */
export interface RocksdbBinding {
  /** Opens or creates the database in a directory. */
  open(settings: StorageSettings): Promise<Database>;
  /** Lets another thread read an open database. It must detach before the database is closed. */
  attach(handle: DatabaseHandle): DatabaseReader & { detach(): void };
}

/** Identifies an open database to the other threads of the process. */
export type DatabaseHandle = bigint | StorageSettings;

export interface DatabaseReader {
  /** A value is undefined if its key is absent, and null if the values before it exceed `bytesMax`. */
  getMany(keys: readonly Uint8Array[], bytesMax?: number): (Buffer | undefined | null)[];
  openCursor(options: CursorOptions): RowCursor;
}

export interface Database extends DatabaseReader {
  /** Present if the settings asked for it, and the binding supports it. */
  readonly accelerator?: Accelerator | undefined;
  readonly handle: DatabaseHandle;
  /** True if the range has deleted rows that only this thread knows to skip. */
  hidesRows(range: RowRange): boolean;
  newBatch(): DatabaseBatch;
  /**
   * Deletes a range immediately, outside any batch, without a sync. An adapter without range tombstones later
   * writes a tombstone for each key, and reports each to the latest `onTombstone`.
   */
  deleteRange(range: RowRange, onTombstone: (key: Buffer) => void): void;
  /** One read of the view stops once it has more than `stepBytes`. */
  openView(stepBytes: number, avoidsPool?: boolean): ViewCursor;
  /**
   * Prepares to flush the write buffer to a new file in level 0, even if the buffer is empty. Call the result
   * until it returns false; each call takes a few milliseconds. RocksDB finishes the flush in the background.
   */
  prepareFlush(): () => boolean;
  compactionState(): CompactionState;
  /** It is called a few times a second, so it must not read rows. */
  space(): BindingSpace;
  listFiles(): FileList;
  /** Starts to compact the write buffer and the upper levels into the last one. Only `harper` can. */
  compact?(): void;
  /** No cursor or view may be open, and nothing may be used afterwards, or the process can crash. */
  close(): Promise<void>;
}

/** A reusable batch. It copies the buffers that it is given. */
export interface DatabaseBatch {
  put(key: Uint8Array, value: Uint8Array): void;
  delete(key: Uint8Array): void;
  clear(): void;
  /** Writes the batch atomically and clears it. With `sync`, all earlier writes are durable afterwards too. */
  write(sync: boolean): void;
}

export interface CursorOptions extends RowRange {
  readonly reverse: boolean;
  /** False reads only the keys. */
  readonly values: boolean;
  /** One read stops once it has more than this many bytes. */
  readonly stepBytes: number;
}

/** `rows` alternates keys and values. The values are undefined if only keys are read. */
export interface CursorRows {
  readonly rows: readonly (Buffer | undefined)[];
  readonly finished: boolean;
}

/** Reads one range. */
export interface RowCursor {
  read(rowsMax: number): CursorRows;
  close(): void;
}

/** Reads the database forwards, as it was when the view was opened. Only one call may be in progress. */
export interface ViewCursor {
  /** The reads that follow may finish at `end`, or continue beyond it. */
  seek(start: Buffer, end: Buffer): void;
  read(rowsMax: number): Promise<CursorRows>;
  readNow(rowsMax: number): CursorRows;
  close(): void;
}

export interface CompactionState extends CompactionStats {
  /** True while a flush, a compaction or the deletion of a range is running or due. */
  readonly isBusy: boolean;
  /** The point tombstones that have not been flushed. */
  readonly bufferedDeletes: number;
}

/** The settings for opening a database. */
export interface StorageSettings {
  /** The directory, which is created if it does not exist. */
  readonly path: string;
  /** The block cache size in bytes, less than 4 GiB. Default 256 MiB. */
  readonly cacheBytes?: number;
  /** The memtable budget in bytes. It applies only with `compression`. Default 256 MiB. */
  readonly writeBufferBytes?: number | undefined;
  /** Enables zstd below the upper levels. Default false. */
  readonly compression?: boolean;
  /** The size from which values go to blob files, or 0. It needs the accelerator (Engine.allowBlobFiles). */
  readonly blobBytesMin?: number | undefined;
  /** Threads for flushes and compactions. Default 2. */
  readonly backgroundJobs?: number;
  /** Uses the accelerator, which must be available (selectAccelerator). Default false. */
  readonly accelerator?: boolean | undefined;
  /** With the accelerator, no compaction starts until its BlobStore resumes them. Default false. */
  readonly pausesCompactions?: boolean;
  /** The caller will not write. `harper` then starts no compaction, whose failure would make close() fail. */
  readonly isReadOnly?: boolean | undefined;
  /** Syncs and reads views on the storage thread, instead of in libuv's pool. Default false. */
  readonly avoidsPool?: boolean | undefined;
}

const cacheBytesMax = 0xffffffff;
const bufferBytesDefault = 256 * 1024 * 1024;

export function withDefaults(settings: StorageSettings) {
  const { path, compression = false, writeBufferBytes = bufferBytesDefault, backgroundJobs = 2 } = settings;
  const cacheBytes = Math.min(settings.cacheBytes ?? bufferBytesDefault, cacheBytesMax);
  return { path, cacheBytes, writeBufferBytes, compression, backgroundJobs };
}

/** How an adapter reports a database that is in use or corrupt. Any other error counts as an I/O error. */
export class DatabaseError extends Error {
  readonly code: 'locked' | 'corruption';

  constructor(code: 'locked' | 'corruption', message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'DatabaseError';
    this.code = code;
  }
}

/** RocksDB opens a blob file only to read from it, and reports a missing one like a failing disk. */
export function isMissingBlobFile(message: string): boolean {
  return /\d\.blob: No such file or directory/.test(message);
}

export function toErrorCode(error: unknown): EngineErrorCode {
  return error instanceof EngineError || error instanceof DatabaseError ? error.code : 'io';
}
