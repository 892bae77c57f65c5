import { setImmediate as nextIteration } from 'node:timers/promises';
import { AssertionError } from '../../base/assert.js';
import { isBelow, keyAfter } from '../../model/encoded_key.js';
import type { PackingView } from '../accelerator/accelerator.js';
import type { EmptySpans } from '../empty_spans.js';
import type { PackOptions, RangePage, RangeScan, Row } from '../engine.js';
import { rowBounds, type RowRange } from '../keys.js';
import {
  readBytesPerMs,
  scanHoldMs,
  scanStepBytes,
  scanStepRows,
  sizePiecesMax,
  sizeSliceBytes,
  sizeSliceRows,
  slowStepMs,
  slowStepMsMax,
  viewGetsPerSlice,
  viewSliceBytes,
  viewSliceRows,
} from '../limits.js';
import { measure, PageRows } from '../scan_options.js';
import type { CountedSlice, SizeSource } from '../size_map.js';
import type { CursorRows, Database, ViewCursor } from './rocksdb_binding.js';
import { packPage, type ReplyBody } from './rocksdb_protocol.js';
import type { StorageClock } from './storage_clock.js';

const emptyBuffer = Buffer.alloc(0);
const noop = (): void => undefined;
/** How a slow and a fast step change the threshold. It settles where one step in about 200 is slow. */
const slowStepRise = 1.5;
const slowStepDecay = 0.998;

interface RangeSlice {
  readonly rows: readonly Row[];
  /** Where to continue: the new start, or the new end in reverse. Null if the range is finished. */
  readonly next: Buffer | null;
}

/**
 * Reads ranges of the live data synchronously. It never blocks the thread for long: it skips tombstones in
 * steps and returns after a time limit, possibly without any row (empty_spans.ts).
 */
export class RangeReader {
  readonly #db: Pick<Database, 'openCursor'>;
  readonly #emptySpans: EmptySpans;
  readonly #nowMs: () => number;
  #slowStepMs = slowStepMs;

  constructor(db: Pick<Database, 'openCursor'>, emptySpans: EmptySpans, nowMs: () => number) {
    this.#db = db;
    this.#emptySpans = emptySpans;
    this.#nowMs = nowMs;
  }

  read(options: RangeScan): RangeSlice {
    const { reverse } = options;
    const page = new PageRows(options);
    let { start, end } = rowBounds(options.start, options.end);
    let nowMs = this.#nowMs();
    /** The time spent skipping tombstones. */
    let lostMs = 0;
    /** The key and time since which no row was found. `isWide` is true if a checkpoint was crossed since then. */
    let from = reverse ? end : start;
    let fromMs = nowMs;
    let isWide = false;
    /** The number of rows that are still to be read one at a time, and the slow batches so far. */
    let singleRows = 0;
    let slowBatches = 0;
    const foundNone = (to: Buffer, valueBytes: number): void => {
      const tookMs = nowMs - fromMs - valueBytes / readBytesPerMs;
      if (isWide || this.#isSlowStep(tookMs))
        this.#emptySpans.recordEmpty(reverse ? to : from, reverse ? from : to, tookMs, isWide);
      if (isWide) lostMs += tookMs;
      isWide = false;
    };
    for (;;) {
      if (reverse) end = this.#emptySpans.skipDown(end);
      else start = this.#emptySpans.skipUp(start);
      const isDone = Buffer.compare(start, end) >= 0;
      if (isDone || (isWide && lostMs + nowMs - fromMs >= scanHoldMs)) {
        const edge = reverse ? end : start;
        foundNone(edge, 0);
        return { rows: page.rows, next: isDone ? null : edge };
      }
      const low = reverse ? this.#emptySpans.stopDown(start, end) : start;
      const high = reverse ? end : this.#emptySpans.stopUp(start, end);
      const values = options.valueBytesMax !== 0;
      const cursor = this.#db.openCursor({ start: low, end: high, reverse, values, stepBytes: scanStepBytes });
      let wasSlow = false;
      try {
        // The first row is read alone, because a run of tombstones most often precedes it.
        let count = 1;
        for (;;) {
          const { rows: flat, finished } = cursor.read(count);
          nowMs = this.#nowMs();
          wasSlow = count > 1 && this.#isSlowStep(nowMs - fromMs - sumLengths(flat) / readBytesPerMs);
          const [first, firstValue = emptyBuffer] = flat;
          if (wasSlow || first === undefined) break;
          if (count === 1) foundNone(reverse ? keyAfter(first) : first, firstValue.length);
          let key = first;
          for (let i = 0; i < flat.length; i += 2) {
            key = flat[i] ?? emptyBuffer;
            if (page.isFull) return { rows: page.rows, next: reverse ? keyAfter(key) : key };
            page.add(key, flat[i + 1] ?? emptyBuffer);
          }
          from = reverse ? key : keyAfter(key);
          fromMs = nowMs;
          if (finished) break;
          count = singleRows > 0 ? 1 : Math.min(page.rowsLeft + 1, scanStepRows);
          singleRows--;
        }
      } finally {
        cursor.close();
      }
      if (wasSlow) {
        // A batch does not show where its tombstones are, so its rows are read again one at a time. A
        // garbage collection also makes a batch slow, so batching resumes, but later after each slow batch.
        singleRows = scanStepRows * 2 ** slowBatches++;
        fromMs = nowMs;
        if (reverse) end = from;
        else start = from;
        continue;
      }
      isWide = true;
      if (reverse) end = low;
      else start = high;
    }
  }

  /**
   * Decides whether a step took long enough to have skipped a run of tombstones. The binding does not say
   * where the time went, but such runs are rare and are skipped once found, whereas a slow disk delays step
   * after step. The threshold therefore adapts until only the slowest few steps exceed it.
   */
  #isSlowStep(tookMs: number): boolean {
    const isSlow = tookMs >= this.#slowStepMs;
    const adapted = this.#slowStepMs * (isSlow ? slowStepRise : slowStepDecay);
    this.#slowStepMs = Math.min(slowStepMsMax, Math.max(slowStepMs, adapted));
    return isSlow;
  }
}

function sumLengths(buffers: CursorRows['rows']): number {
  return buffers.reduce((sum, buffer) => sum + (buffer?.length ?? 0), 0);
}

/** Counts a bounded slice of [start, end), continuing past runs of tombstones. */
export function countSlice(reader: RangeReader, start: Buffer, end: Buffer, slices: number): CountedSlice {
  let limit = slices * sizeSliceRows;
  let maxBytes = slices * sizeSliceBytes;
  const rows: Row[] = [];
  let next: Buffer | null = start;
  for (let piece = 1; piece <= sizePiecesMax && next !== null && limit > 0 && maxBytes > 0; piece++) {
    const read: RangeSlice = reader.read({ start: next, end, limit, maxBytes, reverse: false });
    rows.push(...read.rows);
    limit -= read.rows.length;
    maxBytes -= measure(read.rows).bytes;
    ({ next } = read);
  }
  return { ...measure(rows), next };
}

/** Gives a SizeMap access to the live data. */
export function toSizeSource(db: Pick<Database, 'getMany'>, reader: RangeReader, clock: StorageClock): SizeSource {
  return {
    countSlice: (start, end, slices) => countSlice(reader, start, end, slices),
    readValueLength: (key) => {
      try {
        return db.getMany([key])[0]?.length;
      } catch (error) {
        if (error instanceof AssertionError) throw error;
        // An unreadable row must not fail the write that replaces it. Reads and counts report the error.
        return null;
      }
    },
    nowMs: clock.nowMs,
  };
}

/** Rows buffered from a cursor. The page for [start, end) continues with them at index `from`. */
interface Slice extends CursorRows, RowRange {
  readonly from: number;
}

const firstSliceRows = 128;

/** A consistent view. Pages are read one at a time, in slices, without blocking writes. */
export class RocksdbView {
  readonly #cursor: ViewCursor;
  readonly #packer: PackingView | undefined;
  /** The empty spans as of the view's creation. */
  readonly #emptySpans: EmptySpans;
  /** Rows that were read beyond the last page. The next page usually begins with them. */
  #leftover: Slice | null = null;
  /** The slice after `leftover`, which is read while a sequential reader handles its last page. */
  #ahead: Promise<CursorRows> | null = null;
  #last: Promise<unknown> = Promise.resolve();

  constructor(db: Database, emptySpans: EmptySpans, avoidsPool = false) {
    this.#emptySpans = emptySpans.copy();
    this.#cursor = db.openView(viewSliceBytes, avoidsPool);
    this.#packer = avoidsPool ? undefined : db.accelerator?.openView();
  }

  getMany(keys: readonly Buffer[], bytesMax: number): Promise<(Buffer | null)[]> {
    return this.#inOrder(() => this.#readValues(keys, bytesMax));
  }

  /** A seek reads the disk on this thread anyway, so only the trip to the pool is saved by reading the row here. */
  async #readValues(keys: readonly Buffer[], bytesMax: number): Promise<(Buffer | null)[]> {
    this.#leftover = null;
    await this.#discardAhead();
    const values: (Buffer | null)[] = [];
    let bytes = 0;
    for (const key of keys) {
      if (values.length > 0 && values.length % viewGetsPerSlice === 0) await nextIteration();
      const value = this.#readValue(key);
      values.push(value);
      bytes += value?.length ?? 0;
      if (bytes > bytesMax) break;
    }
    return values;
  }

  #readValue(key: Buffer): Buffer | null {
    if (!this.#emptySpans.skipUp(key).equals(key)) return null;
    this.#cursor.seek(key, keyAfter(key));
    const [found, value = emptyBuffer] = this.#cursor.readNow(1).rows;
    return found?.equals(key) === true ? value : null;
  }

  scan(options: RangeScan): Promise<RangePage> {
    return this.#inOrder(() => this.#page(options));
  }

  pack(options: Omit<PackOptions, 'chunkBytes'>): Promise<ReplyBody<'pack'>> {
    const packer = this.#packer;
    if (packer === undefined) return this.scan({ ...options, reverse: false }).then((page) => packPage(page, options));
    const { start, end } = rowBounds(options.start, options.end);
    return this.#inOrder(() => packer.pack({ ...options, start: this.#emptySpans.skipUp(start), end }));
  }

  #inOrder<Page>(read: () => Promise<Page>): Promise<Page> {
    const page = this.#last.then(read);
    // The next page waits for this one, but a failure rejects only its own call.
    this.#last = page.then(noop, noop);
    return page;
  }

  /** Closes the view after the pages that were requested so far. */
  async close(): Promise<void> {
    await this.#last;
    await this.#discardAhead();
    this.#cursor.close();
    this.#packer?.close();
  }

  /** Waits until the cursor is idle. A failure is ignored, because no page needs those rows. */
  async #discardAhead(): Promise<void> {
    await this.#ahead?.catch(noop);
    this.#ahead = null;
  }

  /** Returns the next slice. With `readsAhead`, it starts to read the one after it, unless the range ends. */
  async #nextSlice(rows: number, end: Buffer, readsAhead: boolean): Promise<CursorRows> {
    const pending = this.#ahead ?? this.#cursor.read(rows);
    this.#ahead = null;
    const slice = await pending;
    if (readsAhead && !slice.finished && isBelow(slice.rows.at(-2) ?? end, end)) {
      this.#ahead = this.#cursor.read(rows);
      // The page that needs the slice reports its failure.
      this.#ahead.catch(noop);
    }
    return slice;
  }

  async #page(options: RangeScan): Promise<RangePage> {
    const { limit } = options;
    const { start, end } = rowBounds(options.start, options.end);
    const page = new PageRows(options);
    const { rows } = page;
    let slice = this.#leftover?.start.equals(start) === true && this.#leftover.end.equals(end) ? this.#leftover : null;
    this.#leftover = null;
    const isSequential = slice !== null;
    if (!isSequential) {
      await this.#discardAhead();
      this.#cursor.seek(this.#emptySpans.skipUp(start), end);
    }
    // A cursor may read beyond `end`, so the slices of a new range begin small.
    for (let sliceRows = isSequential ? viewSliceRows : firstSliceRows; ; sliceRows *= 4) {
      const count = Math.min(limit - rows.length + 1, sliceRows, viewSliceRows);
      const { rows: flat, finished } = slice ?? (await this.#nextSlice(count, end, isSequential));
      for (let i = slice?.from ?? 0; i < flat.length; i += 2) {
        const key = flat[i] ?? emptyBuffer;
        if (!isBelow(key, end)) return { rows, more: false };
        if (page.isFull) {
          this.#leftover = { rows: flat, from: i, finished, start: keyAfter(rows.at(-1)?.key ?? emptyBuffer), end };
          return { rows, more: true };
        }
        page.add(key, flat[i + 1] ?? emptyBuffer);
      }
      if (finished) return { rows, more: false };
      slice = null;
    }
  }
}
