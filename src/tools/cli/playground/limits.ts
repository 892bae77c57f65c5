/** The limits and default ports of the playground. */

/** The placement port, if it is free. The README uses it. */
export const placementPort = 4_000;

/** The Redis port of the first store with `--redis`, if it is free. */
export const redisPort = 6_379;

/** The maximum number of stores in a playground. */
export const playgroundStoresMax = 32;

/** The sample data starts in this many shards, so that each of three stores leads some of them. */
export const sampleShards = 5;

/** A table has at most this many shards, so that it fits on a screen. */
export const shardsShownMax = 12;

/** The interval at which the playground asks placement for the leaders after the tour. */
export const leaderPollMs = 500;

/** A shard without a majority never elects a leader, so the playground stops waiting after this time. */
export const electionWaitMsMax = 20_000;

/** Placement may be changing a shard that the tour has chosen. The tour then pauses and chooses again. */
export const changeAttemptsMax = 300;
export const changeRetryMs = 100;

/** The tour reports a problem of the cluster if it has lasted for this many of those pauses. */
export const healthAttemptsMax = 20;
