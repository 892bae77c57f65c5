import { AssertionError, must } from '../../base/assert.js';
import { toError } from '../../base/thrown.js';
import type { EmptySpans, ScanProgress } from '../empty_spans.js';
import type { RangeScan } from '../engine.js';
import { rowBounds, type RowRange } from '../keys.js';
import { scanCheckpointStride } from '../limits.js';
import { deleteRangeOp } from '../op_batch.js';
import { PageRows } from '../scan_options.js';
import { ReadLatency } from './read_latency.js';
import {
  formatPage,
  fromKeyName,
  type PageFormat,
  type PageReply,
  type ReaderResult,
  toKeyName,
} from './reader_jobs.js';
import type { ReaderPool, ReaderTask } from './reader_pool.js';
import type { CursorOptions, Database, RowCursor } from './rocksdb_binding.js';
import { toEncodedReply } from './rocksdb_protocol.js';
import { RangeReader } from './rocksdb_reader.js';
import { ScanReadAhead } from './scan_read_ahead.js';
import type { StorageClock } from './storage_clock.js';

export interface ScanResult {
  readonly reply: PageReply;
  /** The last key of the page if more rows may follow, and otherwise null. */
  readonly last: Buffer | null;
}

export interface LiveScanRequest {
  readonly options: RangeScan;
  readonly format: PageFormat;
  /** Called once. */
  readonly done: (result: ScanResult | Error) => void;
}

interface PendingScan extends RowRange {
  readonly request: LiveScanRequest;
  readonly endPage: () => void;
  /** Of the keys in the range that were written since the request, the one that the scan reaches first. */
  firstWritten: Buffer | null;
  /** The part of the range that a reader thread is reading. */
  job: RowRange | null;
  /** True if that reader's page may not be from one point in time. */
  isTorn: boolean;
}

type ScanDatabase = Pick<Database, 'openCursor' | 'hidesRows' | 'accelerator'>;

/**
 * Serves scans of the live data: on the storage thread while seeks are fast, and otherwise in reader threads.
 *
 * A reader uses one cursor, so its page is from one point in time, which may be after later writes. If one of
 * those falls into the page, the reply says `isLate`. The storage thread reads the page again itself if the
 * reader may have seen part of a batch (batch_applier.ts), or skipped a span that is no longer empty.
 *
 * Only the storage thread knows where the tombstones are (empty_spans.ts). A reader therefore stops at the
 * next checkpoint, and a scan that found no row before it continues here, in steps between other requests.
 */
export class LiveScans {
  readonly #db: ScanDatabase;
  readonly #emptySpans: EmptySpans;
  readonly #pool: Pick<ReaderPool, 'prepare' | 'add'>;
  readonly #clock: StorageClock;
  readonly #latency: ReadLatency;
  /** Reads on the storage thread. Its seeks show when the disk becomes slow. */
  readonly reader: RangeReader;
  /** Serves the scans of views too. */
  readonly readAhead: ScanReadAhead;
  /** The scans that later writes can overtake. */
  readonly #pending = new Set<PendingScan>();
  /** The scans that are skipping many tombstones, and the scans queued behind them. */
  readonly #paused: { readonly scan: PendingScan; readonly progress: ScanProgress }[] = [];

  constructor(
    db: ScanDatabase,
    emptySpans: EmptySpans,
    pool: Pick<ReaderPool, 'prepare' | 'add'>,
    slowMs: number,
    clock: StorageClock,
  ) {
    this.#db = db;
    this.#clock = clock;
    this.#emptySpans = emptySpans;
    this.#pool = pool;
    this.#latency = new ReadLatency(slowMs);
    this.readAhead = new ScanReadAhead(db.accelerator, clock);
    this.reader = new RangeReader({ openCursor: this.#openCursor }, emptySpans, clock.nowMs);
  }

  /** True if beforeWrite() must be called for each operation. */
  get isWaiting(): boolean {
    return this.#pending.size > 0;
  }

  /** True if a scan would now go to a reader thread. */
  usesReaders(): boolean {
    return this.#latency.isSlow && this.#pool.prepare();
  }

  /** Opens a cursor for the storage thread, and measures its seek. */
  readonly #openCursor = (options: CursorOptions): RowCursor => {
    const beganMs = this.#clock.readMs();
    const cursor = this.#db.openCursor(options);
    let isFirst = true;
    return {
      read: (rowsMax) => {
        const rows = cursor.read(rowsMax);
        // A range without rows often needs no block, and says little about the disk.
        if (isFirst && rows.rows.length > 0) this.#latency.record(this.#clock.readMs() - beganMs, 1);
        isFirst = false;
        return rows;
      },
      close: () => cursor.close(),
    };
  };

  scan(request: LiveScanRequest): void {
    const { options } = request;
    const endPage = this.readAhead.beginPage(options);
    const bounds = rowBounds(options.start, options.end);
    const scan = { request, endPage, ...bounds, firstWritten: null, job: null, isTorn: false };
    this.#pending.add(scan);
    if (options.inOrder !== true && this.usesReaders()) this.#handOver(scan);
    else this.#readInline(scan);
  }

  /** `isAtomic` is false for an operation of a batch that RocksDB may receive in several writes. */
  beforeWrite(kind: number, key: Buffer, end: Buffer, isAtomic: boolean): void {
    if (this.#pending.size === 0) return;
    const deleted = kind === deleteRangeOp ? rowBounds(key, end) : null;
    for (const scan of this.#pending) {
      if (deleted === null ? !contains(scan, key) : !overlaps(scan, deleted)) continue;
      const { reverse } = scan.request.options;
      // A range delete counts as a write of the first key that the scan could return.
      const written = deleted === null ? key : reverse ? scan.end : scan.start;
      if (scan.firstWritten === null || precedes(written, scan.firstWritten, reverse)) {
        scan.firstWritten = Buffer.from(written);
      }
      const { job } = scan;
      if (job === null) continue;
      const isSkipped = reverse ? Buffer.compare(key, job.end) >= 0 : Buffer.compare(key, job.start) < 0;
      if (!isAtomic || isSkipped) scan.isTorn = true;
    }
  }

  #handOver(scan: PendingScan): void {
    const { options, format } = scan.request;
    const { reverse } = options;
    const spans = this.#emptySpans;
    const from = reverse ? spans.skipDown(scan.end) : spans.skipUp(scan.start);
    const range = reverse
      ? { start: spans.stopDown(scan.start, from), end: from }
      : { start: from, end: spans.stopUp(from, scan.end) };
    if (Buffer.compare(range.start, range.end) >= 0 || this.#db.hidesRows(range)) {
      this.#readInline(scan);
      return;
    }
    scan.job = range;
    const isPartial = !(reverse ? range.start.equals(scan.start) : range.end.equals(scan.end));
    const { limit, maxBytes, valueBytesMax = Infinity } = options;
    const limits = { limit, maxBytes, reverse, valueBytesMax };
    const bounds = { start: toKeyName(range.start), end: toKeyName(range.end) };
    const task: ReaderTask = {
      job: { kind: 'scan', ...bounds, limits, format, isPartial },
      done: (result) => this.#complete(scan, result),
    };
    this.#pool.add('scan', () => task);
  }

  #complete(scan: PendingScan, result: ReaderResult | Error): void {
    scan.job = null;
    if (result instanceof Error) {
      this.#finish(scan, result);
      return;
    }
    const { reply, last, more, seekMs } = must(result.scan, 'the result of a scan');
    if (last !== null) this.#latency.record(seekMs, 1);
    if (scan.isTorn || (more && last === null)) this.#readInline(scan);
    else this.#finish(scan, { reply, last: more && last !== null ? fromKeyName(last) : null });
  }

  #readInline(scan: PendingScan): void {
    const { reverse } = scan.request.options;
    const from = reverse ? scan.end : scan.start;
    const progress = { reverse, from, next: from };
    if (this.#paused.length > 0) {
      this.#pause(scan, progress);
      return;
    }
    const result = this.#readAccelerated(scan.request);
    if (result === null) this.#continue(scan, progress);
    else this.#finish(scan, result);
  }

  /** Returns null if the page is not one that the accelerator reads. */
  #readAccelerated({ options, format }: LiveScanRequest): ScanResult | Error | null {
    try {
      if (format.kind !== 'encoded') return options.valueBytesMax === 0 ? this.#listKeys(options, format) : null;
      const page =
        this.#db.accelerator?.encodePage({ ...options, userKeyAt: format.userKeyAt }, this.#emptySpans) ?? null;
      if (page === null) return null;
      if (page.last !== null) this.#latency.record(page.seekMs, 1);
      return { reply: toEncodedReply(page), last: page.more ? page.last : null };
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      return toError(error);
    }
  }

  /** RocksDB's own iterator would read the blob of every key. */
  #listKeys(options: RangeScan, format: PageFormat): ScanResult | null {
    const { reverse, limit } = options;
    const { start, end, isLast } = this.#emptySpans.firstGap(rowBounds(options.start, options.end), reverse);
    if (Buffer.compare(start, end) >= 0) return null;
    const keys = this.#db.accelerator?.listKeys({ start, end, reverse }, limit + 1, scanCheckpointStride) ?? null;
    if (keys === null) return null;
    const page = new PageRows(options);
    for (const key of keys) if (!page.isFull) page.add(key, key.subarray(0, 0));
    const { rows } = page;
    const more = rows.length < keys.length;
    if (!more && !isLast) return null;
    return { reply: formatPage({ rows, more }, options, format), last: more ? must(rows.at(-1), 'a row').key : null };
  }

  #continue(scan: PendingScan, progress: ScanProgress): void {
    const { options, format } = scan.request;
    const rest = options.reverse ? { ...options, end: progress.next } : { ...options, start: progress.next };
    let result: ScanResult | Error;
    try {
      const { rows, next } = this.reader.read(rest);
      if (rows.length === 0 && next !== null) {
        this.#pause(scan, { ...progress, next });
        return;
      }
      const last = next === null ? null : must(rows.at(-1), 'a row').key;
      result = { reply: formatPage({ rows, more: next !== null }, options, format), last };
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      result = toError(error);
    }
    this.#finish(scan, result);
  }

  #pause(scan: PendingScan, progress: ScanProgress): void {
    this.#emptySpans.pausedScans.add(progress);
    if (this.#paused.push({ scan, progress }) === 1) setImmediate(() => this.#resume());
  }

  /** Runs one step of one paused scan. Messages that arrive in the meantime are handled before the next. */
  #resume(): void {
    const { scan, progress } = must(this.#paused.shift(), 'a paused scan');
    if (this.#paused.length > 0) setImmediate(() => this.#resume());
    this.#emptySpans.pausedScans.delete(progress);
    this.#continue(scan, progress);
  }

  #finish(scan: PendingScan, result: ScanResult | Error): void {
    this.#pending.delete(scan);
    scan.endPage();
    const { request, firstWritten } = scan;
    const isUnchanged =
      result instanceof Error ||
      firstWritten === null ||
      (result.last !== null && precedes(result.last, firstWritten, request.options.reverse));
    request.done(isUnchanged ? result : { ...result, reply: { ...result.reply, isLate: true } });
  }
}

function contains({ start, end }: RowRange, key: Buffer): boolean {
  return Buffer.compare(key, start) >= 0 && Buffer.compare(key, end) < 0;
}

function overlaps(one: RowRange, other: RowRange): boolean {
  return Buffer.compare(one.start, other.end) < 0 && Buffer.compare(other.start, one.end) < 0;
}

/** Returns true if a scan in this direction reaches `one` before `other`. */
function precedes(one: Buffer, other: Buffer, reverse: boolean): boolean {
  return reverse ? Buffer.compare(one, other) > 0 : Buffer.compare(one, other) < 0;
}
