import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { toArguments } from '../run_arguments.js';
import type { Run } from '../simulation.js';
import type { SimMutant } from './mutant.js';

/** Optimizing the code costs more than it saves in a run of a few seconds. */
const shortRunFlags = ['--no-opt'];
/** The default of tap, 30 s, is too short for the further rounds. */
const testSecondsMax = 900;
export const failedAssertion = /^ *not ok \d+ - .*/m;
const main = fileURLToPath(new URL('../main.js', import.meta.url));

/** `evidence` is the failure that the mutant caused, and `output` everything that the process printed. */
export type Detection =
  { readonly isFound: true; readonly evidence: string } | { readonly isFound: false; readonly output: string };

/** The Node.js arguments and the environment of a process in which a mutant is planted. */
export function plant(name: string): { args: string[]; env: NodeJS.ProcessEnv } {
  const args = ['--import', new URL('./plant_mutant.js', import.meta.url).href];
  return { args, env: { ...process.env, SKERRY_SIM_MUTANT: name } };
}

/** Plants the mutant and runs what is recorded to detect it. */
export function detectAsRecorded({ name, foundBy }: SimMutant): Promise<Detection> {
  if ('test' in foundBy) {
    const file = fileURLToPath(new URL(`../../${foundBy.test}.test.js`, import.meta.url));
    return detect(name, [file], failedAssertion);
  }
  return detectInSimulator(name, shortRunFlags, ['--seed', String(foundBy.seed), ...toArguments(foundBy)]);
}

/** Plants the mutant and runs other seeds with the recorded options, until one detects it. */
export function searchSeeds(name: string, run: Run, seeds: string): Promise<Detection> {
  const args = ['--seeds', seeds, '--jobs', '1', '--first', ...toArguments(run)];
  return detectInSimulator(name, [], args);
}

/** A checker that gave up has detected nothing, so `unknown` does not count. */
function detectInSimulator(name: string, flags: readonly string[], args: readonly string[]): Promise<Detection> {
  return detect(name, [...flags, main, ...args], /^seed \d+ at commit \S+: (crash|safety|liveness)\n.*/m);
}

function detect(name: string, command: readonly string[], failure: RegExp): Promise<Detection> {
  const { args, env } = plant(name);
  // The test that detects a mutant may belong to the further rounds.
  const child = spawn(process.execPath, [...args, ...command], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...env, ALL_ROUNDS: '1', TAP_TIMEOUT: String(testSecondsMax) },
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('close', () => resolve(readDetection(output, failure)));
  });
}

/** A test that runs out of time has detected nothing, because it does so on a busy machine too. */
export function readDetection(output: string, failure: RegExp): Detection {
  const evidence = failure
    .exec(output)?.[0]
    .replace(/ at commit \S+:/, ':')
    .replace('\n', ': ')
    .trim();
  if (evidence === undefined || evidence.endsWith(' - timeout!')) return { isFound: false, output };
  return { isFound: true, evidence };
}
