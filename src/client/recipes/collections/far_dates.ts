import { type Key, type KeyCodec, type KeyPart, toParts } from '../../kv/key_codec.js';

/*
 * A date is indexed as its ISO string, which has a sign and six digits for a year before 0 or after 9999. Such
 * strings do not sort by time. A document with one keeps that entry, which every release maintains and uses for
 * exact values, and gets a second entry with a sortable form of the date, which ordered lists use.
 */

const farDate = /^([+-])(\d{6})(-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)$/;
const yearMax = 999_999;
/** How a signed year begins in an encoded key. Most keys lack these bytes, and need not be decoded. */
const signs = [Buffer.from('\x02+'), Buffer.from('\x02-')];

export function isFarDate(part: KeyPart): boolean {
  return typeof part === 'string' && farDate.test(part);
}

/** The characters '/' and ':' sort just before and after the digits with which other dates begin. */
export function toSortable(part: KeyPart): KeyPart {
  const [, sign, year = '', rest = ''] = (typeof part === 'string' ? farDate.exec(part) : null) ?? [];
  if (sign === undefined) return part;
  return sign === '+' ? `:${year}${rest}` : `/${String(yearMax - Number(year)).padStart(year.length, '0')}${rest}`;
}

/** Returns the second entry, or null if none is needed. It ends in the id, because it claims no unique value. */
export function findSortableKey(keys: KeyCodec, entryKey: Buffer | null, documentKey: Key): Buffer | null {
  if (entryKey === null || !signs.some((sign) => entryKey.includes(sign))) return null;
  const parts = toParts(keys.decode(entryKey)).slice(0, -1);
  return parts.some(isFarDate) ? keys.encode([...parts.map(toSortable), ...toParts(documentKey)]) : null;
}
