import t from 'tap';
import { AssertionError } from '../../../src/base/assert.js';
import {
  arenaBytesMax,
  readBytesMax,
  readGapBytesMax,
  syncSamplesMax,
  writeBytesMax,
} from '../../../src/consensus/log/limits.js';
import { EntryAccess, planReads, SegmentedGroup } from '../../../src/consensus/log/segmented_group.js';
import { Segment } from '../../../src/consensus/log/segments/segment.js';
import { SyncTimes } from '../../../src/consensus/log/log_writer.js';
import type { LogEntry } from '../../../src/raft/message.js';
import { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { assertThrows } from '../../support/assertions.js';
import { append, create, entry, openLog } from './support.js';

void t.test('records that do not fit into the open batch go into the next one', async (t) => {
  const disk = new MemoryDisk();
  const log = await openLog(disk, { segmentBytes: 24 << 20 });
  await log.write([create(1)]);
  const before = log.stats().syncs;
  const half = Buffer.alloc(arenaBytesMax / 2 + 1);
  await Promise.all([1, 2, 3].map((i) => log.write([append(1, entry(i, 1, half))])));
  t.equal(log.stats().syncs - before, 3);
  await Promise.all([4, 5, 6].map((i) => log.write([append(1, entry(i, 1, 'small'))])));
  t.equal(log.stats().syncs - before, 5, 'the first is written immediately, and the others share a batch');
  await log.close();
});

void t.test('a write above the size limit fails an assertion before it changes anything', async (t) => {
  const log = await openLog(new MemoryDisk());
  await log.write([create(1)]);
  const data = Buffer.alloc(1 << 20);
  const entries: LogEntry[] = [];
  for (let index = 1; index <= writeBytesMax / data.length; index++) entries.push({ index, term: 1, type: 0, data });
  assertThrows(t, () => log.take([append(1, ...entries)]), AssertionError);
  t.equal(log.group(1)?.lastIndex(), 0);
  await log.close();
});

void t.test('reads merge nearby entries up to a size limit, forwards and within one segment', (t) => {
  const host = new EntryAccess(0);
  const { table } = host;
  table.push(new Segment(1, 0, 100 << 20, 0));
  table.push(new Segment(2, 100 << 20, 100 << 20, 0));
  const group = new SegmentedGroup(1, host);
  const runs = (...places: [number, number][]): number[] =>
    planReads(
      places.map(([address, length], i) => ({ group, index: i + 1, address, length })),
      table,
    ).map((run) => run.length);
  t.strictSame(runs([2000, 100], [2200, 100], [2400, 100]), [3]);
  t.strictSame(runs([2000, 100], [2117 + readGapBytesMax, 100]), [2], 'a small gap is read over');
  t.strictSame(runs([2000, 100], [2118 + readGapBytesMax, 100]), [1, 1], 'a large one is skipped');
  t.strictSame(runs([2400, 100], [2000, 100]), [1, 1], 'relocated entries are stored after newer ones');
  t.strictSame(runs([2000, readBytesMax - 200], [2000 + readBytesMax, 100]), [1, 1]);
  t.strictSame(runs([(100 << 20) - 200, 100], [100 << 20, 100]), [1, 1], 'another segment, another file');
  t.end();
});

void t.test('sync percentiles are those of the newest samples', (t) => {
  const times = new SyncTimes();
  t.equal(times.percentile(0.5), 0);
  for (let i = 0; i < 1000; i++) times.add(99);
  for (let i = 0; i < syncSamplesMax; i++) times.add(i);
  t.equal(times.percentile(0), 0);
  t.equal(times.percentile(0.5), syncSamplesMax / 2);
  t.equal(times.percentile(1), syncSamplesMax - 1);
  t.end();
});
