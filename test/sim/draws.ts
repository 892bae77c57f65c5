import { createHash } from 'node:crypto';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';

/** Returns a random source that depends only on the seed and a name, so a new choice changes no other. */
export function createSource(seed: number, name: string): Prng {
  return new Prng(createHash('sha256').update(`${seed}/${name}`).digest().readUInt32BE());
}

export function pick<T>(prng: Prng, choices: readonly T[]): T {
  return must(choices[prng.int(0, choices.length - 1)], 'a choice');
}

/** Draws an integer such that every order of magnitude is equally likely. */
export function drawMagnitude(prng: Prng, least: number, most: number): number {
  return Math.round(least * Math.exp(Math.log(most / least) * prng.random()));
}
