import { keyBytesMax } from '../base/limits.js';
import { computeHashToken } from './slot.js';

/** How a keyspace maps user keys to encoded keys; the numbers are those of meta.proto. */
export const partitioningHash = 1;
export const partitioningRange = 2;

/** Bytes of the token in front of the user key in a hash keyspace. */
export const tokenBytes = 2;

/** The encoded key of a user key: token ‖ key for hash keyspaces, the key itself (not copied) for range. */
export function encodeKey(partitioning: number, userKey: Buffer): Buffer {
  if (partitioning !== partitioningHash) return userKey;
  const out = Buffer.allocUnsafe(tokenBytes + userKey.length);
  out.writeUInt16BE(computeHashToken(userKey), 0);
  out.set(userKey, tokenBytes);
  return out;
}

/** The user key inside an encoded key (a view, not a copy). */
export function decodeKey(partitioning: number, encoded: Buffer): Buffer {
  return partitioning === partitioningHash ? encoded.subarray(tokenBytes) : encoded;
}

/**
 * Returns the greatest encoded key below `end`, where an empty `end` is unbounded. The result can be longer
 * than any stored key and is only for comparisons.
 */
export function lastKeyBelow(end: Uint8Array): Buffer {
  if (end.length === 0) return highest;
  const last = end[end.length - 1] ?? 0;
  if (last === 0) return Buffer.from(end.subarray(0, -1));
  return Buffer.concat([end.subarray(0, -1), Buffer.from([last - 1]), highest]);
}

const highest = Buffer.alloc(keyBytesMax + tokenBytes, 0xff);

/** A range of encoded keys. */
export interface KeySpan {
  readonly startKey: Buffer;
  /** An empty key means the end of the keyspace. */
  readonly endKey: Buffer;
}

export function hasPrefix(key: Buffer, prefix: Buffer): boolean {
  return key.length >= prefix.length && key.compare(prefix, 0, prefix.length, 0, prefix.length) === 0;
}

const zeroByte = Buffer.of(0);

/** Returns the smallest key that is greater than `key`. */
export function keyAfter(key: Uint8Array): Buffer {
  return Buffer.concat([key, zeroByte]);
}

/**
 * Converts a key for use in a Map. latin1 maps each byte string to a distinct JavaScript string, and
 * preserves their order.
 */
export function toMapKey(key: Buffer): string {
  return key.toString('latin1');
}

/** Returns the first key after all keys with a prefix, or an empty buffer if there is none. */
export function endOfPrefix(prefix: Buffer): Buffer {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === 0xff) length--;
  const end = Buffer.from(prefix.subarray(0, length));
  if (length > 0) end[length - 1] = (end[length - 1] ?? 0) + 1;
  return end;
}

/** The number of bytes compared in JavaScript: a keyspace prefix and a short tuple key. */
const loopBytes = 32;

/** Whether a key sorts before a bound. Most keys differ early, where a loop is cheaper than a native call. */
export function isBelow(key: Uint8Array, bound: Uint8Array): boolean {
  const early = Math.min(key.length, bound.length, loopBytes);
  for (let at = 0; at < early; at++) {
    const difference = (key[at] ?? 0) - (bound[at] ?? 0);
    if (difference !== 0) return difference < 0;
  }
  return Buffer.compare(key, bound) < 0;
}

/** True when start <= key < end; an empty end is the end of the keyspace. */
export function inRange(key: Uint8Array, start: Uint8Array, end: Uint8Array): boolean {
  return !isBelow(key, start) && (end.length === 0 || isBelow(key, end));
}

/** True when [aStart, aEnd) and [bStart, bEnd) share a key; empty ends are open. */
export function rangesOverlap(aStart: Uint8Array, aEnd: Uint8Array, bStart: Uint8Array, bEnd: Uint8Array): boolean {
  const aBeforeB = aEnd.length !== 0 && Buffer.compare(aEnd, bStart) <= 0;
  const bBeforeA = bEnd.length !== 0 && Buffer.compare(bEnd, aStart) <= 0;
  return !aBeforeB && !bBeforeA;
}

/** The start keys of n equal hash shards, the first one empty. */
export function hashSplitKeys(shards: number): Buffer[] {
  const keys: Buffer[] = [];
  for (let i = 0; i < shards; i++) {
    const key = Buffer.alloc(i === 0 ? 0 : tokenBytes);
    // Boundaries fall on whole slots: a slot is four tokens.
    if (i > 0) key.writeUInt16BE(Math.floor((i * 16_384) / shards) * 4, 0);
    keys.push(key);
  }
  return keys;
}

/** Returns the rest of a span from a key on, or null if nothing is left. An empty key means the end. */
export function spanFrom(key: Buffer, { endKey }: KeySpan): KeySpan | null {
  const isOver = key.length === 0 || (endKey.length > 0 && key.compare(endKey) >= 0);
  return isOver ? null : { startKey: Buffer.from(key), endKey };
}

/** The empty key. As the bound of a range, it leaves that side open. */
export const noKey: Buffer = Buffer.alloc(0);
