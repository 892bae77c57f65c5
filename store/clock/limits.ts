/** How often a store compares its clocks and recomputes the cluster time, in milliseconds. */
export const clockCheckMs = 100;
/**
 * The rate at which a clock is slewed, as a fraction of the elapsed time. A lock holder stops trusting its
 * lock when a quarter of the TTL is left, so time can run this much faster without two holders overlapping.
 */
export const slewRate = 0.05;
/**
 * The largest offset from the wall clock that a store corrects by slewing, in milliseconds. Slewing this far
 * takes 20 minutes. A larger offset must be confirmed by the other stores or by an administrator.
 */
export const slewDistanceMsMax = 60_000;
/** A change of the wall clock against the monotonic clock above this many milliseconds counts as a jump. */
export const clockJumpMsMin = 100;
/** Two clocks agree if they differ by at most this many milliseconds. */
export const clockAgreementMs = 500;
/** A clock sample whose round trip took longer than this many milliseconds is ignored. */
export const sampleRoundTripMsMax: number = clockAgreementMs;
/**
 * A store does not echo a clock sample that is older than this many milliseconds, because clock drift would
 * distort the measurement.
 */
export const echoAgeMsMax = 5_000;
/** A clock jump, or a shard whose time is ahead, is reported if the offset exceeds this many milliseconds. */
export const clockProblemMs = 2_000;
/** How long a starting store waits for a majority of all stores to confirm the time, in milliseconds. */
export const clockQuorumWaitMs = 5_000;
/**
 * The number of wrong clocks that a store tolerates after clockQuorumWaitMs. Three stores that agree are then
 * enough, even if the cluster still lists many dead stores.
 */
export const wrongClocksAssumedMax = 2;
/** How often a store checks the time and the revision of each of its replicas, in milliseconds. */
export const shardClockScanMs = 1_000;
/**
 * If the highest revision in the cluster is in the future, a revision in a request may exceed it by this many
 * milliseconds. The margin covers a transaction's commit deadline and the delay of the periodic check.
 */
export const revisionSlackMs = 30_000;
/**
 * How long a store waits after accepting its wall clock, so that the other stores can sample the new time, in
 * milliseconds.
 */
export const clockSettleMs = 2_000;
/** How long a time repair waits for the transactions of a shard to finish, in milliseconds. */
export const repairLockWaitMs = 15_000;
/** The pause between two attempts to repair a shard, or to read its rows, in milliseconds. */
export const repairRetryMs = 100;
/** The number of shards that a store repairs concurrently. It applies both as a leader and as a replica. */
export const concurrentRepairsMax = 4;
/**
 * The total size of the entries whose expiry one repair adjusts, in bytes. They are rewritten in one batch.
 * Further entries keep their expiry, so they live longer by as much as the shard's time was ahead. All
 * replicas must use the same value.
 */
export const repairRewriteBytesMax = 64 * 1024 * 1024;
/**
 * How long a store without peers tries to extend its locks before it logs the delay, in milliseconds. It
 * exceeds an election, and the time for which a transaction can hold a key.
 */
export const lockExtensionWarningMs = 8_000;
/** The locks that one write extends. */
export const extendedLocksPerWriteMax = 32;
