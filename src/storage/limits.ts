import { assert } from '../base/assert.js';
import { frameBytesMax, keyBytesMax, scanBytesMax, valueBytesMax } from '../base/limits.js';

/** The maximum size of an engine key. It fits a prefixed user key and the store's own keys. */
export const engineKeyBytesMax = 8 * 1024;
/** The maximum size of an engine value. It fits the largest user value with its header. */
export const engineValueBytesMax = 64 * 1024 * 1024;
/** The maximum number of keys per getMany, whose response is a single buffer. */
export const getManyKeysMax = 16_384;
/** The default byte limit for the values of one getMany. */
export const getManyBytesMax = 128 * 1024 * 1024;
/** The maximum number of open views. Each pins obsolete files and memory. Snapshots need far fewer. */
export const openViewsMax = 96;
/** The maximum number of open loaders and stagers. Each buffers at most one row. Snapshots need far fewer. */
export const openLoadersMax = 64;
/** The maximum size of a packed row: any row of an engine, with its header. A larger one is corrupt. */
export const packedRowBytesMax = engineKeyBytesMax + engineValueBytesMax + 9;
/** An incomplete row gets at most this multiple of the bytes that have arrived, because its header may be corrupt. */
export const partialRowGrowthMax = 32;

/** Messages in flight to the storage thread. Further requests queue on the sender, where they are batched. */
export const messagesInFlightMax = 2;
/** The target size of one message to the storage thread. It bounds the wait for a reply. */
export const messageBytesMax = 8 * 1024 * 1024;
/** The maximum bytes of pending writes. Above it, the engine fails permanently with `stalled`. */
export const writeBacklogBytesMax: number = 16 * frameBytesMax;
/** The maximum number of pending reads. Further reads fail with `busy`, and the caller sheds load. */
export const readBacklogMax = 100_000;
/** The size of the reusable buffers (slabs) into which batches are packed. */
export const rowSlabBytes = 256 * 1024;
/** The slab size of the memory engine. It is small so that tests exercise slab reuse. */
export const memorySlabBytes = 16 * 1024;
/** Adjacent write() calls are merged into one RocksDB batch, and one WAL record, of up to this size. */
export const mergedBatchBytesMax = 4 * 1024 * 1024;
/**
 * A range with at most this many keys is deleted key by key. A range tombstone is cheaper for larger ranges,
 * but slows every later read of the range until it is compacted away.
 */
export const deleteRangePointsMax = 1_000;
/**
 * The maximum size of a range that is deleted key by key. RocksDB knows the bytes that a range tombstone frees, but not
 * those of a key.
 */
export const deleteRangePointBytesMax = 4 * 1024 * 1024;
/** The maximum bytes of values read for a page of truncated values. It matches the largest ordinary page. */
export const cutPageBytesMax = 16 * 1024 * 1024;
/** A view reads slices of about this size, and buffers at most two beyond the page that it returned. */
export const viewSliceBytes = 512 * 1024;
/** The maximum number of rows in such a slice. */
export const viewSliceRows = 4_096;
/** The gets of a view after which the storage thread lets other requests run. Each may wait for the disk. */
export const viewGetsPerSlice = 16;

/** Gets go to reader threads once a key takes this long on average. A handoff costs a fraction of it. */
export const slowGetMs = 0.2;
/** Scans go to reader threads once finding the first row takes this long on average. */
export const slowSeekMs = 0.6;
/** The assumed minimum read throughput for values, so that large values are not mistaken for delays. */
export const readBytesPerMs = 256 * 1024;
/** The keys that the storage thread reads at once. It bounds the stall when the disk turns slow. */
export const inlineGetKeysMax = 32;
/** A getMany may read this much beyond its limit, so that values of ordinary sizes always fill a batch. */
export const readWindowBytesMin = 1024 * 1024;
/** Large values keep batches small for a few times this long, which covers the pauses of a caller that pages. */
export const largeValueHalfLifeMs = 10_000;
/** The share of the storage thread that reads keys itself to notice that the disk is fast again. */
export const getProbeShare = 0.02;
/** The maximum number of reader threads, and therefore of concurrent disk reads. */
export const readerThreadsMax = 24;
/** The reader threads that start at the same time. Each keeps a processor busy while it loads its code. */
export const readerStartsMax = 2;
/** The share of the reader threads that may run scans. The others stay available for gets. */
export const readerScanShare = 2 / 3;
/** The growth of its buffers at which a reader thread collects garbage, or the storage thread does. */
export const readerGarbageBytes = 2 * 1024 * 1024;
export const storageGarbageBytes = 8 * 1024 * 1024;
/** The maximum number of keys in one job. A read that arrives when all threads are busy waits for one job. */
export const readerJobKeysMax = 8;
/** A reader thread exits after it has been idle for between once and twice this time. */
export const readerIdleMs = 60_000;
/** The young generation of a reader thread's heap, in MiB. A job allocates little, and keeps nothing. */
export const readerYoungHeapMb = 4;
/**
 * The view reads and ingestion steps that may occupy libuv's pool together. Of its four threads, the sync of
 * the engine's WAL takes another one, which leaves one for the Raft log.
 */
export const pooledEngineCallsMax = 2;

/** A frugal allocator returns freed blocks from this size. A socket's read buffer is smaller. */
export const frugalMappedBytes = 128 * 1024;
/** The free bytes that it keeps at the end of each heap, so that small blocks need no system calls. */
export const frugalSpareBytes = 4 * 1024 * 1024;

/** The maximum number of the accelerator's threads for gets, and therefore of their concurrent disk reads. */
export const acceleratedGetThreadsMax = 64;
/** The unit in which the accelerator reads table files, for views and pages of readAheadRowsMin rows. */
export const acceleratedReadAheadBytes = 256 * 1024;
export const readAheadRowsMin = 256;
/** See scan_read_ahead.ts. */
export const scanReadAhead = {
  /** A page of the default size takes less than this if its values are small or cached. */
  slowPageMs: 10,
  activeMs: 10_000,
  /** A shorter page is read before another thread could help it. */
  rowsMin: 32,
  /** A longer page is usually followed by more, so the blobs of several pages are fetched. */
  longPageRowsMin: readAheadRowsMin,
  pages: 4,
} as const;
/** A load ingests only the rows after this many bytes. A smaller load is not worth a file and its syncs. */
export const ingestAfterBytes = 4 * 1024 * 1024;
/** The size of an ingested file. It matches the files that compactions write. */
export const ingestedFileBytes = 64 * 1024 * 1024;
/** An incoming table file goes to the disk in steps of this size, so that its final sync is short. */
export const tableWritebackBytes = 1024 * 1024;
/** The rows of an incoming table file that stay in memory to train its dictionary, which samples 1.6 MB. */
export const tableDictionaryBufferBytes = 2 * 1024 * 1024;
/** The block cache for reading one staged table file from start to end. It needs to hold only the index. */
export const tableReaderCacheBytes = 16 * 1024 * 1024;
/** Ingestion waits while level 0 has this many files. RocksDB compacts it at 4, and slows writes at 20. */
export const ingestLevel0FilesMax = 8;
export const ingestPollMs = 50;
/** The longest such wait for one file. Compactions that have failed would otherwise block a load forever. */
export const ingestWaitMsMax = 10_000;

/** Values from this size go to blob files. A scan needs one read for each, and two would fill a block. */
export const blobBytesMinDefault = 2_048;
/** The lowest such setting. A blob has about 50 bytes of overhead, and a second copy of its key. */
export const blobBytesMinLowest = 512;
/** The maximum size of a blob file. Collecting one needs free space for its live values. */
export const blobFileBytes = 64 * 1024 * 1024;

/** Keys that the harper binding deletes in one background step: a few milliseconds of the storage thread. */
export const harperDeleteSliceKeys = 512;
/** Ranges that the harper binding deletes in the background. Above this, a write waits until one is done. */
export const harperDeferredRangesMax = 4_096;
/** Keys per multi-get of the harper binding, which has no bound on bytes: 256 MiB of the largest values. */
export const harperGetSliceKeys = 32;

/**
 * Index and filter blocks take about 1% of the table files, and are kept in the block cache. A database that
 * is opened with more than this many times the cache's size keeps them outside it. They would not fit, and
 * most gets would read a whole index, since nxtedition cannot partition them.
 */
export const tableBytesPerCacheByteMax = 64;
/** The size above which RocksDB's own LOG file is rotated. */
export const infoLogBytesMax = 1024 * 1024;
/** The rotated LOG files that are kept with nxtedition. harper keeps as many. */
export const oldInfoLogsMax = 4;
/** The interval at which the size of the LOG file is checked with nxtedition, in milliseconds. */
export const infoLogCheckMs = 10_000;

/** One in this many deleted keys becomes a scan checkpoint. Skipping that many takes under 1 ms. */
export const scanCheckpointStride = 512;
/** The maximum number of checkpoints. Above it, every other one is dropped and scans block the thread longer. */
export const scanCheckpointsMax = 16_384;
/** The maximum number of known empty spans. Above it, some are evicted and must be rediscovered. */
export const emptySpansMax = 1_024;
/** How long a scan may skip tombstones before it yields to other requests. */
export const scanHoldMs = 2;
/** The rows and bytes that a scan reads in one iterator step. Such a step takes a fraction of slowStepMs. */
export const scanStepRows = 32;
export const scanStepBytes = 64 * 1024;
/**
 * An iterator step that takes this long is assumed to have skipped many tombstones. The threshold rises up to
 * the maximum while many steps exceed it, as they do on a slow disk.
 */
export const slowStepMs = 1;
export const slowStepMsMax = 32;
/** The maximum number of remembered iterator steps that were slow once. */
export const slowStepsMax = 256;
/** The bytes written per step of a flush with nxtedition: a few milliseconds of the storage thread. */
export const reclaimFillBytes = 4 * 1024 * 1024;
/** The number of level 0 files at which RocksDB compacts them regardless of their size. */
export const reclaimFlushesMax = 4;
/** While space is not scarce, it is reclaimed once about this many bytes were deleted. */
export const reclaimDeletedBytesMin = 32 * 1024 * 1024;
/** Obsolete files of this size are worth a flush. */
export const reclaimObsoleteBytesMin = 8 * 1024 * 1024;
/** While space is not scarce, only one in this many requests reclaims space. A store makes one every 5 s. */
export const reclaimCooldownCalls = 12;

/** The maximum rows that one size estimate counts: about a millisecond of the storage thread. */
export const sizeSliceRows = 2_000;
/** The maximum bytes that one size estimate counts. */
export const sizeSliceBytes = 512 * 1024;
/** The share of the storage thread's time in which sizes that are already known are recounted. */
export const sizeCountShare = 0.01;
/** The counting time that can be saved up, so that a quiet store has exact sizes soon after a change. */
export const sizeCountBurstMs = 300;
/** The most time that one estimate is charged. More than this is usually a pause of the whole thread. */
export const sizeCountChargeMsMax = 25;
/** The time that lookups may add to the average put, and again to each KiB of its value, in milliseconds. */
export const sizeLookupMsPerPut = 0.000_25;
/** However slow lookups are, one in this many small puts makes one. */
export const sizeLookupStrideMax = 2_048;
/** The minimum interval between two saves of the size map. A crash loses the changes since the last one. */
export const sizeSaveIntervalMs = 5_000;
/** The share of the storage thread's time that saving may take. A large map is saved less often. */
export const sizeSaveShare = 0.002;
/** Tombstones split a slice into pieces of scanHoldMs each. Counting stops after this many pieces. */
export const sizePiecesMax = 8;
/** Each estimate also recounts up to sizeSmallBucketsMax buckets that have at most this many keys. */
export const sizeSmallKeys = 64;
export const sizeSmallBucketsMax = 16;
/**
 * Buckets with at most this many keys are recounted even if few or none of their writes were sampled, because
 * such a small sample is unreliable. Initially, the first estimate after any write recounts them. While the
 * counts match expectations, the interval grows up to sizeRecheckEstimatesMax estimates.
 */
export const sizeRecheckKeys = 512;
export const sizeRecheckEstimatesMax = 32;
/** The size map samples one in this many writes on average. */
export const sizeSampleStride = 16;
/** After a thorough estimate, the size map tracks every put of at least this many bytes without sampling. */
export const sizeTrackedPutBytes = 2_048;
/** A bucket of the size map is divided once it has grown by this many bytes since it was counted. */
export const sizeBucketGrowthBytes = 4 * 1024 * 1024;
/** The maximum number of buckets in the size map, at about 200 bytes each. Above it, neighbors are merged. */
export const sizeBucketsMax = 131_072;

/**
 * The range of the adaptive operation count at which a held batch is written. Larger batches are cheaper, but
 * a read that goes to the storage thread may have to wait for one. Each such read therefore resets the count
 * to the minimum. Each full batch doubles it up to the maximum, which takes 0.1 to 0.2 seconds to write.
 */
export const heldOperationsMin = 1_024;
export const heldOperationsMax = 65_536;
/** The size in bytes at which a held batch is written. */
export const heldBytesMax = 20 * 1024 * 1024;
/** The maximum number of free slabs kept for reuse, enough for two held batches of maximum size. */
export const freeSlabsMax: number = (2 * heldBytesMax) / rowSlabBytes;

/** The minimum size of the value cache: a hash table and a few slabs. */
export const cacheBytesMin = 32 * 1024;
/** The positions in the value cache can address 32 GiB of slabs, whose hash table takes 4 GiB more. */
export const valueCacheBytesMax: number = 36 * 1024 ** 3;
/** The cache's hash table has one slot per this many bytes. With smaller rows, the table fills first. */
export const cacheBytesPerSlot = 64;
/** Cached values are evicted in units of this size: about a thousand rows, well under a millisecond. */
export const cacheSlabBytesMax = 256 * 1024;
/** With fewer slabs eviction would be too coarse. */
export const cacheSlabsMin = 4;
/** The number of hashes whose last write is tracked (8 bytes each), so that stale reads are not cached. */
export const cacheGuardsMax = 65_536;
/** The number of range deletes that the cache tracks. Above it, all entries older than the oldest are dropped. */
export const cachedRangesMax = 64;

/** The unsynced batches that the memory engine keeps for crash(). Above it, the oldest counts as durable. */
export const unsyncedBatchesMax = 10_000;

/**
 * The seeks with which a rebuild searches for intact rows between corrupt blocks. Each block takes up to a
 * few thousand. Above this limit, the remaining gaps are dropped, so that the rebuild ends soon.
 */
export const rebuildProbesMax = 65_536;
/** The steps in which each gap is bisected before that search. They do not count against its limit. */
export const gapSearch = {
  stepsMax: 24,
  /** A deep search passes a common prefix of about 60 bytes. */
  deepStepsMax: 512,
  /** Searches are deep until this many have failed among similar gaps (gap_search.ts). */
  deepFailuresMax: 2,
} as const;
/** How many bytes a probe adds to the common prefix of a gap. It covers a row's kind, ids and token. */
export const rebuildProbeBytesMax = 16;

assert(keyBytesMax + 64 <= engineKeyBytesMax, 'a user key with its prefix fits an engine key');
assert(valueBytesMax + 1024 <= engineValueBytesMax, 'a user value with its framing fits an engine value');
assert(scanBytesMax + valueBytesMax <= getManyBytesMax, 'a scan page is within the limits of getMany');
assert(readerScanShare < 1, 'scans leave reader threads for gets');

/** How often an engine that receives calls checks that its files still exist. */
export const neededFilesCheckMs = 1_000;
