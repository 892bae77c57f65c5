/** Limits of backups and restores. */

/** The attempts of one S3 request, unless AWS_MAX_ATTEMPTS or the profile sets another number. */
export const s3AttemptsDefault = 8;
/** How long a connection to S3 may take to open, in milliseconds. */
export const s3ConnectTimeoutMs = 10_000;
/** How long an S3 request may transfer nothing before it is retried, in milliseconds. */
export const s3IdleTimeoutMs = 60_000;

/** The uncompressed size at which a chunk of changes is closed. Its last change may exceed it. */
export const changeChunkBytesMax: number = 4 * 1024 * 1024;
/** The chunks that a restore or a verification reads concurrently, and therefore holds in memory. */
export const chunksInFlightMax = 4;
/** The manifests or archive segments that are read or removed concurrently. They are small. */
export const smallFilesInFlightMax = 16;
/** The entries and bytes of one write of a restore. */
export const restoreBatchEntriesMax = 512;
export const restoreBatchBytesMax: number = 1024 * 1024;
/** The bytes of changes that a restore collects before it writes the newest change of each key. */
export const replayBufferBytesMax: number = 16 * 1024 * 1024;
/**
 * The timeout of one read or write in milliseconds. It allows for an election, a move of the shard, and a
 * cluster that is slow during a bulk load.
 */
export const requestTimeoutMs = 60_000;
/** How many times a reader lists the archive, if the archiver keeps replacing the segments that it found. */
export const archiveListingsMax = 5;
/**
 * How far a revision may be ahead of the backup command's clock and still count as a time, in milliseconds.
 * Revisions run ahead after a cluster had a wrong time.
 */
export const revisionAheadMsMax = 60_000;

/**
 * The TTL of a backup's hold, which keeps the change log from being trimmed, in milliseconds. After a crash,
 * the stores keep logging for this long.
 */
export const holdTtlMs = 600_000;
/** How often the hold is renewed, in milliseconds. Each renewal is one Raft entry per shard. */
export const holdRenewalMs: number = holdTtlMs / 10;
/** How many times the copy of a shard is attempted without progress if its store fails or restarts. */
export const copyAttemptsMax = 10;
/** How often the archive is extended by default, in milliseconds. */
export const archiveIntervalMsDefault = 10_000;
/** The shortest interval. A smaller number was probably meant as seconds. */
export const archiveIntervalMsMin = 100;
/** The uncompressed size at which a segment is closed early. A segment is held in memory until then. */
export const segmentBytesMax: number = 16 * 1024 * 1024;
/** The longest pause after repeated failures of the archiver, in milliseconds. */
export const archiveRetryMsMax = 60_000;

/** The memory for the range deletions of a restore. With more of them, it restores the keys in several passes. */
export const deletedRangesBytesMax: number = 64 * 1024 * 1024;
/** How often a restore renews its marker, in milliseconds. */
export const restoreRenewalMs = 2_000;
/** A restore starts no write if its last renewal is older than this, in milliseconds. */
export const restoreLeaseMs: number = 3 * restoreRenewalMs;
/** A marker that has not been renewed for this long belongs to an interrupted restore, in milliseconds. */
export const restoreSilenceMs: number = restoreLeaseMs + 2 * restoreRenewalMs;
