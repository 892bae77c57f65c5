import { linkSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { TableFiles } from '../../../src/storage/accelerator/table_files.js';
import { ingestAfterBytes, ingestedFileBytes, ingestLevel0FilesMax } from '../../../src/storage/limits.js';
import { openRocksdbEngine } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { rejectsWith } from '../contract_support.js';
import { openRocksdbFixture } from '../rocksdb_fixture.js';
import { chunksOf, countSortedRows, ingestedRows, loadSorted, sortedRows, sortedTarget } from '../sorted_rows.js';
import { skip } from './availability.js';

async function open(t: Test) {
  const fixture = await openRocksdbFixture(true);
  t.teardown(() => fixture.dispose(false));
  const files = (suffix: string): string[] =>
    readdirSync(fixture.path)
      .filter((name) => name.endsWith(suffix))
      .map((name) => join(fixture.path, name));
  return { ...fixture, files };
}

void t.test('a large load bypasses the WAL, and its files open without the accelerator', { skip }, async (t) => {
  const { engine, files, path } = await open(t);
  const count = ingestedRows(Math.ceil(ingestedFileBytes / 2_000) + 3_000);
  const loader = await engine.openLoader([sortedTarget]);
  for (const chunk of chunksOf(sortedRows(count, 1))) await loader.write(chunk);
  t.equal(await loader.finish(), count);
  t.equal(files('.sst').length, 2);
  t.strictSame(files('.incoming'), []);
  // RocksDB deletes flushed WAL files in the background.
  t.ok(files('.log').every((file) => (statSync(file, { throwIfNoEntry: false })?.size ?? 0) < 1.1 * ingestAfterBytes));
  const { keys } = await engine.approximateSize(sortedTarget.start, sortedTarget.end);
  t.ok(Math.abs(keys - count) < count / 10, `the first estimate has ${keys} of ${count} keys`);
  await engine.close();

  // A crash during an ingestion can leave a second link to a file that the database uses.
  linkSync(must(files('.sst')[0], 'a table'), join(path, 'linked.incoming'));
  writeFileSync(join(path, 'partial.incoming'), 'x');
  const plain = await openRocksdbEngine({ path, onFatal: (error) => t.threw(error) });
  t.strictSame(files('.incoming'), [], 'abandoned files are removed');
  t.equal(await countSortedRows(plain, 1), count);
  await plain.close();
});

void t.test('a small load creates no file', { skip }, async (t) => {
  const { engine, files } = await open(t);
  t.equal(await loadSorted(engine, sortedRows(500, 1)), 500);
  t.strictSame(files('.sst'), []);
});

void t.test('closing a loader or its engine removes its file', { skip }, async (t) => {
  const { engine, files } = await open(t);
  const chunks = chunksOf(sortedRows(ingestedRows(1_000), 1));
  for (const closed of ['loader', 'engine']) {
    const loader = await engine.openLoader([sortedTarget]);
    for (const chunk of chunks.slice(0, -2)) await loader.write(chunk);
    t.equal(files('.incoming').length, 1);
    const pending = loader.write(must(chunks.at(-2), 'a chunk'));
    await (closed === 'loader' ? loader : engine).close();
    t.strictSame([files('.incoming'), files('.sst')], [[], []], closed);
    await pending;
  }
});

void t.test('rows that are out of order close their loader, and the engine continues', { skip }, async (t) => {
  const { engine, files } = await open(t);
  const rows = sortedRows(ingestedRows(500), 1);
  for (const repeated of [rows.length - 201, 0]) {
    const unsorted = rows.with(rows.length - 200, must(rows[repeated], 'a row'));
    await rejectsWith(t, loadSorted(engine, unsorted), 'corruption');
    t.strictSame(files('.incoming'), []);
  }
  t.equal(await loadSorted(engine, rows), rows.length);
});

void t.test('files wait while level 0 is full, and each one checks it after the one before', async (t) => {
  let level0Files = ingestLevel0FilesMax - 1;
  const seen: number[] = [];
  const done = (): Promise<void> => Promise.resolve();
  const ingest = (): Promise<number> => Promise.resolve(seen.push(level0Files++));
  const file = { append: done, finish: done, close: () => undefined };
  // A compaction finishes after each check that finds level 0 full.
  const count = (): number => (level0Files < ingestLevel0FilesMax ? level0Files : level0Files--);
  const tables = new TableFiles(
    { openTable: () => file, ingest },
    { directory: tmpdir(), countLevel0Files: count, onIngested: () => undefined },
  );
  await Promise.all([1, 2, 3].map(() => tables.create().complete([])));
  t.strictSame(seen, Array<number>(3).fill(ingestLevel0FilesMax - 1));
});
