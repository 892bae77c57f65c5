import { mkdirSync } from 'node:fs';
import { parentPort, workerData } from 'node:worker_threads';
import { AssertionError, must } from '../../base/assert.js';
import { messageOf } from '../../base/thrown.js';
import { EmptySpans, type Passage } from '../empty_spans.js';
import { EngineError, type RangePage, type RangeScan } from '../engine.js';
import { rowBounds } from '../keys.js';
import { getManyKeysMax, openLoadersMax, openViewsMax } from '../limits.js';
import { rowLoader, type RowUnpacker } from '../packed_rows.js';
import { checkTotalSize } from '../scan_options.js';
import { SizeMap } from '../size_map.js';
import { SpaceReclaimer } from '../space_reclaimer.js';
import { BatchApplier } from './batch_applier.js';
import { type BindingName, bindingNames, loadBinding } from './load_binding.js';
import { markDamaged, rebuildIfDamaged } from './rebuild.js';
import {
  codeOf,
  type Database,
  directoryBytes,
  freeBytes,
  openDatabase,
  type RocksdbBinding,
  type StorageSettings,
} from './rocksdb_binding.js';
import {
  type Ask,
  handedOver,
  packBuffers,
  packPage,
  type Replies,
  type StorageReply,
  type StorageRequest,
  type StorageRefusal,
  unpackBuffers,
} from './rocksdb_protocol.js';
import { countSlice, RangeReader, RocksdbView } from './rocksdb_reader.js';

const port = must(parentPort, 'the storage thread has a parent');

/** A getMany that is waiting to be merged with adjacent ones. */
interface GetMany {
  readonly id: number;
  readonly keys: readonly Buffer[];
  readonly bytesMax: number;
}

interface Scan {
  readonly id: number;
  readonly options: RangeScan;
  readonly passage: Passage;
}

type Answer = Omit<StorageReply, 'id'>;

const done: Answer = Object.freeze({});

const none = Buffer.alloc(0);

/**
 * The storage thread receives batches of requests, handles them in order, and sends replies.
 *
 * Adjacent writes are merged into one native batch, and adjacent getMany calls into one multi-get. Reads and
 * writes are never reordered. All syncs in a message are merged into one sync at its end, which may cover
 * more writes than requested. Only view reads and slow scans may complete out of order.
 */
class Storage {
  readonly #binding: RocksdbBinding;
  readonly #db: Database;
  readonly #directory: string;
  readonly #applier: BatchApplier;
  readonly #sizes: SizeMap;
  readonly #emptySpans = new EmptySpans();
  readonly #reader: RangeReader;
  /** The scans that are skipping many tombstones, and the scans queued behind them. */
  readonly #slowScans: Scan[] = [];
  readonly #reclaimer: SpaceReclaimer;
  readonly #views = new Map<number, RocksdbView>();
  readonly #loaders = new Map<number, RowUnpacker>();
  #replies: StorageReply[] = [];
  #isMarked = false;
  #failure: NonNullable<StorageReply['error']> | null = null;

  /** The merged writes waiting for flushWrites(). Either this list or `reads` is always empty. */
  readonly #writes: number[] = [];
  #reads: GetMany[] = [];
  #readKeys = 0;
  #syncs: number[] = [];

  constructor(binding: RocksdbBinding, db: Database, directory: string) {
    this.#binding = binding;
    this.#db = db;
    this.#directory = directory;
    this.#reader = new RangeReader(binding, db, this.#emptySpans, () => performance.now());
    this.#sizes = new SizeMap((start, end, slices) => countSlice(this.#reader, start, end, slices));
    this.#applier = new BatchApplier(binding, db, this.#sizes, this.#emptySpans);
    this.#reclaimer = new SpaceReclaimer(binding, db, this.#applier, () => freeBytes(directory));
    try {
      this.#applier.redo();
    } catch (error) {
      // With harper, writing into a deleted range reads it, so redo may be the first to detect corruption.
      this.#noteDamage(error);
      throw error;
    }
  }

  handleMessage(requests: readonly StorageRequest[]): void {
    for (const request of requests) this.#handleRequest(request);
    this.#flushReads();
    this.#flushWrites();
    this.#flushSyncs();
    this.#sendReplies(true);
  }

  #handleRequest({ id, ask, packed }: StorageRequest): void {
    // Requests never contain null buffers.
    const buffers = unpackBuffers(packed) as readonly Buffer[];
    const [start = none, end = none] = buffers;
    switch (ask.kind) {
      case 'write':
        this.#handleWrite(id, ask);
        return;
      case 'getMany':
        this.#flushWrites();
        this.#reads.push({ id, keys: buffers, bytesMax: ask.bytesMax });
        this.#readKeys += buffers.length;
        if (this.#readKeys >= getManyKeysMax) this.#flushReads();
        return;
      case 'scan': {
        const options = { ...ask.limits, start, end };
        if (ask.view === 0) this.#handleScan(id, options);
        else this.#readView(id, ask.view, options, pageAnswer);
        return;
      }
      case 'pack':
        this.#readView(id, ask.view, { ...ask.limits, start, end, reverse: false }, (page) =>
          packPage(page, ask.limits),
        );
        return;
      case 'openLoader':
        this.#read(id, () => this.#openLoader(id, ask, buffers));
        return;
      case 'load':
        this.#handleLoad(id, ask.loader, start);
        return;
      case 'finishLoader':
        this.#read(id, () => this.#finishLoader(ask.loader));
        return;
      case 'closeLoader':
        this.#loaders.delete(ask.loader);
        this.#answer(id, done);
        return;
      case 'openView':
        this.#read(id, () => this.#openView(id));
        return;
      case 'closeView':
        this.#handleCloseView(id, ask.view);
        return;
      case 'size':
        this.#read(id, () => {
          const { bytes, keys, complete } = this.#sizes.estimate(start, end);
          return { numbers: [bytes, keys, Number(complete)] };
        });
        return;
      case 'diskBytes':
        this.#read(id, () => ({ numbers: [directoryBytes(this.#directory)] }));
        return;
      case 'reclaim':
        this.#handleReclaim(id, ask.scarce);
        return;
      case 'sync':
        this.#syncs.push(id);
        return;
      case 'close':
        void this.#handleClose(id);
        return;
    }
  }

  #handleWrite(id: number, { hasRanges, parts }: Ask & { readonly kind: 'write' }): void {
    this.#flushReads();
    if (hasRanges) this.#flushWrites();
    this.#writes.push(id);
    if (this.#failure !== null) return;
    const packed = parts.map(({ memory, start, end }) => Buffer.from(memory, start, end - start));
    this.#guard(() => {
      if (hasRanges) this.#applier.writeWithRanges(packed);
      else this.#applier.merge(packed);
    });
    if (hasRanges || this.#applier.full) this.#flushWrites();
  }

  #openLoader(id: number, ask: Ask & { readonly kind: 'openLoader' }, bounds: readonly Buffer[]): Answer {
    if (this.#loaders.size >= openLoadersMax) throw new EngineError('busy', `${openLoadersMax} loaders are open`);
    const targets = ask.targets.map((target, i) => {
      const [prefix = none, start = none, end = none] = bounds.slice(3 * i);
      return { ...target, prefix, start, end };
    });
    this.#loaders.set(id, rowLoader(targets, this.#applier.put));
    return done;
  }

  #loaderOf(loaderId: number): RowUnpacker {
    const loader = this.#loaders.get(loaderId);
    if (loader === undefined) throw new EngineError('closed', 'the loader is closed');
    return loader;
  }

  /** Loads a chunk. Its rows share a batch with adjacent writes. */
  #handleLoad(id: number, loaderId: number, chunk: Buffer): void {
    this.#flushReads();
    try {
      if (this.#failure === null) this.#loaderOf(loaderId).push(chunk);
    } catch (error) {
      if (error instanceof EngineError) {
        // Malformed data closes the loader.
        this.#loaders.delete(loaderId);
        this.#refuse(id, error);
        return;
      }
      this.#fail(error);
    }
    this.#writes.push(id);
    if (this.#applier.full) this.#flushWrites();
  }

  #finishLoader(loaderId: number): Answer {
    const loader = this.#loaderOf(loaderId);
    this.#loaders.delete(loaderId);
    return { numbers: [loader.finish()] };
  }

  #handleReclaim(id: number, scarce: boolean): void {
    this.#flushReads();
    this.#flushWrites();
    let more = false;
    if (this.#failure === null) this.#guard(() => (more = this.#reclaimer.step(scarce)));
    this.#finish(id, { numbers: [Number(more)] });
  }

  #flushWrites(): void {
    if (this.#failure === null && this.#applier.dirty) this.#guard(() => this.#applier.flush(false));
    for (const id of this.#writes) this.#finish(id);
    this.#writes.length = 0;
  }

  #flushSyncs(): void {
    if (this.#syncs.length === 0) return;
    if (this.#failure === null) this.#guard(() => this.#applier.flush(true));
    for (const id of this.#syncs) this.#finish(id);
    this.#syncs = [];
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
    this.#noteDamage(error);
    this.#failure = { fatal: true, code: codeOf(error), message: `a write to the engine failed: ${messageOf(error)}` };
  }

  #flushReads(): void {
    if (this.#reads.length === 0) return;
    const reads = this.#reads;
    this.#reads = [];
    this.#readKeys = 0;
    if (this.#failure === null && reads.length > 1 && this.#readTogether(reads)) return;
    for (const { id, keys, bytesMax } of reads) {
      this.#read(id, () => ({ packed: packBuffers(this.#multiGet(keys, bytesMax)) }));
    }
  }

  /**
   * Serves all calls with one multi-get. Returns false on failure, and each call must then run separately.
   */
  #readTogether(reads: readonly GetMany[]): boolean {
    let values: (Buffer | undefined)[];
    try {
      const keys = reads.flatMap((read) => read.keys);
      values = this.#multiGet(keys, Math.min(...reads.map(({ bytesMax }) => bytesMax)));
    } catch {
      // The error can be ignored, because each call is retried separately and reports its own failure.
      return false;
    }
    let from = 0;
    for (const { id, keys } of reads) {
      this.#answer(id, { packed: packBuffers(values.slice(from, from + keys.length)) });
      from += keys.length;
    }
    return true;
  }

  #multiGet(keys: readonly Buffer[], bytesMax: number): (Buffer | undefined)[] {
    const values = this.#binding.db_get_many_sync(this.#db, keys, { highWaterMarkBytes: bytesMax });
    // RocksDB returns null for a value only after the preceding values have reached the limit.
    checkTotalSize(values, bytesMax, bytesMax);
    return values as (Buffer | undefined)[];
  }

  #handleScan(id: number, options: RangeScan): void {
    const { start, end } = rowBounds(options.start, options.end);
    const from = options.reverse ? end : start;
    const scan = { id, options, passage: { reverse: options.reverse, from, next: from } };
    this.#read(id, () => (this.#slowScans.length === 0 ? this.#scanOn(scan) : this.#postpone(scan)));
  }

  /** Returns the scan's result, or postpones it behind other requests and returns null. */
  #scanOn({ id, options, passage }: Scan): Answer | null {
    const rest = options.reverse ? { ...options, end: passage.next } : { ...options, start: passage.next };
    const { rows, next } = this.#reader.read(rest);
    if (rows.length > 0 || next === null) return pageAnswer({ rows, more: next !== null });
    return this.#postpone({ id, options, passage: { ...passage, next } });
  }

  #postpone(scan: Scan): null {
    this.#emptySpans.passages.add(scan.passage);
    if (this.#slowScans.push(scan) === 1) setImmediate(() => this.#resumeScans());
    return null;
  }

  /**
   * Runs one step of one slow scan. Messages that arrive in the meantime are handled before the next step.
   */
  #resumeScans(): void {
    const scan = must(this.#slowScans.shift(), 'a paused scan');
    if (this.#slowScans.length > 0) setImmediate(() => this.#resumeScans());
    this.#emptySpans.passages.delete(scan.passage);
    this.#read(scan.id, () => this.#scanOn(scan));
    this.#sendReplies();
  }

  #openView(id: number): Answer {
    if (this.#views.size >= openViewsMax) {
      throw new EngineError('tooManyViews', `${openViewsMax} views are open; close one first`);
    }
    this.#views.set(id, new RocksdbView(this.#binding, this.#db, this.#emptySpans));
    return done;
  }

  /** Reads a page of a view concurrently with other requests. */
  #readView(id: number, viewId: number, options: RangeScan, answerOf: (page: RangePage) => Answer): void {
    const view = this.#views.get(viewId);
    if (this.#failure !== null) this.#finish(id);
    else if (view === undefined) this.#refuse(id, new EngineError('closed', 'the view is closed'));
    else this.#answerLater(id, view.scan(options).then(answerOf));
  }

  #handleCloseView(id: number, viewId: number): void {
    const closed = Promise.resolve(this.#views.get(viewId)?.close()).then(() => done);
    this.#views.delete(viewId);
    this.#answerLater(id, closed);
  }

  #answerLater(id: number, answer: Promise<Answer>): void {
    void answer
      .then(
        (found) => this.#answer(id, found),
        (error: unknown) => this.#refuse(id, error),
      )
      .then(() => this.#sendReplies());
  }

  /**
   * Runs a read after all earlier requests. An error fails only this read. If `step` returns null, the reply
   * is sent later.
   */
  #read(id: number, step: () => Answer | null): void {
    this.#flushReads();
    this.#flushWrites();
    if (this.#failure !== null) {
      this.#finish(id);
      return;
    }
    try {
      const answer = step();
      if (answer !== null) this.#answer(id, answer);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      this.#refuse(id, error);
    }
  }

  /** On a corruption error, marks the database so that the next start rebuilds it (rebuild.ts). */
  #noteDamage(error: unknown): void {
    if (this.#isMarked || error instanceof EngineError || codeOf(error) !== 'corruption') return;
    this.#isMarked = true;
    markDamaged(this.#directory);
  }

  /** Closes the database. This request arrives only after all others have completed. */
  async #handleClose(id: number): Promise<void> {
    await Promise.all(Array.from(this.#views.values(), (view) => view.close()));
    this.#binding.db_close(this.#db, (error) => {
      if (error === null || this.#failure !== null) this.#answer(id, done);
      else this.#refuse(id, error);
      this.#sendReplies();
      port.close();
    });
  }

  /** Replies to a request with its result, or with the engine's fatal error if there is one. */
  #finish(id: number, answer = done): void {
    if (this.#failure === null) this.#answer(id, answer);
    else this.#replies.push({ id, error: this.#failure });
  }

  #answer(id: number, answer: Answer): void {
    this.#replies.push({ id, ...answer });
  }

  #refuse(id: number, error: unknown): void {
    this.#noteDamage(error);
    this.#replies.push({ id, error: { fatal: false, code: codeOf(error), message: messageOf(error) } });
  }

  #sendReplies(isHandled = false): void {
    const replies = this.#replies;
    this.#replies = [];
    if (replies.length === 0 && !isHandled) return;
    port.postMessage({ replies, isHandled } satisfies Replies, handedOver(replies));
  }
}

function pageAnswer({ rows, more }: RangePage): Answer {
  const buffers: Buffer[] = [];
  for (const { key, value } of rows) buffers.push(key, value);
  return { numbers: [Number(more)], packed: packBuffers(buffers) };
}

async function open(): Promise<Storage> {
  const settings = workerData as StorageSettings & { readonly binding: BindingName | undefined };
  const { binding } = await loadBinding(settings.binding === undefined ? bindingNames : [settings.binding]);
  await rebuildIfDamaged(binding, settings.path, (path) => openDatabase(binding, { ...settings, path }));
  mkdirSync(settings.path, { recursive: true });
  return new Storage(binding, await openDatabase(binding, settings), settings.path);
}

open().then(
  (storage) => {
    port.on('message', (requests: readonly StorageRequest[]) => storage.handleMessage(requests));
    port.postMessage(null);
  },
  (error: unknown) => {
    port.postMessage({ code: codeOf(error), message: messageOf(error) } satisfies StorageRefusal);
    port.close();
  },
);
