import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Decoder } from './decoder.js';
import { fuzz, FuzzFailure, isRead, type Tally } from './fuzzer.js';

/** The number of inputs per decoder in one round. Slow decoders get fewer. */
const roundInputs = 1_000;
const slowRoundInputs = 10;
/** The allowed memory growth between the first measurement and the end of the run, in bytes. */
const grownBytesMax = 8 * 1024 * 1024;

export interface Limits {
  /** The total number of inputs for all decoders. */
  readonly inputs: number;
  readonly milliseconds: number;
  readonly seed: number;
}

export interface Report {
  readonly tallies: ReadonlyMap<string, Tally>;
  readonly inputs: number;
  /** The memory in use after garbage collection, at a tenth of the run. `lastBytes` is the same at the end. */
  readonly firstBytes: number;
  readonly lastBytes: number;
}

/** Fuzzes the decoders round-robin until a limit is reached. @throws FuzzFailure */
export function fuzzAll(decoders: readonly Decoder[], limits: Limits, begin?: (input: Buffer) => void): Report {
  const tallies = new Map(decoders.map(({ name }): [string, Tally] => [name, { inputs: 0, refused: 0 }]));
  const endMs = performance.now() + limits.milliseconds;
  // Errors are much cheaper to create without stack traces.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  let [inputs, firstBytes, seed] = [0, 0, limits.seed];
  try {
    while (inputs < limits.inputs && performance.now() < endMs) {
      for (const decoder of decoders) {
        const count = Math.min(decoder.isSlow === true ? slowRoundInputs : roundInputs, limits.inputs - inputs);
        const { refused } = fuzz(decoder, count, seed++, begin);
        const tally = tallies.get(decoder.name) ?? { inputs: 0, refused: 0 };
        tally.inputs += count;
        tally.refused += refused;
        inputs += count;
      }
      const isWarm = inputs * 10 >= limits.inputs || endMs - performance.now() < limits.milliseconds * 0.9;
      if (firstBytes === 0 && isWarm) firstBytes = bytesInUse();
    }
  } catch (error) {
    Error.stackTraceLimit = stackTraceLimit;
    // Repeat the failing input to get a stack trace.
    const decoder = decoders.find(({ name }) => error instanceof FuzzFailure && error.decoder === name);
    if (error instanceof FuzzFailure && decoder !== undefined) isRead(decoder, error.input);
    throw error;
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
  return { tallies, inputs, firstBytes, lastBytes: bytesInUse() };
}

/** Returns whether memory grew enough to suggest that a decoder retains its inputs. */
export function hasGrown({ firstBytes, lastBytes }: Report): boolean {
  return lastBytes - firstBytes > grownBytesMax;
}

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

/** Native objects, such as V8's deserializers, release their inputs only for a later collection. */
function bytesInUse(): number {
  for (let least = Infinity; ;) {
    collect();
    const { heapUsed, external } = process.memoryUsage();
    if (heapUsed + external >= least) return least;
    least = heapUsed + external;
  }
}
