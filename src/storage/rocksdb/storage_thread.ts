import { existsSync, mkdirSync } from 'node:fs';
import { parentPort, workerData } from 'node:worker_threads';
import { AssertionError, must } from '../../base/assert.js';
import { errorMessage } from '../../base/thrown.js';
import { blockingCalls, pooledCalls } from '../../base/file_calls.js';
import { BlobCollector } from '../accelerator/blob_collector.js';
import { removeAbandonedTables, TableFiles, type TableRange } from '../accelerator/table_files.js';
import { directoryBytes } from '../directory_space.js';
import { EmptySpans } from '../empty_spans.js';
import { EngineError, type RangeScan, type RangeSize, type StagedTables } from '../engine.js';
import {
  blobBytesMinDefault,
  getManyKeysMax,
  openViewsMax,
  slowGetMs,
  slowSeekMs,
  storageGarbageBytes,
  tableReaderCacheBytes,
  neededFilesCheckMs,
} from '../limits.js';
import { putOp, visitAll } from '../op_batch.js';
import { SizeMap } from '../size_map.js';
import { SpaceKeeper } from '../space/space_keeper.js';
import { BatchApplier } from './batch_applier.js';
import { LiveScans } from './live_scans.js';
import { type BindingName, bindingNames, loadBinding } from './load_binding.js';
import { OpenLoaders } from './open_loaders.js';
import { PlainCollector } from './plain_collector.js';
import { type GetRequest, PointReads } from './point_reads.js';
import { type PageFormat, toPageReply } from './reader_jobs.js';
import { BufferCollector } from '../buffer_collector.js';
import { ReaderPool } from './reader_pool.js';
import { markCorrupt, rebuildIfCorrupt } from './rebuild.js';
import { type Database, DatabaseError, type StorageSettings, toErrorCode } from './rocksdb_binding.js';
import {
  type MemoryPart,
  type StorageCall,
  transferList,
  packBuffers,
  type Replies,
  type ReplyBody,
  type StorageReply,
  type StorageRequest,
  type StorageOpenError,
  unpackBuffers,
} from './rocksdb_protocol.js';
import { RocksdbView, toSizeSource } from './rocksdb_reader.js';
import { readSavedSizes, SizeSaver } from './saved_sizes.js';
import { estimateInReaders } from './size_estimates.js';
import { type ClockKind, createClock, type StorageClock } from './storage_clock.js';
import { releaseWalSpace } from './wal_space.js';
import { NeededFiles } from './needed_files.js';
import { syncWalFiles } from './wal_sync.js';

const port = must(parentPort, 'the storage thread has a parent');

interface ThreadSettings extends StorageSettings {
  readonly binding: BindingName | undefined;
  readonly alwaysUsesReaders: boolean | undefined;
  readonly readerThreadsMax: number | undefined;
  readonly clock: ClockKind;
}

interface OpenedDatabase {
  readonly db: Database;
  readonly isNew: boolean;
  /** Opens a small database in another directory. */
  readonly openDatabase: (path: string) => Promise<Database>;
}

const done: ReplyBody = Object.freeze({});

const emptyBuffer = Buffer.alloc(0);

/**
 * The storage thread receives batches of requests, handles them in order, and sends replies.
 *
 * Adjacent writes are merged into one native batch, and adjacent getMany calls are read together. All syncs
 * in a message are merged into one sync that starts at its end, which may cover more writes than requested.
 * Syncs and reads may complete out of order (point_reads.ts, live_scans.ts).
 */
class Storage {
  readonly #db: Database;
  readonly #directory: string;
  readonly #applier: BatchApplier;
  readonly #sizes: SizeMap;
  readonly #sizeSaver: SizeSaver;
  readonly #emptySpans = new EmptySpans();
  readonly #readers: ReaderPool;
  readonly #gets: PointReads;
  readonly #scans: LiveScans;
  readonly #space: SpaceKeeper;
  /** Only an engine without the accelerator has one. */
  readonly #plainCollector: PlainCollector | undefined;
  readonly #useBlobFiles: () => void;
  readonly #views = new Map<number, RocksdbView>();
  readonly #loaders: OpenLoaders;
  #replies: StorageReply[] = [];
  #isSendPlanned = false;
  #isMarkedCorrupt = false;
  #failure: NonNullable<StorageReply['error']> | null = null;

  /** The merged writes waiting for flushWrites(). Either this list or `reads` is always empty. */
  readonly #writes: number[] = [];
  #reads: GetRequest[] = [];
  #readKeys = 0;
  readonly #syncs: number[] = [];
  #isSyncing = false;
  /** Only the first WAL file gives up its space, so that a server with little data takes little. */
  #mustReleaseWalSpace = true;
  readonly #avoidsPool: boolean;
  readonly #clock: StorageClock;
  readonly #neededFiles: NeededFiles;
  #filesCheckedMs = -Infinity;

  constructor(opened: OpenedDatabase, readers: ReaderPool, clock: StorageClock, settings: ThreadSettings) {
    const { db, isNew, openDatabase } = opened;
    const { path: directory, alwaysUsesReaders = false, avoidsPool = false } = settings;
    const { blobBytesMin = blobBytesMinDefault, compression = false, backgroundJobs = 2 } = settings;
    this.#db = db;
    this.#directory = directory;
    this.#readers = readers;
    this.#avoidsPool = avoidsPool;
    this.#clock = clock;
    this.#neededFiles = new NeededFiles(directory, () => db.listFiles());
    this.#gets = new PointReads(db, readers, alwaysUsesReaders ? 0 : slowGetMs, clock);
    this.#scans = new LiveScans(db, this.#emptySpans, readers, alwaysUsesReaders ? 0 : slowSeekMs, clock);
    this.#sizes = new SizeMap(toSizeSource(db, this.#scans.reader, clock), readSavedSizes(directory));
    if (isNew) this.#sizes.noteRange(emptyBuffer, emptyBuffer);
    this.#sizeSaver = new SizeSaver(this.#sizes, directory, clock.nowMs);
    this.#applier = new BatchApplier(db, this.#sizes, this.#emptySpans, clock);
    const activity = { sizes: this.#sizes, applier: this.#applier, views: () => [...this.#views.keys()] };
    this.#space = new SpaceKeeper(db, directory, { ...activity, nowMs: clock.nowMs });
    const onTombstone = (key: Buffer): void => this.#emptySpans.noteDelete(key);
    if (db.accelerator === undefined)
      this.#plainCollector = new PlainCollector(db, this.#space.surroundings, onTombstone);
    // RocksDB gives a quarter of its jobs to flushes.
    const slots = Math.max(1, backgroundJobs - Math.max(1, Math.floor(backgroundJobs / 4)));
    this.#space.collector = db.accelerator
      ? new BlobCollector(db.accelerator.blobStore, this.#space.surroundings, slots)
      : this.#plainCollector;
    this.#useBlobFiles = () => db.accelerator?.useBlobFiles(blobBytesMin, compression);
    const tables =
      db.accelerator &&
      new TableFiles(db.accelerator, {
        directory,
        countLevel0Files: () => db.compactionState().level0Files,
        onIngested: this.#noteIngested,
      });
    this.#loaders = new OpenLoaders({ directory, tables, put: this.#loadRow, flush: this.#flushRows, openDatabase });
    removeAbandonedTables(directory);
    try {
      this.#applier.redo();
    } catch (error) {
      // With harper, writing into a deleted range reads it, so redo may be the first to detect corruption.
      this.#recordCorruption(error);
      throw error;
    }
  }

  /** Resumes the compactions that the opening has paused, as far as they fit (compaction_guard.ts). */
  async start(): Promise<this> {
    if (this.#db.accelerator !== undefined) await this.#space.measure();
    return this;
  }

  handleMessage(requests: readonly StorageRequest[]): void {
    this.#isSendPlanned = true;
    this.#checkFiles();
    for (const request of requests) this.#handleRequest(request);
    this.#flushReads();
    this.#flushWrites();
    this.#flushSyncs();
    this.#sendReplies(true);
  }

  #checkFiles(): void {
    const nowMs = this.#clock.nowMs();
    if (this.#failure !== null || nowMs - this.#filesCheckedMs < neededFilesCheckMs) return;
    this.#filesCheckedMs = nowMs;
    this.#guard(() => {
      const loss = this.#neededFiles.findLoss();
      if (loss === null) return;
      const problem = `${loss} while the server was running, so further writes would be lost`;
      this.#failure = { fatal: true, code: 'io', message: `${problem}: see "Deleted files" in docs/store_failures.md` };
    });
  }

  #handleRequest({ id, call, packed }: StorageRequest): void {
    // Requests never contain null buffers.
    const buffers = unpackBuffers(packed) as readonly Buffer[];
    const [start = emptyBuffer, end = emptyBuffer] = buffers;
    switch (call.kind) {
      case 'write':
        this.#handleWrite(id, call);
        return;
      case 'getMany':
        this.#flushWrites();
        this.#queueGet(id, buffers, call.bytesMax);
        return;
      case 'getInView':
        this.#readView(id, call.view, async (view) => ({
          packed: packBuffers(await view.getMany(buffers, call.bytesMax)),
        }));
        return;
      case 'scan': {
        const options = { ...call.limits, start, end };
        if (call.view === 0) this.#handleScan(id, options, { kind: 'rows' });
        else
          this.#readView(id, call.view, (view) =>
            view.scan(options).finally(this.#scans.readAhead.beginPage(options)).then(toPageReply),
          );
        return;
      }
      case 'scanEncoded':
        this.#handleScan(id, { ...call.limits, start, end }, { kind: 'encoded', userKeyAt: call.limits.userKeyAt });
        return;
      case 'pack':
        this.#readView(id, call.view, (view) => view.pack({ ...call.limits, start, end }));
        return;
      case 'openLoader':
        this.#read(id, () => {
          this.#loaders.open(id, call, buffers);
          return done;
        });
        return;
      case 'load':
        this.#handleLoad(id, call.loader, call.parts[0]);
        return;
      case 'finishLoader':
        this.#read(id, () => this.#finishLoader(id, call.loader));
        return;
      case 'loadTables':
        this.#read(id, () => this.#loadTables(id, { ...call, list: start }));
        return;
      case 'closeLoader':
        this.#closeLoader(id, call.loader);
        return;
      case 'openView':
        this.#read(id, () => this.#openView(id));
        return;
      case 'closeView':
        this.#handleCloseView(id, call.view);
        return;
      case 'size':
        this.#read(id, () => this.#estimateSize(id, start, end, call.thorough));
        return;
      case 'diskBytes':
        this.#read(id, () => this.#measureSpace(id));
        return;
      case 'reclaim':
        this.#handleReclaim(id, call.isSpaceLow);
        return;
      case 'allowBlobFiles':
        this.#read(id, () => {
          this.#useBlobFiles();
          return done;
        });
        return;
      case 'collect':
        this.#read(id, () => this.#collect(id, call.isSpaceLow));
        return;
      case 'sync':
        this.#syncs.push(id);
        return;
      case 'close':
        void this.#handleClose(id);
        return;
    }
  }

  #handleWrite(id: number, { hasRanges, parts }: StorageCall & { readonly kind: 'write' }): void {
    this.#flushReads();
    if (hasRanges) this.#flushWrites();
    this.#writes.push(id);
    if (this.#failure !== null) return;
    const packed = parts.map(({ memory, start, end }) => Buffer.from(memory, start, end - start));
    this.#guard(() => {
      if (this.#gets.isWaiting || this.#scans.isWaiting) {
        visitAll(packed, (kind, key, value) => this.#beforeWrite(kind, key, value, !hasRanges));
      }
      if (hasRanges) this.#applier.writeWithRanges(packed);
      else this.#applier.merge(packed);
    });
    if (hasRanges || this.#applier.full) this.#flushWrites();
  }

  /** Tells the reads that are still running about an operation that overtakes them. */
  #beforeWrite(kind: number, key: Buffer, value: Buffer, isAtomic: boolean): void {
    this.#gets.beforeWrite(kind, key, value);
    this.#scans.beforeWrite(kind, key, value, isAtomic);
  }

  readonly #loadRow = (key: Buffer, value: Buffer): void => {
    this.#beforeWrite(putOp, key, value, true);
    this.#applier.put(key, value);
  };

  readonly #flushRows = (): void => {
    this.#flushWrites();
    if (this.#failure !== null) throw new Error(this.#failure.message);
  };

  readonly #noteIngested = (range: TableRange): void => {
    this.#sizes.noteRange(range.start, range.end, range);
    this.#emptySpans.noteIngested(range);
  };

  /** Loads a chunk. Its rows share a batch with adjacent writes. */
  #handleLoad(id: number, loaderId: number, { memory, start, end }: MemoryPart): void {
    const chunk = Buffer.from(memory, start, end - start);
    this.#flushReads();
    try {
      const loaded = this.#failure === null ? this.#loaders.push(loaderId, chunk) : null;
      if (loaded !== null) {
        this.#replyAfterLoad(id, loaderId, loaded);
        if (this.#applier.full) this.#flushWrites();
        return;
      }
    } catch (error) {
      if (error instanceof EngineError) {
        // Malformed data closes the loader.
        this.#loaders.forget(loaderId);
        this.#replyWithError(id, error);
        return;
      }
      this.#fail(error);
    }
    this.#writes.push(id);
    if (this.#applier.full) this.#flushWrites();
  }

  #finishLoader(id: number, loaderId: number): ReplyBody<'finishLoader'> | null {
    const body = this.#loaders.finish(loaderId);
    if (!(body instanceof Promise)) return body;
    this.#replyAfterLoad(id, loaderId, body);
    return null;
  }

  #loadTables(id: number, staged: StagedTables): null {
    const loaded = this.#loaders.loadTables(staged).then(() => done);
    this.#replyAfterLoad(id, null, loaded);
    return null;
  }

  #closeLoader(id: number, loaderId: number): void {
    const closed = this.#loaders.close(loaderId)?.then(() => done);
    if (closed === undefined) this.#reply(id, done);
    else this.#replyAsync(id, closed);
  }

  /** As with other loaders, malformed rows close the loader, and a failed write is fatal for the engine. */
  #replyAfterLoad(id: number, loaderId: number | null, body: Promise<ReplyBody>): void {
    const onError = (error: unknown): void => {
      if (loaderId !== null) this.#loaders.forget(loaderId);
      if (error instanceof EngineError) {
        this.#replyWithError(id, error);
        return;
      }
      if (this.#failure === null) this.#fail(error);
      this.#finish(id);
    };
    void body.then((found) => this.#finish(id, found), onError).then(() => this.#sendReplies());
  }

  #handleReclaim(id: number, isSpaceLow: boolean): void {
    this.#flushReads();
    this.#flushWrites();
    let hasMoreWork = false;
    if (this.#failure === null) this.#guard(() => (hasMoreWork = this.#space.flush(isSpaceLow)));
    this.#finish(id, { hasMoreWork } satisfies ReplyBody<'reclaim'>);
  }

  #collect(id: number, isSpaceLow: boolean): null {
    const toReply = (hasMoreWork: boolean): ReplyBody<'collect'> => ({ hasMoreWork });
    this.#replyAsync(id, this.#space.collect(isSpaceLow).then(toReply));
    return null;
  }

  #measureSpace(id: number): null {
    const body = this.#space.measure().then((space): ReplyBody<'diskBytes'> => {
      const { debtBytes, level0Files } = this.#db.compactionState();
      return { bytes: directoryBytes(this.#directory), debtBytes, level0Files, space };
    });
    this.#replyAsync(id, body);
    return null;
  }

  #flushWrites(): void {
    if (this.#failure === null && this.#applier.dirty) this.#guard(() => this.#applier.flush(false));
    if (this.#failure === null && this.#writes.length > 0) this.#guard(() => this.#plainCollector?.afterWrite());
    if (this.#mustReleaseWalSpace && this.#writes.length > 0) {
      this.#mustReleaseWalSpace = false;
      this.#guard(() => releaseWalSpace(this.#directory));
    }
    for (const id of this.#writes) this.#finish(id);
    this.#writes.length = 0;
  }

  #flushSyncs(): void {
    if (this.#syncs.length > 0 && !this.#isSyncing) void this.#runSyncs();
  }

  /** Syncs in the background, between messages. Requests that arrive in the meantime share the next sync. */
  async #runSyncs(): Promise<void> {
    this.#isSyncing = true;
    while (this.#syncs.length > 0) {
      const ids = this.#syncs.splice(0);
      try {
        const isSynced = await syncWalFiles(this.#directory, this.#avoidsPool ? blockingCalls : pooledCalls);
        // Even an empty write reports an error that RocksDB has met in the background.
        if (this.#failure === null) this.#applier.flush(!isSynced);
      } catch (error) {
        if (this.#failure === null) this.#fail(error);
      }
      for (const id of ids) this.#finish(id);
      this.#sendReplies();
    }
    this.#isSyncing = false;
  }

  /** Runs one step of a write. Any error is fatal for the engine. */
  #guard(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error: unknown): void {
    if (error instanceof AssertionError) throw error;
    this.#recordCorruption(error);
    this.#failure = {
      fatal: true,
      code: toErrorCode(error),
      message: `a write to the engine failed: ${errorMessage(error)}`,
    };
  }

  #queueGet(id: number, keys: readonly Buffer[], bytesMax: number): void {
    if (this.#failure !== null) {
      this.#finish(id);
      return;
    }
    const done: GetRequest['done'] = (found) =>
      this.#completeRead(
        id,
        found instanceof Error ? found : ({ packed: packBuffers(found) } satisfies ReplyBody<'getMany'>),
      );
    this.#reads.push({ keys, bytesMax, done });
    this.#readKeys += keys.length;
    if (this.#readKeys >= getManyKeysMax) this.#flushReads();
  }

  #flushReads(): void {
    if (this.#reads.length === 0) return;
    const reads = this.#reads;
    this.#reads = [];
    this.#readKeys = 0;
    this.#gets.read(reads);
  }

  #handleScan(id: number, options: RangeScan, format: PageFormat): void {
    this.#read(id, () => {
      this.#scans.scan({
        options,
        format,
        done: (page) => this.#completeRead(id, page instanceof Error ? page : page.reply),
      });
      return null;
    });
  }

  #estimateSize(id: number, start: Buffer, end: Buffer, thorough: boolean): ReplyBody<'size'> | null {
    const toReply = ({ bytes, keys, complete, isRough, middle }: RangeSize): ReplyBody<'size'> => {
      this.#sizeSaver.saveIfDue();
      return { size: { bytes, keys, complete, ...(isRough && { isRough }) }, packed: packBuffers([middle ?? null]) };
    };
    if (!this.#scans.usesReaders()) return toReply(this.#sizes.estimate(start, end, thorough));
    estimateInReaders(this.#sizes.estimateInSteps(start, end, thorough), this.#scans, this.#scans.reader, (size) =>
      this.#completeRead(id, size instanceof Error ? size : toReply(size)),
    );
    return null;
  }

  /** Replies to a read that may complete between messages. Reads that complete together share a message. */
  #completeRead(id: number, result: ReplyBody | Error): void {
    if (result instanceof Error && this.#failure === null) this.#replyWithError(id, result);
    else this.#finish(id, result instanceof Error ? done : result);
    if (this.#isSendPlanned) return;
    this.#isSendPlanned = true;
    setImmediate(() => this.#sendReplies());
  }

  #openView(id: number): ReplyBody {
    if (this.#views.size >= openViewsMax) {
      throw new EngineError('tooManyViews', `${openViewsMax} views are open; close one first`);
    }
    this.#views.set(id, new RocksdbView(this.#db, this.#emptySpans, this.#avoidsPool));
    return done;
  }

  /** Reads a page of a view concurrently with other requests. */
  #readView(
    id: number,
    viewId: number,
    read: (view: RocksdbView) => Promise<ReplyBody<'getInView' | 'scan' | 'pack'>>,
  ): void {
    const view = this.#views.get(viewId);
    if (this.#failure !== null) this.#finish(id);
    else if (view === undefined) this.#replyWithError(id, new EngineError('closed', 'the view is closed'));
    else this.#replyAsync(id, read(view));
  }

  #handleCloseView(id: number, viewId: number): void {
    const closed = Promise.resolve(this.#views.get(viewId)?.close()).then(() => done);
    this.#views.delete(viewId);
    this.#replyAsync(id, closed);
  }

  #replyAsync(id: number, body: Promise<ReplyBody>): void {
    void body
      .then(
        (found) => this.#reply(id, found),
        (error: unknown) => this.#replyWithError(id, error),
      )
      .then(() => this.#sendReplies());
  }

  /**
   * Runs a read after all earlier requests. An error fails only this read. If `step` returns null, the reply
   * is sent later.
   */
  #read(id: number, step: () => ReplyBody | null): void {
    this.#flushReads();
    this.#flushWrites();
    if (this.#failure !== null) {
      this.#finish(id);
      return;
    }
    try {
      const body = step();
      if (body !== null) this.#reply(id, body);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      this.#replyWithError(id, error);
    }
  }

  /** On a corruption error, marks the database so that the next start rebuilds it (rebuild.ts). */
  #recordCorruption(error: unknown): void {
    if (this.#isMarkedCorrupt || !(error instanceof DatabaseError) || error.code !== 'corruption') return;
    this.#isMarkedCorrupt = true;
    markCorrupt(this.#directory);
  }

  /** Closes the database. This request arrives only after all others have completed. */
  async #handleClose(id: number): Promise<void> {
    await this.#readers.close();
    await Promise.all(Array.from(this.#views.values(), (view) => view.close()));
    await this.#loaders.closeAll();
    if (this.#failure === null) this.#sizeSaver.save();
    await this.#db.close().then(
      () => this.#reply(id, done),
      // After a fatal error, which has been reported, closing is expected to fail too.
      (error: unknown) => (this.#failure === null ? this.#replyWithError(id, error) : this.#reply(id, done)),
    );
    this.#sendReplies();
    port.close();
  }

  /** Replies to a request with its result, or with the engine's fatal error if there is one. */
  #finish(id: number, body = done): void {
    if (this.#failure === null) this.#reply(id, body);
    else this.#replies.push({ id, error: this.#failure });
  }

  #reply(id: number, body: ReplyBody): void {
    this.#replies.push({ id, ...body });
  }

  #replyWithError(id: number, error: unknown): void {
    this.#recordCorruption(error);
    this.#replies.push({ id, error: { fatal: false, code: toErrorCode(error), message: errorMessage(error) } });
  }

  #sendReplies(isHandled = false): void {
    const replies = this.#replies;
    this.#replies = [];
    this.#isSendPlanned = false;
    if (replies.length === 0 && !isHandled) return;
    const readerThreads = this.#readers.size + (this.#db.accelerator?.getThreads ?? 0);
    port.postMessage({ replies, isHandled, readerThreads } satisfies Replies, transferList(replies));
  }
}

async function open(): Promise<Storage> {
  const settings = workerData as ThreadSettings;
  const { name, binding } = await loadBinding(settings.binding === undefined ? bindingNames : [settings.binding]);
  await rebuildIfCorrupt(settings.path, (path, isReadOnly) => binding.open({ ...settings, path, isReadOnly }));
  mkdirSync(settings.path, { recursive: true });
  const isNew = !existsSync(`${settings.path}/CURRENT`);
  const db = await binding.open({ ...settings, pausesCompactions: !isNew });
  const clock = createClock(settings.clock);
  const readers = new ReaderPool(
    { binding: name, handle: db.handle, clock: settings.clock, threadsMax: settings.readerThreadsMax },
    db,
    clock,
  );
  if (settings.alwaysUsesReaders === true) await readers.start();
  const openDatabase = (path: string): Promise<Database> =>
    binding.open({ ...settings, path, cacheBytes: tableReaderCacheBytes, accelerator: false });
  return new Storage({ db, isNew, openDatabase }, readers, clock, settings).start();
}

open().then(
  (storage) => {
    const buffers = new BufferCollector(storageGarbageBytes);
    port.on('message', (requests: readonly StorageRequest[]) => {
      storage.handleMessage(requests);
      buffers.check();
    });
    port.postMessage(null);
  },
  (error: unknown) => {
    port.postMessage({ code: toErrorCode(error), message: errorMessage(error) } satisfies StorageOpenError);
    port.close();
  },
);
