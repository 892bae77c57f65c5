import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

/** Shell code that stands in for each stage of .ci/run. */
const passing = {
  tools: 'true',
  ci: 'true',
  test: 'echo "10 passed, 0 failed"',
  check: 'echo "2 passed, 0 failed"',
  long: 'echo "100 passed, 0 failed"',
};

/** Runs .ci/run with the real README, in a directory where npm, node and the installer are stand-ins. */
function runCi(
  t: Test,
  changed: Partial<typeof passing>,
  command = '.ci/run',
): { status: number | null; lines: string[] } {
  const root = testDirectory(t);
  const { tools, ci, test, check, long } = { ...passing, ...changed };
  mkdirSync(join(root, 'bin'));
  for (const file of ['.ci/run', '.ci/nightly', '.ci/stages', 'scripts/test_tiers.js', 'README.md'])
    cpSync(join(packageRoot, file), join(root, file));
  const scripts = {
    '.ci/install_tools': tools,
    'bin/npm': `case "$*" in ci) ${ci};; test) ${test};; "run check") ${check};; *build*) ;; *) exit 9;; esac`,
    'bin/node': `case "$*" in *test.js*--long | *test.js*--part* | dist/*) ${long};; *) exec "${process.execPath}" "$@";; esac`,
  };
  for (const [file, code] of Object.entries(scripts)) {
    writeFileSync(join(root, file), `#!/bin/sh\n${code}\n`, { mode: 0o755 });
  }
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
  const env = { PATH: `${join(root, 'bin')}:${process.env['PATH']}` };
  const { status, stdout } = spawnSync('sh', ['-c', command], { cwd: root, env, encoding: 'utf8' });
  return { status, lines: stdout.trimEnd().split('\n') };
}

const cases: readonly (readonly [string, Partial<typeof passing>, total: string])[] = [
  ['all stages pass', {}, '112 passed, 0 failed'],
  ['tests fail', { test: 'echo "7 passed, 3 failed"; exit 1' }, '109 passed, 3 failed'],
  ['the install fails', { ci: 'exit 1' }, '102 passed, 1 failed'],
  ['a stage crashes after its counts', { check: 'echo "2 passed, 0 failed"; exit 134' }, '112 passed, 1 failed'],
  ['a stage counts nothing', { long: 'true' }, '12 passed, 1 failed'],
];
for (const [title, changed, total] of cases) {
  t.test(`CI ends with one total and a matching exit code if ${title}`, async (t) => {
    const { status, lines } = runCi(t, changed);
    t.equal(lines.at(-1), total);
    t.strictSame(
      lines.filter((line) => /\d+ passed, \d+ failed/.test(line)),
      [total],
    );
    t.equal(status, total.endsWith(' 0 failed') ? 0 : 1);
  });
}

t.test('CI starts the tests only after their programs are installed', async (t) => {
  const { lines } = runCi(t, { tools: 'sleep 0.5; touch installed', test: `[ -e installed ] && ${passing.test}` });
  t.equal(lines.at(-1), '112 passed, 0 failed');
});

t.test('CI runs the checks and the long tests at the same time', async (t) => {
  const meet = (own: string, other: string): string => `touch ${own}; until [ -e ${other} ]; do sleep 0.05; done`;
  const { lines } = runCi(t, {
    check: `${meet('a', 'b')}; ${passing.check}`,
    long: `${meet('b', 'a')}; ${passing.long}`,
  });
  t.equal(lines.at(-1), '112 passed, 0 failed');
});

t.test('CI repeats all skips at the end', async (t) => {
  const { status, lines } = runCi(t, { tools: 'echo "SKIPPED: helm"', test: `echo "SKIPPED: chart"; ${passing.test}` });
  t.equal(status, 0);
  assertMatch(t, lines.slice(-5, -2), [/^!!!! 2 SKIPPED/, 'SKIPPED: helm', 'SKIPPED: chart']);
});

t.test('with FAIL_ON_SKIP, a skipped installation fails the run', async (t) => {
  const { status, lines } = runCi(t, { tools: 'echo "SKIPPED: helm"' }, 'FAIL_ON_SKIP=1 .ci/run');
  t.strictSame([status, lines.at(-1)], [1, '112 passed, 1 failed']);
});

t.test('with FAIL_ON_SKIP, an expected skip is listed, and only the others fail the run', async (t) => {
  const command = 'FAIL_ON_SKIP=1 EXPECTED_SKIPS="no binary" .ci/run';
  const long = `echo "SKIPPED: engine: no binary here"; ${passing.long}`;
  const { status, lines } = runCi(t, { long }, command);
  t.strictSame([status, ...lines.slice(-3)], [0, 'SKIPPED: engine: no binary here', '', '112 passed, 0 failed']);
  const other = runCi(t, { long, tools: 'echo "SKIPPED: helm"' }, command);
  t.strictSame([other.status, other.lines.at(-1)], [1, '112 passed, 1 failed']);
});

t.test('CI runs all rounds of the quick tests', async (t) => {
  t.equal(runCi(t, { test: `[ "$ALL_ROUNDS" = 1 ] && ${passing.test}` }).lines.at(-1), '112 passed, 0 failed');
});

t.test('the nightly script sums up its parts, and rejects a typo before it installs anything', async (t) => {
  const long = `[ "$3" = harper ] && echo "4 passed, 1 failed" || ${passing.long}`;
  const { status, lines } = runCi(t, { long }, '.ci/nightly harper seeds');
  t.strictSame([status, lines.at(-1)], [1, '105 passed, 1 failed']);
  t.strictSame(runCi(t, { tools: 'echo installed' }, '.ci/nightly seeds harpr'), { status: 2, lines: [''] });
});

t.test('a nightly part with a command gets the seed, and counts by its exit code', async (t) => {
  const long = '[ "$5" = 7 ]';
  t.equal(runCi(t, { long }, 'SEED=7 .ci/nightly fuzz').lines.at(-1), '2 passed, 0 failed');
  t.equal(runCi(t, { long }, '.ci/nightly fuzz').lines.at(-1), '1 passed, 1 failed');
});
