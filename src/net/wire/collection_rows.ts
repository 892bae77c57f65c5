import { hasPrefix, toMapKey } from '../../model/encoded_key.js';
import { indexRowsSuffix, skipTuplePart, tupleTag } from '../../model/index_rows.js';

/* What stores, restores and mirrors know about the rows of a collection. The client's key_codec.ts encodes them. */

/** The end of a string part, and the separator. */
const nameEnd = Buffer.of(0, 1);
/** How the key `[..., name + '#indexes', 0]` goes on after the name. */
const definitionEnd = Buffer.concat([Buffer.from(indexRowsSuffix), nameEnd, Buffer.of(3, 0x80, 0, 0, 0, 0, 0, 0, 0)]);
/** The part of the keys that mark the documents with a lease. */
export const leaseMarkerPart = 'leased';
/** What the key `[..., name + '#indexes', 'leased', id]` has between the name and the id. */
const leaseMarkerInfix = `${indexRowsSuffix}\0\x01\x02${leaseMarkerPart}\0\x01`;
/** The first layout whose clients mark their writes. */
const guardedLayoutVersion = 2;

/** Returns the key of the definition for the prefix of a collection's documents. */
export function toDefinitionKey(prefix: Buffer): Buffer {
  return Buffer.concat([prefix.subarray(0, -nameEnd.length), definitionEnd]);
}

/** Returns null unless a row is the definition of a collection that needs a guard. */
export function readIndexedDefinition(key: Buffer, value: Buffer): { prefix: Buffer; isGuarded: boolean } | null {
  const end = key.length - definitionEnd.length;
  if (key[0] !== tupleTag || end <= 0 || !hasPrefix(key.subarray(end), definitionEnd)) return null;
  try {
    const stored = JSON.parse(value.toString()) as { version: number; indexes: unknown[]; isGuarded?: boolean };
    const prefix = Buffer.concat([key.subarray(0, end), nameEnd]);
    const isIndexed = stored.version >= guardedLayoutVersion && stored.indexes.length > 0;
    return isIndexed ? { prefix, isGuarded: stored.isGuarded === true } : null;
  } catch {
    // Any program can write such a key.
    return null;
  }
}

/** Returns the prefix of the collection whose document a key would be, as toMapKey() converts it. */
export function findCollectionPrefix(key: Buffer): string | null {
  if (key[0] !== tupleTag) return null;
  let last = 1;
  for (let next = skipTuplePart(key, last) + 1; next < key.length; next = skipTuplePart(key, last) + 1) last = next;
  return last > 1 && key[last - 2] === 0 ? toMapKey(key.subarray(0, last)) : null;
}

/** Returns the key that would mark a document as leased, as toMapKey() converts it. */
export function findLeaseMarker(key: Buffer): string | null {
  const prefix = findCollectionPrefix(key);
  if (prefix === null) return null;
  return `${prefix.slice(0, -nameEnd.length)}${leaseMarkerInfix}${toMapKey(key.subarray(prefix.length))}`;
}
