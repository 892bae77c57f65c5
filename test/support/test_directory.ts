import type { Test } from 'tap';

/** Creates a directory that is removed after the teardown functions, which stop the servers that use it. */
export function testDirectory(t: Pick<Test, 'testdir' | 'teardown'>, content?: Parameters<Test['testdir']>[0]): string {
  // Tap removes the directory first, unless the test already has a teardown function.
  t.teardown(() => undefined);
  // eslint-disable-next-line no-restricted-syntax -- This is the one permitted call.
  return t.testdir(content);
}
