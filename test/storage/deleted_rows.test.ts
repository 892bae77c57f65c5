import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import type { RangeScan } from '../../src/storage/engine.js';
import { EmptySpans } from '../../src/storage/empty_spans.js';
import { keyAfter } from '../../src/model/encoded_key.js';
import {
  emptySpansMax,
  scanCheckpointsMax,
  scanCheckpointStride,
  scanHoldMs,
  scanStepRows,
  sizePiecesMax,
  slowStepMs,
} from '../../src/storage/limits.js';
import { countSlice, RangeReader } from '../../src/storage/rocksdb/rocksdb_reader.js';
import type { CursorOptions, RowCursor } from '../../src/storage/rocksdb/rocksdb_binding.js';

const keyOf = (i: number): Buffer => Buffer.from(`k${String(i).padStart(6, '0')}`);
const everything = { start: Buffer.alloc(0), end: Buffer.alloc(0), maxBytes: 1 << 20 };

/** A fake database with numbered rows. As in RocksDB, iterators must skip deleted rows one by one. */
class TombstoneDatabase {
  readonly stretches = new EmptySpans();
  /** The number of deleted rows that iterators have skipped. */
  passed = 0;
  readonly #alive: boolean[];

  constructor(count: number) {
    this.#alive = new Array<boolean>(count).fill(true);
  }

  put(i: number): void {
    this.#alive[i] = true;
    this.stretches.notePut(keyOf(i));
  }

  delete(i: number): void {
    this.#alive[i] = false;
    this.stretches.noteDelete(keyOf(i));
  }

  isAlive(i: number): boolean {
    return this.#alive[i] === true;
  }

  openCursor({ start, end, reverse }: CursorOptions): RowCursor {
    const [low, high] = [this.#firstFrom(start), this.#firstFrom(end)];
    const [stop, step] = reverse ? [low - 1, -1] : [high, 1];
    let at = reverse ? high - 1 : low;
    return {
      read: () => {
        for (; at !== stop && this.#alive[at] !== true; at += step) this.passed++;
        if (at === stop) return { rows: [], finished: true };
        const key = keyOf(at);
        at += step;
        return { rows: [key, Buffer.from('v')], finished: false };
      },
      close: () => undefined,
    };
  }

  #firstFrom(key: Buffer): number {
    let low = 0;
    let high = this.#alive.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (Buffer.compare(keyOf(middle), key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

const passedPerMs = 5_000;

function readerOf(rows: TombstoneDatabase, stretches = rows.stretches): RangeReader {
  return new RangeReader(rows, stretches, () => rows.passed / passedPerMs);
}

/** Reads a page as the storage thread does. Returns its keys and the most tombstones skipped in one call. */
function page(
  rows: TombstoneDatabase,
  reader: RangeReader,
  limit: number,
  reverse: boolean,
): [keys: string[], most: number] {
  let range: RangeScan = { ...everything, limit, reverse };
  let most = 0;
  for (;;) {
    const before = rows.passed;
    const { rows: found, next } = reader.read(range);
    most = Math.max(most, rows.passed - before);
    if (found.length > 0 || next === null) return [found.map(({ key }) => key.toString()), most];
    range = reverse ? { ...range, end: next } : { ...range, start: next };
  }
}

/**
 * The most tombstones per call: those skipped within the time limit, plus the rest of the current step and
 * the step that finds the row.
 */
const atOnceMax = scanHoldMs * passedPerMs + 4 * scanCheckpointStride;

for (const reverse of [false, true]) {
  t.test(`tombstones are skipped in small steps and only once, ${reverse ? 'in reverse' : 'forwards'}`, (t) => {
    const count = 100_000;
    const rows = new TombstoneDatabase(count);
    const reader = readerOf(rows);
    const last = reverse ? 0 : count - 1;
    for (let i = 0; i < count; i++) if (i !== last) rows.delete(i);
    const [keys, most] = page(rows, reader, 1, reverse);
    t.strictSame(keys, [keyOf(last).toString()]);
    t.ok(most <= atOnceMax, `${most} at once`);
    const before = rows.passed;
    t.strictSame(page(rows, reader, 1, reverse)[0], keys);
    t.equal(rows.passed, before, 'the second time none are passed');

    const middle = count / 2;
    rows.put(middle);
    t.strictSame(page(rows, reader, 1, reverse)[0], [keyOf(middle).toString()], 'a row that is written there is seen');
    t.ok(rows.passed - before <= atOnceMax);
    rows.delete(middle);
    t.strictSame(page(rows, reader, 1, reverse)[0], keys);
    t.ok(rows.passed - before <= 2 * atOnceMax, 'the surrounding spans are still known');
    t.end();
  });
}

t.test('a second scan finds sparse rows without skipping the same tombstones again', (t) => {
  const rows = new TombstoneDatabase(100_000);
  const reader = readerOf(rows);
  for (let i = 0; i < 100_000; i++) if (i % 5_000 !== 0) rows.delete(i);
  const all = (): number => {
    let found = 0;
    let { start }: { start: Buffer } = everything;
    for (;;) {
      const slice = reader.read({ ...everything, start, limit: 1_000, reverse: false });
      found += slice.rows.length;
      if (slice.next === null) return found;
      start = slice.next;
    }
  };
  t.equal(all(), 20);
  const before = rows.passed;
  t.equal(all(), 20);
  t.ok(rows.passed - before < 2 * scanCheckpointStride, `${rows.passed - before} passed`);
  t.end();
});

t.test('a size count ignores deleted rows', (t) => {
  const rows = new TombstoneDatabase(40_100);
  for (let i = 10; i < 40_010; i++) rows.delete(i);
  const { keys, next } = countSlice(readerOf(rows), everything.start, everything.end, 1);
  t.strictSame([keys, next], [100, null]);
  t.end();
});

t.test('a size count does bounded work regardless of the number of tombstones', (t) => {
  const rows = new TombstoneDatabase(2 * sizePiecesMax * atOnceMax);
  for (let i = 1; i < 2 * sizePiecesMax * atOnceMax; i++) rows.delete(i);
  const { keys, next } = countSlice(readerOf(rows), everything.start, everything.end, 1);
  t.equal(keys, 1);
  t.ok(next !== null && rows.passed <= sizePiecesMax * atOnceMax, `${rows.passed} passed`);
  t.end();
});

t.test('a few repeatedly deleted rows leave no scan checkpoints or empty spans after a scan', (t) => {
  const rows = new TombstoneDatabase(100);
  const reader = readerOf(rows);
  for (let i = 0; i < 200 * scanCheckpointStride; i++) {
    rows.put(i % 50);
    rows.delete(i % 50);
  }
  t.ok(rows.stretches.checkpointCount > 10);
  const slice = reader.read({ ...everything, limit: 1_000, reverse: false });
  t.equal(slice.rows.length, 50);
  t.strictSame([slice.next, rows.stretches.count, rows.stretches.checkpointCount], [null, 0, 0]);
  t.end();
});

t.test('tombstones from before a restart are scanned slowly at most twice', (t) => {
  const rows = new TombstoneDatabase(50_000);
  for (let i = 0; i < 49_999; i++) rows.delete(i);
  const reader = readerOf(rows, new EmptySpans());
  const read = (): number => reader.read({ ...everything, limit: 1, reverse: false }).rows.length;
  t.equal(read() + read(), 2);
  const before = rows.passed;
  t.equal(read(), 1);
  t.equal(rows.passed, before);
  t.end();
});

t.test('scans miss no row under random writes and deletes, and the span count is bounded', (t) => {
  const count = 20_000;
  const rows = new TombstoneDatabase(count);
  const reader = readerOf(rows);
  const prng = new Prng(7);
  for (let step = 0; step < 120; step++) {
    const from = prng.int(0, count - 1);
    const to = Math.min(count, from + prng.int(1, 4_000));
    const kind = prng.int(0, 3);
    for (let i = from; i < to; i++) {
      if (kind < 2) rows.delete(i);
      else if (prng.int(0, kind === 2 ? 0 : 500) === 0) rows.put(i);
    }
    const reverse = step % 2 === 1;
    const [start, end] = [prng.int(0, count - 1), prng.int(0, count - 1)].sort((a, b) => a - b);
    const bounds = { start: keyOf(start ?? 0), end: keyOf(end ?? 0) };
    let range: RangeScan = { ...everything, ...bounds, limit: prng.int(1, 900), reverse };
    const found: string[] = [];
    for (;;) {
      const slice = reader.read(range);
      found.push(...slice.rows.map(({ key }) => key.toString()));
      if (slice.next === null) break;
      range = reverse ? { ...range, end: slice.next } : { ...range, start: slice.next };
    }
    const wanted: string[] = [];
    for (let i = start ?? 0; i < (end ?? 0); i++) if (rows.isAlive(i)) wanted.push(keyOf(i).toString());
    if (reverse) wanted.reverse();
    if (found.join() !== wanted.join()) t.strictSame(found, wanted, `step ${step}`);
  }
  t.ok(rows.stretches.count > 0 && rows.stretches.count <= emptySpansMax);
  t.end();
});

t.test('scan checkpoints are thinned out and empty spans are evicted above their limits', (t) => {
  const stretches = new EmptySpans();
  const key = Buffer.alloc(4);
  for (let i = 0; i < 1.5 * scanCheckpointsMax * scanCheckpointStride; i++) {
    key.writeUInt32BE(i);
    stretches.noteDelete(key);
  }
  t.ok(stretches.checkpointCount > scanCheckpointsMax / 2 && stretches.checkpointCount <= scanCheckpointsMax);
  const slow = new EmptySpans();
  for (let i = 0; i < 2 * emptySpansMax; i++) {
    for (let times = 0; times < 2; times++)
      slow.recordEmpty(keyAfter(keyOf(2 * i)), keyOf(2 * i + 1), slowStepMs, false);
  }
  t.equal(slow.count, emptySpansMax);
  t.end();
});

t.test('a scan reads in batches again after a pause has made one batch slow', (t) => {
  const rows = new TombstoneDatabase(1_000);
  const counts: number[] = [];
  const openCursor = (options: CursorOptions): RowCursor => {
    const cursor = rows.openCursor(options);
    const read: RowCursor['read'] = (count) => {
      counts.push(count);
      return cursor.read(count);
    };
    return { ...cursor, read };
  };
  const reader = new RangeReader({ openCursor }, rows.stretches, () => (counts.length < 3 ? 0 : 10));
  const { rows: found } = reader.read({ ...everything, limit: 1_000, reverse: false });
  t.strictSame(
    found.map(({ key }) => key),
    Array.from({ length: 1_000 }, (_, i) => keyOf(i)),
  );
  t.ok(counts.filter((count) => count === 1).length < 2 * scanStepRows);
  t.end();
});

t.test('a slow disk is not mistaken for tombstones, which are still found on it', (t) => {
  const rows = new TombstoneDatabase(200_000);
  const spans = new EmptySpans();
  let [cursors, diskMs] = [0, 0];
  const openCursor = (options: CursorOptions): RowCursor => {
    const cursor = rows.openCursor(options);
    cursors++;
    const read: RowCursor['read'] = (count) => {
      diskMs += 1.5;
      const steps = Array.from({ length: count }, () => cursor.read(1));
      return { rows: steps.flatMap((step) => step.rows), finished: steps.some((step) => step.finished) };
    };
    return { ...cursor, read };
  };
  const reader = new RangeReader({ openCursor }, spans, () => diskMs + rows.passed / passedPerMs);
  const list = (from: number): number =>
    reader.read({ ...everything, start: keyOf(from), limit: 50, reverse: false }).rows.length;
  const lists = 200;
  let found = 0;
  for (let i = 0; i < lists; i++) found += list(50 * (i % 20));
  t.equal(found, 50 * lists);
  t.ok(cursors < 1.2 * lists, `${cursors} cursors`);
  t.ok(spans.count < 10, `${spans.count} spans`);

  for (let i = 100_000; i < 199_999; i++) rows.delete(i);
  t.equal(list(100_000) + list(100_000), 2);
  const before = rows.passed;
  t.equal(list(100_000), 1);
  t.equal(rows.passed, before);
  t.end();
});
