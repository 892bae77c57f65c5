import { join } from 'node:path';
import { assert } from '../../base/assert.js';
import { hasCode, errorMessage, toError } from '../../base/thrown.js';
import type { Row } from '../engine.js';
import { afterAllKeys, fillKey, type RowRange } from '../keys.js';
import { harperDeferredRangesMax, harperDeleteSliceKeys, harperGetSliceKeys, infoLogBytesMax } from '../limits.js';
import { keyAfter } from '../../model/encoded_key.js';
import { type BindingSpace, type CompactionOptions, fileBytesDefault, readBindingSpace } from './binding_space.js';
import { readCompactionState } from './compaction_state.js';
import { DeferredRanges, type RowWrite, type StoredRows, visibleParts } from './deferred_ranges.js';
import { cacheFileList, type FileList } from './file_list.js';
import type {
  HarperCursor,
  HarperDatabase,
  HarperModule,
  HarperRange,
  HarperReader,
  HarperTransaction,
} from './harper_module.js';
import {
  type CompactionState,
  type CursorOptions,
  type CursorRows,
  type Database,
  type DatabaseBatch,
  DatabaseError,
  type RocksdbBinding,
  type RowCursor,
  type StorageSettings,
  type ViewCursor,
  isMissingBlobFile,
  withDefaults,
} from './rocksdb_binding.js';
import { listBlobFiles, removeUnfinishedBlobs } from './unfinished_blobs.js';

/**
 * Implements RocksdbBinding with @harperfast/rocksdb-js. The adapter supplies what that package lacks:
 *
 * - Write batches. A batch is a list of operations that is committed as one transaction.
 * - Range tombstones. deleteRange() hides a range, whose keys are deleted in the background
 *   (deferred_ranges.ts).
 * - Seeking. A view is a transaction with a snapshot, and each read opens a new cursor in it. A cursor that stayed
 *   open would keep the files that compactions replace.
 * - Keys of more than 4,096 bytes, a bound on the bytes of a multi-get, and exclusion within one process.
 *
 * The package makes every compaction copy the values in the oldest quarter of the blob files, and has no option
 * for that. The store therefore reserves the space (binding_space.ts).
 *
 * The package resumes writing after a full disk. The adapter latches the first failure, as the storage thread
 * does, so no write is acknowledged after one that failed.
 */
export function harperBinding(harper: HarperModule): RocksdbBinding {
  return {
    open: (settings) => runLater(() => openDatabase(harper, settings)),
    attach: (handle) => {
      assert(typeof handle === 'object', 'the handle is from this binding');
      const database = connect(harper, handle);
      return {
        getMany: (keys, bytesMax) => getVisible(harper, database, keys, bytesMax, () => false),
        openCursor: (options) => openVisibleRows(database, [], options),
        detach: () => database.close(),
      };
    },
  };
}

/** The longest key that the package's multi-get accepts. */
const multiGetKeyBytesMax = 4_096;
/** The deleted keys between two written ones that a write removes itself: tens of microseconds each time. */
const gapKeys = 32;
const infoLogLevelWarn = 2;
const lowestKey = Buffer.from([0]);
const noBytes = Buffer.alloc(0);
/** RocksDB's own LOCK does not help within a process: the package shares a database between its openers. */
const lockName = 'OPEN.lock';

function openDatabase(harper: HarperModule, settings: StorageSettings): Database {
  const { path, cacheBytes } = withDefaults(settings);
  const lock = harper.tryFileLock(join(path, lockName));
  if (lock === 0) throw new DatabaseError('locked', 'the database is already open');
  let database: HarperDatabase | undefined;
  const release = (): void => {
    try {
      database?.close();
    } finally {
      harper.fileLockRelease(lock);
    }
  };
  try {
    harper.RocksDatabase.config({ blockCacheSize: cacheBytes });
    const blobFiles = listBlobFiles(path);
    const opened = connect(harper, settings);
    database = opened;
    removeUnfinishedBlobs(path, blobFiles, (name) => opened.getDBProperty(name));
    return new Connection(harper, opened, settings, release);
  } catch (error) {
    release();
    throw error;
  }
}

/** Opens the database, or joins the thread that has it open. */
function connect(harper: HarperModule, settings: StorageSettings): HarperDatabase {
  const { path, compression, backgroundJobs } = withDefaults(settings);
  const database = harper.RocksDatabase.open(path, {
    encoding: 'binary',
    keyEncoding: 'binary',
    compression: compression ? 'zstd' : 'none',
    readOnly: settings.isReadOnly === true,
    // There is one writer. Its locks never wait, whereas optimistic commits search the write buffer.
    pessimistic: true,
    writeBufferSize: toCompactionOptions(settings).writeBufferBytes,
    maxWriteBufferNumber: compression ? 4 : 2,
    // Keep as few flushed write buffers in memory as possible. The value 0 would select the maximum.
    maxWriteBufferSizeToMaintain: 1,
    parallelismThreads: backgroundJobs,
    infoLogLevel: infoLogLevelWarn,
    maxLogFileSize: infoLogBytesMax,
  });
  useOwnBuffers(database);
  return database;
}

function toCompactionOptions(settings: StorageSettings): CompactionOptions {
  const { compression, writeBufferBytes: budgetBytes, backgroundJobs } = withDefaults(settings);
  const writeBufferBytes = compression ? Math.ceil(budgetBytes / 4) : fileBytesDefault;
  return { writeBufferBytes, tableBytes: fileBytesDefault, backgroundJobs, collectsBlobs: true };
}

class Connection implements Database {
  readonly handle: StorageSettings;
  readonly listFiles: () => FileList = cacheFileList((name) => this.#database.getDBProperty(name));
  readonly #harper: HarperModule;
  readonly #database: HarperDatabase;
  readonly #release: () => void;
  readonly #deferred: DeferredRanges;
  #nextStep: NodeJS.Immediate | null = null;
  /** The flush in progress. It never rejects. */
  #flush: Promise<void> | null = null;
  #isCompacting = false;
  /** The first failed write, which may have been one in the background. Every later write throws it. */
  #failure: Error | null = null;
  #onTombstone: (key: Buffer) => void = () => undefined;

  constructor(harper: HarperModule, database: HarperDatabase, settings: StorageSettings, release: () => void) {
    this.handle = settings;
    this.#harper = harper;
    this.#database = database;
    this.#release = release;
    const limits = { sliceKeys: harperDeleteSliceKeys, gapKeys, rangesMax: harperDeferredRangesMax };
    this.#deferred = new DeferredRanges(this.#storedRows(database), limits);
    if (settings.isReadOnly !== true) this.#planStep();
  }

  async close(): Promise<void> {
    await this.#flush;
    if (this.#nextStep !== null) clearImmediate(this.#nextStep);
    translateErrors(this.#release);
  }

  compactionState(): CompactionState {
    const state = readCompactionState((name) => this.#database.getDBProperty(name));
    const isWorking = this.#flush !== null || this.#isCompacting || this.#deferred.current.length > 0;
    return { ...state, isBusy: state.isBusy || isWorking };
  }

  space(): BindingSpace {
    const options = toCompactionOptions(this.handle);
    return readBindingSpace((name) => this.#database.getDBProperty(name), this.listFiles(), options);
  }

  /** Closing the database cancels the compaction. */
  compact(): void {
    this.#isCompacting = true;
    void this.#database
      .compact()
      .catch((error: unknown) => void (this.#failure ??= translateError(error)))
      .finally(() => (this.#isCompacting = false));
  }

  prepareFlush(): () => boolean {
    return () => {
      // RocksDB writes no file for an empty buffer.
      this.#write([[fillKey, noBytes]], false);
      this.#flush ??= this.#database
        .flush()
        .catch((error: unknown) => void (this.#failure ??= translateError(error)))
        .finally(() => (this.#flush = null));
      return false;
    };
  }

  getMany(keys: readonly Uint8Array[], bytesMax?: number): (Buffer | undefined | null)[] {
    return getVisible(this.#harper, this.#database, keys, bytesMax, (key) => this.#deferred.covers(key));
  }

  hidesRows(range: RowRange): boolean {
    return this.#deferred.overlaps(range);
  }

  newBatch(): DatabaseBatch {
    let operations: RowWrite[] = [];
    return {
      put: (key, value) => void operations.push([Buffer.from(key), Buffer.from(value)]),
      delete: (key) => void operations.push([Buffer.from(key), null]),
      clear: () => void (operations = []),
      write: (sync) => {
        this.#write(operations, sync);
        operations = [];
      },
    };
  }

  deleteRange(range: RowRange, onTombstone: (key: Buffer) => void): void {
    this.#onTombstone = onTombstone;
    this.#writeOrLatchFailure(() => this.#deferred.add(range));
    this.#planStep();
  }

  openCursor(options: CursorOptions): RowCursor {
    return openVisibleRows(this.#database, this.#deferred.current, options);
  }

  openView(stepBytes: number): ViewCursor {
    const snapshot = translateErrors(() => this.#takeSnapshot());
    const cursor = new VisibleRows(
      snapshot,
      this.#deferred.current,
      { reverse: false, values: true, stepBytes },
      false,
    );
    cursor.seek(lowestKey, afterAllKeys);
    return {
      seek: (start, end) => cursor.seek(start, end),
      readNow: (rowsMax) => translateErrors(() => cursor.readAndSuspend(rowsMax)),
      read: (rowsMax) => runLater(() => cursor.readAndSuspend(rowsMax)),
      close: () => {
        cursor.close();
        snapshot.abort();
      },
    };
  }

  #takeSnapshot(): HarperTransaction {
    const snapshot = new this.#harper.Transaction(this.#database.store);
    try {
      // A transaction takes its snapshot at its first read. This range has no row to read.
      iterate(snapshot, { start: afterAllKeys, end: keyAfter(afterAllKeys) }, forKeys).return();
    } catch (error) {
      snapshot.abort();
      throw error;
    }
    return snapshot;
  }

  #write(operations: readonly RowWrite[], sync: boolean): void {
    this.#writeOrLatchFailure(() => {
      this.#deferred.prepareForWrites(operations);
      this.#commit(this.#database, operations);
      if (sync) this.#database.syncWalSync();
    });
  }

  #writeOrLatchFailure(write: () => void): void {
    try {
      if (this.#failure === null) write();
    } catch (error) {
      this.#failure = translateError(error);
    }
    if (this.#failure !== null) throw this.#failure;
  }

  /** Deletes one slice in each pass of the thread's event loop, so that waiting requests go first. */
  #planStep(): void {
    if (this.#nextStep !== null || this.#failure !== null || this.#deferred.current.length === 0) return;
    this.#nextStep = setImmediate(() => {
      this.#nextStep = null;
      try {
        if (this.#failure === null) this.#deferred.step();
      } catch (error) {
        this.#failure = translateError(error);
      }
      this.#planStep();
    });
  }

  #storedRows(database: HarperDatabase): StoredRows {
    const read = (range: RowRange, limit: number, values: boolean): Row[] => {
      const rows: Row[] = [];
      const cursor = iterate(database, range, { ...forKeys, values });
      try {
        while (rows.length < limit) {
          const row = cursor.next();
          if (row.done === true) break;
          rows.push({ key: row.value.key, value: row.value.value ?? noBytes });
        }
      } finally {
        cursor.return();
      }
      return rows;
    };
    const commit = (writes: readonly RowWrite[]): void => {
      this.#commit(database, writes);
      for (const [key, value] of writes) if (value === null) this.#onTombstone(key);
    };
    return { read, commit };
  }

  #commit({ store }: HarperDatabase, writes: readonly RowWrite[]): void {
    if (writes.length === 0) return;
    const transaction = new this.#harper.Transaction(store, { disableSnapshot: true });
    try {
      for (const [key, value] of writes) {
        if (value === null) transaction.removeSync(key);
        else transaction.putSync(key, value);
      }
      transaction.commitSync();
    } catch (error) {
      try {
        transaction.abort();
      } catch (abortError) {
        // After a failed commit the rollback fails too. Only the first error names the cause, such as a full disk.
        throw new AggregateError([error, abortError], errorMessage(error), { cause: abortError });
      }
      throw error;
    }
  }
}

/** Reads in slices, and returns null for the keys after the slice that exceeded `bytesMax`. */
function getVisible(
  harper: HarperModule,
  database: HarperDatabase,
  keys: readonly Uint8Array[],
  bytesMax: number | undefined,
  isHidden: (key: Uint8Array) => boolean,
): (Buffer | undefined | null)[] {
  const values: (Buffer | undefined | null)[] = [];
  let bytes = 0;
  while (values.length < keys.length && bytes <= (bytesMax ?? Infinity)) {
    const slice = keys.slice(values.length, values.length + harperGetSliceKeys);
    const isDeleted = slice.map(isHidden);
    const stored = translateErrors(() =>
      getSlice(
        harper,
        database,
        slice.filter((_, i) => isDeleted[i] === false),
      ),
    );
    for (const deleted of isDeleted) {
      const value = deleted ? undefined : stored.shift();
      values.push(value);
      bytes += value?.length ?? 0;
    }
  }
  while (values.length < keys.length) values.push(null);
  return values;
}

function getSlice(harper: HarperModule, database: HarperDatabase, keys: readonly Uint8Array[]): (Buffer | undefined)[] {
  if (keys.length > 1 && keys.every((key) => key.length <= multiGetKeyBytesMax)) {
    return database.getManyBinarySync(keys);
  }
  // The package's own get() would pass the whole enlarged key buffer as the key.
  return keys.map((key) => database.store.db.getSync(key, harper.constants.ALWAYS_CREATE_NEW_BUFFER_FLAG));
}

function openVisibleRows(database: HarperDatabase, deferred: readonly RowRange[], options: CursorOptions): RowCursor {
  const cursor = new VisibleRows(database, deferred, options, true);
  cursor.seek(options.start, options.end);
  return cursor;
}

/**
 * Replaces the package's key buffer, whose 4,096 bytes must hold both bounds of a range. Also makes iterators
 * copy rows into Node.js's buffer pool, which is cheaper than two native allocations per row.
 */
function useOwnBuffers({ store }: HarperDatabase): void {
  const keyBuffer = Buffer.allocUnsafeSlow(2 * (afterAllKeys.length + 1));
  store.keyBuffer = keyBuffer;
  store.db.setDefaultKeyBuffer(keyBuffer);
  store.readKey = (_source, start, end) => copyBytes(keyBuffer, start, end);
  store.decodeKey = (key) => key;
  store.decoderCopies = true;
  store.decodeValue = (value) => (value.end === undefined ? value : copyBytes(value, 0, value.end));
}

function copyBytes(source: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  source.copy(copy, 0, start, end);
  return copy;
}

type ReadOptions = Omit<CursorOptions, 'start' | 'end'>;

/** Reads the rows outside the deferred ranges. */
class VisibleRows implements RowCursor {
  readonly #reader: HarperReader;
  readonly #deferred: readonly RowRange[];
  readonly #options: ReadOptions;
  readonly #fillCache: boolean;
  /** The parts of the range that have no cursor yet; the next one is last. */
  #parts: RowRange[] = [];
  /** A read opens the cursor, so that it reports any failure. */
  #cursor: HarperCursor | null = null;
  /** Where the part of the cursor ends. */
  #end: Buffer = noBytes;

  constructor(reader: HarperReader, deferred: readonly RowRange[], options: ReadOptions, fillCache: boolean) {
    this.#reader = reader;
    this.#deferred = deferred;
    this.#options = options;
    this.#fillCache = fillCache;
  }

  seek(start: Buffer, end: Buffer): void {
    this.close();
    this.#parts = visibleParts(this.#deferred, { start, end });
    if (!this.#options.reverse) this.#parts.reverse();
  }

  read(rowsMax: number): CursorRows {
    return translateErrors(() => this.#read(rowsMax));
  }

  /** Reads forwards, and leaves no cursor open. */
  readAndSuspend(rowsMax: number): CursorRows {
    const found = this.read(rowsMax);
    const lastKey = found.rows.at(-2);
    if (this.#cursor === null || lastKey === undefined) return found;
    this.close();
    const start = keyAfter(lastKey);
    if (Buffer.compare(start, this.#end) < 0) this.#parts.push({ start, end: this.#end });
    return found;
  }

  close(): void {
    this.#cursor?.return();
    this.#cursor = null;
  }

  #read(rowsMax: number): CursorRows {
    const { reverse, values, stepBytes } = this.#options;
    const rows: (Buffer | undefined)[] = [];
    for (let bytes = 0; rows.length < 2 * rowsMax && bytes <= stepBytes;) {
      if (this.#cursor === null) {
        const part = this.#parts.pop();
        if (part === undefined) return { rows, finished: true };
        this.#end = part.end;
        this.#cursor = iterate(this.#reader, part, { reverse, values, fillCache: this.#fillCache });
      }
      const row = this.#cursor.next();
      if (row.done === true) {
        this.close();
        continue;
      }
      const { key, value } = row.value;
      rows.push(key, value);
      bytes += key.length + (value?.length ?? 0);
    }
    return { rows, finished: false };
  }
}

type RangeOptions = Pick<HarperRange, 'reverse' | 'values' | 'fillCache'>;
const forKeys: RangeOptions = { reverse: false, values: false, fillCache: false };

function iterate(reader: HarperReader, range: RowRange, options: RangeOptions): HarperCursor {
  // The package swaps the bounds of a reverse range, and then applies the flags to the lower and upper bound.
  const [start, end] = options.reverse ? [range.end, range.start] : [range.start, range.end];
  return reader.getRange({ start, end, exclusiveStart: false, inclusiveEnd: false, ...options })[Symbol.iterator]();
}

function translateErrors<T>(call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw translateError(error);
  }
}

/** Not all of the package's errors have a code. */
function translateError(cause: unknown): Error {
  const message = errorMessage(cause);
  const isCorruption =
    hasCode(cause, 'ERR_CORRUPTION') || /(^|: )Corruption: /.test(message) || isMissingBlobFile(message);
  return isCorruption ? new DatabaseError('corruption', message, { cause }) : toError(cause);
}

/** Runs a blocking call after the requests that are waiting. The package has no other form of the call. */
async function runLater<T>(call: () => T): Promise<T> {
  await new Promise((resolve) => setImmediate(resolve));
  return translateErrors(call);
}
