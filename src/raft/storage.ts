import type { ConfState, LogEntry, HardState, SnapshotMeta } from './message.js';

/** `pending` means that the entries are only on disk and the host is loading them. */
export type EntriesUnavailable = 'compacted' | 'unavailable' | 'pending';

/**
 * The core's read-only interface to the stored log. All methods are synchronous and do no I/O. If entries are
 * only on disk, the implementation returns `pending`, starts loading them, and calls RawNode.entriesLoaded()
 * later.
 */
export interface RaftStorage {
  initialState(): { hardState: HardState | null; confState: ConfState };
  /** Returns the index of the first retained entry. The term at firstIndex - 1 is also available. */
  firstIndex(): number;
  /** Returns the index of the last entry that was appended to storage (see RaftLog). */
  lastIndex(): number;
  /** Returns the term at `index`, for firstIndex - 1 <= index <= lastIndex. It is never `pending`. */
  term(index: number): number | 'compacted' | 'unavailable';
  /**
   * Returns as many entries of [lo, hi) as fit into `maxBytes` by data length, but at least one. Returns
   * `compacted` if `lo` is below firstIndex.
   */
  entries(lo: number, hi: number, maxBytes: number): readonly LogEntry[] | EntriesUnavailable;
  /** Returns a snapshot to send to a follower, or null if none is ready yet. */
  snapshot(): SnapshotMeta | null;
  /**
   * Returns true if the leader may apply this committed entry of its own term before the entry is durable
   * here (INV-28). After a crash, the host must then restart the log at the applied position. The default is
   * false.
   */
  mayApplyUnsynced?(entry: LogEntry): boolean;
  /** Asked at the start. Returns true if the state machine has given up its state (roles/lost_state.ts). */
  needsSnapshot?(): boolean;
}
