import { emptyConfState } from '../../src/raft/confchange/conf_state.js';
import type { LogEntry, SnapshotMeta } from '../../src/raft/message.js';
import { MemoryRaftStorage } from '../raft/support/memory_storage.js';

export class ScriptStorageError extends Error {}

/** The storage model of the conformance files (FORMAT.md section 8). */
export class ScriptStorage extends MemoryRaftStorage {
  /** The snapshots that the state machine could be restored from. Followers are sent the last one. */
  readonly history: SnapshotMeta[];
  #snapshotIndex = 0;

  constructor(bootstrap: SnapshotMeta | null) {
    super(emptyConfState);
    if (bootstrap !== null) this.reset(bootstrap);
    this.history = [bootstrap ?? { index: 0, term: 0, confState: emptyConfState }];
  }

  override snapshot(): SnapshotMeta | null {
    return this.history[this.history.length - 1] ?? null;
  }

  override reset(snapshot: SnapshotMeta): void {
    if (snapshot.index <= this.#snapshotIndex) {
      throw new ScriptStorageError('requested index is older than the existing snapshot');
    }
    this.#snapshotIndex = snapshot.index;
    super.reset(snapshot);
  }

  override append(entries: readonly LogEntry[]): void {
    super.append(entries.filter((entry) => entry.index >= this.firstIndex()));
  }

  override compact(index: number): void {
    if (index < this.firstIndex()) {
      throw new ScriptStorageError('requested index is unavailable due to compaction');
    }
    super.compact(index);
  }
}
