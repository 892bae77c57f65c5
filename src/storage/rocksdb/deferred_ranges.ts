import { must } from '../../base/assert.js';
import { firstIndex } from '../../base/first_index.js';
import type { Row } from '../engine.js';
import type { RowRange } from '../keys.js';
import { keyAfter } from '../../model/encoded_key.js';

/** A null value deletes the key. */
export type RowWrite = readonly [key: Buffer, value: Buffer | null];

/** The rows as they are stored, including those of deferred ranges. */
export interface StoredRows {
  /** The first rows of a range. Without `values`, their values are empty. */
  read(range: RowRange, limit: number, values: boolean): Row[];
  /** One atomic write. A crash may lose a suffix of the commits. */
  commit(writes: readonly RowWrite[]): void;
}

export interface DeferredRangeLimits {
  /** Keys that one commit deletes. */
  readonly sliceKeys: number;
  readonly rangesMax: number;
}

/** Holds one row for each deferred range: the key is this prefix and its start, and the value is its end. */
const markers: RowRange = { start: Buffer.from('\0gone:'), end: Buffer.from('\0gone;') };

const markerKey = ({ start }: RowRange): Buffer => Buffer.concat([markers.start, start]);
const isBefore = (a: Buffer, b: Buffer): boolean => Buffer.compare(a, b) < 0;

/**
 * Emulates range tombstones. Deleting the keys of a large shard would block the storage thread for seconds.
 * So deleting a range only records it, readers skip recorded ranges, and step() removes their rows in slices
 * between other requests.
 *
 * The invariant is that no live row lies in a recorded range. Before a write puts rows there,
 * prepareForWrites() deletes the span of those rows and takes it out of the range. Only add() changes what
 * readers see, so a crash after any commit leaves a correct state.
 */
export class DeferredRanges {
  readonly #rows: StoredRows;
  readonly #limits: DeferredRangeLimits;
  /** Sorted and disjoint. Never changed in place, because each view keeps the array that it saw. */
  #ranges: readonly RowRange[];
  #steps = 0;

  constructor(rows: StoredRows, limits: DeferredRangeLimits) {
    this.#rows = rows;
    this.#limits = limits;
    this.#ranges = rows
      .read(markers, Infinity, true)
      .map(({ key, value }) => ({ start: key.subarray(markers.start.length), end: value }));
  }

  get current(): readonly RowRange[] {
    return this.#ranges;
  }

  covers(key: Uint8Array): boolean {
    return this.#ranges.length > 0 && this.#indexOf(key) !== -1;
  }

  overlaps({ start, end }: RowRange): boolean {
    const range = this.#ranges[firstEndingAfter(this.#ranges, start)];
    return range !== undefined && isBefore(range.start, end);
  }

  /** Deletes a range that is not empty and holds none of the engine's own keys. */
  add({ start, end }: RowRange): void {
    const ranges = this.#ranges;
    const from = firstEndingAfter(ranges, start);
    const to = firstIndex(ranges.length, (i) => !isBefore(rangeAt(ranges, i).start, end));
    const merged: { start: Buffer; end: Buffer } = { start: Buffer.from(start), end: Buffer.from(end) };
    for (const other of ranges.slice(from, to)) {
      if (isBefore(other.start, merged.start)) merged.start = other.start;
      if (isBefore(merged.end, other.end)) merged.end = other.end;
    }
    this.#replace(from, to, [merged], []);
    this.#enforceLimit();
  }

  /** Must precede the commit of these writes. */
  prepareForWrites(writes: readonly RowWrite[]): void {
    if (this.#ranges.length === 0) return;
    const spans = new Map<number, { first: Buffer; last: Buffer }>();
    for (const [key, value] of writes) {
      const at = value === null ? -1 : this.#indexOf(key);
      if (at === -1) continue;
      const span = spans.get(at);
      if (span === undefined) spans.set(at, { first: key, last: key });
      else if (isBefore(key, span.first)) span.first = key;
      else if (isBefore(span.last, key)) span.last = key;
    }
    for (const { first, last } of spans.values()) {
      const span: RowRange = { start: Buffer.from(first), end: keyAfter(last) };
      for (let { start } = span; isBefore(start, span.end);) {
        const { deletes, next } = this.#nextSlice({ start, end: span.end });
        this.#rows.commit(deletes);
        start = next;
      }
      const at = this.#indexOf(first);
      const { start, end } = rangeAt(this.#ranges, at);
      const before = { start, end: span.start };
      this.#replace(at, at + 1, [before, { start: span.end, end }], []);
    }
    this.#enforceLimit();
  }

  /** Deletes one slice. The ranges are served round-robin, so that small ones do not wait for large ones. */
  step(): void {
    if (this.#ranges.length === 0) return;
    const at = this.#steps++ % this.#ranges.length;
    const range = rangeAt(this.#ranges, at);
    const { deletes, next } = this.#nextSlice(range);
    this.#replace(at, at + 1, [{ start: next, end: range.end }], deletes);
  }

  #enforceLimit(): void {
    while (this.#ranges.length > this.#limits.rangesMax) this.step();
  }

  /** The deletions of the first keys of a range, and where its remainder starts. */
  #nextSlice(range: RowRange): { deletes: RowWrite[]; next: Buffer } {
    const rows = this.#rows.read(range, this.#limits.sliceKeys, false);
    const last = rows[this.#limits.sliceKeys - 1];
    return { deletes: rows.map(({ key }) => [key, null]), next: last === undefined ? range.end : keyAfter(last.key) };
  }

  /** Replaces the ranges [from, to) atomically with `deletes`. */
  #replace(from: number, to: number, replacements: readonly RowRange[], deletes: readonly RowWrite[]): void {
    const ranges = this.#ranges;
    const added = replacements.filter(({ start, end }) => isBefore(start, end));
    this.#rows.commit([
      ...deletes,
      ...ranges.slice(from, to).map((range): RowWrite => [markerKey(range), null]),
      ...added.map((range): RowWrite => [markerKey(range), range.end]),
    ]);
    this.#ranges = [...ranges.slice(0, from), ...added, ...ranges.slice(to)];
  }

  #indexOf(key: Uint8Array): number {
    const at = firstEndingAfter(this.#ranges, key);
    const range = this.#ranges[at];
    return range !== undefined && Buffer.compare(range.start, key) <= 0 ? at : -1;
  }
}

/** The parts of a range outside the deferred ranges and their markers, in ascending order. */
export function visibleParts(deferred: readonly RowRange[], range: RowRange): RowRange[] {
  const hidden = isBefore(range.start, markers.end) ? [markers, ...deferred] : deferred;
  const parts: RowRange[] = [];
  let { start } = range;
  for (let at = firstEndingAfter(hidden, start); isBefore(start, range.end); at++) {
    const next = hidden[at];
    const end = next !== undefined && isBefore(next.start, range.end) ? next.start : range.end;
    if (isBefore(start, end)) parts.push({ start, end });
    start = next?.end ?? range.end;
  }
  return parts;
}

function firstEndingAfter(ranges: readonly RowRange[], key: Uint8Array): number {
  return firstIndex(ranges.length, (i) => Buffer.compare(rangeAt(ranges, i).end, key) > 0);
}

function rangeAt(ranges: readonly RowRange[], at: number): RowRange {
  return must(ranges[at], 'a range');
}
