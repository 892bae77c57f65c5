import { randomBytes } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { BlobStore } from '../../../src/storage/accelerator/accelerator.js';
import { BlobCollector } from '../../../src/storage/accelerator/blob_collector.js';
import { dataFileBytes } from '../../../src/storage/directory_space.js';
import { loadBinding } from '../../../src/storage/rocksdb/load_binding.js';
import type { Database } from '../../../src/storage/rocksdb/rocksdb_binding.js';
import { sumFiles } from '../../../src/storage/space/costs.js';
import { collection } from '../../../src/storage/space/limits.js';
import { testDirectory } from '../../support/test_directory.js';
import { skip } from './availability.js';

t.setTimeout(180_000);

const MiB = 2 ** 20;
/** A flush that lags merges up to six write buffers into one file, whose compaction would exceed the room. */
const flushBytes = 15 * MiB;
const pool = randomBytes(MiB);
const toKey = (row: number): Buffer => Buffer.from(`a/long/common/prefix/${String(row).padStart(7, '0')}`);

/** A real database on an imaginary disk, which leaves `roomBytes` for compactions. */
class FullDatabase {
  readonly rows = new Set<number>();
  releasedBytes = 0;
  readonly #path: string;
  readonly #valueBytes: number;
  #db!: Database;
  #store!: BlobStore;

  constructor(t: Test, valueBytes: number) {
    this.#path = join(testDirectory(t), 'engine');
    this.#valueBytes = valueBytes;
    t.teardown(() => this.#db.close());
  }

  /** The rows stay in table files, as after an upgrade or a snapshot. Only compression allows a small buffer. */
  async fill(count: number, writeBufferBytes?: number): Promise<this> {
    const { binding } = await loadBinding(['nxtedition']);
    const compression = writeBufferBytes !== undefined;
    this.#db = await binding.open({ path: this.#path, accelerator: true, compression, writeBufferBytes });
    const accelerator = must(this.#db.accelerator, 'the accelerator');
    const store = (this.#store = accelerator.blobStore);
    const [batch, prng] = [this.#db.newBatch(), new Prng(1)];
    for (let row = 0; row < count; row++) {
      batch.put(toKey(row), pool.subarray(prng.int(0, MiB / 2)).subarray(0, this.#valueBytes));
      if (row % 16 === 15) batch.write(false);
      this.rows.add(row);
      if (this.rows.size % Math.floor(flushBytes / this.#valueBytes) !== 0) continue;
      batch.write(false);
      await store.flush();
      await this.#rest();
    }
    batch.write(false);
    await store.flush();
    for (let level = 0; level < 4; level++) await store.pushDown().then(() => this.#rest());
    accelerator.useBlobFiles(2_048, false);
    return this;
  }

  delete(isDeleted: (row: number) => boolean): void {
    const batch = this.#db.newBatch();
    for (const row of [...this.rows].filter(isDeleted)) {
      batch.delete(toKey(row));
      this.#forget(row);
    }
    batch.write(false);
  }

  deleteRange(start: number, end: number): void {
    this.#db.deleteRange({ start: toKey(start), end: toKey(end) }, () => undefined);
    for (let row = start; row < end; row++) this.#forget(row);
  }

  /** Moves the tombstones into one file of an upper level, as RocksDB does while there is ample space. */
  async sink(): Promise<void> {
    await this.#store.limitCompactions({
      bytes: 1_600 * MiB,
      fileBytes: (await this.#store.listFiles()).fileBytes,
      isPaused: true,
    });
    await this.#store.flush();
    const { tables } = await this.#store.listFiles();
    const level0 = tables.filter(({ level }) => level === 0);
    if (!(await this.#store.rewrite(level0, 5, 64 * MiB))) throw new Error('the files are in use');
  }

  async collect(t: Test, roomBytes: number): Promise<void> {
    const capacityBytes = this.#measureFiles() + roomBytes;
    const collector = new BlobCollector(this.#store, {
      releasedBytes: () => this.releasedBytes,
      writes: () => 0,
      largeRanges: () => 0,
      views: () => [],
      room: () => {
        const [{ listedBytes, pinnedBytes }, bytes] = [this.#db.space(), this.#measureFiles()];
        const unfinishedBytes = Math.max(0, dataFileBytes(this.#path) - listedBytes);
        return { bytes: capacityBytes - bytes, reservedBytes: 0, pinnedBytes, listedBytes, unfinishedBytes };
      },
      isBusy: () => this.#db.compactionState().isBusy,
      nowMs: () => 0,
    });
    let peakBytes = 0;
    const timer = setInterval(() => (peakBytes = Math.max(peakBytes, this.#measureFiles())), 2);
    try {
      while (await collector.step(true)) await sleep(collection.scarce.pollMs);
    } finally {
      clearInterval(timer);
    }
    t.ok(peakBytes <= capacityBytes, `${Math.floor((capacityBytes - peakBytes) / MiB)} MiB stayed free`);
    const { tables, blobs } = await this.#store.listFiles();
    const factor = sumFiles([...tables, ...blobs]) / (this.rows.size * (this.#valueBytes + toKey(0).length));
    t.ok(factor < 1.05, `the files take ${factor.toFixed(2)} times the live data`);
    t.equal(this.#countRows(), this.rows.size);
  }

  #forget(row: number): void {
    if (this.rows.delete(row)) this.releasedBytes += this.#valueBytes;
  }

  #countRows(): number {
    const range = { start: toKey(0), end: Buffer.from('b') };
    const cursor = this.#db.openCursor({ ...range, reverse: false, values: false, stepBytes: MiB });
    let count = 0;
    for (let isFinished = false; !isFinished;) {
      const { rows, finished } = cursor.read(1_000);
      [count, isFinished] = [count + rows.length / 2, finished];
    }
    cursor.close();
    return count;
  }

  /** It includes the space that RocksDB has preallocated. */
  #measureFiles(): number {
    const names = readdirSync(this.#path).filter((name) => /\.(sst|blob)$/.test(name));
    const blocks = names.map((name) => statSync(join(this.#path, name), { throwIfNoEntry: false })?.blocks ?? 0);
    return 512 * blocks.reduce((a, b) => a + b, 0);
  }

  async #rest(): Promise<void> {
    while (this.#db.compactionState().isBusy) await sleep(10);
  }
}

const prng = new Prng(2);
const deletions: Record<string, (db: FullDatabase) => void> = {
  'scattered deletes': (db) => db.delete(() => prng.chance(0.3)),
  'a range and two distant rows': (db) => {
    const count = db.rows.size;
    db.delete((row) => row === 0 || row === count - 1);
    db.deleteRange(Math.floor(count / 5), Math.floor((4 * count) / 5));
  },
};

for (const [name, remove] of Object.entries(deletions)) {
  for (const [valueBytes, isSunk] of [
    [64 * 1024, true],
    [1_000, false],
  ] as const) {
    const title = `space returns after ${name}, with values of ${valueBytes} bytes in files that exceed the room`;
    void t.test(title, { skip }, async (t) => {
      const db = await new FullDatabase(t, valueBytes).fill(Math.floor((96 * MiB) / valueBytes), 48 * MiB);
      remove(db);
      if (isSunk) await db.sink();
      await db.collect(t, 48 * MiB);
    });
  }
}
