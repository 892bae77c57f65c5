import { BTree } from '../../base/btree.js';
import { assert, must } from '../../base/assert.js';
import { inRange } from '../../model/encoded_key.js';
import {
  type Engine,
  type EngineBatch,
  EngineError,
  type RangePage,
  type RangeScan,
  type RangeSize,
} from '../engine.js';
import { engineKeyBytesMax, getManyBytesMax, getManyKeysMax, memorySlabBytes, unsyncedBatchesMax } from '../limits.js';
import { firstKey, afterAllKeys } from '../keys.js';
import { LocalEngine } from '../uncached_engine.js';
import { deleteOp, deleteRangeOp, OpBatch, putOp, visitAll } from '../op_batch.js';
import { assertScan, measure, PageRows, limitValues } from '../scan_options.js';

export interface MemoryEngineOptions {
  /**
   * Controls when a call's promise settles. It must run the given functions in call order. By default, they
   * run immediately. Calls take effect right away, except for sync(), which takes effect when it settles.
   */
  readonly settle?: (run: () => void) => void;
  /**
   * Lets a read of the live data complete out of order, as on a slow disk. It returns false for a read that
   * settles as usual, and otherwise calls `complete` later. A delayed scan sees the writes up to that moment.
   */
  readonly delayRead?: (complete: () => void) => boolean;
  /** As in the RocksDB engine. It is needed together with failWrites(). */
  readonly onFatal?: (error: Error) => void;
}

/** A written batch, with its own copies of keys and values. */
interface WrittenBatch {
  readonly ops: readonly { readonly kind: number; readonly key: Buffer; readonly value: Buffer }[];
  readonly bytes: number;
}

/**
 * A deterministic in-memory engine. It keeps the state of the last sync and the later batches, so that
 * crash() can simulate the loss of unsynced writes.
 */
export class MemoryEngine extends LocalEngine<SortedMap> implements Engine {
  readonly #options: MemoryEngineOptions;
  /** All rows as a reader sees them now. */
  contents: SortedMap;
  /** The state that survives every crash, and the batches written after it, oldest first. */
  #durable: SortedMap;
  readonly #unsynced: WrittenBatch[] = [];
  #failNext: EngineError | null = null;
  readonly #corruptKeys: Buffer[] = [];
  #dead = false;
  #writeCount = 0;

  constructor(options: MemoryEngineOptions = {}, rows: SortedMap = new SortedMap()) {
    super(memorySlabBytes, false, (error) => options.onFatal?.(error));
    this.#options = options;
    this.contents = rows;
    this.#durable = rows.copy();
  }

  override get usable(): boolean {
    return !this.#dead && super.usable;
  }

  /**
   * Simulates a power loss. Returns a new engine with the state of the last sync plus a prefix of the later
   * batches, whose length is chosen by `random` (a float in [0, 1)). This engine's promises never settle
   * afterwards.
   */
  crash(random: () => number): MemoryEngine {
    const kept = Math.floor(random() * (this.#unsynced.length + 1));
    const rows = this.#durable.copy();
    for (const batch of this.#unsynced.slice(0, kept)) applyTo(rows, batch);
    this.#dead = true;
    return new MemoryEngine(this.#options, rows);
  }

  /** Simulates the crash of a process. The new engine has all batches, and unsynced ones stay unsynced. */
  kill(): MemoryEngine {
    const next = new MemoryEngine(this.#options, this.#durable.copy());
    next.contents = this.contents.copy();
    next.#unsynced.push(...this.#unsynced);
    this.#dead = true;
    return next;
  }

  /** Opens a closed engine again, with all of its data, since close() syncs. */
  reopen(): MemoryEngine {
    assert(this.closing !== null && this.failure === null, 'the engine was closed');
    return new MemoryEngine(this.#options, this.contents.copy());
  }

  /** Makes later reads of this key, or of a range that contains it, fail with `corruption`. */
  corrupt(key: Buffer): void {
    this.#corruptKeys.push(Buffer.from(key));
  }

  /** Makes the next write or sync fail with a fatal I/O error. */
  failWrites(): void {
    this.#failNext = new EngineError('io', 'the disk is broken', { fatal: true });
  }

  write(batch: EngineBatch): Promise<void> {
    assert(batch instanceof OpBatch, 'the batch belongs to this engine');
    batch.seal();
    const error = this.unavailableError() ?? this.#takeInjectedFailure();
    if (error !== null) return this.#reject(error);
    const written = copyBatch(batch);
    applyTo(this.contents, written);
    this.#writeCount++;
    this.#unsynced.push(written);
    if (this.#unsynced.length > unsyncedBatchesMax) applyTo(this.#durable, must(this.#unsynced.shift(), 'a batch'));
    this.writeBacklogBytes += written.bytes;
    return this.#respond(() => void (this.writeBacklogBytes -= written.bytes));
  }

  sync(): Promise<void> {
    const error = this.unavailableError() ?? this.#takeInjectedFailure();
    if (error !== null) return this.#reject(error);
    const state = this.contents.copy();
    const newest = this.#unsynced.at(-1);
    return this.#respond(() => {
      const count = newest === undefined ? 0 : this.#unsynced.indexOf(newest) + 1;
      if (count === 0) return;
      this.#unsynced.splice(0, count);
      this.#durable = state;
    });
  }

  getMany(keys: readonly Buffer[], bytesMax = getManyBytesMax): Promise<(Buffer | null)[]> {
    assert(keys.length <= getManyKeysMax, 'a getMany has at most getManyKeysMax keys');
    const found = this.read(() => {
      this.#checkCorruption((corruptKey) => keys.some((key) => key.equals(corruptKey)));
      const values = keys.map((key) => this.contents.get(key));
      return limitValues(values, bytesMax);
    });
    return this.#maybeDelay(found, (values) => values);
  }

  approximateSize(start: Buffer, end: Buffer): Promise<RangeSize> {
    assert(start.length <= engineKeyBytesMax && end.length <= engineKeyBytesMax, 'range bounds are engine keys');
    return this.read(() => ({ ...this.contents.measure(start, end), complete: true }));
  }

  diskBytes(): Promise<number> {
    return this.read(() => this.contents.measure(firstKey, afterAllKeys).bytes);
  }

  /** Nothing to do: deleted rows take no space here. */
  reclaimSpace(): Promise<void> {
    return this.#respond(() => undefined);
  }

  protected finish(): Promise<void> {
    return this.#respond(() => undefined);
  }

  protected newView(): SortedMap {
    return this.contents.copy();
  }

  protected page(view: SortedMap | null, options: RangeScan): Promise<RangePage> {
    assertScan(options);
    const page = this.read(() => {
      this.#checkCorruption((key) => inRange(key, options.start, options.end));
      return (view ?? this.contents).page(options);
    });
    if (view !== null || options.inOrder === true) return page;
    const writeCount = this.#writeCount;
    const kept = { ...options, start: Buffer.from(options.start), end: Buffer.from(options.end) };
    return this.#maybeDelay(page, (early) =>
      writeCount === this.#writeCount ? early : { ...this.contents.page(kept), isLate: true },
    );
  }

  /** A delayed read settles with `late` of its result, but never earlier than it would have without delay. */
  #maybeDelay<T>(read: Promise<T>, late: (result: T) => T): Promise<T> {
    const { delayRead } = this.#options;
    if (delayRead === undefined) return read;
    let complete = (): void => undefined;
    const due = new Promise<void>((resolve) => (complete = resolve));
    const isDelayed = delayRead(() => {
      if (!this.#dead) complete();
    });
    return isDelayed ? read.then((result) => due.then(() => late(result))) : read;
  }

  protected runInOrder<T>(work: () => T | Promise<T>): Promise<T> {
    const rejection = this.unavailableError();
    if (rejection !== null) return this.#reject(rejection);
    try {
      const result = work();
      return this.#respond(() => result);
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      return this.#reject(error);
    }
  }

  #checkCorruption(isRead: (key: Buffer) => boolean): void {
    if (this.#corruptKeys.some(isRead)) throw new EngineError('corruption', 'block checksum mismatch');
  }

  #takeInjectedFailure(): EngineError | null {
    if (this.#failNext !== null) this.latch(this.#failNext);
    return this.#failNext;
  }

  #respond<T>(result: () => T | Promise<T>): Promise<T> {
    return new Promise((resolve) => this.#settle(() => resolve(result())));
  }

  #reject<T>(error: EngineError): Promise<T> {
    return new Promise((_, reject) => this.#settle(() => reject(error)));
  }

  #settle(run: () => void): void {
    const unlessDead = (): void => {
      if (!this.#dead) run();
    };
    if (this.#options.settle === undefined) unlessDead();
    else this.#options.settle(unlessDead);
  }
}

/** Copies a batch one part at a time. A row keeps its whole part alive, but parts are small. */
function copyBatch(batch: OpBatch): WrittenBatch {
  const ops: WrittenBatch['ops'][number][] = [];
  const parts = batch.packed.map((packed) => Buffer.from(packed));
  visitAll(parts, (kind, key, value) => ops.push({ kind, key, value }));
  batch.release();
  return { ops, bytes: batch.bytes };
}

function applyTo(rows: SortedMap, batch: WrittenBatch): void {
  for (const { kind, key, value } of batch.ops) {
    if (kind === putOp) rows.put(key, value);
    else if (kind === deleteOp) rows.delete(key);
    else {
      assert(kind === deleteRangeOp, 'a known operation');
      rows.deleteRange(key, value);
    }
  }
}

/** An ordered map of buffers. Range ends are exclusive, and an empty end means unbounded. */
export class SortedMap {
  #rows = new BTree<Buffer, Buffer>([], (a, b) => Buffer.compare(a, b));

  /** Returns an independent copy-on-write copy of the map. */
  copy(): SortedMap {
    const copy = new SortedMap();
    copy.#rows = this.#rows.clone();
    return copy;
  }

  get(key: Buffer): Buffer | null {
    return this.#rows.get(key) ?? null;
  }

  put(key: Buffer, value: Buffer): void {
    this.#rows.set(key, value);
  }

  delete(key: Buffer): void {
    this.#rows.delete(key);
  }

  deleteRange(start: Buffer, end: Buffer): void {
    const toTheLast = end.length === 0;
    this.#rows.deleteRange(start, toTheLast ? (this.#rows.maxKey() ?? end) : end, toTheLast);
  }

  page(options: RangeScan): RangePage {
    const page = new PageRows(options);
    for (const [key, value] of this.#range(options.start, options.end, options.reverse)) {
      if (page.isFull) return { rows: page.rows, more: true };
      page.add(key, value);
    }
    return { rows: page.rows, more: false };
  }

  /** Returns the exact size of [start, end). */
  measure(start: Buffer, end: Buffer): ReturnType<typeof measure> {
    return measure(Array.from(this.#range(start, end), ([key, value]) => ({ key, value })));
  }

  *#range(start: Buffer, end: Buffer, reverse = false): Generator<[Buffer, Buffer]> {
    const rows = reverse
      ? this.#rows.entriesReversed(end.length === 0 ? undefined : end, undefined, true)
      : this.#rows.entries(start);
    for (const row of rows) {
      if (!inRange(row[0], start, end)) return;
      yield row;
    }
  }
}
