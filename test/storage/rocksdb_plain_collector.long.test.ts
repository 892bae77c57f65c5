import { randomBytes } from 'node:crypto';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { dataFileBytes } from '../../src/storage/directory_space.js';
import type { Engine } from '../../src/storage/engine.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { eventually } from '../cluster/support.js';
import { testDirectory } from '../support/test_directory.js';
import { testedBinding } from './tested_binding.js';

const mib = 1024 * 1024;
/** More than RocksDB keeps in one level, so that the overwrites come to rest above the old values. */
const count = 560;
const large = randomBytes(mib);
const small = Buffer.from('done');
const toKey = (row: number): Buffer => Buffer.from(`k${(row * 7_919) % 10_007}`);
const isKept = (row: number): boolean => row % 8 === 0;
t.setTimeout(300_000);

function open(t: Test, path: string): Promise<Engine> {
  return openRocksdbEngine({ binding: testedBinding, path, accelerator: false, onFatal: (error) => t.error(error) });
}

async function put(engine: Engine, row: number, value: Buffer): Promise<void> {
  const batch = engine.newBatch();
  batch.put(toKey(row), value);
  await engine.write(batch);
}

void t.test('replaced values give their space back without further writes, also after a restart', async (t) => {
  const path = join(testDirectory(t), 'engine');
  let engine = await open(t, path);
  t.teardown(() => engine.close());
  for (let row = 0; row < count; row++) await put(engine, row, large);
  for (let row = 0; row < count; row++) if (!isKept(row)) await put(engine, row, small);
  await engine.close();
  engine = await open(t, path);
  const liveBytes = (count / 8) * mib;
  await eventually(
    'the files shrink',
    async () => {
      await engine.reclaimSpace(false);
      return dataFileBytes(path) <= 1.5 * liveBytes || null;
    },
    240_000,
  );
  const wrong: number[] = [];
  for (let row = 0; row < count; row++) {
    const [value] = await engine.getMany([toKey(row)]);
    if (value?.equals(isKept(row) ? large : small) !== true) wrong.push(row);
  }
  t.strictSame(wrong, [], 'the rows are unchanged');
});

void t.test('a start removes the unfinished blob file of a crash, and keeps the others', async (t) => {
  const path = join(testDirectory(t), 'engine');
  let engine = await open(t, path);
  t.teardown(() => engine.close());
  await put(engine, 0, large);
  await engine.close();
  const unfinished = join(path, '000900.blob');
  writeFileSync(unfinished, large);
  engine = await open(t, path);
  await eventually('the file is gone', () => !existsSync(unfinished) || null);
  await engine.close();
  engine = await open(t, path);
  t.ok((await engine.getMany([toKey(0)]))[0]?.equals(large));
});
