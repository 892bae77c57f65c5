import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Engine } from '../../../src/storage/engine.js';
import { acceleratedGetThreadsMax } from '../../../src/storage/limits.js';
import { bytes, rejectsWith } from '../contract_support.js';
import { openRocksdbFixture } from '../rocksdb_fixture.js';
import { skip } from './availability.js';
import { testDirectory } from '../../support/test_directory.js';

const keys = Array.from({ length: 1_000 }, (_, i) => bytes(`k${String(i).padStart(4, '0')}`));

/** Opens an engine that reads as it does on a slow disk, with 1,000 bytes for each key. */
async function open(t: Test): ReturnType<typeof openRocksdbFixture> {
  const fixture = await openRocksdbFixture(true, true);
  t.teardown(() => fixture.dispose(false));
  await fill(fixture.engine, 1);
  return fixture;
}

function fill(engine: Engine, byte: number): Promise<void> {
  const batch = engine.newBatch();
  for (const key of keys) batch.put(key, Buffer.alloc(1_000, byte));
  return engine.write(batch);
}

void t.test('gets use a bounded number of threads, and do not see later writes', { skip }, async (t) => {
  const { engine } = await open(t);
  const [values] = await Promise.all([engine.getMany([...keys, bytes('absent')]), fill(engine, 2)]);
  t.strictSame(new Set(values.map((value) => value?.[0])), new Set([1, undefined]));
  // The fixture also starts one worker thread.
  t.equal(engine.stats.readerThreads, acceleratedGetThreadsMax + 1);
});

void t.test('a get that is too large ends early, and alone', { skip }, async (t) => {
  const { engine } = await open(t);
  const fitting = engine.getMany(keys, 1_000_000);
  t.equal((await engine.getMany(keys, 499_999)).length, 500);
  t.equal((await fitting).length, keys.length);
});

void t.test('a corrupt table file fails the gets that read it', { skip }, async (t) => {
  const fixture = await open(t);
  // Opening again moves the rows from the log to a table file.
  await (await fixture.reopen()).close();
  const name = readdirSync(fixture.path).find((name) => name.endsWith('.sst'));
  const table = join(fixture.path, must(name, 'a table'));
  const content = readFileSync(table);
  writeFileSync(table, content.fill(0x55, content.length >> 1, (content.length >> 1) + 64));
  const engine = await fixture.reopen();
  await rejectsWith(t, engine.getMany(keys), 'corruption');
  t.equal((await engine.getMany(keys.slice(0, 10))).length, 10);
  t.ok(readdirSync(fixture.path).includes('DAMAGED'), 'the next start rebuilds the database');
});

void t.test('a process can exit while gets are running', { skip }, (t) => {
  const engineUrl = new URL('../../../src/storage/rocksdb/rocksdb_engine.js', import.meta.url);
  const program = `
    const { openRocksdbEngine } = await import('${engineUrl.href}');
    const engine = await openRocksdbEngine({ path: process.argv[2], accelerator: true, alwaysUsesReaders: true });
    const keys = Array.from({ length: 4_000 }, (_, i) => Buffer.from(String(i)));
    await Promise.race(Array.from({ length: 50 }, () => engine.getMany(keys)));
    process.exit(0);`;
  const directory = testDirectory(t, { 'exit.mjs': program });
  const { status, signal, stderr } = spawnSync(process.execPath, [join(directory, 'exit.mjs'), join(directory, 'db')], {
    encoding: 'utf8',
  });
  t.strictSame([status, signal, stderr], [0, null, '']);
  t.end();
});
