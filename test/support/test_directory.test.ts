import { existsSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { testDirectory } from './test_directory.js';

t.test('the directory is removed after the teardown functions', async (t) => {
  let directory = '';
  let existedInTeardown = false;
  await t.test('a test with a directory', async (t) => {
    directory = testDirectory(t);
    t.teardown(async () => {
      await setImmediate();
      existedInTeardown = existsSync(directory);
    });
  });
  t.ok(existedInTeardown);
  t.notOk(existsSync(directory));
});
