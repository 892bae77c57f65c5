import { assert } from '../../../src/base/assert.js';
import type { ConfState, LogEntry } from '../../../src/raft/message.js';
import type { EntriesUnavailable, RaftStorage } from '../../../src/raft/storage.js';

/** An append-only Raft log in an array, for a new group whose leader never changes. */
export class ArrayLog implements RaftStorage {
  readonly #confState: ConfState;
  readonly #entries: LogEntry[] = [];
  /** The position of the last compacted entry. */
  #base = { index: 0, term: 0 };

  constructor(confState: ConfState) {
    this.#confState = confState;
  }

  initialState(): { hardState: null; confState: ConfState } {
    return { hardState: null, confState: this.#confState };
  }

  firstIndex(): number {
    return this.#base.index + 1;
  }

  lastIndex(): number {
    return this.#base.index + this.#entries.length;
  }

  term(index: number): number | 'compacted' | 'unavailable' {
    if (index < this.#base.index) return 'compacted';
    if (index === this.#base.index) return this.#base.term;
    return this.#entries[index - this.firstIndex()]?.term ?? 'unavailable';
  }

  entries(lo: number, hi: number, maxBytes: number): readonly LogEntry[] | EntriesUnavailable {
    if (lo < this.firstIndex()) return 'compacted';
    if (hi > this.lastIndex() + 1) return 'unavailable';
    const found = this.#entries.slice(lo - this.firstIndex(), hi - this.firstIndex());
    let bytes = 0;
    const end = found.findIndex((entry, i) => (bytes += entry.data.length) > maxBytes && i > 0);
    return end === -1 ? found : found.slice(0, end);
  }

  snapshot(): null {
    return null;
  }

  append(entries: readonly LogEntry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.lastIndex() + 1, 'entries are appended in order');
      this.#entries.push(entry);
    }
  }

  /** Removes the entries up to and including `index`. */
  compact(index: number): void {
    this.#base = this.#entries.splice(0, index - this.#base.index).at(-1) ?? this.#base;
  }
}
