import { assert } from '../../base/assert.js';
import { added } from '../../base/short_list.js';
import { entryOverheadBytes } from '../limits.js';
import { entriesBytes, noEntries, type Entry, type SnapshotMeta } from '../message.js';
import type { RaftStorage } from '../storage.js';

/**
 * The log as the core sees it. Entries from `offset` on are not known to be durable, and nor is a snapshot
 * that replaces the whole log before `offset`. Entries before `handedOut` were handed out to be written.
 *
 *      stable (storage)   │ handed out │ not handed out yet
 *     ────────────────────┼────────────┼───────────────────
 *                       offset     handedOut             end
 *
 *     firstIndex ... applied <= applying <= commit <= lastIndex
 *
 * applying: the last entry handed out to the state machine. commit never moves back (INV-7).
 */
export class CoreLog {
  private unstable: Entry[] = [];
  private offset: number;
  private handedOut: number;
  private unstableSnapshot: SnapshotMeta | null = null;
  private snapshotHandedOut = false;
  private readonly storage: RaftStorage;
  private readonly applyingBytesMax: number;
  /** False with async storage writes: only durable entries are handed out (INV-16). */
  private readonly allowUnstable: boolean;
  private commitIndex: number;
  private applyingIndex: number;
  private appliedIndex: number;
  /** Bytes handed out to the state machine and not applied yet. */
  private applyingBytes = 0;
  /** True: nothing more is handed out until something is applied. */
  private applyingPaused = false;
  /** The next committed entries are being loaded from disk. */
  private committedLoading = false;

  constructor(storage: RaftStorage, applyingBytesMax: number, allowUnstable: boolean) {
    this.storage = storage;
    this.applyingBytesMax = applyingBytesMax;
    this.allowUnstable = allowUnstable;
    this.offset = storage.lastIndex() + 1;
    this.handedOut = this.offset;
    // Entries that storage no longer has were compacted, so they were applied, so they were committed.
    this.commitIndex = storage.firstIndex() - 1;
    this.applyingIndex = this.commitIndex;
    this.appliedIndex = this.commitIndex;
  }

  get commit(): number {
    return this.commitIndex;
  }

  get applied(): number {
    return this.appliedIndex;
  }

  /** Entries up to here are durable. */
  get stableIndex(): number {
    return this.offset - 1;
  }

  /** The snapshot that is not yet durable, handed out or not. */
  get pendingSnapshot(): SnapshotMeta | null {
    return this.unstableSnapshot;
  }

  firstIndex(): number {
    return this.unstableSnapshot === null ? this.storage.firstIndex() : this.unstableSnapshot.index + 1;
  }

  lastIndex(): number {
    return this.offset + this.unstable.length - 1;
  }

  /** Null: the entry is compacted, or not there yet. */
  term(index: number): number | null {
    if (index >= this.offset) return this.unstable[index - this.offset]?.term ?? null;
    if (this.unstableSnapshot?.index === index) return this.unstableSnapshot.term;
    if (index + 1 < this.firstIndex()) return null;
    const term = this.storage.term(index);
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

  /** Raft §5.4.1: the later last term, or the same and at least as long (INV-4). */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    const own = this.lastTerm();
    return lastTerm > own || (lastTerm === own && lastIndex >= this.lastIndex());
  }

  /** Appends a leader's own entry. Its log only grows (INV-2). */
  append(entry: Entry): void {
    assert(entry.index === this.lastIndex() + 1, 'raft: a leader appends at the end');
    this.unstable = added(this.unstable, entry);
  }

  /**
   * Takes a leader's entries that follow the entry (index, term), and replaces what conflicts with them (Raft
   * §5.3; INV-3, INV-5). Null when the log does not have that entry. Otherwise the index of the last entry
   * that is known to be the leader's.
   */
  appendFromLeader(index: number, term: number, entries: readonly Entry[]): number | null {
    if (!this.matchesTerm(index, term)) return null;
    for (const entry of entries) {
      if (this.matchesTerm(entry.index, entry.term)) continue;
      assert(entry.index > this.commitIndex, () => `raft: committed entry ${String(entry.index)} is never replaced`);
      this.replaceFrom(entry.index, entries);
      break;
    }
    return index + entries.length;
  }

  /** Puts the entries from `start` on in place of everything that is there. No gap. */
  private replaceFrom(start: number, entries: readonly Entry[]): void {
    assert(start <= this.lastIndex() + 1, 'raft: no gap in the log');
    if (start < this.offset) {
      // The new entries replace durable ones, and so everything here.
      this.unstable = [];
      this.offset = start;
    } else if (start <= this.lastIndex()) {
      this.unstable.length = start - this.offset;
    }
    this.handedOut = Math.min(this.handedOut, start);
    for (const entry of entries) if (entry.index >= start) this.unstable = added(this.unstable, entry);
  }

  /**
   * Where this log may agree with another one, whose entries from `index` down have terms of at most `term`:
   * the largest index not above `index` whose term here is at most `term`, with that term. Term 0: not known
   * any more.
   */
  findConflictByTerm(index: number, term: number): { index: number; term: number } {
    for (let i = index; i > 0; i--) {
      const own = this.term(i);
      if (own === null) return { index: i, term: 0 };
      if (own <= term) return { index: i, term: own };
    }
    return { index: 0, term: 0 };
  }

  /** Moves the commit index up, never back (INV-7). */
  commitTo(index: number): void {
    if (index <= this.commitIndex) return;
    assert(index <= this.lastIndex(), () => `raft: commit ${String(index)} is in the log`);
    this.commitIndex = index;
  }

  /** Commits up to index if that entry is of this term (INV-6, Raft §5.4.2). True: the index moved. */
  maybeCommit(index: number, term: number): boolean {
    if (index <= this.commitIndex || !this.matchesTerm(index, term)) return false;
    this.commitTo(index);
    return true;
  }

  /** The log begins anew after the snapshot. */
  restore(snapshot: SnapshotMeta): void {
    assert(snapshot.index > this.commitIndex, 'raft: a restored snapshot is ahead of the commit index');
    this.commitIndex = snapshot.index;
    this.unstable = [];
    this.offset = snapshot.index + 1;
    this.handedOut = this.offset;
    this.unstableSnapshot = snapshot;
    this.snapshotHandedOut = false;
  }

  hasNextEntries(): boolean {
    return this.handedOut <= this.lastIndex();
  }

  /** Entries that were not handed out yet. */
  nextEntries(): readonly Entry[] {
    return this.hasNextEntries() ? this.unstable.slice(this.handedOut - this.offset) : noEntries;
  }

  /** The snapshot, if it was not handed out yet. */
  nextSnapshot(): SnapshotMeta | null {
    return this.snapshotHandedOut ? null : this.unstableSnapshot;
  }

  /** Everything here was handed out to be written. */
  acceptInProgress(): void {
    this.handedOut = this.lastIndex() + 1;
    this.snapshotHandedOut = true;
  }

  /**
   * Entries up to index are durable, the last of them with this term (INV-16). Ignored when a later write has
   * overtaken this report: the entry at index is another one by now, or is known to be durable already.
   */
  stableTo(index: number, term: number): void {
    if (index < this.offset || this.term(index) !== term) return;
    assert(index < this.handedOut, 'raft: only entries that were handed out become durable');
    this.unstable = index === this.lastIndex() ? [] : this.unstable.slice(index + 1 - this.offset);
    this.offset = index + 1;
  }

  /** The snapshot is durable. */
  stableSnapshotTo(index: number): void {
    if (this.unstableSnapshot?.index === index) this.unstableSnapshot = null;
  }

  /** At the start: what was known to be committed, and what the state machine has applied (INV-7). */
  startAt(commit: number, applied: number): void {
    this.commitTo(commit);
    assert(applied <= this.commitIndex, 'raft: only committed entries were applied');
    this.appliedIndex = Math.max(this.appliedIndex, applied);
    this.applyingIndex = this.appliedIndex;
  }

  /** The last entry that may be handed out. */
  private appliableIndex(): number {
    return this.allowUnstable ? this.commitIndex : Math.min(this.commitIndex, this.stableIndex);
  }

  hasNextCommitted(): boolean {
    if (this.applyingPaused || this.committedLoading || this.unstableSnapshot !== null) return false;
    return this.applyingIndex < this.appliableIndex();
  }

  /** Hands out committed entries, each once (INV-5). None while they have to be loaded first. */
  takeCommitted(): readonly Entry[] {
    if (!this.hasNextCommitted()) return noEntries;
    const budget = this.applyingBytesMax - this.applyingBytes;
    const found = this.slice(this.applyingIndex + 1, this.appliableIndex() + 1, budget);
    assert(found !== 'compacted', 'raft: no entry is compacted before it is applied');
    if (found === 'pending') {
      this.committedLoading = true;
      return noEntries;
    }
    const last = found[found.length - 1];
    assert(last !== undefined && last.index > this.applyingIndex, 'raft: committed entries are handed out once');
    this.applyingIndex = last.index;
    this.applyingBytes += entriesBytes(found);
    // If the page ended early, the rest of the budget is smaller than the next entry.
    this.applyingPaused = this.applyingBytes >= this.applyingBytesMax || this.applyingIndex < this.appliableIndex();
    return found;
  }

  /** The state machine has applied entries up to index, never beyond what was committed (INV-7). */
  appliedTo(index: number, bytes: number): void {
    assert(index <= this.commitIndex, () => `raft: applied ${String(index)} is committed`);
    assert(index >= this.appliedIndex, () => `raft: applied ${String(index)} does not move back`);
    this.appliedIndex = index;
    this.applyingIndex = Math.max(this.applyingIndex, index);
    this.applyingBytes = Math.max(0, this.applyingBytes - bytes);
    this.applyingPaused = this.applyingBytes >= this.applyingBytesMax;
  }

  entriesLoaded(): void {
    this.committedLoading = false;
  }

  /** The snapshot for a follower that needs one; null: none yet. */
  snapshot(): SnapshotMeta | null {
    return this.unstableSnapshot ?? this.storage.snapshot();
  }

  /** Entries [lo, hi), as many as fit into bytesMax, but at least one. */
  slice(lo: number, hi: number, bytesMax: number): readonly Entry[] | 'compacted' | 'pending' {
    assert(hi <= this.lastIndex() + 1, 'raft: entries asked for are in the log');
    if (lo < this.firstIndex()) return 'compacted';
    if (lo >= hi) return noEntries;
    const { offset } = this;
    if (lo >= offset) return this.unstableSlice(lo, hi, bytesMax);
    const stableHi = Math.min(hi, offset);
    const stored = this.storage.entries(lo, stableHi, bytesMax);
    assert(stored !== 'unavailable', () => `raft: entry ${String(lo)} is in storage`);
    if (typeof stored === 'string') return stored;
    const isEnough = hi <= offset || lo + stored.length < stableHi;
    const found = isEnough ? stored : [...stored, ...this.unstableSlice(offset, hi, bytesMax)];
    const fit = countThatFit(found, 0, found.length, bytesMax);
    return fit === found.length ? found : found.slice(0, fit);
  }

  private unstableSlice(lo: number, hi: number, bytesMax: number): readonly Entry[] {
    const from = lo - this.offset;
    return this.unstable.slice(from, from + countThatFit(this.unstable, from, hi - this.offset, bytesMax));
  }
}

/** How many entries of [from, to) fit into bytesMax; at least one if there is any. */
function countThatFit(entries: readonly Entry[], from: number, to: number, bytesMax: number): number {
  let bytes = 0;
  for (let i = from; i < to; i++) {
    bytes += (entries[i]?.data.length ?? 0) + entryOverheadBytes;
    if (bytes > bytesMax && i > from) return i - from;
  }
  return to - from;
}
