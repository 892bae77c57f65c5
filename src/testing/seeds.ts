import { randomInt } from 'node:crypto';
import { validatePositiveInteger } from '../client/core/arguments.js';
import { seedMax } from './limits.js';

/** The value of SKERRY_TEST_SEED, and the number of seeds that were taken since it got that value. */
let sequence = { first: 0, taken: 0 };

/**
 * Returns a random seed or, if SKERRY_TEST_SEED is set, the next of the consecutive seeds that begin there.
 * Two clusters with the same seed would have the same cluster id.
 * @throws SkerryError INVALID_ARGUMENT
 */
export function takeSeed(): number {
  const text = process.env['SKERRY_TEST_SEED'] ?? '';
  if (text === '') return randomInt(1, seedMax + 1);
  const first = Number(text);
  validatePositiveInteger(first, 'SKERRY_TEST_SEED', seedMax);
  if (first !== sequence.first) sequence = { first, taken: 0 };
  return ((first - 1 + sequence.taken++) % seedMax) + 1;
}
