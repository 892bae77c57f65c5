import type { DelayBounds } from '../../../base/backoff.js';

/** The default timeout of a request to one shard, in milliseconds. It allows for an orphaned lock. */
export const historyTimeoutMsDefault = 30_000;
/** The maximum number of shards that one call contacts concurrently. */
export const shardCallsMax = 64;
/** The maximum number of passes of setRetention() over the shards. A concurrent merge can undo a pass. */
export const retentionPassesMax = 5;

/** How long a store may hold a request for changes, in milliseconds. It bounds the delay after a partition. */
export const pollWaitMs = 5_000;
/** The time by which the timeout of such a request exceeds pollWaitMs, in milliseconds. */
export const pollTimeoutMs: number = pollWaitMs;
/** The shortest interval between two polls of a shard that has no backlog, in milliseconds. */
export const pollIntervalMs = 20;
/** The page bytes that a feed divides among its shards. It buffers about two pages of each. */
export const feedPageBytesTotal = 8 * 1024 * 1024;
/** The smallest and the largest page of one shard. */
export const feedPageBytesMin = 4 * 1024;
export const feedPageBytesMax = 512 * 1024;
/** With more shards than this, adjacent ones share their lowest position in a cursor, except the highest. */
export const cursorSpansMax = 32;
/**
 * When shards share a span, the feed advances the resolved revision of idle shards at this interval, or at
 * 100 shards per second if that is slower.
 */
export const checkpointIntervalMs = 1_000;
export const checkpointMsPerShard = 10;
/** How long a resumed feed with such spans holds its first changes for a shard that does not respond. */
export const firstBatchWaitMsMax: number = pollTimeoutMs;
/** The shortest interval between batches that only advance the cursor, in milliseconds. */
export const emptyBatchIntervalMs = 10_000;

/** How long a store may take to open or seal its part of a snapshot, in milliseconds. */
export const snapshotStoreTimeoutMs = 3_000;
/** How long a snapshot waits for a slow store before it continues without that store, in milliseconds. */
export const slowStoreWaitMs = 250;
/** The backoff between attempts to open or read a snapshot. */
export const snapshotRetryDelays: DelayBounds = { firstMs: 10, maxMs: 500 };
/**
 * How long a snapshot is kept without a read, in milliseconds. An open snapshot keeps overwritten rows on
 * disk.
 */
export const snapshotUnusedMsMax = 10 * 60_000;
/** The keys of one request to a snapshot. Their bytes stay well below the limit of a generated message. */
export const snapshotGetKeysMax = 256;
export const snapshotGetBytesMax = 64 * 1024;
/** The keys that one call reads from a snapshot at a time. */
export const snapshotGetsMax: number = 4 * snapshotGetKeysMax;
