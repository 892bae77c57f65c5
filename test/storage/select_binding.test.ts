import { spawnSync } from 'node:child_process';
import fs, { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../src/base/config/exit_codes.js';
import { packageRoot } from '../../src/base/package_root.js';
import { engineSelectionSchema, selectBinding } from '../../src/storage/open_engine.js';
import { type BindingName, describeLoadFailure, loadBinding } from '../../src/storage/rocksdb/load_binding.js';
import { hidingPackages } from './hiding_packages.js';

const root = mkdtempSync(join(tmpdir(), 'skerry-select-'));
t.teardown(() => rmSync(root, { recursive: true }));

/** Selects for a new directory, or for one with a database under the name `database`. */
async function select(settings: object, recorded?: BindingName, database?: string) {
  const path = mkdtempSync(join(root, 'data-'));
  if (database !== undefined) {
    mkdirSync(join(path, database));
    writeFileSync(join(path, database, 'CURRENT'), '');
  }
  const records: BindingName[] = [];
  const directory = {
    enginePath: join(path, 'engine'),
    recorded,
    record: (name: BindingName) => void records.push(name),
  };
  return { selected: await selectBinding(engineSelectionSchema.parse(settings), directory), records };
}

void t.test('a new directory records the first binding that loads, once', async (t) => {
  const { name } = await loadBinding();
  t.strictSame(await select({}), { selected: name, records: [name] });
  t.strictSame(await select({ kind: 'any' }), { selected: name, records: [name] });
  t.strictSame(await select({ binding: name }), { selected: name, records: [name] });
  t.strictSame(await select({}, name, 'engine'), { selected: name, records: [] });
  t.strictSame(await select({ kind: 'rocksdb-dev' }), { selected: null, records: [] });
});

void t.test('no setting changes the binding of a directory', async (t) => {
  await t.rejects(select({ binding: 'harper' }, 'nxtedition'), /"nxtedition", but engine.binding is harper/);
  await t.rejects(select({ binding: 'nxtedition' }, 'harper'), /"harper", but engine.binding is nxtedition/);
  await t.rejects(select({ kind: 'rocksdb-dev' }, 'harper'), /"harper", but engine.kind is rocksdb-dev/);
});

void t.test('a database without a record belongs to nxtedition, also during a rebuild', async (t) => {
  for (const database of ['engine', 'engine.new']) {
    await t.rejects(select({ binding: 'harper' }, undefined, database), /belongs to the RocksDB binding "nxtedition"/);
  }
});

void t.test('a binary that needs newer system libraries is reported with the missing version', async (t) => {
  const error = new Error("/lib/libc.so.6: version `GLIBC_2.34' not found (required by /app/rocksdb-js.node)");
  t.equal(describeLoadFailure(error), 'needs newer system libraries (GLIBC_2.34 was not found)');
});

void t.test('no binding is loaded on musl', { skip: process.platform !== 'linux' && 'needs Linux' }, async (t) => {
  const { readFileSync } = fs;
  let maps = '';
  const readOnMusl = (...args: Parameters<typeof readFileSync>) =>
    args[0] === '/proc/self/maps' ? maps : readFileSync(...args);
  Object.assign(fs, { readFileSync: readOnMusl });
  syncBuiltinESMExports();
  try {
    for (const path of ['/lib/ld-musl-x86_64.so.1', '/usr/lib/x86_64-linux-musl/libc.so']) {
      maps = `7f9cae3b3000-7f9cae3c7000 r--p 00000000 00:2f 41 ${path}\n`;
      await t.rejects(loadBinding(), /"nxtedition".* runs on musl.*"harper".* runs on musl/, path);
    }
  } finally {
    Object.assign(fs, { readFileSync });
    syncBuiltinESMExports();
  }
});

for (const [program, ...flags] of [
  // The port is never used: both servers must fail before they dial or listen at it.
  ['skerry-store', '--placement', '127.0.0.1:1'],
  ['skerry-placement', '--member-id', '1', '--members', '1=127.0.0.1:1', '--engine-kind', 'any'],
] as const) {
  void t.test(`${program} prints one line if no engine loads`, async (t) => {
    const args = [join(packageRoot, `bin/${program}.js`), '--data-dir', join(root, program), ...flags];
    const env = { NODE_OPTIONS: hidingPackages('@nxtedition/rocksdb', '@harperfast/rocksdb-js', 'rocksdb') };
    const { status, stderr } = spawnSync(process.execPath, args, { env, encoding: 'utf8', timeout: 60_000 });
    t.equal(status, exitCodes.failure);
    t.match(stderr, /^skerry-\w+: cannot load a RocksDB binding on this system .*"nxtedition".*"harper".*\n$/);
  });
}
