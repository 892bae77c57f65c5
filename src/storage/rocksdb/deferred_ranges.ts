import { must } from '../../base/assert.js';
import { firstIndex } from '../../base/first_index.js';
import { retainBytes } from '../../base/retain_bytes.js';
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
  /** Keys between two written ones that a write deletes itself. More stay deferred, as a range of their own. */
  readonly gapKeys: number;
  readonly rangesMax: number;
}

/** Holds one row for each deferred range: the key is this prefix and its start, and the value is its end. */
const markers: RowRange = { start: Buffer.from('\0gone:'), end: Buffer.from('\0gone;') };

/** The slices that one range gets in a row while there are too many ranges. */
const slicesInRowMax = 16;

const markerKey = ({ start }: RowRange): Buffer => Buffer.concat([markers.start, start]);
const isBefore = (a: Buffer, b: Buffer): boolean => Buffer.compare(a, b) < 0;

/**
 * Emulates range tombstones. Deleting the keys of a large shard would block the storage thread for seconds.
 * So deleting a range only records it, readers skip recorded ranges, and step() removes their rows in slices
 * between other requests.
 *
 * The invariant is that no live row lies in a recorded range. Before a write puts rows there,
 * prepareForWrites() deletes the old rows of those keys and takes the keys out of the range. Only add() changes what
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
    const merged: { start: Buffer; end: Buffer } = { start: retainBytes(start), end: retainBytes(end) };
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
    const keys = writes.flatMap(([key, value]) => (value !== null && this.covers(key) ? [key] : []));
    const keysByRange = new Map<number, Buffer[]>();
    for (const key of keys.sort((a, b) => a.compare(b))) {
      const at = this.#indexOf(key);
      keysByRange
        .set(at, keysByRange.get(at) ?? [])
        .get(at)
        ?.push(key);
    }
    // The last range comes first, so that the positions of the others stay valid.
    for (const [at, written] of [...keysByRange].reverse()) this.#takeOut(at, written);
    this.#enforceLimit();
  }

  /** Takes sorted keys out of a range. The rows between two of them stay deferred unless they are few. */
  #takeOut(at: number, keys: readonly Buffer[]): void {
    const range = rangeAt(this.#ranges, at);
    const [first, end] = [Buffer.from(must(keys[0], 'a key')), keyAfter(must(keys.at(-1), 'a key'))];
    const kept: RowRange[] = [{ start: range.start, end: first }];
    const deletes: RowWrite[] = [];
    const clearFrom = (start: Buffer): Buffer => {
      const slice = this.#nextSlice({ start, end }, this.#limits.gapKeys);
      deletes.push(...slice.deletes);
      return slice.next;
    };
    let cleared: Buffer = first;
    for (const key of keys) {
      if (!isBefore(key, cleared)) cleared = clearFrom(cleared);
      if (isBefore(key, cleared)) continue;
      kept.push({ start: cleared, end: retainBytes(key) });
      cleared = clearFrom(key);
    }
    this.#replace(at, at + 1, [...kept, { start: end, end: range.end }], deletes);
  }

  /** Deletes one slice. The ranges are served round-robin, so that small ones do not wait for large ones. */
  step(): void {
    if (this.#ranges.length > 0) this.#deleteSlice(this.#steps++ % this.#ranges.length);
  }

  #deleteSlice(at: number): void {
    const range = rangeAt(this.#ranges, at);
    const { deletes, next } = this.#nextSlice(range);
    this.#replace(at, at + 1, [{ start: next, end: range.end }], deletes);
  }

  #enforceLimit(): void {
    while (this.#ranges.length > this.#limits.rangesMax) {
      // Round-robin alone would finish no range of many equal ones before it had nearly finished them all.
      const count = this.#ranges.length;
      const at = this.#steps++ % count;
      for (let slice = 0; slice < slicesInRowMax && this.#ranges.length === count; slice++) this.#deleteSlice(at);
    }
  }

  /** The deletions of the first keys of a range, and where its remainder starts. */
  #nextSlice(range: RowRange, keysMax = this.#limits.sliceKeys): { deletes: RowWrite[]; next: Buffer } {
    const rows = this.#rows.read(range, keysMax, false);
    const last = rows[keysMax - 1];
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
