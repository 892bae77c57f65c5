const mebibyte = 1024 * 1024;

/** The pause between attempts to lock a directory whose owner does not respond. Each attempt runs flock. */
export const takeoverRetryMs = 200;
/** The pauses between the starts of servers that keep failing. A start costs about a second of CPU time. */
export const restartDelays = { firstMs: 2 * takeoverRetryMs, maxMs: 4_000 } as const;
/** The restarts in a row after failures that are no evident shortage. The next failure is final. */
export const doubtfulRestartsMax = 2;
/** Failures that are further apart than this do not count as a row. */
export const restartMemoryMs = 30_000;
/** The free descriptors that a process needs to become the owner. A small database uses fewer. */
export const startDescriptors = 64;
/** How often open() checks whether another owner has begun to serve. */
export const ownerPollMs = 20;
/** The default of `connectTimeoutMs`. Another process may be recovering a large database. */
export const openTimeoutMsDefault = 60_000;
/**
 * How long the directories of the servers may stay locked after that of the database was free. A process that
 * dies releases its locks one after another. After this time, the holder must be a server of a cluster.
 */
export const serverLockWaitMs = 3_000;
/** A stopping server gives its last responses this long to reach their callers. */
export const socketCloseGraceMs = 200;
/** The longest socket path on macOS, which has no shorter name for an open directory. */
export const socketPathBytesMax = 103;
/** Above this many unsent bytes, a stream signals backpressure. */
export const streamBytesMax = mebibyte;
/** The thread of the file calls keeps nothing, and a small heap makes it free written buffers early. */
export const fileThreadYoungHeapMb = 1;
/** The interval between checks that the directory has not been deleted or replaced. */
export const directoryCheckMs = 1_000;

/** The periodic work of the servers shares one timer with this period, which divides their usual periods. */
export const activeTickMs = 50;
/** The period of that timer in an idle database. The store must still report to placement every second. */
export const idleTickMs = 1_000;
/** A database is idle after this time without a request. It exceeds the time until a shard hibernates. */
export const idleAfterMs = 5_000;

/** The sizes of the store. An application shares its memory and disk, so they are far below a server's. */
export const storeSizes = {
  blockCacheBytes: 32 * mebibyte,
  valueCacheBytes: 16 * mebibyte,
  logCacheBytes: 16 * mebibyte,
  logSegmentBytes: 2 * mebibyte,
  /** Reopening flushes up to a write buffer of 64 MiB, and reserves as much again. */
  diskReserveBytes: 160 * mebibyte,
} as const;
