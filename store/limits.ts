import { assert } from '../src/base/assert.js';
import type { DelayBounds } from '../src/base/backoff.js';
import {
  commandBytesMax,
  commandOpsMax,
  frameBytesMax,
  keyBytesMax,
  scanBytesMax,
  valueBytesMax,
} from '../src/base/limits.js';
import {
  getManyKeysMax,
  openLoadersMax,
  openViewsMax,
  packedRowBytesMax,
  writeBacklogBytesMax,
} from '../src/engine/limits.js';

/** Limits of the store server. The tests of each part show what happens past its limits. */

/** Client sessions that a shard remembers, 200 bytes each. Past it the least recently used one is dropped. */
export const shardSessionsMax = 4_096;
/** Applied sequences kept per session: far more than a client has in flight. Past it the floor rises. */
export const sessionSequencesMax = 4_096;
/**
 * What the writes of a session found, as far as it is kept for retries: so many findings of at most 16 bytes.
 * Past it the floor rises, too. The session's row must fit a chunk of a snapshot, also after a merge.
 */
export const sessionResultsMax = 64 * commandOpsMax;

/**
 * How far a write may move the clock of its shard ahead, microseconds. A clock that is far ahead ends entries
 * too early. Every store of a cluster needs the same value.
 */
export const clockLeadUsMax: number = 60_000_000;
/**
 * From cluster version 2 on revisions do not decide expiry, and a write may raise them this far above the
 * shard's time, in microseconds: 50 years. A restore needs that if the backup's cluster once had a wrong
 * time.
 */
export const revisionLeadUsMax: number = 50 * 366 * 24 * 60 * 60 * 1_000_000;
/**
 * Bytes of a write as it is encoded: its keys and values, the keys that a commit names in other shards, and
 * the framing of all. An entry that fits no frame between stores would stop its shard for good.
 */
export const writeBytesMax: number = 2 * commandBytesMax + 1024 * 1024;
/** Ranges that one write deletes. Each is compared with all locks and watches of its shard. */
export const deletedRangesMax = 8;
/** Locks and records of transactions in one shard. Past it a new one has to wait for the oldest. */
export const shardLocksMax = 16_384;
/** Locks on one key by transactions that only check it. Their row must fit a chunk of a snapshot. */
export const keyLocksMax = 1_024;
/** Bytes that all locks and records of a shard take, with the values that wait for their commit. */
export const shardLockedBytesMax = 2 * commandBytesMax;
/** Bytes that a lock counts beside its key and value. */
export const lockOverheadBytes = 64;
/** How long an operation waits for a lock to go, milliseconds: several times what a transaction takes. */
export const lockWaitMs = 100;
/** Transactions whose clients are gone that a store ends at a time. */
export const lockResolutionsMax = 16;
/** How often a store checks its shards that have locks for orphaned ones, in milliseconds. */
export const lockSweepMs = 500;
/** Locks that seem to come from the future, of which a store remembers since when it knows them. */
export const lockSightingsMax = 4_096;
/** How far ahead of a store's clock the revisions of a transaction may be, milliseconds. More is a fault. */
export const clockAheadMsMax: number = 366 * 24 * 60 * 60 * 1000;
/**
 * The same for users without admin of the keyspace: such a revision moves the shard's clock, and entries
 * expire by it. Far more than the clocks of servers differ.
 */
export const nonAdminRevisionLeadMsMax = 5_000;
/** The longest wait until expired tokens are looked for again, milliseconds: timers have a limit. */
export const tokenCheckMs: number = 24 * 60 * 60 * 1000;

/** Clients that are connected by TCP for frames of operations. More are refused. */
export const clientStreamsMax = 10_000;
/** Operations in flight per batch stream: several full frames of a busy client. */
export const streamOpsMax = 8_192;
/** The same in bytes: two of the largest commands, so that one never waits for itself. */
export const streamBytesMax = 2 * frameBytesMax;
/** Bytes that each result counts beside its body, because a result without a body takes memory, too. */
export const resultOverheadBytes = 128;
/** Bytes of replies that wait for a slow reader. Past it nothing more is read from its stream. */
export const streamReplyBytesMax = 16 * 1024 * 1024;
/**
 * Bytes of answers that clients have not taken yet, over all clients. One client may have as many as are
 * free: alone half of the total, the next client half of the rest. Past it reads wait. On its way each answer
 * is in memory about three times.
 */
export const answerBytesMax: number = 64 * 1024 * 1024;
/** Findings or keys in the answer to a write past which it waits until its client has room for it. */
export const findingsAtOnceMax = 64;
/** Bytes of values that are read at once. Larger reads are divided in halves, down to one value. */
export const fetchBytesMax: number = 16 * 1024 * 1024;
/** The same for reads that ask only whether values exist. */
export const existsBytesMax: number = 1024 * 1024;
/** Reads of that size that run at a time: enough to keep the engine busy. */
export const fetchesInFlightMax = 4;
/** Pages of scans that are read at a time. */
export const scansInFlightMax = 16;
/** Operations in flight per shard. A hot shard is refused before it fills the store. */
export const shardOpsMax = 16_384;
/** Bytes of operations in flight per shard: several of the largest commands. */
export const shardBytesMax = 64 * 1024 * 1024;
/** Operations in flight per store: about one second of full load. */
export const storeOpsMax = 131_072;
/** The same in bytes. Together with the shards' logs and caches it fits a small machine. */
export const storeBytesMax = 256 * 1024 * 1024;
/** Bytes on their way to the engine past which writes are refused. At a larger backlog it fails for good. */
export const engineBacklogBytesMax = 256 * 1024 * 1024;
/** Bytes that an operation counts beside its own ones, for its bookkeeping. */
export const opOverheadBytes = 256;
/** How long writes may take before new ones are refused, milliseconds. It leaves callers time. */
export const writeDelayTargetMs: number = 500;
/** How often the writes' time is looked at, milliseconds: several rounds of a busy store. */
export const writeDelayIntervalMs = 100;
/** Writes that a store always accepts: a few rounds, which are no queue even on a slow disk. */
export const writeWindowOpsMin: number = 256;
/** By how much the bound of unfinished writes grows per interval while the target is kept. */
export const writeWindowGrowthOps = 64;
/** The longest wait that a refused client is asked for, milliseconds. */
export const busyRetryAfterMsMax = 1_000;
/** The shortest such wait, milliseconds: about what it takes to work off a full queue. */
export const busyRetryAfterMs: number = 50;
/** Watches that a store keeps at a time; each takes about a kilobyte. More are refused. */
export const watchesMax = 100_000;
/** Bytes of changes that wait for one watch. Past it they are dropped, and its client reads again. */
export const watchedBytesMax: number = 16 * 1024 * 1024;
/** The same for all watches together whose clients do not take their changes. */
export const watchedBytesTotalMax: number = 64 * 1024 * 1024;
/** What a waiting change takes in memory beside its key and row. */
export const watchChangeBytes = 128;
/** Bytes of one result of a watch. A single change may exceed it. */
export const watchResultBytesMax = 256 * 1024;

/** Results per reply frame. With larger frames store and reader would take turns. */
export const replyResultsMax = 512;
/** Bytes per reply frame, after which the next frame begins. One result may exceed it. */
export const replyBytesMax = 1024 * 1024;

/** Time for an operation whose caller names none, milliseconds. */
export const opTimeoutDefaultMs = 10_000;
/** The longest time that a caller may ask for, milliseconds. Bounds what can pile up without a quorum. */
export const opTimeoutMaxMs = 60_000;

/** Shards that an EpochNotMatch names beside the requested one: as many as several splits in a row make. */
export const epochShardsMax = 16;
/**
 * Rows that a scan reads at a time. They take some milliseconds of the storage thread, for which others wait.
 * A page ends after them, unless it looks for a prefix.
 */
export const scanStepRowsMax = 2_000;
/** Rows that one Scan may read for a prefix in a hash keyspace before its page ends. */
export const scanVisitedRowsMax = 20_000;

/** Bytes of a snapshot's chunk: small enough to interleave with other work, and worth a frame. */
export const snapshotChunkBytesMax = 256 * 1024;
/** Bytes of a snapshot on their way into the engine. Requests of other shards wait behind half of them. */
export const snapshotLoadBytesMax = 2 * 1024 * 1024;
/** Snapshots that are loaded into the engine at a time. Others wait, with their files staged. */
export const snapshotsLoadingMax: number = 8;
/** Shards that clients copy at a time, for backups. Each copy has a view of the engine. */
export const copiesMax = 16;
/** How long a copy's view stays open between two pages, milliseconds: a slow upload fits in. */
export const copyIdleMs = 60_000;
/** Bytes of a page of a copy: worth a file. The last row may exceed it. */
export const copyPageBytesMax: number = 4 * 1024 * 1024;
/** Rows of a page that is read in the background: some milliseconds of the storage thread. */
export const pageRowsMax = 4_096;
/** Bytes of a page of a snapshot; the last row may exceed it. Two are in memory: one is sent, one is read. */
export const snapshotPageBytesMax = 1024 * 1024;
/** How long an accepted snapshot offer reserves its range before the snapshot has arrived, milliseconds. */
export const snapshotClaimMs = 30_000;
/** How long a store takes no further replicas after a snapshot did not fit on its disk, milliseconds. */
export const snapshotPauseMs = 30_000;

/** The shortest and the longest pause between rounds over the placement members, milliseconds. */
export const placementDelays: DelayBounds = { firstMs: 100, maxMs: 2_000 };
/** Pause before a store asks again for an address that another store has, milliseconds. */
export const addressTakenRetryMs = 5_000;
/** How long changes of shards are gathered before they are reported, milliseconds. */
export const reportDelayMs = 50;
/** After how long without a leader placement is asked whether a replica is still a member, milliseconds. */
export const staleReplicaMs = 10_000;
/** Dropped keyspaces that a store remembers, to end their replicas that come late. */
export const droppedKeyspacesMax = 64;
/** Replicas that are destroyed in one batch: some milliseconds of the storage thread. */
export const tombstonesPerBatchMax = 128;
/** Stale replicas about which placement is asked at a time. The others wait for the next look. */
export const staleQuestionsMax = 32;
/** How long a replica must be silent before it is reported as down, milliseconds: two elections. */
export const replicaDownMs = 4_000;
/** Entries that a replica may be behind before it is reported as pending. */
export const pendingEntries = 1_024;
/** Shards led here whose replicas' progress is checked per report. */
export const progressShardsMax = 1_024;
/** How often shards with replicas that catch up are checked, milliseconds: moves wait for them. */
export const catchUpCheckMs = 100;
/** How many such shards are checked at a time. */
export const catchingUpShardsMax: number = 256;
/** Shard reports of one frame to the placement service. */
export const sessionFrameShardsMax = 512;
/** How long a destroyed replica is reported after a leader's last message, milliseconds: a few reports. */
export const destroyedTooEarlyMs = 5_000;
/** Quarantined replicas that one store report names. The others follow as these are replaced. */
export const quarantinedReportedMax = 1_024;
/** Replicas that are started at a time. The records of their logs share syncs. */
export const startingGroupsMax = 512;
/** How often a store looks after each of these, milliseconds. */
export const diskWatchMs = 1_000;
export const expiryCheckMs = 1_000;
export const sizeRefreshMs = 1_000;
export const mergeCheckMs = 100;
/** How often the engine is asked to free the space of deleted rows, milliseconds. */
export const reclaimSpaceMs = 5_000;
/** How long a stopping store waits until others have taken over its leaderships, milliseconds. */
export const leaveTimeoutMs = 2_000;
/** How often a store looks whether what it waits for has happened, where nothing tells it, milliseconds. */
export const pollMs = 20;
/** Replicas of one part of a survey: keeps a frame near 100 KiB. */
export const surveyPartMax = 512;
/** How long a replica that is to go on alone may take to apply its log, milliseconds. */
export const forceApplyMs = 10_000;
/** Bytes of the log's end that are searched at a time. */
export const suffixBytesMax = 1024 * 1024;
/** Bytes from which a size is told before all of the shard was counted. So large a shard is seldom merged. */
export const partialSizeMin: number = 128 * 1024 * 1024;
/** Shards led here whose sizes are refreshed at a time. If there are fewer, each is first counted faster. */
export const sizeRefreshShardsMax = 32;
/**
 * Entries that are removed at a time when they have expired: less than a millisecond of the event loop. The
 * pause after them is at least so long, milliseconds, and at least as long as their removal took.
 */
export const expiryPageRowsMax = 256;
export const expiryPauseMs = 20;
/** Hints of an entry are at least a part of its life apart: one in so many. More take more of the disk. */
export const hintsPerLife = 16;
/** Checksums that a store computes at once. Each one holds a view of the engine open. */
export const checksumsInFlightMax = 4;
/** Rows and bytes of one page of a checksum: less than a millisecond of the event loop. */
export const checksumPageRowsMax = 1_024;
export const checksumPageBytesMax = 256 * 1024;
/** Checksums that wait for a session. Past it the oldest is dropped; its comparison ends without it. */
export const checksumReportsMax = 256;
/** Merged shards that a shard remembers. Past it the oldest are forgotten. */
export const mergedShardsMax = 16;
/** After how long a merge is given up if a replica of the source lacks its last entry, milliseconds. */
export const mergeRollbackAfterMs = 5_000;
/** After how long without a target here the leader of a source hands over, milliseconds. */
export const mergeBlindMs = 2_000;
/** Keys kept as samples of the shard. When there are more, every second one is dropped. */
export const splitSamplesMax = 4_096;

assert(commandBytesMax + opOverheadBytes <= shardBytesMax, 'the largest command fits the bounds of a shard');
assert(Math.max(writeBytesMax, shardLockedBytesMax) * 1.25 <= packedRowBytesMax, 'locks fit a snapshot');
assert(writeBytesMax * 1.5 <= frameBytesMax, 'the largest write fits a frame between stores, with room');
assert(shardBytesMax <= storeBytesMax, 'one shard fits the bounds of the store');
assert(streamBytesMax >= commandBytesMax, 'the largest command fits the bounds of a stream');
assert(writeWindowOpsMin < storeOpsMax, 'the write window can grow above its minimum');
assert(
  busyRetryAfterMs <= writeDelayTargetMs && writeDelayTargetMs <= busyRetryAfterMsMax,
  'the retry delay covers the target latency',
);
assert(
  checksumsInFlightMax + copiesMax <= openViewsMax / 2,
  'checksums and copies leave half of the views to snapshots',
);
assert(engineBacklogBytesMax <= writeBacklogBytesMax / 2, 'writes are refused well before the engine gives up');
assert(2 * commandOpsMax <= getManyKeysMax, 'the keys of two of the largest reads fit one call of the engine');
assert(valueBytesMax + keyBytesMax < replyBytesMax + frameBytesMax, 'one result always fits a reply frame');
assert(snapshotsLoadingMax <= openLoadersMax, 'each loading snapshot has a loader');
assert(snapshotChunkBytesMax * 4 <= snapshotLoadBytesMax, 'the engine works on some chunks while others come');
assert(valueBytesMax <= fetchBytesMax && fetchBytesMax <= frameBytesMax / 2, 'the values of one fetch fit a response');
assert(watchedBytesMax <= watchedBytesTotalMax, 'the changes of one watch fit the bound of all');
assert(scanBytesMax < streamReplyBytesMax, 'one scan page does not stop a stream by itself');
