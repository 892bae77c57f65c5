import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { Engine, EngineBatch } from '../../src/storage/engine.js';
import { reclaimCooldownCalls, reclaimDeletedBytesMin } from '../../src/storage/limits.js';
import { readCompactionState } from '../../src/storage/rocksdb/compaction_state.js';
import { flushByFilling } from '../../src/storage/rocksdb/nxtedition_flush.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { SpaceReclaimer } from '../../src/storage/space_reclaimer.js';
import { loadTestedBinding, testedBinding } from './tested_binding.js';
import { furtherTest } from '../support/rounds.js';

const rows = 640;
const value = Buffer.alloc(128 * 1024, 1);

function keyOf(i: number): Buffer {
  return Buffer.from(`k${String(i).padStart(6, '0')}`);
}

async function filled(test: Test): Promise<Engine> {
  const path = mkdtempSync(join(tmpdir(), 'skerry-reclaim-'));
  const engine = await openRocksdbEngine({
    binding: testedBinding,
    path,
    onFatal: (error) => {
      throw error;
    },
  });
  test.teardown(async () => {
    await engine.close();
    rmSync(path, { recursive: true });
  });
  for (let i = 0; i < rows; i++) {
    const batch = engine.newBatch();
    batch.put(keyOf(i), value);
    await engine.write(batch);
  }
  return engine;
}

/** Calls reclaimSpace() as a store does until the space is free. If it never is, the test times out. */
async function reclaimed(engine: Engine, isSpaceLow = true): Promise<void> {
  while ((await engine.diskBytes()) > (rows * value.length) / 4) await engine.reclaimSpace(isSpaceLow);
}

t.test('the space of point-deleted rows is reclaimed without further writes', async (t) => {
  const engine = await filled(t);
  const batch = engine.newBatch();
  for (let i = 0; i < rows; i++) batch.delete(keyOf(i));
  await engine.write(batch);
  await reclaimed(engine);
  t.equal((await engine.getMany([keyOf(1)]))[0], null);
});

t.test('the space of a deleted range is reclaimed, and later writes are kept', async (t) => {
  const engine = await filled(t);
  const batch = engine.newBatch();
  batch.deleteRange(keyOf(0), keyOf(rows));
  batch.put(keyOf(7), Buffer.from('later'));
  await engine.write(batch);
  await reclaimed(engine);
  t.equal((await engine.getMany([keyOf(7)]))[0]?.toString(), 'later');
});

furtherTest(t, 'the space of a few large values is reclaimed although the disk is not full', async (t) => {
  const deletions: Record<string, (batch: EngineBatch) => void> = {
    'as a range': (batch) => batch.deleteRange(keyOf(0), keyOf(rows)),
    'as many small ranges': (batch) => {
      for (let i = 0; i < rows; i += 4) batch.deleteRange(keyOf(i), keyOf(i + 4));
    },
    'one by one, as expired entries are': (batch) => {
      for (let i = 0; i < rows; i++) batch.delete(keyOf(i));
    },
  };
  for (const [name, addDeletion] of Object.entries(deletions)) {
    await t.test(name, async (t) => {
      const engine = await filled(t);
      const batch = engine.newBatch();
      addDeletion(batch);
      await engine.write(batch);
      await reclaimed(engine, false);
      t.equal((await engine.getMany([keyOf(1)]))[0], null);
    });
  }
});

t.test('each flush adds a file to level 0, even if nothing was written', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'skerry-reclaim-'));
  const db = await (await loadTestedBinding()).binding.open({ path });
  t.teardown(() => db.close().finally(() => rmSync(path, { recursive: true })));
  for (const level0Files of [1, 2]) {
    for (const step = db.prepareFlush(); step(););
    while (db.compactionState().isBusy) await setTimeout(5);
    t.strictSame(db.compactionState(), { isBusy: false, bufferedDeletes: 0, debtBytes: 0, level0Files });
  }
});

/** A fake database that tracks only its write buffer size and its level 0 files, which it compacts at four. */
class CountingDatabase {
  buffered = 0;
  deletes = 0;
  level0 = 0;
  flushes = 0;
  runningFlushes = 0;
  hasRoom = true;
  readonly applier = { largeRanges: 0, deletedBytes: 0 };
  readonly #reclaimer = new SpaceReclaimer(
    {
      prepareFlush: () =>
        flushByFilling(
          { put: (_key, value) => void (this.buffered += value.length), write: () => this.#flushIfFull() },
          () => this.buffered,
        ),
      compactionState: () => readCompactionState((name) => String(this.#property(name))),
    },
    this.applier,
    () => this.hasRoom,
    () => 0,
  );

  /** Runs one reclaim request and returns the number of flushes that it forced. */
  reclaim(isSpaceLow: boolean): number {
    const before = this.flushes;
    while (this.#reclaimer.step(isSpaceLow));
    return this.flushes - before;
  }

  #flushIfFull(): void {
    if (this.buffered < 64 << 20) return;
    this.buffered = 0;
    this.deletes = 0;
    this.level0 = (this.level0 + 1) % 4;
    this.flushes++;
  }

  #property(name: string): number {
    if (name === 'rocksdb.num-deletes-active-mem-table') return this.deletes;
    if (name === 'rocksdb.num-files-at-level0') return this.level0;
    return name === 'rocksdb.num-running-flushes' ? this.runningFlushes : 0;
  }
}

t.test('when space is scarce, a delete forces flushes until level 0 is compacted', (t) => {
  const db = new CountingDatabase();
  db.level0 = 2;
  t.equal(db.reclaim(true), 0, 'nothing was deleted');
  db.deletes = 1;
  t.equal(db.reclaim(false), 0, 'it is not scarce');
  t.strictSame([db.reclaim(true), db.reclaim(true), db.reclaim(true)], [1, 1, 0]);
  t.end();
});

t.test('large range deletes force a flush at a limited rate even if space is not scarce', (t) => {
  const db = new CountingDatabase();
  t.equal(db.reclaim(false), 0);
  db.applier.largeRanges = 1;
  t.strictSame([db.reclaim(false), db.reclaim(false)], [1, 0]);
  db.applier.largeRanges = 5;
  const flushes = Array.from({ length: 2 * reclaimCooldownCalls }, () => db.reclaim(false));
  t.equal(
    flushes.reduce((sum, n) => sum + n),
    1,
  );
  t.end();
});

t.test('many deleted bytes force flushes at a limited rate until level 0 is compacted', (t) => {
  const db = new CountingDatabase();
  const reclaimForOneCooldown = (): number =>
    Array.from({ length: reclaimCooldownCalls }, () => db.reclaim(false)).reduce((sum, n) => sum + n);
  db.level0 = 2;
  db.deletes = 1;
  db.applier.deletedBytes = reclaimDeletedBytesMin - 1;
  t.equal(reclaimForOneCooldown(), 0);
  db.applier.deletedBytes++;
  t.strictSame(Array.from({ length: 4 }, reclaimForOneCooldown), [1, 1, 0, 0]);
  t.end();
});

t.test('no flush is forced while another is running or when the disk is almost full', (t) => {
  const db = new CountingDatabase();
  db.deletes = 1;
  db.runningFlushes = 1;
  t.equal(db.reclaim(true), 0);
  db.runningFlushes = 0;
  db.hasRoom = false;
  t.equal(db.reclaim(true), 0);
  db.hasRoom = true;
  t.equal(db.reclaim(true), 1);
  t.end();
});
