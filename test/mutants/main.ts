import { writeSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { errorMessage } from '../../src/base/thrown.js';
import type { Mutant } from './mutant.js';
import { mutants } from './table.js';
import { coreTests, Workspace } from './workspace.js';

/*
 * `npm run mutants [-- OPTIONS]` runs the mutation tests. It injects one fault at a time into the Raft
 * core and runs the tests, starting with those expected to detect it. It prints one line per mutant and then
 * `N killed, N survived`. The exit code is:
 *
 * - 0 if every mutant was killed or is documented as equivalent;
 * - 1 if any other mutant survived;
 * - 2 for a usage error, a mutant that no longer matches the sources, or tests that fail without a mutant.
 */

const usage = `usage: mutants [--only NAME]... [--jobs N]
  --only NAME   run only this mutant
  --jobs N      the number of mutants that run concurrently (default 2)`;

type MutantResult =
  | { readonly kind: 'killed'; readonly by: string }
  | { readonly kind: 'survived' }
  | { readonly kind: 'error'; readonly problem: string };

function print(line: string): void {
  writeSync(1, `${line}\n`);
}

/** Runs the tasks concurrently, one at a time per workspace. */
async function onEach<T>(
  workspaces: readonly Workspace[],
  tasks: readonly T[],
  work: (workspace: Workspace, task: T) => Promise<void>,
): Promise<void> {
  const queue = [...tasks];
  const worker = async (workspace: Workspace): Promise<void> => {
    for (let task = queue.shift(); task !== undefined; task = queue.shift()) await work(workspace, task);
  };
  await Promise.all(workspaces.map(worker));
}

async function runMutant(workspace: Workspace, mutant: Mutant): Promise<MutantResult> {
  let undo;
  try {
    undo = workspace.apply(mutant.edits);
  } catch (e) {
    return { kind: 'error', problem: e instanceof Error ? e.message : String(e) };
  }
  try {
    const others = coreTests().filter((test) => !mutant.killedBy.includes(test));
    for (const tests of [mutant.killedBy, others]) {
      const outcome = await workspace.runTests(tests);
      if (outcome.kind === 'broken') return { kind: 'error', problem: `it does not load:\n${outcome.output}` };
      if (outcome.kind === 'ranAway') return { kind: 'killed', by: `TIME-OUT OR MEMORY of ${tests.join(', ')}` };
      const where = tests === others ? ', a test elsewhere' : '';
      if (outcome.kind === 'failed') return { kind: 'killed', by: `"${outcome.title}"${where}` };
    }
    return { kind: 'survived' };
  } finally {
    undo();
  }
}

/** Returns true if the tests pass on the unmodified sources. */
async function checkUnmutated(workspaces: readonly Workspace[], chosen: readonly Mutant[]): Promise<boolean> {
  const failures: string[] = [];
  const hostTests = new Set(chosen.flatMap((m) => m.killedBy).filter((test) => !coreTests().includes(test)));
  const runs = [coreTests(), [...hostTests]].filter((tests) => tests.length > 0);
  await onEach(workspaces, runs, async (workspace, tests) => {
    const outcome = await workspace.runTests(tests);
    if (outcome.kind === 'passed') return;
    failures.push(
      `without any mutant: ${outcome.kind} ${outcome.kind === 'failed' ? outcome.title : tests.join(', ')}`,
    );
    if (outcome.kind === 'broken') failures.push(outcome.output);
  });
  for (const failure of failures) print(failure);
  if (failures.length === 0) print(`${String(runs.flat().length)} test files pass on the unmutated sources`);
  return failures.length === 0;
}

function report(mutant: Mutant, result: MutantResult): void {
  switch (result.kind) {
    case 'killed':
      print(`killed    ${mutant.name} [${mutant.breaks}] by ${result.by}`);
      break;
    case 'survived':
      print(`SURVIVED  ${mutant.name} [${mutant.breaks}]`);
      if (mutant.equivalent !== undefined) print(`          equivalent: ${mutant.equivalent}`);
      break;
    case 'error':
      print(`ERROR     ${mutant.name}: ${result.problem}`);
      break;
  }
}

async function runMutants(workspaces: readonly Workspace[], chosen: readonly Mutant[]): Promise<number> {
  if (!(await checkUnmutated(workspaces, chosen))) return 2;
  const counts = { killed: 0, survived: 0, error: 0 };
  let unexplained = 0;
  await onEach(workspaces, chosen, async (workspace, mutant) => {
    const result = await runMutant(workspace, mutant);
    counts[result.kind]++;
    if (result.kind === 'survived' && mutant.equivalent === undefined) unexplained++;
    report(mutant, result);
  });
  if (counts.error > 0) print(`${String(counts.error)} mutants could not be made: the table does not fit the sources`);
  print(`${String(counts.killed)} killed, ${String(counts.survived)} survived`);
  return counts.error > 0 ? 2 : unexplained > 0 ? 1 : 0;
}

function abandon(workspaces: readonly Workspace[]): void {
  for (const workspace of workspaces) workspace.remove();
  process.exit(130);
}

/** @throws Error if an argument is invalid */
function parseOptions(args: string[]): { chosen: readonly Mutant[]; jobs: number } {
  const options = {
    only: { type: 'string', multiple: true },
    jobs: { type: 'string', default: '2' },
  } as const;
  const { only, jobs } = parseArgs({ args, options }).values;
  const unknown = only?.find((name) => !mutants.some((m) => m.name === name));
  if (unknown !== undefined) throw new Error(`no mutant is called ${unknown}`);
  if (!/^[1-9]\d*$/.test(jobs)) throw new Error('--jobs must be a positive integer');
  return { chosen: mutants.filter((m) => only?.includes(m.name) ?? true), jobs: Number(jobs) };
}

async function main(args: string[]): Promise<number> {
  let chosen, jobs;
  try {
    ({ chosen, jobs } = parseOptions(args));
  } catch (error) {
    print(`${errorMessage(error)}\n${usage}`);
    return 2;
  }
  const first = Workspace.fresh();
  const workspaces = [first];
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => abandon(workspaces));
  try {
    while (workspaces.length < Math.min(jobs, chosen.length)) workspaces.push(first.copy());
    return await runMutants(workspaces, chosen);
  } finally {
    for (const workspace of workspaces) workspace.remove();
  }
}

process.exitCode = await main(process.argv.slice(2));
