import type { Limits, Report } from './rounds.js';

/** The parameters that main.ts passes to its worker. */
export interface Work extends Limits {
  readonly only: string;
  /** Shared memory in which the worker records the input count, and the current input's length and bytes. */
  readonly present: SharedArrayBuffer;
}

export type Outcome = { readonly report: Report } | { readonly finding: string };

/** The size of the header that precedes the input in `present`. */
export const presentHeadBytes = 8;
