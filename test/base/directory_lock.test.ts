import childProcess from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import t from 'tap';
import { lockDirectory, lockStoreDirectory, lockSupervisorDirectory } from '../../src/base/locks/directory_lock.js';
import { checkOldDirectory } from '../../src/migration/upgrade/old_directories.js';
import { openRocksdbEngine } from '../../src/storage/rocksdb/rocksdb_engine.js';
import { testedBinding } from '../storage/tested_binding.js';
import { assertMatch, assertThrows } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

const inUse = { name: 'DirectoryInUseError', message: /in use by another process, possibly in another container/ };
/** What the pid file of a process in another PID namespace looks like: its process does not exist. */
const invisibleHolder = '999999999 123\n';

t.test('a holder that cannot be seen keeps its lock and its pid file', async (t) => {
  for (const [lock, pidFile] of [
    [lockStoreDirectory, 'lock'],
    [lockSupervisorDirectory, 'supervisor.lock'],
  ] as const) {
    const path = testDirectory(t);
    const first = lock(path);
    writeFileSync(join(path, pidFile), invisibleHolder);
    assertThrows(t, () => lock(path), inUse);
    t.equal(readFileSync(join(path, pidFile), 'utf8'), invisibleHolder);
    rmSync(join(path, pidFile));
    assertThrows(t, () => lock(path), inUse);
    first.release();
    lock(path).release();
  }
});

t.test('readers share the lock, exclude servers and write nothing', async (t) => {
  const path = testDirectory(t);
  const readers = [lockDirectory(path, 'shared'), lockDirectory(path, 'shared')];
  for (const reader of readers) {
    assertThrows(t, () => lockStoreDirectory(path), inUse);
    t.strictSame(readdirSync(path), []);
    reader.release();
  }
  const member = lockDirectory(path, 'exclusive');
  assertThrows(t, () => lockDirectory(path, 'shared'), inUse);
  member.release();
});

t.test('a supervisor and one of its stores can lock the same directory', async (t) => {
  const path = testDirectory(t);
  for (const lock of [lockSupervisorDirectory(path), lockStoreDirectory(path)]) lock.release();
  t.strictSame(readdirSync(path), ['supervisor.flock']);
});

t.test('the pid file in a copy of a locked directory is stale', async (t) => {
  const root = testDirectory(t, { original: {} });
  const [path, copy] = [join(root, 'original'), join(root, 'copy')];
  const original = lockStoreDirectory(path);
  cpSync(path, copy, { recursive: true });
  t.doesNotThrow(() => lockStoreDirectory(copy).release());
  original.release();
});

t.test('a server of 0.3.0 is detected by its pid file, or by the lock of its engine', async (t) => {
  const path = testDirectory(t);
  writeFileSync(join(path, 'lock'), `${process.ppid} unknown\n`);
  assertThrows(t, () => lockStoreDirectory(path), { message: new RegExp(`in use by process ${process.ppid}:`) });
  writeFileSync(join(path, 'lock'), invisibleHolder);
  mkdirSync(join(path, 'engine'));
  const settings = { binding: testedBinding, path: join(path, 'engine'), onFatal: (error: Error) => t.threw(error) };
  const engine = await openRocksdbEngine(settings);
  writeFileSync(join(path, 'identity'), '{"formatVersion":4,"clusterVersion":{"active":6,"required":6}}');
  assertThrows(t, () => checkOldDirectory('store', path), inUse);
  await engine.close();
  checkOldDirectory('store', path);
  lockStoreDirectory(path).release();
});

const onLinux = { skip: process.platform !== 'linux' && 'only Linux uses the flock program' };

t.test('without a usable flock program, the pid file is the lock', onLinux, async (t) => {
  const path = testDirectory(t, { unexecutable: '' });
  const { spawnSync } = childProcess;
  const warnings = t.capture(process, 'emitWarning');
  t.teardown(() => {
    childProcess.spawnSync = spawnSync;
    syncBuiltinESMExports();
  });
  for (const name of ['missing', 'unexecutable']) {
    Object.assign(childProcess, { spawnSync: () => spawnSync(join(path, name)) });
    syncBuiltinESMExports();
    const lock = lockStoreDirectory(path);
    assertMatch(t, warnings.args().at(-1), [name === 'missing' ? /flock is not installed/ : /cannot be executed/]);
    assertThrows(t, () => lockStoreDirectory(path), { message: new RegExp(`in use by process ${process.pid}:`) });
    lock.release();
  }
});
