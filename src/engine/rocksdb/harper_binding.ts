import { join } from 'node:path';
import { must } from '../../base/assert.js';
import { hasCode, errorMessage, toError } from '../../base/thrown.js';
import type { Row } from '../engine.js';
import { afterAllKeys, type RowRange } from '../keys.js';
import { harperDeferredRangesMax, harperDeleteSliceKeys, harperGetSliceKeys, harperInfoLogBytes } from '../limits.js';
import { keyAfter } from '../../base/encoded_key.js';
import { DeferredRanges, type RowWrite, type StoredRows, visibleParts } from './deferred_ranges.js';
import type {
  HarperCursor,
  HarperDatabase,
  HarperModule,
  HarperRange,
  HarperReader,
  HarperTransaction,
} from './harper_module.js';
import type {
  Database,
  IteratorOptions,
  IteratorRows,
  OpenOptions,
  RawBatch,
  RawIterator,
  RocksdbBinding,
} from './rocksdb_binding.js';

/**
 * Implements RocksdbBinding with @harperfast/rocksdb-js. The adapter supplies what that package lacks:
 *
 * - Write batches. A batch is a list of operations that is committed as one transaction.
 * - Range tombstones. db_clear() hides a range, whose keys are deleted in the background
 *   (deferred_ranges.ts).
 * - Seeking. A view is a transaction with a snapshot, and each seek opens a new cursor in it.
 * - Keys of more than 4,096 bytes, a bound on the bytes of a multi-get, and exclusion within one process.
 *
 * The package resumes writing after a full disk. The adapter latches the first failure, as the storage thread
 * does, so no write is acknowledged after one that failed.
 */
export function harperBinding(harper: HarperModule): RocksdbBinding {
  return {
    db_init: (path) => new Connection(harper, path) as unknown as Database,
    db_open: (db, options, done) => callBack(() => asConnection(db).open(options), done),
    db_close: (db, done) => callBack(() => asConnection(db).close(), done),
    db_get_many_sync: (db, keys, options) =>
      translateErrors(() => asConnection(db).getMany(keys, options?.highWaterMarkBytes ?? Infinity)),
    db_clear: (db, { gte, lt, onTombstone }) =>
      translateErrors(() => asConnection(db).deleteRange({ start: gte, end: lt }, onTombstone)),
    db_get_property: (db, name) => asConnection(db).property(name),
    batch_init: () => [] as unknown as RawBatch,
    // Callers reuse their buffers before the batch is written.
    batch_put: (batch, key, value) => void asOperations(batch).push([Buffer.from(key), Buffer.from(value)]),
    batch_del: (batch, key) => void asOperations(batch).push([Buffer.from(key), null]),
    batch_clear: (batch) => void (asOperations(batch).length = 0),
    batch_write: (db, batch, options) =>
      translateErrors(() => asConnection(db).write(asOperations(batch), options?.sync === true)),
    iterator_init: (db, options) => translateErrors(() => asConnection(db).iterate(options)) as unknown as RawIterator,
    iterator_seek: (iterator, target, end) => asIterator(iterator).seek(target, end),
    iterator_nextv: (iterator, count, done) =>
      callBack(
        () => asIterator(iterator).read(count),
        (error, result = { rows: [], finished: true }) => done(error, result),
      ),
    iterator_nextv_sync: (iterator, count) => translateErrors(() => asIterator(iterator).read(count)),
    iterator_close: (iterator) => asIterator(iterator).close(),
  };
}

const asConnection = (db: Database): Connection => db as unknown as Connection;
const asOperations = (batch: RawBatch): RowWrite[] => batch as unknown as RowWrite[];
const asIterator = (iterator: RawIterator): RowIterator => iterator as unknown as RowIterator;

/** The longest key that the package's multi-get accepts. */
const multiGetKeyBytesMax = 4_096;
/** RocksDB's default, which the other binding uses too. */
const writeBufferBytesDefault = 64 * 1024 * 1024;
const infoLogLevelWarn = 2;
const lowestKey = Buffer.from([0]);
const noBytes = Buffer.alloc(0);
/** RocksDB's own LOCK does not help within a process: the package shares a database between its openers. */
const lockName = 'OPEN.lock';

class Connection {
  readonly #harper: HarperModule;
  readonly #path: string;
  #opened: {
    readonly database: HarperDatabase;
    readonly deferred: DeferredRanges;
    readonly lock: number;
  } | null = null;
  #nextStep: NodeJS.Immediate | null = null;
  /** The first failed write, which may have been one in the background. Every later write throws it. */
  #failure: Error | null = null;
  #onTombstone: (key: Buffer) => void = () => undefined;

  constructor(harper: HarperModule, path: string) {
    this.#harper = harper;
    this.#path = path;
  }

  get #database(): HarperDatabase {
    return must(this.#opened, 'the database is open').database;
  }

  get #deferred(): DeferredRanges {
    return must(this.#opened, 'the database is open').deferred;
  }

  open({ cacheSize, compression, memtableMemoryBudget, parallelism = 2 }: OpenOptions): void {
    const { RocksDatabase } = this.#harper;
    const lock = this.#harper.tryFileLock(join(this.#path, lockName));
    if (lock === 0) throw Object.assign(new Error('the database is already open'), { code: 'LEVEL_LOCKED' });
    let database: HarperDatabase | undefined;
    try {
      RocksDatabase.config({ blockCacheSize: cacheSize });
      database = RocksDatabase.open(this.#path, {
        encoding: 'binary',
        keyEncoding: 'binary',
        compression: compression ? 'zstd' : 'none',
        // There is one writer. Its locks never wait, whereas optimistic commits search the write buffer.
        pessimistic: true,
        writeBufferSize:
          memtableMemoryBudget === undefined ? writeBufferBytesDefault : Math.ceil(memtableMemoryBudget / 4),
        maxWriteBufferNumber: memtableMemoryBudget === undefined ? 2 : 4,
        // Keep as few flushed write buffers in memory as possible. The value 0 would select the maximum.
        maxWriteBufferSizeToMaintain: 1,
        parallelismThreads: parallelism,
        infoLogLevel: infoLogLevelWarn,
        maxLogFileSize: harperInfoLogBytes,
      });
      useOwnBuffers(database);
      const limits = { sliceKeys: harperDeleteSliceKeys, rangesMax: harperDeferredRangesMax };
      this.#opened = { database, deferred: new DeferredRanges(this.#storedRows(database), limits), lock };
    } catch (error) {
      this.#release(database, lock);
      throw error;
    }
    this.#planStep();
  }

  close(): void {
    const { database, lock } = must(this.#opened, 'the database is open');
    this.#opened = null;
    if (this.#nextStep !== null) clearImmediate(this.#nextStep);
    this.#release(database, lock);
  }

  property(name: string): string {
    // SpaceReclaimer then waits until the tombstones that it must flush have been written.
    if (name === 'rocksdb.compaction-pending' && this.#deferred.current.length > 0) return '1';
    return this.#database.getDBProperty(name) ?? '';
  }

  /** Reads in slices, and returns null for the keys after the slice that exceeded `bytesMax`. */
  getMany(keys: readonly Uint8Array[], bytesMax: number): (Buffer | undefined | null)[] {
    const values: (Buffer | undefined | null)[] = [];
    let bytes = 0;
    while (values.length < keys.length && bytes <= bytesMax) {
      const slice = keys.slice(values.length, values.length + harperGetSliceKeys);
      const isDeleted = slice.map((key) => this.#deferred.covers(key));
      const stored = this.#getSlice(slice.filter((_, i) => isDeleted[i] === false));
      for (const deleted of isDeleted) {
        const value = deleted ? undefined : stored.shift();
        values.push(value);
        bytes += value?.length ?? 0;
      }
    }
    while (values.length < keys.length) values.push(null);
    return values;
  }

  write(operations: readonly RowWrite[], sync: boolean): void {
    this.#writeOrLatchFailure(() => {
      this.#deferred.prepareForWrites(operations);
      this.#commit(this.#database, operations);
      if (sync) this.#database.syncWalSync();
    });
  }

  deleteRange(range: RowRange, onTombstone: (key: Buffer) => void): void {
    this.#onTombstone = onTombstone;
    this.#writeOrLatchFailure(() => this.#deferred.add(range));
    this.#planStep();
  }

  iterate(options: IteratorOptions): RowIterator {
    const database = this.#database;
    const deferred = this.#deferred;
    const isView = options.gte === undefined && options.lt === undefined;
    if (!isView) return new RowIterator(database, null, deferred.current, options);
    const snapshot = new this.#harper.Transaction(database.store);
    try {
      // A transaction takes its snapshot at its first read. This range has no row to read.
      openCursor(snapshot, { start: afterAllKeys, end: keyAfter(afterAllKeys) }, forKeys).return();
    } catch (error) {
      snapshot.abort();
      throw error;
    }
    return new RowIterator(snapshot, snapshot, deferred.current, options);
  }

  #release(database: HarperDatabase | undefined, lock: number): void {
    try {
      database?.close();
    } finally {
      this.#harper.fileLockRelease(lock);
    }
  }

  #writeOrLatchFailure(write: () => void): void {
    try {
      if (this.#failure === null) write();
    } catch (error) {
      this.#failure = toError(error);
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
        this.#failure = toError(error);
      }
      this.#planStep();
    });
  }

  #storedRows(database: HarperDatabase): StoredRows {
    const read = (range: RowRange, limit: number, values: boolean): Row[] => {
      const rows: Row[] = [];
      const cursor = openCursor(database, range, { ...forKeys, values });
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
      transaction.abort();
      throw error;
    }
  }

  #getSlice(keys: readonly Uint8Array[]): (Buffer | undefined)[] {
    const database = this.#database;
    if (keys.length > 1 && keys.every((key) => key.length <= multiGetKeyBytesMax)) {
      return database.getManyBinarySync(keys);
    }
    // The package's own get() would pass the whole enlarged key buffer as the key.
    return keys.map((key) => database.store.db.getSync(key, this.#harper.constants.ALWAYS_CREATE_NEW_BUFFER_FLAG));
  }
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

class RowIterator {
  readonly #reader: HarperReader;
  readonly #snapshot: HarperTransaction | null;
  readonly #deferred: readonly RowRange[];
  readonly #options: IteratorOptions;
  /** The parts of the range that have no cursor yet; the next one is last. */
  #parts: RowRange[] = [];
  /** A read opens the cursor, so that it reports any failure. */
  #cursor: HarperCursor | null = null;

  constructor(
    reader: HarperReader,
    snapshot: HarperTransaction | null,
    deferred: readonly RowRange[],
    options: IteratorOptions,
  ) {
    this.#reader = reader;
    this.#snapshot = snapshot;
    this.#deferred = deferred;
    this.#options = options;
    this.seek(options.gte ?? lowestKey, options.lt ?? afterAllKeys);
  }

  seek(start: Buffer, end: Buffer): void {
    this.#closeCursor();
    this.#parts = visibleParts(this.#deferred, { start, end });
    if (!this.#options.reverse) this.#parts.reverse();
  }

  read(count: number): IteratorRows {
    const { reverse, values, highWaterMarkBytes } = this.#options;
    const rows: (Buffer | undefined)[] = [];
    for (let bytes = 0; rows.length < 2 * count && bytes <= highWaterMarkBytes;) {
      if (this.#cursor === null) {
        const part = this.#parts.pop();
        if (part === undefined) return { rows, finished: true };
        this.#cursor = openCursor(this.#reader, part, { reverse, values, fillCache: this.#snapshot === null });
      }
      const row = this.#cursor.next();
      if (row.done === true) {
        this.#closeCursor();
        continue;
      }
      const { key, value } = row.value;
      rows.push(key, value);
      bytes += key.length + (value?.length ?? 0);
    }
    return { rows, finished: false };
  }

  close(): void {
    this.#closeCursor();
    this.#snapshot?.abort();
  }

  #closeCursor(): void {
    this.#cursor?.return();
    this.#cursor = null;
  }
}

type CursorOptions = Pick<HarperRange, 'reverse' | 'values' | 'fillCache'>;
const forKeys: CursorOptions = { reverse: false, values: false, fillCache: false };

function openCursor(reader: HarperReader, range: RowRange, options: CursorOptions): HarperCursor {
  // The package swaps the bounds of a reverse range, and then applies the flags to the lower and upper bound.
  const [start, end] = options.reverse ? [range.end, range.start] : [range.start, range.end];
  return reader.getRange({ start, end, exclusiveStart: false, inclusiveEnd: false, ...options })[Symbol.iterator]();
}

/** Gives corruption the code that RocksdbBinding specifies. Not all of the package's errors have a code. */
function translateErrors<T>(call: () => T): T {
  try {
    return call();
  } catch (error) {
    const isCorruption = hasCode(error, 'ERR_CORRUPTION') || /(^|: )Corruption: /.test(errorMessage(error));
    if (!isCorruption) throw error;
    throw Object.assign(new Error(errorMessage(error), { cause: error }), { code: 'LEVEL_CORRUPTION' });
  }
}

/** The package has only blocking forms of these calls. They run after the requests that are waiting. */
function callBack<T>(call: () => T, done: (error: Error | null, result?: T) => void): void {
  setImmediate(() => {
    let result: T;
    try {
      result = translateErrors(call);
    } catch (error) {
      done(toError(error));
      return;
    }
    done(null, result);
  });
}
