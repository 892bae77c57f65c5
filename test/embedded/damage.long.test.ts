import { randomBytes } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { type Kv, SkerryError } from '../../src/client/index.js';
import { open } from '../../src/embedded/index.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { replicaRange } from '../../src/storage/keys.js';
import { readStoreIdentity } from '../../store/store_directory.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { newPath, Program, skerry } from './support.js';

const options = { timeoutMs: 60_000 };
const values = Array.from({ length: 500 }, () => randomBytes(1000).toString('hex'));
const original = newPath(t);

t.before(async () => {
  const kv = await open(original, options);
  await Promise.all(values.map((value, n) => kv.set(['k', n], value)));
  await kv.close();
  // The second start moves the entries into a table file.
  await (await open(original)).close();
});

function copyOriginal(t: Test): string {
  const directory = newPath(t);
  cpSync(original, directory, { recursive: true });
  return directory;
}

function findLargest(directory: string, pattern: RegExp): string {
  const paths = readdirSync(directory).flatMap((name) => (pattern.test(name) ? [join(directory, name)] : []));
  return must(paths.sort((a, b) => statSync(b).size - statSync(a).size)[0], 'a file');
}

/** Returns for each key whether it has its value, or the reason of its error. */
function readAll(kv: Kv): Promise<unknown[]> {
  const explain = (error: unknown): unknown => (error instanceof SkerryError ? error.details['reason'] : error);
  return Promise.all(values.map((value, n) => kv.get(['k', n]).then((entry) => entry.value === value, explain)));
}

t.test('after a flipped bit, the intact keys stay readable, and the named command saves them', async (t) => {
  const directory = copyOriginal(t);
  const table = findLargest(join(directory, 'store/engine'), /\.sst$/);
  const bytes = readFileSync(table);
  bytes.writeUInt8(bytes.readUInt8(bytes.length >> 1) ^ 1, bytes.length >> 1);
  writeFileSync(table, bytes);
  const corrupt = { details: { reason: 'DATA_CORRUPT' }, message: new RegExp(`store salvage ${directory} --to`) };
  let outcomes: unknown[] = [];
  for (let start = 1; start <= 3; start++) {
    await using kv = await open(directory, options);
    outcomes = await readAll(kv);
    t.strictSame(new Set(outcomes), new Set([true, 'DATA_CORRUPT']), 'no lost key looks absent');
    t.ok(outcomes.filter((outcome) => outcome === true).length > 0.9 * values.length);
    const lostKey = ['k', outcomes.indexOf('DATA_CORRUPT')];
    await assertRejects(t, kv.increment(lostKey), corrupt);
    await assertRejects(t, kv.count({ prefix: ['k'] }), corrupt);
    await using snapshot = await kv.snapshot();
    await assertRejects(t, snapshot.get(lostKey), corrupt);
    await using other = await open(directory, { ...options, keyspace: 'other' });
    t.equal(await other.increment('count'), BigInt(start));
  }
  const [backup, restored] = [newPath(t), newPath(t)];
  const incomplete = await runSkerry(['--database', directory, 'backup', 'create', '--to', newPath(t)]);
  assertMatch(t, incomplete, { stderr: corrupt.message });
  assertMatch(t, await runSkerry(['store', 'salvage', directory, '--to', backup]), { code: 1, stderr: /1 corrupt/ });
  await skerry('--database', restored, 'backup', 'restore', '--from', backup);
  await using kv = await open(restored, options);
  t.strictSame(
    await readAll(kv),
    outcomes.map((outcome) => outcome === true),
  );
});

t.test('the entries are salvaged although a rebuild has lost the record of their shard', async (t) => {
  const directory = copyOriginal(t);
  const path = join(directory, 'store/engine');
  const binding = readStoreIdentity(join(directory, 'store'))?.engineBinding;
  const engine = await openRocksdbEngine({ path, binding, onFatal: (error) => t.error(error) });
  const batch = engine.newBatch();
  const { start, end } = replicaRange();
  batch.deleteRange(start, end);
  await engine.write(batch);
  await engine.close();
  writeFileSync(join(path, 'LOST'), `${start.toString('hex')}\n${end.toString('hex')}`);
  await assertRejects(t, open(directory), { message: /lost the records of its shards.*store salvage/ });
  const { stderr } = await runSkerry(['store', 'salvage', directory, '--to', newPath(t)]);
  t.match(stderr, new RegExp(`has ${values.length} entries; ranges: 0 missing, 1 corrupt`));
});

t.test('a salvage saves the entries that were written after a truncated table', async (t) => {
  const directory = copyOriginal(t);
  const kv = await open(directory, options);
  await kv.set('later', 1);
  await kv.close();
  truncateSync(findLargest(join(directory, 'store/engine'), /\.sst$/), 1000);
  const salvaged = await runSkerry(['store', 'salvage', directory, '--to', newPath(t)]);
  assertMatch(t, salvaged, { code: 1, stderr: /has 1 entry; ranges: 0 missing, 1 corrupt/ });
});

const faults: Record<string, (directory: string) => void> = {
  'a truncated table': (directory) => truncateSync(findLargest(join(directory, 'store/engine'), /\.sst$/), 1000),
  'a truncated table of placement': (directory) =>
    truncateSync(findLargest(join(directory, 'placement/engine'), /\.sst$/), 100),
  'a missing engine': (directory) => rmSync(join(directory, 'store/engine'), { recursive: true }),
  'a corrupt identity': (directory) => writeFileSync(join(directory, 'store/identity'), '{'),
};
for (const [name, damage] of Object.entries(faults)) {
  t.test(`the advice for ${name} is to keep the directory`, async (t) => {
    const directory = copyOriginal(t);
    damage(directory);
    const message = /^(?!.*empty).* is damaged .*only copy.*keep the directory/;
    await assertRejects(t, open(directory), { details: { reason: 'DIRECTORY_UNUSABLE' }, message });
  });
}

for (const part of ['store', 'placement']) {
  t.test(`a directory with an old copy of its ${part} names the command that accepts it`, async (t) => {
    const directory = copyOriginal(t);
    for (let start = 0; start < 2; start++) {
      await using kv = await open(directory, options);
      for (let n = 0; n < 20; n++) await kv.increment('count');
    }
    rmSync(join(directory, part), { recursive: true });
    cpSync(join(original, part), join(directory, part), { recursive: true });
    const message = new RegExp(`^(?!.*(empty|member remove)).*skerry serve ${directory} --accept-restore NAME`);
    await assertRejects(t, open(directory), { details: { reason: 'DIRECTORY_UNUSABLE' }, message });
    const serve = [join(packageRoot, 'bin/skerry.js'), 'serve', directory, '--address', '127.0.0.1:0'];
    assertMatch(t, await new Program(t, [...serve, '--log-level', 'silent']).outcome(), { exit: 2, stderr: message });
    const server = new Program(t, [...serve, '--accept-restore', 'first']);
    await server.printed(/"ready"/);
    await server.kill('SIGTERM');
    await using kv = await open(directory, options);
    t.strictSame(new Set(await readAll(kv)), new Set([true]));
  });
}
