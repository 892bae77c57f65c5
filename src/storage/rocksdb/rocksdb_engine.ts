import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { assert } from '../../base/assert.js';
import { DirectoryFault } from '../../model/only_copy.js';
import type { EncodedPage, EncodedScan, PageEncoder } from '../encoded_page.js';
import {
  type Engine,
  type EngineBatch,
  EngineError,
  type EngineLoader,
  type EngineStager,
  type EngineView,
  type LoadTarget,
  type RangePage,
  type RangeScan,
  type RangeSize,
  type Row,
  type StagedTables,
} from '../engine.js';
import type { RowRange } from '../keys.js';
import {
  engineKeyBytesMax,
  getManyBytesMax,
  getManyKeysMax,
  messageBytesMax,
  messagesInFlightMax,
  readBacklogMax,
  rowSlabBytes,
  writeBacklogBytesMax,
} from '../limits.js';
import { OpBatch } from '../op_batch.js';
import { packedEnd } from '../packed_rows.js';
import { assertScan } from '../scan_options.js';
import { collection } from '../space/limits.js';
import { UncachedEngine } from '../uncached_engine.js';
import { copyShared } from '../shared_copy.js';
import type { BindingName } from './load_binding.js';
import type { StorageSettings } from './rocksdb_binding.js';
import {
  type StorageCall,
  transferList,
  packBuffers,
  type Replies,
  type ReplyBody,
  type StorageReply,
  type StorageRequest,
  type StorageOpenError,
  unpackBuffers,
  unpackPage,
} from './rocksdb_protocol.js';
import type { ClockKind } from './storage_clock.js';

export interface RocksdbEngineOptions extends StorageSettings {
  /** Defaults to the first binding that loads. Servers pass the binding of their data directory. */
  readonly binding?: BindingName | undefined;
  /** Default writeBacklogBytesMax. */
  readonly writeBacklogBytesMax?: number;
  /** Default readBacklogMax. */
  readonly readBacklogMax?: number;
  /** Uses the reader threads however fast the disk is. For tests. */
  readonly alwaysUsesReaders?: boolean;
  /** Lowers the limit on reader threads, to at least 2. */
  readonly readerThreadsMax?: number;
  /** The clock of the storage thread and its readers. Default `real`; `stepped` is for tests. */
  readonly clock?: ClockKind;
  /** Called once, when a write or sync failed or the storage thread died. The store must exit. */
  onFatal(error: Error): void;
}

/** Rejects with EngineError `locked`, `corruption`, `unsupported` or `io`. */
export async function openRocksdbEngine(options: RocksdbEngineOptions): Promise<Engine> {
  const { binding, path, cacheBytes, writeBufferBytes, compression, backgroundJobs, alwaysUsesReaders, accelerator } =
    options;
  const worker = new Worker(new URL('./storage_thread.js', import.meta.url), {
    workerData: {
      binding,
      path,
      cacheBytes,
      writeBufferBytes,
      compression,
      backgroundJobs,
      alwaysUsesReaders,
      readerThreadsMax: options.readerThreadsMax,
      accelerator,
      blobBytesMin: options.blobBytesMin,
      clock: options.clock ?? 'real',
      avoidsPool: options.avoidsPool,
    },
    name: 'skerry-storage',
  });
  await waitUntilOpen(worker, path);
  return new RocksdbEngine(worker, options);
}

const corruptionRemedy =
  '; start this store on an empty data directory: it joins as a new store, and the lost replicas are re-created. ' +
  'Keep this directory if a keyspace has only one replica, and see skerry store salvage';

function toOpenError({ code, message }: StorageOpenError, path: string): EngineError {
  const problem = `cannot open the engine at ${path}: ${message}`;
  if (code !== 'corruption') return new EngineError(code, problem);
  return new EngineError(code, problem + corruptionRemedy, { cause: new DirectoryFault('damaged', problem) });
}

/** Waits until the storage thread has opened the database. On failure, rejects after the thread exits. */
function waitUntilOpen(worker: Worker, path: string): Promise<void> {
  let failure = new EngineError('died', `the storage thread of ${path} exited before it opened the engine`);
  return new Promise((resolve, reject) => {
    worker.once('exit', () => reject(failure));
    worker.once('error', (cause: Error) => {
      failure = new EngineError('died', `the storage thread of ${path} failed: ${cause.message}`, { cause });
    });
    worker.once('message', (rejection: StorageOpenError | null) => {
      if (rejection === null) resolve();
      else failure = toOpenError(rejection, path);
    });
  });
}

interface Pending {
  /** The request's contribution to the write and read backlogs. */
  readonly writeBytes: number;
  readonly isRead: boolean;
  onReply: (reply: StorageReply) => void;
  fail: (error: EngineError) => void;
}

const noop = (): void => undefined;
const emptyBuffer = Buffer.alloc(0);

function toBuffer({ packed }: StorageReply): Buffer {
  return packed === undefined ? emptyBuffer : Buffer.from(packed);
}

/**
 * The main thread's side of the RocksDB engine. Each call packs its request immediately, so callers may reuse
 * their buffers. Requests are sent in order, with at most one message per event loop iteration and at most
 * messagesInFlightMax in flight.
 */
class RocksdbEngine extends UncachedEngine implements Engine, PageEncoder {
  readonly #worker: Worker;
  readonly #options: RocksdbEngineOptions;
  #out: { readonly request: StorageRequest; readonly bytes: number }[] = [];
  readonly #pending = new Map<number, Pending>();
  #lastId = 0;
  #inFlight = 0;
  #flushPlanned = false;
  #sentThisTick = false;
  #readBacklog = 0;
  #idle: () => void = noop;
  #hasDied = false;
  #isSpaceLow = false;
  #reclaimCalls = 0;
  #reclaiming: Promise<void> | null = null;

  constructor(worker: Worker, options: RocksdbEngineOptions) {
    super(rowSlabBytes, true, (error) => options.onFatal(error));
    this.#worker = worker;
    this.#options = options;
    this.stats = { ...this.stats, isAccelerated: options.accelerator === true };
    worker.on('message', ({ replies, isHandled, readerThreads }: Replies) => {
      if (readerThreads !== this.stats.readerThreads) this.stats = { ...this.stats, readerThreads };
      for (const reply of replies) this.#handleReply(reply);
      if (isHandled) this.#inFlight--;
      this.#flush();
    });
    worker.on('error', (error: Error) => {
      this.latch(new EngineError('died', `the storage thread failed: ${error.message}`, { fatal: true, cause: error }));
    });
    worker.on('exit', () => {
      // After close(), the thread replies to all requests before it exits.
      if (this.closing === null || this.#pending.size > 0)
        this.latch(new EngineError('died', 'the storage thread exited unexpectedly', { fatal: true }));
    });
  }

  write(batch: EngineBatch): Promise<void> {
    assert(batch instanceof OpBatch, 'the batch belongs to this engine');
    batch.seal();
    if (this.writeBacklogBytes + batch.bytes > (this.#options.writeBacklogBytesMax ?? writeBacklogBytesMax)) {
      const message = `${this.writeBacklogBytes} bytes of writes are queued for the storage thread`;
      this.latch(new EngineError('stalled', message, { fatal: true }));
    }
    const parts = batch.parts.map(({ slab, start, end }) => ({ memory: slab.bytes.buffer, start, end }));
    const call = { kind: 'write', hasRanges: batch.hasRanges, parts } as const;
    return this.#request(call, null, () => batch.release(), { writeBytes: batch.bytes, isRead: false });
  }

  sync(): Promise<void> {
    return this.#request({ kind: 'sync' }, null, noop, { writeBytes: 0, isRead: false });
  }

  getMany(keys: readonly Buffer[], bytesMax = getManyBytesMax): Promise<(Buffer | null)[]> {
    assert(keys.length <= getManyKeysMax, 'a getMany has at most getManyKeysMax keys');
    return this.#request({ kind: 'getMany', bytesMax }, keys, ({ packed }) => unpackBuffers(packed));
  }

  scan(options: RangeScan): Promise<RangePage> {
    return this.#scanView(0, options);
  }

  scanEncoded(options: EncodedScan): Promise<EncodedPage> {
    assertScan(options);
    const { start, end, ...limits } = options;
    return this.#request({ kind: 'scanEncoded', limits }, [start, end], ({ mayExpire, packed, isLate }) => ({
      body: Buffer.from(packed),
      mayExpire,
      ...(isLate && { isLate }),
    }));
  }

  async openView(): Promise<EngineView> {
    const view = await this.#request({ kind: 'openView' }, null, ({ id }) => id);
    return {
      getMany: (keys, bytesMax) =>
        this.#request({ kind: 'getInView', view, bytesMax }, keys, ({ packed }) => unpackBuffers(packed)),
      scan: (options) => this.#scanView(view, { ...options, reverse: false }),
      pack: ({ start, end, chunkBytes, ...limits }) => {
        assertScan({ start, end, ...limits, reverse: false });
        return this.#request({ kind: 'pack', view, limits }, [start, end], (reply) => unpackPage(reply, chunkBytes));
      },
      close: () => this.#release({ kind: 'closeView', view }),
    };
  }

  async openLoader(targets: readonly LoadTarget[]): Promise<EngineLoader> {
    const loader = await this.#openLoader(targets);
    return {
      write: (chunk) => this.#load(loader, chunk, noop),
      finish: () => this.#request({ kind: 'finishLoader', loader }, null, ({ rows }) => rows),
      close: () => this.#release({ kind: 'closeLoader', loader }),
    };
  }

  override async openStager(sorted: LoadTarget, pathPrefix: string): Promise<EngineStager> {
    const loader = await this.#openLoader([sorted], pathPrefix);
    return {
      write: (chunk) => this.#load(loader, chunk, toBuffer),
      finish: () =>
        this.#request({ kind: 'finishLoader', loader }, null, (reply) => ({
          end: packedEnd(reply.rows),
          list: toBuffer(reply),
        })),
      close: () => this.#release({ kind: 'closeLoader', loader }),
    };
  }

  override loadTables(_range: RowRange, { list, pathPrefix, isReopened }: StagedTables): Promise<void> {
    return this.#request({ kind: 'loadTables', pathPrefix, isReopened }, [list], noop, {
      writeBytes: 0,
      isRead: false,
    });
  }

  approximateSize(start: Buffer, end: Buffer, thorough = false): Promise<RangeSize> {
    assert(start.length <= engineKeyBytesMax && end.length <= engineKeyBytesMax, 'range bounds are engine keys');
    const call = { kind: 'size', thorough } as const;
    return this.#request(call, [start, end], ({ size, packed }) => {
      const [middle = null] = unpackBuffers(packed);
      return middle === null ? size : { ...size, middle };
    });
  }

  diskBytes(): Promise<number> {
    return this.#request({ kind: 'diskBytes' }, null, ({ bytes, debtBytes, level0Files, space }) => {
      this.stats = { ...this.stats, debtBytes, level0Files, space };
      return bytes;
    });
  }

  override allowBlobFiles(): Promise<void> {
    return this.#request({ kind: 'allowBlobFiles' }, null, noop);
  }

  reclaimSpace(isSpaceLow: boolean): Promise<void> {
    this.#isSpaceLow = isSpaceLow;
    this.#reclaimCalls++;
    return (this.#reclaiming ??= this.#reclaim());
  }

  /** Runs until the collector rests after the latest call of reclaimSpace(). */
  async #reclaim(): Promise<void> {
    const step = (kind: 'reclaim' | 'collect'): Promise<boolean> =>
      this.#request({ kind, isSpaceLow: this.#isSpaceLow }, null, ({ hasMoreWork }) => hasMoreWork);
    let servedCalls = 0;
    try {
      do {
        // With ample space, the rate of forced flushes depends on the number of calls.
        const mayFlush = servedCalls < this.#reclaimCalls || this.#isSpaceLow;
        servedCalls = this.#reclaimCalls;
        while (mayFlush && (await step('reclaim')));
        if (await step('collect')) await sleep(collection[this.#isSpaceLow ? 'scarce' : 'ample'].pollMs);
        else if (servedCalls === this.#reclaimCalls) return;
      } while (this.usable);
    } finally {
      this.#reclaiming = null;
    }
  }

  /** Waits for all pending requests, so that nothing uses the database while it is being closed. */
  protected async finish(): Promise<void> {
    if (this.#pending.size > 0) await new Promise<void>((resolve) => (this.#idle = resolve));
    if (this.#hasDied) return;
    const exited = new Promise<void>((resolve) => this.#worker.once('exit', () => resolve()));
    const closed = new Promise<void>((resolve, reject) => {
      const pending = { writeBytes: 0, isRead: false, onReply: () => resolve(), fail: reject };
      this.#register({ kind: 'close' }, null, pending);
    });
    await Promise.race([closed, exited]);
    await exited;
  }

  #openLoader(targets: readonly LoadTarget[], stagingPrefix?: string): Promise<number> {
    const kinds = targets.map(({ tag, keyBytes, isSorted }) => ({ tag, keyBytes, isSorted }));
    const bounds = targets.flatMap(({ prefix, start, end }) => [prefix, start, end]);
    return this.#request({ kind: 'openLoader', targets: kinds, stagingPrefix }, bounds, ({ id }) => id);
  }

  /** The chunk travels in a slab, because new memory for each would cause full garbage collections. */
  #load<T>(loader: number, chunk: Buffer, toResult: (reply: StorageReply) => T): Promise<T> {
    const part = this.slabs.begin(chunk.length, rowSlabBytes);
    const { slab, start, end } = part;
    copyShared(chunk, slab.bytes, start);
    const call = { kind: 'load', loader, parts: [{ memory: slab.bytes.buffer, start, end }] } as const;
    const loaded = this.#request(call, null, toResult, { writeBytes: chunk.length, isRead: false });
    return loaded.finally(() => this.slabs.release([part]));
  }

  #scanView(view: number, options: RangeScan): Promise<RangePage> {
    assertScan(options);
    const { start, end, ...limits } = options;
    return this.#request({ kind: 'scan', view, limits }, [start, end], ({ more, packed, isLate }) => {
      const buffers = unpackBuffers(packed);
      const rows: Row[] = [];
      for (let i = 0; i < buffers.length; i += 2)
        rows.push({ key: buffers[i] ?? emptyBuffer, value: buffers[i + 1] ?? emptyBuffer });
      return { rows, more, ...(isLate && { isLate }) };
    });
  }

  /** Closes a view or loader. After a failure or close(), the storage thread closes all of them itself. */
  #release(call: StorageCall): Promise<void> {
    if (!this.usable) return Promise.resolve();
    return this.#request(call, null, noop, { writeBytes: 0, isRead: false });
  }

  #request<Call extends StorageCall, T>(
    call: Call,
    buffers: readonly Buffer[] | null,
    toResult: (reply: StorageReply & ReplyBody<Call['kind']>) => T,
    { writeBytes, isRead }: Pick<Pending, 'writeBytes' | 'isRead'> = { writeBytes: 0, isRead: true },
  ): Promise<T> {
    const rejection = this.unavailableError() ?? (isRead ? this.#overload() : null);
    if (rejection !== null) return Promise.reject(rejection);
    return new Promise<T>((resolve, reject) => {
      // The id ties a reply to its request, so the reply does not repeat the kind.
      const onReply = (reply: StorageReply): void => resolve(toResult(reply as StorageReply & ReplyBody<Call['kind']>));
      this.#register(call, buffers, { writeBytes, isRead, onReply, fail: reject });
    });
  }

  #overload(): EngineError | null {
    if (this.#readBacklog < (this.#options.readBacklogMax ?? readBacklogMax)) return null;
    return new EngineError('busy', `${this.#readBacklog} reads are queued for the storage thread`);
  }

  #register(call: StorageCall, buffers: readonly Buffer[] | null, pending: Pending): void {
    // 0 is never used as an id, because view 0 means a scan without a view.
    const id = this.#lastId === 0xffffffff ? 1 : this.#lastId + 1;
    assert(!this.#pending.has(id), 'the id of a pending request is not reused');
    this.#lastId = id;
    this.#pending.set(id, pending);
    this.writeBacklogBytes += pending.writeBytes;
    if (pending.isRead) this.#readBacklog++;
    const request: StorageRequest = buffers === null ? { id, call } : { id, call, packed: packBuffers(buffers) };
    this.#out.push({ request, bytes: pending.writeBytes + (request.packed?.byteLength ?? 0) });
    this.#planFlush();
  }

  /**
   * Schedules a send as a microtask. After the first send of an event loop iteration, requests wait for its
   * end.
   */
  #planFlush(): void {
    if (this.#flushPlanned || this.#sentThisTick) return;
    this.#flushPlanned = true;
    queueMicrotask(() => {
      this.#flushPlanned = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#out.length === 0 || this.#sentThisTick || this.#inFlight >= messagesInFlightMax) return;
    let count = 0;
    for (let bytes = 0; count < this.#out.length && bytes < messageBytesMax; count++)
      bytes += this.#out[count]?.bytes ?? 0;
    const requests = this.#out.splice(0, count).map(({ request }) => request);
    this.#worker.postMessage(requests, transferList(requests));
    this.#inFlight++;
    this.#sentThisTick = true;
    setImmediate(() => {
      this.#sentThisTick = false;
      this.#flush();
    });
  }

  #handleReply(reply: StorageReply): void {
    const pending = this.#pending.get(reply.id);
    assert(pending !== undefined, 'a reply matches a pending request');
    this.#pending.delete(reply.id);
    this.writeBacklogBytes -= pending.writeBytes;
    if (pending.isRead) this.#readBacklog--;
    if (reply.error === undefined) {
      pending.onReply(reply);
    } else {
      const { fatal, code, message } = reply.error;
      const error = new EngineError(code, message, { fatal });
      if (fatal) this.latch(error);
      pending.fail(this.failure ?? error);
    }
    // Release the callbacks, because stale Map tables may retain this object (see "Garbage" in
    // src/consensus/host/index.ts).
    pending.onReply = pending.fail = noop;
    if (this.#pending.size === 0) this.#idle();
  }

  protected override latch(error: EngineError): void {
    super.latch(error);
    if (error.code !== 'died') return;
    this.#hasDied = true;
    for (const pending of this.#pending.values()) pending.fail(error);
    this.#pending.clear();
    this.#idle();
  }
}
