import { Prng } from '../../src/base/prng.js';
import type { Decoder } from './decoder.js';
import { Mutator } from './mutator.js';

/** The limit for a single allocation by a decoder is a fixed allowance plus an amount per input byte. */
const allocatedBytesMax = 64 * 1024;
const allocatedPerByteMax = 64;

/** The input counts of one decoder. */
export interface Tally {
  inputs: number;
  refused: number;
}

/** Reports an input that a decoder neither accepted nor rejected cleanly. */
export class FuzzFailure extends Error {
  override readonly name = 'FuzzFailure';
  /** The name of the decoder. */
  readonly decoder: string;
  readonly input: Buffer;

  constructor(decoder: Decoder, input: Buffer, problem: string) {
    super(`${decoder.name}: ${problem}\ninput (hex): ${input.toString('hex')}`);
    this.decoder = decoder.name;
    this.input = input;
  }
}

/**
 * Feeds a decoder mutated copies of its samples. The same seed produces the same inputs. `begin` is called
 * with each input before it is decoded.
 * @throws FuzzFailure
 */
export function fuzz(decoder: Decoder, count: number, seed: number, begin?: (input: Buffer) => void): Tally {
  const prng = new Prng(seed);
  const mutator = new Mutator(prng);
  const tally: Tally = { inputs: 0, refused: 0 };
  const { samples, isMessage = false, seal } = decoder;
  for (; tally.inputs < count; tally.inputs++) {
    const [sample, other] = [mutator.pick(samples), mutator.pick(samples)];
    const input = isMessage && prng.chance(0.7) ? mutator.message(sample, other) : mutator.bytes(sample, other);
    if (prng.chance(0.9)) seal?.(input);
    begin?.(input);
    if (!isRead(decoder, input)) tally.refused++;
  }
  return tally;
}

/** Returns true if the decoder accepts the input, and false if it rejects it cleanly. @throws FuzzFailure */
export function isRead(decoder: Decoder, input: Buffer): boolean {
  try {
    watchAllocations(allocatedBytesMax + input.length * allocatedPerByteMax, () => decoder.decode(input));
    return true;
  } catch (error) {
    if (error instanceof Error && decoder.rejections.includes(error.name)) return false;
    throw new FuzzFailure(decoder, input, error instanceof Error ? (error.stack ?? error.message) : String(error));
  }
}

let bytesMax = Infinity;
for (const name of ['alloc', 'allocUnsafe', 'allocUnsafeSlow'] as const) {
  const allocate = Buffer[name].bind(Buffer);
  Buffer[name] = (size: number, ...rest: []): Buffer<ArrayBuffer> => {
    if (size > bytesMax) throw new TooLarge(`allocates ${size} bytes`);
    return allocate(size, ...rest);
  };
}

/** Thrown for an oversized allocation. No decoder lists it as an expected error. */
class TooLarge extends Error {
  override readonly name = 'TooLarge';
}

/** Limits the size of Buffer allocations during `run`, which exposes unvalidated length fields. */
function watchAllocations(max: number, run: () => unknown): void {
  bytesMax = max;
  try {
    run();
  } finally {
    bytesMax = Infinity;
  }
}
