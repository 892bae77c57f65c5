import { assert } from '../../base/assert.js';
import { commandBytesMax } from '../../base/limits.js';

const KiB = 1024;
const MiB = 1024 * KiB;

/** The segment size. It balances rare rollovers, which cost four syncs each, against early recycling. */
export const segmentBytesDefault = 64 * MiB;
/** The size of a new log's segments, unless a smaller one is configured. An idle server then takes little space. */
export const firstSegmentBytes = 8 * MiB;
/** A log that fills a segment faster than this doubles the size of new segments, up to the configured size. */
export const segmentGrowthMs = 600_000;
/** The smallest supported segment size, used by tests. */
export const segmentBytesMin = 4 * KiB;
/** Recently written log bytes kept in memory for followers and the apply loop. */
export const cacheBytesMaxDefault = 64 * MiB;
/**
 * The size of the arenas in which the log allocates memory. A batch must fit into one arena, so this also
 * limits the batch size and thus how long a sync delays the next batch. A single larger write() gets its own
 * arena.
 */
export const arenaBytesMax = 1 * MiB;
/** Arenas grow from this size with the cache, because a test or a simulation opens many short logs. */
export const firstArenaBytes = 64 * KiB;
/** The maximum number of free arenas kept for reuse. More are freed together only after a disk stall. */
export const spareArenasMax = 4;
/** The maximum size of one write() call. It keeps a batch well within a segment's 32-bit offsets. */
export const writeBytesMax = 1024 * MiB;
/** The maximum size of one read when loading or relocating entries. A larger entry is read alone. */
export const readBytesMax = 256 * KiB;
/** The concurrent reads of all loads. Further ones wait, because writes of the log need the same threads. */
export const loadReadsMax = 16;
/** The maximum number of entries per load. The cost of small entries depends on their count, not their size. */
export const loadEntriesMax = 16_384;
/** Reads of two entries are merged across a gap of up to this size, which is cheaper than a second read. */
export const readGapBytesMax = 64 * KiB;
/** The maximum number of recycled segment files kept for reuse. Additional ones are deleted. */
export const spareSegmentsMax = 2;
/** Above this size garbage collection no longer waits until half of the log is garbage. */
export const logBytesMaxDefault = 1024 * MiB;
/**
 * The hard limit on the total size of the log's files. New entries are rejected earlier (RaftLogError
 * `full`), which leaves `reserveSegments` for operations that free space: compactions, drops and garbage
 * collection. The default is twice what the host lets its groups retain.
 */
export const logBytesHardMaxDefault = 8 * 1024 * MiB;
/** Segments that new entries may not use: the spares, one preallocated, and three for freeing space. */
export const reserveSegments: number = spareSegmentsMax + 4;
/** The largest segment with which the hard bound holds the reserve and two segments. */
export const logSegmentBytesMax: number = Math.floor(logBytesHardMaxDefault / (reserveSegments + 2));
/** Above this fraction of the space for entries, the log's owner must apply backpressure and compact. */
export const pressureShare: number = 0.75;
/** Above this fraction, no entries should be proposed or accepted. The rest is for entries in flight. */
export const nearlyFullShare = 0.875;
/** The number of groups that garbage collection scans before it yields to the event loop. */
export const collectorGroupsPerYield = 1024;
/** The number of slots that garbage collection scans before it yields (about a millisecond of work). */
export const collectorSlotsPerYield = 131_072;
/** The bytes of a segment that garbage collection relocates at a time (a few milliseconds of work). */
export const collectorWindowBytes = 256 * KiB;
/** The estimated cost, in bytes, of relocating a group's newest record during garbage collection. */
export const groupRecordBytes = 40;
/** Preallocation syncs after this many bytes, because one long sync would delay the syncs of batches. */
export const fillSyncBytes = 4 * MiB;
/** The number of entries per page in an inspection. */
export const inspectEntriesMax = 4096;
/** The maximum number of corrupt regions reported individually. Further ones are only counted. */
export const lossesReportedMax = 256;
/** Sync durations kept for the percentiles. */
export const syncSamplesMax = 512;
/** Bounds of the histogram of sync durations, from a fast disk to a stall. */
export const syncSecondsBounds: readonly number[] = [
  0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
];
/** Bounds of the histogram of batch sizes, in bytes on disk. */
export const batchBytesBounds: readonly number[] = [1, 4, 16, 64, 256, 1_024, 4_096, 16_384].map((kib) => kib * KiB);

/** A server writes an empty batch at this interval, so that its log leaves any copy of it behind. */
export const logAdvanceMs = 1_000;
/** A connected run counts as alive for this long after its log has advanced, which allows for delays. */
export const runAliveMs = 3 * logAdvanceMs;
/** The interval at which a server saves the log positions of others. A crash loses the newer ones. */
export const witnessSaveMs = 3_000;
/** The servers whose ancestries and anchors a directory keeps. Further servers go without an anchor. */
export const witnessedHostsMax = 1_024;
/** The runs of replaced copies that a witness keeps for one server. A copy adds at most 64, however often it starts. */
export const copiedRunsMax = 1_024;

assert(commandBytesMax * 2 <= segmentBytesDefault, 'the largest command fits a segment twice');
assert(logBytesMaxDefault < logBytesHardMaxDefault * pressureShare, 'garbage is collected before writes are rejected');
assert(pressureShare < nearlyFullShare, 'compaction is forced before entries are rejected');
assert(arenaBytesMax * 4 <= cacheBytesMaxDefault, 'the cache can evict in small steps');
assert(arenaBytesMax < (batchBytesBounds.at(-1) ?? 0), 'the batch size limits are ordered');

/** How often a server checks that the files of its log still exist, and how often while it writes nothing. */
export const fileCheckMs = 1_000;
export const idleFileCheckMs = 5_000;
