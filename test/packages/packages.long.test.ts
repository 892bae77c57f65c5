import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { checkFirstSteps } from './first_steps.js';
import { Projects } from './projects.js';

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

t.test('the packed packages install and run', { skip: await projects.skip() }, async (t) => {
  const [client = '', full = ''] = await projects.pack();

  await t.test('the client has no dependencies and is small', async (t) => {
    const modules = join(await projects.create(t, 'client', [client]), 'node_modules');
    const installed = readdirSync(modules).filter((name) => !name.startsWith('.'));
    t.strictSame(installed, ['skerry-client']);
    t.ok(bytesIn(modules) < 3_000_000);
  });

  const directory = await projects.createWith(t, 'all', ['npm', 'install', full]);

  await t.test('the tarball pins grpc-js, and does not install the development engine', async (t) => {
    const read = (name: string): { version: string; dependencies: Record<string, string> } =>
      JSON.parse(readFileSync(join(directory, 'node_modules', name, 'package.json'), 'utf8')) as ReturnType<
        typeof read
      >;
    t.equal(read('skerry').dependencies['@grpc/grpc-js'], read('@grpc/grpc-js').version);
    t.notOk(existsSync(join(directory, 'node_modules/rocksdb')));
  });

  t.notOk(existsSync(join(directory, 'node_modules/skerry-client')), 'npm installs the tarball of skerry alone');
  await checkFirstSteps(t, projects, directory);
});
