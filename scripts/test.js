// Runs the compiled test files, and ends with a line that counts the tests: N passed, N failed.
//   node scripts/test.js              the cheapest quick files (test_times.js); ALL_ROUNDS=1 runs all quick files
//   node scripts/test.js --job NAME   the files that a job owns (job_table.js)
//   node scripts/test.js --all        all files
//   node scripts/test.js raft kv      the files of all jobs whose path contains one of the words
// --changed selects by the uncommitted changes instead of by cost, --list prints the files instead of running
// them, and --record saves the CPU times of all quick files. JOBS=N runs a fixed number of processes at a time,
// ISOLATE=1 gives each file a process of its own, and FAIL_ON_SKIP=1 counts a skipped test as a failure, unless
// its reason contains EXPECTED_SKIPS. Each file gets its own seed, which follows from --seed or is random, and
// is printed with its failures. SKERRY_TEST_SEED=N sets it directly.
import { randomInt } from 'node:crypto';
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { crc32 } from 'node:zlib';
import { findJob, isLong } from './job_table.js';
import { listChangedFiles, selectAffected } from './test_affected.js';
import { exitWithUsageError, readNumber } from './test_options.js';
import { runInProcess } from './test_process.js';
import { groupFiles, idleCoreMeter, runGroups } from './test_scheduler.js';
import { recordTimes, selectCheapest } from './test_times.js';

const root = 'dist/test';
/**
 * The CPU time in seconds that a quick or a long file should not exceed. The runner only names the files above
 * it, because machines differ in speed.
 */
const cpuSecondsBudget = { quick: 8, long: 90 };
const summaryCharactersMax = 600;

const sourceOf = (path) => path.replace(/^dist\//, '').replace(/\.js$/, '.ts');

/** Returns the compiled test files that still have a source. A deleted test leaves its output in dist. */
function testFiles() {
  const names = existsSync(root) ? readdirSync(root, { recursive: true }) : [];
  return names
    .map((name) => join(root, name))
    .filter((path) => path.endsWith('.test.js') && existsSync(sourceOf(path)));
}

const results = [];

const formatSeconds = (seconds) => seconds.toFixed(1).padStart(6);

/** Returns the command that runs a file again with the same seed and the same tests. */
function formatRepeat({ name, seed }) {
  const variables = Object.entries({ SEED: process.env.SEED, SKERRY_TEST_SEED: seed, ...env });
  const assignments = variables.flatMap(([key, value]) => (value ? [`${key}=${value}`] : []));
  return `${assignments.join(' ')} npm test -- ${name.replace(/\.ts$/, '')}`;
}

function report(result) {
  results.push(result);
  const { name, failures, seconds, cpuSeconds } = result;
  const verdict = failures.length > 0 ? 'FAILED' : 'ok    ';
  console.log(`${verdict} ${formatSeconds(seconds)} s ${formatSeconds(cpuSeconds)} s of CPU  ${name}`);
  for (const { title, details } of failures) console.log(`\nFAILED: ${title}\n${details}\n`);
  if (failures.length > 0) console.log(`To repeat: ${formatRepeat(result)}\n`);
}

function readArguments() {
  const flag = { type: 'boolean' };
  const text = { type: 'string' };
  const options = { all: flag, changed: flag, list: flag, record: flag, job: text, seed: text };
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    return exitWithUsageError(`${error.message.split('. ')[0]}; scripts/test.js begins with its options`);
  }
}

const jobs = readNumber('JOBS');
const { values: flags, positionals: words } = readArguments();
const isQuick = !flags.all && flags.job === undefined && words.length === 0;
const env = { ALL_ROUNDS: process.env.ALL_ROUNDS || (isQuick ? '0' : '1') };
if (flags.record && (!isQuick || flags.changed || env.ALL_ROUNDS === '1')) {
  exitWithUsageError('--record measures the first rounds of all quick files, so it accepts no selection');
}

function isWanted(path) {
  if (words.length > 0 && !words.some((word) => path.includes(word))) return false;
  return isQuick || flags.job !== undefined ? findJob(path) === (flags.job ?? 'quick') : true;
}
let wanted = testFiles().filter(isWanted);
if (wanted.length === 0) {
  exitWithUsageError(
    existsSync(root)
      ? `no test file matches ${process.argv.slice(2).join(' ')}`
      : 'nothing is built: run npm run build',
  );
}
if (flags.changed) wanted = selectAffected(wanted, listChangedFiles());
const candidates = wanted.length;
if (isQuick && env.ALL_ROUNDS !== '1' && !flags.changed && !flags.record) wanted = selectCheapest(wanted);
if (flags.list) {
  // The write is synchronous, so that a pipe receives the whole list before the exit.
  writeFileSync(1, wanted.map((path) => `${findJob(path)} ${sourceOf(path)}\n`).join(''));
  process.exit(0);
}

const runSeed = readNumber('--seed', flags.seed) ?? randomInt(1, 2 ** 32);
const fileSeed = readNumber('SKERRY_TEST_SEED');
const withSeed = (file) => ({ file, seed: String(fileSeed ?? (crc32(`${runSeed} ${file}`) || 1)) });

const beginMs = performance.now();
const measureIdleCores = idleCoreMeter();
// A file that shared a process would continue the sequence of seeds that the previous file has begun.
const isIsolated = fileSeed !== undefined || Boolean(process.env.ISOLATE);
const groups = isIsolated ? wanted.map((file) => [file]) : groupFiles(wanted);
await runGroups(groups, (files) => runInProcess(files.map(withSeed), report, env), { jobs });
if (flags.record) recordTimes(results);

const sum = (field) => results.reduce((total, result) => total + result[field], 0);
const seconds = ((performance.now() - beginMs) / 1000).toFixed(0);
console.log(
  `\n${wanted.length} files took ${seconds} s and ${sum('cpuSeconds').toFixed(0)} s of CPU; ` +
    `on average, ${measureIdleCores().toFixed(1)} of ${cpus().length} cores were idle`,
);
for (const { name, cpuSeconds } of results.toSorted((a, b) => b.cpuSeconds - a.cpuSeconds)) {
  const budget = isLong(name) ? cpuSecondsBudget.long : cpuSecondsBudget.quick;
  if (cpuSeconds > budget)
    console.log(`Above the budget of ${budget} s of CPU: ${formatSeconds(cpuSeconds)} s  ${name}`);
}
const failures = results.flatMap((result) => result.failures);
const expectedSkips = process.env.EXPECTED_SKIPS ?? '';
for (const skip of results.flatMap((result) => result.skips)) {
  const isExpected = expectedSkips !== '' && skip.includes(expectedSkips);
  if (process.env.FAIL_ON_SKIP === '1' && !isExpected) failures.push({ title: skip, details: 'it was skipped' });
  else console.log(`SKIPPED: ${skip}`);
}
if (env.ALL_ROUNDS !== '1') {
  console.log(
    `${candidates - wanted.length} slower files and ${sum('leftOut')} further tests were left out, and the heaviest ` +
      'files ran only their first rounds. To run them too: ALL_ROUNDS=1 npm test',
  );
}
for (const result of results) if (result.failures.length > 0) console.log(`To repeat: ${formatRepeat(result)}`);
// The start of the details is repeated, because CI systems often keep only the end of the output.
for (const { title, details } of failures) {
  console.log(
    `FAILED: ${title}: ${details.replace(title, '').replace(/\s+/g, ' ').trim().slice(0, summaryCharactersMax)}`,
  );
}
console.log(`${sum('passed')} passed, ${failures.length} failed`);
// Unlike process.exit(), this lets a slow pipe receive all output.
process.exitCode = failures.length === 0 ? 0 : 1;
