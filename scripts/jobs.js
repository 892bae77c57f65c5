// Runs the jobs of job_table.js, and ends with the line "N passed, N failed". CONTRIBUTING.md has the options.
// A failed job does not stop the later ones. The exit code is 1 after a failure, and 2 if no job could run.
import { spawn, spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createWriteStream, mkdirSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';
import { findCleanCommit, findState, listStalestFirst, readResults, recordResult } from './job_results.js';
import { jobs } from './job_table.js';
import { exitWithUsageError, readNumber } from './test_options.js';

/** A job that takes longer has hung. */
const jobMsMax = (readNumber('JOB_SECONDS_MAX') ?? 2 * 3600) * 1000;
/** With --minutes, a job that has never run is assumed to take this long. */
const unknownSeconds = 1800;
const killDelayMs = 30_000;
const stopped = 'was stopped at its time limit';
/** tap exits with 0 if a test has ended before its remaining assertions, so these count as skipped. */
const skipPattern = /^SKIPPED: |^ *((ok|1\.\.0) .*# SKIP|Error: (assertion|cannot create subtest) after )/;

const options = { ci: { type: 'boolean' }, release: { type: 'boolean' }, minutes: { type: 'string' } };
const { values: flags, positionals: names } = parseArgs({ options, allowPositionals: true, strict: false });
const listUnknown = (words, table) => words.filter((word) => !Object.hasOwn(table, word));
const typo = [...listUnknown(names, jobs), ...listUnknown(Object.keys(flags), options)];
if (typo.length > 0) exitWithUsageError(`there is no job or option "${typo[0]}"; npm run jobs lists the jobs`);
const deadlineMs = performance.now() + (readNumber('--minutes', flags.minutes) ?? Infinity) * 60_000;
const chosenSeed = readNumber('SEED');

// Only the jobs that ask for the seed get it, because some files run fewer or longer cases with a chosen one.
const env = { ...process.env, SEED: undefined, TAP_TIMEOUT: String(jobMsMax / 1000) };
env.PATH = `${process.cwd()}/.build/tools/bin:${env.PATH}:/usr/sbin:/sbin`;
// A recorded pass must have no gaps.
const failsOnSkip = !flags.ci || env.FAIL_ON_SKIP === '1';
const expectedSkips = env.EXPECTED_SKIPS ?? '';
const isExpected = (skip) => expectedSkips !== '' && skip.includes(expectedSkips);

/** Each command has its own process group, so that all its descendants can be stopped. */
const running = new Set();
function signalGroup(child, signal) {
  if (running.has(child)) spawnSync('kill', ['-s', signal, '--', `-${child.pid}`]);
}
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(130));
process.on('exit', () => running.forEach((child) => signalGroup(child, 'TERM')));

/** Runs a command line, and returns its counts and the lines that the summary repeats. */
async function run(name, command, { variables = {}, print = console.log, needsCounts = false } = {}) {
  const beginMs = performance.now();
  const log = createWriteStream(`.build/jobs/${name}.log`);
  const spawnOptions = { env: { ...env, ...variables }, detached: true, stdio: ['ignore', 'pipe', 'inherit'] };
  const child = spawn('bash', ['-c', `exec 2>&1; ${command}`], spawnOptions);
  running.add(child);
  const limitMs = Math.min(jobMsMax, deadlineMs - beginMs);
  const stopAfter = (signal, delayMs) => setTimeout(() => signalGroup(child, signal), delayMs).unref();
  stopAfter('TERM', limitMs);
  stopAfter('KILL', limitMs + killDelayMs);
  const closed = once(child, 'close');
  const notes = [];
  let counts = null;
  print(`\n==== ${name}`);
  for await (const line of createInterface({ input: child.stdout })) {
    log.write(`${line}\n`);
    const match = /^(\d+) passed, (\d+) failed$/.exec(line);
    counts = match ?? counts;
    // The counts are reworded, so that only the total looks like the result of the run.
    print(match === null ? line : `passed: ${match[1]}, failed: ${match[2]}`);
    if (skipPattern.test(line)) notes.push(`SKIPPED: ${line.replace('SKIPPED: ', '').trim()}`);
    else if (line.startsWith('FAILED')) notes.push(line);
  }
  const [code, signal] = await closed;
  running.delete(child);
  log.end();
  const elapsedMs = performance.now() - beginMs;
  let failed = Number(counts?.[2] ?? 0);
  if (failed === 0 && (code !== 0 || (needsCounts && counts === null))) {
    failed++;
    const end = elapsedMs >= limitMs ? stopped : `ended with ${signal ?? `exit code ${code}`}`;
    notes.push(`FAILED: ${name} ${end}, and reported no failed test`);
  }
  if (failsOnSkip) failed += notes.filter((note) => note.startsWith('SKIPPED') && !isExpected(note)).length;
  const passed = Number(counts?.[1] ?? (failed === 0 ? 1 : 0));
  return { name, code, passed, failed, notes, seconds: Math.round(elapsedMs / 1000) };
}

/** Installs what the tests need. In CI, `npm test` must work on a checkout that nothing else has built. */
async function prepare() {
  mkdirSync('.build/jobs', { recursive: true });
  const build = flags.ci ? 'npm ci' : '{ [ -d node_modules ] || npm ci; } && npm run --silent build';
  const outcome = await run('install-tools', `.ci/install_tools .build/tools & ${build}; s=$?; wait; exit $s`);
  if (outcome.code !== 0 && !flags.ci) exitWithUsageError('the installation or the build has failed, so no job ran');
  // The checks and the long tests would otherwise both compile gRPC. They report any error of this build.
  if (flags.ci) void run('go-cache', 'nice -n 19 go -C clients/go build -race ./...', { print: () => {} });
  return { ...outcome, passed: 0 };
}

/** Returns null if the time of --minutes ends before the job has passed or reported a failure. */
async function runJob(name, print) {
  const { command = `node scripts/test.js --seed $S --job ${name}` } = jobs[name];
  if (flags.ci) return run(name, command, { variables: { S: randomInt(1, 2 ** 31) }, print, needsCounts: true });
  // A failed job keeps its seed, so that it cannot pass by avoiding the failure.
  const seed = chosenSeed ?? (findState(name) === 'failed' ? readResults()[name].seed : randomInt(1, 2 ** 30));
  const outcome = await run(name, command, { variables: { S: seed }, print });
  if (performance.now() >= deadlineMs && outcome.notes.find((note) => note.startsWith('FAILED'))?.includes(stopped)) {
    return null;
  }
  const [verdict, ended] = [outcome.failed > 0 ? 'failed' : 'passed', new Date().toISOString().slice(0, 16)];
  if (commit !== null && findCleanCommit() === commit) {
    recordResult({ job: name, verdict, commit, seed, seconds: outcome.seconds, ended });
  } else outcome.notes.push(`The result of ${name} was not recorded, because the files differ from one commit.`);
  return outcome;
}

function printStates() {
  for (const { job, state, commit, seed, seconds, ended } of listStalestFirst()) {
    const result = commit === undefined ? '' : `${ended}  ${commit}  ${seconds.padStart(5)} s  seed ${seed}`;
    console.log(`${job.padEnd(15)} ${state.padEnd(10)} ${result.padEnd(53)} ${jobs[job].subject}`);
  }
}

function selectJobs() {
  const selection = (tier) => Object.keys(jobs).filter((name) => jobs[name].in?.includes(tier));
  if (flags.ci) return selection('ci');
  if (flags.release) return selection('release').filter((name) => findState(name) !== 'passed');
  return flags.minutes === undefined || names.length > 0 ? names : listStalestFirst().map(({ job }) => job);
}

if (process.argv.length === 2) {
  printStates();
  process.exit();
}
const commit = flags.ci ? null : findCleanCommit();
if (flags.release && commit === null) exitWithUsageError('the working tree differs from the commit; commit it first');
const selected = selectJobs();
const pending = selected.length > 0 ? [await prepare()] : [];
for (const name of selected) {
  if (performance.now() + (readResults()[name]?.seconds ?? unknownSeconds) * 1000 >= deadlineMs) continue;
  if (!flags.ci || jobs[name].setup === undefined) pending.push(await runJob(name));
  else {
    // If the setup fails, the job fails in the same way.
    await run(`${name}-setup`, jobs[name].setup, { print: () => {} });
    const lines = [];
    pending.push(runJob(name, (line) => lines.push(line)).finally(() => console.log(lines.join('\n'))));
  }
}
const outcomes = (await Promise.all(pending)).filter((outcome) => outcome !== null);

console.log(`\n==== summary after ${Math.round(performance.now() / 1000)} s; the logs are in .build/jobs`);
for (const { name, seconds, passed, failed } of outcomes) {
  console.log(`${String(seconds).padStart(5)} s  ${name} (passed: ${passed}, failed: ${failed})`);
}
if (flags.release) {
  printStates();
  // The other jobs take too long to repeat on each commit, so an older pass suffices.
  const isMissing = ({ job, state }) => state !== 'passed' && (state !== 'stale' || jobs[job].in?.includes('release'));
  const notes = listStalestFirst().flatMap((row) => (isMissing(row) ? [`FAILED: ${row.job} has not passed`] : []));
  outcomes.push({ passed: 0, failed: notes.length, notes });
}
const notes = [...new Set(outcomes.flatMap((outcome) => outcome.notes))];
// The failures come last, because CI systems often keep only the end of the output.
for (const note of notes.toSorted((a, b) => a.startsWith('FAILED') - b.startsWith('FAILED'))) console.log(note);
const sum = (field) => outcomes.reduce((total, outcome) => total + outcome[field], 0);
console.log(`\n${sum('passed')} passed, ${sum('failed')} failed`);
process.exitCode = sum('failed') === 0 ? 0 : 1;
