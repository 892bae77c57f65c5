import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import type { RowRange } from '../../src/storage/keys.js';
import {
  DeferredRanges,
  type RowWrite,
  type StoredRows,
  visibleParts,
} from '../../src/storage/rocksdb/deferred_ranges.js';

const limits = { sliceKeys: 3, gapKeys: 2, rangesMax: 4 };
const everything = { start: Buffer.from([0]), end: Buffer.from([0xff]) };
const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');
const text = (buffer: Buffer): string => buffer.toString('latin1');

class MapRows implements StoredRows {
  readonly map = new Map<string, string>();
  afterCommit = (): void => undefined;

  read({ start, end }: RowRange, limit: number) {
    return [...this.map]
      .filter(([key]) => key >= text(start) && key < text(end))
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .slice(0, limit)
      .map(([key, value]) => ({ key: bytes(key), value: bytes(value) }));
  }

  commit(writes: readonly RowWrite[]): void {
    for (const [key, value] of writes) {
      if (value === null) this.map.delete(text(key));
      else this.map.set(text(key), text(value));
    }
    this.afterCommit();
  }

  show(parts: readonly RowRange[]): string {
    const rows = parts.flatMap((part) => this.read(part, Infinity));
    return rows.map(({ key, value }) => `${text(key)}=${text(value)}`).join();
  }
}

for (const seed of [1, 2, 3]) {
  void t.test(`reads match a model, also after a crash at any commit, seed ${seed}`, async (t) => {
    const prng = new Prng(seed);
    // Keys that end with a zero byte are the direct successors of others.
    const randomKey = (): Buffer => bytes(`k${prng.int(10, 59)}${'\0'.repeat(prng.int(0, 1))}`);
    const [stored, model] = [new MapRows(), new MapRows()];
    let deferred = new DeferredRanges(stored, limits);
    const mismatches: string[] = [];
    const check = (ranges: DeferredRanges, range: RowRange): void => {
      const [seen, expected] = [stored.show(visibleParts(ranges.current, range)), model.show([range])];
      if (seen !== expected) mismatches.push(`${seen} instead of ${expected}`);
    };
    stored.afterCommit = () => check(new DeferredRanges(stored, limits), everything);
    let mostRanges = 0;
    for (let round = 0; round < 1_000; round++) {
      const range = { start: randomKey(), end: randomKey() };
      const choice = prng.int(0, 19);
      if (choice < 2 && range.start.compare(range.end) < 0) {
        model.commit(model.read(range, Infinity).map(({ key }) => [key, null]));
        deferred.add(range);
      } else if (choice < 15) {
        const write = (): RowWrite => [randomKey(), prng.int(0, 9) === 0 ? null : bytes(String(round))];
        const writes = Array.from({ length: prng.int(1, 6) }, write);
        deferred.prepareForWrites(writes);
        model.commit(writes);
        stored.commit(writes);
      } else if (choice < 19) deferred.step();
      else deferred = new DeferredRanges(stored, limits);
      check(deferred, range);
      const isLive = stored.map.has(text(range.start)) && !deferred.covers(range.start);
      if (isLive !== model.map.has(text(range.start))) mismatches.push(`a get of ${text(range.start)}`);
      mostRanges = Math.max(mostRanges, deferred.current.length);
    }
    t.strictSame(mismatches.slice(0, 3), []);
    t.equal(mostRanges, limits.rangesMax);
    while (deferred.current.length > 0) deferred.step();
    t.equal(stored.show([everything]), model.show([everything]), 'no deleted row and no marker is left');
  });
}

void t.test('deleting a range removes no row, and a step removes one slice', async (t) => {
  const stored = new MapRows();
  for (const key of 'abcdefgh') stored.map.set(key, '');
  const deferred = new DeferredRanges(stored, limits);
  const letters = { start: bytes('a'), end: bytes('z') };
  deferred.add(letters);
  t.equal(stored.read(letters, Infinity).length, 8);
  deferred.step();
  t.equal(stored.read(letters, Infinity).length, 8 - limits.sliceKeys);
});

void t.test('a write of distant keys leaves the rows between them to the background', async (t) => {
  const stored = new MapRows();
  for (let number = 1_000; number < 2_000; number++) stored.map.set(`k${number}`, '');
  const deferred = new DeferredRanges(stored, limits);
  const range = { start: bytes('k'), end: bytes('l') };
  deferred.add(range);
  const writes = ['k1990', 'k1010', 'k1500'].map((key): RowWrite => [bytes(key), bytes('new')]);
  deferred.prepareForWrites(writes);
  t.ok(stored.read(range, Infinity).length >= 1_000 - 2 * limits.gapKeys * writes.length);
  stored.commit(writes);
  t.equal(stored.show(visibleParts(deferred.current, range)), 'k1010=new,k1500=new,k1990=new');
});
