import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { eventually } from '../cluster/support.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

const commit =
  'git add . && git -c user.name=test -c user.email=test@example.net commit -q --allow-empty -m Test >/dev/null';

interface Outcome {
  readonly status: number | null;
  readonly output: string;
  /** The names of the jobs that were started. */
  readonly ran: string;
  readonly total: string | undefined;
}

/** A repository with the real runner, in which the jobs, npm and the installer are stand-ins. */
class Repository {
  readonly options: { readonly cwd: string; readonly env: NodeJS.ProcessEnv };

  /** Without `jobs`, the table is the real one. `programs` replaces the shell code of the stand-ins. */
  constructor(t: Test, jobs: object | null, programs: Readonly<Record<string, string>> = {}) {
    const cwd = testDirectory(t, {
      'package.json': '{ "type": "module" }',
      '.gitignore': '.build',
      '.build': {},
      '.ci': { 'results.tsv': 'header\n' },
    });
    this.options = { cwd, env: { PATH: `${cwd}:${process.env['PATH']}` } };
    for (const file of ['.ci/run', '.ci/release', 'scripts']) {
      cpSync(join(packageRoot, file), join(cwd, file), { recursive: true });
    }
    if (jobs !== null) writeFileSync(join(cwd, 'scripts/job_table.js'), `export const jobs = ${JSON.stringify(jobs)};`);
    const all = {
      '.ci/install_tools': '',
      npm: '[ -z "$BROKEN" ]',
      run: 'exec node scripts/jobs.js "$@"',
      ...programs,
    };
    for (const [file, code] of Object.entries(all))
      writeFileSync(join(cwd, file), `#!/bin/sh\n${code}\n`, { mode: 0o755 });
    t.equal(this.run(`git init -q && ${commit}`).status, 0);
  }

  run(command: string): Outcome {
    const { status, stdout, stderr } = spawnSync('sh', ['-c', command], { ...this.options, encoding: 'utf8' });
    const ran = (stdout.match(/(?<=^==== )(?!install-tools)\S+$/gm) ?? []).join(' ');
    return { status, output: stderr + stdout, ran, total: stdout.match(/^.*\d+ passed, \d+ failed.*$/gm)?.join() };
  }

  /** Returns each job with its state, in the order of the list. */
  listStates(): string {
    return (this.run('run').output.match(/^\S+ +(never run|\w+)/gm) ?? []).join(', ').replace(/ +/g, ' ');
  }
}

/** Shell code that stands in for each step of .ci/run. */
const passing = {
  tools: 'true',
  ci: 'true',
  test: 'echo "10 passed, 0 failed"',
  check: 'echo "2 passed, 0 failed"',
  long: 'echo "100 passed, 0 failed"',
};

function runCi(t: Test, changed: Partial<typeof passing>, command = '.ci/run'): Outcome {
  const { tools, ci, test, check, long } = { ...passing, ...changed };
  return new Repository(t, null, {
    '.ci/install_tools': tools,
    go: 'true',
    npm: `case "$*" in ci) ${ci};; test\\ --\\ --seed*) ${test};; "run check") ${check};; *build:product) ;; *) exit 9;; esac`,
    node: `case "$*" in *test.js*--job\\ long) ${long};; *) exec "${process.execPath}" "$@";; esac`,
  }).run(command);
}

const meet = (own: string, other: string): string => `touch ${own}; until [ -e ${other} ]; do sleep 0.05; done`;
const cases: readonly (readonly [string, Partial<typeof passing>, total: string])[] = [
  ['all jobs pass', {}, '112 passed, 0 failed'],
  ['tests fail', { test: 'echo "7 passed, 3 failed"; exit 1' }, '109 passed, 3 failed'],
  ['the install fails', { ci: 'exit 1' }, '112 passed, 1 failed'],
  ['a job crashes after its counts', { check: 'echo "2 passed, 0 failed"; exit 134' }, '112 passed, 1 failed'],
  ['a job counts nothing', { long: 'true' }, '12 passed, 1 failed'],
  ['the tests need all rounds', { test: `[ "$ALL_ROUNDS" = 1 ] && ${passing.test}` }, '112 passed, 0 failed'],
  [
    'the tests need their programs',
    { tools: 'sleep 0.5; touch installed', test: `[ -e installed ] && ${passing.test}` },
    '112 passed, 0 failed',
  ],
  [
    'the checks and the long tests wait for each other',
    { check: `${meet('a', 'b')}; ${passing.check}`, long: `${meet('b', 'a')}; ${passing.long}` },
    '112 passed, 0 failed',
  ],
];
for (const [title, changed, total] of cases) {
  t.test(`CI ends with one total and a matching exit code if ${title}`, async (t) => {
    const status = total.endsWith(' 0 failed') ? 0 : 1;
    assertMatch(t, runCi(t, changed), { status, total, output: new RegExp(`\n${total}\n$`) });
  });
}

t.test("CI runs the README's test command, and records nothing", async (t) => {
  t.match(readFileSync(join(packageRoot, 'README.md'), 'utf8'), /^npm ci && npm test /m);
  const changed = { ci: 'touch .build/ci', test: `[ -e .build/ci ] && ${passing.test}` };
  assertMatch(t, runCi(t, changed, '.ci/run && git diff --exit-code'), { status: 0, ran: /^quick / });
});

t.test('CI repeats all skips at the end, and with FAIL_ON_SKIP only an expected one passes', async (t) => {
  const tools = 'echo "SKIPPED: helm"';
  const long = `echo "SKIPPED: engine: no binary here"; ${passing.long}`;
  const output = /\nSKIPPED: helm\nSKIPPED: engine: no binary here\n\n112 passed/;
  assertMatch(t, runCi(t, { tools, long }), { status: 0, output });
  assertMatch(t, runCi(t, { tools }, 'FAIL_ON_SKIP=1 .ci/run'), { status: 1, total: '112 passed, 1 failed' });
  const command = 'FAIL_ON_SKIP=1 EXPECTED_SKIPS="no binary" .ci/run';
  assertMatch(t, runCi(t, { long }, command), { status: 0, output: /no binary here\n\n112 passed, 0 failed/ });
  assertMatch(t, runCi(t, { tools, long }, command), { status: 1, total: '112 passed, 1 failed' });
});

t.test('a release check continues after a failure, resumes with what is left, and starts over', async (t) => {
  const repository = new Repository(t, {
    a: { in: ['release'], command: 'true' },
    b: { in: ['release'], command: '[ -z "$FAIL" ]' },
    c: { in: ['release'], command: 'printf done' },
    other: { command: '[ -z "$FAIL" ]' },
  });
  for (const [command, expected] of [
    ['FAIL=1 .ci/release', { status: 1, ran: 'a b c', output: /FAILED: b has not passed\nFAILED: other has not/ }],
    ['.ci/release', { status: 1, ran: 'b', output: /\nFAILED: other has not passed\n\n1 passed, 1 failed\n$/ }],
    ['run other', { status: 0, ran: 'other' }],
    [`${commit} && BROKEN=1 .ci/release`, { status: 0, ran: '' }],
    [`touch file && ${commit} && .ci/release`, { status: 0, ran: 'a b c', output: /\nother +stale/ }],
    ['FAIL=1 run other; .ci/release', { status: 1, ran: 'other', output: /FAILED: other has not passed/ }],
  ] as const) {
    assertMatch(t, repository.run(command), expected, command);
  }
});

t.test('a pass becomes stale with the code that the job covers, and a failure stays with its seed', async (t) => {
  const repository = new Repository(t, {
    a: { command: 'true', covers: 'one' },
    b: { command: 'true', covers: 'two', files: ['own/file.'] },
    c: { command: 'echo "seed $S, not [$SEED], $PATH"; [ -z "$FAIL" ]', covers: 'two' },
  });
  t.equal(repository.listStates(), 'a never run, b never run, c never run');
  assertMatch(t, repository.run('SEED=7 FAIL=1 run a b c'), {
    total: '2 passed, 1 failed',
    output: /7, not \[\], \S+\/\.build\/tools\/bin:/,
  });
  t.match(repository.run('cat .ci/results.tsv').output, /\nc\tfailed\t[0-9a-f]{8}\t7\t\d+\t20\S+\n$/);
  repository.run(`touch one && ${commit}`);
  t.equal(repository.listStates(), 'c failed, a stale, b passed');
  assertMatch(t, repository.run('run c'), { status: 0, output: /seed 7,/ });
  t.notMatch(repository.run('run c').output, /seed 7,/);
  t.equal(repository.run('wc -l <.ci/results.tsv').output.trim(), '4');
  repository.run('mkdir -p test/own && touch test/own/helper');
  t.match(repository.listStates(), /^(\w stale, ){2}c passed$/);
});

t.test('with --minutes, the failed and then the stalest jobs run, if they fit', async (t) => {
  const names = ['new', 'old', 'oldest', 'long', 'failed'];
  const repository = new Repository(t, Object.fromEntries(names.map((name) => [name, { command: 'true' }])));
  const rows = [
    'old passed 0 1 5 2021',
    'oldest passed 0 1 5 2020',
    'long passed 0 1 1861 2019',
    'failed failed 0 1 5 2022',
  ];
  writeFileSync(join(repository.options.cwd, '.ci/results.tsv'), ['header', ...rows].join('\n').replaceAll(' ', '\t'));
  assertMatch(t, repository.run('run --minutes 31'), { status: 0, ran: 'failed new oldest old' });
  repository.run('git checkout .ci/results.tsv');
  assertMatch(t, repository.run('run --minutes 1'), { status: 0, ran: '' });
});

t.test('a job fails if it skips a test, crashes after its counts, or exceeds the time limit', async (t) => {
  const commands = {
    skip: 'echo "SKIPPED: helm"',
    tap: 'echo "    ok 1 - power cuts # SKIP needs root"',
    assertion: 'echo "Error: assertion after automatic end" >&2',
    subtest: 'echo "Error: cannot create subtest after parent test ends" >&2',
    crash: 'echo "5 passed, 0 failed"; exit 3',
    expected: 'echo "SKIPPED: nxtedition has no binary"',
    slow: 'sleep 600',
  };
  const jobs = Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, { command }]));
  const repository = new Repository(t, jobs);
  repository.run('EXPECTED_SKIPS=nxtedition run skip tap assertion subtest crash expected');
  assertMatch(t, repository.run('JOB_SECONDS_MAX=3 run slow'), { status: 1, output: /stopped at its time limit/ });
  t.match(repository.listStates(), /^(\w+ failed, ){6}expected passed$/);
});

t.test('a skipped installation fails the run, but the jobs run and are recorded', async (t) => {
  const repository = new Repository(t, { a: { command: 'true' } }, { '.ci/install_tools': 'echo "SKIPPED: helm"' });
  assertMatch(t, repository.run('run a'), { status: 1, total: '1 passed, 1 failed' });
  t.equal(repository.listStates(), 'a passed');
});

t.test('nothing is recorded after a typo, a failed build, or a change of the files', async (t) => {
  const repository = new Repository(t, {
    good: { command: 'true' },
    commits: { command: commit },
    edits: { command: 'touch file' },
  });
  for (const [command, status, ran, output] of [
    ['run good god', 2, '', /no job or option "god"/],
    ['run --minuets', 2, '', /no job or option "minuets"/],
    ['run --minutes', 2, '', /--minutes must be a positive integer/],
    ['BROKEN=1 run good', 2, '', /the build has failed/],
    ['run commits good', 0, 'commits good', /commits was not recorded.*\n.*good was not recorded/],
    ['run edits', 0, 'edits', /edits was not recorded/],
    ['run good', 0, 'good', /good was not recorded/],
    ['.ci/release', 2, '', /working tree differs/],
  ] as const) {
    assertMatch(t, repository.run(command), { status, ran, output }, command);
  }
  t.equal(repository.listStates(), 'good never run, commits never run, edits never run');
});

t.test('Ctrl-C stops the running job, and starts no other', async (t) => {
  const repository = new Repository(t, {
    slow: {
      command: 'exec >/dev/null 2>&1; trap "touch .build/stopped" TERM; sleep 600 & touch .build/started; wait',
    },
    next: { command: 'true' },
  });
  const waitFor = (name: string): Promise<true> =>
    eventually(`the job has ${name}`, () => existsSync(join(repository.options.cwd, '.build', name)) || null);
  const child = spawn('./run', ['slow', 'next'], { ...repository.options, detached: true, stdio: 'ignore' });
  const exit = once(child, 'exit');
  await waitFor('started');
  process.kill(-must(child.pid, 'a process'), 'SIGINT');
  t.strictSame(await exit, [130, null]);
  await waitFor('stopped');
  t.equal(repository.listStates(), 'slow never run, next never run');
});
