import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { BlobStore } from '../../../src/storage/accelerator/accelerator.js';
import { loadAddon } from '../../../src/storage/accelerator/addon.js';
import { CompactionGuard } from '../../../src/storage/accelerator/compaction_guard.js';
import { loadBinding } from '../../../src/storage/rocksdb/load_binding.js';
import type { Database } from '../../../src/storage/rocksdb/rocksdb_binding.js';
import { openRocksdbEngine } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { listCompactions, sumFiles } from '../../../src/storage/space/costs.js';
import { testDirectory } from '../../support/test_directory.js';
import { skip } from './availability.js';

const KiB = 1024;
const rowCount = 1_000;
const value = randomBytes(KiB);
const toKey = (row: number): Buffer => Buffer.from(`row/${String(row).padStart(5, '0')}`);

async function openPaused(path: string): Promise<{ db: Database; store: BlobStore }> {
  const { binding } = await loadBinding(['nxtedition']);
  const db = await binding.open({ path, accelerator: true, pausesCompactions: true });
  return { db, store: must(db.accelerator, 'the accelerator').blobStore };
}

function putRows(db: Database): void {
  const batch = db.newBatch();
  for (let row = 0; row < rowCount; row++) batch.put(toKey(row), value);
  batch.write(false);
}

async function sink(store: BlobStore, level: number, fileBytes: number): Promise<void> {
  await store.flush();
  const tables = (await store.listFiles()).tables.filter((table) => table.level === 0);
  if (!(await store.rewrite(tables, level, fileBytes))) throw new Error('the files are in use');
}

/** Leaves so many files in level 0 that RocksDB schedules a compaction while it opens the database. */
async function createOverdue(t: Test): Promise<string> {
  const path = join(testDirectory(t), 'engine');
  const { db, store } = await openPaused(path);
  for (let file = 0; file < 5; file++) {
    putRows(db);
    await store.flush();
  }
  await db.close();
  return path;
}

void t.test('an overdue compaction starts only once the guard has found room for it', { skip }, async (t) => {
  const { db, store } = await openPaused(await createOverdue(t));
  const room = { bytes: KiB, reservedBytes: 0, pinnedBytes: 0, listedBytes: 0, unfinishedBytes: 0 };
  const guard = new CompactionGuard(store, { room: () => room, views: () => [] }, 1);
  const { files, oversized } = await guard.check();
  t.strictSame(
    files.tables.map(({ level, isCompacting }) => [level, isCompacting]),
    new Array(5).fill([0, false]),
  );
  t.equal(oversized?.level, 0);
  room.bytes = 2 ** 40;
  await guard.check();
  while (db.compactionState().level0Files > 0) await sleep(5);
  await db.close();
});

void t.test(
  'a hold keeps back the compaction that the opening schedules, however long it lasts',
  { skip },
  async (t) => {
    const path = await createOverdue(t);
    const [{ binding }, addon] = [await loadBinding(['nxtedition']), loadAddon()];
    if (typeof addon === 'string') throw new Error(addon);
    const release = addon.holdCompactions(8);
    const db = await binding.open({ path, accelerator: true, backgroundJobs: 8 });
    const store = must(db.accelerator, 'the accelerator').blobStore;
    putRows(db);
    await store.flush();
    const { tables } = await store.listFiles();
    release();
    t.equal(tables.filter(({ level, isCompacting }) => level === 0 && !isCompacting).length, 6);
    while (db.compactionState().level0Files > 0) await sleep(5);
    await db.close();
  },
);

void t.test('an engine with room compacts after its start without a further call', { skip }, async (t) => {
  const path = await createOverdue(t);
  const engine = await openRocksdbEngine({
    binding: 'nxtedition',
    path,
    accelerator: true,
    onFatal: (error) => t.error(error),
  });
  // A measurement would resume the compactions by itself, so the test watches the files.
  const countTables = (): number => readdirSync(path).filter((name) => name.endsWith('.sst')).length;
  while (countTables() > 1) await sleep(5);
  t.equal(countTables(), 1);
  await engine.close();
});

void t.test('the cost of a compaction omits only what its range tombstones cover', { skip }, async (t) => {
  const fileBytes = 32 * KiB;
  for (let seed = 1; seed <= 6; seed++) {
    const prng = new Prng(seed);
    const { db, store } = await openPaused(join(testDirectory(t), `engine${seed}`));
    putRows(db);
    await sink(store, 6, fileBytes);
    const batch = db.newBatch();
    for (const row of [0, rowCount - 1]) batch.delete(toKey(row));
    batch.write(false);
    const ranges = prng.int(1, 3);
    for (let range = 0; range < ranges; range++) {
      const start = prng.int(0, rowCount - 1);
      db.deleteRange({ start: toKey(start), end: toKey(start + prng.int(1, 400)) }, () => undefined);
    }
    await sink(store, 5, 2 ** 26);
    const files = await store.listFiles();
    const finest = new Set(files.tables.map(({ number }) => number));
    const { tables, costBytes } = must(listCompactions({ ...files, fileBytes: 0 }, 0, finest)[1], 'a compaction');
    await store.rewrite(tables, 6, 2 ** 26);
    const writtenBytes = sumFiles((await store.listFiles()).tables);
    // Each end of a range can lie within a file, and every file has an index of its own.
    const excessBytesMax = 2 * ranges * 1.25 * fileBytes + 0.1 * writtenBytes;
    const excessBytes = costBytes - writtenBytes;
    t.ok(excessBytes >= 0 && excessBytes <= excessBytesMax, `seed ${seed}: ${costBytes} for ${writtenBytes} bytes`);
    await db.close();
  }
});
