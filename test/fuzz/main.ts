import { parseArgs } from 'node:util';
import { Worker } from 'node:worker_threads';
import { hasGrown, type Report } from './rounds.js';
import { type Outcome, presentHeadBytes, type Work } from './work.js';

/**
 * `npm run fuzz -- [--inputs N] [--minutes M] [--only NAME] [--seed S] [--hang-after SECONDS]` feeds every
 * decoder mutated copies of valid inputs. A decoder must accept an input or reject it with one of its
 * expected errors, without hanging or allocating memory out of proportion to the input.
 *
 * --only selects the decoders whose name contains NAME. --hang-after is the time after which an input counts
 * as a hang. The exit code is 0 if no bug was found, 1 if one was found, and 2 for a usage error.
 */
const usage = 'usage: npm run fuzz -- [--inputs N] [--minutes M] [--only NAME] [--seed S] [--hang-after SECONDS]';
const options = {
  inputs: { type: 'string' },
  minutes: { type: 'string' },
  only: { type: 'string', default: '' },
  seed: { type: 'string', default: '1' },
  'hang-after': { type: 'string', default: '30' },
} as const;
const inputsDefault = 1_000_000;
const presentBytesMax = 64 * 1024;

function fail(problem: string): never {
  console.error(`${problem}\n${usage}`);
  process.exit(2);
}

function parse(): ReturnType<typeof parseArgs<{ options: typeof options }>>['values'] {
  try {
    return parseArgs({ options }).values;
  } catch (error) {
    return fail((error as Error).message);
  }
}

function numberOf(text: string | undefined, name: string): number {
  const number = Number(text ?? Infinity);
  return number > 0 ? number : fail(`--${name} must be a positive number`);
}

const values = parse();
const inputs = values.minutes === undefined ? (values.inputs ?? String(inputsDefault)) : values.inputs;
const present = new SharedArrayBuffer(presentBytesMax);
const workerData: Work = {
  inputs: numberOf(inputs, 'inputs'),
  milliseconds: numberOf(values.minutes, 'minutes') * 60_000,
  seed: numberOf(values.seed, 'seed'),
  only: values.only,
  present,
};

const startMs = performance.now();
const worker = new Worker(new URL('./worker.js', import.meta.url), { workerData });
watchForHangs(numberOf(values['hang-after'], 'hang-after'));
worker.on('message', (outcome: Outcome) => {
  if ('finding' in outcome) found(outcome.finding);
  print(outcome.report);
  if (hasGrown(outcome.report)) found('memory has grown: a decoder retains its input');
  process.exit(0);
});
worker.on('error', (error) => {
  throw error;
});

function found(finding: string): never {
  console.error(`FOUND ${finding}\nto reproduce: npm run fuzz -- --seed ${values.seed} --only "${values.only}"`);
  process.exit(1);
}

/** Detects hangs from the main thread, because a stuck worker cannot report them. */
function watchForHangs(timeoutSeconds: number): void {
  const head = new Int32Array(present, 0, 2);
  let [seen, stalledSeconds] = [0, 0];
  setInterval(() => {
    const count = Atomics.load(head, 0);
    stalledSeconds = count === seen && count > 0 ? stalledSeconds + 1 : 0;
    seen = count;
    if (stalledSeconds < timeoutSeconds) return;
    const input = Buffer.from(new Uint8Array(present, presentHeadBytes, Math.min(head[1] ?? 0, presentBytesMax)));
    found(`a decoder hangs\ninput (hex): ${input.toString('hex')}`);
  }, 1_000);
}

function print({ tallies, inputs: count, firstBytes, lastBytes }: Report): void {
  for (const [name, tally] of tallies) {
    const refused = Math.round((tally.refused / Math.max(1, tally.inputs)) * 100);
    console.log(`${name.padEnd(30)} ${tally.inputs.toLocaleString('en').padStart(12)} inputs, ${refused}% rejected`);
  }
  const seconds = (performance.now() - startMs) / 1_000;
  const mebibytes = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`;
  console.log(
    `${tallies.size} decoders read ${count.toLocaleString('en')} inputs in ${seconds.toFixed(0)} s; ` +
      `in memory: ${mebibytes(firstBytes)} after a tenth, ${mebibytes(lastBytes)} at the end`,
  );
}
