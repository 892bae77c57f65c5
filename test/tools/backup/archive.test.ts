import t, { type Test } from 'tap';
import { findDropTime, listSegments, segmentName } from '../../../src/tools/backup/archive.js';
import { Archiver, type ArchiverOptions } from '../../../src/tools/backup/archiver.js';
import type { BackupTarget } from '../../../src/tools/backup/backup_target.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import {
  findWindows,
  mergeWindows,
  planPointInTime,
  type RestorePoint,
} from '../../../src/tools/backup/restore_plan.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { SegmentWriter } from '../../../src/tools/backup/segment_writer.js';
import { verifyArchive } from '../../../src/tools/backup/verify_backup.js';
import { must } from '../../../src/base/assert.js';
import { eventually } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import {
  clusterFor,
  fullBackup,
  listEntries,
  memoryTarget,
  restoreAndList,
  plainRestore,
  readAllManifests,
} from './support/backup_rig.js';
import { furtherTest } from '../../support/rounds.js';

const hourMs = 3_600_000;
const iso = (timeMs: number): string => new Date(timeMs).toISOString();

async function setUp(t: Test, retainMs = hourMs) {
  const { cluster, saved } = await clusterFor(t, { keyspace: { splitKeys: ['m'] } });
  const { raw } = await cluster.connect();
  if (retainMs > 0) await raw.history.setRetention(retainMs);
  const target = memoryTarget();
  const id = { clusterId: raw.clusterId, keyspaceId: raw.keyspaceId };
  const restore = async (point: RestorePoint, prefix?: Buffer): Promise<string[]> => {
    const plan = await planPointInTime(target, await readAllManifests(target), 'default', point, iso);
    return restoreAndList(saved, target, plan, prefix);
  };
  const startWriter = async (): Promise<SegmentWriter> => {
    const { manifest } = await createBackup(saved, target, fullBackup);
    return new SegmentWriter(target, id, saved.runtime, must(manifest.keyspaces[0]?.consistent, 'a cut').cut);
  };
  const startArchiver = (options: Partial<ArchiverOptions> = {}, files: BackupTarget = target) => {
    const stopping = new AbortController();
    const messages: string[] = [];
    let [archivedToMs, backups] = [0, 0];
    const running = new Archiver(saved, files, {
      keyspaces: [],
      intervalMs: 20,
      createBackup: async () => (await createBackup(saved, target, fullBackup).finally(() => backups++)).manifest,
      report: async (timeMs) => void (archivedToMs = timeMs),
      log: (text) => messages.push(text),
      signal: stopping.signal,
      ...options,
    }).run();
    const caughtUp = (timeMs = cluster.now()): Promise<unknown> =>
      Promise.race([
        running,
        eventually('the archive catches up', () => (backups > 0 && archivedToMs > timeMs) || null),
      ]);
    const stop = (): Promise<void> => {
      stopping.abort();
      return running;
    };
    return { running, messages, caughtUp, stop };
  };
  const countPeriods = async (): Promise<number> =>
    mergeWindows(await findWindows(target, await readAllManifests(target))).length;
  return { cluster, saved, raw, target, id, restore, startWriter, startArchiver, countPeriods };
}

t.test('every archived point in time can be restored, by time or revision and for a prefix', async (t) => {
  const { cluster, raw, restore, startWriter } = await setUp(t);
  await raw.set('order/old', 'in the backup');
  const writer = await startWriter();
  const steps = [
    () => raw.write({ mutations: ['a', 'order/1'].map((key) => ({ type: 'set', key, value: '1' })) }),
    () => raw.set('order/1', '2', { expireInMs: hourMs }),
    () => raw.deleteRange({ prefix: 'order/' }),
    () => raw.set('order/2', '3'),
    () => raw.delete('a'),
    () => raw.set('order/2', 'expires before the restore', { expireInMs: 1 }),
  ];
  const states: { timeMs: number; revision: number; entries: string[] }[] = [];
  for (const [at, step] of steps.entries()) {
    await step();
    await cluster.advance(100);
    states.push({
      timeMs: cluster.now(),
      revision: await raw.history.closeRevision(),
      entries: await listEntries(raw),
    });
    await cluster.advance(100);
    if (at % 3 === 2) await writer.catchUp(raw.history);
  }
  for (const { timeMs, entries } of states) t.strictSame(await restore({ timeMs }), entries);
  const { revision, entries } = must(states[1], 'a state');
  t.strictSame(await restore({ revision }), entries);
  t.strictSame(await restore({ revision }, Buffer.from('order/')), entries.slice(1));
  t.strictSame(await restore('latest'), []);
  const window = `outside the archive .* available from \\S+ to ${iso(writer.position.timeMs)}`;
  await assertRejects(t, restore({ timeMs: cluster.now() - hourMs }), {
    code: 'NOT_FOUND',
    message: RegExp(`${window}$`),
  });
  for (const point of [{ timeMs: cluster.now() + 1 }, { revision: writer.position.revision + 1 }]) {
    await assertRejects(t, restore(point), { code: 'NOT_FOUND', message: RegExp(`${window}; wait .* --at latest$`) });
  }
});

t.test('a time selects the last earlier cut if revisions have run ahead of the time', async (t) => {
  const { cluster, raw, restore, startWriter } = await setUp(t);
  await raw.write({ mutations: [{ type: 'set', key: 'a', value: '0' }], after: (cluster.now() + 24 * hourMs) * 1000 });
  const writer = await startWriter();
  await raw.set('a', '1');
  await writer.catchUp(raw.history);
  await cluster.advance(100);
  const timeMs = cluster.now();
  await cluster.advance(100);
  await raw.set('a', '2');
  await writer.catchUp(raw.history);
  t.strictSame([await restore({ timeMs }), await restore('latest')], [['a=1 0 0'], ['a=2 0 0']]);
});

t.test('an idle keyspace adds no files, verify finds corruption, and pruning follows the backups', async (t) => {
  const { cluster, saved, raw, target, id, restore, startWriter } = await setUp(t);
  const writer = await startWriter();
  for (const value of ['1', '2', '3', null, null, null]) {
    if (value !== null) await raw.set('a', value);
    await cluster.advance(10);
    await writer.catchUp(raw.history);
  }
  const segments = await listSegments(target, id);
  t.equal(segments.length, 4);
  const backup = must((await readAllManifests(target))[0], 'a backup');
  t.strictSame(await verifyArchive(target, backup), { segments: 4, problems: [] });
  await target.put(must((await target.list('archive'))[0], 'a chunk'), Buffer.from('damaged'));
  await assertRejects(t, restore('latest'), { code: 'DAMAGED' });
  await target.remove(segmentName(id, must(segments[1], 'a segment')));
  assertMatch(t, (await verifyArchive(target, backup)).problems, [/is corrupt/, /is missing the segment before/]);

  await raw.set('b', 'before the backup');
  await createBackup(saved, target, { ...fullBackup, keep: 1 });
  t.strictSame(await target.list('archive'), []);
  await raw.set('b', 'after the backup');
  await writer.catchUp(raw.history);
  t.strictSame(await restore('latest'), await listEntries(raw));
});

furtherTest(
  t,
  'pruning keeps the last backup of an archived keyspace, even after the keyspace is dropped',
  async (t) => {
    const { saved, raw, target, restore, startWriter } = await setUp(t);
    await raw.set('a', 'in the backup');
    const writer = await startWriter();
    await raw.set('b', 'in the archive');
    await writer.catchUp(raw.history);
    await saved.admin.createKeyspace('other', { replicas: 1, wait: true });
    const backUpOther = async (): Promise<number> =>
      (await createBackup(saved, target, { ...fullBackup, keyspaces: ['other'], keep: 1 })).removed.length;
    t.strictSame([await backUpOther(), await backUpOther()], [0, 1]);
    t.strictSame(await restore('latest'), await listEntries(raw));
    const entries = await listEntries(raw);
    await saved.admin.dropKeyspace('default');
    await createBackup(saved, target, { ...fullBackup, keep: 1 });
    t.equal((await readAllManifests(target)).length, 2);
    t.strictSame(await restore('latest'), entries);
  },
);

furtherTest(t, 'the archiver survives failures and restarts without a gap, and archives last writes', async (t) => {
  const { cluster, raw, target, restore, startArchiver, countPeriods } = await setUp(t);
  let failures = 0;
  const put: BackupTarget['put'] = (name, content) =>
    failures-- > 0 ? Promise.reject(new Error('the disk is full')) : target.put(name, content);
  const first = startArchiver({}, { ...target, put });
  await first.caughtUp();
  failures = 2;
  await raw.set('a', '1');
  await first.caughtUp();
  assertMatch(t, first.messages.slice(1), [/will be retried: the disk is full/, /the disk is full/, /has resumed/]);
  await raw.set('a', '2');
  await first.stop();
  t.strictSame(await restore('latest'), ['a=2 0 0']);

  await raw.set('a', 'while no archiver ran');
  await cluster.advance(100);
  const timeMs = cluster.now();
  await cluster.advance(100);
  await raw.delete('a');
  const second = startArchiver();
  await second.caughtUp();
  await second.stop();
  t.strictSame(await restore({ timeMs }), ['a=while no archiver ran 0 0']);
  t.equal(await countPeriods(), 1);
});

furtherTest(t, 'after a gap in the change log the archiver starts from a new backup', async (t) => {
  const { cluster, raw, target, restore, startArchiver, countPeriods } = await setUp(t);
  const archiver = startArchiver();
  await archiver.caughtUp();
  await raw.history.setRetention(0);
  await raw.set('a', 'not logged');
  await eventually('the failure is logged', () => archiver.messages.some((text) => text.includes('is off')) || null);
  const timeMs = cluster.now();
  await raw.history.setRetention(hourMs);
  await archiver.caughtUp();
  await raw.set('b', 'logged');
  await archiver.stop();
  t.strictSame(await restore('latest'), await listEntries(raw));
  await assertRejects(t, restore({ timeMs }), { code: 'NOT_FOUND', message: /available .*, and from/ });
  t.equal(await countPeriods(), 2);
  t.strictSame((await verifyArchive(target, must((await readAllManifests(target))[0], 'a backup'))).problems, []);
});

t.test('the archiver waits for an interrupted backup to expire', async (t) => {
  const { cluster, saved, raw, target, startArchiver } = await setUp(t);
  await raw.set('a', '1');
  await assertRejects(t, createBackup(saved, target, { ...fullBackup, signal: AbortSignal.abort() }), {
    name: 'AbortError',
  });
  const archiver = startArchiver({ intervalMs: 30_000 });
  await eventually('it waits', () => archiver.messages.some((text) => text.includes('in progress')) || null);
  await cluster.advance(62_000);
  await archiver.caughtUp(0);
  await archiver.stop();
  t.equal((await readAllManifests(target)).length, 1);
});

t.test('a continuous backup needs a keyspace with history', async (t) => {
  const { startArchiver } = await setUp(t, 0);
  for (const keyspaces of [[], ['default']]) {
    await assertRejects(t, startArchiver({ keyspaces }).running, {
      code: 'NO_HISTORY',
      message: /keyspace history set/,
    });
  }
  await assertRejects(t, startArchiver({ keyspaces: ['typo'] }).running, { code: 'NOT_FOUND' });
});

furtherTest(t, 'a keyspace that is dropped and restored under its name is archived again', async (t) => {
  const { cluster, saved, raw, target, id, restore, startArchiver } = await setUp(t);
  await raw.set('a', 'before');
  const archiver = startArchiver();
  await archiver.caughtUp();
  await saved.admin.dropKeyspace('default');
  await eventually('the drop is recorded', async () => (await findDropTime(target, id)) < Infinity || null);
  const plan = await planPointInTime(target, await readAllManifests(target), 'default', 'latest', iso);
  await restoreKeyspace(saved, target, plan, { ...plainRestore, name: 'default' });
  await archiver.caughtUp();
  await (await cluster.connect()).raw.set('b', 'after');
  await archiver.stop();
  t.strictSame(await restore('latest'), ['a=before 0 0', 'b=after 0 0']);
});
