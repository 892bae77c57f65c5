import { Prng } from '../../src/base/prng.js';
import { takeSeed } from '../../src/testing/seeds.js';

/** Returns a generator that follows the seed which the test runner prints with a failure. */
export const createRandom = (): Prng => new Prng(takeSeed());
