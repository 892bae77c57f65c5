import { hasPrefix, toMapKey } from '../../model/encoded_key.js';

/* What stores, restores and mirrors know about the rows of a collection. The client's key_codec.ts encodes them. */

const tupleTag = 0xf9;
/** The end of a string part, and the separator. */
const nameEnd = Buffer.of(0, 1);
/** How the key `[..., name + '#indexes', 0]` goes on after the name. */
const definitionEnd = Buffer.concat([Buffer.from('#indexes'), nameEnd, Buffer.of(3, 0x80, 0, 0, 0, 0, 0, 0, 0)]);
/** The first layout whose clients mark their writes. */
const guardedLayoutVersion = 2;

export function isTupleKey(key: Buffer): boolean {
  return key[0] === tupleTag;
}

/** Returns the key of the definition for the prefix of a collection's documents. */
export function toDefinitionKey(prefix: Buffer): Buffer {
  return Buffer.concat([prefix.subarray(0, -nameEnd.length), definitionEnd]);
}

/** Returns the prefix of the documents if this row is the definition of a collection that needs a guard. */
export function findGuardedPrefix(key: Buffer, value: Buffer): Buffer | null {
  const end = key.length - definitionEnd.length;
  if (!isTupleKey(key) || end <= 0 || !hasPrefix(key.subarray(end), definitionEnd)) return null;
  try {
    const { version, indexes } = JSON.parse(value.toString()) as { version: number; indexes: unknown[] };
    return version >= guardedLayoutVersion && indexes.length > 0
      ? Buffer.concat([key.subarray(0, end), nameEnd])
      : null;
  } catch {
    // Any program can write such a key.
    return null;
  }
}

/** Returns the prefix of the collection whose document a key would be, as toMapKey() converts it. */
export function findCollectionPrefix(key: Buffer): string | null {
  if (!isTupleKey(key)) return null;
  let last = 1;
  for (let next = skipPart(key, last) + 1; next < key.length; next = skipPart(key, last) + 1) last = next;
  return last > 1 && key[last - 2] === 0 ? toMapKey(key.subarray(0, last)) : null;
}

/** Returns the end of the part that begins at an offset. */
function skipPart(key: Buffer, start: number): number {
  switch (key[start]) {
    case 1:
    case 2: {
      let at = start + 1;
      while (at < key.length && (key[at] !== 0 || key[at + 1] === 0xff)) at++;
      return at + 1;
    }
    case 3:
      return start + 9;
    case 4:
      return start + 2 + Math.abs((key[start + 1] ?? 0) - 0x80);
    default:
      return start + 1;
  }
}
