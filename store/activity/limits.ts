/** Limits of the store's measurements. */

/** The default of the `slow_request_ms` setting. */
export const slowRequestMsDefault = 100;
/**
 * Maximum slow requests recorded per interval and per dominant phase, so that a flood with one cause does not
 * hide other causes.
 */
export const slowRequestsPerPhaseMax = 3;
/** The slow requests that a store keeps for the next placement leader. Each has a key of up to 4 KiB. */
export const slowRequestsKeptMax = 128;
/** The server log gets at most one slow request in this many milliseconds. */
export const slowRequestLogMs = 5_000;

/** The keys that are sampled per interval at a steady load. After this many, the sampling rate halves. */
export const keySamplesPerInterval = 1_024;
/** The intervals whose sampled keys are kept, to find the key at which a busy shard is split. */
export const sampledIntervalsKept = 2;
/** A key that was sampled less often in an interval is indistinguishable from evenly spread load. */
export const keySamplesMin = 3;
/** Above this many keys in an interval, the lock waits and conflicts of further keys are not attributed. */
export const contendedKeysMax = 4_096;
/** The shards and the keys that are reported for each ranking. */
export const hottestReportedMax = 20;
/** The keyspaces whose counts are reported. A store with more active ones reports the busiest. */
export const keyspacesReportedMax = 1_024;
/** A report this soon after the last measurement has no new one, because a short sample would be noisy. */
export const activityIntervalMsMin = 500;

/** Range deletes that wait for placement to write them to the audit log. Older ones go to the server log. */
export const unauditedDeletesMax = 4_096;

/** The stores whose round trips are reported. */
export const peersReportedMax = 64;
/**
 * A round trip is late if it exceeds the shortest one by this many milliseconds. It is above normal jitter,
 * and well below TCP's minimum retransmission timeout of 200 ms.
 */
export const lateRoundTripMs = 50;
/** A larger engine read counts with its time per this many bytes, because its size explains its duration. */
export const timedReadBytesMax = 256 * 1024;
