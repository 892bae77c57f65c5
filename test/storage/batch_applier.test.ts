import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { BatchApplier } from '../../src/storage/rocksdb/batch_applier.js';
import type { Database } from '../../src/storage/rocksdb/rocksdb_binding.js';
import { deleteRangePointBytesMax, deleteRangePointsMax } from '../../src/storage/limits.js';
import { OpBatch, RowSlabs } from '../../src/storage/op_batch.js';
import { EmptySpans } from '../../src/storage/empty_spans.js';
import { RangeReader, toSizeSource } from '../../src/storage/rocksdb/rocksdb_reader.js';
import { createClock } from '../../src/storage/rocksdb/storage_clock.js';
import { SizeMap } from '../../src/storage/size_map.js';
import { loadTestedBinding } from './tested_binding.js';
import { wrapDatabase } from './wrapped_database.js';

/** Tests BatchApplier on a real database, with a simulated crash between any two of its writes. */
const { name: bindingName, binding: real } = await loadTestedBinding();
const none = Buffer.alloc(0);
const key = (i: number): Buffer => Buffer.from(`key${String(i).padStart(6, '0')}`);
const count = 3 * deleteRangePointsMax;
const newBatch = (): OpBatch => new OpBatch(new RowSlabs(1024, false));

async function withDirectory(body: (path: string) => Promise<void>): Promise<void> {
  const path = mkdtempSync(join(tmpdir(), 'skerry-applier-'));
  try {
    await body(path);
  } finally {
    rmSync(path, { recursive: true });
  }
}

function open(path: string): Promise<Database> {
  const settings = { path, cacheBytes: 1 << 20, writeBufferBytes: 1 << 24, compression: false, backgroundJobs: 1 };
  return real.open(settings);
}

/** All rows, the engine's own included. */
function rowsOf(db: Database): string[] {
  const start = Buffer.from([0]);
  const page = new RangeReader(db, new EmptySpans(), () => 0).read({
    start,
    end: none,
    limit: 100_000,
    maxBytes: 1 << 30,
    reverse: false,
  });
  return page.rows.map((row) => `${row.key.toString('latin1')}=${row.value.toString('latin1')}`);
}

/** Wraps the database so that its n-th write throws, which simulates a crash just before that write. */
function crashingAt(n: number, db: Database): Database {
  let left = n;
  const mayCrash = (): void => {
    if (left-- === 0) throw new Error('crash');
  };
  return wrapDatabase(db, {
    newBatch: () => {
      const batch = db.newBatch();
      return {
        put: batch.put.bind(batch),
        delete: batch.delete.bind(batch),
        clear: batch.clear.bind(batch),
        write: (sync) => {
          mayCrash();
          batch.write(sync);
        },
      };
    },
    deleteRange: (range, onTombstone) => {
      mayCrash();
      db.deleteRange(range, onTombstone);
    },
  });
}

function applierOf(db: Database, stretches = new EmptySpans()): BatchApplier {
  const clock = createClock('stepped');
  const reader = new RangeReader(db, stretches, clock.nowMs);
  const sizes = new SizeMap(toSizeSource(db, reader, clock));
  return new BatchApplier(db, sizes, stretches, clock);
}

function fill(db: Database): void {
  const batch = newBatch();
  for (let i = 0; i < count; i++) batch.put(key(i), Buffer.from('old'));
  const applier = applierOf(db);
  applier.merge(batch.packed);
  applier.flush(false);
}

function mixedBatch(): OpBatch {
  const batch = newBatch();
  batch.put(key(10), Buffer.from('goes'));
  batch.put(Buffer.from('applied'), Buffer.from('7'));
  batch.deleteRange(key(0), key(count / 2));
  batch.put(key(20), Buffer.from('new'));
  batch.deleteRange(key(count / 2 + 3), none);
  batch.put(key(count - 1), Buffer.from('new'));
  return batch;
}

void t.test(
  'a crash between any two writes of a batch with large ranges leaves the old state or the new',
  async (t) => {
    const states = new Set<string>();
    let crashes = 0;
    for (let n = 0, crashed = true; crashed; n++) {
      await withDirectory(async (path) => {
        let db = await open(path);
        fill(db);
        const before = rowsOf(db).join();
        crashed = false;
        try {
          applierOf(crashingAt(n, db)).writeWithRanges(mixedBatch().packed);
        } catch {
          crashed = true;
          crashes++;
        }
        await db.close();
        db = await open(path);
        applierOf(db).redo();
        const after = rowsOf(db).join();
        if (n === 0) t.equal(after, before, 'nothing was written before the first write');
        else states.add(after);
        await db.close();
      });
    }
    t.equal(crashes, 6, 'the batch takes six writes: redo row, points, range, point, range, points with the redo row');
    t.equal(states.size, 1, 'once the redo row is written, the whole batch is applied');
    const [state = ''] = states;
    const expected = ['applied=7', `${key(20).toString()}=new`];
    for (let i = 0; i < 3; i++) expected.push(`${key(count / 2 + i).toString()}=old`);
    expected.push(`${key(count - 1).toString()}=new`);
    t.equal(state, expected.join());
  },
);

void t.test('redo can be repeated after a crash during redo', async (t) => {
  await withDirectory(async (path) => {
    let db = await open(path);
    fill(db);
    t.throws(() => applierOf(crashingAt(3, db)).writeWithRanges(mixedBatch().packed), /crash/);
    await db.close();
    for (let n = 0; n < 4; n++) {
      db = await open(path);
      t.throws(() => applierOf(crashingAt(n, db)).redo(), /crash/);
      await db.close();
    }
    db = await open(path);
    applierOf(db).redo();
    t.equal(rowsOf(db).length, 6);
    await db.close();
  });
});

void t.test('small range deletes are written atomically with the rest of their batch', async (t) => {
  await withDirectory(async (path) => {
    const db = await open(path);
    fill(db);
    const batch = newBatch();
    batch.deleteRange(key(0), key(deleteRangePointsMax));
    batch.put(key(5), Buffer.from('new'));
    batch.deleteRange(key(deleteRangePointsMax), key(2 * deleteRangePointsMax));
    t.throws(() => applierOf(crashingAt(0, db)).writeWithRanges(batch.packed), /crash/);
    t.equal(rowsOf(db).length, count);
    applierOf(crashingAt(1, db)).writeWithRanges(batch.packed);
    t.equal(rowsOf(db).length, 1 + deleteRangePointsMax);
    await db.close();
  });
});

void t.test('a range of few keys but many bytes is deleted with a range tombstone', async (t) => {
  await withDirectory(async (path) => {
    const db = await open(path);
    const applier = applierOf(db);
    for (let i = 0; i < 8; i++) applier.put(key(i), Buffer.alloc(deleteRangePointBytesMax / 4));
    applier.flush(false);
    const largeRangesAfterDeleting = (end: number): number => {
      const batch = newBatch();
      batch.deleteRange(key(0), key(end));
      applier.writeWithRanges(batch.packed);
      return applier.largeRanges;
    };
    t.strictSame([2, 8].map(largeRangesAfterDeleting), [0, 1]);
    t.strictSame(rowsOf(db), []);
    await db.close();
  });
});

void t.test('a range that is known to be large is deleted without reading it', async (t) => {
  await withDirectory(async (path) => {
    const db = await open(path);
    const clock = createClock('stepped');
    const sizes = new SizeMap(toSizeSource(db, new RangeReader(db, new EmptySpans(), clock.nowMs), clock));
    fill(db);
    sizes.noteRange(key(0), key(count), { keys: count, bytes: 3 * deleteRangePointBytesMax });
    const unreadable = wrapDatabase(db, {
      openCursor: () => {
        throw new Error('the range was read');
      },
    });
    const batch = newBatch();
    batch.deleteRange(key(0), key(count));
    new BatchApplier(unreadable, sizes, new EmptySpans(), clock).writeWithRanges(batch.packed);
    t.strictSame(rowsOf(db), []);
    await db.close();
  });
});

void t.test('deleting an already deleted range does not scan its tombstones', async (t) => {
  await withDirectory(async (path) => {
    const db = await open(path);
    fill(db);
    let iterators = 0;
    const counting = wrapDatabase(db, {
      openCursor: (options) => {
        iterators++;
        return db.openCursor(options);
      },
    });
    const applier = applierOf(counting);
    const deleted = (): OpBatch => {
      const batch = newBatch();
      batch.deleteRange(key(0), key(count));
      return batch;
    };
    applier.writeWithRanges(deleted().packed);
    t.strictSame(rowsOf(db), []);
    const before = iterators;
    applier.writeWithRanges(deleted().packed);
    t.equal(iterators, before);
    await db.close();
  });
});

void t.test('point tombstones of a deleted range are remembered, so that scans can pause among them', async (t) => {
  await withDirectory(async (path) => {
    const db = await open(path);
    fill(db);
    const stretches = new EmptySpans();
    const batch = newBatch();
    batch.deleteRange(key(0), key(count));
    for (let i = 0; i < 20; i++) batch.put(key(i), Buffer.from('new'));
    applierOf(db, stretches).writeWithRanges(batch.packed);
    // The harper binding is busy until it has written the tombstones.
    while (db.compactionState().isBusy) await setImmediate();
    t.equal(rowsOf(db).length, 20);
    t.equal(stretches.stopUp(key(30), key(count)).compare(key(count)) < 0, bindingName === 'harper');
    await db.close();
  });
});
