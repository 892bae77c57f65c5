import { toMapKey } from '../../../model/encoded_key.js';
import { firstIndex } from '../../../base/first_index.js';
import {
  argumentOverheadBytes,
  cachedBytesMax,
  cachedCollectionOverheadBytes,
  cachedRangeRowsMax,
  cachedRangesPerCollectionMax,
  readAheadRowsMax,
  readAheadRowsMin,
  readAheadValueBytesMax,
} from '../limits.js';
import type { NamedRange } from './empty_ranges.js';
import { elementsOfRow, type KeyedRow, type RedisRow } from './rows.js';

/** The key and the value are latin1 strings, because a buffer would retain all the memory that it was cut from. */
interface NamedRow extends Omit<RedisRow, 'value'> {
  readonly name: string;
  readonly value: string;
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

/** The known rows of one collection. */
export interface CachedCollection {
  readonly rows: Map<string, NamedRow | null>;
  /** The most recent range last. */
  ranges: CachedRange[];
  /** Everything that was ever added. */
  bytes: number;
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
 * invalidation by other clients. For the same reason, later batches can use it (retained_elements.ts).
 *
 * A scan that starts in a cached range and continues past it reads ahead, more each time. Repeated pops and
 * trims therefore take few round trips, and scans at random positions read nothing extra.
 */
export class ElementCache {
  /** Changes with every write, so that a read that overlaps a write is not cached. */
  version = 0;
  /** By element prefix. */
  readonly collections = new Map<string, CachedCollection>();
  /** Everything that was added since the cache was last empty. */
  #bytes = 0;

  /** Returns undefined if the row is not cached. */
  get(key: Buffer): RedisRow | null | undefined {
    const cached = this.collections.size === 0 ? undefined : this.collections.get(nameCollection(key));
    if (cached === undefined) return undefined;
    const name = toMapKey(key);
    const range = cached.ranges.find((one) => one.hasValues && contains(one, name));
    const found = range === undefined ? cached.rows.get(name) : (range.rows[lowerBound(range, name)] ?? null);
    return found && (found.name === name ? toRow(found, key) : null);
  }

  /** `version` is the version at which the read began. */
  add(key: Buffer, row: RedisRow | null, version: number): void {
    if (version !== this.version || !isSmall(row)) return;
    const name = toMapKey(key);
    this.#reserve(nameCollection(key), name, row)?.rows.set(name, row && toNamedRow(name, row));
  }

  /** Supplies the rows that an earlier transaction has left, before this one has used the collection. */
  adopt(collection: string, cached: CachedCollection): void {
    if (this.#bytes + cached.bytes > cachedBytesMax) return;
    this.#bytes += cached.bytes;
    this.collections.set(collection, cached);
  }

  /** Records that a range has no rows. */
  addEmpty(collection: string, { start, end }: NamedRange): void {
    this.#addRange(collection, { start, end, rows: [], hasValues: true, readAheadRows: readAheadRowsMin });
  }

  /** Call it for each write of the transaction. A null row is a delete. */
  write(collection: string, key: Buffer, row: RedisRow | null): void {
    this.version++;
    const cached = this.collections.get(collection);
    if (cached === undefined) return;
    const name = toMapKey(key);
    const [wasRead, ranges] = [cached.rows.delete(name), cached.ranges.filter((one) => contains(one, name))];
    if (!wasRead && ranges.length === 0) return;
    const fits = isSmall(row) && this.#reserve(collection, name, row) !== null;
    const named = fits && row !== null ? toNamedRow(name, row) : null;
    if (wasRead && fits) cached.rows.set(name, named);
    for (const range of ranges) {
      const at = lowerBound(range, name);
      const replaced = range.rows[at]?.name === name ? 1 : 0;
      if (row === null) range.rows.splice(at, replaced);
      else if (named !== null && range.rows.length < 2 * cachedRangeRowsMax) range.rows.splice(at, replaced, named);
      else cached.ranges = cached.ranges.filter((one) => one !== range);
    }
  }

  clear(): void {
    this.version++;
    this.collections.clear();
    this.#bytes = 0;
  }

  /** The caller must not write to the part of the range that the scan has yet to reach. */
  async *scan(scan: ElementScan, read: NamedRangeReader): AsyncGenerator<KeyedRow, void, undefined> {
    const { reverse } = scan;
    let rest = scan.range;
    for (let mayReadAhead = true; rest.start < rest.end;) {
      const ranges =
        this.collections.get(scan.collection)?.ranges.filter(({ hasValues }) => hasValues || scan.keysOnly) ?? [];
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
      for (const row of reverse ? rows.reverse() : rows) yield toRow(row);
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
      if (isSmall(row)) rows.push(toNamedRow(toMapKey(row.key), row));
      isComplete = isSmall(row) && rows.length < cached.readAheadRows;
      if (!isComplete) break;
    }
    const covered = coveredPart(ahead, rows, reverse, isComplete);
    if (covered === null || version !== this.version) return;
    if (!rows.every((row) => this.#reserve(scan.collection, row.name, row) !== null)) return;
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
    let isRecording = true;
    this.#addRange(collection, recorded);
    for await (const row of read(range, pageSize)) {
      isRecording &&= version === this.version && recorded.rows.length < cachedRangeRowsMax && isSmall(row);
      const name: string = isRecording ? toMapKey(row.key) : '';
      isRecording &&= this.#reserve(collection, name, row) !== null;
      if (isRecording) {
        recorded.rows.splice(reverse ? 0 : recorded.rows.length, 0, toNamedRow(name, row));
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
    const cached = this.#reserve(collection, range.start, null);
    if (cached === null) return;
    cached.ranges = [...cached.ranges.filter((one) => !isReplaced(one)).slice(1 - cachedRangesPerCollectionMax), range];
  }

  /** Accounts for a row. If the cache is full, it is emptied instead, and the result is null. */
  #reserve(collection: string, name: string, row: RedisRow | NamedRow | null): CachedCollection | null {
    const bytes = argumentOverheadBytes + name.length + (row?.value.length ?? 0);
    this.#bytes += bytes;
    if (this.#bytes > cachedBytesMax) {
      this.clear();
      return null;
    }
    const create = (): CachedCollection => ({ rows: new Map(), ranges: [], bytes: cachedCollectionOverheadBytes });
    const cached = this.collections.getOrInsertComputed(collection, create);
    cached.bytes += bytes;
    return cached;
  }
}

/** Returns the element prefix of a row as a latin1 string. */
export function nameCollection(key: Buffer): string {
  return elementsOfRow(key)?.toString('latin1') ?? '';
}

function toNamedRow(name: string, { value, tag, expiresAtMs }: RedisRow): NamedRow {
  return { name, value: value.toString('latin1'), tag, expiresAtMs };
}

function toRow({ name, value, tag, expiresAtMs }: NamedRow, key: Buffer = Buffer.from(name, 'latin1')): KeyedRow {
  return { key, value: Buffer.from(value, 'latin1'), tag, expiresAtMs };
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
