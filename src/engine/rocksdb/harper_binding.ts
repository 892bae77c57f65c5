import { join } from 'node:path';
import { must } from '../../base/assert.js';
import { hasCode, messageOf } from '../../base/thrown.js';
import { pastEveryKey } from '../keys.js';
import { harperDeleteSliceKeys, harperGetSliceKeys, harperInfoLogBytes } from '../limits.js';
import type { HarperCursor, HarperDatabase, HarperModule, HarperReader, HarperTransaction } from './harper_module.js';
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
 * - Range tombstones. db_clear() deletes key by key in several writes. It is not atomic, which the redo key
 *   covers (batch_applier.ts), and it blocks the storage thread for a time proportional to the keys.
 * - Seeking. A view is a transaction with a snapshot, and each seek opens a new cursor in it.
 * - Keys of more than 4,096 bytes, a bound on the bytes of a multi-get, and exclusion within one process.
 *
 * The package resumes writing after a full disk. The storage thread latches the first failure, so no write is
 * acknowledged after one that failed.
 */
export function harperBinding(harper: HarperModule): RocksdbBinding {
  return {
    db_init: (path) => new Connection(harper, path) as unknown as Database,
    db_open: (db, options, done) => callBack(() => connectionOf(db).open(options), done),
    db_close: (db, done) => callBack(() => connectionOf(db).close(), done),
    db_get_many_sync: (db, keys, options) =>
      translating(() => connectionOf(db).getMany(keys, options?.highWaterMarkBytes ?? Infinity)),
    db_clear: (db, { gte, lt, onTombstone }) => translating(() => connectionOf(db).deleteRange(gte, lt, onTombstone)),
    db_get_property: (db, name) => connectionOf(db).database.getDBProperty(name) ?? '',
    batch_init: () => [] as unknown as RawBatch,
    // Callers reuse their buffers before the batch is written.
    batch_put: (batch, key, value) => void operationsOf(batch).push([Buffer.from(key), Buffer.from(value)]),
    batch_del: (batch, key) => void operationsOf(batch).push([Buffer.from(key), null]),
    batch_clear: (batch) => void (operationsOf(batch).length = 0),
    batch_write: (db, batch, options) =>
      translating(() => connectionOf(db).write(operationsOf(batch), options?.sync === true)),
    iterator_init: (db, options) => translating(() => connectionOf(db).iterate(options)) as unknown as RawIterator,
    iterator_seek: (iterator, target, end) => iteratorOf(iterator).seek(target, end),
    iterator_nextv: (iterator, count, done) =>
      callBack(
        () => iteratorOf(iterator).read(count),
        (error, result = { rows: [], finished: true }) => done(error, result),
      ),
    iterator_nextv_sync: (iterator, count) => translating(() => iteratorOf(iterator).read(count)),
    iterator_close: (iterator) => iteratorOf(iterator).close(),
  };
}

/** A null value deletes the key. */
type Operation = readonly [key: Buffer, value: Buffer | null];

const connectionOf = (db: Database): Connection => db as unknown as Connection;
const operationsOf = (batch: RawBatch): Operation[] => batch as unknown as Operation[];
const iteratorOf = (iterator: RawIterator): RowIterator => iterator as unknown as RowIterator;

/** The longest key that the package's multi-get accepts. */
const multiGetKeyBytesMax = 4_096;
/** RocksDB's default, which the other binding uses too. */
const writeBufferBytesDefault = 64 * 1024 * 1024;
const infoLogLevelWarn = 2;
/** RocksDB's own LOCK does not help within a process: the package shares a database between its openers. */
const lockName = 'OPEN.lock';

class Connection {
  private readonly harper: HarperModule;
  private readonly path: string;
  private opened: { readonly database: HarperDatabase; readonly lock: number } | null = null;

  constructor(harper: HarperModule, path: string) {
    this.harper = harper;
    this.path = path;
  }

  get database(): HarperDatabase {
    return must(this.opened, 'the database is open').database;
  }

  open({ cacheSize, compression, memtableMemoryBudget, parallelism = 2 }: OpenOptions): void {
    const { RocksDatabase } = this.harper;
    const lock = this.harper.tryFileLock(join(this.path, lockName));
    if (lock === 0) throw Object.assign(new Error('the database is already open'), { code: 'LEVEL_LOCKED' });
    try {
      RocksDatabase.config({ blockCacheSize: cacheSize });
      const database = RocksDatabase.open(this.path, {
        encoding: 'binary',
        keyEncoding: 'binary',
        compression: compression ? 'zstd' : 'none',
        // There is one writer. Its locks never wait, whereas optimistic commits search the write buffer.
        pessimistic: true,
        writeBufferSize:
          memtableMemoryBudget === undefined ? writeBufferBytesDefault : Math.ceil(memtableMemoryBudget / 4),
        maxWriteBufferNumber: memtableMemoryBudget === undefined ? 2 : 4,
        // The smallest history of flushed write buffers; 0 would select the largest.
        maxWriteBufferSizeToMaintain: 1,
        parallelismThreads: parallelism,
        infoLogLevel: infoLogLevelWarn,
        maxLogFileSize: harperInfoLogBytes,
      });
      useOwnBuffers(database);
      this.opened = { database, lock };
    } catch (error) {
      this.harper.fileLockRelease(lock);
      throw error;
    }
  }

  close(): void {
    const { database, lock } = must(this.opened, 'the database is open');
    this.opened = null;
    try {
      database.close();
    } finally {
      this.harper.fileLockRelease(lock);
    }
  }

  /** Reads in slices, and returns null for the keys after the slice that exceeded `bytesMax`. */
  getMany(keys: readonly Uint8Array[], bytesMax: number): (Buffer | undefined | null)[] {
    const values: (Buffer | undefined | null)[] = [];
    let bytes = 0;
    while (values.length < keys.length && bytes <= bytesMax) {
      for (const value of this.getSlice(keys.slice(values.length, values.length + harperGetSliceKeys))) {
        values.push(value);
        bytes += value?.length ?? 0;
      }
    }
    while (values.length < keys.length) values.push(null);
    return values;
  }

  write(operations: readonly Operation[], sync: boolean): void {
    if (operations.length > 0) {
      const transaction = new this.harper.Transaction(this.database.store, { disableSnapshot: true });
      try {
        for (const [key, value] of operations) {
          if (value === null) transaction.removeSync(key);
          else transaction.putSync(key, value);
        }
        transaction.commitSync();
      } catch (error) {
        transaction.abort();
        throw error;
      }
    }
    if (sync) this.database.syncWalSync();
  }

  deleteRange(start: Buffer, end: Buffer, onTombstone: (key: Buffer) => void): void {
    // One cursor for all slices: it does not see the deletions, so it never has to skip them.
    const range = { start, end, reverse: false, exclusiveStart: false, inclusiveEnd: false };
    const cursor = this.database.getRange({ ...range, values: false, fillCache: false })[Symbol.iterator]();
    const slice: Operation[] = [];
    try {
      for (let row = cursor.next(); row.done !== true; row = cursor.next()) {
        onTombstone(row.value.key);
        if (slice.push([row.value.key, null]) === harperDeleteSliceKeys) this.write(slice.splice(0), false);
      }
    } finally {
      cursor.return();
    }
    this.write(slice, false);
  }

  iterate(options: IteratorOptions): RowIterator {
    const isView = options.gte === undefined && options.lt === undefined;
    if (!isView) return new RowIterator(this.database, null, options);
    const snapshot = new this.harper.Transaction(this.database.store);
    try {
      return new RowIterator(snapshot, snapshot, options);
    } catch (error) {
      snapshot.abort();
      throw error;
    }
  }

  private getSlice(keys: readonly Uint8Array[]): (Buffer | undefined)[] {
    const { database } = this;
    if (keys.length > 1 && keys.every((key) => key.length <= multiGetKeyBytesMax)) {
      return database.getManyBinarySync(keys);
    }
    // The package's own get() would pass the whole enlarged key buffer as the key.
    return keys.map((key) => database.store.db.getSync(key, this.harper.constants.ALWAYS_CREATE_NEW_BUFFER_FLAG));
  }
}

/**
 * Replaces the package's key buffer, whose 4,096 bytes must hold both bounds of a range. Also makes iterators
 * copy rows into Node.js's buffer pool, which is cheaper than two native allocations per row.
 */
function useOwnBuffers({ store }: HarperDatabase): void {
  const keyBuffer = Buffer.allocUnsafeSlow(2 * (pastEveryKey.length + 1));
  store.keyBuffer = keyBuffer;
  store.db.setDefaultKeyBuffer(keyBuffer);
  store.readKey = (_source, start, end) => copyOf(keyBuffer, start, end);
  store.decodeKey = (key) => key;
  store.decoderCopies = true;
  store.decodeValue = (value) => (value.end === undefined ? value : copyOf(value, 0, value.end));
}

function copyOf(source: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  source.copy(copy, 0, start, end);
  return copy;
}

class RowIterator {
  private readonly reader: HarperReader;
  private readonly snapshot: HarperTransaction | null;
  private options: IteratorOptions;
  /** Null after a seek. The next read opens the cursor, so that it reports any failure. */
  private cursor: HarperCursor | null;

  constructor(reader: HarperReader, snapshot: HarperTransaction | null, options: IteratorOptions) {
    this.reader = reader;
    this.snapshot = snapshot;
    this.options = options;
    // A transaction takes its snapshot at its first read. An empty range does that without reading a row.
    this.cursor = this.openCursor(snapshot === null ? options : { ...options, gte: pastEveryKey });
    if (snapshot !== null) this.closeCursor();
  }

  seek(target: Buffer, end: Buffer): void {
    this.closeCursor();
    this.options = { ...this.options, gte: target, lt: end };
  }

  read(count: number): IteratorRows {
    const cursor = (this.cursor ??= this.openCursor(this.options));
    const rows: (Buffer | undefined)[] = [];
    for (let bytes = 0; rows.length < 2 * count && bytes <= this.options.highWaterMarkBytes;) {
      const row = cursor.next();
      if (row.done === true) return { rows, finished: true };
      const { key, value } = row.value;
      rows.push(key, value);
      bytes += key.length + (value?.length ?? 0);
    }
    return { rows, finished: false };
  }

  close(): void {
    this.closeCursor();
    this.snapshot?.abort();
  }

  private openCursor({ gte, lt, reverse, values }: IteratorOptions): HarperCursor {
    // The package swaps the bounds of a reverse range, and then applies both flags to the lower and the
    // upper bound.
    const [start, end] = reverse ? [lt, gte] : [gte, lt];
    const range = { start, end, reverse, exclusiveStart: false, inclusiveEnd: false };
    return this.reader.getRange({ ...range, values, fillCache: this.snapshot === null })[Symbol.iterator]();
  }

  private closeCursor(): void {
    this.cursor?.return();
    this.cursor = null;
  }
}

/** Gives corruption the code that RocksdbBinding specifies. Not all of the package's errors have a code. */
function translating<T>(call: () => T): T {
  try {
    return call();
  } catch (error) {
    const isCorruption = hasCode(error, 'ERR_CORRUPTION') || /(^|: )Corruption: /.test(messageOf(error));
    if (!isCorruption) throw error;
    throw Object.assign(new Error(messageOf(error), { cause: error }), { code: 'LEVEL_CORRUPTION' });
  }
}

/** The package has only blocking forms of these calls. They run after the requests that are waiting. */
function callBack<T>(call: () => T, done: (error: Error | null, result?: T) => void): void {
  setImmediate(() => {
    let result: T;
    try {
      result = translating(call);
    } catch (error) {
      done(error instanceof Error ? error : new Error(messageOf(error)));
      return;
    }
    done(null, result);
  });
}
