import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { listSegments, readSegment, writeSegment } from '../../../src/tools/backup/archive.js';
import { Archiver } from '../../../src/tools/backup/archiver.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { findWindows, mergeWindows, planPointInTime } from '../../../src/tools/backup/restore_plan.js';
import { SegmentWriter } from '../../../src/tools/backup/segment_writer.js';
import { assertRejects } from '../../support/assertions.js';
import { keyspace, ModelSite } from '../mirror/support/model_sites.js';
import { fullBackup, memoryTarget, readAllManifests, restoreAndList } from './support/backup_rig.js';

for (const archiver of ['runs through', 'starts after'] as const) {
  t.test(`an archiver that ${archiver} a restore continues from a new backup`, async (t) => {
    const clock = new VirtualClock();
    const site = await ModelSite.start(clock, 1, 1);
    t.teardown(() => site.stop());
    const { cluster } = site;
    const target = memoryTarget();
    const messages: string[] = [];
    const start = (): (() => Promise<void>) => {
      const stopping = new AbortController();
      const running = new Archiver(cluster, target, {
        keyspaces: [],
        intervalMs: 500,
        createBackup: async () => (await createBackup(cluster, target, fullBackup)).manifest,
        report: () => Promise.resolve(),
        log: (text) => void messages.push(text),
        signal: stopping.signal,
      }).run();
      return () => (stopping.abort(), clock.resolve(running));
    };
    const write = async (key: string, waitMs = 2_000): Promise<void> => {
      await clock.resolve(site.with((client) => client.set(key, 'v')));
      await clock.advance(waitMs);
    };
    let stop = start();
    await write('kept');
    site.takeSnapshot();
    await write('lost');
    if (archiver === 'starts after') await stop();
    await clock.resolve(site.rollBack('monday'));
    if (archiver === 'starts after') stop = start();
    await write('later', 30_000);
    await write('last');
    await stop();
    t.match(messages.join(), /continues from a new backup: .* a restore/);
    const backups = await readAllManifests(target);
    const windows = await findWindows(target, backups);
    t.equal(mergeWindows(windows).length, 2, 'no backup is rolled forward across the restore');
    const plan = (point: Parameters<typeof planPointInTime>[3]) =>
      planPointInTime(target, backups, keyspace, point, String);
    const restore = async (point: Parameters<typeof plan>[0]): Promise<string[]> => {
      const entries = await clock.resolve(restoreAndList(cluster, target, await plan(point)));
      return entries.map((line) => line.slice(0, line.indexOf('=')));
    };
    const { id, last } = must(windows[0], 'a window');
    t.strictSame(await restore('latest'), ['kept', 'last', 'later']);
    t.strictSame(await restore({ revision: last.revision }), ['kept', 'lost'], 'the lost writes stay available');

    // A restore with clocks that are behind repeats revisions, which then prove nothing.
    const segment = must(
      await readSegment(target, id, must((await listSegments(target, id)).at(-1), 'bounds')),
      'a segment',
    );
    const cut = { ...segment.cut, timeline: 0 };
    const writer = new SegmentWriter(target, id, cluster.runtime, cut);
    await assertRejects(t, clock.resolve(site.with(({ history }) => writer.catchUp(history))), {
      details: { reason: 'CURSOR_EXPIRED' },
    });
    await writeSegment(target, id, { ...segment, cut });
    await assertRejects(t, plan('latest'), /from before and after a restore/);
  });
}
