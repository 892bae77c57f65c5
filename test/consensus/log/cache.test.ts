import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { LogEntry } from '../../../src/raft/message.js';
import { LogBuffer } from '../../../src/consensus/log/segments/log_buffer.js';
import { loadReadsMax, readGapBytesMax } from '../../../src/consensus/log/limits.js';
import { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { assertRejects } from '../../support/assertions.js';
import { append, create, entry, openLog, readAll } from './support.js';

void t.test('the entry cache stays within its limit, and evicted entries are loaded from disk', async (t) => {
  const log = await openLog(new MemoryDisk(), { segmentBytes: 65_536, cacheBytesMax: 32_768 });
  await log.write([create(1), create(2)]);
  let largest = 0;
  for (let i = 1; i <= 1000; i++) {
    await log.write([append(1, entry(i, 1, `one ${i} ${'x'.repeat(100)}`)), append(2, entry(i, 3, `two ${i}`))]);
    largest = Math.max(largest, log.stats().cacheBytes);
  }
  t.ok(largest <= 32_768 + 8192, `${largest} bytes`);
  const group = must(log.group(1), 'group');
  t.type(group.entries(1000, 1001, 1), Array, 'the newest entry is in memory');
  t.equal(group.entries(1, 10, 1000), 'pending');
  t.strictSame(
    (await group.load(1, 10, 1000)).map((e) => e.index),
    [1, 2, 3, 4, 5, 6, 7, 8, 9],
  );
  t.equal((await readAll(log, 1)).length, 1000);
  t.equal((await readAll(log, 2))[499], '3:two 500');
  t.ok(log.stats().cacheBytes <= 32_768 + 8192, 'loaded entries are not kept');
  await log.close();
});

void t.test('entries() returns as many as fit, at least one, or the reason why it cannot', async (t) => {
  const log = await openLog(new MemoryDisk());
  await log.write([create(1, 5, 2), append(1, entry(6, 2, 'aaaa'), entry(7, 2, 'bbbb'), entry(8, 3, 'cccc'))]);
  const group = must(log.group(1), 'group');
  const indexes = (lo: number, hi: number, max: number): unknown => {
    const got = group.entries(lo, hi, max);
    return typeof got === 'string' ? got : got.map((e) => e.index);
  };
  t.strictSame(indexes(6, 9, 100), [6, 7, 8]);
  t.strictSame(indexes(6, 9, 8), [6, 7]);
  t.strictSame(indexes(6, 9, 0), [6]);
  t.strictSame(indexes(7, 8, 100), [7]);
  t.strictSame(indexes(5, 9, 100), 'compacted');
  t.strictSame(indexes(6, 10, 100), 'unavailable');
  t.equal(group.bytes(), 12);
  t.strictSame(
    [group.term(4), group.term(5), group.term(6), group.term(8), group.term(9)],
    ['compacted', 2, 2, 3, 'unavailable'],
  );
  await assertRejects(t, group.load(5, 6, 1), { code: 'entriesGone' });
  await log.close();
});

void t.test('a load that races with a truncation does not return replaced entries', async (t) => {
  const disk = new MemoryDisk();
  const log = await openLog(disk);
  await log.write([create(1)]);
  await log.write([append(1, entry(1, 1, 'a'), entry(2, 1, 'old'), entry(3, 1, 'old'))]);
  await log.close();
  const again = await openLog(disk);
  const group = must(again.group(1), 'group');
  t.equal(group.entries(1, 4, 100), 'pending');
  let release: () => void = () => undefined;
  disk.intercept = (operation) => {
    if (operation !== 'read') return undefined;
    disk.intercept = null;
    return new Promise<void>((resolve) => (release = resolve));
  };
  const loading = group.load(1, 4, 100);
  await new Promise(setImmediate);
  await again.write([append(1, entry(2, 2, 'new'))]);
  release();
  t.strictSame(
    (await loading).map((e) => e.data.toString()),
    ['a'],
  );
  t.strictSame(await readAll(again, 1), ['1:a', '2:new']);
  await again.close();
});

void t.test('a segment is not recycled while it is being read', async (t) => {
  const disk = new MemoryDisk();
  const log = await openLog(disk, { segmentBytes: 4096, cacheBytesMax: 16_384 });
  await log.write([create(1)]);
  for (let i = 1; i <= 300; i++) await log.write([append(1, entry(i, 1, `value ${i} ${'x'.repeat(50)}`))]);
  const group = must(log.group(1), 'group');
  t.equal(group.entries(1, 2, 1), 'pending');
  let release: () => void = () => undefined;
  disk.intercept = (operation) => {
    if (operation !== 'read') return undefined;
    disk.intercept = null;
    return new Promise<void>((resolve) => (release = resolve));
  };
  const loading = assertRejects(t, group.load(1, 2, 1), { code: 'entriesGone' });
  await new Promise(setImmediate);
  const before = disk.counts.get('rename') ?? 0;
  await log.write([{ kind: 'compact', groupId: 1, index: 299, term: 1 }]);
  for (let i = 301; i <= 310; i++) await log.write([append(1, entry(i, 1, 'x'))]);
  t.equal(disk.counts.get('rename') ?? 0, before, 'the file waits for the read');
  release();
  await loading;
  for (let i = 311; i <= 320; i++) await log.write([append(1, entry(i, 1, 'x'))]);
  await log.close();
  t.ok((disk.counts.get('rename') ?? 0) > before);
});

void t.test('a returned entry is unaffected when the log reuses its buffers', async (t) => {
  const log = await openLog(new MemoryDisk(), { segmentBytes: 65_536, cacheBytesMax: 16_384 });
  await log.write([create(1)]);
  const kept: LogEntry[] = [];
  for (let i = 1; i <= 1000; i++) {
    await log.write([append(1, entry(i, 1, `${i} ${'x'.repeat(i % 200)}`))]);
    const got = must(log.group(1), 'group').entries(i, i + 1, 1000);
    if (typeof got !== 'string') kept.push(...got);
  }
  t.equal(kept.length, 1000, 'the newest entry is in memory');
  const wrong = kept.filter((e) => e.data.toString() !== `${e.index} ${'x'.repeat(e.index % 200)}`);
  t.strictSame(wrong, []);
  await log.close();
});

void t.test('LogBuffer reuses an arena only after all of it is written and evicted', (t) => {
  const buffer = new LogBuffer(16_384, 4096);
  const arenas = new Set<Buffer>();
  const frames: number[] = [];
  let address = 0;
  for (let i = 0; i < 400; i++) {
    // A gap, as between two segments, in the middle of an arena.
    if (i % 7 === 0) address += 100;
    buffer.beginFrame(address, 500);
    arenas.add(buffer.buffer);
    frames.push(address);
    buffer.buffer.fill(i % 251, buffer.pos, buffer.pos + 500);
    buffer.pos += 500;
    address += 500;
    // The last three frames are not on disk.
    buffer.trim(address - 1500);
    for (const [n, at] of frames.entries()) {
      const piece = buffer.find(at);
      if (piece === null && n > i - 3) t.fail(`frame ${n} is being written and was forgotten`);
      if (piece !== null && piece.buffer[at - piece.shift] !== n % 251) t.fail(`frame ${n} was overwritten`);
    }
  }
  t.ok(arenas.size <= 7, `${arenas.size} arenas`);
  t.end();
});

void t.test('LogBuffer finds bytes by address across arenas, and evicts only written bytes', (t) => {
  const buffer = new LogBuffer(16_384, 4096);
  let address = 1000;
  for (let i = 0; i < 20; i++) {
    if (i === 10) address += 500;
    buffer.beginFrame(address, 1500);
    buffer.buffer.fill(i, buffer.pos, buffer.pos + 1500);
    buffer.pos += 1500;
    address += 1500;
  }
  t.ok(buffer.bytes > 16_384, 'nothing is written yet');
  const at = (a: number): number | undefined => {
    const piece = buffer.find(a);
    return piece === null ? undefined : piece.buffer[a - piece.shift];
  };
  t.strictSame(
    [at(999), at(1000), at(2499), at(2500), at(16_000), at(16_500), at(address - 1), at(address)],
    [undefined, 0, 0, 1, undefined, 10, 19, undefined],
  );
  buffer.trim(5000);
  t.equal(at(1000), undefined);
  t.equal(at(5500), 3, 'not written yet');
  buffer.trim(address);
  t.ok(buffer.bytes <= 16_384);
  t.equal(at(address - 1), 19);
  t.end();
});

void t.test('small entries between large ones are read a few at a time, and keep no read buffer alive', async (t) => {
  const disk = new MemoryDisk();
  const log = await openLog(disk, { segmentBytes: 1 << 20, cacheBytesMax: 16_384 });
  await log.write([create(1), create(2)]);
  const count = 4 * loadReadsMax;
  for (let i = 1; i <= count + 2; i++) {
    const gap = 'x'.repeat(i % 2 === 0 ? readGapBytesMax + 1 : readGapBytesMax / 2);
    await log.write([append(1, entry(i, 1, `small ${i}`)), append(2, entry(i, 1, gap))]);
  }
  const gate = Promise.withResolvers<undefined>();
  let reads = 0;
  disk.intercept = (operation) => {
    if (operation !== 'read') return undefined;
    reads++;
    return gate.promise;
  };
  const loading = must(log.group(1), 'group').load(1, count + 1, Infinity);
  await new Promise(setImmediate);
  t.equal(reads, loadReadsMax);
  gate.resolve(undefined);
  const entries = await loading;
  t.strictSame(
    entries.map((e) => e.data.toString()),
    Array.from({ length: count }, (_, i) => `small ${i + 1}`),
  );
  t.ok(entries.every((e) => e.data.buffer.byteLength <= Buffer.poolSize + 64));
  await log.close();
});
