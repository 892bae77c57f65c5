import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { inspectRaftLog } from '../../../src/consensus/log/opening/inspect_log.js';
import type { LogInspection, LogReport } from '../../../src/consensus/log/opening/inspect_log.js';
import { RaftLogError } from '../../../src/consensus/log/log_error.js';
import type { RaftLog } from '../../../src/consensus/log/raft_log.js';
import { Prng } from '../../../src/base/prng.js';
import { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { assertRejects } from '../../support/assertions.js';
import { append, create, directory, entry, openLog, readAll } from './support.js';
import { furtherTest, rounds } from '../../support/rounds.js';

const small = { segmentBytes: 4096 };

/** Returns the names and contents of all files, which an inspection must not change. */
function allBytes(disk: MemoryDisk): string {
  const twin = disk.clone();
  return twin
    .paths()
    .map((path) => `${path} ${twin.contents(path).toString('latin1')}`)
    .join('\n');
}

/** Inspects the log, and fails the test if that changes the disk. */
async function inspected(t: Tap, disk: MemoryDisk): Promise<LogInspection> {
  const before = allBytes(disk);
  const changes = disk.changes;
  const inspection = await inspectRaftLog(disk, directory);
  t.equal(disk.changes, changes, 'nothing was changed');
  t.ok(allBytes(disk) === before, 'every byte is as it was');
  return inspection;
}

type Tap = Pick<typeof t, 'equal' | 'ok'>;

async function entriesOf(inspection: LogInspection, groupId: number): Promise<string[]> {
  const out: string[] = [];
  for await (const page of inspection.entries(groupId)) {
    for (const { index, entry: e } of page)
      out.push(e === null ? `${index} damaged` : `${e.term}:${e.data.toString()}`);
  }
  return out;
}

async function busyLog(disk: MemoryDisk): Promise<RaftLog> {
  const log = await openLog(disk.mount(), { ...small, onFatal: () => undefined });
  await log.write([create(1), create(2, 5, 5), create(3)]);
  for (let i = 1; i <= 60; i++) {
    await log.write([append(1, entry(i, 1, `one ${i} ${'x'.repeat(60)}`)), append(2, entry(5 + i, 5, `two ${i}`))]);
    if (i % 20 === 0) await log.write([{ kind: 'compact', groupId: 1, index: i - 4, term: 1 }]);
  }
  const hardState = { term: 7, vote: 2, commit: 0 };
  await log.write([{ kind: 'append', groupId: 3, hardState, entries: [entry(1, 7, 'three')] }]);
  return log;
}

t.test('inspecting a closed log reports the same state as opening it', async (t) => {
  const disk = new MemoryDisk();
  const log = await busyLog(disk);
  await log.close();
  const inspection = await inspected(t, disk);
  const { report } = inspection;
  t.equal(report.tail?.state, 'closed');
  t.strictSame([report.missing, report.damagedStretches, report.identityGood], [null, 0, true]);
  t.strictSame(report.groups.find((g) => g.groupId === 3)?.hardState, { term: 7, vote: 2, commit: 0 });
  const batches = report.segments.filter((s) => s.batches > 0);
  t.ok(batches.length >= 2, `${batches.length} segments with batches`);
  for (const [i, s] of batches.entries()) {
    if (i > 0) t.equal(s.firstBatch, must(batches[i - 1], 'segment before').lastBatch + 1, 'batches run on');
    t.equal(s.lastBatch - s.firstBatch + 1, s.batches);
  }
  t.ok(report.segments.some((s) => s.state === 'current'));
  const shown = await Promise.all([1, 2, 3].map((id) => entriesOf(inspection, id)));
  await inspection.close();
  const again = await openLog(disk, small);
  for (const [i, id] of [1, 2, 3].entries()) {
    const group = must(again.group(id), 'group');
    const g = must(report.groups[i], 'inspected group');
    t.strictSame([g.groupId, g.firstIndex, g.lastIndex], [id, group.firstIndex(), group.lastIndex()]);
    t.strictSame([g.lastTerm, g.bytes, g.damaged], [group.term(group.lastIndex()), group.bytes(), false]);
    t.strictSame(shown[i], await readAll(again, id));
  }
  await again.close();
});

t.test('a torn tail is reported, but is neither truncated nor treated as corruption', async (t) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= rounds(40); seed++) {
    const disk = new MemoryDisk({ prng: new Prng(seed) });
    const log = await busyLog(disk);
    const next = 61 + (seed % 8);
    for (let i = 61; i < next; i++) await log.write([append(1, entry(i, 1, 'z'.repeat(90)))]);
    // Allow one write (a batch or the seal before it), but not its sync.
    disk.crashAfter = 1;
    await assertRejects(t, log.write([append(1, entry(next, 1, 'y'.repeat(seed * 40)))]), { code: 'failed' });
    disk.powerCut();
    const inspection = await inspected(t, disk);
    const { report } = inspection;
    t.equal(report.damagedStretches, 0);
    t.notOk(report.groups.some((g) => g.damaged));
    seen.add(must(report.tail, 'tail').state);
    const shown = await entriesOf(inspection, 1);
    await inspection.close();
    const again = await openLog(disk, small);
    t.strictSame(shown, await readAll(again, 1));
    await again.close();
  }
  t.strictSame([...seen].sort(), ['open', 'torn']);
});

furtherTest(t, 'with any flipped byte, an inspection agrees with recovery and changes nothing', async (t) => {
  const disk = new MemoryDisk();
  await (await busyLog(disk)).close();
  let damaged = 0;
  for (const path of disk.paths()) {
    const length = disk.clone().contents(path).length;
    for (let at = 0; at < length; at += 11) {
      const twin = disk.clone();
      const bytes = twin.contents(path);
      bytes[at] = must(bytes[at], 'byte') ^ (1 << (at % 8));
      const { changes } = twin;
      const report = await reportOf(twin);
      if (twin.changes !== changes) t.fail(`flip at ${path}:${at}: the inspection changed the disk`);
      const log = await openLog(twin, small).catch((error: unknown) => (error as RaftLogError).code);
      if (typeof log === 'string' || typeof report === 'string') {
        t.equal(report, log, `flip at ${path}:${at}`);
        continue;
      }
      const reported = report.groups.filter((g) => g.damaged).map((g) => g.groupId);
      const found = [...log.damaged].sort((a, b) => a - b);
      if (reported.join() !== found.join())
        t.fail(`flip at ${path}:${at}: reported ${reported.join()}, found ${found.join()}`);
      if (found.length > 0) {
        damaged++;
        t.ok(report.damagedStretches > 0, 'the damaged stretch is named');
      }
      await log.close();
    }
  }
  t.ok(damaged > 100, `${damaged} flips hit a shard`);
});

async function reportOf(disk: MemoryDisk): Promise<LogReport | string> {
  try {
    const inspection = await inspectRaftLog(disk, directory);
    await inspection.close();
    return inspection.report;
  } catch (error) {
    if (error instanceof RaftLogError) return error.code;
    throw error;
  }
}

t.test('a log with a missing segment is reported with the reason why it cannot be opened', async (t) => {
  const disk = new MemoryDisk();
  await (await busyLog(disk)).close();
  const paths = disk.paths().filter((path) => path.endsWith('.log'));
  await disk.unlink(must(paths[1], 'second segment'));
  const inspection = await inspected(t, disk);
  t.match(inspection.report.missing, /not all of them exist|is missing/);
  t.ok(inspection.report.segments.length >= 2);
  await inspection.close();
  for (const path of paths) if (path !== paths[1]) await disk.unlink(path);
  const rest = await inspected(t, disk);
  t.match(rest.report.missing, /none of its segments/);
  await rest.close();
});

t.test('a missing log, a renamed segment and a corrupt header each have their own error code', async (t) => {
  await assertRejects(t, inspectRaftLog(new MemoryDisk(), directory), { name: 'RaftLogError', code: 'noLog' });
  const make = async (): Promise<MemoryDisk> => {
    const disk = new MemoryDisk();
    await (await busyLog(disk)).close();
    return disk;
  };
  const renamed = await make();
  await renamed.rename(
    must(
      renamed.paths().find((p) => p.endsWith('.log')),
      'segment',
    ),
    `${directory}/000000000099.log`,
  );
  await assertRejects(t, inspectRaftLog(renamed, directory), { code: 'segmentForeign' });
  const headless = await make();
  headless
    .contents(
      must(
        headless.paths().find((p) => p.endsWith('.log')),
        'segment',
      ),
    )
    .fill(0, 0, 1024);
  await assertRejects(t, inspectRaftLog(headless, directory), { code: 'segmentHeaderDamaged' });
});

t.test('entries come in pages, and an unknown shard has none', async (t) => {
  const disk = new MemoryDisk();
  const log = await openLog(disk, { segmentBytes: 65_536 });
  await log.write([create(1)]);
  const entries = Array.from({ length: 9000 }, (_, i) => entry(i + 1, 1, `e${i + 1}`));
  await log.write([append(1, ...entries)]);
  await log.close();
  const inspection = await inspected(t, disk);
  let pages = 0;
  let next = 1;
  for await (const page of inspection.entries(1)) {
    pages++;
    for (const { index, entry: e } of page)
      if (index !== next++ || e?.data.toString() !== `e${index}`) t.fail(`${index}`);
  }
  t.equal(next, 9001);
  t.ok(pages >= 3, `${pages} pages`);
  await assertRejects(t, inspection.entries(2).next(), { code: 'entriesGone' });
  await inspection.close();
});
