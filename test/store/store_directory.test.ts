import { chmodSync, existsSync, mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { StoreDirectoryError } from '../../store/directory_errors.js';
import { StoreDirectory } from '../../store/store_directory.js';
import { checkOldDirectory } from '../../src/migration/upgrade/old_directories.js';
import { assertMatch, assertThrows } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

t.test('a new directory gets a persistent identity and counts its starts', async (t) => {
  const path = join(testDirectory(t), 'data');
  const first = StoreDirectory.open(path);
  assertMatch(t, first.identity, { formatVersion: 2, clusterId: 0, storeId: 0, incarnation: 1 });
  t.equal(statSync(path).mode & 0o777, 0o700, 'other users of the machine cannot read it');
  first.update({ clusterId: 7, storeId: 3 });
  const { directoryId } = first.identity;
  first.close();
  const second = StoreDirectory.open(path);
  t.strictSame(second.identity, { formatVersion: 2, clusterId: 7, storeId: 3, directoryId, incarnation: 2 });
  second.close();
});

t.test('a directory that is open is rejected, also within one process', async (t) => {
  const path = join(testDirectory(t), 'data');
  const open = StoreDirectory.open(path);
  assertThrows(t, () => StoreDirectory.open(path), {
    name: 'DirectoryInUseError',
    message: new RegExp(`process ${process.pid}`),
  });
  open.close();
  StoreDirectory.open(path).close();
});

t.test('a lock is stale if its process has exited or its pid has been reused', async (t) => {
  const path = join(testDirectory(t), 'data');
  StoreDirectory.open(path).close();
  for (const content of ['999999999 123\n', `${process.ppid} 1\n`, `${process.pid} 1\n`, 'nonsense\n']) {
    writeFileSync(join(path, 'lock'), content);
    StoreDirectory.open(path).close();
  }
  t.notOk(existsSync(join(path, 'lock')));
});

t.test('an unknown format version or a corrupt identity is rejected with advice', async (t) => {
  const path = join(testDirectory(t), 'data');
  StoreDirectory.open(path).close();
  const identity = JSON.parse(readFileSync(join(path, 'identity'), 'utf8')) as object;
  for (const formatVersion of [1, 9]) {
    writeFileSync(join(path, 'identity'), JSON.stringify({ ...identity, formatVersion }));
    const message = RegExp(`format version ${formatVersion}; this program reads version 2: use the version`);
    assertThrows(t, () => StoreDirectory.open(path), { message });
    if (formatVersion === 1)
      assertThrows(t, () => checkOldDirectory('store', path), { message: /before 0\.1\.0.*skerry store salvage/ });
  }
  for (const content of ['{', '{}', JSON.stringify({ ...identity, storeId: 'x' })]) {
    writeFileSync(join(path, 'identity'), content);
    assertThrows(t, () => StoreDirectory.open(path), StoreDirectoryError);
  }
  t.notOk(existsSync(join(path, 'lock')), 'a rejected open leaves no lock');
});

t.test(
  'a raised cluster version changes the format, so that a release of version 1 refuses the directory',
  async (t) => {
    const path = join(testDirectory(t), 'data');
    const first = StoreDirectory.open(path);
    first.recordClusterVersion({ active: 1, required: 1 });
    t.equal(first.identity.formatVersion, 2, 'a rollback is still possible');
    first.recordClusterVersion({ active: 1, required: 2 });
    first.close();
    const second = StoreDirectory.open(path);
    assertMatch(t, second.identity, { formatVersion: 4, clusterVersion: { active: 1, required: 2 } });
    second.recordClusterVersion({ active: 15, required: 15 });
    second.close();
    t.throws(() => StoreDirectory.open(path), /supports cluster versions 1 to 14, but the cluster has version 15/);
  },
);

t.test('existing data becomes private, even behind a link or in a directory that must stay shared', async (t) => {
  const root = testDirectory(t, { shared: {}, disk: {} });
  const [shared, otherDisk] = [join(root, 'shared'), join(root, 'disk')];
  mkdirSync(join(shared, 'engine'), 0o755);
  symlinkSync(otherDisk, join(shared, 'raftlog'));
  chmodSync(otherDisk, 0o755);
  chmodSync(shared, 0o1777);
  StoreDirectory.open(shared).close();
  const modes = [shared, join(shared, 'engine'), otherDisk].map((path) => statSync(path).mode & 0o7777);
  t.strictSame(modes, [0o1777, 0o700, 0o700]);
  chmodSync(shared, 0o755);
  StoreDirectory.open(shared).close();
  t.equal(statSync(shared).mode & 0o777, 0o700);
});
