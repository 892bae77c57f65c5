import { assert, must } from '../../base/assert.js';
import { markReached } from '../../base/coverage_marks.js';
import { appendCompact } from '../../base/short_list.js';
import { entryOverheadBytes } from '../limits.js';
import { entriesBytes, EntryType, noEntries, type LogEntry, type SnapshotMeta } from '../message.js';
import type { RaftStorage } from '../storage.js';

/**
 * The core's view of the log: stable entries in storage, followed by unstable entries in memory. Entries from
 * `offset` on are not yet known to be durable. The same holds for a pending snapshot, which replaces the log
 * before `offset`. Entries before `handedOut` have been handed to the host in a Ready for writing.
 *
 *      stable (storage)   │ handed out │ not handed out yet
 *     ────────────────────┼────────────┼───────────────────
 *                       offset     handedOut             end
 *
 *     firstIndex ... applied <= applying <= commit <= lastIndex
 *
 * `applying` is the last entry delivered to the state machine. `commit` never decreases (INV-7).
 */
export class CoreLog {
  /**
   * The term in which this replica leads, or 0. Only entries of this term may be applied before they are
   * durable, because the replica synced the term and its whole earlier log to win the election (INV-28).
   */
  leadingTerm = 0;
  /** True while the state machine has no state to apply entries to (roles/lost_state.ts). */
  needsSnapshot: boolean;
  #unstable: LogEntry[] = [];
  #offset: number;
  #handedOut: number;
  #unstableSnapshot: SnapshotMeta | null = null;
  #snapshotHandedOut = false;
  readonly #storage: RaftStorage;
  readonly #applyingBytesMax: number;
  /** False with async storage writes, where a committed entry normally waits until it is durable (INV-16). */
  readonly #allowUnstable: boolean;
  #commitIndex: number;
  #applyingIndex: number;
  #appliedIndex: number;
  /** Bytes delivered to the state machine and not yet applied. */
  #applyingBytes = 0;
  /** While true, no more committed entries are delivered until some are applied. */
  #applyingPaused = false;
  /** True while the next committed entries are being loaded from disk. */
  #committedLoading = false;

  constructor(storage: RaftStorage, applyingBytesMax: number, allowUnstable: boolean) {
    this.#storage = storage;
    this.needsSnapshot = storage.needsSnapshot?.() === true;
    this.#applyingBytesMax = applyingBytesMax;
    this.#allowUnstable = allowUnstable;
    this.#offset = storage.lastIndex() + 1;
    this.#handedOut = this.#offset;
    // Only applied entries are compacted, so everything before the first stored entry is committed.
    this.#commitIndex = storage.firstIndex() - 1;
    this.#applyingIndex = this.#commitIndex;
    this.#appliedIndex = this.#commitIndex;
  }

  get commit(): number {
    return this.#commitIndex;
  }

  get applied(): number {
    return this.#appliedIndex;
  }

  /** The index of the last durable entry. */
  get stableIndex(): number {
    return this.#offset - 1;
  }

  /** The snapshot that is not yet durable, whether or not a Ready has delivered it. */
  get pendingSnapshot(): SnapshotMeta | null {
    return this.#unstableSnapshot;
  }

  firstIndex(): number {
    return this.#unstableSnapshot === null ? this.#storage.firstIndex() : this.#unstableSnapshot.index + 1;
  }

  lastIndex(): number {
    return this.#offset + this.#unstable.length - 1;
  }

  /** Returns the term of an entry, or null if it is compacted or beyond the end of the log. */
  term(index: number): number | null {
    if (index >= this.#offset) return this.#unstable[index - this.#offset]?.term ?? null;
    if (this.#unstableSnapshot?.index === index) return this.#unstableSnapshot.term;
    if (index + 1 < this.firstIndex()) return null;
    const term = this.#storage.term(index);
    return typeof term === 'number' ? term : null;
  }

  lastTerm(): number {
    const term = this.term(this.lastIndex());
    assert(term !== null, 'raft: the term of the last entry is known');
    return term;
  }

  matchesTerm(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /**
   * Returns true if the given log has a higher last term than this one, or the same last term and at least
   * the same length (Raft §5.4.1; INV-4).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    const own = this.lastTerm();
    return lastTerm > own || (lastTerm === own && lastIndex >= this.lastIndex());
  }

  /** Appends an entry on the leader, whose log is append-only (INV-2). */
  append(entry: LogEntry): void {
    assert(entry.index === this.lastIndex() + 1, 'raft: a leader appends at the end');
    this.#unstable = appendCompact(this.#unstable, entry);
  }

  /**
   * Appends the leader's entries after the entry (index, term), replacing any that conflict (Raft §5.3;
   * INV-3, INV-5). Returns the last index known to match the leader's log, or null if this log does not
   * contain (index, term).
   */
  appendFromLeader(index: number, term: number, entries: readonly LogEntry[]): number | null {
    if (!this.matchesTerm(index, term)) return null;
    for (const entry of entries) {
      if (this.matchesTerm(entry.index, entry.term)) continue;
      assert(entry.index > this.#commitIndex, () => `raft: committed entry ${String(entry.index)} is never replaced`);
      this.#replaceFrom(entry.index, entries);
      break;
    }
    return index + entries.length;
  }

  /** Replaces the log from index `start` on with the corresponding part of `entries`. */
  #replaceFrom(start: number, entries: readonly LogEntry[]): void {
    assert(start <= this.lastIndex() + 1, 'raft: no gap in the log');
    if (start < this.#offset) {
      // The new entries overwrite durable entries, so the whole unstable suffix is discarded too.
      this.#unstable = [];
      this.#offset = start;
    } else if (start <= this.lastIndex()) {
      this.#unstable.length = start - this.#offset;
    }
    this.#handedOut = Math.min(this.#handedOut, start);
    for (const entry of entries) if (entry.index >= start) this.#unstable = appendCompact(this.#unstable, entry);
  }

  /**
   * Returns the last position at which this log may match another log whose entries up to `index` have terms
   * of at most `term`. That is the largest index not above `index` whose term here is at most `term`. The
   * returned term is 0 if it is no longer known. See handleRejection (roles/leader.ts) for an example.
   */
  findConflictByTerm(index: number, term: number): { index: number; term: number } {
    for (let i = index; i > 0; i--) {
      const own = this.term(i);
      if (own === null) return { index: i, term: 0 };
      if (own <= term) return { index: i, term: own };
    }
    return { index: 0, term: 0 };
  }

  /** Advances the commit index. It never decreases (INV-7). */
  commitTo(index: number): void {
    if (index <= this.#commitIndex) return;
    assert(index <= this.lastIndex(), () => `raft: commit ${String(index)} is in the log`);
    this.#commitIndex = index;
  }

  /**
   * Commits up to `index` if that entry has the given term (INV-6, Raft §5.4.2). Returns true if the commit
   * index advanced.
   */
  maybeCommit(index: number, term: number): boolean {
    if (index <= this.#commitIndex || !this.matchesTerm(index, term)) return false;
    this.commitTo(index);
    return true;
  }

  /** Discards the log and restarts it after the snapshot. */
  restore(snapshot: SnapshotMeta): void {
    assert(snapshot.index > this.#commitIndex, 'raft: a restored snapshot is ahead of the commit index');
    this.#commitIndex = snapshot.index;
    this.needsSnapshot = false;
    this.#unstable = [];
    this.#offset = snapshot.index + 1;
    this.#handedOut = this.#offset;
    this.#unstableSnapshot = snapshot;
    this.#snapshotHandedOut = false;
  }

  hasNextEntries(): boolean {
    return this.#handedOut <= this.lastIndex();
  }

  /** Returns the entries that no Ready has delivered for writing yet. */
  nextEntries(): readonly LogEntry[] {
    return this.hasNextEntries() ? this.#unstable.slice(this.#handedOut - this.#offset) : noEntries;
  }

  /** Returns the pending snapshot if no Ready has delivered it yet. */
  nextSnapshot(): SnapshotMeta | null {
    return this.#snapshotHandedOut ? null : this.#unstableSnapshot;
  }

  /** Records that all unstable entries and the snapshot have been delivered for writing. */
  acceptInProgress(): void {
    this.#handedOut = this.lastIndex() + 1;
    this.#snapshotHandedOut = true;
  }

  /**
   * Marks the entries up to (index, term) as durable (INV-16). A stale report is ignored: the entry at
   * `index` has since been replaced, or is already known to be durable.
   */
  stableTo(index: number, term: number): void {
    if (index < this.#offset || this.term(index) !== term) return;
    assert(index < this.#handedOut, 'raft: only entries that were handed out become durable');
    this.#unstable = index === this.lastIndex() ? [] : this.#unstable.slice(index + 1 - this.#offset);
    this.#offset = index + 1;
  }

  /** Marks the snapshot as durable. */
  stableSnapshotTo(index: number): void {
    if (this.#unstableSnapshot?.index === index) this.#unstableSnapshot = null;
  }

  /** Sets the commit index and the applied index at startup (INV-7). */
  startAt(commit: number, applied: number): void {
    this.commitTo(commit);
    assert(applied <= this.#commitIndex, 'raft: only committed entries were applied');
    this.#appliedIndex = Math.max(this.#appliedIndex, applied);
    this.#applyingIndex = this.#appliedIndex;
  }

  /** Returns the last index that may be delivered to the state machine. */
  #appliableIndex(): number {
    if (this.#allowUnstable) return this.#commitIndex;
    let index = Math.min(this.#commitIndex, Math.max(this.stableIndex, this.#applyingIndex));
    while (index < this.#commitIndex && this.#mayApplyUnsynced(index + 1)) index++;
    return index;
  }

  #mayApplyUnsynced(index: number): boolean {
    const entry = must(this.#unstable[index - this.#offset], 'an entry that is not durable');
    if (entry.term !== this.leadingTerm || entry.type !== EntryType.EntryNormal) return false;
    return this.#storage.mayApplyUnsynced?.(entry) === true;
  }

  hasNextCommitted(): boolean {
    if (this.#applyingPaused || this.#committedLoading || this.#unstableSnapshot !== null) return false;
    return this.#applyingIndex < this.#appliableIndex() && !this.needsSnapshot;
  }

  /** Returns the next committed entries, each exactly once (INV-5). Returns none while they are loading. */
  takeCommitted(): readonly LogEntry[] {
    if (!this.hasNextCommitted()) return noEntries;
    const budget = this.#applyingBytesMax - this.#applyingBytes;
    const found = this.slice(this.#applyingIndex + 1, this.#appliableIndex() + 1, budget);
    assert(found !== 'compacted', 'raft: no entry is compacted before it is applied');
    if (found === 'pending') {
      this.#committedLoading = true;
      return noEntries;
    }
    const last = found[found.length - 1];
    assert(last !== undefined && last.index > this.#applyingIndex, 'raft: committed entries are handed out once');
    if (!this.#allowUnstable && last.index > this.stableIndex) markReached('applied-before-sync');
    this.#applyingIndex = last.index;
    this.#applyingBytes += entriesBytes(found);
    // If the page ended early, the remaining budget is smaller than the next entry.
    this.#applyingPaused =
      this.#applyingBytes >= this.#applyingBytesMax || this.#applyingIndex < this.#appliableIndex();
    return found;
  }

  /** Records that the state machine has applied entries up to `index`, which must be committed (INV-7). */
  appliedTo(index: number, bytes: number): void {
    assert(index <= this.#commitIndex, () => `raft: applied ${String(index)} is committed`);
    assert(index >= this.#appliedIndex, () => `raft: applied ${String(index)} does not move back`);
    this.#appliedIndex = index;
    this.#applyingIndex = Math.max(this.#applyingIndex, index);
    this.#applyingBytes = Math.max(0, this.#applyingBytes - bytes);
    this.#applyingPaused = this.#applyingBytes >= this.#applyingBytesMax;
  }

  entriesLoaded(): void {
    this.#committedLoading = false;
  }

  /** Returns a snapshot to send to a follower, or null if none is ready. */
  snapshot(): SnapshotMeta | null {
    if (this.needsSnapshot) return null;
    return this.#unstableSnapshot ?? this.#storage.snapshot();
  }

  /** Returns as many entries of [lo, hi) as fit into `bytesMax`, but at least one. */
  slice(lo: number, hi: number, bytesMax: number): readonly LogEntry[] | 'compacted' | 'pending' {
    assert(hi <= this.lastIndex() + 1, 'raft: entries asked for are in the log');
    if (lo < this.firstIndex()) return 'compacted';
    if (lo >= hi) return noEntries;
    const offset = this.#offset;
    if (lo >= offset) return this.#unstableSlice(lo, hi, bytesMax);
    const stableHi = Math.min(hi, offset);
    const stored = this.#storage.entries(lo, stableHi, bytesMax);
    assert(stored !== 'unavailable', () => `raft: entry ${String(lo)} is in storage`);
    if (typeof stored === 'string') return stored;
    const isEnough = hi <= offset || lo + stored.length < stableHi;
    const found = isEnough ? stored : [...stored, ...this.#unstableSlice(offset, hi, bytesMax)];
    const fit = countThatFit(found, 0, found.length, bytesMax);
    return fit === found.length ? found : found.slice(0, fit);
  }

  #unstableSlice(lo: number, hi: number, bytesMax: number): readonly LogEntry[] {
    const from = lo - this.#offset;
    return this.#unstable.slice(from, from + countThatFit(this.#unstable, from, hi - this.#offset, bytesMax));
  }
}

/** Counts the entries of [from, to) that fit into `bytesMax`. The first entry always counts. */
function countThatFit(entries: readonly LogEntry[], from: number, to: number, bytesMax: number): number {
  let bytes = 0;
  for (let i = from; i < to; i++) {
    bytes += (entries[i]?.data.length ?? 0) + entryOverheadBytes;
    if (bytes > bytesMax && i > from) return i - from;
  }
  return to - from;
}
