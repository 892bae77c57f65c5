/** How often a store compares its clocks and recomputes the cluster time, in milliseconds. */
export const clockCheckMs = 100;
/**
 * How fast a clock is adjusted, as a share of the elapsed time. A lock holder stops trusting its lock with a
 * quarter of the TTL left, so time may run this much too fast without two holders overlapping.
 */
export const slewRate = 0.05;
/**
 * The largest difference to the wall clock that a store closes by slewing, in milliseconds. That takes 20
 * minutes. A larger one must be confirmed by the other stores or by an operator.
 */
export const slewDistanceMsMax = 60_000;
/** A change of the wall clock against the monotonic clock above this many milliseconds counts as a jump. */
export const clockJumpMsMin = 100;
/** Clocks that differ by at most this many milliseconds agree. */
export const clockAgreementMs = 500;
/** A clock sample whose round trip took longer than this many milliseconds is ignored. */
export const sampleRoundTripMsMax = 500;
/**
 * A sample is not echoed after this many milliseconds, because the drift of the clocks would distort the
 * result.
 */
export const echoAgeMsMax = 5_000;
/** A jump, or the lead of a shard, is reported as a problem above this many milliseconds. */
export const clockProblemMs = 2_000;
/** How long a starting store waits for a majority of all stores to confirm the time, in milliseconds. */
export const clockQuorumWaitMs = 5_000;
/**
 * After that wait, a store assumes that at most this many clocks are wrong. Three stores that agree are then
 * enough, however many dead stores have not been removed from the cluster.
 */
export const wrongClocksAssumedMax = 2;
/** How often a store looks at the time and the revision of all its replicas, in milliseconds. */
export const shardClockScanMs = 1_000;
/**
 * How far a revision in a request may be above the highest one in the cluster when that one is in the future,
 * in milliseconds. It covers a transaction's deadline and the delay of the scan.
 */
export const revisionSlackMs = 30_000;
/**
 * How long a store waits after accepting its wall clock, until the other stores have seen it, in
 * milliseconds.
 */
export const clockSettleMs = 2_000;
/** How long a time repair waits for the transactions of a shard to finish, in milliseconds. */
export const repairLockWaitMs = 15_000;
/** The pause between two attempts to repair a shard, or to read its rows, in milliseconds. */
export const repairRetryMs = 100;
/** Shards that a store repairs at a time, as a leader and as a replica. */
export const repairsAtOnceMax = 4;
/**
 * Bytes of entries whose expiry one repair moves back. They are rewritten in one batch. Further entries keep
 * their expiry, and so live longer by the shard's lead. All replicas must use the same value.
 */
export const repairRewriteBytesMax = 64 * 1024 * 1024;
