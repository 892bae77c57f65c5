import { tokenBytes } from './encoded_key.js';

/**
 * The keys that a transaction reads and writes. Keys are encoded keys as latin1 strings, which compare in
 * the same order as their bytes.
 */
export interface Footprint {
  readonly reads: ReadonlySet<string>;
  readonly ranges: readonly FootprintRange[];
  readonly writes: ReadonlySet<string>;
}

/** A range that is read. */
export interface FootprintRange {
  readonly start: string;
  /** Exclusive. An empty end means the end of the keyspace. */
  readonly end: string;
  /** In a hash keyspace, the range contains only the user keys with this prefix. Otherwise it is empty. */
  readonly prefix: string;
}

export const emptyKeySet: ReadonlySet<string> = new Set();
export const emptyFootprint: Footprint = Object.freeze({ reads: emptyKeySet, ranges: [], writes: emptyKeySet });

export function rangeContains({ start, end, prefix }: FootprintRange, key: string): boolean {
  return key >= start && (end === '' || key < end) && (prefix === '' || key.startsWith(prefix, tokenBytes));
}

/** Whether `writer` writes a key in one of the ranges of `reader`. */
export function writesIntoRange(writer: Footprint, reader: Footprint): boolean {
  for (const range of reader.ranges) for (const key of writer.writes) if (rangeContains(range, key)) return true;
  return false;
}

export function footprintSize({ reads, ranges, writes }: Footprint): number {
  return reads.size + ranges.length + writes.size;
}

export function mergeFootprints(one: Footprint, other: Footprint): Footprint {
  return {
    reads: new Set([...one.reads, ...other.reads]),
    ranges: [...one.ranges, ...other.ranges.filter((range) => !coversRange(one, range))],
    writes: new Set([...one.writes, ...other.writes]),
  };
}

/** Whether everything that `inner` reads is also read by `outer`. */
export function coversReads(outer: Footprint, inner: Footprint): boolean {
  for (const key of inner.reads) if (!outer.reads.has(key)) return false;
  return inner.ranges.every((range) => coversRange(outer, range));
}

function coversRange({ ranges }: Footprint, inner: FootprintRange): boolean {
  return ranges.some(
    ({ start, end, prefix }) =>
      start <= inner.start && (end === '' || (inner.end !== '' && inner.end <= end)) && inner.prefix.startsWith(prefix),
  );
}

/** Replaces a footprint of more than `sizeMax` items by one range that covers all of them. */
export function coarsenFootprint(footprint: Footprint, sizeMax: number): Footprint {
  if (footprintSize(footprint) <= sizeMax) return footprint;
  const { reads, writes, ranges } = footprint;
  const points = [...reads, ...writes].map((key) => ({ start: key, end: `${key}\0` }));
  const { start, end } = [...points, ...ranges].reduce((whole, one) => ({
    start: one.start < whole.start ? one.start : whole.start,
    end: whole.end === '' || (one.end !== '' && one.end < whole.end) ? whole.end : one.end,
  }));
  return { ...emptyFootprint, ranges: [{ start, end, prefix: '' }] };
}
