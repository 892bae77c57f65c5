import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { blocks } from '../support/pages.js';
import { Projects } from './projects.js';

/** Checks that the examples in docs/testing-your-app.md pass unmodified. */
t.setTimeout(590_000);

const projects = new Projects();
t.teardown(() => projects.remove());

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
`;

t.test('node:test, Vitest and Jest run a cluster', { skip: await projects.skip() }, async (t) => {
  const tools = ['vitest@4.1.12', 'jest@30.5.2'];
  const directory = await projects.create(t, 'tests', [...(await projects.pack(t)), ...tools]);
  const [nodeTest = '', vitest = ''] = blocks('docs/testing-your-app.md', 'js');
  writeFileSync(join(directory, 'node.test.js'), nodeTest);
  writeFileSync(join(directory, 'vitest.spec.js'), vitest);
  writeFileSync(join(directory, 'jest.spec.js'), vitest.replace(/^.*'vitest';\n/, ''));
  t.match(await projects.succeeds(t, directory, process.execPath, ['--test', 'node.test.js']), /pass 2/);
  const npx = ['--no-install'];
  t.match(await projects.succeeds(t, directory, 'npx', [...npx, 'vitest', 'run', 'vitest.spec.js']), /1 passed/);
  const esm = { NODE_OPTIONS: '--experimental-vm-modules' };
  t.match(await projects.succeeds(t, directory, 'npx', [...npx, 'jest', 'jest.spec.js'], esm), /1 passed/);

  writeFileSync(join(directory, 'fake_v.spec.js'), underFakeTimers("import { expect, test, vi } from 'vitest';", 'vi'));
  writeFileSync(join(directory, 'fake_j.spec.js'), underFakeTimers("import { jest } from '@jest/globals';", 'jest'));
  t.match(await projects.succeeds(t, directory, 'npx', [...npx, 'vitest', 'run', 'fake_v.spec.js']), /1 passed/);
  t.match(await projects.succeeds(t, directory, 'npx', [...npx, 'jest', 'fake_j.spec.js'], esm), /1 passed/);
});
