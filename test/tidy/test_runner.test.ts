import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { testDirectory } from '../support/test_directory.js';
import { furtherTest } from '../support/rounds.js';

interface Scheduler {
  readonly groupFiles: (files: readonly string[]) => string[][];
  readonly runGroups: (
    groups: readonly string[][],
    run: (group: string[]) => Promise<void>,
    options: { jobs?: number; measureIdleCores: () => number; intervalMs: number },
  ) => Promise<void>;
}
const schedulerUrl = pathToFileURL(join(packageRoot, 'scripts/test_scheduler.js'));
const { groupFiles, runGroups } = (await import(schedulerUrl.href)) as Scheduler;

/** Returns the files that were running after each start. Every file takes ten measurements of the CPU. */
async function schedule(names: readonly string[], idleCores: number, fixed: { jobs?: number } = {}) {
  const running = new Map<string, { endsAt: number; end: () => void }>();
  const starts: string[][] = [];
  let samples = 0;
  const run = ([file = '']: string[]): Promise<void> =>
    new Promise((end) => {
      running.set(file.replace('dist/test/', ''), { endsAt: samples + 10, end });
      starts.push([...running.keys()]);
    });
  const measureIdleCores = (): number => {
    samples++;
    for (const [name, { endsAt, end }] of running) {
      if (endsAt > samples) continue;
      running.delete(name);
      end();
    }
    return idleCores;
  };
  const groups = names.map((name) => [`dist/test/${name}`]);
  await runGroups(groups, run, { ...fixed, measureIdleCores, intervalMs: 1 });
  return starts;
}

t.test('more than two files run only while cores are idle', async (t) => {
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
  for (const [idleCores, fixed, expected] of [
    [0.1, {}, 2],
    [1.5, {}, 4],
    [1.5, { jobs: 1 }, 1],
  ] as const) {
    const starts = await schedule(names, idleCores, fixed);
    t.equal(Math.max(...starts.map((running) => running.length)), expected);
    t.strictSame(
      starts.map((running) => running.at(-1)),
      names,
    );
  }
});

t.test('slow files start first', async (t) => {
  t.strictSame(await schedule(['raft/log', 'cli/readme'], 2), [['cli/readme'], ['cli/readme', 'raft/log']]);
});

t.test('quick files share processes in a fixed order, and each long file has its own', async (t) => {
  t.strictSame(groupFiles(['d.test.js', 'e.long.test.js', 'c.test.js', 'a.test.js', 'b.test.js']), [
    ['a.test.js', 'b.test.js'],
    ['c.test.js', 'd.test.js'],
    ['e.long.test.js'],
  ]);
});

/** Runs the runner on files with the given code, one process at a time. */
function runFiles(
  t: Test,
  code: Readonly<Record<string, string>>,
  env = {},
  words: readonly string[] = [],
): { status: number | null; stdout: string } {
  const files = (end: string, prefix: string): Record<string, string> =>
    Object.fromEntries(Object.entries(code).map(([name, text]) => [`${name}.test.${end}`, `${prefix}${text}`]));
  const cwd = testDirectory(t, {
    'package.json': '{ "type": "module" }',
    test: files('ts', ''),
    dist: { test: files('js', "import t from 'tap';\n") },
  });
  const options = {
    cwd,
    env: { ...process.env, JOBS: '1', ISOLATE: '', SKERRY_TEST_SEED: '', ...env },
    encoding: 'utf8',
  } as const;
  return spawnSync(process.execPath, [join(packageRoot, 'scripts/test.js'), ...words], options);
}

furtherTest(t, 'every way to fail is reported for its own file, and the files after it still run', async (t) => {
  const { status, stdout } = runFiles(t, {
    a: "t.teardown(() => { globalThis.left = 'a'; }); t.pass('first');",
    b: "t.equal(globalThis.left, 'a'); t.test('sum', async (t) => t.equal(5, 4));",
    c: "t.pass('first'); setTimeout(() => { throw new Error('thrown late'); }, 10);",
    d: "t.test('hangs', () => new Promise(() => {}));",
    e: "t.pass('first'); process.exit(0);",
    f: "t.equal(globalThis.left, undefined); throw new Error('thrown early');",
    g: "t.pass('first');",
    h: 'for (let end = process.cpuUsage().user + 300_000; process.cpuUsage().user < end; ); t.pass();',
  });
  const lines = [...stdout.matchAll(/^(ok|FAILED) +[\d.]+ s +([\d.]+) s of CPU {2}test\/(\w)/gm)];
  t.strictSame(
    lines.map(([, verdict, , name]) => `${name} ${verdict}`),
    ['a ok', 'b FAILED', 'c FAILED', 'd FAILED', 'e FAILED', 'f FAILED', 'g ok', 'h ok'],
  );
  t.match(stdout, /test\/b.*-4.*\+5.*test\/c.*thrown late.*test\/d.*unfinished.*test\/f.*thrown early.*test\/g/s);
  t.ok(Number(lines.at(-1)?.[2]) >= 0.3, 'a file is charged the CPU time that it used');
  t.match(stdout, /\n\d+ passed, [5-9] failed\n$/);
  t.equal(status, 1);
});

furtherTest(t, 'an uncaught error that ends a test is shown with that test', async (t) => {
  const code = "t.test('waits', () => new Promise(() => setTimeout(() => { throw new Error('un' + 'caught'); }, 10)));";
  t.match(runFiles(t, { a: code }).stdout, /FAILED: test\/a.*waits.*Error: uncaught/s);
});

furtherTest(t, 'a file fails if its teardown makes tap end it before its last test', async (t) => {
  const endEarly = 'await new Promise((resolve) => { t.teardown(() => { setTimeout(resolve, 10); }); t.pass(); });';
  const { status, stdout } = runFiles(t, { a: `${endEarly} t.fail();`, b: `${endEarly} t.test('late', () => {});` });
  t.match(stdout, /\nFAILED: test\/a.*assertion after automatic end/);
  t.match(stdout, /\nFAILED: test\/b.*cannot create subtest/);
  t.equal(status, 1);
});

furtherTest(t, 'with FAIL_ON_SKIP, only an expected skip passes', async (t) => {
  const code = { a: "t.pass('one', { skip: 'no root' }); t.pass('two', { skip: 'no binding' }); t.pass('three');" };
  const { status, stdout } = runFiles(t, code, { FAIL_ON_SKIP: '1', EXPECTED_SKIPS: 'binding' });
  t.match(stdout, /\nSKIPPED: .*no binding\n(.*\n)?FAILED: .*no root.*\n1 passed, 1 failed\n$/);
  t.equal(status, 1);
});

const moduleUrl = (path: string): string => JSON.stringify(pathToFileURL(join(packageRoot, 'dist', path)).href);

furtherTest(t, 'the command that is printed with a failure repeats all its random choices', async (t) => {
  const draw = `
    import * as fc from 'fast-check';
    import { startCluster } from ${moduleUrl('src/testing/index.js')};
    import { createRandom } from ${moduleUrl('test/support/random.js')};
    const clusters = [await startCluster({ stores: 1 }), await startCluster({ stores: 1 })];
    for (const cluster of clusters) await cluster.stop();
    const sampled = await fc.sample(fc.nat(), { numRuns: 3 });
    const drawn = [...clusters.map(({ seed }) => seed), createRandom().nextU32(), ...sampled];`;
  const code = { a: `${draw} t.pass();`, b: `${draw} t.fail('drew ' + drawn.join());`, c: 't.pass();' };
  const findDrawn = (stdout: string): string[] | undefined => /drew ([\d,]+)/.exec(stdout)?.[1]?.split(',');
  const { stdout } = runFiles(t, code, { ALL_ROUNDS: '' });
  const [, variables = '', word = ''] = /\nTo repeat: (.*) npm test -- (\S+)\nFAILED: /.exec(stdout) ?? [];
  t.match(variables, /^SKERRY_TEST_SEED=\d+ ALL_ROUNDS=0$/);
  const drawn = findDrawn(stdout);
  t.equal(drawn?.length, 6);
  t.not(drawn?.[0], drawn?.[1], 'two clusters have different seeds');
  const env = Object.fromEntries(variables.split(' ').map((pair) => pair.split('=') as [string, string]));
  const again = runFiles(t, code, env, [word]).stdout;
  t.match(again, /\n1 files took/);
  t.strictSame(findDrawn(again), drawn);
  t.strictNotSame(findDrawn(runFiles(t, code, {}, [word]).stdout), drawn, 'another run has another seed');
});

furtherTest(t, 'the further tests that were left out are counted', async (t) => {
  const prefix = `import { furtherTest } from ${moduleUrl('test/support/rounds.js')};`;
  const further = "furtherTest(t, 'heavy', async (t) => t.pass());";
  const code = {
    a: `${prefix} t.test('light', async (t) => t.pass()); ${further} ${further}`,
    b: `${prefix} t.test('outer', async (t) => { t.pass(); ${further} });`,
  };
  t.match(
    runFiles(t, code, { ALL_ROUNDS: '' }).stdout,
    /\n0 slower files and 3 further tests were left out.*ALL_ROUNDS=1 npm test\n2 passed, 0 failed\n$/,
  );
  t.match(runFiles(t, code, { ALL_ROUNDS: '1' }).stdout, /idle\n5 passed, 0 failed\n$/);
});

furtherTest(t, 'a file needs a test, a counted skip or a test that was left out', async (t) => {
  const code = {
    a: "t.test('asserts by throwing', async () => {});",
    b: '',
    c: 't.plan(0);',
    d: "t.plan(0, 'no addon');",
    e: "t.test('inner', async (t) => t.plan(0, 'no root'));",
    f: `import { furtherTest } from ${moduleUrl('test/support/rounds.js')}; furtherTest(t, 'heavy', () => {});`,
  };
  for (const ISOLATE of ['', '1']) {
    const { stdout } = runFiles(t, code, { ISOLATE, ALL_ROUNDS: '', FAIL_ON_SKIP: '1', EXPECTED_SKIPS: 'root' });
    const verdicts = stdout.slice(stdout.indexOf('files took')).match(/^(FAILED|SKIPPED): test\/\w/gm);
    t.strictSame(verdicts, ['SKIPPED: test/e', 'FAILED: test/b', 'FAILED: test/c', 'FAILED: test/d'], stdout);
  }
});
