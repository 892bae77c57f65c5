import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';

interface Scheduler {
  readonly runFiles: (
    files: readonly string[],
    run: (file: string) => Promise<void>,
    options: { jobs?: number; measureIdleCores: () => number; intervalMs: number },
  ) => Promise<void>;
}
const { runFiles } = (await import(pathToFileURL(join(packageRoot, 'scripts/test_scheduler.js')).href)) as Scheduler;

/** Returns the files that were running after each start. Every file takes ten measurements of the CPU. */
async function schedule(names: readonly string[], idleCores: number, fixed: { jobs?: number } = {}) {
  const running = new Map<string, { endsAt: number; end: () => void }>();
  const starts: string[][] = [];
  let samples = 0;
  const run = (file: string): Promise<void> =>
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
  const files = names.map((name) => `dist/test/${name}`);
  await runFiles(files, run, { ...fixed, measureIdleCores, intervalMs: 1 });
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

t.test('slow files start first, and files that use the default ports never overlap', async (t) => {
  t.strictSame(await schedule(['raft/log', 'cli/readme', 'cli/playground'], 2), [
    ['cli/playground'],
    ['cli/playground', 'raft/log'],
    ['cli/readme'],
  ]);
});

t.test('the runner prints the details of a failure before the next file ends', async (t) => {
  const cwd = t.testdir({
    scripts: { 'test_setup.js': '' },
    test: { 'a.test.ts': '', 'b.test.ts': '', 'c.test.ts': '' },
    dist: {
      test: {
        'a.test.js': String.raw`console.log('not ok 1 - sum\n  ---\n  found: 5\n  ...\n1..1')`,
        'b.test.js': `throw new Error('crashed early')`,
        'c.test.js': String.raw`console.log('ok 1\n1..1')`,
      },
    },
  });
  const options = { cwd, env: { ...process.env, JOBS: '1' }, encoding: 'utf8' } as const;
  const { status, stdout } = spawnSync(process.execPath, [join(packageRoot, 'scripts/test.js')], options);
  t.match(stdout, /^FAILED +[\d.]+ s {2}test\/a.*found: 5.*test\/b.*crashed early.*\nok +[\d.]+ s {2}test\/c/s);
  t.match(stdout, /\n1 passed, 2 failed\n$/);
  t.equal(status, 1);
});
