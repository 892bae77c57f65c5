import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { blocks } from '../support/pages.js';
import type { Projects } from './projects.js';

export const testRunners = ['vitest@4.1.12', 'jest@30.5.2'];

/** Returns a test file that enables a runner's fake timers before it imports the package. */
const underFakeTimers = (runnerImport: string, runner: string): string => `${runnerImport}
test('fake timers', async () => {
  ${runner}.useFakeTimers({ now: 0 });
  const { startCluster } = await import('skerry/testing');
  for (const options of [{}, { processes: true, stores: 1 }]) {
    const cluster = await startCluster(options);
    const kv = await cluster.connect();
    await kv.lock('lock');
    await expect(kv.lock('lock', { timeoutMs: 300 })).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' });
    await cluster.stop();
  }
}, 120_000);
test('an embedded database, reloaded and left open', async () => {
  ${runner}.useFakeTimers({ now: 0 });
  for (const count of [1n, 2n]) {
    ${runner}.resetModules();
    const kv = await (await import('skerry/embedded')).open('data-${runner}');
    expect(await kv.increment('count')).toBe(count);
    const lock = await kv.lock('lock');
    await expect(kv.lock('lock', { timeoutMs: 300 })).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' });
    await lock.release();
  }
}, 120_000);
`;

/** Runs the examples of docs/testing-your-app.md unmodified, in a project that has skerry and the runners. */
export async function checkTestRunners(t: Test, projects: Projects, directory: string): Promise<void> {
  const write = (name: string, text: string): void => writeFileSync(join(directory, name), text);
  const node = (...args: string[]): Promise<string> =>
    projects.succeeds(t, directory, process.execPath, args, { NO_COLOR: '1' });
  const [nodeTest = '', vitest = ''] = blocks('docs/testing-your-app.md', 'js');
  write('node.test.js', nodeTest);
  t.match(await node('--test', 'node.test.js'), /pass 2/);

  write('vitest.spec.js', vitest);
  write('fake_v.spec.js', underFakeTimers("import { expect, test, vi } from 'vitest';", 'vi'));
  const vitestRun = ['node_modules/.bin/vitest', 'run', '--no-file-parallelism'];
  t.match(await node(...vitestRun, 'vitest.spec.js', 'fake_v.spec.js'), /Tests +3 passed/);

  write('jest.spec.js', vitest.replace(/^.*'vitest';\n/, ''));
  write('fake_j.spec.js', underFakeTimers("import { jest } from '@jest/globals';", 'jest'));
  const jestRun = ['--experimental-vm-modules', 'node_modules/.bin/jest', '--runInBand'];
  t.match(await node(...jestRun, 'jest.spec.js', 'fake_j.spec.js'), /Tests: +3 passed/);
}
