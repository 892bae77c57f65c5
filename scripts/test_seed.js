// Gives a test file the seed that the runner prints with its failures.

/** startCluster() and test/support/random.ts take their seeds from the variable. */
export async function useSeed(seed) {
  process.env.SKERRY_TEST_SEED = seed;
  // The servers that tests start also load this file, and do not need the package.
  const { configureGlobal } = await import('fast-check');
  configureGlobal({ seed: Number(seed) });
}
