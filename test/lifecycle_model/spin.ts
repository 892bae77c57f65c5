import { execFile, spawnSync } from 'node:child_process';
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Test } from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { testDirectory } from '../support/test_directory.js';

export const modelDirectory: string = join(packageRoot, 'test', 'lifecycle_model');

export interface ModelCase {
  /** The number of splits, membership changes and merge attempts. */
  readonly operations: number;
  /** The default is lifecycle.pml. */
  readonly file?: 'parent_majority.pml';
  /** Names from switches.pml. */
  readonly switches: readonly string[];
  /** The violation that Spin must find. Without one, the properties must hold in every state. */
  readonly violation?: string;
}

interface SearchResult {
  readonly violation: string | undefined;
  /** The steps that lead to the violation, or the size of a search that found none. */
  readonly details: string;
}

/** A search that reaches one of these limits is incomplete, and fails its test. */
const memoryMebibytesMax = 4_096;
const depthMax = 100_000;

const missingProgram = ['spin', 'gcc'].find((program) => spawnSync(program, ['-V']).error !== undefined);

export function testModel(t: Test, name: string, modelCase: ModelCase): void {
  const skip = missingProgram !== undefined && `THE MODEL IS NOT CHECKED: ${missingProgram} is not installed`;
  void t.test(name, { skip }, async (t) => {
    const { violation, details } = await search(testDirectory(t), modelCase);
    t.comment(details);
    t.equal(violation, modelCase.violation, 'the search has the expected result', { details });
  });
}

function chooseCompilerFlags({ operations }: ModelCase): string[] {
  // Partial order reduction does not support the `provided` clauses of the processes.
  const flags = ['-w', '-DSAFETY', '-DNOREDUCE', `-DMEMLIM=${memoryMebibytesMax}`];
  // Optimizing takes longer than a small search.
  if (operations >= 3) flags.push('-O1');
  // Hash compaction stores a hash of each state, so that the largest searches fit into memory.
  if (operations >= 4) flags.push('-DHC4');
  return flags;
}

async function search(directory: string, modelCase: ModelCase): Promise<SearchResult> {
  const run = async (program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { cwd: directory })).stdout;
  const definitions = [`OPS=${modelCase.operations}`, ...modelCase.switches].map((name) => `-D${name}`);
  const { file = 'lifecycle.pml' } = modelCase;
  cpSync(modelDirectory, directory, { recursive: true });
  await run('spin', ...definitions, '-o2', '-a', file);
  await run('gcc', ...chooseCompilerFlags(modelCase), '-o', 'pan', 'pan.c');
  // -E permits a run to end in any state, and -n omits the list of unreached statements.
  const report = await run('./pan', '-E', '-n', `-m${depthMax}`);
  if (existsSync(join(directory, `${file}.trail`))) return parseTrail(await run('./pan', '-S'));
  const size = /\d\S* states, stored/.exec(report)?.[0];
  if (size === undefined || !report.includes('errors: 0') || /not completed|too small/.test(report))
    throw new Error(`the search is incomplete:\n${report}`);
  return { violation: undefined, details: size };
}

function parseTrail(trail: string): SearchResult {
  const match = /VIOLATION: (.*)/.exec(trail);
  if (match === null) throw new Error(`the model itself has an error:\n${trail}`);
  return { violation: match[1], details: trail.slice(0, match.index) };
}
