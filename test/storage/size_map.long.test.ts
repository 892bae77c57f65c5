import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import type { RangeSize } from '../../src/storage/engine.js';
import {
  sizeBucketsMax,
  sizeCountBurstMs,
  sizeCountShare,
  sizeRecheckKeys,
  sizeRecheckEstimatesMax,
} from '../../src/storage/limits.js';
import { type CountedSlice, SizeMap, type SizeSource } from '../../src/storage/size_map.js';
import { SortedMap } from '../../src/storage/memory/memory_engine.js';

const none = Buffer.alloc(0);
const sliceRows = 400;
const zeros = Buffer.alloc(16_384);

/** A SizeMap over in-memory rows, with a count of the rows that it has scanned. */
class Rows {
  readonly map = new SortedMap();
  counted = 0;
  lookups = 0;
  /** The clock, and what a slice and a lookup add to it. */
  nowMs = 0;
  sliceMs = 0;
  lookupMs = 0;
  readonly #source: SizeSource = {
    countSlice: (start, end, slices) => this.#count(start, end, slices),
    readValueLength: (key) => {
      this.lookups++;
      this.nowMs += this.lookupMs;
      return this.map.get(key)?.length;
    },
    nowMs: () => this.nowMs,
  };
  sizes = new SizeMap(this.#source);

  restart(): void {
    this.sizes = new SizeMap(this.#source, this.sizes.save());
  }

  put(key: string, valueBytes: number): void {
    const value = zeros.subarray(0, valueBytes);
    this.sizes.notePut(Buffer.from(key), value);
    this.map.put(Buffer.from(key), value);
  }

  delete(key: string): void {
    this.sizes.noteDelete(Buffer.from(key));
    this.map.delete(Buffer.from(key));
  }

  deleteRange(start: string, end: string): void {
    this.map.deleteRange(Buffer.from(start), Buffer.from(end));
    this.sizes.noteRange(Buffer.from(start), Buffer.from(end));
  }

  ask(start = '', end = ''): RangeSize {
    return this.sizes.estimate(Buffer.from(start), Buffer.from(end));
  }

  /** Repeats the estimate until nothing is left to count, and returns the number of estimates. */
  settle(start = '', end = ''): number {
    for (let questions = 1; ; questions++) {
      const before = this.counted;
      this.ask(start, end);
      if (this.counted === before) return questions;
    }
  }

  #count(start: Buffer, end: Buffer, slices: number): CountedSlice {
    const page = this.map.page({
      start,
      end,
      limit: slices * sliceRows,
      maxBytes: 1 << 30,
      reverse: false,
    });
    const bytes = page.rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
    this.nowMs += this.sliceMs;
    this.counted += page.rows.length + 1;
    const last = page.rows.at(-1);
    return {
      bytes,
      keys: page.rows.length,
      next: page.more && last !== undefined ? Buffer.concat([last.key, Buffer.from([0])]) : null,
    };
  }
}

const key = (i: number): string => `k${String(i).padStart(6, '0')}`;

function filled(count: number): Rows {
  const rows = new Rows();
  // Bypass the size map, like data that existed before the engine was opened.
  for (let i = 0; i < count; i++) rows.map.put(Buffer.from(key(i)), Buffer.alloc(93));
  return rows;
}

/** Asserts that `actual` is within 10% of `expected`. */
function near(t: { ok(value: boolean, message: string): void }, actual: number, expected: number): void {
  t.ok(Math.abs(actual - expected) <= expected / 10, `${actual} is near ${expected}`);
}

void t.test('each estimate counts one slice, and a counted range without writes is not recounted', (t) => {
  const rows = filled(4_000);
  const answers: number[] = [];
  for (let i = 0; i < 10; i++) {
    const before = rows.counted;
    const { keys, complete } = rows.ask();
    answers.push(keys);
    t.ok(rows.counted - before <= sliceRows + 1);
    t.equal(complete, i === 9);
  }
  t.strictSame(
    answers,
    Array.from({ length: 10 }, (_, i) => (i + 1) * 400),
    'a lower bound until all is seen',
  );
  const { counted } = rows;
  t.strictSame(rows.ask(), { keys: 4_000, bytes: 400_000, complete: true });
  t.equal(rows.counted, counted);
  t.end();
});

void t.test('overlapping ranges share their counts', (t) => {
  const rows = filled(4_000);
  rows.settle();
  const { counted } = rows;
  near(t, rows.ask(key(1_000), key(3_000)).keys, 2_000);
  t.ok(rows.counted - counted <= 2 * sliceRows + 2, 'only the cut buckets are counted again');
  rows.settle(key(1_000), key(3_000));
  t.strictSame(rows.ask(key(1_000), key(3_000)), { keys: 2_000, bytes: 200_000, complete: true });
  t.end();
});

void t.test('estimates include new rows, but not overwrites', (t) => {
  const rows = filled(4_000);
  rows.settle();
  const { counted } = rows;
  for (let i = 0; i < 800; i++) rows.put(`${key(i * 5)}new`, 100);
  const before = rows.sizes.estimate(none, none);
  t.ok(rows.counted - counted <= 2 * sliceRows + 1 + sizeRecheckKeys + 1, 'the worst one, and a small one');
  near(t, before.keys, 4_800);
  const prng = new Prng(5);
  for (let round = 0; round < 60; round++) {
    for (let i = 0; i < 4_000; i++) rows.put(key(prng.int(0, 3_999)), 93);
    rows.ask();
  }
  for (let i = 0; i < 2_000; i++) rows.put(key(prng.int(0, 3_999)), 93);
  near(t, rows.ask().keys, 4_800);
  t.end();
});

void t.test('recounts of overwritten rows back off, and resume after an unexpected count', (t) => {
  const rows = new Rows();
  for (let i = 0; i < 300; i++) rows.put(`k${1000 + i}`, 100);
  rows.settle();
  /** Overwrites all rows `rounds` times, with an estimate after each. Returns the number of recounts. */
  const countsOf = (rounds: number): number => {
    const before = rows.counted;
    for (let round = 0; round < rounds; round++) {
      for (let i = 0; i < 300; i++) rows.put(`k${1000 + i}`, 100);
      rows.ask();
    }
    return (rows.counted - before) / 301;
  };
  t.ok(countsOf(8) >= 2, 'the first estimates are verified');
  countsOf(64);
  const trusting = countsOf(32);
  t.ok(trusting <= 32 / 4, `one count for several times the range's own bytes of writes, not ${trusting}`);
  // Delete rows without telling the size map, so that the next recount is unexpected.
  for (let i = 0; i < 150; i++) rows.map.delete(Buffer.from(`k${1000 + i}`));
  while (rows.ask().keys > 200) for (let i = 150; i < 300; i++) rows.put(`k${1000 + i}`, 100);
  t.ok(countsOf(2) > 0, 'a surprise ends the trust');
  t.end();
});

void t.test('a range of many small buckets whose keys are only overwritten does not seem to grow', (t) => {
  const rows = new Rows();
  const bounds = Array.from({ length: 13 }, (_, i) => `k${String(i).padStart(2, '0')}`);
  for (const bound of bounds.slice(0, 12)) rows.put(`${bound}/hot`, 10);
  // Create one bucket per key, as splitting and merging shards would.
  for (let i = 0; i < 12; i++) rows.ask(bounds[i], bounds[i + 1]);
  let most = 0;
  for (let round = 0; round < 60; round++) {
    for (let n = 0; n < 40; n++) for (const bound of bounds.slice(0, 12)) rows.put(`${bound}/hot`, 10);
    most = Math.max(most, rows.ask('k00', 'k12').keys);
  }
  t.ok(most <= 24, `twelve keys never look like more than twice as many: ${most}`);
  t.end();
});

void t.test('estimates reflect point deletes and range deletes', (t) => {
  const rows = filled(16_000);
  rows.settle();
  for (let i = 0; i < 8_000; i += 2) rows.delete(key(i));
  near(t, rows.ask().keys, 12_000);
  rows.deleteRange(key(8_000), key(16_000));
  near(t, rows.ask().keys, 4_000);
  const { counted } = rows;
  t.strictSame(rows.ask(key(8_000), key(16_000)), { keys: 0, bytes: 0, complete: true });
  t.equal(rows.counted, counted, 'a deleted range is known to be empty');
  rows.deleteRange('', '');
  t.strictSame(rows.ask(), { keys: 0, bytes: 0, complete: true });
  t.equal(rows.sizes.bucketCount, 1);
  t.end();
});

void t.test('an emptied small range is estimated as empty, whichever writes were sampled', (t) => {
  const wrong: string[] = [];
  for (let seed = 1; seed <= 100; seed++) {
    const prng = new Prng(seed);
    const rows = new Rows();
    const ask = (): number => rows.ask('row', 'rox').keys;
    const others = (most: number): void => {
      for (let i = prng.int(0, most); i > 0; i--) rows.put('z', 10);
    };
    const names = Array.from({ length: 90 }, (_, i) => `row/${i}`);
    for (const name of names) rows.put(name, 10);
    for (let i = 0; i < 10; i++) ask();
    for (const name of names) {
      rows.delete(name);
      others(6);
      if (prng.int(0, 30) === 0) ask();
    }
    for (let i = 0; i < 2 * sizeRecheckEstimatesMax; i++) ask();
    const { counted } = rows;
    if (ask() !== 0) wrong.push(`seed ${seed}: ${ask()} keys`);
    t.equal(rows.counted, counted, 'it is not counted any more');
  }
  t.strictSame(wrong, []);
  t.end();
});

void t.test('estimates stay close to the real sizes under random writes and splits', (t) => {
  const prng = new Prng(99);
  const rows = filled(3_000);
  for (let step = 0; step < 300; step++) {
    const from = prng.int(0, 9_000);
    for (let i = 0; i < 40; i++) {
      if (prng.chance(0.7)) rows.put(key(prng.int(from, from + 999)), prng.int(50, 150));
      else rows.delete(key(prng.int(from, from + 999)));
    }
    if (prng.chance(0.02)) rows.deleteRange(key(from), key(from + 500));
    const start = prng.int(0, 9) * 1_000;
    for (let i = 0; i < 3; i++) rows.ask(key(start), key(start + 1_000));
  }
  for (let start = 0; start < 10_000; start += 1_000) rows.settle(key(start), key(start + 1_000));
  const { keys, bytes } = rows.ask(key(0), key(10_000));
  const truth = rows.map.measure(none, none);
  near(t, keys, truth.keys);
  near(t, bytes, truth.bytes);
  t.end();
});

void t.test('above sizeBucketsMax, buckets are merged and the totals are preserved', (t) => {
  const rows = filled(500);
  rows.settle();
  const cut = (i: number): Buffer => Buffer.from(`z${String(i).padStart(8, '0')}`);
  for (let i = 0; rows.sizes.bucketCount < sizeBucketsMax; i++) rows.sizes.noteRange(cut(2 * i), cut(2 * i + 1));
  const most = rows.sizes.bucketCount;
  for (let i = 0; i < 20; i++) rows.ask(key(0), key(1_000));
  rows.put('y', 93);
  for (let i = 0; i < 2_000; i++) rows.put(key(i), 93);
  rows.ask(key(0), key(9_000));
  t.ok(rows.sizes.bucketCount < most, 'joined');
  rows.settle(key(0), key(9_000));
  t.equal(rows.ask(key(0), key(9_000)).keys, 2_000);
  t.end();
});

void t.test('deleted ranges alone do not make more than sizeBucketsMax buckets', (t) => {
  const rows = filled(0);
  const cut = (i: number): Buffer => Buffer.from(`z${String(i).padStart(8, '0')}`);
  let most = 0;
  for (let i = 0; i < sizeBucketsMax; i++) {
    rows.sizes.noteRange(cut(2 * i), cut(2 * i + 1));
    most = Math.max(most, rows.sizes.bucketCount);
  }
  t.ok(most <= sizeBucketsMax + 2, `${most} buckets`);
  t.end();
});

void t.test('a small range whose counts keep matching is recounted less and less often', (t) => {
  const rows = new Rows();
  for (let i = 0; i < 90; i++) rows.put(`row/${i}`, 10);
  const estimates = 8 * sizeRecheckEstimatesMax;
  let recounts = 0;
  for (let i = 0; i < estimates; i++) {
    rows.put('z', 10);
    const { counted } = rows;
    rows.ask('row', 'rox');
    if (rows.counted > counted) recounts++;
  }
  t.ok(recounts < estimates / 8, `${recounts} of ${estimates} estimates recounted the range`);
  t.end();
});

void t.test('rows that arrive faster than they are counted are attributed to the right ranges', (t) => {
  const valueBytes = 16_384;
  const count = 20_000;
  const orders = {
    ascending: (i: number) => i,
    descending: (i: number) => count - 1 - i,
    scattered: (i: number) => (i * 12_361) % count,
  };
  for (const [name, position] of Object.entries(orders)) {
    const rows = new Rows();
    for (let i = 0; i < count; i++) rows.put(key(position(i)), valueBytes);
    t.comment(name);
    near(t, Number(rows.ask().middle?.toString().slice(1, 7)), count / 2);
    near(t, rows.ask('', key(count / 4)).keys, count / 4);
    near(t, rows.ask(key(count / 4), '').keys, (count * 3) / 4);
  }
  t.end();
});

void t.test('without any count, sizes follow inserts, overwrites and shrinking values in adjacent ranges', (t) => {
  const rows = new Rows();
  rows.deleteRange('', '');
  const count = 10_000;
  for (const prefix of 'ab') for (let i = 0; i < count; i++) rows.put(prefix + key(i), 4_096);
  for (let i = 0; i < 3 * count; i++) {
    rows.put(`a${key(i % count)}`, 4_096);
    rows.put(`b${key(i % count)}`, 3_072);
    rows.put(`c${key(i)}`, 4_096);
  }
  const saved = rows.sizes.save();
  const sum = (field: 'keys' | 'bytes'): number => saved.reduce((total, bucket) => total + bucket[field], 0);
  const truth = rows.map.measure(none, none);
  near(t, sum('keys'), truth.keys);
  near(t, sum('bytes'), truth.bytes);
  t.equal(rows.counted, 0);
  near(t, rows.ask('a', 'b').keys, count);
  near(t, rows.ask('c', 'd').keys, 3 * count);
  t.end();
});

void t.test('under steady writes, counting keeps to its share of the time and reaches every range', (t) => {
  const rows = filled(6_400);
  const bounds = Array.from({ length: 16 }, (_, i) => [key(400 * i), key(400 * (i + 1))] as const);
  for (const range of bounds) rows.settle(...range);
  rows.sliceMs = 10;
  const prng = new Prng(3);
  const seconds = 300;
  const countedLate = new Set<string>();
  for (let second = 0; second < seconds; second++) {
    for (let i = 0; i < 2_000; i++) rows.put(key(prng.int(0, 6_399)), prng.int(1, 2_000));
    rows.nowMs += 1_000;
    for (const range of bounds) {
      const { counted } = rows;
      rows.ask(...range);
      if (rows.counted > counted && second > 30) countedLate.add(range[0]);
    }
  }
  const countingMs = rows.nowMs - seconds * 1_000;
  t.ok(countingMs <= sizeCountBurstMs + rows.nowMs * sizeCountShare + 3 * rows.sliceMs, `${countingMs} ms`);
  t.equal(countedLate.size, bounds.length);
  t.end();
});

void t.test('slow lookups are made rarely, and the estimate still follows the inserts', (t) => {
  const rows = new Rows();
  rows.deleteRange('', '');
  rows.lookupMs = 1;
  const count = 400_000;
  for (let i = 0; i < count; i++) rows.sizes.notePut(Buffer.from(key(i)), zeros.subarray(0, 1_024));
  t.ok(rows.lookups < count / 500, `${rows.lookups} lookups`);
  const keys = rows.sizes.save().reduce((sum, bucket) => sum + bucket.keys, 0);
  near(t, keys, count);
  t.end();
});

void t.test('the deleted bytes follow the rows that are deleted, and not the average row', (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    const [prng, rows] = [new Prng(seed), new Rows()];
    rows.lookupMs = seed % 2 === 0 ? 0 : 0.1;
    const largeShare = 0.1 + 0.3 * prng.random();
    const sizes = Array.from({ length: 40_000 }, () => (prng.chance(largeShare) ? zeros.length : 2_000));
    sizes.forEach((bytes, i) => rows.put(key(i), bytes));
    rows.restart();
    const deletesLarge = seed % 3 > 0;
    let deletedBytes = 0;
    sizes.forEach((bytes, i) => {
      if (deletesLarge !== (bytes === zeros.length)) return;
      rows.delete(key(i));
      deletedBytes += bytes;
    });
    for (let i = 0; i < 40_000; i++) rows.delete(`${key(i)} is absent`);
    const ratio = rows.sizes.deletedBytes / deletedBytes;
    t.ok(ratio > 0.7 && ratio < 1.3, `seed ${seed} counts ${ratio.toFixed(2)} of the deleted bytes`);
  }
  t.end();
});

void t.test('saved sizes are complete after a restart, and counts correct what a crash has lost', (t) => {
  const rows = filled(8_000);
  rows.settle();
  for (let i = 4_000; i < 8_000; i++) rows.map.delete(Buffer.from(key(i)));
  rows.restart();
  t.strictSame(rows.ask(), { keys: 8_000, bytes: 800_000, complete: true });
  t.equal(rows.sizes.estimate(none, none, true).complete, false, 'a quota does not rely on them');
  rows.settle();
  t.strictSame(rows.sizes.estimate(none, none, true), { keys: 4_000, bytes: 400_000, complete: true });
  t.end();
});

void t.test('a range that was never counted remains incomplete after a restart', (t) => {
  const rows = filled(4_000);
  rows.ask();
  rows.restart();
  t.strictSame(rows.ask(), { keys: 800, bytes: 80_000, complete: false });
  t.end();
});
