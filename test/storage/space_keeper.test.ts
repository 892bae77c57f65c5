import { rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { freeBytes } from '../../src/storage/directory_space.js';
import { PlainCollector } from '../../src/storage/rocksdb/plain_collector.js';
import type { Database } from '../../src/storage/rocksdb/rocksdb_binding.js';
import { SpaceKeeper } from '../../src/storage/space/space_keeper.js';
import { testDirectory } from '../support/test_directory.js';

// The files are sparse, and so large that other users of the file system do not matter.
const unit = 64 * 1024 ** 3;

interface Disk {
  /** The free space beyond a flush's need. The next compaction copies 4 units. */
  readonly room: number;
  readonly obsolete: number;
  readonly isBusy?: boolean;
  /** Whether a flush deletes the obsolete file. */
  readonly purges?: boolean;
}

/** Returns the dead units at the start, and the flushes of an idle engine without deletes. */
async function run(t: Test, { room, obsolete, isBusy = false, purges = true }: Disk, isSpaceLow: boolean) {
  const directory = testDirectory(t);
  const sizes = { '000001.blob': obsolete * unit, '000002.sst': 4 * unit };
  for (const [name, bytes] of Object.entries(sizes)) {
    writeFileSync(join(directory, name), '');
    truncateSync(join(directory, name), bytes);
  }
  const table = { number: 2, level: 6, bytes: 4 * unit, firstKeyHex: '61', lastKeyHex: '7A', oldestBlob: 0 };
  let flushes = 0;
  const db = {
    getMany: () => [],
    listFiles: () => ({ tables: [table], blobs: [] }),
    compactionState: () => ({ isBusy, bufferedDeletes: 0, level0Files: 3, debtBytes: 0 }),
    space: () => ({
      ...{ listedBytes: table.bytes, garbageBytes: 0, pinnedBytes: 0 },
      ...{ flushBytes: freeBytes(directory) - room * unit, compactionBytes: table.bytes, tableCopyBytes: table.bytes },
    }),
    prepareFlush: () => () => {
      flushes++;
      if (purges) rmSync(join(directory, '000001.blob'));
      return false;
    },
  } as unknown as Database;
  const [sizeCounts, applier] = [
    { replacedBytes: 0, writeCount: 0 },
    { largeRanges: 0, deletedBytes: 0 },
  ];
  const activity = { sizes: { ...sizeCounts, deletedBytes: 0 }, applier, views: () => [], nowMs: () => 0 };
  const keeper = new SpaceKeeper(db, directory, activity);
  keeper.collector = new PlainCollector(db, keeper.surroundings, () => undefined);
  const { deadBytes } = await keeper.measure();
  for (let call = 0; call < 50; call++) keeper.flush(isSpaceLow);
  return { dead: deadBytes / unit, flushes };
}

t.test('one flush deletes obsolete files if the compaction after it fits with their space', async (t) => {
  const failures = [];
  for (const isSpaceLow of [true, false])
    for (const room of [-0.5, 0.5, 2.5, 4.5])
      for (const obsolete of [0, 1, 2, 5])
        for (const variant of [{}, { purges: false }, { isBusy: true }]) {
          const disk: Disk = { room, obsolete, ...variant };
          const dead = disk.isBusy === true ? 0 : obsolete;
          const expected = { dead, flushes: Number(dead > 0 && room > 0 && room + obsolete > 4) };
          const found = await run(t, disk, isSpaceLow);
          if (JSON.stringify(found) !== JSON.stringify(expected)) failures.push({ disk, isSpaceLow, found, expected });
        }
  t.strictSame(failures, []);
});
