import { readU64, writeU64 } from '../base/uint64.js';
import { engineKeyBytesMax } from './limits.js';

/**
 * The key layout of a store's engine. The first byte identifies the kind of row. Integers are big-endian.
 *
 *   0                                                 reserved for the engine (op_batch.ts rejects them)
 *   'a' ‖ origin ‖ slot u32 ‖ sessionId u64           an archived session (store/shard/session_archives.ts)
 *   'c' ‖ keyspaceId u32 ‖ shardId u64 ‖ position     the change log (store/history/log_rows.ts)
 *   'd' ‖ keyspaceId u32 ‖ encoded key                a user's value
 *   'l' ‖ keyspaceId u32 ‖ encoded key                the locks of unfinished transactions (KeyLocks)
 *   'e' ‖ second u32 ‖ keyspaceId u32 ‖ encoded key   a TTL index entry: may expire by that second
 *   's' ‖ shardId u64 ‖ sessionId u64                 a client session of a shard
 *   'm' ‖ shardId u64                                 a replica: descriptor, applied index and term, state
 *   'x' ‖ name                                        store metadata: identity, format version
 *
 * Data and locks are keyed by keyspace, not by shard, so that a split moves no rows.
 */
const archive = 0x61;
const data = 0x64;
const ttlIndex = 0x65;
/** The exclusive upper bound of the seconds in the TTL index. */
export const ttlIndexEndSecond = 0xffff_ffff;
const lock = 0x6c;
const session = 0x73;
const meta = 0x6d;
const store = 0x78;

/** The smallest key that is not reserved for the engine. */
export const firstKey = Buffer.from([1]);
/** Sorts after every key: it is all 0xff bytes and longer than the longest key. */
export const afterAllKeys = Buffer.alloc(engineKeyBytesMax + 1, 0xff);
/** The dummy key that the adapters of RocksDB write to force a flush. */
export const fillKey = Buffer.from('\0fill');
/** Holds the redo record of a batch with large range deletes while it is written (batch_applier.ts). */
export const redoKey = Buffer.from('\0redo');

export interface RowRange {
  readonly start: Buffer;
  readonly end: Buffer;
}

/** Clamps a range to exclude the reserved keys, and replaces an empty (unbounded) end with a real bound. */
export function rowBounds(start: Buffer, end: Buffer): RowRange {
  return {
    start: Buffer.compare(start, firstKey) < 0 ? firstKey : start,
    end: end.length === 0 ? afterAllKeys : end,
  };
}

export function dataKey(keyspaceId: number, encodedKey: Uint8Array): Buffer {
  const out = Buffer.allocUnsafe(5 + encodedKey.length);
  out[0] = data;
  out.writeUInt32BE(keyspaceId, 1);
  out.set(encodedKey, 5);
  return out;
}

/** Returns the engine range of a shard's values. An empty `endKey` means the end of the keyspace. */
export function dataRange(keyspaceId: number, startKey: Uint8Array, endKey: Uint8Array): RowRange {
  const endId = endKey.length === 0 ? keyspaceId + 1 : keyspaceId;
  return { start: dataKey(keyspaceId, startKey), end: dataKey(endId, endKey) };
}

/**
 * Returns the TTL index key for a value that may expire by this second of the Unix epoch. The TTL index is
 * not part of snapshots or checksums.
 */
export function ttlIndexKey(second: number, dataKeyBytes: Buffer): Buffer {
  const out = Buffer.allocUnsafe(4 + dataKeyBytes.length);
  out[0] = ttlIndex;
  out.writeUInt32BE(second, 1);
  out.set(dataKeyBytes.subarray(1), 5);
  return out;
}

export function ttlIndexRange(fromSecond: number, endSecond: number): RowRange {
  const bound = Buffer.from([data]);
  return { start: ttlIndexKey(fromSecond, bound), end: ttlIndexKey(endSecond, bound) };
}

export function ttlKeyToSecond(ttlKey: Buffer): number {
  return ttlKey.readUInt32BE(1);
}

/** Returns the data key that a TTL index key refers to. */
export function ttlKeyToDataKey(ttlKey: Buffer): Buffer {
  return withKind(data, ttlKey.subarray(4));
}

export function readKeyspaceId(dataKeyBytes: Buffer): number {
  return dataKeyBytes.readUInt32BE(1);
}

/** A copy of a key with another first byte. */
function withKind(kind: number, key: Buffer): Buffer {
  const out = Buffer.from(key);
  out[0] = kind;
  return out;
}

/** Converts a data key, or a range bound, to the corresponding lock key. */
export function lockKey(dataKeyBytes: Buffer): Buffer {
  return withKind(lock, dataKeyBytes);
}

/** Converts a lock key to the corresponding data key. */
export function lockKeyToDataKey(lockKeyBytes: Buffer): Buffer {
  return withKind(data, lockKeyBytes);
}

export function locksRange(): RowRange {
  return { start: Buffer.from([lock]), end: Buffer.from([lock + 1]) };
}

/** Returns the engine ranges for a range of user keys: its values (see dataRange()) and its locks. */
export function keyedRanges(
  keyspaceId: number,
  startKey: Uint8Array,
  endKey: Uint8Array,
): readonly [values: RowRange, locks: RowRange] {
  const values = dataRange(keyspaceId, startKey, endKey);
  return [values, { start: lockKey(values.start), end: lockKey(values.end) }];
}

/** The encoded key inside a data key (a view). */
export function toEncodedKey(dataKeyBytes: Buffer): Buffer {
  return dataKeyBytes.subarray(5);
}

function withU64(prefix: number, id: number): Buffer {
  const out = Buffer.allocUnsafe(9);
  out[0] = prefix;
  out.writeBigUInt64BE(BigInt(id), 1);
  return out;
}

export function replicaKey(shardId: number): Buffer {
  return withU64(meta, shardId);
}

export function replicaRange(): RowRange {
  return { start: Buffer.from([meta]), end: Buffer.from([meta + 1]) };
}

export function readShardId(key: Buffer): number {
  return Number(key.readBigUInt64BE(1));
}

export function sessionKey(shardId: number, sessionId: number): Buffer {
  const out = Buffer.allocUnsafe(17);
  out[0] = session;
  out.writeBigUInt64BE(BigInt(shardId), 1);
  out.writeBigUInt64BE(BigInt(sessionId), 9);
  return out;
}

export function sessionRange(shardId: number): RowRange {
  return { start: withU64(session, shardId), end: withU64(session, shardId + 1) };
}

export function readSessionId(key: Buffer): number {
  return Number(key.readBigUInt64BE(9));
}

/** The replica and the log index at which it first wrote the rows of an archive. Each is a u64 in the key. */
export interface ArchiveOrigin {
  readonly replicaId: number;
  readonly shardId: number;
  readonly index: number;
}

export const allArchives: RowRange = { start: Buffer.of(archive), end: Buffer.of(archive + 1) };
/** The kind of row and the replica's id. */
export const archivePrefixBytes = 9;
const locationBytes = 29;
export const archiveKeyBytes: number = locationBytes + 8;

/** Returns the prefix of the rows of an archive. */
export function archiveLocation({ replicaId, shardId, index }: ArchiveOrigin, slot: number): Buffer {
  const out = Buffer.alloc(locationBytes, archive);
  writeU64(out, 1, replicaId);
  writeU64(out, 9, shardId);
  writeU64(out, 17, index);
  out.writeUInt32BE(slot, 25);
  return out;
}

/** No session id begins with the byte 0xff. */
export function archiveRange(location: Uint8Array): RowRange {
  return { start: Buffer.from(location), end: Buffer.concat([location, Buffer.of(0xff)]) };
}

export function originRange(origin: ArchiveOrigin): RowRange {
  return { start: archiveLocation(origin, 0), end: archiveLocation({ ...origin, index: origin.index + 1 }, 0) };
}

export function readArchiveLocation(key: Buffer): Buffer {
  return Buffer.from(key.subarray(0, locationBytes));
}

export function readArchiveShardId(location: Buffer): number {
  return readU64(location, 9);
}

export function storeKey(name: string): Buffer {
  return Buffer.concat([Buffer.from([store]), Buffer.from(name, 'utf8')]);
}
