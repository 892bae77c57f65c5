import { assert, must } from '../base/assert.js';
import { inRange } from '../model/encoded_key.js';
import { type EncodedPage, type EncodedScan, type PageEncoder, scanEncoded } from './encoded_page.js';
import type {
  Engine,
  EngineBatch,
  EngineLoader,
  EngineStager,
  EngineStats,
  EngineView,
  LoadTarget,
  RangeSize,
  RangeScan,
  RangePage,
  StagedTables,
} from './engine.js';
import type { RowRange } from './keys.js';
import { getManyBytesMax, getManyKeysMax, heldBytesMax, heldOperationsMax, heldOperationsMin } from './limits.js';
import { deleteRangeOp, OpBatch, putOp } from './op_batch.js';
import { limitValues } from './scan_options.js';
import { ValueCache } from './value_cache.js';

/** What the value cache of an engine offers beyond Engine. */
export interface EngineCache {
  readonly cacheStats: CacheStats;
  /**
   * Makes the batch's operations visible to reads without writing it yet. The caller still owns the batch,
   * and may add operations and hold it again. Only one batch can be held at a time.
   *
   * Returns false if the caller must write the batch now, because it is full or the engine has no cache.
   * Otherwise the engine calls `flush` if a later call depends on the batch, and the caller must then write
   * it synchronously.
   */
  hold(batch: EngineBatch, flush: () => void): boolean;
  /** Makes the holder write the held batch, if there is one. */
  writeHeld(): void;
  /**
   * Returns the result of getMany() synchronously if all keys are cached, and null otherwise. The values are
   * views that are valid only until the next write(), hold(), getMany() or await. Copy them to keep them.
   */
  getNow(keys: readonly Buffer[], bytesMax?: number): (Buffer | null)[] | null;
  /** A counter of the writes since the engine was opened. */
  readonly writeStamp: number;
  /** Returns a stamp after which the key has not been written, or Infinity if that is not tracked. */
  findLastWriteStamp(key: Buffer): number;
}

interface CacheStats {
  /** The number of point reads that hit and missed the cache. */
  readonly hits: number;
  readonly misses: number;
  readonly entries: number;
  readonly bytes: number;
}

const noCache: EngineCache = {
  cacheStats: { hits: 0, misses: 0, entries: 0, bytes: 0 },
  // Reads could not see a held batch, so it must be written immediately.
  hold: () => false,
  writeHeld: () => undefined,
  getNow: () => null,
  writeStamp: 0,
  findLastWriteStamp: () => Infinity,
};

/** Returns the engine's value cache. For an engine without one, the result behaves like a cache of size 0. */
export function cacheOf(engine: Engine): EngineCache {
  return engine instanceof CachedEngine ? engine : noCache;
}

/** A batch that is visible to reads but not written yet. It still belongs to the caller of hold(). */
interface HeldBatch {
  readonly batch: OpBatch;
  /** The cache's modification counter before the batch's first operation. */
  readonly since: number;
  readonly flush: () => void;
}

/**
 * Wraps an engine with a write-through value cache on the main thread, so that point reads that hit the cache
 * do not involve the storage thread.
 *
 * Ordering is the same as without the cache: a read sees every write that was called before it. The cache
 * therefore applies each batch as soon as write() or hold() is called. A cache miss first forces the held
 * batch to be written if that batch may contain one of the keys (INV-21). After the engine fails or is
 * closed, the cache serves nothing. Scans and views bypass the cache.
 */
export class CachedEngine implements Engine, EngineCache, PageEncoder {
  readonly #inner: Engine;
  readonly #cache: ValueCache;
  readonly #loading = new Set<readonly RowRange[]>();
  #held: HeldBatch | null = null;
  /** The number of operations at which a held batch is written. */
  #heldOperations = heldOperationsMin;
  #hits = 0;
  #misses = 0;

  /** `cacheBytes` is the cache's total memory, and must be at least cacheBytesMin. */
  constructor(inner: Engine, cacheBytes: number) {
    this.#inner = inner;
    this.#cache = new ValueCache(cacheBytes);
  }

  get usable(): boolean {
    return this.#inner.usable;
  }

  get stats(): EngineStats {
    return this.#inner.stats;
  }

  get cacheStats(): CacheStats {
    const hits = this.#hits;
    const misses = this.#misses;
    return { hits, misses, entries: this.#cache.size, bytes: this.#cache.bytes };
  }

  get writeBacklogBytes(): number {
    return this.#inner.writeBacklogBytes;
  }

  newBatch(): EngineBatch {
    return this.#inner.newBatch();
  }

  write(batch: EngineBatch): Promise<void> {
    assert(batch instanceof OpBatch, 'the batch belongs to this engine');
    if (this.#held?.batch !== batch) this.writeHeld();
    this.#held = null;
    batch.visitNew(this.#applyToCache);
    return this.#inner.write(batch);
  }

  hold(batch: EngineBatch, flush: () => void): boolean {
    assert(batch instanceof OpBatch, 'the batch belongs to this engine');
    assert(this.#held === null || this.#held.batch === batch, 'one batch is held at a time');
    const since = this.#held?.since ?? this.#cache.stamp;
    batch.visitNew(this.#applyToCache);
    this.#held = { batch, since, flush };
    if (batch.count < this.#heldOperations && batch.bytes < heldBytesMax) return true;
    this.#heldOperations = Math.min(2 * this.#heldOperations, heldOperationsMax);
    return false;
  }

  /** Makes the owner finish the held batch and write it atomically (INV-21). */
  writeHeld(): void {
    const held = this.#held;
    if (held === null) return;
    held.flush();
    assert(this.#held !== held, 'the owner of a held batch writes it on request');
  }

  sync(): Promise<void> {
    this.writeHeld();
    return this.#inner.sync();
  }

  getNow(keys: readonly Buffer[], bytesMax = getManyBytesMax): (Buffer | null)[] | null {
    if (!this.#inner.usable) return null;
    const values = new Array<Buffer | null>(keys.length);
    let bytes = 0;
    for (let i = 0; i < keys.length; i++) {
      const value = this.#cache.get(must(keys[i], 'a key for each position'));
      if (value === undefined) return null;
      values[i] = value;
      bytes += value === null ? 0 : value.length;
    }
    if (bytes > bytesMax) return null;
    this.#hits += keys.length;
    return values;
  }

  get writeStamp(): number {
    return this.#cache.stamp;
  }

  findLastWriteStamp(key: Buffer): number {
    return this.#cache.findLastWriteStamp(key);
  }

  getMany(keys: readonly Buffer[], bytesMax = getManyBytesMax): Promise<(Buffer | null)[]> {
    assert(keys.length <= getManyKeysMax, 'a getMany has at most getManyKeysMax keys');
    if (!this.#inner.usable) return this.#inner.getMany(keys, bytesMax);
    const values = keys.map((key) => {
      const value = this.#cache.get(key);
      // Copy the value, because the view may be overwritten before the promise settles.
      return value instanceof Buffer ? Buffer.from(value) : value;
    });
    const missing = keys.filter((_, i) => values[i] === undefined);
    this.#misses += missing.length;
    this.#hits += keys.length - missing.length;
    return this.#readMissing(values, missing, bytesMax);
  }

  /** Reads the missing values from the engine and caches them. The read is issued synchronously. */
  async #readMissing(
    values: readonly (Buffer | null | undefined)[],
    missing: readonly Buffer[],
    bytesMax: number,
  ): Promise<(Buffer | null)[]> {
    if (missing.length > 0) this.#heldOperations = heldOperationsMin;
    const since = this.#held?.since ?? Infinity;
    if (missing.some((key) => this.#cache.mayHaveChanged(key, since))) this.writeHeld();
    const { stamp } = this.#cache;
    // The caller may reuse its buffers after the call, so copy the keys.
    const kept = missing.map((key) => Buffer.from(key));
    const found = missing.length === 0 ? [] : await this.#inner.getMany(missing, bytesMax);
    let next = 0;
    const all = values.map((known) => (known === undefined ? (found[next++] ?? null) : known));
    found.forEach((value, i) => {
      const key = must(kept[i], 'a key for each value');
      if (!this.#isLoading(key)) this.#cache.fill(key, value, stamp);
    });
    // If `found` has ended early, it exceeds the limit, so the keys that were not read are cut off here.
    return limitValues(all, bytesMax);
  }

  scan(options: RangeScan): Promise<RangePage> {
    this.#heldOperations = heldOperationsMin;
    this.writeHeld();
    return this.#inner.scan(options);
  }

  scanEncoded(options: EncodedScan): Promise<EncodedPage> {
    this.#heldOperations = heldOperationsMin;
    this.writeHeld();
    return scanEncoded(this.#inner, options);
  }

  openView(): Promise<EngineView> {
    this.writeHeld();
    return this.#inner.openView();
  }

  /** A loader's rows bypass the cache, so nothing in its ranges is cached while it is open. */
  async openLoader(targets: readonly LoadTarget[]): Promise<EngineLoader> {
    this.writeHeld();
    const loader = await this.#inner.openLoader(targets);
    const onDone = this.#bypassCache(targets);
    return {
      write: (chunk) => loader.write(chunk),
      finish: () => loader.finish().finally(onDone),
      close: () => loader.close().finally(onDone),
    };
  }

  openStager(sorted: LoadTarget, pathPrefix: string): Promise<EngineStager> {
    return this.#inner.openStager(sorted, pathPrefix);
  }

  loadTables(range: RowRange, staged: StagedTables): Promise<void> {
    this.writeHeld();
    const onDone = this.#bypassCache([range]);
    return this.#inner.loadTables(range, staged).finally(onDone);
  }

  approximateSize(start: Buffer, end: Buffer, thorough?: boolean): Promise<RangeSize> {
    return this.#inner.approximateSize(start, end, thorough);
  }

  diskBytes(): Promise<number> {
    return this.#inner.diskBytes();
  }

  allowBlobFiles(): Promise<void> {
    return this.#inner.allowBlobFiles();
  }

  reclaimSpace(isSpaceLow: boolean): Promise<void> {
    return this.#inner.reclaimSpace(isSpaceLow);
  }

  close(): Promise<void> {
    this.writeHeld();
    return this.#inner.close();
  }

  /** Caches nothing in the ranges until the result is called. */
  #bypassCache(ranges: readonly RowRange[]): () => void {
    for (const { start, end } of ranges) this.#cache.dropRange(start, end);
    this.#loading.add(ranges);
    return () => {
      if (this.#loading.delete(ranges)) this.#cache.invalidateFills();
    };
  }

  #isLoading(key: Buffer): boolean {
    for (const targets of this.#loading) {
      for (const { start, end } of targets) if (inRange(key, start, end)) return true;
    }
    return false;
  }

  readonly #applyToCache = (kind: number, key: Buffer, value: Buffer, isKept: boolean): void => {
    if (kind === deleteRangeOp) this.#cache.dropRange(key, value);
    else if (!isKept || this.#isLoading(key)) this.#cache.forget(key);
    else this.#cache.put(key, kind === putOp ? value : null);
  };
}
