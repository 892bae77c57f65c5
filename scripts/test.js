// Runs the compiled tests, each file in a process of its own, and closes with one line: N passed, N failed
// (in tests).
//   node scripts/test.js            the quick tier: what one runs before each commit
//   node scripts/test.js --all      everything, the quick tier first
//   node scripts/test.js --long     only the second tier
//   node scripts/test.js raft kv    the files of both tiers whose path holds one of the words
// A file that ends with .long.test.ts belongs to the second tier.
import { spawn } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Parser } from 'tap-parser';
import { stringify } from 'yaml';

const root = 'dist/test';
/**
 * A file that takes longer hangs, in seconds. Some install packages, which takes minutes on a busy machine.
 * Tap then says what it waits for; a little later the process is killed.
 */
const fileSecondsMax = 600;
const killSecondsMax = fileSecondsMax + 30;
const slowestShown = 15;
/** The longest diagnostic of a failure, and the longest output of a file that crashed, in lines. */
const linesShownMax = 40;

/** Compiled test files whose source is still there (a deleted test leaves its old output in dist). */
function testFiles() {
  const names = existsSync(root) ? readdirSync(root, { recursive: true }) : [];
  const hasSource = (path) => existsSync(path.replace(/^dist\//, '').replace(/\.js$/, '.ts'));
  return names.map((name) => join(root, name)).filter((path) => path.endsWith('.test.js') && hasSource(path));
}

const totals = { passed: 0, failed: 0 };
const skips = [];
const failures = [];
const durations = [];
const failedFiles = new Set();

function fail(title, details) {
  totals.failed++;
  failedFiles.add(title.split(' > ')[0]);
  failures.push(`${title}\n${details.split('\n').slice(0, linesShownMax).join('\n')}`);
}

/** Counts tests: a subtest with assertions of its own, or a file with assertions outside of any. */
function count(parser, path) {
  let assertions = 0;
  let subtestEnds = false;
  const wrong = [];
  parser.on('child', (child) => {
    subtestEnds = true;
    count(child, [...path, child.name]);
  });
  parser.on('assert', (result) => {
    // This line only sums up the subtest before it.
    if (subtestEnds) return void (subtestEnds = false);
    const name = [...path, result.name].join(' > ');
    if (result.skip) return void skips.push(`${name}: ${String(result.skip)}`);
    assertions++;
    if (!result.ok && !result.todo) wrong.push(`${name}\n${stringify(result.diag ?? {})}`);
  });
  parser.on('complete', ({ failures: all }) => {
    // A plan that was not kept has no assertion of its own. Of a whole file its process tells more.
    for (const { tapError } of path.length > 1 ? all : []) if (tapError) wrong.push(String(tapError));
    if (wrong.length > 0) fail(path.join(' > '), wrong.join('\n'));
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
      env: { ...process.env, TAP_TIMEOUT: String(fileSecondsMax) },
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
      // It failed without a failed test: a crash, a kill, or a text that is not whole.
      if ((code !== 0 || !parser.ok) && !failedFiles.has(name)) {
        fail(
          name,
          `it ended with ${signal ?? `exit code ${code}`}:\n${output.split('\n').slice(-linesShownMax).join('\n')}`,
        );
      }
      console.log(`${failedFiles.has(name) ? 'FAILED' : 'ok    '} ${seconds.toFixed(1).padStart(6)} s  ${name}`);
      resolve();
    });
  });
}

async function runAll(files, jobs) {
  const queue = [...files];
  const worker = async () => {
    for (let file = queue.shift(); file !== undefined; file = queue.shift()) await run(file);
  };
  await Promise.all(Array.from({ length: jobs }, worker));
}

const isLong = (path) => path.endsWith('.long.test.js');
/** These start servers, and take both cores. */
const startsServers = (path) => /^dist\/test\/(cluster|cli|compatibility|examples)\//.test(path);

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
  const tierBegin = performance.now();
  await runAll(
    tier.filter((path) => !startsServers(path)),
    2,
  );
  await runAll(tier.filter(startsServers), 1);
  if (tier.length > 0)
    console.log(`== ${name}: ${tier.length} files in ${((performance.now() - tierBegin) / 1000).toFixed(0)} s\n`);
}

console.log(`\nThe slowest files of ${wanted.length}:`);
durations.sort(([a], [b]) => b - a);
for (const [seconds, name] of durations.slice(0, slowestShown))
  console.log(`${seconds.toFixed(1).padStart(6)} s  ${name}`);
for (const skip of skips) console.log(`SKIPPED: ${skip}`);
for (const failure of failures) console.log(`\nFAILED: ${failure}`);
console.log(`${totals.passed} passed, ${totals.failed} failed`);
// Unlike process.exit(), this lets a slow pipe receive all output.
process.exitCode = totals.failed === 0 ? 0 : 1;
