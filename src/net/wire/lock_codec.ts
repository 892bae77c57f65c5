import {
  type CommitRecord,
  KeyLocks,
  type Lock,
  type PreparedWrite,
  type TransactionId,
} from '../../gen/skerry/v1/kv.js';
import { bytesFieldSize, numberFieldSize, Writer } from './writer.js';

/**
 * The encoder of KeyLocks (kv.proto), which every cross-shard transaction writes on each replica involved.
 * These rows are decoded only when a replica is loaded, so the generated decoder is fast enough.
 */
interface Content {
  readonly locks: readonly Lock[];
  readonly records: readonly CommitRecord[];
  readonly ranges?: readonly Lock[];
}

const locksTag = (1 << 3) | 2;
const recordsTag = (2 << 3) | 2;

export function encodeKeyLocks({ locks, records, ranges = [] }: Content): Buffer {
  // Rows with ranges are rare enough for the generated encoder, and a group commit has saved many other rows.
  const hasVersions = locks.some(({ write }) => write?.versions !== undefined);
  if (hasVersions || ranges.length > 0 || records.some(({ span }) => span !== undefined)) {
    return Buffer.from(KeyLocks.encode({ locks: [...locks], records: [...records], ranges: [...ranges] }).finish());
  }
  let size = 0;
  for (const lock of locks) size += bytesFieldSize(lockSize(lock));
  for (const record of records) size += bytesFieldSize(recordSize(record));
  const writer = new Writer(size);
  for (const lock of locks) {
    writer.messageHeader(locksTag, lockSize(lock));
    writeId(writer, lock.id);
    if (lock.primaryKey.length > 0) writer.bytesField((2 << 3) | 2, lock.primaryKey);
    writer.numberField((3 << 3) | 0, lock.revision);
    if (lock.write !== undefined) writePrepared(writer, lock.write);
    writer.numberField((5 << 3) | 0, lock.timeMs);
    writer.numberField((6 << 3) | 0, lock.lifetimeMs ?? 0);
  }
  for (const record of records) {
    writer.messageHeader(recordsTag, recordSize(record));
    writeId(writer, record.id);
    writer.numberField((2 << 3) | 0, record.revision);
    for (const key of record.keys) writer.bytesField((3 << 3) | 2, key);
  }
  return writer.finish();
}

function lockSize({ id, primaryKey, revision, write, timeMs, lifetimeMs = 0 }: Lock): number {
  return (
    idFieldSize(id) +
    (primaryKey.length === 0 ? 0 : bytesFieldSize(primaryKey.length)) +
    numberFieldSize(revision) +
    numberFieldSize(timeMs) +
    numberFieldSize(lifetimeMs) +
    (write === undefined ? 0 : bytesFieldSize(preparedSize(write)))
  );
}

function recordSize({ id, revision, keys }: CommitRecord): number {
  let size = idFieldSize(id) + numberFieldSize(revision);
  for (const key of keys) size += bytesFieldSize(key.length);
  return size;
}

function preparedSize({ value, tag, revision, expireInMs, expiresAtMs }: PreparedWrite): number {
  return (
    (value === undefined ? 0 : bytesFieldSize(value.length)) +
    numberFieldSize(tag) +
    numberFieldSize(revision) +
    numberFieldSize(expireInMs) +
    numberFieldSize(expiresAtMs)
  );
}

function writePrepared(writer: Writer, write: PreparedWrite): void {
  writer.messageHeader((4 << 3) | 2, preparedSize(write));
  if (write.value !== undefined) writer.bytesField((1 << 3) | 2, write.value);
  writer.numberField((2 << 3) | 0, write.tag);
  writer.numberField((3 << 3) | 0, write.revision);
  writer.numberField((4 << 3) | 0, write.expireInMs);
  writer.numberField((5 << 3) | 0, write.expiresAtMs);
}

function idSize({ sessionId, number }: TransactionId): number {
  return numberFieldSize(sessionId) + numberFieldSize(number);
}

function idFieldSize(id: TransactionId | undefined): number {
  return id === undefined ? 0 : bytesFieldSize(idSize(id));
}

function writeId(writer: Writer, id: TransactionId | undefined): void {
  if (id === undefined) return;
  writer.messageHeader((1 << 3) | 2, idSize(id));
  writer.numberField((1 << 3) | 0, id.sessionId);
  writer.numberField((2 << 3) | 0, id.number);
}
