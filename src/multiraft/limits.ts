import { commandBytesMax } from '../base/limits.js';
import { assert } from '../base/assert.js';
import { engineValueBytesMax } from '../engine/limits.js';
import { logBytesHardMaxDefault, nearlyFullShare } from '../raftlog/limits.js';

/** Limits of the host (INV-63). Each says what happens past it; test/multiraft/limits.test.ts holds that. */

/** The limits that tests make small. */
export const hostLimits = Object.freeze({
  /** Bytes of commands that one group has accepted and not settled. Past it proposals are dropped as busy. */
  groupProposalBytes: 64 * 1024 * 1024,
  /** The same as a number of commands, which bounds memory when they are tiny. Past it: busy. */
  groupProposals: 32_768,
  /** Bytes of commands of all groups that are not settled. Past it: busy. */
  hostProposalBytes: 256 * 1024 * 1024,
  /** Commands of all groups that are not settled. Past it: busy. */
  hostProposals: 262_144,
  /** Commands of one turn share entries of up to this size. A single command may be larger. */
  entryBytes: 1024 * 1024,
  /** Reads of one group that are not answered. Past it reads fail as busy. */
  groupReads: 65_536,
  /** Read rounds of one group in flight. Past it reads gather until a round has come back. */
  groupReadRounds: 4,
  /** Bytes of entries in one engine batch, whose evaluation blocks the event loop. The rest follows. */
  applyBatchBytes: 8 * 1024 * 1024,
  /** Entries in one engine batch, for the same reason. */
  applyBatchEntries: 8_192,
  /** Bytes of values that evaluating a batch reads. Past it fewer entries are evaluated at once. */
  applyReadBytes: 64 * 1024 * 1024,
  /**
   * Ticks of the host for which the engine may hold a batch that passes over clients' commands share. After a
   * crash the log applies again what was held.
   */
  heldTicks: 10,
  /** Engine batches in flight: one is written while the next gathers. Past it committed entries wait. */
  applyBatchesInFlight: 2,
  /** Bytes written and not synced. Past it appends of leaders on other hosts are dropped: they slow down. */
  unsyncedBytes: 256 * 1024 * 1024,
  /** Snapshots being sent: each holds an engine view and takes disk and network. Past it they queue. */
  snapshotsSending: 4,
  /** Snapshots that wait to be sent. Past it the core learns that the snapshot failed and asks later. */
  snapshotSendQueue: 64,
  /** Snapshots that the host stages at a time. Past it an offer is refused and comes again later. */
  snapshotsReceiving: 8,
  /** Requests passed to other hosts and not answered. Past it forward() rejects. */
  forwardsOutstanding: 16_384,
  /** Requests of other hosts that are being served. Past it they are dropped; their senders time out. */
  forwardsServing: 16_384,
  /** Early campaigns per tick after a host was lost, so that not all groups elect in one turn (INV-65). */
  earlyCampaignsPerTick: 512,
  /** Groups woken per tick after a host was lost, for the same reason (INV-65). The rest follows. */
  wakesPerTick: 512,
});

export type HostLimits = Readonly<Record<keyof typeof hostLimits, number>>;

/** Bytes of entries in flight to one follower. Past it the leader waits for its answers. */
export const inflightBytesMax = 32 * 1024 * 1024;
/** Bytes of committed entries that a core hands out before they are applied. The rest follows. */
export const applyingBytesMax = 4 * 1024 * 1024;
/** Hosts learned for replicas that the state machine does not know. Past it they are learned anew. */
export const learnedHostsMax = 32;
/** What is kept of values that are read while they are too many, but for those that are needed whole. */
export const valueHeadBytes = 64;
/** Keys of one read of an apply pass. More take several reads. The engine accepts four times as many. */
export const prefetchKeysMax = 4_096;
/** Wait before a read is asked again for which the engine had no room. By then it has answered many. */
export const prefetchRetryMs = 5;
/** Ranges of one group that are being read from disk for slow followers. Past it they wait. */
export const groupLogLoadsMax = 4;
/** Bytes of one chunk of a staged file. A file with a larger one is refused. */
export const stagedChunkBytesMax = 32 * 1024 * 1024;
/** Bytes of a staged file that were received and not yet written. Past it the sender waits for the disk. */
export const stagedBehindBytesMax = 2 * 1024 * 1024;
/** Bytes per read of a staged file while it is installed: four chunks of the usual size with their heads. */
export const stagedReadBytes = 1024 * 1024 + 4 * 1024;
/** Leaderships offered per tick for an unfit disk: each costs a look at the members. The rest waits. */
export const handoversPerTickMax = 256;
/** Groups that one compaction slice looks at before it yields to the event loop. */
export const compactionSliceGroupsMax = 256;

assert(commandBytesMax <= hostLimits.groupProposalBytes, 'the largest command fits an idle group');
assert(hostLimits.groupProposalBytes <= hostLimits.hostProposalBytes, 'one group cannot take more than all');
assert(
  (hostLimits.hostProposalBytes + hostLimits.unsyncedBytes) * 1.5 <= logBytesHardMaxDefault * (1 - nearlyFullShare),
  'the entries in flight still fit when the log starts rejecting proposals',
);
assert(engineValueBytesMax <= hostLimits.applyReadBytes, 'any one value can be read');
assert(hostLimits.entryBytes <= hostLimits.applyBatchBytes, 'a common entry fits an engine batch');
