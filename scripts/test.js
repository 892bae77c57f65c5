// Runs each compiled test file in its own process, and ends with a line that counts the tests: N passed, N
// failed.
//   node scripts/test.js            the quick tier, to run before each commit
//   node scripts/test.js --all      both tiers, the quick tier first
//   node scripts/test.js --long     only the long tier
//   node scripts/test.js raft kv    the files of both tiers whose path contains one of the words
// Files whose names end in .long.test.ts form the long tier. JOBS=N runs a fixed number of files at a time.
import { spawn } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { Parser } from 'tap-parser';
import { stringify } from 'yaml';
import { idleCoreMeter, runFiles } from './test_scheduler.js';

const root = 'dist/test';
/**
 * The timeout per file, in seconds. It is long because some tests install packages, which takes minutes on a
 * busy machine. On timeout, tap reports what it is waiting for, and the process is killed shortly afterwards.
 */
const fileSecondsMax = 600;
const killSecondsMax = fileSecondsMax + 30;
const slowestShown = 15;
/** The maximum number of lines shown of a failure's diagnostics or of a crashed file's output. */
const linesShownMax = 40;

/** Returns the compiled test files that still have a source. A deleted test leaves its output in dist. */
function testFiles() {
  const names = existsSync(root) ? readdirSync(root, { recursive: true }) : [];
  const hasSource = (path) => existsSync(path.replace(/^dist\//, '').replace(/\.js$/, '.ts'));
  return names.map((name) => join(root, name)).filter((path) => path.endsWith('.test.js') && hasSource(path));
}

const totals = { passed: 0, failed: 0 };
const skips = [];
const failures = [];
const durations = [];

/**
 * Node.js parses all root certificates at startup if NODE_EXTRA_CA_CERTS is set, and the tests start thousands
 * of processes. Only package installs need the variable, so test/support/registry_env.ts restores it for them.
 */
const testEnv = {
  ...process.env,
  NODE_EXTRA_CA_CERTS: undefined,
  REGISTRY_CA_CERTS: process.env.NODE_EXTRA_CA_CERTS,
  TAP_TIMEOUT: String(fileSecondsMax),
};

/** `path` holds the name of the file and those of the nested tests. */
function fail(path, details) {
  totals.failed++;
  failures.push({ file: path[0], title: path.join(' > '), details: details.split('\n').slice(0, linesShownMax) });
}

/** Counts the tests. A test is a subtest with its own assertions, or a file with top-level assertions. */
function count(parser, path) {
  let assertions = 0;
  let subtestEnds = false;
  const wrong = [];
  parser.on('child', (child) => {
    subtestEnds = true;
    count(child, [...path, child.name]);
  });
  parser.on('assert', (result) => {
    // This line only summarizes the preceding subtest.
    if (subtestEnds) return void (subtestEnds = false);
    const name = [...path, result.name].join(' > ');
    if (result.skip) return void skips.push(`${name}: ${String(result.skip)}`);
    assertions++;
    if (!result.ok && !result.todo) wrong.push(`${name}\n${stringify(result.diag ?? {})}`);
  });
  parser.on('complete', ({ failures: all }) => {
    // A violated plan produces no failed assertion. At file level, the process's exit and output explain
    // more.
    for (const { tapError } of path.length > 1 ? all : []) if (tapError) wrong.push(String(tapError));
    if (wrong.length > 0) fail(path, wrong.join('\n'));
    else if (assertions > 0) totals.passed++;
  });
}

function run(file) {
  return new Promise((resolve) => {
    const begin = performance.now();
    const name = file.replace(/^dist\//, '').replace(/\.js$/, '.ts');
    const parser = new Parser();
    count(parser, [name]);
    const child = spawn(process.execPath, ['--import', './scripts/test_setup.js', file], {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: testEnv,
    });
    const timer = setTimeout(() => child.kill('SIGKILL'), killSecondsMax * 1000);
    let output = '';
    const keep = (chunk) => (output = (output + String(chunk)).slice(-200 * linesShownMax));
    child.stdout.on('data', keep).pipe(parser);
    child.stderr.on('data', keep);
    child.on('close', (code, signal) => {
      clearTimeout(timer);
      const seconds = (performance.now() - begin) / 1000;
      durations.push([seconds, name]);
      const ownFailures = () => failures.filter((failure) => failure.file === name);
      // The file failed without a failed test: it crashed, was killed, or produced incomplete TAP output.
      if ((code !== 0 || !parser.ok) && ownFailures().length === 0) {
        fail(
          [name],
          `it ended with ${signal ?? `exit code ${code}`}:\n${output.split('\n').slice(-linesShownMax).join('\n')}`,
        );
      }
      console.log(`${ownFailures().length > 0 ? 'FAILED' : 'ok    '} ${seconds.toFixed(1).padStart(6)} s  ${name}`);
      for (const { title, details } of ownFailures()) console.log(`\nFAILED: ${title}\n${details.join('\n')}\n`);
      resolve();
    });
  });
}

const isLong = (path) => path.endsWith('.long.test.js');

const jobs = process.env.JOBS ? Number(process.env.JOBS) : undefined;
if (jobs !== undefined && !(Number.isInteger(jobs) && jobs > 0)) {
  console.error(`JOBS must be a positive integer, not "${process.env.JOBS}"`);
  process.exit(2);
}

const words = process.argv.slice(2).filter((word) => !['--all', '--long'].includes(word));
function isWanted(path) {
  if (process.argv.includes('--long') && !isLong(path)) return false;
  if (words.length > 0) return words.some((word) => path.includes(word));
  return process.argv.includes('--all') || process.argv.includes('--long') || !isLong(path);
}
const wanted = testFiles().filter(isWanted);
if (wanted.length === 0) {
  console.error(existsSync(root) ? `no test file matches ${words.join(' ')}` : 'nothing is built: run npm run build');
  process.exit(2);
}

for (const [name, tier] of [
  ['quick tier', wanted.filter((path) => !isLong(path))],
  ['long tests', wanted.filter(isLong)],
]) {
  if (tier.length === 0) continue;
  const tierBegin = performance.now();
  const measureIdleCores = idleCoreMeter();
  await runFiles(tier, run, { jobs });
  const seconds = ((performance.now() - tierBegin) / 1000).toFixed(0);
  const idle = `${measureIdleCores().toFixed(1)} of ${cpus().length} cores were idle`;
  console.log(`== ${name}: ${tier.length} files in ${seconds} s; on average, ${idle}\n`);
}

console.log(`\nThe slowest files of ${wanted.length}:`);
durations.sort(([a], [b]) => b - a);
for (const [seconds, name] of durations.slice(0, slowestShown))
  console.log(`${seconds.toFixed(1).padStart(6)} s  ${name}`);
for (const skip of skips) console.log(`SKIPPED: ${skip}`);
for (const { title } of failures) console.log(`FAILED: ${title}`);
console.log(`${totals.passed} passed, ${totals.failed} failed`);
// Unlike process.exit(), this lets a slow pipe receive all output.
process.exitCode = totals.failed === 0 ? 0 : 1;
