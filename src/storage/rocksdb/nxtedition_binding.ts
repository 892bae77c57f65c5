import { existsSync } from 'node:fs';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { assert, must } from '../../base/assert.js';
import { type Addon, loadAddon } from '../accelerator/addon.js';
import { NativeAccelerator } from '../accelerator/native_accelerator.js';
import { callAsync } from '../call_async.js';
import { directoryBytes } from '../directory_space.js';
import { EngineError } from '../engine.js';
import type { RowRange } from '../keys.js';
import { infoLogCheckMs, tableBytesPerCacheByteMax } from '../limits.js';
import { inSharedPool } from '../pool_share.js';
import { type BindingSpace, type CompactionOptions, fileBytesDefault, readBindingSpace } from './binding_space.js';
import { readCompactionState } from './compaction_state.js';
import { cacheFileList, type FileList } from './file_list.js';
import { trimInfoLogs } from './info_log.js';
import { rethrow, translateErrors } from './nxtedition_errors.js';
import { flushByFilling, flushDirectly } from './nxtedition_flush.js';
import type { NativeBatch, NativeDatabase, NativeIterator, NxteditionModule } from './nxtedition_module.js';
import {
  type CompactionState,
  type CursorOptions,
  type CursorRows,
  type Database,
  type DatabaseBatch,
  type RocksdbBinding,
  type RowCursor,
  type ViewCursor,
  withDefaults,
} from './rocksdb_binding.js';
import { readFileClockMs } from './storage_clock.js';

/**
 * Implements RocksdbBinding with @nxtedition/rocksdb. The adapter supplies what that package lacks:
 *
 * - Snapshots. A view is a long-lived iterator without bounds.
 * - A flush (nxtedition_flush.ts).
 * - A limit on RocksDB's log (info_log.ts).
 */
export function nxteditionBinding(native: NxteditionModule): RocksdbBinding {
  return {
    open: async (settings) => {
      const { path, compression, cacheBytes, writeBufferBytes, backgroundJobs } = withDefaults(settings);
      const db = native.db_init(path);
      // The package allows six memtables of a quarter of its budget each.
      const memtableMemoryBudget = Math.ceil((writeBufferBytes * 4) / 6);
      const options = {
        createIfMissing: true,
        compression,
        walCompression: false,
        cacheSize: cacheBytes,
        cacheIndexAndFilterBlocks: !existsSync(path) || directoryBytes(path) <= cacheBytes * tableBytesPerCacheByteMax,
        parallelism: backgroundJobs,
        infoLogLevel: 'warn' as const,
        ...(compression ? ({ compaction: 'level', memtableMemoryBudget } as const) : {}),
      };
      const trimLogs = (): void => trimInfoLogs(path, readFileClockMs());
      const addon = settings.accelerator === true ? requireAddon() : undefined;
      const { pausesCompactions = false } = settings;
      const release = pausesCompactions ? addon?.holdCompactions(backgroundJobs) : undefined;
      // An attempt that fails starts a new log too.
      const accelerator = await callAsync((done) => native.db_open(db, options, done))
        .catch(rethrow)
        .finally(trimLogs)
        .then(() => addon && new NativeAccelerator(addon, db, pausesCompactions))
        .finally(release);
      const fileSizes = compression
        ? { writeBufferBytes: memtableMemoryBudget / 4, tableBytes: memtableMemoryBudget / 8 }
        : { writeBufferBytes: fileBytesDefault, tableBytes: fileBytesDefault };
      const opener = {
        logTimer: setInterval(trimLogs, infoLogCheckMs).unref(),
        compaction: { backgroundJobs, collectsBlobs: false, ...fileSizes },
      };
      return new NxteditionDatabase(native, db, opener, accelerator);
    },
    attach: (handle) => {
      assert(typeof handle === 'bigint', 'the handle is from this binding');
      const db = new NxteditionDatabase(native, native.db_init(handle), undefined);
      return { getMany: db.getMany.bind(db), openCursor: db.openCursor.bind(db), detach: () => undefined };
    },
  };
}

function requireAddon(): Addon {
  const addon = loadAddon();
  if (typeof addon === 'string') throw new EngineError('unsupported', `cannot use the accelerator: ${addon}`);
  return addon;
}

/** What only the thread that opened the database has. */
interface Opener {
  readonly logTimer: NodeJS.Timeout;
  readonly compaction: CompactionOptions;
}

class NxteditionDatabase implements Database {
  readonly accelerator: NativeAccelerator | undefined;
  readonly listFiles: () => FileList = cacheFileList((name) => this.#native.db_get_property(this.#db, name));
  readonly #native: NxteditionModule;
  readonly #db: NativeDatabase;
  readonly #opener: Opener | undefined;

  constructor(
    native: NxteditionModule,
    db: NativeDatabase,
    opener: Opener | undefined,
    accelerator?: NativeAccelerator,
  ) {
    this.#opener = opener;
    this.#native = native;
    this.#db = db;
    this.accelerator = accelerator;
  }

  get handle(): bigint {
    return this.#native.db_get_handle(this.#db);
  }

  hidesRows(): boolean {
    return false;
  }

  getMany(keys: readonly Uint8Array[], bytesMax?: number): (Buffer | undefined | null)[] {
    const options = bytesMax === undefined ? null : { highWaterMarkBytes: bytesMax };
    return translateErrors(() => this.#native.db_get_many_sync(this.#db, keys, options));
  }

  newBatch(): DatabaseBatch {
    return new NxteditionBatch(this.#native, this.#db);
  }

  deleteRange({ start, end }: RowRange): void {
    translateErrors(() => this.#native.db_clear(this.#db, { gte: start, lt: end }));
  }

  openCursor({ start, end, reverse, values, stepBytes }: CursorOptions): RowCursor {
    const native = this.#native;
    const iterator = this.#openIterator({
      gte: start,
      lt: end,
      reverse,
      values,
      highWaterMarkBytes: stepBytes,
      keyEncoding: 'buffer',
      valueEncoding: 'buffer',
    });
    return {
      read: (rowsMax) => translateErrors(() => native.iterator_nextv_sync(iterator, rowsMax)),
      close: () => native.iterator_close(iterator),
    };
  }

  openView(stepBytes: number, avoidsPool = false): ViewCursor {
    const native = this.#native;
    const iterator = this.#openIterator({
      reverse: false,
      values: true,
      highWaterMarkBytes: stepBytes,
      keyEncoding: 'buffer',
      valueEncoding: 'buffer',
    });
    return {
      seek: (start) => translateErrors(() => native.iterator_seek(iterator, start)),
      readNow: (rowsMax) => translateErrors(() => native.iterator_nextv_sync(iterator, rowsMax)),
      read: (rowsMax) =>
        (avoidsPool ? this.#readLater(iterator, rowsMax) : this.#readInPool(iterator, rowsMax)).catch(rethrow),
      close: () => native.iterator_close(iterator),
    };
  }

  prepareFlush(): () => boolean {
    if (this.accelerator !== undefined) return flushDirectly(this.newBatch(), this.accelerator);
    const getBufferedBytes = (): number =>
      Number(this.#native.db_get_property(this.#db, 'rocksdb.cur-size-active-mem-table'));
    return flushByFilling(this.newBatch(), getBufferedBytes);
  }

  compactionState(): CompactionState {
    return readCompactionState((name) => this.#native.db_get_property(this.#db, name));
  }

  space(): BindingSpace {
    const { compaction } = must(this.#opener, 'the options of the opener');
    return readBindingSpace((name) => this.#native.db_get_property(this.#db, name), this.listFiles(), compaction);
  }

  async close(): Promise<void> {
    clearInterval(this.#opener?.logTimer);
    await this.accelerator?.close();
    await callAsync((done) => this.#native.db_close(this.#db, done)).catch(rethrow);
  }

  /** Lets other requests run between the slices of a page. */
  async #readLater(iterator: NativeIterator, rowsMax: number): Promise<CursorRows> {
    await nextIteration();
    return this.#native.iterator_nextv_sync(iterator, rowsMax);
  }

  #readInPool(iterator: NativeIterator, rowsMax: number): Promise<CursorRows> {
    return inSharedPool(() => callAsync<CursorRows>((done) => this.#native.iterator_nextv(iterator, rowsMax, done)));
  }

  #openIterator(options: Parameters<NxteditionModule['iterator_init']>[1]): NativeIterator {
    return translateErrors(() => this.#native.iterator_init(this.#db, options));
  }
}

class NxteditionBatch implements DatabaseBatch {
  readonly #native: NxteditionModule;
  readonly #db: NativeDatabase;
  readonly #batch: NativeBatch;

  constructor(native: NxteditionModule, db: NativeDatabase) {
    this.#native = native;
    this.#db = db;
    this.#batch = native.batch_init();
  }

  put(key: Uint8Array, value: Uint8Array): void {
    this.#native.batch_put(this.#batch, key, value, null);
  }

  delete(key: Uint8Array): void {
    this.#native.batch_del(this.#batch, key, null);
  }

  clear(): void {
    this.#native.batch_clear(this.#batch);
  }

  write(sync: boolean): void {
    translateErrors(() => this.#native.batch_write(this.#db, this.#batch, sync ? { sync } : null));
    this.clear();
  }
}
