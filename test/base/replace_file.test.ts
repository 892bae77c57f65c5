import { chmodSync, lstatSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { replaceFile } from '../../src/base/replace_file.js';
import { testDirectory } from '../support/test_directory.js';

t.test('a failed write leaves the old file, and no other', async (t) => {
  const directory = testDirectory(t, { file: 'old' });
  async function* failing(): AsyncGenerator<string> {
    yield 'half';
    await Promise.reject(new Error('the store is down'));
  }
  await t.rejects(replaceFile(join(directory, 'file'), failing()), /the store is down/);
  t.equal(readFileSync(join(directory, 'file'), 'utf8'), 'old');
  t.strictSame(readdirSync(directory), ['file']);
});

t.test('a file keeps its permissions and the links to it, and a new one gets the given mode', async (t) => {
  const directory = testDirectory(t, { file: 'old', link: t.fixture('symlink', 'file') });
  const [file, link, fresh] = [join(directory, 'file'), join(directory, 'link'), join(directory, 'fresh')];
  chmodSync(file, 0o664);
  for (const path of [link, fresh]) await replaceFile(path, 'new', { mode: 0o600 });
  t.equal(readFileSync(file, 'utf8'), 'new');
  t.ok(lstatSync(link).isSymbolicLink());
  t.strictSame([statSync(file).mode & 0o777, statSync(fresh).mode & 0o777], [0o664, 0o600]);
});
