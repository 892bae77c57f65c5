import type { Test } from 'tap';

/** A part of the scenario that puts load on the cluster or follows it, and checks one guarantee. */
export interface Checker {
  /** Makes progress, and asserts that the guarantee has held so far. It runs after every phase. */
  check(t: Test): Promise<void>;
}
