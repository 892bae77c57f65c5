import { assert } from '../src/base/assert.js';
import type { DelayBounds } from '../src/base/backoff.js';
import {
  commandBytesMax,
  commandOpsMax,
  frameBytesMax,
  keyBytesMax,
  scanBytesMax,
  valueBytesMax,
  recentRetryMsMax,
  serverCloseMsMax,
} from '../src/base/limits.js';
import { getManyKeysMax, openLoadersMax, openViewsMax, engineValueBytesMax } from '../src/storage/limits.js';
import { tokenBytes } from '../src/model/encoded_key.js';

/** Limits of the store server. The tests of each part show what happens when its limits are exceeded. */

/**
 * Active client sessions per shard, about 200 bytes each. Above this, the least recently used ones are archived.
 */
export const shardSessionsMax = 4_096;
/** An archive of sessions is closed at this size, so that it can expire soon after its oldest session. */
export const sessionArchiveBytesMax = 32 * 1024 * 1024;
/** The part of a store's disk that archived sessions may take. A short-lived client takes about 60 bytes. */
export const sessionDiskShare = 1 / 4;
/** The interval at which a store deletes the rows of expired archives, in milliseconds. */
export const archiveSweepMs = 60_000;
/**
 * A session expires after one to two times this many milliseconds without a write to the shard. The margin
 * above recentRetryMsMax is for delays of a retry in the network.
 */
export const sessionIdleMs = 10 * 60_000;
/** The interval at which a store looks for idle sessions, in milliseconds. */
export const sessionSweepMs = 10_000;
/**
 * The shards whose sessions one sweep expires. Each may have to wake from hibernation, so the others wait for
 * the next sweep.
 */
export const sessionExpiriesPerSweepMax = 256;
/**
 * The writes that a client may number for a shard from its oldest unfinished one on. A shard keeps twice so many
 * sequences per session. Above that, the low watermark rises.
 */
export const sessionSequencesMax = 4_096;
/**
 * Low watermarks by key range that a session keeps through merges until its client's next write. Each has a
 * key. Above this, the session is archived.
 */
export const sessionKeyWatermarksMax = 16;
/**
 * Mutation results kept per session for retries, at most 16 bytes each. Above this, the low watermark rises.
 * The session's row must fit in a snapshot chunk, even after a merge.
 */
export const sessionResultsMax = 64 * commandOpsMax;

/**
 * How far a write may advance its shard's clock, in microseconds. A clock without a time of its own
 * expires entries early if it is far ahead. All stores of a cluster need the same value.
 */
export const clockLeadUsMax: number = 60_000_000;
/**
 * If a shard has its own time, revisions do not decide expiry, and a write may raise them this far above the
 * shard's time, in microseconds: 50 years. A restore needs that if the backup's cluster once had a wrong
 * time.
 */
export const revisionLeadUsMax: number = 50 * 366 * 24 * 60 * 60 * 1_000_000;
/**
 * The encoded size of a write: its keys and values, the keys that a commit lists in other shards, and
 * framing. A Raft entry too large for a frame between stores would block its shard permanently.
 */
export const writeBytesMax: number = 2 * commandBytesMax + 1024 * 1024;
/** The size of a bound of a range read or lock. A bound may lie just after a key of the maximum length. */
export const boundBytesMax: number = keyBytesMax + tokenBytes + 1;
/** Range deletes per write. Each is compared with all locks and watches of its shard. */
export const deletedRangesMax = 8;
/**
 * The number and size of a shard's locks and commit records, including the prepared values. At this limit, a
 * new transaction must wait. The large limits have room for the largest transaction and others. The small ones
 * apply to the commit records of one key.
 */
export const lockTableLimits = Object.freeze({ count: 16_384, bytes: 2 * commandBytesMax });
export const largeLockTableLimits = Object.freeze({ count: 300_000, bytes: 320 * 1024 * 1024 });
/** The number and size of a shard's range locks, with which every write to the shard is compared. */
export const rangeLockLimits = Object.freeze({ count: 16_384, bytes: 8 * 1024 * 1024 });
/** Keys and bytes of locks that one step resolves, so that applying it does not delay other shards. */
export const resolvedKeysMax = 1_024;
export const resolvedBytesMax = 4 * 1024 * 1024;
/** The checks of a write that a leader compares with cached rows before it makes the write wait. */
export const outdatedChecksMax = 4;
/** How long a reservation can be renewed, in milliseconds. It bounds the delay from a stuck client. */
export const reservationHoldMsMax = 60_000;
/** A writer gets a retry hold once it has lost with this many versions of a key in a row. */
export const lossesBeforeHold = 2;
/** A leader forgets the losses of a writer that has not lost again for this long. */
export const retryGapMsMax = 1_000;
/** The pairs of a writer and a key whose losses a store counts. Further writers get no hold meanwhile. */
export const lossRecordsMax = 4_096;
/** A writer gets no hold for this multiple of its excess idle time, which then costs others about 5%. */
export const idleHoldPauseFactor = 20;
/** Read locks on one key. Their row must fit in a snapshot chunk. */
export const keyLocksMax = 1_024;
/** Bytes charged for a lock in addition to its key and value. */
export const lockOverheadBytes = 64;
/** How long an operation waits for a lock, in milliseconds. It is several times a typical transaction. */
export const lockWaitMs = 100;
/**
 * A read renews its replica's proof of freshness once this share of its staleness bound has passed. The rest
 * is the time for the leader's response, during which reads are still served locally.
 */
export const freshnessRenewalShare = 0.5;
/** Orphaned transactions that a store resolves concurrently. */
export const lockResolutionsMax = 16;
/**
 * Transactions that a primary shard has rolled back before their deadline, about 25 bytes each in its header
 * row. Above this, a crashed client's locks stay until their deadline.
 */
export const rollbackRecordsMax = 256;
/** Pairs of shard and session in which a connection has taken locks. Above this, it forgets them all. */
export const connectionLockOwnersMax = 4_096;
/** How often a store checks its shards that have locks for orphaned ones, in milliseconds. */
export const lockSweepMs = 500;
/** Locks with a future revision for which a store remembers when it first saw them. */
export const trackedLocksMax = 4_096;
/** How far a transaction's revisions may be ahead of the store's clock, in milliseconds. */
export const clockAheadMsMax: number = 366 * 24 * 60 * 60 * 1000;
/**
 * How far the revisions of users without the admin grant on the keyspace may be ahead, because such a revision
 * advances the shard's clock. It is far above the normal clock skew between servers.
 */
export const nonAdminRevisionLeadMsMax = 5_000;
/** The longest interval between checks for expired tokens, in milliseconds. */
export const tokenCheckMs: number = 24 * 60 * 60 * 1000;

/** TCP connections from clients. Further connections are rejected. */
export const clientStreamsMax = 10_000;
/** Operations in flight per batch stream: several full frames of a busy client. */
export const streamOpsMax = 8_192;
/** Bytes in flight per batch stream. It has space for several of the largest commands. */
export const streamBytesMax = 2 * frameBytesMax;
/** Bytes charged for a result or a watched change besides its content. Even an empty one uses memory. */
export const resultOverheadBytes = 128;
/** Response bytes queued for a slow reader. Above this, the store stops reading from its stream. */
export const streamReplyBytesMax: number = 4 * scanBytesMax;
/** A write response with more results or keys than this waits until its client has capacity for it. */
export const immediateResultsMax = 64;
/** Bytes of values per fetch, and per response. The reads that a fetch does not reach go into the next one. */
export const fetchBytesMax: number = 2 * valueBytesMax;
/** Bytes of values per fetch for existence checks. */
export const existsBytesMax: number = 1024 * 1024;
/** Concurrent fetches, enough to keep the engine busy. */
export const fetchesInFlightMax = 4;
/** Scan pages that are read concurrently. */
export const scansInFlightMax = 16;
/** Operations in flight per shard. A hot shard hits this limit before it can saturate the store. */
export const shardOpsMax = 16_384;
/** Bytes of operations in flight per shard: several of the largest commands. */
export const shardBytesMax = 64 * 1024 * 1024;
/** Operations in flight per store: about one second of full load. */
export const storeOpsMax = 131_072;
/** Bytes charged for an operation's bookkeeping in addition to its content. */
export const opOverheadBytes = 256;
/** The write latency above which admission is throttled, in milliseconds. It leaves callers time to retry. */
export const writeDelayTargetMs: number = 500;
/** How often the write window is adjusted, in milliseconds. This spans several turns of a busy store. */
export const writeDelayIntervalMs = 100;
/** The minimum write window. It is too small to cause queueing, even on a slow disk. */
export const writeWindowOpsMin: number = 256;
/** How much the write window grows per interval while latency is within the target. */
export const writeWindowGrowthOps = 64;
/** The longest retry delay that is suggested to a rejected client, in milliseconds. */
export const busyRetryAfterMsMax: number = 2 * writeDelayTargetMs;
/** The shortest retry delay, in milliseconds. It is about the time needed to drain a full queue. */
export const busyRetryAfterMs: number = writeDelayTargetMs / 10;
/** Open watches per store, about a kilobyte each. Further watches are rejected. */
export const watchesMax = 100_000;
/** Bytes of pending changes per watch. Above this, they are dropped and the client rereads the range. */
export const watchedBytesMax: number = 16 * 1024 * 1024;
/** Bytes of one result of a watch. A single change may exceed it. */
export const watchResultBytesMax = 256 * 1024;

/** Results per response frame. With larger frames, store and client would wait for each other. */
export const replyResultsMax = 512;
/** Bytes per reply frame, after which the next frame begins. One result may exceed it. */
export const replyBytesMax = 1024 * 1024;
/** The largest result that is copied into its frame. A larger one ends the frame and is sent as it is. */
export const replyCopyBytesMax = 256 * 1024;

/** The timeout of an operation that specifies none, in milliseconds. */
export const opTimeoutDefaultMs = 10_000;
/** The longest timeout that a caller may request, in milliseconds. It bounds the backlog without a quorum. */
export const opTimeoutMaxMs = 60_000;

/** Additional shards listed in an EpochNotMatch, enough for several consecutive splits. */
export const epochShardsMax = 16;
/**
 * Rows per scan step. A step occupies the storage thread for a few milliseconds. A page has only one step
 * unless it filters by prefix.
 */
export const scanStepRowsMax = 2_000;
/** Rows that one Scan may read for a prefix in a hash keyspace before its page ends. */
export const scanVisitedRowsMax = 20_000;

/** Bytes per snapshot chunk: small enough to interleave with other work, and large enough for its own frame. */
export const snapshotChunkBytesMax = 256 * 1024;
/** Snapshot bytes in flight to the engine. Requests of other shards can wait behind half of them. */
export const snapshotLoadBytesMax = 2 * 1024 * 1024;
/** The chunks of an incoming snapshot go to its table file in batches of this size, to wake fewer threads. */
export const snapshotStagingBatchBytes = 768 * 1024;
/** Snapshots that are loaded into the engine at a time. Others wait, with their files staged. */
export const snapshotsLoadingMax: number = 8;
/** Concurrent shard copies for backups. Each holds an engine view. */
export const copiesMax = 16;
/** Bytes per page of a copy, enough for one backup file. The last row may exceed it. */
export const copyPageBytesMax: number = 4 * 1024 * 1024;
/** Rows per page of a background scan. A page occupies the storage thread for a few milliseconds. */
export const pageRowsMax = 4_096;
/** Bytes of a page of a snapshot; the last row may exceed it. Two are in memory: one is sent, one is read. */
export const snapshotPageBytesMax = 1024 * 1024;
/** How long an accepted snapshot offer reserves its range before the snapshot has arrived, in milliseconds. */
export const snapshotClaimMs = 30_000;
/** How long a store rejects new replicas after a snapshot did not fit on its disk, in milliseconds. */
export const snapshotPauseMs = 30_000;

/** Maximum rows of the catalog that are read from the engine at a time. */
export const catalogPageRowsMax = 4_096;
/** Bytes per page of the catalog, of a read snapshot or of a Raft log. The last row may exceed it. */
export const pageBytesMax = 1024 * 1024;
/** Maximum replicas in one page for a placement recovery. With the longest keys, that is about 8 MiB. */
export const replicasPerPageMax = 1_024;

/** The backoff between rounds of attempts over the placement members, in milliseconds. */
export const placementDelays: DelayBounds = { firstMs: 100, maxMs: 2_000 };
/** How many milliseconds a store asks the other members about a silent leader. A ping's timeout is longer. */
export const leaderQueryMs = 500;
/** The delay before a store retries registering an address that another store holds, in milliseconds. */
export const addressTakenRetryMs = 5_000;
/** How long a starting store waits for placement to check its directory. It then starts regardless. */
export const directoryCheckMs = 2_000;
/** How long shard changes are batched before they are reported, in milliseconds. */
export const reportDelayMs = 50;
/** How long shard changes are batched after an election, when clients wait to learn the new leader from placement. */
export const newLeaderReportDelayMs = 5;
/** How long a replica is leaderless before the store asks placement if it is still a member, in milliseconds. */
export const staleReplicaMs = 10_000;
/** Dropped keyspaces that a store remembers, so that it can destroy replicas that appear late. */
export const droppedKeyspacesMax = 64;
/** Replicas destroyed per engine batch. A batch occupies the storage thread for a few milliseconds. */
export const tombstonesPerBatchMax = 128;
/** The interval at which a store asks placement about empty replicas and tombstones, in milliseconds. */
export const replicaQueryMs = 1_000;
/** How long a tombstone is kept before placement is asked about it, and between queries, in milliseconds. */
export const tombstoneRetentionMs = 5 * 60_000;
/** The replicas of each kind in one such query. The others wait for the next one. */
export const queriedReplicasMax = 256;
/** Concurrent queries to placement about stale replicas. The others wait for the next check. */
export const staleQueriesMax = 32;
/**
 * How long a replica must be silent before it is reported as down, in milliseconds. It allows for two
 * elections.
 */
export const replicaDownMs = 4_000;
/** Entries that a replica may be behind before it is reported as pending. */
export const pendingEntries = 1_024;
/** Shards whose replication progress is checked per report. */
export const progressShardsMax = 1_024;
/** How often shards with a lagging replica are checked, in milliseconds. Replica moves wait for this. */
export const catchUpCheckMs = 100;
/** How many such shards are checked at a time. */
export const catchingUpShardsMax: number = 256;
/** Shard reports, or replicas of a survey, in one frame to the placement service. */
export const sessionFrameShardsMax = 512;
/** How long a destroyed replica is reported after a leader's last message to it, in milliseconds. */
export const destroyedTooEarlyMs = 5_000;
/** Quarantined replicas per store report. The others are reported once these have been replaced. */
export const quarantinedReportedMax = 1_024;
/** Replicas that are started concurrently, so that their log records share syncs. */
export const startingGroupsMax = 512;
/** Intervals of the store's periodic tasks, in milliseconds. */
export const diskWatchMs = 1_000;
export const expiryCheckMs = 1_000;
export const sizeRefreshMs = 1_000;
export const mergeCheckMs = 100;
/** How long a starting store urges its sole voters to campaign. After that, their election timers do. */
export const soleVoterWaitMs = 1_000;
/** How often the engine is asked to free the space of deleted rows, in milliseconds. */
export const reclaimSpaceMs = 5_000;
/** How long a stopping store waits until others have taken over its leaderships, in milliseconds. */
export const leaveTimeoutMs = 2_000;
/** The polling interval for conditions that have no notification, in milliseconds. */
export const pollMs = 20;
/** How long a replica may take to apply its log during unsafe recovery, in milliseconds. */
export const forceApplyMs = 10_000;
/** The size from which a partial count is reported, in bytes. A shard this large is rarely merged. */
export const partialSizeMin: number = 128 * 1024 * 1024;
/** Shards whose size is refreshed per interval. With fewer shards, the initial count of each is faster. */
export const sizeRefreshShardsMax = 32;
/** In addition, each interval measures this many shards with the most new writes. */
export const sizeRefreshBusiestMax = 8;
/** The time per interval that may be spent waiting for the initial counts of shards. */
export const sizeCountMsMax = 100;
/**
 * Expired entries removed per page, which takes under a millisecond of the event loop. The pause after a page
 * lasts `expiryPauseMs` or as long as the page took, whichever is longer.
 */
export const expiryPageRowsMax = 256;
export const expiryPauseMs = 20;
/** A store's proposals in flight that remove expired entries, and the keys of each. Together they take 8 MiB. */
export const expiryProposalsMax = 256;
export const expiryProposalBytesMax = 32 * 1024;
/** Once removal is this many milliseconds behind the expiries, it no longer pauses, and its pages grow. */
export const expiryLagMsMax = 2_000;
/**
 * Such a page has this many rows for each one that writes have added since the previous page. An entry with a
 * long TTL is visited twice, and the rest of the factor shrinks the backlog.
 */
export const expiryCatchUpFactor = 3;
/** The rows of the largest such page. It bounds the time for which a page occupies the event loop. */
export const expiryCatchUpRowsMax = 16_384;
/** Once removal is this many milliseconds behind, writes may add only this share of the rows it processes. */
export const expiryThrottleLagMs = 3 * expiryLagMsMax;
export const expiryThrottleShare = 0.5;
/**
 * An entry's index rows are spaced by about its TTL divided by this number. More index rows use more disk
 * space.
 */
export const indexEntriesPerTtl = 16;
/** A split for load needs this many sampled requests. With fewer, chance would decide the key. */
export const loadSplitSamplesMin = 32;
/** Each half must get this share of the requests, so that a hot key is not split off again and again. */
export const loadSplitShareMin = 0.15;
/** Checksums that a store computes at once. Each one holds a view of the engine open. */
export const checksumsInFlightMax = 4;
/** Rows and bytes of one page of a checksum: less than a millisecond of the event loop. */
export const checksumPageRowsMax = 1_024;
export const checksumPageBytesMax = 256 * 1024;
/** Checksum reports queued for the placement session. Above this, the oldest is dropped. */
export const checksumReportsMax = 256;
/** Merged shards that a descriptor lists. Only messages and merges without marks depend on the list. */
export const mergedShardsMax = 16;
/** How long a merge waits for all source replicas to receive the last entry before it aborts, in milliseconds. */
export const mergeRollbackAfterMs = 5_000;
/** The interval at which a waiting source asks placement or transfers a leadership, in milliseconds. */
export const mergeTargetMissingMs = 2_000;
/** Keys kept as samples of the shard. When there are more, every second one is dropped. */
export const splitSamplesMax = 4_096;
/** The bytes of rows that one page of the search for a split key passes. Writes wait while a page is read. */
export const splitPageBytesMax: number = 4 * 1024 * 1024;

assert(commandBytesMax + opOverheadBytes <= shardBytesMax, 'the largest command fits the bounds of a shard');
assert(Math.max(writeBytesMax, lockTableLimits.bytes) * 1.25 <= engineValueBytesMax, 'the locks of a key fit a row');
assert(writeBytesMax * 1.5 <= frameBytesMax, 'the largest write fits a frame between stores, with room');
assert(writeWindowOpsMin < storeOpsMax, 'the write window can grow above its minimum');
assert(
  checksumsInFlightMax + copiesMax <= openViewsMax / 2,
  'checksums and copies leave half of the views to snapshots',
);
assert(2 * commandOpsMax <= getManyKeysMax, 'the keys of two of the largest reads fit one call of the engine');
assert(valueBytesMax + keyBytesMax < replyBytesMax + frameBytesMax, 'one result always fits a reply frame');
assert(snapshotsLoadingMax <= openLoadersMax, 'each loading snapshot has a loader');
assert(2 * (snapshotStagingBatchBytes + snapshotChunkBytesMax) <= snapshotLoadBytesMax, 'two batches can be in flight');
assert(snapshotChunkBytesMax * 4 <= snapshotLoadBytesMax, 'several snapshot chunks can be in flight');
assert(fetchBytesMax <= frameBytesMax / 2, 'the values of one fetch fit a response');
assert(sessionIdleMs >= 3 * recentRetryMsMax, 'the record of a recent write has not expired');

/** The size estimates per interval for the shards of keyspaces with a quota, at about a millisecond each. */
export const quotaEstimatesMax = 64;
/** A keyspace may use its request rate for this long in one burst. */
export const rateBurstMs = 1_000;
/** The longest queue of retries under a rate limit. A client must be able to retry within its deadline. */
export const rateRetryQueueMsMax = 2_000;

/** The stores that one supervisor runs. The default ports of a store are further apart than this. */
export const processesMax = 128;
/** With `processes: auto`, a store gets a core for its event loop and one for its disk work. */
export const coresPerProcess = 2;
/** The smallest share of a cache that a supervised store gets, in bytes. */
export const cacheShareBytesMin: number = 4 * 1024 * 1024;
/** The backoff before a supervised store is restarted. It starts over once a store has run for `maxMs`. */
export const restartDelays = Object.freeze({ firstMs: 1_000, maxMs: 30_000 });
/** A supervised store is killed if it has not stopped by then, before the supervisor itself exits. */
export const childStopMsMax: number = serverCloseMsMax - 1_000;
/** How long a supervisor waits for the stores of a killed predecessor to stop. */
export const orphanWaitMsMax: number = serverCloseMsMax + 5_000;

/**
 * How far a write of each priority (kv/write_priority.ts) may run ahead of a rate limit. It is still counted,
 * so other requests wait for it, and the average rate holds.
 */
export const rateCreditMs = { ordinary: 0, deletion: 1_000, upkeep: 10_000 } as const;
/** The factor by which a write of each priority may exceed the limits on operations and bytes in flight. */
export const admissionFactors = { ordinary: 1, deletion: 1.125, upkeep: 1.25 } as const;
/** The writes in flight that each priority may add to the window that follows the write latency. */
export const writeWindowExtraOps = { ordinary: 0, deletion: 64, upkeep: 4_096 } as const;

/** The event loop delay in the metrics is measured in windows of at least this length. */
export const lagWindowMs = 60_000;

/** A failed start reports its error after this time, even if a hung disk keeps the store from closing. */
export const failedStartCloseMsMax = 5_000;

/** The interval between probes of a store that is disconnected or has failed its last probe. */
export const linkCheckMs = 1_000;
/** One other store is probed in this many checks, so the cost does not grow with a healthy cluster. */
export const healthyProbeChecks = 5;
/** The failed links of a report that carry their reason, and its length. They bound the report's size. */
export const linkReasonsMax = 16;
export const linkReasonLengthMax = 200;

/** The collections with indexes whose documents can be in one shard. A guard takes about 400 bytes of memory. */
export const guardsPerShardMax = 1_000_000;
