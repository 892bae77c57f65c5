import { mkdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { constants } from 'node:os';
import { dirname } from 'node:path';
import { assert } from '../../base/assert.js';
import { inRange } from '../../model/encoded_key.js';
import { errorMessage } from '../../base/thrown.js';
import { callAsync } from '../call_async.js';
import { directoryBytes } from '../directory_space.js';
import {
  type Engine,
  type EngineBatch,
  EngineError,
  type EngineErrorCode,
  type RangePage,
  type RangeScan,
  type RangeSize,
  type Row,
} from '../engine.js';
import {
  engineKeyBytesMax,
  getManyBytesMax,
  getManyKeysMax,
  readBacklogMax,
  rowSlabBytes,
  viewSliceBytes,
  writeBacklogBytesMax,
} from '../limits.js';
import { LocalEngine } from '../uncached_engine.js';
import { deleteRangeOp, OpBatch, putOp, visitAll } from '../op_batch.js';
import { firstKey, afterAllKeys, redoKey, rowBounds, type RowRange } from '../keys.js';
import type { RocksdbEngineOptions } from '../rocksdb/rocksdb_engine.js';
import { assertScan, PageRows, limitValues } from '../scan_options.js';

/** Types for the parts of `rocksdb` 5.2.1 that this engine uses. It is an untyped abstract-leveldown. */
type Done<T = void> = (error?: Error | null, result?: T) => void;

interface DevIterator {
  /** Calls back without a key at the end. It must not be called again before it has called back. */
  next(callback: (error: Error | null | undefined, key?: Buffer, value?: Buffer) => void): void;
  seek(target: Buffer): void;
  end(callback: Done): void;
}

type DevOperation =
  | { readonly type: 'put'; readonly key: Buffer; readonly value: Buffer }
  | { readonly type: 'del'; readonly key: Buffer };

interface DevDatabase {
  open(
    options: { createIfMissing: boolean; compression: boolean; cacheSize: number; writeBufferSize: number },
    callback: Done,
  ): void;
  close(callback: Done): void;
  /** Compacts all files that overlap the range, on a background thread. */
  compactRange(start: Buffer, end: Buffer, callback: Done): void;
  batch(operations: readonly DevOperation[], options: { sync: boolean }, callback: Done): void;
  getMany(keys: readonly Buffer[], options: { asBuffer: boolean }, callback: Done<(Buffer | undefined)[]>): void;
  /** Creates an iterator over a snapshot of the database. */
  iterator(options: { reverse: boolean; values: boolean; highWaterMark: number }): DevIterator;
}

type DevModule = (location: string) => DevDatabase;

/** Typed as `string` so that TypeScript does not resolve this optional, untyped package. */
const packageName: string = 'rocksdb';

/**
 * Loads the package's binary so that it prefers its own symbols. Node.js exports templates of std::regex with
 * another layout, and the binary would abort the process if it used those. The package then finds it loaded.
 */
function preloadBinary(name: string): void {
  const { RTLD_LAZY, RTLD_DEEPBIND } = constants.dlopen as { RTLD_LAZY: number; RTLD_DEEPBIND?: number };
  if (RTLD_DEEPBIND === undefined) return;
  const manifest = createRequire(import.meta.url).resolve(`${name}/package.json`);
  const finder = createRequire(manifest)('node-gyp-build') as { path(directory: string): string };
  process.dlopen({ exports: {} }, finder.path(dirname(manifest)), RTLD_LAZY | RTLD_DEEPBIND);
}

/** Loads the package. Throws EngineError `unsupported` if it is missing or has no binary for this system. */
export async function loadDevBinding(name = packageName): Promise<DevModule> {
  try {
    preloadBinary(name);
    const module = (await import(name)) as { default: DevModule };
    return module.default;
  } catch (error) {
    const platform = `${process.platform}-${process.arch}`;
    throw new EngineError(
      'unsupported',
      `the development engine cannot run on this ${platform} system: the optional package "${name}" could not be ` +
        `loaded (${errorMessage(error).split('\n')[0]}); ` +
        'install it, or use the default engine ("kind: rocksdb") where that has a binary',
      { cause: error },
    );
  }
}

/**
 * Opens the development engine, which uses the older `rocksdb` package on systems where no production binding
 * loads. Do not use it for important data: it can acknowledge writes after a full disk or a failed sync, and
 * it opens corrupt files without an error. Rejects with EngineError `unsupported`, `locked`, `corruption` or
 * `io`.
 */
export async function openRocksdbDevEngine(options: RocksdbEngineOptions): Promise<Engine> {
  const open = await loadDevBinding();
  mkdirSync(options.path, { recursive: true });
  const db = open(options.path);
  try {
    const settings = {
      createIfMissing: true,
      compression: options.compression ?? false,
      cacheSize: options.cacheBytes ?? 64 * 1024 * 1024,
      writeBufferSize: options.writeBufferBytes ?? 64 * 1024 * 1024,
    };
    await callAsync((done) => db.open(settings, done));
  } catch (cause) {
    const failure = classifyFailure(cause);
    throw new EngineError(failure.code, `cannot open the engine at ${options.path}: ${failure.message}`, { cause });
  }
  return new RocksdbDevEngine(db, options);
}

/** The package has no error codes, but RocksDB's messages begin with the kind of failure. */
export function classifyFailure(error: unknown): { code: EngineErrorCode; message: string } {
  if (error instanceof EngineError) return error;
  const message = errorMessage(error);
  if (/corruption/i.test(message)) return { code: 'corruption', message };
  if (/^IO error: (while )?lock\b|failed to create lock file/i.test(message)) return { code: 'locked', message };
  return { code: 'io', message };
}

class RocksdbDevEngine extends LocalEngine<DevIterator> implements Engine {
  readonly #db: DevDatabase;
  readonly #options: RocksdbEngineOptions;
  /** The most recent call. All calls run sequentially, in order. */
  #last: Promise<unknown> = Promise.resolve();
  /** True if anything was written since space was last reclaimed. */
  #mayReclaim = true;
  #readBacklog = 0;

  constructor(db: DevDatabase, options: RocksdbEngineOptions) {
    super(rowSlabBytes, false, (error) => options.onFatal(error));
    this.#db = db;
    this.#options = options;
  }

  write(batch: EngineBatch): Promise<void> {
    assert(batch instanceof OpBatch, 'the batch belongs to this engine');
    batch.seal();
    const { bytes } = batch;
    if (this.writeBacklogBytes + bytes > (this.#options.writeBacklogBytesMax ?? writeBacklogBytesMax)) {
      this.latch(new EngineError('stalled', `${this.writeBacklogBytes} bytes of writes are queued`, { fatal: true }));
    }
    if (this.unavailableError() !== null) return this.runInOrder(() => Promise.resolve());
    const payload = Buffer.concat(batch.packed);
    batch.release();
    this.writeBacklogBytes += bytes;
    this.#mayReclaim = true;
    const written = this.#writeOut(() => toDevOperations(this.#db, payload), false);
    return written.finally(() => void (this.writeBacklogBytes -= bytes));
  }

  sync(): Promise<void> {
    // The synced batch needs a dummy operation, because the package skips empty batches.
    return this.#writeOut(() => Promise.resolve([{ type: 'del', key: redoKey }]), true);
  }

  getMany(keys: readonly Buffer[], bytesMax = getManyBytesMax): Promise<(Buffer | null)[]> {
    assert(keys.length <= getManyKeysMax, 'a getMany has at most getManyKeysMax keys');
    const copied = keys.map((key) => Buffer.from(key));
    return this.read(async () => {
      const values = await callAsync<(Buffer | undefined)[]>((done) =>
        this.#db.getMany(copied, { asBuffer: true }, done),
      );
      return limitValues(
        values.map((value) => value ?? null),
        bytesMax,
      );
    });
  }

  approximateSize(start: Buffer, end: Buffer): Promise<RangeSize> {
    assert(start.length <= engineKeyBytesMax && end.length <= engineKeyBytesMax, 'range bounds are engine keys');
    const measure = async (iterator: DevIterator): Promise<RangeSize> => {
      const size = { bytes: 0, keys: 0, complete: true };
      for await (const { key, value } of iterateRows(iterator, { start, end }, false)) {
        size.bytes += key.length + value.length;
        size.keys++;
      }
      return size;
    };
    return this.read(() => withIterator(this.#db, false, measure));
  }

  diskBytes(): Promise<number> {
    return this.read(() => directoryBytes(this.#options.path));
  }

  /** Runs a full compaction. This blocks all other calls, so it runs only when space is scarce. */
  async reclaimSpace(isSpaceLow: boolean): Promise<void> {
    if (!isSpaceLow || !this.#mayReclaim) return;
    this.#mayReclaim = false;
    await this.runInOrder(() => callAsync((done) => this.#db.compactRange(firstKey, afterAllKeys, done)));
  }

  protected async finish(): Promise<void> {
    await this.#last;
    for (const iterator of this.views) await this.endView(iterator);
    const closed = callAsync((done) => this.#db.close(done));
    await (this.failure === null ? closed : closed.catch(() => undefined));
  }

  protected newView(): DevIterator {
    return this.#db.iterator({ reverse: false, values: true, highWaterMark: viewSliceBytes });
  }

  protected override endView(iterator: DevIterator): Promise<void> {
    super.endView(iterator);
    return callAsync((done) => iterator.end(done));
  }

  protected page(view: DevIterator | null, options: RangeScan): Promise<RangePage> {
    assertScan(options);
    const copied = { ...options, start: Buffer.from(options.start), end: Buffer.from(options.end) };
    const read = (iterator: DevIterator): Promise<RangePage> => readPage(iterator, copied);
    return this.read(() => (view === null ? withIterator(this.#db, options.reverse, read) : read(view)));
  }

  protected override read<T>(work: () => T | Promise<T>): Promise<T> {
    if (this.#readBacklog >= (this.#options.readBacklogMax ?? readBacklogMax)) {
      return Promise.reject(new EngineError('busy', `${this.#readBacklog} reads are queued`));
    }
    this.#readBacklog++;
    return this.runInOrder(work).finally(() => this.#readBacklog--);
  }

  protected runInOrder<T>(work: () => T | Promise<T>): Promise<T> {
    const rejection = this.unavailableError();
    if (rejection !== null) return Promise.reject(rejection);
    const done = this.#last.then(async () => {
      if (this.failure !== null) throw this.failure;
      try {
        return await work();
      } catch (error) {
        if (error instanceof EngineError) throw error;
        const { code, message } = classifyFailure(error);
        throw new EngineError(code, message, { cause: error });
      }
    });
    // A failure rejects only its own call and does not block the next one.
    this.#last = done.catch(() => undefined);
    return done;
  }

  /** Writes the operations as one batch. With `sync`, RocksDB's whole WAL is durable afterwards. */
  #writeOut(find: () => Promise<readonly DevOperation[]>, sync: boolean): Promise<void> {
    return this.runInOrder(async () => {
      try {
        const operations = await find();
        await callAsync((done) => this.#db.batch(operations, { sync }, done));
      } catch (cause) {
        const { code, message } = classifyFailure(cause);
        const error = new EngineError(code, `a write to the engine failed: ${message}`, { fatal: true, cause });
        this.latch(error);
        throw error;
      }
    });
  }
}

const emptyBuffer = Buffer.alloc(0);

function nextRow(iterator: DevIterator): Promise<Row | null> {
  return new Promise((resolve, reject) => {
    iterator.next((error, key, value) => {
      if (error instanceof Error) reject(error);
      else resolve(key === undefined ? null : { key, value: value ?? emptyBuffer });
    });
  });
}

/** Runs `work` with a new unbounded iterator and closes it afterwards. */
async function withIterator<T>(
  db: DevDatabase,
  reverse: boolean,
  work: (iterator: DevIterator) => Promise<T>,
  values = true,
): Promise<T> {
  const iterator = db.iterator({ reverse, values, highWaterMark: viewSliceBytes });
  try {
    return await work(iterator);
  } finally {
    await callAsync((done) => iterator.end(done));
  }
}

/** Yields the rows of [start, end) from an unbounded iterator. */
async function* iterateRows(iterator: DevIterator, range: RowRange, reverse: boolean): AsyncIterable<Row> {
  const { start, end } = rowBounds(range.start, range.end);
  if (Buffer.compare(start, end) >= 0) return;
  iterator.seek(reverse ? end : start);
  for (let row = await nextRow(iterator); row !== null; row = await nextRow(iterator)) {
    if (reverse && Buffer.compare(row.key, end) >= 0) continue;
    if (reverse ? Buffer.compare(row.key, start) < 0 : Buffer.compare(row.key, end) >= 0) return;
    yield row;
  }
}

async function readPage(iterator: DevIterator, options: RangeScan): Promise<RangePage> {
  const page = new PageRows(options);
  for await (const { key, value } of iterateRows(iterator, options, options.reverse)) {
    if (page.isFull) return { rows: page.rows, more: true };
    page.add(key, value);
  }
  return { rows: page.rows, more: false };
}

/** Decodes a packed batch. The package has no range tombstones, so ranges become point deletes. */
async function toDevOperations(db: DevDatabase, payload: Buffer): Promise<DevOperation[]> {
  const ops: { kind: number; key: Buffer; value: Buffer }[] = [];
  visitAll([payload], (kind, key, value) => ops.push({ kind, key, value }));
  const operations: DevOperation[] = [];
  for (const { kind, key, value } of ops) {
    if (kind === putOp) operations.push({ type: 'put', key, value });
    else if (kind !== deleteRangeOp) operations.push({ type: 'del', key });
    else {
      // The range also covers earlier operations of the same batch.
      const copied = operations.map((earlier) => earlier.key).filter((earlier) => inRange(earlier, key, value));
      const all = { start: key, end: value, limit: Infinity, maxBytes: Infinity, reverse: false, valueBytesMax: 0 };
      const { rows } = await withIterator(db, false, (iterator) => readPage(iterator, all), false);
      for (const deletedKey of [...rows.map((row) => row.key), ...copied])
        operations.push({ type: 'del', key: deletedKey });
    }
  }
  return operations;
}
