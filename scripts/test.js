// Runs the compiled test files, and ends with a line that counts the tests: N passed, N failed.
//   node scripts/test.js               the quick tier, to run before each commit
//   node scripts/test.js --long        the long files of .ci/run
//   node scripts/test.js --part NAME   a part of the nightly tier (test_tiers.js)
//   node scripts/test.js --all         all tiers
//   node scripts/test.js raft kv       the files of all tiers whose path contains one of the words
// --changed keeps only the files that the uncommitted changes can affect, and --list prints the files instead
// of running them. JOBS=N runs a fixed number of processes at a time, ISOLATE=1 gives each file a process of
// its own, and FAIL_ON_SKIP=1 counts a skipped test as a failure, unless its reason contains EXPECTED_SKIPS.
// --share K/N keeps the K-th of N equal shares of the files.
// Each file gets a random seed, which is printed with its failures. SKERRY_TEST_SEED=N sets it instead.
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { listChangedFiles, selectAffected } from './test_affected.js';
import { runInProcess } from './test_process.js';
import { groupFiles, idleCoreMeter, runGroups } from './test_scheduler.js';
import { findTier, isInPart, isLong, nightlyParts } from './test_tiers.js';

const root = 'dist/test';
/**
 * The CPU time in seconds that a file of each tier should not exceed. The runner only names the files above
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
  const variables = Object.entries({ SKERRY_TEST_SEED: seed, ...env }).map((pair) => pair.join('='));
  return `${variables.join(' ')} npm test -- ${name.replace(/\.ts$/, '')}`;
}

function report(result) {
  results.push(result);
  const { name, failures, seconds, cpuSeconds } = result;
  const verdict = failures.length > 0 ? 'FAILED' : 'ok    ';
  console.log(`${verdict} ${formatSeconds(seconds)} s ${formatSeconds(cpuSeconds)} s of CPU  ${name}`);
  for (const { title, details } of failures) console.log(`\nFAILED: ${title}\n${details}\n`);
  if (failures.length > 0) console.log(`To repeat: ${formatRepeat(result)}\n`);
}

function exitWithUsageError(message) {
  console.error(message);
  process.exit(2);
}

function readNumber(variable) {
  const text = process.env[variable] ?? '';
  if (text === '') return undefined;
  return /^[1-9]\d*$/.test(text)
    ? Number(text)
    : exitWithUsageError(`${variable} must be a positive integer, not "${text}"`);
}

function readArguments() {
  const flag = { type: 'boolean' };
  const options = {
    all: flag,
    long: flag,
    changed: flag,
    list: flag,
    part: { type: 'string' },
    share: { type: 'string' },
  };
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    return exitWithUsageError(`${error.message.split('. ')[0]}; scripts/test.js begins with its options`);
  }
}

const jobs = readNumber('JOBS');
const { values: flags, positionals: words } = readArguments();
if (flags.part !== undefined && !Object.hasOwn(nightlyParts, flags.part)) {
  exitWithUsageError(`there is no nightly part "${flags.part}"; the parts are ${Object.keys(nightlyParts).join(', ')}`);
}
if (nightlyParts[flags.part]?.command !== undefined) {
  exitWithUsageError(`the part "${flags.part}" has no test files; run .ci/nightly ${flags.part}`);
}
const isQuickTier = !flags.all && !flags.long && flags.part === undefined && words.length === 0;

function isWanted(path) {
  if (words.length > 0 && !words.some((word) => path.includes(word))) return false;
  if (flags.part !== undefined) return isInPart(path, flags.part);
  if (flags.long) return findTier(path) === 'long';
  return !isQuickTier || findTier(path) === 'quick';
}
let wanted = testFiles().filter(isWanted);
if (wanted.length === 0) {
  exitWithUsageError(
    existsSync(root) ? `no test file matches ${words.join(' ')}` : 'nothing is built: run npm run build',
  );
}
if (flags.changed) wanted = selectAffected(wanted, listChangedFiles());
if (flags.share !== undefined) {
  const [k = 0, n = 0] = /^\d+\/\d+$/.test(flags.share) ? flags.share.split('/').map(Number) : [];
  if (k < 1 || k > n) exitWithUsageError('--share must be K/N, with K from 1 to N');
  wanted = wanted.toSorted().filter((_, at) => at % n === k - 1);
}
if (flags.list) {
  // The write is synchronous, so that a pipe receives the whole list before the exit.
  writeFileSync(1, wanted.map((path) => `${findTier(path)} ${sourceOf(path)}\n`).join(''));
  process.exit(0);
}

const seed = readNumber('SEED') ?? 1;
const partEnv = nightlyParts[flags.part]?.env?.(seed);
if (partEnv !== undefined) console.log(`To repeat this run: SEED=${seed} .ci/nightly ${flags.part}`);
// The other parts keep their fixed seeds, because some files run fewer or longer cases with a chosen one.
const fixedSeeds = flags.part === undefined ? {} : { SEED: '' };
const env = { ALL_ROUNDS: process.env.ALL_ROUNDS || (isQuickTier ? '0' : '1'), ...fixedSeeds, ...partEnv };

const beginMs = performance.now();
const measureIdleCores = idleCoreMeter();
// A file that shared a process would continue the sequence of seeds that the previous file has begun.
const isIsolated = readNumber('SKERRY_TEST_SEED') !== undefined || Boolean(process.env.ISOLATE);
const groups = isIsolated ? wanted.map((file) => [file]) : groupFiles(wanted);
await runGroups(groups, (files) => runInProcess(files, report, env), { jobs });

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
    `${sum('leftOut')} further tests were left out, and the heaviest files ran only their first rounds. ` +
      'ALL_ROUNDS=1 runs everything, as .ci/run does.',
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
