import { commandBytesMax } from '../../base/limits.js';
import { assert } from '../../base/assert.js';
import { engineValueBytesMax } from '../../storage/limits.js';
import { logBytesHardMaxDefault, nearlyFullShare } from '../log/limits.js';

/** The host's limits (INV-63) and what happens at each. test/consensus/host/limits.test.ts tests this. */

/** The limits that tests can override. */
export const hostLimits = Object.freeze({
  /** Bytes of pending commands per group. Further proposals are rejected as `busy`. */
  groupProposalBytes: 64 * 1024 * 1024,
  /** Pending commands per group, which bounds memory for tiny commands. Further proposals are `busy`. */
  groupProposals: 32_768,
  /** Bytes of pending commands across all groups. Further proposals are `busy`. */
  hostProposalBytes: 256 * 1024 * 1024,
  /** Pending commands across all groups. Further proposals are `busy`. */
  hostProposals: 262_144,
  /** The commands of one turn are batched into entries of up to this size. A single command may be larger. */
  entryBytes: 1024 * 1024,
  /** Pending reads per group. Further reads fail as `busy`. */
  groupReads: 65_536,
  /** Reads of all groups that wait for a term check. Further reads wait for a Raft round of their group. */
  hostTermChecks: 65_536,
  /** Read rounds in flight per group. Further reads wait until a round completes. */
  groupReadRounds: 4,
  /** Bytes of entries per apply pass, which blocks the event loop. The rest waits for the next pass. */
  applyBatchBytes: 8 * 1024 * 1024,
  /** Entries per apply pass, for the same reason. An entry counts once for each of its commands. */
  applyBatchEntries: 8_192,
  /** Bytes of values that one apply pass reads. Above it, the pass evaluates fewer entries. */
  applyReadBytes: 64 * 1024 * 1024,
  /**
   * Passes that wait for uncached values while later ones go on. They share another applyReadBytes, and one
   * at a time may exceed its share. At the limit, further groups that need uncached values wait.
   */
  suspendedPasses: 32,
  /**
   * The number of ticks for which the engine may hold an unwritten batch of client commands. After a crash,
   * the held entries are applied again from the log.
   */
  heldTicks: 10,
  /** Engine batches in flight. At the limit, committed entries wait. */
  applyBatchesInFlight: 2,
  /**
   * Unsynced entries of all groups up to which leaders apply what a majority has synced. Above it, committed
   * entries wait for the local sync. It covers a hung disk under load until its leaders have moved.
   */
  applyAheadEntries: 65_536,
  /** Unsynced bytes of all groups up to which leaders apply what a majority has synced. */
  applyAheadBytes: 128 * 1024 * 1024,
  /** Unsynced bytes in the log. Above it, appends from other hosts are dropped, which slows their leaders. */
  unsyncedBytes: 256 * 1024 * 1024,
  /** The cost of the slices that a turn sends to one host for its lagging replicas, in bytes (turn/catch_up.ts). */
  catchUpSliceBytes: 512 * 1024,
  /** The window of such a host, in slices. At the limit, the leaders wait until it has applied one. */
  catchUpSlices: 4,
  /** What a snapshot costs beyond its rows, in bytes: a connection, several syncs and a range deletion. */
  snapshotCostBytes: 8 * 1024 * 1024,
  /**
   * Bytes of writes that a critically full disk still accepts, because deletes may follow them in the log.
   * Further writes are dropped. The limit is a quarter of the default reserve that such a disk has left.
   */
  criticalBacklogBytes: 32 * 1024 * 1024,
  /**
   * Concurrent outgoing snapshots, each of which holds an engine view and uses I/O. Others are queued. Those
   * that yield to callers may take long, so they do not count against those that do not.
   */
  snapshotsSending: 4,
  /** Queued outgoing snapshots. Further ones are reported as failed, and the core retries later. */
  snapshotSendQueue: 64,
  /** Concurrent incoming snapshots. Further offers wait, and are then rejected, so that their senders retry. */
  snapshotsReceiving: 8,
  /** That wait ends before the sender reports its snapshot as stalled. */
  snapshotOfferWaitMs: 4_000,
  /** An offer that yields to callers already waits at this number, so that a repair does not wait for it. */
  yieldingSnapshotsReceiving: 6,
  /**
   * A copy yields for at most this long, plus an allowance for each MiB that has arrived. Both are well below the time
   * that placement gives it.
   */
  yieldingMsMax: 5 * 60_000,
  yieldingMsPerMib: 500,
  /** Forwarded requests that await a response. At the limit, forward() rejects. */
  forwardsOutstanding: 16_384,
  /** Forwarded requests being served. Further ones are dropped, and their senders time out. */
  forwardsServing: 16_384,
  /** Awake groups above which leaders send half as many heartbeats, which then take much of the CPU. */
  frequentHeartbeatGroups: 1_024,
  /** Early campaigns per tick after a host failure, to avoid an election storm (INV-65). */
  earlyCampaignsPerTick: 512,
  /** Groups woken per tick after a host failure, for the same reason (INV-65). */
  wakesPerTick: 512,
});

export type HostLimits = Readonly<Record<keyof typeof hostLimits, number>>;

/** Bytes of entries in flight to one follower, and of all backlogs to one host. At the limit, the leader waits. */
export const inflightBytesMax = 32 * 1024 * 1024;
/** What sending and applying an entry costs beyond its data, in bytes of data. */
export const entryCostBytes = 2 * 1024;
/** Slices grow with the pending proposals up to this cost. */
export const catchUpSliceBytesMax = 4 * 1024 * 1024;
/** A slice leaves the window after this many election timeouts, because its replica may never respond. */
export const catchUpSliceElections = 3;
/** Bytes of committed entries that a core delivers before it waits for them to be applied. */
export const applyingBytesMax = 4 * 1024 * 1024;
/** The size of a peer's cache of hosts for replicas that its state machine does not know. */
export const learnedHostsMax = 32;
/** If one entry reads too many bytes, only this prefix of each value is kept, unless it is needed whole. */
export const valueHeaderBytes = 64;
/** Keys per engine read in an apply pass. More keys take several reads. The engine's limit is 4 times this. */
export const prefetchKeysMax = 4_096;
/** The ticks for which an uncached value turns reading ahead on, and a value that stays uncached turns it off. */
export const readAheadTicks = 10;
/** The backoff before retrying a read that the engine rejected as busy. */
export const prefetchRetryMs = 5;
/** The maximum size of a chunk in a staged file. A file with a larger chunk is rejected. */
export const stagedChunkBytesMax = 32 * 1024 * 1024;
/** Bytes of a staged file that are received but not yet written. Above it, the sender waits. */
export const stagedUnwrittenBytesMax = 2 * 1024 * 1024;
/** A staged file is synced in the background each time it has grown by this many bytes. */
export const stagedSyncBytes = 16 * 1024 * 1024;
/** Bytes per read when installing a staged file: four chunks of the usual size with their headers. */
export const stagedReadBytes = 1024 * 1024 + 4 * 1024;
/** Leadership transfers attempted per tick for a stalled or full disk. Each one scans a group's members. */
export const transfersPerTickMax = 256;
/** If its disk was nearly full recently, a host retains entries for a disconnected follower for at most this long. */
export const shortSpaceGraceMs = 300_000;
/** A snapshot stops yielding once the entries after it cost this share of the log that its group may retain. */
export const yieldingLogShare = 1 / 4;
/** The number of groups that compaction checks before it yields to the event loop. */
export const compactionSliceGroupsMax = 256;

assert(commandBytesMax <= hostLimits.groupProposalBytes, 'the largest command fits the limits of an idle group');
assert(
  hostLimits.groupProposalBytes <= hostLimits.hostProposalBytes,
  'the limits of one group are within those of the host',
);
assert(
  (hostLimits.hostProposalBytes + hostLimits.unsyncedBytes) * 1.5 <= logBytesHardMaxDefault * (1 - nearlyFullShare),
  'the entries in flight still fit when the log starts rejecting proposals',
);
assert(hostLimits.applyAheadBytes <= hostLimits.unsyncedBytes, 'leaders that run ahead leave memory for followers');
assert(engineValueBytesMax <= hostLimits.applyReadBytes, 'any one value can be read');
assert(hostLimits.entryBytes <= hostLimits.applyBatchBytes, 'a common entry fits an engine batch');

/** How long after a read a follower keeps the values that it applies in the cache, in ticks. */
export const followerCacheTicks = 100;

/** The election timeouts that a replica leaves to each better rank of voters: enough for two campaigns. */
export const electionsPerBetterRank = 2;
/** The transfers that a replica attempts if it is elected but should never lead. Each can block writes. */
export const handoverAttemptsMax = 3;
/** The rounds in which the learners of a sole voter must catch up. After them, their promotion is dropped. */
export const promotionRoundsMax = 10;
