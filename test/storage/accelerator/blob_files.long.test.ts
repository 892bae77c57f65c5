import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { evictDataFiles } from '../../../bench/support/page_cache.js';
import { diskReadBytes } from '../../../bench/support/process_meters.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { Engine } from '../../../src/storage/engine.js';
import { packedBytes, packRows } from '../../../src/storage/packed_rows.js';
import { isLost, readLostRows } from '../../../src/storage/rocksdb/rebuild.js';
import { openRocksdbEngine, type RocksdbEngineOptions } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { testDirectory } from '../../support/test_directory.js';
import { rejectsWith } from '../contract_support.js';
import { skip } from './availability.js';

const valueBytes = 8_192;
const rows = 8_000;
const toKey = (row: number): Buffer => Buffer.from(`k${String(row).padStart(6, '0')}`);
/** Every blob file gets rows from all over the key space, so none becomes garbage as a whole. */
const scattered = Array.from({ length: rows }, (_, at) => (at * 2_657) % rows);

/** An engine and a model of its rows. Only compression allows write buffers that are this small. */
class Database {
  readonly path: string;
  readonly model = new Map<number, Buffer>();
  readonly prng = new Prng(1);
  engine!: Engine;
  pool = randomBytes(1 << 20);

  constructor(t: Test) {
    this.path = join(testDirectory(t), 'engine');
    t.teardown(() => this.engine.close());
  }

  async open(options: Partial<RocksdbEngineOptions> = {}, allowsBlobs = true): Promise<this> {
    const onFatal = (error: Error): void => {
      throw error;
    };
    const defaults = { accelerator: true, compression: true, writeBufferBytes: 16 << 20, clock: 'stepped' } as const;
    this.engine = await openRocksdbEngine({ ...defaults, path: this.path, onFatal, ...options });
    if (allowsBlobs) await this.engine.allowBlobFiles();
    return this;
  }

  /** A size of 0 deletes the rows. */
  async write(written: readonly number[], bytes = valueBytes): Promise<void> {
    for (let at = 0; at < written.length; at += 100) {
      const batch = this.engine.newBatch();
      for (const row of written.slice(at, at + 100)) {
        const value = this.pool.subarray(this.prng.int(0, this.pool.length - bytes)).subarray(0, bytes);
        if (bytes === 0) {
          batch.delete(toKey(row));
          this.model.delete(row);
        } else {
          batch.put(toKey(row), value);
          this.model.set(row, value);
        }
      }
      await this.engine.write(batch);
    }
  }

  async deleteRange(start: number, end: number): Promise<void> {
    // A store estimates the sizes of its shards all the time.
    while (!(await this.engine.approximateSize(toKey(start), toKey(end), true)).complete);
    const batch = this.engine.newBatch();
    batch.deleteRange(toKey(start), toKey(end));
    for (let row = start; row < end; row++) this.model.delete(row);
    await this.engine.write(batch);
  }

  listFiles(pattern = /\.blob$/): string[] {
    return readdirSync(this.path).flatMap((name) => (pattern.test(name) ? [join(this.path, name)] : []));
  }

  /** The size of the data files per byte of the live values. */
  get amplification(): number {
    const sizes = this.listFiles(/\.(sst|blob)$/).map((path) => statSync(path, { throwIfNoEntry: false })?.size ?? 0);
    return sizes.reduce((a, b) => a + b, 0) / [...this.model.values()].reduce((sum, value) => sum + value.length, 0);
  }

  /** RocksDB deletes files in the background, so this waits until the goal is reached. */
  async reclaim(t: Test, goal: number, isSpaceLow = false): Promise<void> {
    // Below 1, some values have not been flushed yet.
    const isReached = (): boolean => this.amplification >= 1 && this.amplification <= goal;
    for (let left = 100; left > 0; left--) {
      await this.engine.reclaimSpace(isSpaceLow);
      if (isReached()) break;
      await sleep(100);
    }
    t.ok(isReached(), `the files take ${this.amplification.toFixed(2)} times the live data`);
    t.strictSame(await this.findWrongRows(), []);
  }

  async findWrongRows(): Promise<number[]> {
    const values = await this.engine.getMany(scattered.map(toKey));
    return scattered.filter(
      (row, at) => !(this.model.get(row)?.equals(values[at] ?? Buffer.of()) ?? values[at] === null),
    );
  }
}

const changes: Record<string, (db: Database) => Promise<void>> = {
  'random overwrites': (db) => db.write(Array.from({ length: 2 * rows }, () => db.prng.int(0, rows - 1))),
  'overwrites of a hot quarter': (db) => db.write(scattered.map(() => db.prng.int(0, rows / 4))),
  'overwrites with small values': (db) =>
    db.write(
      scattered.filter(() => db.prng.chance(0.5)),
      10,
    ),
  'single deletes': (db) =>
    db.write(
      scattered.filter(() => db.prng.chance(0.45)),
      0,
    ),
  'the deletion of a range': (db) => db.deleteRange(1_000, 5_000),
};

for (const [name, change] of Object.entries(changes)) {
  void t.test(`space returns after ${name}, without further writes`, { skip }, async (t) => {
    const db = await new Database(t).open();
    await db.write(scattered);
    t.ok(db.listFiles().length > 4, 'the values are in blob files');
    await change(db);
    await db.reclaim(t, 1.5);
  });
}

void t.test('space returns after deletes of large values that are in table files', { skip }, async (t) => {
  const db = await new Database(t).open({}, false);
  await db.write(scattered.toSorted((a, b) => a - b));
  await db.engine.close();
  await db.open();
  while (!(await db.engine.approximateSize(toKey(0), toKey(rows), true)).complete);
  await db.write(scattered.slice(0, rows / 2), 0);
  await db.reclaim(t, 1.5);
});

void t.test('space returns after a few huge values were replaced among many small ones', { skip }, async (t) => {
  const db = await new Database(t).open();
  await db.write(scattered, 1_000);
  await db.write(scattered.slice(0, 60), 1_000_000);
  await db.engine.reclaimSpace(false);
  await db.write(scattered.slice(0, 60), 4);
  await db.reclaim(t, 1.5);
});

void t.test('space returns after deletes of small entries', { skip }, async (t) => {
  const db = await new Database(t).open({ compression: false });
  await db.write(scattered, 2_000);
  await db.engine.close();
  await db.open({ compression: false, clock: 'real' });
  while (!(await db.engine.approximateSize(toKey(0), toKey(rows), true)).complete);
  await db.write(scattered.slice(0, 0.75 * rows), 0);
  await db.reclaim(t, 1.5);
});

void t.test('a full disk gets back the space of a small deletion', { skip }, async (t) => {
  const db = await new Database(t).open({ compression: false });
  await db.write(scattered);
  await db.write(scattered.slice(0, 1_000));
  await db.deleteRange(0, 800);
  await db.reclaim(t, 1.05, true);
});

void t.test('live values are not copied, and are readable without the accelerator', { skip }, async (t) => {
  const db = await new Database(t).open();
  await db.write(scattered.slice(0, rows / 2));
  const early = db.listFiles();
  await db.write(scattered.slice(rows / 2));
  await db.engine.reclaimSpace(false);
  t.strictSame(db.listFiles().slice(0, early.length), early);
  for (const accelerator of [false, true]) {
    await db.engine.close();
    await db.open({ accelerator });
    await db.write(scattered.slice(0, 2_000));
    t.strictSame(await db.findWrongRows(), []);
    const page = await db.engine.scan({
      start: toKey(0),
      end: toKey(100),
      limit: 100,
      maxBytes: 1 << 20,
      reverse: true,
    });
    t.equal(page.rows.filter(({ value }, at) => db.model.get(99 - at)?.equals(value)).length, 100);
    const keys = scattered.slice(3_000, 3_040).map(toKey);
    t.equal((await db.engine.getMany(keys, 40 * valueBytes)).length, 40);
    t.equal((await db.engine.getMany(keys, 30 * valueBytes - 1)).length, 30);
    const { bytes } = await db.engine.approximateSize(toKey(0), toKey(rows));
    t.ok(Math.abs(bytes / (rows * valueBytes) - 1) < 0.2, `the size is estimated as ${bytes}`);
  }
});

void t.test('blob files need permission, can be turned off, and are compressed', { skip }, async (t) => {
  const db = new Database(t);
  for (const [blobBytesMin, isAllowed] of [
    [undefined, false],
    [0, true],
    [valueBytes + 1, true],
  ] as const) {
    await db.open({ blobBytesMin }, isAllowed);
    await db.write(scattered.slice(0, 3_000));
    await db.engine.close();
    t.strictSame(db.listFiles(), []);
    rmSync(db.path, { recursive: true });
  }
  await db.open();
  db.pool = Buffer.from(db.pool.map((byte) => byte & 3));
  await db.write(scattered);
  t.ok(db.listFiles().length > 4 && db.amplification < 0.5, `the files take ${db.amplification} times the data`);
});

function flipBits(path: string, shares: readonly number[]): void {
  const content = readFileSync(path);
  for (const at of shares.map((share) => Math.floor(share * (content.length - 1))))
    content.writeUInt8(content.readUInt8(at) ^ 4, at);
  writeFileSync(path, content);
}

const damages: Record<string, (path: string) => void> = {
  'flipped bits in values': (path) => flipBits(path, [0.11, 0.52, 0.93]),
  'a truncation': (path) => truncateSync(path, 100_000),
};

for (const [name, damage] of Object.entries(damages)) {
  void t.test(`a rebuild after ${name} loses only the unreadable rows, and records them`, { skip }, async (t) => {
    const db = await new Database(t).open();
    await db.write(scattered);
    await db.engine.close();
    damage(must(db.listFiles()[0], 'a blob file'));
    await db.open();
    await rejectsWith(t, db.findWrongRows(), 'corruption');
    const reads = await Promise.allSettled(scattered.map((row) => db.engine.getMany([toKey(row)])));
    const unreadable = scattered.filter((_, at) => reads[at]?.status === 'rejected');
    await db.engine.close();
    await db.open();
    const lost = must(readLostRows(db.path), 'lost rows');
    const wrong = await db.findWrongRows();
    t.equal(wrong.length, unreadable.length);
    t.ok(wrong.every((row) => isLost({ start: toKey(row), end: Buffer.concat([toKey(row), Buffer.of(0)]) }, lost)));
  });
}

void t.test('a rebuild finds the rows between an unreadable first and last one', { skip }, async (t) => {
  const db = await new Database(t).open();
  await db.write([0, rows - 1]);
  await db.write(scattered.filter((row) => row > 0 && row < rows - 1).slice(0, 2_000));
  await db.engine.close();
  flipBits(must(db.listFiles()[0], 'a blob file'), [0.0005, 0.9995]);
  await db.open();
  await rejectsWith(t, db.findWrongRows(), 'corruption');
  await db.engine.close();
  await db.open();
  t.equal((await db.findWrongRows()).length, 2);
});

void t.test('a missing blob file, or a flipped bit in its header, counts as corruption', { skip }, async (t) => {
  const db = await new Database(t).open();
  await db.write(scattered);
  const path = must(db.listFiles()[0], 'a blob file');
  for (const damage of [() => flipBits(path, [0]), () => rmSync(path)]) {
    await db.engine.close();
    damage();
    await db.open();
    await rejectsWith(t, db.findWrongRows(), 'corruption');
    // Without the marker, the next start keeps this database.
    rmSync(join(db.path, 'DAMAGED'));
  }
});

void t.test('a view reads its blobs ahead, and packs the same rows whatever lies ahead', { skip }, async (t) => {
  const db = await new Database(t).open();
  await db.write(scattered);
  await db.write(scattered.slice(0, 500), 0);
  await db.write(scattered.slice(500, 1_000), 600);
  const batch = db.engine.newBatch();
  // These values look like locations in a file that exists or does not, and like a truncated one.
  for (const [row, value] of [Buffer.of(1, 9, 0, 127, 0), Buffer.of(1, 127, 0, 1, 0), Buffer.of(1, 200)].entries()) {
    batch.put(toKey(row + 20), value);
    db.model.set(row + 20, value);
  }
  await db.engine.write(batch);
  await db.engine.close();
  await db.open();
  await evictDataFiles(db.path);
  const view = await db.engine.openView();
  const expected = [...db.model].sort(([a], [b]) => a - b).map(([row, value]) => ({ key: toKey(row), value }));
  const limits = { end: toKey(rows), tag: 2, skip: 0, limit: 4_096, maxBytes: 256 << 10, chunkBytes: 1 << 20 };
  const readBefore = diskReadBytes(process.pid);
  let page = await view.pack({ start: toKey(0), ...limits });
  const readBytes = diskReadBytes(process.pid) - readBefore;
  // A file system in memory reads nothing.
  t.ok(readBytes === 0 || readBytes > 16 * limits.maxBytes, `the first page has read ${readBytes} bytes`);
  await db.deleteRange(2_000, 6_000);
  const chunks = [...page.chunks];
  while (page.next !== null) {
    page = await view.pack({ start: page.next, ...limits });
    chunks.push(...page.chunks);
  }
  await view.close();
  const packed = Buffer.alloc(packedBytes(expected, 0));
  packRows(packed, 0, expected, limits.tag, 0);
  t.ok(Buffer.concat(chunks).equals(packed));
});
