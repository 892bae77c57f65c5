import { toMapKey } from '../../../model/encoded_key.js';
import { firstIndex } from '../../../base/first_index.js';
import {
  argumentOverheadBytes,
  cachedBytesMax,
  cachedRangeRowsMax,
  cachedRangesPerCollectionMax,
  readAheadRowsMax,
  readAheadRowsMin,
  readAheadValueBytesMax,
} from '../limits.js';
import type { NamedRange } from './empty_ranges.js';
import { elementsOfRow, type KeyedRow, type RedisRow } from './rows.js';

interface NamedRow {
  readonly name: string;
  readonly row: KeyedRow;
}

/** A range whose rows are all known. */
interface CachedRange extends NamedRange {
  /** In ascending order. */
  readonly rows: NamedRow[];
  /** False if only the keys were read. */
  readonly hasValues: boolean;
  /** The rows to read when a scan continues past this range. */
  readonly readAheadRows: number;
}

/** A scan of a collection's elements. */
export interface ElementScan {
  /** The prefix of all element rows of the collection. */
  readonly collection: string;
  readonly range: NamedRange;
  /** The range into which the scan may read ahead. It contains `range`. */
  readonly area: NamedRange;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  readonly pageSize: number;
}

/** Scans the rows as the transaction sees them. */
export type NamedRangeReader = (range: NamedRange, pageSize: number) => AsyncIterable<KeyedRow>;

/**
 * The element rows that one attempt of a transaction has read, kept up to date with its own writes. The
 * commands of a script or batch run one after the other, so each row that is found here saves a round trip.
 * Elements change only together with their key row, which the commit validates, so the cache needs no
 * invalidation by other clients.
 *
 * A scan that starts in a cached range and continues past it reads ahead, more each time. Repeated pops and
 * trims therefore take few round trips, and scans at random positions read nothing extra.
 */
export class ElementCache {
  /** Changes with every write, so that a read that overlaps a write is not cached. */
  version = 0;
  readonly #rows = new Map<string, RedisRow | null>();
  /** By collection, the most recent range last. */
  readonly #ranges = new Map<string, CachedRange[]>();
  /** Everything that was added since the cache was last empty. */
  #bytes = 0;

  /** Returns undefined if the row is not cached. */
  get(key: Buffer): RedisRow | null | undefined {
    if (this.#bytes === 0) return undefined;
    const name = toMapKey(key);
    const range = this.#rangesAround(key).find((one) => one.hasValues && contains(one, name));
    if (range === undefined) return this.#rows.get(name);
    const found = range.rows[lowerBound(range, name)];
    return found?.name === name ? found.row : null;
  }

  /** `version` is the version at which the read began. */
  add(key: Buffer, row: RedisRow | null, version: number): void {
    if (version === this.version && isSmall(row) && this.#reserve(key, row)) this.#rows.set(toMapKey(key), row);
  }

  /** Call it for each write of the transaction. A null row is a delete. */
  write(key: Buffer, row: RedisRow | null): void {
    this.version++;
    if (this.#bytes === 0) return;
    const name = toMapKey(key);
    // The transaction itself serves point reads of its writes.
    this.#rows.delete(name);
    const ranges = this.#rangesAround(key);
    for (const range of ranges.filter((one) => contains(one, name))) {
      const at = lowerBound(range, name);
      const replaced = range.rows[at]?.name === name ? 1 : 0;
      if (row === null) range.rows.splice(at, replaced);
      else if (range.rows.length < 2 * cachedRangeRowsMax && isSmall(row) && this.#reserve(key, row)) {
        range.rows.splice(at, replaced, { name, row: { ...row, key } });
      } else ranges.splice(ranges.indexOf(range), 1);
    }
  }

  clear(): void {
    this.version++;
    this.#rows.clear();
    this.#ranges.clear();
    this.#bytes = 0;
  }

  /** The caller must not write to the part of the range that the scan has yet to reach. */
  async *scan(scan: ElementScan, read: NamedRangeReader): AsyncGenerator<KeyedRow, void, undefined> {
    const { reverse } = scan;
    let rest = scan.range;
    for (let mayReadAhead = true; rest.start < rest.end;) {
      const ranges = this.#ranges.get(scan.collection)?.filter(({ hasValues }) => hasValues || scan.keysOnly) ?? [];
      const { start, end } = rest;
      const cached = ranges.findLast((one) => (reverse ? one.start < end && end <= one.end : contains(one, start)));
      if (cached === undefined) {
        const previous = ranges.findLast((one) => (reverse ? one.start === end : one.end === start));
        if (previous === undefined || !mayReadAhead) return yield* this.#readAndRecord(scan, rest, read);
        await this.#readAhead(scan, previous, read);
        mayReadAhead = false;
        continue;
      }
      const rows = cached.rows.slice(lowerBound(cached, start), lowerBound(cached, end));
      rest = reverse ? { start, end: cached.start } : { start: cached.end, end };
      for (const { row } of reverse ? rows.reverse() : rows) yield row;
    }
  }

  /** Extends a range by the rows after it. A range that has become long is continued by a new one. */
  async #readAhead(scan: ElementScan, cached: CachedRange, read: NamedRangeReader): Promise<void> {
    const { area, reverse, keysOnly } = scan;
    const { version } = this;
    const before = { ...cached, rows: [...cached.rows] };
    const ahead = reverse ? { ...area, end: cached.start } : { ...area, start: cached.end };
    const rows: NamedRow[] = [];
    let isComplete = true;
    for await (const row of read(ahead, cached.readAheadRows)) {
      if (isSmall(row)) rows.push({ name: toMapKey(row.key), row });
      isComplete = isSmall(row) && rows.length < cached.readAheadRows;
      if (!isComplete) break;
    }
    const covered = coveredPart(ahead, rows, reverse, isComplete);
    if (covered === null || version !== this.version || !rows.every(({ row }) => this.#reserve(row.key, row))) return;
    const kept = before.rows.length <= cachedRangeRowsMax ? before : { ...covered, rows: [], hasValues: true };
    this.#addRange(scan.collection, {
      start: reverse ? covered.start : kept.start,
      end: reverse ? kept.end : covered.end,
      rows: reverse ? [...rows.reverse(), ...kept.rows] : [...kept.rows, ...rows],
      hasValues: kept.hasValues && !keysOnly,
      readAheadRows: Math.min(2 * cached.readAheadRows, readAheadRowsMax),
    });
  }

  /** Caches the first rows of a scan as it proceeds, so that writes during the scan reach them. */
  async *#readAndRecord(
    { collection, reverse, keysOnly, pageSize }: ElementScan,
    range: NamedRange,
    read: NamedRangeReader,
  ): AsyncGenerator<KeyedRow, void, undefined> {
    const edge = reverse ? range.end : range.start;
    const readAheadRows = readAheadRowsMin;
    const recorded = { start: edge, end: edge, rows: [] as NamedRow[], hasValues: !keysOnly, readAheadRows };
    let { version } = this;
    let isRecording = this.#reserve(Buffer.alloc(0), null);
    this.#addRange(collection, recorded);
    for await (const row of read(range, pageSize)) {
      isRecording &&=
        version === this.version &&
        recorded.rows.length < cachedRangeRowsMax &&
        isSmall(row) &&
        this.#reserve(row.key, row);
      if (isRecording) {
        const name = toMapKey(row.key);
        recorded.rows.splice(reverse ? 0 : recorded.rows.length, 0, { name, row });
        if (reverse) recorded.start = name;
        else recorded.end = `${name}\0`;
      }
      yield row;
      ({ version } = this);
    }
    if (isRecording && version === this.version) Object.assign(recorded, range);
  }

  #addRange(collection: string, range: CachedRange): void {
    const isReplaced = ({ start, end, hasValues }: CachedRange): boolean =>
      range.start <= start && end <= range.end && (range.hasValues || !hasValues);
    const others = this.#ranges.get(collection)?.filter((one) => !isReplaced(one)) ?? [];
    this.#ranges.set(collection, [...others.slice(1 - cachedRangesPerCollectionMax), range]);
  }

  #rangesAround(key: Buffer): CachedRange[] {
    const collection = this.#ranges.size === 0 ? null : elementsOfRow(key);
    return (collection && this.#ranges.get(toMapKey(collection))) ?? [];
  }

  /** Accounts for a row. If the cache is full, it is emptied instead, and the result is false. */
  #reserve(key: Buffer, row: RedisRow | null): boolean {
    this.#bytes += argumentOverheadBytes + key.length + (row?.value.length ?? 0);
    if (this.#bytes <= cachedBytesMax) return true;
    this.clear();
    return false;
  }
}

/** Returns the part of a range that a scan has passed, or null if there is none. */
function coveredPart(range: NamedRange, rows: NamedRow[], reverse: boolean, isComplete: boolean): NamedRange | null {
  if (isComplete) return range;
  const last = rows.at(-1)?.name;
  if (last === undefined) return null;
  return reverse ? { ...range, start: last } : { ...range, end: `${last}\0` };
}

function isSmall(row: RedisRow | null): boolean {
  return row === null || row.value.length <= readAheadValueBytesMax;
}

function contains({ start, end }: NamedRange, name: string): boolean {
  return start <= name && name < end;
}

function lowerBound({ rows }: CachedRange, name: string): number {
  return firstIndex(rows.length, (at) => (rows[at]?.name ?? name) >= name);
}
