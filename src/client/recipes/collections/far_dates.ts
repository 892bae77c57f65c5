import { hasPrefix } from '../../../model/encoded_key.js';
import { type EncodedRange, type Key, type KeyCodec, type KeyPart, toParts } from '../../kv/key_codec.js';

/*
 * A date is indexed as its ISO string, which has a sign and six digits for a year before 0 or after 9999. Such
 * strings do not sort by time. A document with one keeps that entry, which every release maintains and uses for
 * exact values, and gets a second entry with a sortable form of the date, which ordered lists use. A
 * prefix selects exact values, so an index with several such dates has a sortable entry for each number of leading
 * ones that a prefix can have.
 */

const farDate = /^([+-])(\d{6})(-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)$/;
const yearMax = 999_999;
/** How a signed year begins in an encoded key. Most keys lack these bytes, and need not be decoded. */
const signs = [Buffer.from('\x02+'), Buffer.from('\x02-')];

export function isFarDate(part: KeyPart): boolean {
  return typeof part === 'string' && farDate.test(part);
}

/** The characters '/' and ':' sort just before and after the digits with which other dates begin. */
function toSortable(part: KeyPart): KeyPart {
  const [, sign, year = '', rest = ''] = (typeof part === 'string' ? farDate.exec(part) : null) ?? [];
  if (sign === undefined) return part;
  return sign === '+' ? `:${year}${rest}` : `/${String(yearMax - Number(year)).padStart(year.length, '0')}${rest}`;
}

/**
 * Returns the sortable entries, by the number of far dates that they keep as they are. They end in the id, because
 * they claim no unique value.
 */
export function listSortableKeys(keys: KeyCodec, entryKey: Buffer | null, documentKey: Key): Buffer[] {
  if (entryKey === null || !signs.some((sign) => entryKey.includes(sign))) return [];
  const parts = toParts(keys.decode(entryKey)).slice(0, -1);
  return parts.flatMap((part, at) =>
    isFarDate(part)
      ? keys.encode([...parts.slice(0, at), ...parts.slice(at).map(toSortable), ...toParts(documentKey)])
      : [],
  );
}

/** Returns the range of the entries that have `prefix` as it is, and whose further values are sortable. */
export function encodeSortedRange(
  keys: KeyCodec,
  range: {
    readonly prefix: readonly KeyPart[];
    readonly start?: readonly KeyPart[] | undefined;
    readonly end?: readonly KeyPart[] | undefined;
    readonly fullScan: boolean;
  },
): EncodedRange {
  const [prefix, start, end] = [range.prefix, range.start, range.end].map((bound) => bound?.map(toSortable));
  const sorted = keys.encodeRange({ prefix, start, end, fullScan: range.fullScan });
  if (!range.prefix.some(isFarDate)) return sorted;
  const exact = keys.encodePrefix(range.prefix);
  const move = (bound: Buffer): Buffer => {
    if (hasPrefix(bound, sorted.prefix)) return Buffer.concat([exact, bound.subarray(sorted.prefix.length)]);
    return bound.compare(sorted.prefix) < 0 ? exact : Buffer.concat([exact, Buffer.of(0xff)]);
  };
  return {
    ...sorted,
    prefix: exact,
    ...(sorted.start && { start: move(sorted.start) }),
    ...(sorted.end && { end: move(sorted.end) }),
  };
}
