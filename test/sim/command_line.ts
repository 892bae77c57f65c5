import type { ChildProcess } from 'node:child_process';
import { execFileSync, spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import pLimit from 'p-limit';
import { simCases } from '../placement/simulator/cases.js';
import { printCases } from '../placement/simulator/print_cases.js';
import { focusNames } from './focus.js';
import { listMissedMarks, markNames } from './marks.js';
import { detectMutant, plant } from './mutants/detect.js';
import type { SimMutant } from './mutants/mutant.js';
import { findMutant, simMutants } from './mutants/mutants.js';
import { toArguments } from './run_arguments.js';
import { scenarioNames } from './scenarios/scenarios.js';
import type { Outcome, SimulationOptions } from './simulation.js';
import { simulate } from './simulation.js';
import { v8Flags } from './v8_flags.js';
import { exitCodes } from './verdict.js';

/**
 * The command line of the simulator.
 *
 * - `npm run sim -- [--seed N | --seeds A..B] [--minutes M] [--jobs J] [--trace] [--first] [--mutant NAME]`
 *   runs seeds. --first stops at the first failure. --steps, --stores and --shards override the seed's
 *   choices. --placement-losses makes placement lose its majority that many times. --focus narrows the
 *   clients and faults (focus.ts), and --scenario chooses the scripted scenario at the end (scenarios/).
 *   --without gives some of the seed's small limits and old counters their normal values (ageing/).
 * - `npm run sim -- --mutants [--seed N] [--mutant NAME]` injects each bug in mutants.ts, or the named one,
 *   and passes if all are detected. The attempts for each bug begin at the given seed.
 * - `npm run sim -- placement [CASE]` simulates only placement, with many stores and shards
 *   (test/placement/simulator).
 *
 * Exit codes: 0 all seeds passed, 2 invalid arguments, 10 crash, 11 safety violation, 12 no convergence, 13
 * inconclusive.
 */
const usage =
  'usage: npm run sim -- [--seed N | --seeds A..B] [--minutes M] [--jobs J] [--trace] [--first] [--mutant NAME]\n' +
  '                       [--steps K] [--stores S] [--shards H] [--placement-losses L]\n' +
  '                       [--focus NAME] [--scenario NAME] [--without LIMIT,COUNTER,...]\n' +
  '       npm run sim -- --mutants [--seed N] [--mutant NAME]\n' +
  '       npm run sim -- placement [CASE]';

function fail(problem: string): never {
  console.error(`${problem}\n${usage}`);
  process.exit(2);
}

const options = {
  seed: { type: 'string' },
  seeds: { type: 'string' },
  minutes: { type: 'string' },
  steps: { type: 'string' },
  stores: { type: 'string' },
  shards: { type: 'string' },
  'placement-losses': { type: 'string' },
  focus: { type: 'string' },
  scenario: { type: 'string' },
  without: { type: 'string' },
  jobs: { type: 'string' },
  trace: { type: 'boolean', default: false },
  every: { type: 'string', default: '1' },
  first: { type: 'boolean', default: false },
  mutant: { type: 'string' },
  mutants: { type: 'boolean', default: false },
} as const;

function parse(): ReturnType<typeof parseArgs<{ options: typeof options }>>['values'] {
  try {
    return parseArgs({ options }).values;
  } catch (error) {
    return fail((error as Error).message);
  }
}

function numberOf(value: unknown, name: string, least: number): number {
  const number = Number(value);
  return Number.isSafeInteger(number) && number >= least
    ? number
    : fail(`--${name} is a whole number from ${least} on`);
}

function choiceOf<Name extends string>(value: string, name: string, choices: readonly Name[]): Name {
  return choices.find((choice) => choice === value) ?? fail(`--${name} is one of ${choices.join(', ')}`);
}

/** Runs the placement simulator and exits the process. */
function runPlacement([name, ...rest]: readonly string[]): never {
  if (rest.length > 0) fail('placement takes one case');
  const names = simCases.map((simCase) => simCase.name);
  if (name !== undefined && !names.includes(name)) fail(`no case is named ${name}; there are ${names.join(', ')}`);
  printCases(name);
  process.exit(0);
}

const [, , command, ...rest] = process.argv;
if (command === 'placement') runPlacement(rest);
const values = parse();
const seeds = values.seeds ?? '1..20';
const range = /^(\d+)\.\.(\d+)$/.exec(values.seed === undefined ? seeds : `${values.seed}..${values.seed}`);
if (range === null) fail('--seeds is A..B');
const first = Number(range[1]);
const minutes = values.minutes === undefined ? Infinity : numberOf(values.minutes, 'minutes', 1);
const last = values.minutes !== undefined && values.seed === undefined ? Infinity : Number(range[2]);
/** The overrides of the seed's plan. */
const losses = values['placement-losses'];
const change: SimulationOptions = {
  ...(losses === undefined ? {} : { placementLosses: numberOf(losses, 'placement-losses', 0) }),
  ...(values.steps === undefined ? {} : { steps: numberOf(values.steps, 'steps', 1) }),
  ...(values.stores === undefined ? {} : { stores: numberOf(values.stores, 'stores', 3) }),
  ...(values.shards === undefined ? {} : { shards: numberOf(values.shards, 'shards', 1) }),
  ...(values.without === undefined ? {} : { without: values.without }),
  ...(values.focus === undefined ? {} : { focus: choiceOf(values.focus, 'focus', focusNames) }),
  ...(values.scenario === undefined ? {} : { scenario: choiceOf(values.scenario, 'scenario', scenarioNames) }),
};
const changeArguments = toArguments(change);
const every = numberOf(values.every, 'every', 1);
const jobs = values.jobs === undefined ? availableParallelism() : numberOf(values.jobs, 'jobs', 1);

/** The coverage marks that the seeds of this process and of its children have reached. */
const reached = new Set<string>();
/** The keys in the progress checks of those seeds. */
const keyTotals = { served: 0, withoutMajority: 0, blockedByParent: 0 };

/** What a child sends to its parent after each seed. */
interface SeedReport {
  readonly marks: readonly string[];
  readonly counts: Outcome['counts'];
}

function commit(): string {
  try {
    return execFileSync('git', ['rev-parse', '--short', 'HEAD'], {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim();
  } catch {
    // This is an installed package, or git is unavailable.
    return 'unknown';
  }
}

/** Runs every `every`-th seed of the range in this process. */
async function runHere(): Promise<number> {
  const endMs = performance.now() + minutes * 60_000;
  let worst = 0;
  for (let seed = first; seed <= last && performance.now() < endMs; seed += every) {
    const startMs = performance.now();
    const outcome = await simulate(seed, { ...change, keepTrace: values.trace });
    const realMs = performance.now() - startMs;
    if (values.trace) console.log(outcome.trace.join('\n'));
    console.log(lineOf(outcome, realMs));
    noteSeed({ marks: [...outcome.marks], counts: outcome.counts });
    if (outcome.failure === null) continue;
    const { kind, problem } = outcome.failure;
    const again = [`--seed ${seed}`, ...changeArguments].join(' ');
    console.error(`seed ${seed} at commit ${commit()}: ${kind}\n${problem}\nagain: npm run sim -- ${again} --trace`);
    worst = Math.max(worst, exitCodes[kind]);
    if (values.first) break;
  }
  return worst;
}

function noteSeed(report: SeedReport): void {
  for (const name of report.marks) reached.add(name);
  for (const name of ['served', 'withoutMajority', 'blockedByParent'] as const) keyTotals[name] += report.counts[name];
  process.send?.(report);
}

function describeKeys({ served, withoutMajority, blockedByParent }: typeof keyTotals): string {
  return `${served} keys served, ${withoutMajority} without a majority, ${blockedByParent} blocked by a parent`;
}

function printSummary(): void {
  console.log(`while servers were down: ${describeKeys(keyTotals)}`);
  const missed = listMissedMarks(reached);
  console.log(`reached ${reached.size} of ${markNames.length} marks: ${[...reached].sort().join(', ')}`);
  if (missed.length > 0) console.log(`not reached: ${missed.sort().join(', ')}`);
}

function lineOf({ seed, failure, counts, hash, marks }: Outcome, realMs: number): string {
  const { answered, open, refused, faults, shards, merged, rolledBack, compared, transactions, virtualMs } = counts;
  const speed = (virtualMs / realMs).toFixed(0);
  return (
    `seed ${seed} ${failure?.kind ?? 'ok'}: ${answered} answered, ${open} open, ${refused} refused, ` +
    `${faults} faults, ${shards} shards, ${merged} merged, ${rolledBack} rolled back, ${compared} comparisons, ` +
    `${describeKeys(counts)}, ${transactions} transactions, ${marks.size} marks, ` +
    `${(virtualMs / 1000).toFixed(0)} s at ${speed} x real time, trace ${hash.slice(0, 12)}`
  );
}

/** Distributes the seeds among child processes. With --first, one failure stops the others. */
async function runInChildren(): Promise<number> {
  const startMs = performance.now();
  const children: ChildProcess[] = [];
  const ends = Array.from({ length: jobs }, async (_, job) => {
    const share = ['--seeds', `${first + job}..${last === Infinity ? first + job : last}`, '--every', String(jobs)];
    const rest = values.minutes === undefined ? changeArguments : [...changeArguments, '--minutes', values.minutes];
    const switches = (['first', 'trace'] as const).filter((name) => values[name]).map((name) => `--${name}`);
    const child = startChild([...share, '--jobs', '1', ...rest, ...switches]);
    child.on('message', (report) => noteSeed(report as SeedReport));
    children.push(child);
    const code = await endOf(child);
    if (code !== 0 && values.first) for (const other of children) if (other.exitCode === null) other.kill();
    return code;
  });
  const worst = Math.max(...(await Promise.all(ends)));
  const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
  console.log(`${worst === 0 ? 'all seeds passed' : 'SOME SEEDS FAILED'} in ${seconds} s, commit ${commit()}`);
  return worst;
}

function startChild(args: readonly string[]): ChildProcess {
  const planted = values.mutant === undefined ? { args: [], env: process.env } : plant(values.mutant);
  const command = [
    ...v8Flags,
    ...process.execArgv,
    ...planted.args,
    fileURLToPath(import.meta.resolve('./main.js')),
    ...args,
  ];
  return spawn(process.execPath, command, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'], env: planted.env });
}

/** Resolves to the child's exit code, or to 0 if it was stopped deliberately. */
function endOf(child: ChildProcess): Promise<number> {
  return new Promise((resolve) =>
    child.on('exit', (code, signal) => resolve(signal === 'SIGTERM' ? 0 : (code ?? exitCodes.crash))),
  );
}

/** Returns whether the mutant was detected. */
async function huntMutant(mutant: SimMutant): Promise<boolean> {
  const { name, area, about } = mutant;
  const detection = await detectMutant(mutant, first);
  if (detection.isFound) console.log(`found ${name} (${area}: ${about}): ${detection.evidence.slice(0, 180)}`);
  else console.log(`MISSED ${name} (${area}: ${about})\n${detection.output}`);
  return detection.isFound;
}

async function huntMutants(): Promise<number> {
  const mutants = simMutants.filter(({ name }) => name === (values.mutant ?? name));
  const found = (await pLimit(jobs).map(mutants, huntMutant)).filter((isFound) => isFound).length;
  console.log(`${found} found, ${mutants.length - found} missed`);
  return found === mutants.length ? 0 : 1;
}

async function run(): Promise<number> {
  if (values.mutant !== undefined && findMutant(values.mutant) === undefined) {
    fail(`no mutant is named ${values.mutant}; there are ${simMutants.map((m) => m.name).join(', ')}`);
  }
  if (values.mutants) return huntMutants();
  // A mutant is injected at process startup, so it needs its own process.
  const planted = values.mutant === undefined || process.env['SKERRY_SIM_MUTANT'] === values.mutant;
  const hasFlags = v8Flags.every((flag) => process.execArgv.includes(flag));
  const code = await (planted && ((jobs === 1 && hasFlags) || values.seed !== undefined) ? runHere() : runInChildren());
  // A child has sent its reports to its parent.
  if (process.send === undefined) printSummary();
  return code;
}

process.on('unhandledRejection', (error) => {
  console.error('unhandled rejection', error);
  process.exit(exitCodes.crash);
});
process.exitCode = await run();
