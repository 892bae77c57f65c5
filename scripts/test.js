// Runs the compiled test files, and ends with a line that counts the tests: N passed, N failed.
//   node scripts/test.js            the quick tier, to run before each commit
//   node scripts/test.js --all      both tiers
//   node scripts/test.js --long     only the long tier
//   node scripts/test.js raft kv    the files of both tiers whose path contains one of the words
// Files whose names end in .long.test.ts form the long tier. JOBS=N runs a fixed number of processes at a
// time, and ISOLATE=1 gives each file a process of its own.
import { existsSync, readdirSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { runInProcess } from './test_process.js';
import { groupFiles, idleCoreMeter, isLong, runGroups } from './test_scheduler.js';

const root = 'dist/test';
/**
 * The CPU time in seconds that a file of each tier should not exceed. The runner only names the files above
 * it, because machines differ in speed.
 */
const cpuSecondsBudget = { quick: 8, long: 90 };
const summaryCharactersMax = 600;

/** Returns the compiled test files that still have a source. A deleted test leaves its output in dist. */
function testFiles() {
  const names = existsSync(root) ? readdirSync(root, { recursive: true }) : [];
  const hasSource = (path) => existsSync(path.replace(/^dist\//, '').replace(/\.js$/, '.ts'));
  return names.map((name) => join(root, name)).filter((path) => path.endsWith('.test.js') && hasSource(path));
}

const results = [];

const formatSeconds = (seconds) => seconds.toFixed(1).padStart(6);

function report(result) {
  results.push(result);
  const { name, failures, seconds, cpuSeconds } = result;
  const verdict = failures.length > 0 ? 'FAILED' : 'ok    ';
  console.log(`${verdict} ${formatSeconds(seconds)} s ${formatSeconds(cpuSeconds)} s of CPU  ${name}`);
  for (const { title, details } of failures) console.log(`\nFAILED: ${title}\n${details}\n`);
}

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

const beginMs = performance.now();
const measureIdleCores = idleCoreMeter();
const groups = process.env.ISOLATE ? wanted.map((file) => [file]) : groupFiles(wanted);
await runGroups(groups, (files) => runInProcess(files, report), { jobs });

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
for (const skip of results.flatMap((result) => result.skips)) console.log(`SKIPPED: ${skip}`);
// The start of the details is repeated, because CI systems often keep only the end of the output.
for (const { title, details } of failures) {
  console.log(
    `FAILED: ${title}: ${details.replace(title, '').replace(/\s+/g, ' ').trim().slice(0, summaryCharactersMax)}`,
  );
}
console.log(`${sum('passed')} passed, ${failures.length} failed`);
// Unlike process.exit(), this lets a slow pipe receive all output.
process.exitCode = failures.length === 0 ? 0 : 1;
