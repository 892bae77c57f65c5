import { assert } from '../../base/assert.js';

const MiB = 1024 * 1024;

/**
 * With the accelerator, a store rejects no write while its disk holds `liveFactor` times its live bytes, its
 * pinned bytes and `constantBytes`. The constant covers the WAL, a flush, a compaction of level 0
 * and one step of collection, with the default sizes of the write buffers and of the reserve.
 */
export const spacePromise = { liveFactor: 1.5, constantBytes: 1_280 * MiB } as const;
/**
 * The factor without the accelerator, where the largest compaction can copy nearly everything (binding_space.ts).
 * In one run each, with large values on a tmpfs, nxtedition first rejected a write at 1,295 MiB of live data on a
 * disk of 2,855 MiB, and harper at 1,205 MiB on 1,900 MiB.
 */
export const plainLiveFactor = 2.25;

/** A written byte is on the disk this many times at once: in the Raft log, in the WAL and in a flushed file. */
export const writeCopies = 3;
/** This share of the configured reserve is for the entries that followers receive between two measurements. */
export const followerReserveShare = 1 / 4;
/** A full disk must gain this share of its reserve, so that it does not change state at every measurement. */
export const hysteresisShare = 0.1;
/** While collection lags, writers leave it up to this share of the disk, so that its steps stay efficient. */
export const lagDiskShare = 0.1;
/** They still get this share of that room at each measurement, because collection can lag for many minutes. */
export const lagPaceShare = 1 / 256;
/**
 * Writes of up to `bytesMax` go on without a margin, so that bulk writers do not cost others their leases. In one
 * shortage they may write this share of the configured reserve, which is small beside a step of collection.
 */
export const smallWrites = { bytesMax: 1_024, reserveShare: 1 / 256 } as const;
/**
 * Writers are slowed for at least `msMin` before they are rejected, because files are deleted in the background.
 * They wait for up to `msMax` while collection runs. Both times begin again while it is expected to free enough.
 */
export const slowing = { msMin: 1_000, msMax: 30_000 } as const;

/** Values from this size are remembered, so that their replacement is counted exactly. A sample covers the rest. */
export const trackedValueBytesMin = 16 * 1024;
/** The values that are remembered, at about 50 bytes each. Above it, the smaller ones are left to the sample. */
export const trackedValuesMax = 131_072;

/** When blob_collector.ts works. Unless stated otherwise, shares refer to the bytes of all table and blob files. */
export const collection = {
  /**
   * Relocation runs from `startShare` of known garbage down to `stopShare`, and must free `gainShare` of the bytes
   * that it copies. A push runs once known and suspected garbage reach `deadShare`, of which `hiddenShare` must
   * be suspected. Neither runs for less than `bytesMin`. Work in progress is checked every `pollMs`.
   */
  ample: {
    startShare: 0.25,
    stopShare: 0.2,
    gainShare: 1 / 4,
    deadShare: 0.3,
    hiddenShare: 0.05,
    bytesMin: 8 * MiB,
    pollMs: 250,
  },
  /** The figures while writers wait for space, which then matters more than the cost of copying. */
  scarce: {
    startShare: 0,
    stopShare: 0,
    gainShare: 1 / 8,
    deadShare: 0.02,
    hiddenShare: 0.01,
    bytesMin: MiB,
    pollMs: 50,
  },
  /** After smaller changes, pushes are this far apart, and rewrite table files at no more than this rate. */
  pushIntervalMsMin: 300_000,
  pushBytesPerMs: 256,
  /** With ample space, small entries are pushed once less than `hiddenShare` was released for this long. */
  quietMs: 4_000,
  /**
   * A relocation waits while large ranges are deleted at intervals below `gapMs`, as when replicas leave the
   * store. It waits for at most `waitMsMax`, because placement expects the space within five minutes, and
   * only until the files have grown by `growthShare`.
   */
  removals: { gapMs: 60_000, waitMsMax: 180_000, growthShare: 0.05 },
  /** One compaction relocates this much, or this share of the blob files if that is less. */
  stepBytes: 256 * MiB,
  stepShare: 1 / 8,
  /** It relocates more if it would otherwise spend its time on rewriting table files. */
  stepBytesPerTableByte: 4,
  /** Blob files are merged if there are this many, plus one for each `smallFileBytes` of the database. */
  smallFilesMax: 256,
  smallFileBytes: 8 * MiB,
} as const;

/** The sizes with which compaction_guard.ts makes compactions fit. */
export const compactionSizes = {
  /** RocksDB's default limit for the input of a compaction. */
  ampleBytes: 1_600 * MiB,
  /** What flushes can add to level 0 before it is compacted. */
  level0Bytes: 256 * MiB,
  /** With little room, a new table file overlaps only this much of the next level, or else one of its files. */
  tightBytes: 32 * MiB,
  /** With little room, new table files have at most this size, because RocksDB preallocates each. */
  tightFileBytes: 16 * MiB,
  /** A file is split into this many pieces at a time. */
  pieces: 16,
  /** RocksDB cuts files only between its blocks of 4 KiB, or else after every key, which a file this small allows. */
  finestBytes: 8 * 1024,
  /** Files that range tombstones join are cut after every key too, if that makes no more files than this. */
  finestRows: 1_024,
  /** While a view is open, compactions free nothing, and this many may follow each other between two checks. */
  pinnedCompactions: 4,
} as const;

assert(1 / (1 - collection.ample.deadShare) < spacePromise.liveFactor, 'collection starts before the promise ends');
assert(1 + collection.scarce.gainShare < spacePromise.liveFactor, 'the garbage that is not worth a copy is tolerable');
