/** Limits of the benchmarks. */

/** The timeout for all replicas of an idle cluster to hibernate, in milliseconds. */
export const hibernationMsMax = 300_000;
/** The timeout for a shard to become writable after a fault, in milliseconds. */
export const writableMsMax = 120_000;
/** How long a killed store stays down during a load, in milliseconds. */
export const storeDownMs = 5_000;
/** The maximum number of operations in flight per client in an open loop. Others are counted as skipped. */
export const openLoopOutstandingMax = 65_536;
/** The interval at which an open loop starts the operations that are due, in milliseconds. */
export const openLoopPaceMs = 5;
/**
 * Placement counts as idle when no operator has run for this many milliseconds. This exceeds a shard's
 * cooldown after a transfer.
 */
export const placementIdleMs = 20_000;
/** The interval at which the locations of replicas and leaders are read meanwhile, in milliseconds. */
export const placementPollMs = 500;
/** The timeout for rebalancing to finish after a store is added or drained, in milliseconds. */
export const rebalanceMsMax = 3_600_000;
/** The backoff before retrying a write that was rejected without a retry delay, in milliseconds. */
export const retryMs = 100;
/** The time allowed for a signal to be handled, in milliseconds. */
export const signalMs = 100;
/** The warm-up before each run, in seconds. A target is idle while the other targets are measured. */
export const settleSeconds = 0.3;
/**
 * Systems are warmed up in turns of this many seconds. A process that then waited for a whole warm-up of
 * another would have given up compiled code and memory, and would be slower in the first rounds.
 */
export const warmupTurnSeconds = 2;
/** The turn of a warm-up that observes V8, in seconds. A shorter one could fall between two compilations. */
export const compilerTurnSeconds = 10;
/**
 * V8 counts as finished when all processes of a case optimize at most this many functions per second. The
 * rate does not reach zero, because the code of timers and reports becomes hot only after many minutes.
 */
export const warmCompilationsPerSecondMax = 5;
/** The default limit on the warm-up of one case of a comparison, in seconds. */
export const warmupSecondsMax = 120;
/** The unmeasured load after a stopped system resumes, in seconds. It covers an election. */
export const resumeSeconds = 2;
/** The interval at which the stores' metrics are read to count compactions, in milliseconds. */
export const compactionPollMs = 2_000;
/** etcd keeps every revision, so large values would soon fill its default quota of 2 GiB. */
export const etcdQuotaBytes = 8 * 2 ** 30;
/** The maximum number of lines in docs/benchmarks.md. */
export const pageLinesMax = 330;
/** The interval at which the marking of a slow store is polled for, in milliseconds. */
export const slowMarkPollMs = 250;
/** How long compaction may take to catch up after a load. */
export const compactionMsMax = 30 * 60_000;
/** The pause between two evictions of the table files from the page cache. */
export const evictionPauseMs = 500;
/** The number of keys that the check of a load reads before and after it, and how many it reads at a time. */
export const checkedKeysMax = 1_000;
export const readWidth = 64;
/** The standard deviations by which the number of keys that a random load changes may vary. */
export const writeCheckDeviations = 6;
