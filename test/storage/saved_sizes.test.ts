import { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { Engine, RangeSize } from '../../src/storage/engine.js';
import { sizeSaveIntervalMs, sizeSliceRows } from '../../src/storage/limits.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { readSavedSizes, savedSizesName, SizeSaver } from '../../src/storage/rocksdb/saved_sizes.js';
import { bytes, none } from './contract_support.js';
import { testedBinding } from './tested_binding.js';
import { testDirectory } from '../support/test_directory.js';
import { furtherTest } from '../support/rounds.js';

const rowCount = 5 * sizeSliceRows;

async function withEngine<T>(path: string, body: (engine: Engine) => Promise<T>): Promise<T> {
  const engine = await openRocksdbEngine({ binding: testedBinding, path, onFatal: (error) => t.error(error) });
  try {
    return await body(engine);
  } finally {
    await engine.close();
  }
}

async function fill(engine: Engine): Promise<RangeSize> {
  const batch = engine.newBatch();
  for (let i = 0; i < rowCount; i++) batch.put(bytes(`k${String(i).padStart(9, '0')}`), Buffer.alloc(90));
  await engine.write(batch);
  return engine.approximateSize(none, none);
}

const estimateOnce = (path: string): Promise<RangeSize> =>
  withEngine(path, (engine) => engine.approximateSize(none, none));

t.test('the first estimate is complete in a new database and after a restart', async (t) => {
  const path = testDirectory(t);
  const sizes = [await withEngine(path, fill), await estimateOnce(path)];
  for (const { complete, keys } of sizes) t.ok(complete && keys > rowCount / 2 && keys < 2 * rowCount, `${keys} keys`);
});

furtherTest(t, 'without an intact file, the rows are counted', async (t) => {
  const path = testDirectory(t);
  const file = join(path, savedSizesName);
  await withEngine(path, fill);
  const intact = readFileSync(file);
  const flipped = intact.map((byte, at) => (at === 10 ? byte ^ 1 : byte));
  for (const content of [null, none, intact.subarray(0, 3), intact.subarray(0, -1), flipped]) {
    if (content === null) rmSync(file);
    else writeFileSync(file, content);
    const { complete, keys } = await estimateOnce(path);
    t.ok(!complete && keys > 0 && keys <= sizeSliceRows, `${keys} keys`);
  }
});

t.test('a new database ignores the file of a former one', async (t) => {
  const directory = testDirectory(t, { former: {}, fresh: {} });
  await withEngine(join(directory, 'former'), fill);
  copyFileSync(join(directory, 'former', savedSizesName), join(directory, 'fresh', savedSizesName));
  t.strictSame(await estimateOnce(join(directory, 'fresh')), { bytes: 0, keys: 0, complete: true });
});

t.test('sizes are saved at intervals and only after changes, and a failed save is repeated', async (t) => {
  const directory = join(testDirectory(t), 'engine');
  const file = join(directory, savedSizesName);
  const buckets = [
    { start: none, keys: 1.5, bytes: 2 ** 40, complete: true },
    { start: Buffer.alloc(8_193, 7), keys: 0, bytes: 0, complete: false },
  ];
  let nowMs = 0;
  const saver = new SizeSaver({ changeCount: 1, save: () => buckets }, directory, () => nowMs);
  const advance = (ms: number): boolean => {
    nowMs += ms;
    saver.saveIfDue();
    return existsSync(file);
  };
  t.equal(advance(sizeSaveIntervalMs), false, 'the directory is missing');
  mkdirSync(directory);
  t.strictSame([advance(sizeSaveIntervalMs - 1), advance(1)], [false, true]);
  t.strictSame(readSavedSizes(directory), buckets);
  rmSync(file);
  t.equal(advance(sizeSaveIntervalMs), false);
});
