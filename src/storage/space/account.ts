/** Where the space of a store's disk is. Live, dead and pinned bytes add up to the bytes that the store uses. */
export interface SpaceFigures {
  /** The size of the file system. Other programs may use a part of it. */
  readonly totalBytes: number;
  /** The free space of the file system, which includes `reservedBytes`. */
  readonly freeBytes: number;
  /** The store's files, except for their dead and pinned bytes. It includes the Raft log. */
  readonly liveBytes: number;
  /** Deleted and replaced data that collection can free. */
  readonly deadBytes: number;
  /** Deleted and replaced data that open snapshots keep on the disk. */
  readonly pinnedBytes: number;
  /** The free space that is set aside for the store's own work. Writes are rejected if no more is free. */
  readonly reservedBytes: number;
}

/** The engine's part of the account. */
export interface EngineSpace {
  readonly deadBytes: number;
  readonly pinnedBytes: number;
  /** The most that flushes and compactions may add to the files before they delete their inputs. */
  readonly workBytes: number;
}

export const noEngineSpace: EngineSpace = { deadBytes: 0, pinnedBytes: 0, workBytes: 0 };
