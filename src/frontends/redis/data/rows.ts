import { computeHashToken } from '../../../model/slot.js';
import { redisNodeRows } from '../../../net/wire/frontend_rows.js';

/**
 * The layout of Redis data in its ordered keyspace. Integers are big-endian.
 *
 *   ff ‖ slot u16 ‖ 0 ‖ key                                              the key itself
 *   ff ‖ slot u16 ‖ 1 ‖ key length u16 ‖ key ‖ generation u64 ‖ element    an element of a collection
 *
 * That is database 0. In database n, the first three bytes are the integer fb0000 + 16,384 n + slot, so
 * databases 1 to 15 precede database 0 without a gap, and their rows have the same length.
 *
 * The bytes fb to ff never occur in UTF-8. A grant for a prefix of Redis keys therefore matches no rows over
 * the KV protocol, which compares the prefix with raw keys.
 *
 * The rows of a slot are contiguous, so shards are slot ranges, as in Redis Cluster. The row of a key holds
 * either its string or the metadata of its collection. A recreated collection gets a new generation. A key of
 * any size can therefore be deleted, overwritten or expired with one row: the elements of an unreferenced
 * generation are never read, and garbage.ts removes them later.
 */

/** A row as commands see it. */
export interface RedisRow {
  readonly value: Buffer;
  readonly tag: number;
  /** Milliseconds since the Unix epoch, or 0 if the row does not expire. */
  readonly expiresAtMs: number;
}

export interface KeyedRow extends RedisRow {
  readonly key: Buffer;
}

export const slots = 16_384;
export const databases = 16;

const keyArea = 0;
const elementArea = 1;
const firstByte = 0xff;
/** The first three bytes of a row are `databaseBase + position * slots + slot`. Database 0 has position 16. */
const databaseBase = 0xfb0000;
const areaAt = 3;
/** The length of the prefix that all rows of an area share. */
const areaBytes = 4;
export const generationBytes = 8;

export function slotOf(key: Buffer): number {
  return computeHashToken(key) >>> 2;
}

/** Returns the distinct slots of the keys. A command without keys runs on slot 0. */
export function distinctSlots(keys: readonly Buffer[]): number[] {
  const [only] = keys;
  return keys.length === 1 && only !== undefined
    ? [slotOf(only)]
    : [...new Set(only === undefined ? [0] : keys.map(slotOf))];
}

export function keyRow(key: Buffer, database: number): Buffer {
  return keyRowIn(slotOf(key), key, database);
}

/** Like keyRow(), for a key whose slot is already known. */
export function keyRowIn(slot: number, key: Buffer, database: number): Buffer {
  const row = rowIn(database, slot, keyArea, key.length);
  row.set(key, areaBytes);
  return row;
}

/** Returns the prefix of a collection's element rows. */
export function elementPrefix(key: Buffer, generation: Buffer, database: number): Buffer {
  const row = rowIn(database, slotOf(key), elementArea, 2 + key.length + generationBytes);
  row.writeUInt16BE(key.length, areaBytes);
  key.copy(row, areaBytes + 2);
  generation.copy(row, areaBytes + 2 + key.length);
  return row;
}

/** Returns the Redis key of a key row, or null for an element row. */
export function keyOfRow(row: Buffer): Buffer | null {
  return row[areaAt] === keyArea ? row.subarray(areaBytes) : null;
}

export function isElementRow(row: Buffer): boolean {
  return row[areaAt] === elementArea;
}

/** Returns the collection that an element row belongs to. */
export function collectionOfRow(row: Buffer): { readonly key: Buffer; readonly generation: Buffer } {
  const keyAt = areaBytes + 2;
  const keyEnd = keyAt + row.readUInt16BE(areaBytes);
  return { key: row.subarray(keyAt, keyEnd), generation: row.subarray(keyEnd, keyEnd + generationBytes) };
}

/** Returns the element prefix with which a row key or prefix starts, or null if it has none. */
export function elementsOfRow(row: Buffer): Buffer | null {
  if (row[areaAt] !== elementArea || row.length < areaBytes + 2) return null;
  const length = areaBytes + 2 + row.readUInt16BE(areaBytes) + generationBytes;
  return row.length < length ? null : row.subarray(0, length);
}

export function slotOfRow(row: Buffer): number {
  return row.readUIntBE(0, areaAt) % slots;
}

export function databaseOfRow(row: Buffer): number {
  return Math.floor((row.readUIntBE(0, areaAt) - databaseBase) / slots) % databases;
}

/** Returns the start of a slot's key rows (area 0) or element rows (area 1). */
export function areaStart(slot: number, area: 0 | 1, database = 0): Buffer {
  return rowIn(database, slot, area, 0);
}

/** Returns the range of the key rows and element rows of a database. */
export function databaseRows(database: number): { readonly start: Buffer; readonly end: Buffer } {
  return { start: areaStart(0, 0, database), end: areaStart(slots, 0, database) };
}

export const allDatabaseRows = { start: databaseRows(1).start, end: databaseRows(0).end };

/** Allocates a row key with the area prefix and space for `bytes` more. */
function rowIn(database: number, slot: number, area: number, bytes: number): Buffer {
  const row = Buffer.allocUnsafe(areaBytes + bytes);
  row.writeUIntBE(databaseBase + (database || databases) * slots + slot, 0, areaAt);
  row[areaAt] = area;
  return row;
}

/** Loaded scripts follow the rows of the stores (redisNodeRows): ff ‖ slots + 1 u16 ‖ SHA-1. */
export const scriptRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 1]);

export function scriptRow(digest: string): Buffer {
  return Buffer.concat([scriptRows, Buffer.from(digest, 'hex')]);
}

/** Functions and their libraries follow, keyed by name. */
export const functionRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 2]);
export const libraryRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 3]);

/** From cluster version 3 on, the settings (settings.ts) and notifications/expiry_index.ts come last. */
export const settingRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 4]);
export const expiryIndexRows = Buffer.from([firstByte, slots >>> 8, (slots & 0xff) + 5]);

export function functionRow(name: string): Buffer {
  return Buffer.concat([functionRows, Buffer.from(name)]);
}

export function libraryRow(name: string): Buffer {
  return Buffer.concat([libraryRows, Buffer.from(name)]);
}

export function nodeRow(storeId: number): Buffer {
  const row = Buffer.alloc(redisNodeRows.length + 4);
  redisNodeRows.copy(row);
  row.writeUInt32BE(storeId, redisNodeRows.length);
  return row;
}

export function storeOfNodeRow(row: Buffer): number {
  return row.readUInt32BE(redisNodeRows.length);
}
