import type { EngineSpace } from './account.js';

/** Frees dead bytes that RocksDB would keep. Each configuration of the engine has its own kind. */
export interface SpaceCollector {
  /** Returns false while a flush could start a compaction that does not fit, even if it frees `freedBytes`. */
  allowsFlush(freedBytes: number): boolean;
  /**
   * Starts or ends background work. Returns true while it can free more, and is then called again soon. Writers
   * wait for that long on a full disk. Calls do not overlap each other, but they may overlap measure().
   */
  step(isSpaceLow: boolean): Promise<boolean>;
  /** It is called at least once a second. */
  measure(room: Room): Promise<CollectorSpace>;
}

export interface CollectorSpace extends Pick<EngineSpace, 'collectionBytes'> {
  /** An estimate of the dead bytes that no compaction has found yet. */
  readonly hiddenBytes: number;
  /** Replaces the figure of the binding, if the collector controls RocksDB's compactions. */
  readonly compactionBytes?: number;
}

/** The space that a collector may use. */
export interface Room {
  /** The free space, except what the next flush needs. */
  readonly bytes: number;
  /** What the account reserves beyond a flush's need. Pinned copies must leave it free. */
  readonly reservedBytes: number;
  readonly pinnedBytes: number;
  /** The finished table and blob files, including the pinned ones. */
  readonly listedBytes: number;
  /** What running flushes and compactions have written so far. */
  readonly unfinishedBytes: number;
}

/** What a collector observes of its storage thread. */
export interface Surroundings {
  /** The bytes of all rows that were deleted, and of all large values that were replaced. Partly an estimate. */
  readonly releasedBytes: () => number;
  /** Increases with every write. */
  readonly writes: () => number;
  /** Increases whenever a large range is deleted. */
  readonly largeRanges: () => number;
  readonly room: () => Room;
  /** The ids of the open views in ascending order, which is the order of their opening. */
  readonly views: () => readonly number[];
  /** True while a flush or a compaction is running or due. */
  readonly isBusy: () => boolean;
  readonly nowMs: () => number;
}
