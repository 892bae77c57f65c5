import { readdirSync, readFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { type Database, DatabaseError } from '../../src/storage/rocksdb/rocksdb_binding.js';
import { type Engine, EngineError, isCorruptionError, type RangePage } from '../../src/storage/engine.js';
import { engineKeyBytesMax } from '../../src/storage/limits.js';
import { forgetLostRows, readLostRows, markCorrupt, rebuildIfCorrupt } from '../../src/storage/rocksdb/rebuild.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { assertMatch } from '../support/assertions.js';
import { exited, linesOf, start } from './child_support.js';
import { loadTestedBinding, testedBinding } from './tested_binding.js';
import { wrapDatabase } from './wrapped_database.js';

const none = Buffer.alloc(0);
const everything = { start: none, end: none, limit: 1_000_000, maxBytes: 1 << 30, reverse: false };

function unexpected(error: Error): void {
  throw error;
}

function open(path: string): Promise<Engine> {
  return openRocksdbEngine({ binding: testedBinding, path, cacheBytes: 1 << 20, onFatal: unexpected });
}

async function openError(path: string): Promise<EngineError> {
  const error: unknown = await open(path).catch((reason: unknown) => reason);
  if (error instanceof EngineError) return error;
  throw new Error('it opened');
}

async function withDirectory(body: (path: string) => Promise<void>): Promise<void> {
  const path = mkdtempSync(join(tmpdir(), 'skerry-engine-'));
  try {
    await body(join(path, 'engine'));
  } finally {
    rmSync(path, { recursive: true });
  }
}

void t.test('after kill -9, the engine opens with all synced batches and no partial batch', async (t) => {
  const prng = new Prng(7);
  await withDirectory(async (path) => {
    let last = 0;
    for (let round = 0; round < 3; round++) {
      const child = start('write', path);
      let synced = 0;
      const enough = prng.int(3, 25);
      for await (const n of linesOf(child)) {
        synced = Number(n);
        if (synced >= enough) child.kill('SIGKILL');
      }
      await exited(child);
      const engine = await open(path);
      const [first, end] = await engine.getMany([Buffer.from('first'), Buffer.from('last')]);
      last = Number(first?.toString());
      t.ok(last >= synced, `batch ${last} is there, ${synced} was synced`);
      t.equal(Number(end?.toString()), last, 'the batch is whole');
      const rows = await engine.scan({ ...everything, start: Buffer.from('row'), end: Buffer.from('rox') });
      const values = new Set(rows.rows.map((row) => row.value.toString()));
      const written = last - (last % 5);
      t.equal(rows.rows.length, written === 0 ? 0 : 1_500);
      t.strictSame(
        [...values],
        written === 0 ? [] : [String(written)],
        'the rows are those of the last batch with ranges',
      );
      await engine.close();
    }
  });
});

void t.test('a failed disk write is latched, and nothing is acknowledged after it', async (t) => {
  await withDirectory(async (path) => {
    // No file may grow past 2 MiB: RocksDB's log hits it as it would a full disk.
    const child = start('fail', path, 'ulimit -f 2048');
    const reports: unknown[] = [];
    for await (const report of linesOf(child)) reports.push(report);
    await exited(child);
    t.equal(child.exitCode, 0);
    const { acknowledged, cause, ...rest } = reports[0] as { acknowledged: number; cause: string };
    t.match(cause, /File too large/);
    t.strictSame(rest, { failure: 'io, read behind it: io', later: ['io', 'io', 'io', 'io'], fatals: 1 });
    const engine = await open(path);
    const [value] = await engine.getMany([Buffer.from('count')]);
    t.ok(acknowledged > 10 && Number(value?.toString()) >= acknowledged, 'acknowledged batches are there');
    await engine.close();
  });
});

void t.test('opening an open directory fails as locked, in the same process and in another', async (t) => {
  await withDirectory(async (path) => {
    const engine = await open(path);
    t.equal((await openError(path)).code, 'locked');
    const child = start('open', path);
    const lines: unknown[] = [];
    for await (const line of linesOf(child)) lines.push(line);
    t.strictSame(lines, ['locked']);
    await engine.close();
    await (await open(path)).close();
  });
});

void t.test('a corrupt table file fails the affected reads, and a restart salvages the other rows', async (t) => {
  await withDirectory(async (path) => {
    const count = 3_000;
    const key = (i: number): Buffer => Buffer.from(`key${String(i).padStart(6, '0')}`);
    const all = { start: key(0), end: key(count), limit: count, maxBytes: 1 << 30, reverse: false, valueBytesMax: 0 };
    let engine = await open(path);
    const batch = engine.newBatch();
    for (let i = 0; i < count; i++) batch.put(key(i), Buffer.alloc(1_000, i));
    await engine.write(batch);
    await engine.close();
    // Opening again moves the rows from the log to a table file.
    await (await open(path)).close();
    const table = join(
      path,
      must(
        readdirSync(path).find((name) => name.endsWith('.sst')),
        'a table file',
      ),
    );
    const content = readFileSync(table);
    content.fill(0x55, content.length >> 1, (content.length >> 1) + 64);
    writeFileSync(table, content);

    engine = await open(path);
    const error: unknown = await engine.scan(all).catch((reason: unknown) => reason);
    t.ok(isCorruptionError(error), String(error));
    t.equal((await engine.getMany([key(1)]))[0]?.length, 1_000, 'other rows are read');
    await engine.close();
    const unwanted = (): Promise<never> => Promise.reject(new Error('nothing is copied where there is no room'));
    await rebuildIfCorrupt(path, unwanted, () => content.length - 1);

    engine = await open(path);
    const { rows } = await engine.scan(all);
    t.ok(rows.length < count && rows.length > count - 20, `${rows.length} of ${count} rows are left`);
    const lost = must(readLostRows(path), 'the lost range is recorded');
    const left = new Set(rows.map((row) => row.key.toString()));
    for (let i = 0; i < count; i++) {
      const isLost = Buffer.compare(key(i), lost.start) >= 0 && Buffer.compare(key(i), lost.end) < 0;
      if (isLost === left.has(key(i).toString())) t.fail(`row ${i}`);
    }
    await engine.close();
    forgetLostRows(path);
    await (await open(path)).close();
    t.equal(readLostRows(path), null);
    t.strictSame(readdirSync(join(path, '..')), [basename(path)], 'nothing is left beside it');
  });
});

for (const valueBytes of [1_000, 5_000]) {
  void t.test(`a range with corrupt values of ${valueBytes} bytes is never misread, and can be deleted`, async (t) => {
    await withDirectory(async (path) => {
      const count = 3_000;
      const key = (i: number): Buffer => Buffer.from(`key${String(i).padStart(6, '0')}`);
      const keys = Array.from({ length: count }, (_, i) => key(i));
      let engine = await open(path);
      const batch = engine.newBatch();
      for (const each of [...keys, Buffer.from('other')]) batch.put(each, Buffer.alloc(valueBytes, 1));
      await engine.write(batch);
      await engine.close();
      await (await open(path)).close();
      // The harper binding keeps values of 2 KiB and more in blob files.
      const files = readdirSync(path).filter((name) => /\.(sst|blob)$/.test(name));
      const file = join(path, must(files.find((name) => name.endsWith('.blob')) ?? files[0], 'a data file'));
      const content = readFileSync(file);
      content.fill(0x55, content.length >> 1, (content.length >> 1) + 64);
      writeFileSync(file, content);

      engine = await openRocksdbEngine({ binding: testedBinding, path, onFatal: () => undefined });
      const view = await engine.openView();
      for (const read of [engine.getMany(keys), engine.scan(everything), view.scan(everything)]) {
        const error: unknown = await read.then(
          () => 'it was read',
          (reason: unknown) => reason,
        );
        t.ok(isCorruptionError(error), String(error));
      }
      await view.close();
      const deletion = engine.newBatch();
      deletion.deleteRange(key(0), key(count));
      await engine.write(deletion);
      if (valueBytes === 1_000 && (await loadTestedBinding()).name === 'harper') {
        // This binding reads the range in the background. The next write reports the corruption.
        let failure: unknown = null;
        while (failure === null)
          failure = await engine.sync().then(
            () => null,
            (reason: unknown) => reason,
          );
        assertMatch(t, failure, { code: 'corruption', fatal: true });
      }
      await engine.close();
      engine = await open(path);
      t.strictSame(
        (await engine.scan(everything)).rows.map((row) => row.key.toString()),
        ['other'],
      );
      await engine.close();
    });
  });
}

void t.test('the longest keys work in gets, as both bounds of a range, and in views', async (t) => {
  await withDirectory(async (path) => {
    const engine = await open(path);
    const keys = [4_095, 4_096, 4_097, engineKeyBytesMax - 1, engineKeyBytesMax].map((n) => Buffer.alloc(n, 0xff));
    const lengths = keys.map((key) => key.length);
    const [start, end] = [must(keys[3], 'a key'), must(keys[4], 'a key')];
    const batch = engine.newBatch();
    for (const key of keys) batch.put(key, Buffer.from(String(key.length)));
    await engine.write(batch);
    const read = async (wanted: Buffer[]): Promise<number[]> => (await engine.getMany(wanted)).map(Number);
    t.strictSame(await read(keys), lengths);
    t.strictSame(await read([end]), [end.length]);
    t.strictSame(await read(Array<Buffer>(100).fill(must(keys[1], 'a key'))), Array<number>(100).fill(4_096));
    const lengthsOf = ({ rows }: RangePage): number[] => rows.map(({ key }) => key.length);
    for (const reverse of [false, true]) {
      t.strictSame(lengthsOf(await engine.scan({ ...everything, start, end, reverse })), [start.length]);
      t.strictSame(lengthsOf(await engine.scan({ ...everything, start: end, reverse })), [end.length]);
    }
    const view = await engine.openView();
    const deletion = engine.newBatch();
    deletion.deleteRange(start, end);
    await engine.write(deletion);
    t.strictSame(
      lengthsOf(await engine.scan(everything)),
      lengths.filter((n) => n !== start.length),
    );
    t.strictSame(lengthsOf(await view.scan({ ...everything, start })), [start.length, end.length]);
    await view.close();
    await engine.close();
  });
});

void t.test('a page of a view may continue the previous one with another end', async (t) => {
  await withDirectory(async (path) => {
    const engine = await open(path);
    const batch = engine.newBatch();
    for (const key of 'abcd') batch.put(Buffer.from(key), Buffer.from('v'));
    await engine.write(batch);
    const view = await engine.openView();
    await view.scan({ ...everything, end: Buffer.from('c'), limit: 1 });
    const { rows } = await view.scan({ ...everything, start: Buffer.from('a\0') });
    t.equal(rows.map(({ key }) => key.toString()).join(''), 'bcd');
    await view.close();
    await engine.close();
  });
});

void t.test('a rebuild loses no rows if the corruption does not recur on a second read', async (t) => {
  await withDirectory(async (path) => {
    const engine = await open(path);
    const batch = engine.newBatch();
    for (const key of ['a', 'b', 'c', 'd']) batch.put(Buffer.from(key), Buffer.from('v'));
    await engine.write(batch);
    await engine.close();
    markCorrupt(path);
    const { binding } = await loadTestedBinding();
    let steps = 0;
    const corruptOnce = (db: Database): Database =>
      wrapDatabase(db, {
        openCursor: (options) => {
          const cursor = db.openCursor(options);
          return {
            read: (rowsMax) => {
              if (++steps === 3) throw new DatabaseError('corruption', 'block checksum mismatch');
              return cursor.read(rowsMax);
            },
            close: () => cursor.close(),
          };
        },
      });
    const settings = { cacheBytes: 1 << 20, writeBufferBytes: 1 << 20, compression: false, backgroundJobs: 1 };
    await rebuildIfCorrupt(path, (at) => binding.open({ ...settings, path: at }).then(corruptOnce));
    t.equal(readLostRows(path), null);
    const rebuilt = await open(path);
    const all = {
      start: Buffer.from('a'),
      end: Buffer.from('e'),
      limit: 9,
      maxBytes: 999,
      reverse: false,
      valueBytesMax: 0,
    };
    t.equal((await rebuilt.scan(all)).rows.length, 4);
    await rebuilt.close();
  });
});

void t.test('opening a database with a corrupt file fails with a corruption error', async (t) => {
  await withDirectory(async (path) => {
    const engine = await open(path);
    const batch = engine.newBatch();
    for (let i = 0; i < 2_000; i++) batch.put(Buffer.from(`key${String(i)}`), Buffer.alloc(100, i));
    await engine.write(batch);
    await engine.close();
    // Opening again moves the rows from the log to a table file.
    await (await open(path)).close();
    const table = must(
      readdirSync(path).find((name) => name.endsWith('.sst')),
      'a table file',
    );
    const content = readFileSync(join(path, table));
    content.fill(0x55, content.length - 200);
    writeFileSync(join(path, table), content);
    const error = await openError(path);
    t.equal(error.code, 'corruption');
    t.ok(error.message.startsWith(`cannot open the engine at ${path}: Corruption`), error.message);
  });
});

void t.test('a directory that cannot be created is an io error', async (t) => {
  t.equal((await openError(join(fileURLToPath(import.meta.url), 'engine'))).code, 'io');
});
