import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { clusterFor } from '../cluster/support.js';
import { Projects } from './projects.js';
import { checkExamples, connectExample, embeddedExample, testingExample, writeExamples } from './readme_programs.js';
import { checkTestRunners, testRunners } from './test_runners.js';
import { installTools } from './tools.js';

const projects = new Projects();
t.teardown(() => projects.remove());

t.test('the packed packages work with other runtimes and tools', { skip: await projects.skip() }, async (t) => {
  const [client = '', full = ''] = await projects.pack();
  const { runtimes, pnpm } = await installTools();

  await t.test('pnpm installs the tarball of skerry alone, and then both', async (t) => {
    const directory = await projects.createWith(t, 'pnpm', [...pnpm, 'add', full]);
    t.notMatch(readFileSync(join(directory, 'pnpm-lock.yaml'), 'utf8'), /skerry-client/);
    await checkExamples(t, projects, directory, [...pnpm, 'exec']);
    await projects.install(t, directory, [...pnpm, 'add', client]);
    cpSync(join(packageRoot, 'test/packages/runtime_program.js'), join(directory, 'program.mjs'));
    t.equal(await projects.succeeds(t, directory, process.execPath, ['program.mjs', '[]']), 'ok\n');
  });

  const directory = await projects.createWith(t, 'all', ['npm', 'install', full]);
  const write = (name: string, text: string): void => writeFileSync(join(directory, name), text);
  const run = (t: Test, [program = '', ...args]: readonly string[], placement = ''): Promise<string> =>
    projects.succeeds(t, directory, program, args, { SKERRY_PLACEMENT: placement, NO_COLOR: '1' });
  writeExamples(directory);

  await projects.install(t, directory, ['npm', 'install', client, '@types/node@26', 'rolldown@1.5.1', ...testRunners]);

  await t.test('node:test, Vitest and Jest run a cluster', (t) => checkTestRunners(t, projects, directory));

  await t.test('types check without skipLibCheck in every module resolution mode', async (t) => {
    write('connecting.mts', connectExample);
    write('client.mts', connectExample.replace("'skerry'", "'skerry-client'"));
    write('testing.mts', testingExample);
    write('embedded.mts', embeddedExample);
    write(
      'mixed.mts',
      `import { connect, type Kv } from 'skerry-client';
      import { connect as connectFull, type Kv as FullKv } from 'skerry';
      import { startCluster } from 'skerry/testing';
      const cluster = await startCluster();
      export const clients: Kv[] = [await cluster.connect(), await connectFull(cluster.connection)];
      export const other: FullKv = await connect(cluster.connection);`,
    );
    const flags = ['--strict', '--skipLibCheck', 'false', '--types', 'node', '--target', 'es2022', '--noEmit'];
    const lib = ['--lib', 'es2023,esnext.disposable'];
    const files = ['connecting.mts', 'client.mts', 'testing.mts', 'embedded.mts', 'mixed.mts'];
    // Users have either compiler, and the native one needs far less CPU time.
    for (const [compiler, module, resolution] of [
      ['typescript', 'nodenext', 'nodenext'],
      ['@typescript/native', 'node16', 'node16'],
      ['@typescript/native', 'esnext', 'bundler'],
    ] as const) {
      const tsc = join(packageRoot, 'node_modules', compiler, 'bin/tsc');
      const modules = ['--module', module, '--moduleResolution', resolution];
      t.equal(await run(t, [process.execPath, tsc, ...flags, ...lib, ...modules, ...files]), '');
    }
  });

  const [plain, secure] = [await clusterFor(t, { stores: 1 }), await clusterFor(t, { stores: 1, tls: true })];
  for (const cluster of [plain, secure]) await cluster.createKeyspace('default');

  await t.test('the client runs in a bundle', async (t) => {
    write('client.mjs', readFileSync(join(directory, 'try.mjs'), 'utf8').replace("'skerry'", "'skerry-client'"));
    // Write the bundle outside the project, where no packages are installed.
    const output = ['--platform', 'node', '--format', 'esm', '--file', '../bundle.mjs'];
    await run(t, [process.execPath, 'node_modules/.bin/rolldown', 'client.mjs', ...output]);
    t.equal(await run(t, [process.execPath, '../bundle.mjs'], plain.placement), '1n\n');
  });

  const connections = JSON.stringify([plain.connection, secure.connection]);
  cpSync(join(packageRoot, 'test/packages/runtime_program.js'), join(directory, 'program.mjs'));
  // One process runs all three programs, so that each runtime loads and compiles the packages once.
  write('all.mjs', ['try', 'testing', 'program'].map((name) => `await import('./${name}.mjs');\n`).join(''));
  for (const [name, command] of runtimes) {
    await t.test(`${name} runs the examples as printed, both packages together, and TLS`, async (t) => {
      t.match(await run(t, [...command, 'all.mjs', connections], plain.placement), /^\d+n\nnull\nok\n$/);
    });
  }
});
