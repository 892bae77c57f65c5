/**
 * The flags of a process that runs many seeds. Every core runs one, so parallel garbage collection only adds
 * overhead, and a larger heap is collected less often.
 */
export const v8Flags: readonly string[] = [
  '--single-threaded-gc',
  '--min-semi-space-size=16',
  '--initial-old-space-size=512',
  '--no-flush-bytecode',
];
