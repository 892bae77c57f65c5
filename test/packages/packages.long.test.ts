import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { Projects } from './projects.js';
import { writeExamples } from './readme_programs.js';

/**
 * Checks that the tarballs work as the README describes when they are installed into empty projects. They are
 * packed once for all tests.
 */

const projects = new Projects();
t.teardown(() => projects.remove());

const bytesIn = (directory: string): number =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((name) => statSync(join(directory, name)))
    .reduce((sum, stat) => sum + (stat.isFile() ? stat.size : 0), 0);

/** Starts `npx skerry playground`, which runs until the test ends. Returns what its tour printed. */
async function startTour(t: Test, cwd: string): Promise<string> {
  const child = spawn('npx', ['--no-install', 'skerry', 'playground'], { cwd, detached: true });
  const closed = once(child, 'close');
  t.teardown(async () => {
    // Ctrl-C also goes to the whole process group.
    if (child.exitCode === null) process.kill(-must(child.pid, 'a process'), 'SIGINT');
    await closed;
  });
  let printed = '';
  const toured = new Promise<void>((resolve) => {
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        printed += chunk.toString();
        if (printed.includes('Ctrl-C stops everything')) resolve();
      });
    }
  });
  await Promise.race([toured, closed]);
  return printed;
}

t.test('the packed packages install and run', { skip: await projects.skip() }, async (t) => {
  const [client = '', full = ''] = await projects.pack();

  await t.test('the client has no dependencies and is small', async (t) => {
    const modules = join(await projects.create(t, 'client', [client]), 'node_modules');
    const installed = readdirSync(modules).filter((name) => !name.startsWith('.'));
    t.strictSame(installed, ['skerry-client']);
    t.ok(bytesIn(modules) < 3_000_000);
  });

  const directory = await projects.createWith(t, 'all', ['npm', 'install', full]);
  const run = (t: Test, [program = '', ...args]: readonly string[], placement = ''): Promise<string> =>
    projects.succeeds(t, directory, program, args, { SKERRY_PLACEMENT: placement, NO_COLOR: '1' });
  writeExamples(directory);

  await t.test('the tarball pins grpc-js, and does not install the development engine', async (t) => {
    const read = (name: string): { version: string; dependencies: Record<string, string> } =>
      JSON.parse(readFileSync(join(directory, 'node_modules', name, 'package.json'), 'utf8')) as ReturnType<
        typeof read
      >;
    t.equal(read('skerry').dependencies['@grpc/grpc-js'], read('@grpc/grpc-js').version);
    t.notOk(existsSync(join(directory, 'node_modules/rocksdb')));
  });

  await t.test('npm installs the tarball of skerry alone, and the playground runs', async (t) => {
    t.notOk(existsSync(join(directory, 'node_modules/skerry-client')));
    const tour = await startTour(t, directory);
    t.match(tour, /scan --prefix city\/IS\/: 4000 cities/);
    t.match(tour, /still have 100,000 keys/);
    const placement = must(/export SKERRY_PLACEMENT=(\S+)/.exec(tour)?.[1], `an address in: ${tour}`);
    t.equal(await run(t, [process.execPath, 'try.mjs'], placement), '1n\n');
  });

  await t.test('the embedded database keeps its data between runs, and the command reads it', async (t) => {
    for (const count of ['1n\n', '2n\n']) t.equal(await run(t, [process.execPath, 'embedded.mjs']), count);
    t.match(await run(t, ['npx', '--no-install', 'skerry', '--database', 'data', 'kv', 'export']), /"starts"/);
  });
});
