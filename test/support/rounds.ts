import type { Test } from 'tap';

/*
 * `npm test` runs only the first rounds of the heaviest quick files. ALL_ROUNDS=1 adds the further rounds.
 * The runner sets it for `--all`, for `--job`, and for files that are selected by a word, and so does `.ci/run`.
 */
export const hasAllRounds = process.env['ALL_ROUNDS'] === '1';

/** Returns how many of `all` seeds or repetitions to run. */
export const rounds = (all: number): number => (hasAllRounds ? all : Math.ceil(all / 5));

/** Returns the variants of a test to run. The first round has the first variant. */
export const variants = <T>(all: readonly T[]): readonly T[] => (hasAllRounds ? all : all.slice(0, 1));

/** Adds a test that belongs to the further rounds, because it needs over a second of CPU time. */
export function furtherTest(t: Test, name: string, body: (t: Test) => unknown): void {
  if (hasAllRounds) void t.test(name, body);
  // The runner counts these comments (scripts/test_usage.js).
  else t.comment('left out:', name);
}
