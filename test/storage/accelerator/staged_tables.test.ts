import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Engine, StagedTables } from '../../../src/storage/engine.js';
import { packedEnd } from '../../../src/storage/packed_rows.js';
import { openRocksdbEngine, type RocksdbEngineOptions } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { testDirectory } from '../../support/test_directory.js';
import { get, put, rejectsWith } from '../contract_support.js';
import { chunksOf, countSortedRows, packedRow, sortedRows, sortedTarget } from '../sorted_rows.js';
import { skip } from './availability.js';

const rowCount = 600;
const root = testDirectory(t);
const newDirectory = (): string => mkdtempSync(join(root, 'part-'));

async function open(t: Test, options: Partial<RocksdbEngineOptions>) {
  const path = join(newDirectory(), 'engine');
  const engine = await openRocksdbEngine({ path, onFatal: (error) => t.threw(error), ...options });
  t.teardown(() => engine.close());
  const list = (suffix: string): string[] =>
    readdirSync(path).flatMap((name) => (name.endsWith(suffix) ? [join(path, name)] : []));
  return { engine, list };
}

async function stage(engine: Engine, directory: string, rows: readonly Buffer[]) {
  const pathPrefix = join(directory, 'snapshot.');
  const stager = await engine.openStager(sortedTarget, pathPrefix);
  const others = await Promise.all(chunksOf(rows).map((chunk) => stager.write(chunk)));
  const { end, list } = await stager.finish();
  const staged: StagedTables = { pathPrefix, list, isReopened: false };
  const files = readdirSync(directory).map((name) => join(directory, name));
  return { staged, files, rest: Buffer.concat([...others, end]) };
}

void t.test('staged rows are written once, and appear only when they are loaded', { skip }, async (t) => {
  const { engine, list } = await open(t, { accelerator: true });
  const others = [packedRow(1, 'before', 'x'), packedRow(4, 'after', Buffer.alloc(600_000, 'y'))] as const;
  const { staged, files, rest } = await stage(engine, newDirectory(), [
    others[0],
    ...sortedRows(rowCount, 1),
    others[1],
  ]);
  t.ok(rest.equals(Buffer.concat([...others, packedEnd(2)])), 'the other rows are returned with their own count');
  t.equal(await countSortedRows(engine, 1), 0);

  await engine.loadTables(sortedTarget, staged);
  const inodes = (paths: string[]): number[] => paths.map((path) => statSync(path).ino);
  t.strictSame(inodes(list('.sst')), inodes(files), 'the database has the staged file itself');
  t.strictSame(list('.incoming'), []);
  t.equal((await engine.approximateSize(sortedTarget.start, sortedTarget.end)).keys, rowCount);
  for (const file of files) rmSync(file);
  t.equal(await countSortedRows(engine, 1), rowCount);
});

void t.test('reopened tables load with and without the accelerator and compression', { skip }, async (t) => {
  for (const compression of [false, true]) {
    const writer = await open(t, { accelerator: true, compression });
    const { staged } = await stage(writer.engine, newDirectory(), sortedRows(rowCount, 1));
    await writer.engine.loadTables(sortedTarget, staged);
    for (const accelerator of [false, true]) {
      const { engine, list } = await open(t, { accelerator });
      await engine.loadTables(sortedTarget, { ...staged, isReopened: true });
      t.equal(await countSortedRows(engine, 1), rowCount);
      t.strictSame(list('.incoming'), []);
    }
  }
});

void t.test('tables on another file system are copied', { skip: skip || !existsSync('/dev/shm') }, async (t) => {
  const { engine, list } = await open(t, { accelerator: true });
  const directory = mkdtempSync('/dev/shm/skerry-staging-');
  t.teardown(() => rmSync(directory, { recursive: true }));
  const { staged } = await stage(engine, directory, sortedRows(rowCount, 1));
  for (const isReopened of [false, true]) {
    const batch = engine.newBatch();
    batch.deleteRange(sortedTarget.start, sortedTarget.end);
    await engine.write(batch);
    await engine.loadTables(sortedTarget, { ...staged, isReopened });
    t.equal(await countSortedRows(engine, 1), rowCount);
    t.strictSame(list('.incoming'), []);
  }
});

void t.test('a reopened table that is damaged anywhere is corrupt, and the engine continues', { skip }, async (t) => {
  const { engine, list } = await open(t, { accelerator: true });
  const { staged, files } = await stage(engine, newDirectory(), sortedRows(rowCount, 1));
  const file = must(files[0], 'a table');
  const intact = readFileSync(file);
  const flip = (at: number): Buffer => Buffer.from(intact).fill(intact.readUInt8(at) ^ 1, at, at + 1);
  const flipped = [0, intact.length >> 1, intact.length - 3_000, intact.length - 1].map(flip);
  for (const content of [...flipped, intact.subarray(0, -1), intact.subarray(0, 10), Buffer.alloc(0), null]) {
    if (content === null) rmSync(file);
    else writeFileSync(file, content);
    await rejectsWith(t, engine.loadTables(sortedTarget, { ...staged, isReopened: true }), 'corruption');
    t.strictSame([...list('.incoming'), ...list('DAMAGED')], []);
  }
  await put(engine, { key: 'value' });
  t.strictSame(await get(engine, 'key'), ['value']);
});

void t.test('a stager that fails leaves its engine usable', { skip }, async (t) => {
  const { engine } = await open(t, { accelerator: true });
  const directory = join(newDirectory(), 'staging');
  const rows = sortedRows(rowCount, 1);
  await rejectsWith(t, stage(engine, directory, rows), 'io');
  mkdirSync(directory);
  await rejectsWith(t, stage(engine, directory, rows.with(300, must(rows[0], 'a row'))), 'corruption');
  await rejectsWith(t, stage(engine, directory, [...rows, packedEnd(rowCount)]), 'corruption');
  await engine.loadTables(sortedTarget, (await stage(engine, directory, rows)).staged);
  t.equal(await countSortedRows(engine, 1), rowCount);
});

void t.test('an engine without the accelerator has no stager', async (t) => {
  const { engine } = await open(t, {});
  await rejectsWith(t, engine.openStager(sortedTarget, join(newDirectory(), 'snapshot.')), 'unsupported');
});
