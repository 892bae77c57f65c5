/** The limits and default ports of the playground. */

/** The placement port, if it is free. The README uses it. */
export const placementPort = 4_000;

/** The Redis port of the first store with `--redis`, if it is free. */
export const redisPort = 6_379;

/** The maximum number of stores in a playground. */
export const playgroundStoresMax = 32;
