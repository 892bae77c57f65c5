import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { parse } from 'yaml';
import { packageRoot } from '../../src/base/package_root.js';

const load = async <Module>(name: string): Promise<Module> =>
  (await import(pathToFileURL(join(packageRoot, 'scripts', name)).href)) as Module;

const { nightlyParts, findTier, matches } = await load<{
  nightlyParts: Record<string, { files: string[]; reruns?: string[] }>;
  findTier: (file: string) => string;
  matches: (file: string, pattern: string) => boolean;
}>('test_tiers.js');
const { selectAffected } = await load<{
  selectAffected: (tests: string[], changed: string[], read?: (file: string) => string | undefined) => string[];
}>('test_affected.js');

const testFiles = readdirSync('test', { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.test.ts'))
  .map((name) => `test/${name}`);

t.test('every pattern of a nightly part selects a file', async (t) => {
  for (const [name, { files, reruns = [] }] of Object.entries(nightlyParts)) {
    const own = testFiles.filter((file) => findTier(file) === name);
    const unused = (patterns: string[], among: string[]): string[] =>
      patterns.filter((pattern) => !among.some((file) => matches(file, pattern)));
    t.strictSame([...unused(files, own), ...unused(reruns, testFiles)], [], name);
  }
});

t.test('.ci/run keeps a test of every kind', async (t) => {
  const kinds = [
    ...['sim/seeds', 'cluster/power_cut', 'cluster/network_partitions'],
    ...['clients/go', 'clients/python', 'cluster/api', 'frontends/redis/differential'],
    ...['compat/surface', 'compat/stored_data_92f21a8c', 'compat/released_clients', 'cluster/rolling_upgrade'],
    ...['packages/packages', 'packages/git_install'],
  ].map((name) => `test/${name}.long.test.ts`);
  t.strictSame(
    kinds.filter((file) => !testFiles.includes(file) || findTier(file) !== 'long'),
    [],
  );
});

t.test('the workflow runs every nightly part, and CONTRIBUTING.md names it', async (t) => {
  const workflow = parse(readFileSync('.github/workflows/nightly.yml', 'utf8')) as {
    jobs: { part: { strategy: { matrix: { part: string[] } } } };
  };
  t.strictSame(workflow.jobs.part.strategy.matrix.part, Object.keys(nightlyParts));
  const guide = readFileSync('CONTRIBUTING.md', 'utf8');
  for (const name of Object.keys(nightlyParts)) t.ok(guide.includes(`\`${name}\``), name);
});

t.test('a change selects the tests that import, start or read the file', async (t) => {
  const modules: Record<string, string> = {
    'dist/test/codec.test.js': "import '../src/codec.js';",
    'dist/test/engine.test.js': "await import('../src/engine.js');",
    'dist/test/process.test.js': "spawn('bin/skerry-store.js');",
    'dist/test/chart.test.js': "readdirSync('deploy/helm');",
    'dist/test/tidy/all.test.js': '',
    'dist/src/engine.js': "import './codec.js'; new Worker(new URL('thread.js', import.meta.url));",
    'dist/store/run_store.js': "import '../src/engine.js';",
  };
  const tests = Object.keys(modules).filter((file) => file.endsWith('.test.js'));
  const select = (...changed: string[]): string =>
    selectAffected(tests, changed, (file) => modules[file])
      .map((file) => /(\w+)\.test/.exec(file)?.[1])
      .join(' ');
  t.equal(select(), '');
  t.equal(select('src/codec.ts'), 'codec engine process all');
  t.equal(select('src/thread.ts'), 'engine process all');
  t.equal(select('test/codec.test.ts', 'deploy/helm/templates/store.yaml'), 'codec chart all');
  t.equal(select('package-lock.json'), 'codec engine process chart all');
});

t.test('the selection finds the real servers behind a test of processes', async (t) => {
  const tests = ['dist/test/cluster/kv.test.js', 'dist/test/raft/log.test.js'];
  t.strictSame(selectAffected(tests, ['store/store_metrics.ts']), tests.slice(0, 1));
});
