import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import t from 'tap';
import { startRevisionTarget } from '../../bench/support/peers/revision_target.js';
import { packageRoot } from '../../src/base/package_root.js';
import { assertRejects } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

const options = { shards: 1, clients: 1 };

/**
 * Creates a repository whose first revision has a target that echoes its options. The second has no target.
 */
function repository(owner: Pick<typeof t, 'testdir' | 'teardown'>): string {
  const directory = testDirectory(owner, { node_modules: {}, tmp: {} });
  const git = (...args: string[]): unknown => execFileSync('git', ['-C', directory, ...args]);
  const commit = (name: string, files: Record<string, string>): void => {
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(join(directory, path)), { recursive: true });
      writeFileSync(join(directory, path), content);
    }
    git('add', '-A');
    git('-c', 'user.name=t', '-c', 'user.email=t@localhost', 'commit', '-q', '-m', name);
    git('tag', name);
  };
  git('init', '-q');
  commit('first', {
    'package.json': JSON.stringify({ type: 'module', scripts: { build: 'mkdir dist && cp -r bench dist/' } }),
    'bench/old/skerry_target.js': `export const startSkerryTarget = async (options) =>
      ({ name: 'skerry', get: async () => JSON.stringify(options), stop: async () => {} });`,
  });
  git('rm', '-q', '-r', 'bench');
  commit('second', { 'bench/other.js': '' });
  return directory;
}

// On Node.js 22 and later, npm would keep its own cache in the temporary directory.
process.env['NODE_DISABLE_COMPILE_CACHE'] = '1';

t.test('builds a revision separately, runs it with its own client, and cleans up', async (t) => {
  const directory = repository(t);
  const { TMPDIR: before } = process.env;
  process.env['TMPDIR'] = join(directory, 'tmp');
  t.teardown(() => {
    if (before === undefined) delete process.env['TMPDIR'];
    else process.env['TMPDIR'] = before;
  });
  const target = await startRevisionTarget('first', options, directory);
  t.equal(target.name, 'first');
  t.strictSame(JSON.parse(String(await target.get('key'))), options);
  await target.stop();
  const refused = (revision: string, message: RegExp): Promise<unknown> =>
    assertRejects(t, startRevisionTarget(revision, options, directory), { name: 'UsageError', message });
  await refused('second', /--against second: it has no benchmark of a cluster/);
  await refused('third', /git archive.* failed: [^]*third/);
  t.strictSame(readdirSync(join(directory, 'tmp')), []);
});

t.test('an interrupted benchmark leaves no files', async (t) => {
  const directory = testDirectory(t);
  const args = [join(packageRoot, 'dist/bench/main.js'), 'put', '--shards', '1', '--runs', '1000'];
  const bench = spawn(process.execPath, args, { env: { ...process.env, TMPDIR: directory }, cwd: packageRoot });
  const ended = new Promise((resolve) => bench.once('exit', resolve));
  // The benchmark prints this line after it has created its temporary directory.
  for await (const line of createInterface({ input: bench.stdout })) if (line.startsWith('machine:')) break;
  t.not(readdirSync(directory).length, 0, 'there is something to remove');
  bench.kill('SIGINT');
  t.equal(await ended, 130);
  t.strictSame(readdirSync(directory), []);
});
