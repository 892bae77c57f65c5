import {
  closeSync,
  copyFileSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { tryCall } from '../../src/base/thrown.js';
import { infoLogBytesMax, oldInfoLogsMax } from '../../src/storage/limits.js';
import { trimInfoLogs } from '../../src/storage/rocksdb/info_log.js';
import { loadTestedBinding } from './tested_binding.js';
import { testDirectory } from '../support/test_directory.js';

const { binding } = await loadTestedBinding();
const listLogs = (path: string): string[] => readdirSync(path).filter((name) => name.startsWith('LOG'));

t.test('a warning of RocksDB reaches its log', async (t) => {
  const directory = testDirectory(t, { running: {}, crashed: {} });
  const [running, path] = [join(directory, 'running'), join(directory, 'crashed')];
  const db = await binding.open({ path: running });
  const batch = db.newBatch();
  batch.put(Buffer.from('key'), Buffer.alloc(1_000, 1));
  batch.write(true);
  // RocksDB deletes obsolete files, such as its first manifest, in the background.
  for (const name of readdirSync(running)) tryCall(() => copyFileSync(join(running, name), join(path, name)), 'ENOENT');
  await db.close();
  const wal = join(
    path,
    must(
      readdirSync(path).find((name) => name.endsWith('.log')),
      'a WAL',
    ),
  );
  writeFileSync(wal, readFileSync(wal).fill(2, 500, 510));
  await (await binding.open({ path })).close();
  t.match(readFileSync(join(path, 'LOG'), 'utf8'), /WARN.*checksum mismatch/);
});

t.test('only a few logs of earlier starts are kept', async (t) => {
  const path = testDirectory(t);
  for (let i = 0; i < 2 * oldInfoLogsMax; i++) await (await binding.open({ path })).close();
  t.ok(listLogs(path).length > 1 && listLogs(path).length <= oldInfoLogsMax + 1, listLogs(path).join());
});

t.test('a log that keeps growing takes bounded space, and its latest lines are kept', async (t) => {
  const path = testDirectory(t);
  writeFileSync(join(path, 'CURRENT'), '');
  const log = openSync(join(path, 'LOG'), 'w');
  t.teardown(() => closeSync(log));
  const rounds = 3 * oldInfoLogsMax;
  for (let round = 1; round <= rounds; round++) {
    writeSync(log, `${'stall\n'.repeat(infoLogBytesMax / 4)}round ${round}\n`);
    trimInfoLogs(path, 1e12 + round);
  }
  writeSync(log, 'last\n');
  trimInfoLogs(path, 2e12);
  const logs = listLogs(path).sort();
  t.equal(logs.length, oldInfoLogsMax + 1);
  for (const name of logs) t.ok(statSync(join(path, name)).blocks * 512 <= 1.1 * infoLogBytesMax, name);
  t.ok(readFileSync(join(path, logs.at(-1) ?? ''), 'utf8').endsWith(`stall\nround ${rounds}\n`));
  t.ok(readFileSync(join(path, 'LOG'), 'utf8').endsWith('last\n'));
  t.ok(readdirSync(path).includes('CURRENT'));
});
