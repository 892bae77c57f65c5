import { join } from 'node:path';
import t from 'tap';
import { PlainCollector } from '../../src/storage/rocksdb/plain_collector.js';
import { testDirectory } from '../support/test_directory.js';
import { loadTestedBinding } from './tested_binding.js';

const mib = 1024 * 1024;
const table = { number: 1, level: 6, bytes: 1_000 * mib, firstKeyHex: '61', lastKeyHex: '7A', oldestBlob: 0 };
const files = { tables: [table], blobs: [] };

for (const hasCompaction of [true, false]) {
  const kind = `${hasCompaction ? 'with' : 'without'} a manual compaction`;
  void t.test(`views that overlap without a gap do not stop the collector, ${kind}`, async (t) => {
    const { binding } = await loadTestedBinding();
    const real = await binding.open({ path: join(testDirectory(t), 'engine') });
    t.teardown(() => real.close());
    let [pushes, releasedBytes, nowMs, views] = [0, 0, 0, [1]];
    const push = (): boolean => ++pushes < 0;
    const db = Object.assign(real, {
      listFiles: () => files,
      prepareFlush: () => push,
      compact: hasCompaction ? push : undefined,
    });
    const room = { bytes: 10_000 * mib, reservedBytes: 0, pinnedBytes: 0, listedBytes: 0, unfinishedBytes: 0 };
    const counts = { releasedBytes: () => releasedBytes, writes: () => 0, largeRanges: () => 0, nowMs: () => nowMs };
    const around = { ...counts, room: () => room, views: () => views, isBusy: () => false };
    const collector = new PlainCollector(db, around, () => undefined);
    const countPushes = async (open: number[]): Promise<number> => {
      views = open;
      for (let step = 0; step < 5; step++) {
        nowMs += 5_000;
        await collector.step(false);
      }
      return pushes;
    };
    releasedBytes = 400 * mib;
    t.equal(await countPushes([1]), 0);
    t.equal(await countPushes([1, 2]), 0, 'the first view can still see the values');
    releasedBytes = 800 * mib;
    t.equal(await countPushes([2, 3]), 1);
    t.equal((await collector.measure(room)).hiddenBytes, 400 * mib, 'the later ones stay on the account');
    t.equal(await countPushes([3, 4]), 1);
    t.equal(await countPushes([4, 5]), 2);
    t.equal(await countPushes([6]), 2, 'nothing is left');
  });
}
