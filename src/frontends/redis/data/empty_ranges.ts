import { emptyRangesMax } from '../limits.js';

/** A range of row keys as latin1 strings, from `start` up to but excluding `end`. */
export interface NamedRange {
  readonly start: string;
  readonly end: string;
}

/**
 * Ranges in which a transaction has found no rows. Its deletes stay in the client until the commit, so a
 * scan reads the deleted rows from the store and skips them. A script that pops a sorted set n times would
 * thus read n² / 2 rows, unless each scan starts where the previous one found its first row.
 */
export class EmptyRanges {
  /** Changes whenever a row may have appeared. */
  version = 0;
  /** The most recently added range is last. */
  #ranges: NamedRange[] = [];

  /** Returns `range` without its known empty part at the side where the scan begins. */
  narrow(range: NamedRange, reverse: boolean): NamedRange {
    let { start, end } = range;
    for (const empty of this.#ranges) {
      if (reverse && empty.start < end && end <= empty.end) end = empty.start;
      if (!reverse && empty.start <= start && start < empty.end) start = empty.end;
    }
    return { start, end };
  }

  /** `version` is the version at which the scan began. */
  add(range: NamedRange, version: number): void {
    if (version !== this.version || range.start >= range.end) return;
    const others = this.#ranges.filter(({ start, end }) => start < range.start || end > range.end);
    this.#ranges = [...others.slice(1 - emptyRangesMax), range];
  }

  /** Call it when a row is written. */
  fill(key: Buffer): void {
    this.version++;
    if (this.#ranges.length === 0) return;
    const name = key.toString('latin1');
    this.#ranges = this.#ranges.filter(({ start, end }) => name < start || name >= end);
  }

  clear(): void {
    this.version++;
    this.#ranges = [];
  }
}
