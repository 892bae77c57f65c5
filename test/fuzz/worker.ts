import { parentPort, workerData } from 'node:worker_threads';
import { must } from '../../src/base/assert.js';
import { allDecoders } from './decoders.js';
import { FuzzFailure } from './fuzzer.js';
import { fuzzAll } from './rounds.js';
import { type Outcome, presentHeadBytes, type Work } from './work.js';

const { only, present, ...limits } = workerData as Work;
const head = new Int32Array(present, 0, 2);
const bytes = new Uint8Array(present, presentHeadBytes);

function begin(input: Buffer): void {
  head[1] = input.length;
  bytes.set(input.subarray(0, bytes.length));
  Atomics.add(head, 0, 1);
}

function work(): Outcome {
  try {
    const chosen = allDecoders.filter(({ name }) => name.includes(only));
    return { report: fuzzAll(chosen, limits, begin) };
  } catch (error) {
    if (error instanceof FuzzFailure) return { finding: error.message };
    throw error;
  }
}

must(parentPort, 'the parent thread').postMessage(work());
