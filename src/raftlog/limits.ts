import { assert } from '../base/assert.js';
import { commandBytesMax } from '../base/limits.js';

const KiB = 1024;
const MiB = 1024 * KiB;

/** A segment: a change to the next one costs four syncs and should be rare, recycling should come soon. */
export const segmentBytesDefault = 64 * MiB;
/** The smallest segment that makes sense; tests use it. */
export const segmentBytesMin = 4 * KiB;
/** Recently written log bytes kept in memory for followers and the apply loop. */
export const cacheBytesMaxDefault = 64 * MiB;
/**
 * Memory for the log comes in arenas of this size. A batch lies in one of them, so this bounds batches, too:
 * a sync must not hold up the next batch for long. A single write() above it gets an arena of its own.
 */
export const arenaBytesMax = 1 * MiB;
/** Arenas that wait to be used again. More of them come free at once only after the disk stood still. */
export const spareArenasMax = 4;
/** Entries that were read back from disk and wait to be used. Past it the oldest are forgotten. */
export const loadedBytesMax = 32 * MiB;
/** One write() call. Offsets within a segment have 32 bits on disk, so this keeps a batch far below them. */
export const writeBytesMax = 1024 * MiB;
/** One read when entries are loaded or moved. Bounds the memory per load. */
export const readBytesMax = 4 * MiB;
/** Entries of one load: the cost of small entries depends on their number, not their bytes. */
export const loadEntriesMax = 16_384;
/** Up to this many bytes between two wanted entries are read, since that is cheaper than a second read. */
export const readGapBytesMax = 16 * KiB;
/** Recycled segments kept ready. Others are removed. */
export const spareSegmentsMax = 2;
/** Above this size garbage collection no longer waits until half of the log is garbage. */
export const logBytesMaxDefault = 1024 * MiB;
/**
 * The log's files never take more than this. Before that, entries are refused (RaftLogError `full`).
 * `reserveSegments` are left for what frees space: compactions, drops and garbage collection. Twice what the
 * host lets groups keep.
 */
export const logBytesHardMaxDefault = 8 * 1024 * MiB;
/** Segments that entries may not use: two spares, one made ahead, three for what frees space. */
export const reserveSegments = 6;
/** From this share of the hard bound on the log's owner must refuse proposals and compact. */
export const pressureShare: number = 0.75;
/** From this share on no entries should be proposed or accepted. Those in flight have room in the rest. */
export const nearlyFullShare = 0.875;
/** Groups that garbage collection looks at before it yields to the event loop. */
export const collectorGroupsPerTurn = 1024;
/** Slots that garbage collection looks at before it yields to the event loop: about a millisecond. */
export const collectorSlotsPerTurn = 131_072;
/** How much of a segment garbage collection moves at a time: some thousand entries, a few milliseconds. */
export const collectorWindowBytes = 256 * KiB;
/** How many bytes garbage collection counts for moving a group's newest record. */
export const restingRecordBytes = 40;
/** A new segment is synced each time so much was filled. One long sync would hold up those of batches. */
export const fillSyncBytes = 4 * MiB;
/** Entries of one page of an inspection. */
export const inspectEntriesMax = 4096;
/** Damaged stretches that are described one by one. Others are only counted. */
export const lossesToldMax = 256;
/** Sync durations kept for the percentiles. */
export const syncSamplesMax = 512;
/** Bounds of the histogram of sync durations, from a fast disk to a stall. */
export const syncSecondsBounds: readonly number[] = [
  0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
];
/** Bounds of the histogram of batch sizes, in bytes on disk. */
export const batchBytesBounds: readonly number[] = [1, 4, 16, 64, 256, 1_024, 4_096, 16_384].map((kib) => kib * KiB);

assert(commandBytesMax * 2 <= segmentBytesDefault, 'the largest command fits a segment twice');
assert(spareSegmentsMax + 4 <= reserveSegments, 'the reserve holds the spares, the segment made ahead, and three more');
assert(logBytesMaxDefault < logBytesHardMaxDefault * pressureShare, 'garbage is collected before any refusal');
assert(pressureShare < nearlyFullShare, 'compaction is forced before entries are rejected');
assert(arenaBytesMax * 4 <= cacheBytesMaxDefault, 'the cache can evict in small steps');
assert(arenaBytesMax < (batchBytesBounds.at(-1) ?? 0), 'batches lie between bounds');
assert(commandBytesMax <= loadedBytesMax, 'the largest entry can be loaded');
