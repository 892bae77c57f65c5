import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { basename, join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { dataKey } from '../../src/storage/keys.js';
import { keyAfter } from '../../src/model/encoded_key.js';
import { copyReadableRows } from '../../src/storage/rocksdb/readable_rows.js';
import { isLost, markCorrupt, readLostRows, rebuildIfCorrupt } from '../../src/storage/rocksdb/rebuild.js';
import { loadTestedBinding } from './tested_binding.js';
import { testDirectory } from '../support/test_directory.js';

t.test('the record of lost rows, and its name, are synced before the new database replaces the old one', async (t) => {
  const path = join(testDirectory(t, { engine: { LOST: '61\n62' } }), 'engine');
  const { binding } = await loadTestedBinding();
  markCorrupt(path);
  const { openSync, fsyncSync, renameSync } = fs;
  const names = new Map<number, string>();
  const events: string[] = [];
  fs.openSync = (file, ...rest) => {
    const descriptor = openSync(file, ...rest);
    names.set(descriptor, basename(String(file)));
    return descriptor;
  };
  fs.fsyncSync = (descriptor) => {
    events.push(`sync ${names.get(descriptor) ?? ''}`);
    fsyncSync(descriptor);
  };
  fs.renameSync = (from, to) => {
    events.push(`rename ${basename(String(from))}`);
    renameSync(from, to);
  };
  syncBuiltinESMExports();
  t.teardown(() => {
    Object.assign(fs, { openSync, fsyncSync, renameSync });
    syncBuiltinESMExports();
  });
  await rebuildIfCorrupt(path, (at) => binding.open({ path: at }));
  t.strictSame(events.slice(0, 3), ['sync LOST', 'sync engine.new', 'rename engine']);
  const earlier = { start: Buffer.from('a'), end: Buffer.from('b') };
  t.strictSame(readLostRows(path), earlier, 'the record of an earlier release is kept');
});

t.test('a rebuild keeps the rows between corrupt places', async (t) => {
  const path = join(testDirectory(t, { engine: {} }), 'engine');
  const { binding } = await loadTestedBinding();
  const open = (at: string, isReadOnly?: boolean) => binding.open({ path: at, isReadOnly });
  const keys = Array.from({ length: 3_000 }, (_, i) => dataKey(1 + (i % 2), Buffer.from(`key${i}`)));
  let db = await open(path);
  const batch = db.newBatch();
  for (const key of keys) batch.put(key, Buffer.alloc(1_000, key));
  batch.write(true);
  await db.close();
  // Opening again moves the rows from the log to a table file.
  await (await open(path)).close();
  const table = join(
    path,
    must(
      fs.readdirSync(path).find((name) => name.endsWith('.sst')),
      'a table file',
    ),
  );
  const content = fs.readFileSync(table);
  for (const share of [0.1, 0.3, 0.8]) content.write('corruption', Math.floor(share * content.length));
  fs.writeFileSync(table, content);

  const [from, to] = [await open(path), await open(`${path}.limited`)];
  const withoutProbes = copyReadableRows(from, to, 0);
  for (const one of [from, to]) await one.close();
  markCorrupt(path);
  await rebuildIfCorrupt(path, open);

  db = await open(path);
  const missing = keys.filter((key) => db.getMany([key])[0]?.equals(Buffer.alloc(1_000, key)) !== true);
  await db.close();
  t.ok(missing.length > 0 && missing.length < 60, `${missing.length} rows are lost`);
  const lost = must(readLostRows(path), 'a record');
  t.strictSame(
    keys.filter((key) => isLost({ start: key, end: keyAfter(key) }, lost)),
    missing,
    'exactly those are recorded',
  );
  const coversLost = withoutProbes.map(
    ({ start, end }) => start.compare(lost.start) <= 0 && end.compare(lost.end) >= 0,
  );
  t.strictSame(coversLost, [true], 'above the limit, the whole gap is reported');
});

t.test('a gap among deleted rows covers only the kinds of rows in the corrupt block', async (t) => {
  const { binding } = await loadTestedBinding();
  const open = (path: string, isReadOnly?: boolean) => binding.open({ path, isReadOnly });
  const deleted = Array.from({ length: 100 }, (_, i) => Buffer.from(`e${100 + i}`));
  const others = [Buffer.from('d1'), Buffer.from('m1')];
  for (const [victim, kinds] of Object.entries({ e150: 'e', d1: 'de', m1: 'em' })) {
    const path = join(testDirectory(t, { engine: {} }), 'engine');
    let db = await open(path);
    const puts = db.newBatch();
    // These rows fill the first block, without which `harper` cannot open a database.
    for (let i = 0; i < 5; i++) puts.put(Buffer.from(`c${i}`), Buffer.alloc(1_000));
    for (const key of [...deleted, ...others]) puts.put(key, Buffer.alloc(1_000, key));
    puts.write(true);
    await db.close();
    db = await open(path);
    const table = join(
      path,
      must(
        fs.readdirSync(path).find((name) => name.endsWith('.sst')),
        'a table file',
      ),
    );
    const deletes = db.newBatch();
    for (const key of deleted) deletes.delete(key);
    deletes.write(true);
    await db.close();
    const content = fs.readFileSync(table);
    content.write('corruption', content.indexOf(victim.repeat(10)));
    fs.writeFileSync(table, content);
    markCorrupt(path);
    await rebuildIfCorrupt(path, open);
    const lost = must(readLostRows(path), 'a record');
    const hasLost = (kind: string): boolean => isLost({ start: Buffer.from(kind), end: Buffer.from(`${kind}~`) }, lost);
    t.equal(['d', 'e', 'm'].filter(hasLost).join(''), kinds);
  }
});

t.test('a rebuild ends although a compaction of the corrupt file is due', async (t) => {
  const directory = testDirectory(t, { engine: {} });
  const [path, crashed] = [join(directory, 'engine'), join(directory, 'crashed')];
  const { binding } = await loadTestedBinding();
  const open = (at: string, isReadOnly?: boolean) => binding.open({ path: at, isReadOnly });
  const keys = Array.from({ length: 30_000 }, (_, i) => dataKey(1, Buffer.from(`key${100_000 + i}`)));
  const ends = [must(keys[0], 'a key'), must(keys.at(-1), 'a key')];
  // Three files in level 0, and a fourth from the log at the next start, are due for a compaction.
  for (const [round, written] of [keys, ends, ends, ends].entries()) {
    const db = await open(path);
    const batch = db.newBatch();
    for (const key of written) batch.put(key, Buffer.alloc(500, key));
    batch.write(true);
    if (round === 3) fs.cpSync(path, crashed, { recursive: true });
    await db.close();
  }
  const table = must(fs.globSync(`${crashed}/*.sst`).sort()[0], 'a table file');
  const content = fs.readFileSync(table);
  content.write('corruption', content.length >> 4);
  fs.writeFileSync(table, content);
  markCorrupt(crashed);
  await rebuildIfCorrupt(crashed, open);
  const db = await open(crashed);
  const missing = db.getMany(keys).filter((value) => value === undefined).length;
  await db.close();
  t.ok(missing > 0 && missing < 100, `${missing} rows are lost`);
});
