import { decodeKey, type KeySpan } from './encoded_key.js';

/**
 * An index row is a row that a collection keeps beside its documents. Its key is a tuple in which a string part
 * other than the last ends in `#indexes`. Typed lists, counts and feeds omit such rows, unless their prefix has that
 * part. docs/internals/protocol.md defines the encoding of tuples.
 */
export const indexRowsSuffix = '#indexes';

const suffix = Buffer.from(indexRowsSuffix);
export const tupleTag = 0xf9;
const separator = 1;
const [bytesCode, stringCode, numberCode, bigintCode] = [1, 2, 3, 4];
const numberBytes = 8;
const bigintZero = 0x80;

/** Whether a range with this prefix can contain index rows for which its caller has not asked. */
export function mustHideIndexRows(prefix: Buffer): boolean {
  return prefix.length === 0 || (prefix[0] === tupleTag && findIndexPartEnd(prefix) === null);
}

export function isIndexRow(userKey: Buffer): boolean {
  const end = findIndexPartEnd(userKey);
  return end !== null && userKey[end + 1] === separator;
}

/** A cheap test of bytes that contain keys. If it is false, none of them is an index row. */
export function mayContainIndexRows(bytes: Buffer): boolean {
  return bytes.includes(suffix);
}

/** Returns the span around an encoded key that has only index rows, or null if the key is not in one. */
export function findIndexSpan(partitioning: number, key: Buffer): KeySpan | null {
  const userKey = decodeKey(partitioning, key);
  const end = findIndexPartEnd(userKey);
  if (end === null || userKey[end + 1] !== separator) return null;
  const parts = key.subarray(0, key.length - userKey.length + end + 1);
  return {
    startKey: Buffer.concat([parts, Buffer.of(separator)]),
    endKey: Buffer.concat([parts, Buffer.of(separator + 1)]),
  };
}

/** Returns the offset after the text of the first string part with the suffix. The key may be incomplete. */
function findIndexPartEnd(key: Buffer): number | null {
  if (key[0] !== tupleTag) return null;
  for (let start = 1; start < key.length;) {
    const end = skipTuplePart(key, start);
    if (key[start] === stringCode && end - start - 2 >= suffix.length && hasSuffixBefore(key, end - 1)) return end - 1;
    if (key[end] !== separator) return null;
    start = end + 1;
  }
  return null;
}

/** Returns the end of the part that begins at an offset. It is beyond the key if the part is incomplete. */
export function skipTuplePart(key: Buffer, start: number): number {
  const code = key[start];
  let at = start + 1;
  if (code === numberCode) return at + numberBytes;
  if (code === bigintCode) return at + 1 + Math.abs((key[at] ?? bigintZero) - bigintZero);
  if (code !== stringCode && code !== bytesCode) return at;
  while (at < key.length && (key[at] !== 0 || key[at + 1] === 0xff)) at++;
  return at + 1;
}

/** Most parts differ in the first byte, where a loop is cheaper than a native call. */
function hasSuffixBefore(key: Buffer, end: number): boolean {
  for (let at = 0; at < suffix.length; at++) if (key[end - suffix.length + at] !== suffix[at]) return false;
  return true;
}
