import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { evictDataFiles } from '../../../bench/support/page_cache.js';
import { diskReadBytes } from '../../../bench/support/process_meters.js';
import { assert, must } from '../../../src/base/assert.js';
import { readHeads, readKeys } from '../../../src/consensus/host/turn/prefetch.js';
import type { Engine, RangeScan } from '../../../src/storage/engine.js';
import { scanReadAhead } from '../../../src/storage/limits.js';
import { openRocksdbEngine, type RocksdbEngineOptions } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { ScanReadAhead } from '../../../src/storage/rocksdb/scan_read_ahead.js';
import { createRandom } from '../../support/random.js';
import { testDirectory } from '../../support/test_directory.js';
import { all } from '../contract_support.js';
import { loadTestedBinding } from '../tested_binding.js';
import { skip } from './availability.js';

const mebibyte = 2 ** 20;
const toKey = (row: number): Buffer => Buffer.from(`k${String(row).padStart(6, '0')}`);
const pool = randomBytes(2 * mebibyte);
const onFatal = (error: Error): void => {
  throw error;
};

const open = (path: string, options: Partial<RocksdbEngineOptions> = {}): Promise<Engine> =>
  openRocksdbEngine({ path, accelerator: true, compression: false, onFatal, ...options });

/** Stores the values in blob files. */
async function create(path: string, values: readonly Buffer[]): Promise<void> {
  const engine = await open(path);
  await engine.allowBlobFiles();
  for (const [row, value] of values.entries()) {
    const batch = engine.newBatch();
    batch.put(toKey(row), value);
    await engine.write(batch);
  }
  // These rows fill the write buffer.
  for (let filler = 0; filler < 70; filler++) {
    const batch = engine.newBatch();
    batch.put(Buffer.from(`z${filler}`), pool.subarray(0, mebibyte));
    await engine.write(batch);
  }
  // The log of a write buffer is deleted after its flush.
  while (readdirSync(path).filter((name) => /^\d+\.log$/.test(name)).length > 1) await sleep(20);
  await engine.close();
  assert(
    readdirSync(path).some((name) => name.endsWith('.blob')),
    'the values are in a blob file',
  );
}

/** Returns the bytes that the process has read during the call, from the disk or the page cache. */
async function measureReads(read: () => Promise<unknown>): Promise<number> {
  const readBytes = (): number => Number(/rchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))?.[1]);
  const before = readBytes();
  await read();
  return readBytes() - before;
}

void t.test('each kind of point read takes a large value from its file about once', { skip }, async (t) => {
  const random = createRandom();
  const path = join(testDirectory(t), 'engine');
  // Runs of small and of large values, so that a batch meets sizes that it does not expect.
  const values = Array.from({ length: 6 }, (_, run) =>
    Array.from({ length: random.int(20, 30) }, () =>
      pool.subarray(random.int(0, 999)).subarray(0, run % 2 === 0 ? random.int(1, 999) * 1_024 : random.int(0, 3_000)),
    ),
  ).flat();
  await create(path, values);
  const keys = values.map((_, row) => toKey(row));
  const totalBytes = values.reduce((sum, { length }) => sum + length, 0);
  for (const accelerator of [true, false]) {
    for (const alwaysUsesReaders of [false, true]) {
      const engine = await open(path, { accelerator, alwaysUsesReaders });
      const from = { engine, runtime: undefined as never };
      const bytesMax = random.int(2, 4) * mebibyte;
      const found: (Buffer | null)[] = [];
      const reads = {
        pages: async () => {
          for (found.length = 0; found.length < keys.length;) {
            const page = await engine.getMany(keys.slice(found.length), bytesMax);
            const bytes = page.reduce((sum, value) => sum + (value?.length ?? 0), 0);
            found.push(...page);
            const isLimited = bytes > bytesMax && bytes - must(page.at(-1), 'a value').length <= bytesMax;
            if (!isLimited && found.length < keys.length) t.fail(`a page of ${bytes} bytes`);
          }
        },
        headers: async () => t.equal((await readHeads(from, keys, bytesMax)).size, keys.length),
        'halved passes': async () => {
          const known = new Map<string, Buffer | null>();
          let count = keys.length;
          while ((await readKeys(from, keys.slice(0, count), totalBytes / 4, known)) === null) count >>= 1;
        },
      };
      // Only the first batch of an engine knows nothing about the sizes.
      await engine.getMany(keys, bytesMax);
      for (const [name, read] of Object.entries(reads)) {
        const share = (await measureReads(read)) / (name === 'halved passes' ? totalBytes / 4 : totalBytes);
        const mode = JSON.stringify({ accelerator, alwaysUsesReaders });
        t.ok(share < 2, `${name} read ${share.toFixed(2)} times the bytes, ${mode}`);
      }
      t.ok(values.every((value, row) => found[row]?.equals(value)));
      await engine.close();
    }
  }
});

void t.test('the blobs of a cold page are fetched in either direction, within its limits', { skip }, async (t) => {
  const path = join(testDirectory(t), 'engine');
  const valueBytes = 4_096;
  await create(
    path,
    Array.from({ length: 4_000 }, (_, row) => pool.subarray(row, row + valueBytes)),
  );
  const { binding } = await loadTestedBinding();
  for (const [reverse, limit, maxBytes] of [
    [false, 1_000, 64 * mebibyte],
    [true, 1_000, 64 * mebibyte],
    [false, 4_000, 1_000 * valueBytes],
  ] as const) {
    const db = await binding.open({ path, accelerator: true });
    await evictDataFiles(path);
    const before = diskReadBytes(process.pid);
    must(db.accelerator, 'the accelerator').readBlobsAhead({
      start: toKey(0),
      end: toKey(4_000),
      reverse,
      limit,
      maxBytes,
    });
    // The storage thread reads its page without returning to the event loop.
    const deadlineMs = Date.now() + 5_000;
    while (diskReadBytes(process.pid) - before < 500 * valueBytes && Date.now() < deadlineMs);
    const earlyRows = (diskReadBytes(process.pid) - before) / valueBytes;
    await db.close();
    const rows = (diskReadBytes(process.pid) - before) / valueBytes;
    // A file system in memory reads nothing.
    t.ok(
      rows === 0 || (earlyRows >= 500 && rows >= 1_000 && rows < 1_500),
      `it has read the bytes of ${Math.round(rows)} rows`,
    );
  }
});

void t.test('scans ask for their blobs only for a while after a slow page', (t) => {
  let nowMs = 0;
  const limits: number[] = [];
  const readBlobsAhead = ({ limit }: RangeScan): void => void limits.push(limit);
  const readAhead = new ScanReadAhead({ readBlobsAhead }, { nowMs: () => nowMs, readMs: () => nowMs });
  const scan = (limit: number, tookMs: number): void => {
    const endPage = readAhead.beginPage(all({ limit }));
    nowMs += tookMs;
    endPage();
  };
  scan(1_000, 1);
  scan(1_000, scanReadAhead.slowPageMs);
  t.strictSame(limits, []);
  for (const limit of [1, 100, 1_000]) scan(limit, 1);
  nowMs += scanReadAhead.activeMs;
  scan(1_000, 1);
  t.strictSame(limits, [100, 1_000 * scanReadAhead.pages]);
  t.end();
});
