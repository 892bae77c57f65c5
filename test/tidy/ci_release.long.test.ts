import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { eventually } from '../cluster/support.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

const commit = 'git -c user.name=test -c user.email=test@example.net commit -q --allow-empty -m Test';

interface Outcome {
  readonly status: number | null;
  readonly output: string;
  /** The names of the parts that were started. */
  readonly ran: string;
}

/** A repository with the real script, in which the parts and the build are stand-ins. */
class Repository {
  readonly options: { readonly cwd: string; readonly env: NodeJS.ProcessEnv };

  constructor(t: Test, parts: Readonly<Record<string, string>>) {
    const cwd = testDirectory(t);
    this.options = { cwd, env: { PATH: `${cwd}:${process.env['PATH']}` } };
    mkdirSync(join(cwd, '.build'));
    for (const file of ['.ci/release', '.ci/stages']) cpSync(join(packageRoot, file), join(cwd, file));
    const files = {
      '.ci/release_parts': Object.entries(parts)
        .map(([name, command]) => `part ${name} '${command}'`)
        .join('\n'),
      '.ci/install_tools': '',
      '.gitignore': '.build',
      npm: '[ -z "$BROKEN" ]',
    };
    for (const [file, text] of Object.entries(files))
      writeFileSync(join(cwd, file), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    t.equal(this.run(`git init -q && git add . && ${commit}`).status, 0);
  }

  run(command: string): Outcome {
    const { status, stdout, stderr } = spawnSync('sh', ['-c', command], { ...this.options, encoding: 'utf8' });
    return { status, output: stderr + stdout, ran: (stdout.match(/(?<=^==== )\S+$/gm) ?? []).join(' ') };
  }
}

t.test('a check continues after a failure, resumes with what is left, and starts over for a new commit', async (t) => {
  const repository = new Repository(t, { 'a-1': 'true', 'a-2': '[ -z "$FAIL" ]', ab: 'printf done' });
  for (const [command, expected] of [
    [
      'FAIL=1 .ci/release all',
      { status: 1, ran: 'a-1 a-2 ab', output: /FAILED: a-2; see .*\n2 of 3 parts have passed\n$/ },
    ],
    ['.ci/release', { status: 0, ran: '', output: /^a-1 +passed.*\na-2 +FAILED/ }],
    ['.ci/release all', { status: 0, ran: 'a-2', output: /3 of 3 parts/ }],
    ['BROKEN=1 .ci/release all', { status: 0, ran: '' }],
    ['FAIL=1 .ci/release --again a a-1', { status: 1, ran: 'a-1 a-2', output: /2 of 3 parts/ }],
    [`${commit} && .ci/release ab`, { status: 0, ran: 'ab', output: /1 of 3 parts/ }],
    ['.ci/release all', { status: 0, ran: 'a-1 a-2', output: /3 of 3 parts/ }],
  ] as const) {
    assertMatch(t, repository.run(command), expected, command);
  }
});

t.test('a part fails if it skips a test, crashes after its counts, or exceeds the time limit', async (t) => {
  const repository = new Repository(t, {
    'bad-skip': 'echo "SKIPPED: helm"',
    'bad-tap': 'echo "    ok 1 - power cuts # SKIP needs root"',
    'bad-assertion': 'echo "Error: assertion after automatic end" >&2',
    'bad-subtest': 'echo "Error: cannot create subtest after parent test ends" >&2',
    'bad-crash': 'echo "5 passed, 0 failed"; exit 3',
    expected: 'echo "SKIPPED: its binary crashes under Node.js 24"',
    slow: 'sleep 600',
  });
  repository.run('.ci/release bad expected');
  assertMatch(t, repository.run('PART_SECONDS_MAX=0.2 .ci/release slow'), { status: 1, output: /stopped after 0.2 s/ });
  const states = repository.run('.ci/release').output.match(/\w+(?= in \d+ s)/g);
  t.strictSame(states, ['FAILED', 'FAILED', 'FAILED', 'FAILED', 'FAILED', 'passed', 'FAILED']);
});

t.test('nothing passes after a typo, a failed build, or a change of the files', async (t) => {
  const repository = new Repository(t, { good: 'true', commits: commit, edits: 'touch file' });
  for (const [command, ran, output] of [
    ['.ci/release good god', '', /no part "god"/],
    ['BROKEN=1 .ci/release good', '', /the build has failed/],
    ['.ci/release commits good', 'commits', /the commit has changed/],
    ['.ci/release edits good', 'edits', /working tree differs/],
    ['.ci/release good', '', /working tree differs/],
  ] as const) {
    assertMatch(t, repository.run(command), { status: 2, ran, output }, command);
  }
  t.notMatch(repository.run('.ci/release').output, /passed/);
});

t.test('Ctrl-C stops the running part, and starts no other', async (t) => {
  const repository = new Repository(t, {
    slow: 'exec >/dev/null 2>&1; trap "touch .build/stopped" TERM; sleep 600 & touch .build/started; wait',
    next: 'true',
  });
  const waitFor = (name: string): Promise<true> =>
    eventually(`the part has ${name}`, () => existsSync(join(repository.options.cwd, '.build', name)) || null);
  const child = spawn('.ci/release', ['all'], { ...repository.options, detached: true, stdio: 'ignore' });
  const exit = once(child, 'exit');
  await waitFor('started');
  process.kill(-must(child.pid, 'a process'), 'SIGINT');
  t.strictSame(await exit, [130, null]);
  await waitFor('stopped');
  assertMatch(t, repository.run('.ci/release').output, /^slow +unfinished.*\nnext +pending/);
});

const readOutput = (command: string): string =>
  spawnSync('sh', ['-c', command], { cwd: packageRoot, encoding: 'utf8' }).stdout;

t.test('the real parts are documented, and their programs exist', async (t) => {
  const listing = readOutput('.ci/release');
  const manual = readFileSync(join(packageRoot, 'docs/internals/testing.md'), 'utf8');
  for (const group of new Set(must(listing.match(/^[a-z]+/gm), 'parts')))
    t.ok(manual.includes(`\n| \`${group}`), group);
  const commands = listing + readFileSync(join(packageRoot, 'scripts/test_tiers.js'), 'utf8');
  for (const file of new Set(must(commands.match(/(?<=dist\/)\S+(?=\.js)/g), 'programs')))
    t.ok(existsSync(join(packageRoot, `${file}.ts`)), file);
});

t.test('the shares of a tier contain each of its files once', async (t) => {
  const list = (flags: string): string[] =>
    readOutput(`node scripts/test.js --long --list ${flags}`).trim().split('\n');
  t.strictSame([...list('--share 1/2'), ...list('--share 2/2')].sort(), list('').sort());
});
