import { tokenOf } from '../../base/slot.js';

/**
 * The layout of Redis data in its ordered keyspace. Integers are big-endian.
 *
 *   ff ‖ slot u16 ‖ 0 ‖ key                                              the key itself
 *   ff ‖ slot u16 ‖ 1 ‖ key length u16 ‖ key ‖ generation u64 ‖ element    an element of a collection
 *
 * The byte ff never occurs in UTF-8. A grant for a prefix of Redis keys therefore matches no rows over the KV
 * protocol, which compares the prefix with raw keys.
 *
 * The rows of a slot are contiguous, so shards are slot ranges, as in Redis Cluster. The row of a key holds
 * either its string or the metadata of its collection. A recreated collection gets a new generation. A key of
 * any size can therefore be deleted, overwritten or expired with one row: the elements of an unreferenced
 * generation are never read, and garbage.ts removes them later.
 */

export const slots = 16_384;

const keyArea = 0;
const elementArea = 1;
const firstByte = 0xff;
const slotAt = 1;
const areaAt = 3;
/** The length of the prefix that all rows of an area share. */
const areaBytes = 4;
export const generationBytes = 8;

export function slotOf(key: Buffer): number {
  return tokenOf(key) >>> 2;
}

/** Returns the distinct slots of the keys. A command without keys runs on slot 0. */
export function slotsOf(keys: readonly Buffer[]): number[] {
  const [only] = keys;
  return keys.length === 1 && only !== undefined
    ? [slotOf(only)]
    : [...new Set(only === undefined ? [0] : keys.map(slotOf))];
}

export function keyRow(key: Buffer): Buffer {
  return keyRowIn(slotOf(key), key);
}

/** Like keyRow(), for a key whose slot is already known. */
export function keyRowIn(slot: number, key: Buffer): Buffer {
  const row = rowIn(slot, keyArea, key.length);
  key.copy(row, areaBytes);
  return row;
}

/** Returns the prefix of a collection's element rows. */
export function elementsOf(key: Buffer, generation: Buffer): Buffer {
  const row = rowIn(slotOf(key), elementArea, 2 + key.length + generationBytes);
  row.writeUInt16BE(key.length, areaBytes);
  key.copy(row, areaBytes + 2);
  generation.copy(row, areaBytes + 2 + key.length);
  return row;
}

/** Returns the Redis key of a key row, or null for an element row. */
export function keyOfRow(row: Buffer): Buffer | null {
  return row[areaAt] === keyArea ? row.subarray(areaBytes) : null;
}

/** Returns the collection that an element row belongs to. */
export function collectionOfRow(row: Buffer): { readonly key: Buffer; readonly generation: Buffer } {
  const keyAt = areaBytes + 2;
  const keyEnd = keyAt + row.readUInt16BE(areaBytes);
  return { key: row.subarray(keyAt, keyEnd), generation: row.subarray(keyEnd, keyEnd + generationBytes) };
}

/** Converts a row key or prefix to a string for use as a Map key. */
export function nameOf(row: Buffer): string {
  return row.toString('latin1');
}

export function slotOfRow(row: Buffer): number {
  return row.readUInt16BE(slotAt);
}

/** Returns the start of a slot's key rows (area 0) or element rows (area 1). */
export function areaOf(slot: number, area: 0 | 1): Buffer {
  return rowIn(slot, area, 0);
}

/** Allocates a row key with the area prefix and space for `bytes` more. */
function rowIn(slot: number, area: number, bytes: number): Buffer {
  const row = Buffer.allocUnsafe(areaBytes + bytes);
  row[0] = firstByte;
  row.writeUInt16BE(slot, slotAt);
  row[areaAt] = area;
  return row;
}

/** The stores that serve Redis clients register after all slots: ff ‖ slots u16 ‖ store u32. */
export const nodeRows = Buffer.from([firstByte, slots >>> 8, slots & 0xff]);

/** Loaded scripts come next: ff ‖ slots + 1 u16 ‖ SHA-1. */
export const scriptRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 1]);

export function scriptRow(digest: string): Buffer {
  return Buffer.concat([scriptRows, Buffer.from(digest, 'hex')]);
}

/** Functions and their libraries come last, keyed by name. */
export const functionRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 2]);
export const libraryRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 3]);

export function functionRow(name: string): Buffer {
  return Buffer.concat([functionRows, Buffer.from(name)]);
}

export function libraryRow(name: string): Buffer {
  return Buffer.concat([libraryRows, Buffer.from(name)]);
}

export function nodeRow(storeId: number): Buffer {
  const row = Buffer.alloc(nodeRows.length + 4);
  nodeRows.copy(row);
  row.writeUInt32BE(storeId, nodeRows.length);
  return row;
}

export function storeOfNodeRow(row: Buffer): number {
  return row.readUInt32BE(nodeRows.length);
}
