import { assert } from '../base/assert.js';
import { frameBytesMax, keyBytesMax, scanBytesMax, valueBytesMax } from '../base/limits.js';

/** An engine key. A user key with its prefix fits with room for the store's own rows. */
export const engineKeyBytesMax = 8 * 1024;
/** An engine value. The largest user value with its framing fits; larger rows belong in more rows. */
export const engineValueBytesMax = 64 * 1024 * 1024;
/** Keys of one getMany. Larger sets are several calls; the reply of one call is one buffer. */
export const getManyKeysMax = 16_384;
/** Bytes of the values of one getMany whose caller names no bound. Past it the call fails with `tooLarge`. */
export const getManyBytesMax = 128 * 1024 * 1024;
/** Open views. Each pins obsolete files and memory until it is closed; snapshots in flight are far fewer. */
export const openViewsMax = 64;
/** Loaders that are open. Each holds a row at most; snapshots that are being installed are far fewer. */
export const openLoadersMax = 64;
/** Bytes of one packed row. All locks and records of a key are in one; a longer one is damage. */
export const packedRowBytesMax = 48 * 1024 * 1024;

/** Messages that the storage thread may have. With more, requests would wait where none can be merged. */
export const messagesInFlightMax = 2;
/** Bytes of one message to the storage thread. More go with the next one. Bounds the wait for a reply. */
export const messageBytesMax = 8 * 1024 * 1024;
/** Bytes of writes that have not been answered. Past it the engine fails for good (`stalled`). */
export const writeBacklogBytesMax = 1024 * 1024 * 1024;
/** Reads that have not been answered. Past it a read fails with `busy`; the caller sheds load. */
export const readBacklogMax = 100_000;
/** Batches are packed into buffers of this size, which are used again. */
export const rowSlabBytes = 256 * 1024;
/** The same in the memory engine: small, so that tests use them again soon. */
export const memorySlabBytes = 16 * 1024;
/** How many of them are kept for later: enough for two of the largest held batches. */
export const freeSlabsMax = 160;
/** Neighbouring write() calls become one RocksDB batch up to this size: one record of its log. */
export const mergedBatchBytesMax = 4 * 1024 * 1024;
/**
 * A range of at most this many keys is deleted key by key. A range tombstone is cheaper for more keys,
 * but costs every later read of the range until it is compacted away.
 */
export const deleteRangePointsMax = 1_000;
/** Bytes of values read for a page with only their beginnings: as many as the largest whole pages have. */
export const cutPageBytesMax = 16 * 1024 * 1024;
/** A view reads slices of about this size, and holds one at most beyond the page that it returned. */
export const viewSliceBytes = 512 * 1024;
/** Rows of one such slice. */
export const viewSliceRows = 4_096;

/** Keys that the harper binding deletes in one background step: a few milliseconds of the storage thread. */
export const harperDeleteSliceKeys = 512;
/** Ranges that it deletes in the background. Above this limit a write waits until one of them is finished. */
export const harperDeferredRangesMax = 4_096;
/** Keys per multi-get of the harper binding, which has no bound on bytes: 256 MiB of the largest values. */
export const harperGetSliceKeys = 32;
/** Bytes of one of RocksDB's own LOG files with the harper binding, which keeps five. */
export const harperInfoLogBytes = 1024 * 1024;

/** A scan may stop at one in so many deleted keys: they are passed in a fraction of a millisecond. */
export const fenceStride = 512;
/** How many such keys are remembered. Past it every other one goes, and scans hold the thread longer. */
export const fencesMax = 16_384;
/** Ranges that are known to be empty. Past it some are forgotten, and found again. */
export const emptySpansMax = 1_024;
/** How long a scan may pass deleted rows before other requests go first, milliseconds. */
export const scanHoldMs = 2;
/** If the step from one row to the next takes this long, many deleted rows are between them, milliseconds. */
export const slowStepMs = 1;
/** How many steps that were slow once are remembered. */
export const suspectsMax = 256;
/** Bytes that one step of reclaiming space writes: a few milliseconds of the storage thread. */
export const reclaimFillBytes = 4 * 1024 * 1024;
/** Space is reclaimed only with this much free: enough for a write buffer's log and its table file. */
export const reclaimRoomBytes = 96 * 1024 * 1024;
/** Files at level 0 at which RocksDB merges them, whatever their size. */
export const reclaimPushesMax = 4;
/** While space is not scarce, only one in this many requests reclaims space. A store makes one every 5 s. */
export const reclaimRestCalls = 12;

/** The most rows that one question for a size counts: about a millisecond of the storage thread. */
export const sizeSliceRows = 2_000;
/** The most bytes that one question for a size counts. */
export const sizeSliceBytes = 512 * 1024;
/** Deleted rows divide a slice into pieces of scanHoldMs. With more pieces than this it ends early. */
export const sizePiecesMax = 8;
/** Besides, one question counts small buckets: of at most so many keys, and at most so many of them. */
export const sizeSmallKeys = 64;
export const sizeSmallBucketsMax = 16;
/**
 * Buckets of at most this many keys are counted again even if few or none of their writes were noted, since
 * so few notes say little. At first that happens with the next question after any write. While the counts
 * bring no surprise, it takes more and more questions, up to the number below.
 */
export const sizeRecheckKeys = 512;
export const sizeRecheckQuestionsMax = 32;
/** One in this many writes, on average, is noted in the map of sizes. */
export const sizeNoteStride = 16;
/** Buckets of the map of sizes, about 200 bytes each. Past it neighbours are joined and sizes get coarser. */
export const sizeBucketsMax = 131_072;

/**
 * A held batch is written at this many operations. Fewer, larger batches cost less, but a read that comes to
 * the storage thread may have to wait for one: so each such read takes the bound back to the lower figure,
 * and each full batch without one doubles it, up to the other: one or two tenths of a second.
 */
export const heldOperationsMin = 1_024;
export const heldOperationsMax = 65_536;
/** The same in bytes. */
export const heldBytesMax = 20 * 1024 * 1024;

/** The smallest cache of values that works: a table and a few slabs. */
export const cacheBytesMin = 32 * 1024;
/** Default memory of the value cache: about two hundred thousand values of 256 bytes. */
export const cacheBytesDefault = 64 * 1024 * 1024;
/** The cache's table has a slot for so many bytes of cache. If rows are smaller, it is full first. */
export const cacheBytesPerSlot = 64;
/** Cached values are evicted in units of this size: about a thousand rows, well under a millisecond. */
export const cacheSlabBytesMax = 256 * 1024;
/** With fewer slabs eviction would be too coarse. */
export const cacheSlabsMin = 4;
/** Hashes whose last write is remembered, 8 bytes each: no read is kept that began before it. */
export const cacheGuardsMax = 65_536;
/** Deleted ranges that the cache remembers. Past it all entries older than the oldest one are dropped. */
export const cachedRangesMax = 64;

/** Batches that the memory engine keeps for crash(). Past it the oldest counts as on disk. */
export const unsyncedBatchesMax = 10_000;

assert(keyBytesMax + 64 <= engineKeyBytesMax, 'a user key with its prefix fits an engine key');
assert(valueBytesMax + 1024 <= engineValueBytesMax, 'a user value with its framing fits an engine value');
assert(scanBytesMax + valueBytesMax <= getManyBytesMax, 'what one scan returns may be asked for by key, too');
assert(frameBytesMax <= writeBacklogBytesMax / 8, 'several of the largest frames fit the write backlog');
assert(cacheBytesMin <= cacheBytesDefault, 'the default cache is large enough');
assert(2 * heldBytesMax <= freeSlabsMax * rowSlabBytes, 'batches that follow each other need no new slabs');
