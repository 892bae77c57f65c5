import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { toArguments } from '../run_arguments.js';
import { v8Flags } from '../v8_flags.js';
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

/** Plants the mutant and runs what must detect it. */
export function detectMutant({ name, foundBy }: SimMutant, firstSeed = 1): Promise<Detection> {
  if ('test' in foundBy) {
    const file = fileURLToPath(new URL(`../../${foundBy.test}.test.js`, import.meta.url));
    const { seeds } = foundBy;
    const search = seeds === undefined ? {} : { SEED: String(firstSeed), SEED_COUNT: String(seeds), TAP_BAIL: '1' };
    return detect(name, [file], failedAssertion, search);
  }
  if ('scenario' in foundBy) {
    const run = toArguments({ focus: 'calm', steps: 1, ...foundBy });
    return detectInSimulator(name, shortRunFlags, ['--seed', String(firstSeed), ...run]);
  }
  const seeds = `${firstSeed}..${firstSeed + foundBy.attempts - 1}`;
  return detectInSimulator(name, v8Flags, ['--seeds', seeds, '--jobs', '1', '--first', ...toArguments(foundBy)]);
}

/** A checker that gave up has detected nothing, so `unknown` does not count. */
function detectInSimulator(name: string, flags: readonly string[], args: readonly string[]): Promise<Detection> {
  return detect(name, [...flags, main, ...args], /^seed \d+ at commit \S+: (crash|safety|liveness)\n.*/m);
}

function detect(
  name: string,
  command: readonly string[],
  failure: RegExp,
  variables: NodeJS.ProcessEnv = {},
): Promise<Detection> {
  const { args, env } = plant(name);
  // The test that detects a mutant may belong to the further rounds.
  const child = spawn(process.execPath, [...args, ...command], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...env, ...variables, ALL_ROUNDS: '1', TAP_TIMEOUT: String(testSecondsMax) },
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
