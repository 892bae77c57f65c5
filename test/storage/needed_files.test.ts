import { appendFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { NeededFiles } from '../../src/storage/rocksdb/needed_files.js';
import { testDirectory } from '../support/test_directory.js';

const names = ['CURRENT', 'MANIFEST-000005', '000004.log', '000009.log', '000007.sst', '000008.blob', 'LOG'];

function createDatabase(t: Test) {
  const directory = testDirectory(t, Object.fromEntries(names.map((name) => [name, 'content'])));
  const table = { number: 7, level: 0, bytes: 7, firstKeyHex: '', lastKeyHex: '', oldestBlob: 8 };
  const listed = { tables: [table], blobs: [{ number: 8, bytes: 7, garbageBytes: 0 }] };
  return { files: new NeededFiles(directory, () => listed), listed, at: (name: string) => join(directory, name) };
}

for (const name of ['CURRENT', 'MANIFEST-000005', '000009.log', '000007.sst', '000008.blob']) {
  void t.test(`the deletion of ${name} is a loss`, async (t) => {
    const { files, at } = createDatabase(t);
    rmSync(at(name));
    t.equal(files.findLoss(), `${at(name)} was deleted or moved`);
  });
}

void t.test('a blob file that is missing from the start is left to the repair of corruption', async (t) => {
  const { listed, at } = createDatabase(t);
  rmSync(at('000008.blob'));
  const files = new NeededFiles(at('.'), () => listed);
  t.equal(files.findLoss(), null);
  rmSync(at('000007.sst'));
  t.equal(files.findLoss(), `${at('000007.sst')} was deleted or moved`);
});

void t.test('the truncation of the WAL is a loss', async (t) => {
  const { files, at } = createDatabase(t);
  truncateSync(at('000009.log'));
  t.equal(files.findLoss(), `${at('000009.log')} was replaced or truncated`);
});

void t.test('the replacement of the manifest is a loss', async (t) => {
  const { files, at } = createDatabase(t);
  writeFileSync(at('copy'), 'content');
  renameSync(at('copy'), at('MANIFEST-000005'));
  t.equal(files.findLoss(), `${at('MANIFEST-000005')} was replaced or truncated`);
});

void t.test('what RocksDB does itself is no loss', async (t) => {
  const { files, listed, at } = createDatabase(t);
  appendFileSync(at('000009.log'), 'more');
  t.equal(files.findLoss(), null);
  for (const name of ['000012.log', 'MANIFEST-000013']) writeFileSync(at(name), '');
  listed.tables = [];
  for (const name of ['000004.log', '000009.log', 'MANIFEST-000005', '000007.sst', 'LOG']) rmSync(at(name));
  t.equal(files.findLoss(), null);
});
