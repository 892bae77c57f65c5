import { assert } from '../../src/base/assert.js';
import { openViewsMax } from '../../src/storage/limits.js';
import { checksumsInFlightMax, copiesMax } from '../limits.js';

/** Maximum retention holds per shard. Each running backup or archive has one, which keeps its changes. */
export const holdsMax = 16;
/** The length of a hold's id, in characters. */
export const holdIdLengthMax = 128;
/**
 * Maximum change logs that a shard inherits from splits and merges, about 30 bytes each. Above this, the
 * oldest changes are dropped.
 */
export const inheritedStreamsMax = 4_096;
/**
 * Maximum timelines of one shard, which gets several only from merges. Above this, a merge replaces the last
 * ones with a single new timeline, so the cursors for their keys can expire.
 */
export const timelineSpansMax: number = inheritedStreamsMax;
/** How often a restored store asks for the timelines that its replicas still need, in milliseconds. */
export const timelineCheckMs = 100;
/** Such requests that a store has in flight, so that 10,000 shards do not wake at once. */
export const timelineRequestsMax = 256;
/** Maximum samples of a shard's revision over time. If a merge exceeds it, every second one is dropped. */
export const revisionMarksMax = 64;
/** How often leaders check their retention and the store deletes dropped changes, in milliseconds. */
export const retentionCheckMs = 1_000;
/** Retention commands that a store proposes per check, so that 10,000 shards do not wake at once. */
export const retentionProposalsMax = 256;
/** Logs that are trimmed in one engine batch. */
export const trimsPerBatchMax = 128;
/** Bytes per page of changes. The last change may exceed it. */
export const changePageBytesMax = 1024 * 1024;
/** Logs that one page of changes reads before it may end early. */
export const streamsPerPageMax = 8;
/** How long a request may wait for changes, in milliseconds. */
export const changeWaitMsMax = 30_000;

/** Open read snapshots per store. Each holds an engine view. Those that serve a single call count separately. */
export const readSnapshotsMax = 16;
export const briefSnapshotsMax = 32;
/** Bytes charged for a collected change in addition to its key and row. */
export const overlayChangeBytes = 160;
/** How long a store waits for its replicas to reach a snapshot's revision, in milliseconds. */
export const snapshotCatchUpMs = 1_000;
/** How often the store checks its replicas during that wait, in milliseconds. */
export const snapshotCatchUpPollMs = 5;
/** Pages of read snapshots that a store reads at a time. */
export const snapshotPagesInFlightMax = 256;

assert(
  checksumsInFlightMax + copiesMax + readSnapshotsMax + briefSnapshotsMax <= openViewsMax - 16,
  'some views are left for Raft snapshots',
);
