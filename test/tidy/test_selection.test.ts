import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';

const load = async <Module>(name: string): Promise<Module> =>
  (await import(pathToFileURL(join(packageRoot, 'scripts', name)).href)) as Module;

interface Job {
  readonly subject: string;
  readonly in?: string[];
  readonly files?: string[];
  readonly command?: string;
  readonly covers?: string;
}
const { jobs, findJob, isLong } = await load<{
  jobs: Record<string, Job>;
  findJob: (file: string) => string;
  isLong: (file: string) => boolean;
}>('job_table.js');
const { selectCheapest, findSeconds } = await load<{
  selectCheapest: (files: string[]) => string[];
  findSeconds: (file: string) => number;
}>('test_times.js');
const { selectAffected } = await load<{
  selectAffected: (tests: string[], changed: string[], read?: (file: string) => string | undefined) => string[];
}>('test_affected.js');

const testFiles = readdirSync('test', { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.test.ts'))
  .map((name) => `test/${name}`);

/** Returns the words by which a command selects test files. */
const listWords = (command: string): string[] => command.match(/(?<= )[\w/]+\.(?= |$)/g) ?? [];

t.test('every test file belongs to one job, which runs it', async (t) => {
  const listOwners = (file: string): Job[] =>
    Object.values(jobs).filter(({ files }) => isLong(file) && files?.some((start) => file.startsWith(`test/${start}`)));
  const isRun = (file: string): boolean => {
    const name = findJob(file);
    const { command } = jobs[name] ?? { command: '' };
    return command === undefined || command === 'ALL_ROUNDS=1 npm test -- --seed $S'
      ? (command === undefined) === isLong(file)
      : command.endsWith(`--job ${name}`);
  };
  t.strictSame(
    testFiles.filter((file) => listOwners(file).length > 1 || !isRun(file)),
    [],
  );
});

t.test('every file, program and path that a job names exists', async (t) => {
  for (const [name, { files = [], command = '', covers }] of Object.entries(jobs)) {
    const programs = command.match(/(?<=dist\/)\S+(?=\.js)/g) ?? [];
    const missing = [
      ...files.filter((start) => !testFiles.some((file) => isLong(file) && file.startsWith(`test/${start}`))),
      ...listWords(command).filter((word) => !testFiles.some((file) => file.includes(word))),
      ...[...programs.map((path) => `${path}.ts`), ...(covers?.split(' ') ?? [])].filter((path) => !existsSync(path)),
    ];
    t.strictSame(missing, [], name);
  }
});

t.test('every program in test/release belongs to a job', async (t) => {
  const sources = readdirSync('test/release').map((name) => readFileSync(join('test/release', name), 'utf8'));
  const users = [JSON.stringify(jobs), readFileSync('scripts/jobs.js', 'utf8'), ...sources].join('\n');
  t.strictSame(
    readdirSync('test/release').filter((name) => !users.includes(`/${name.replace(/ts$/, 'js')}`)),
    [],
  );
});

t.test('.ci/run keeps a test of every kind', async (t) => {
  const kinds = [
    ...['sim/seeds', 'cluster/power_cut', 'cluster/network_partitions'],
    ...['clients/go', 'clients/python', 'cluster/api', 'frontends/redis/differential'],
    ...['compat/surface', 'compat/stored_data_016b6b2b', 'compat/released_clients', 'cluster/rolling_upgrade'],
    ...['packages/packages', 'packages/git_install'],
  ].map((name) => `test/${name}.long.test.ts`);
  t.strictSame(
    kinds.filter((file) => !testFiles.includes(file) || findJob(file) !== 'long'),
    [],
  );
});

t.test('CONTRIBUTING.md has the table of jobs', async (t) => {
  const rows = readFileSync('CONTRIBUTING.md', 'utf8').split('\n| Job ')[1]?.split('\n\n')[0]?.split('\n').slice(2);
  const selections: Record<string, string> = { ci: 'CI', release: 'release' };
  t.strictSame(
    rows?.map((row) => row.split(/ *\| */).slice(1, -1)),
    Object.entries(jobs).map(([name, job]) => [
      `\`${name}\``,
      job.subject,
      (job.in ?? []).map((selection) => selections[selection]).join(', '),
    ]),
  );
});

t.test('`npm test` has every directory, the move of a replica and new files, and leaves out the slowest', async (t) => {
  const quick = [...testFiles.filter((file) => findJob(file) === 'quick'), 'test/raft/new.test.ts'];
  const selected = selectCheapest(quick);
  const sum = (files: string[]): number => files.reduce((seconds, file) => seconds + findSeconds(file), 0);
  t.strictSame(new Set(selected.map(dirname)), new Set(quick.map(dirname)));
  for (const file of ['test/cluster/kv.test.ts', 'test/raft/new.test.ts']) t.ok(selected.includes(file), file);
  t.ok(sum(selected) < sum(quick) / 2, `${sum(selected)} s of ${sum(quick)} s`);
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
