import type { EngineBatch } from '../../src/storage/engine.js';
import { keyedRanges, replicaKey, sessionKey, sessionRange } from '../../src/storage/keys.js';
import { ReplicaRecord, ReplicaState, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { initialPosition } from '../../src/model/initial_position.js';
import { numberFieldSize, numbersFieldSize, Writer } from '../../src/net/wire/writer.js';

/**
 * The store's own engine rows: one record per replica and one per session. Both are written with every batch,
 * so they have hand-written encoders.
 */
const recordFormatVersion = 1;

/** A row of a shard's state. The id of a session's row is the session id. */
export type ShardStateRow = readonly [rowId: number, record: SessionRecord];

/** Encodes a running replica's record by appending the applied position to its cached prefix, `head`. */
export function recordAt(head: Buffer, appliedIndex: number, appliedTerm: number): Buffer {
  const writer = new Writer(head.length + numberFieldSize(appliedIndex) + numberFieldSize(appliedTerm));
  writer.raw(head);
  writer.numberField((5 << 3) | 0, appliedIndex);
  writer.numberField((6 << 3) | 0, appliedTerm);
  return writer.finish();
}

export function encodeReplicaRecord(
  record: Partial<ReplicaRecord> & Pick<ReplicaRecord, 'replicaId' | 'state'> & { readonly shard: Shard },
): Buffer {
  const message = ReplicaRecord.fromPartial({ ...record, formatVersion: recordFormatVersion });
  return Buffer.from(ReplicaRecord.encode(message).finish());
}

/** Throws on a record of an unknown format version. */
export function decodeReplicaRecord(bytes: Buffer): ReplicaRecord {
  const record = ReplicaRecord.decode(bytes);
  const { formatVersion } = record;
  if (formatVersion === recordFormatVersion) return record;
  throw new Error(`a replica record has format version ${formatVersion}; this version reads ${recordFormatVersion}`);
}

/** Writes the record and state of an initial replica. */
export function addReplica(
  batch: EngineBatch,
  shard: Shard,
  replicaId: number,
  rows: Iterable<ShardStateRow> = [],
): void {
  const head = encodeReplicaRecord({ replicaId, state: ReplicaState.NORMAL, shard });
  batch.put(replicaKey(shard.shardId), recordAt(head, initialPosition.index, initialPosition.term));
  for (const [rowId, row] of rows) batch.put(sessionKey(shard.shardId, rowId), encodeSessionRecord(row));
}

/** Drops the values and locks of all keys of a shard. */
export function dropRows(batch: EngineBatch, { keyspaceId, startKey, endKey }: Shard): void {
  for (const { start, end } of keyedRanges(keyspaceId, startKey, endKey)) batch.deleteRange(start, end);
}

/** Drops a replica's sessions and leaves its tombstone. Its rows, if any, belong to another shard now. */
export function tombstoneReplica(batch: EngineBatch, shard: Shard, replicaId: number): void {
  const sessions = sessionRange(shard.shardId);
  batch.deleteRange(sessions.start, sessions.end);
  batch.put(replicaKey(shard.shardId), encodeReplicaRecord({ replicaId, state: ReplicaState.TOMBSTONE, shard }));
}

export function encodeSessionRecord(record: SessionRecord): Buffer {
  const { ackedBelow, applied, lastIndex, refused, droppedBefore, revisions, clock, mayExpire, droppedUpTo } = record;
  if (
    record.reports.length > 0 ||
    record.history !== undefined ||
    record.mirror !== undefined ||
    record.droppedIndex !== undefined ||
    record.droppedBound !== undefined ||
    record.idleRank !== undefined ||
    record.expiredHashedUpTo !== undefined ||
    record.archive !== undefined ||
    record.guard !== undefined ||
    record.rejections.length + record.keyWatermarks.length + record.rollbacks.length + record.timelines.length > 0
  )
    return Buffer.from(SessionRecord.encode(record).finish());
  const writer = new Writer(
    numberFieldSize(ackedBelow) +
      numbersFieldSize(applied) +
      numberFieldSize(lastIndex) +
      numbersFieldSize(refused) +
      numberFieldSize(droppedBefore ? 1 : 0) +
      numbersFieldSize(revisions) +
      numberFieldSize(clock) +
      numberFieldSize(mayExpire ? 1 : 0) +
      numbersFieldSize(droppedUpTo) +
      numbersFieldSize(record.expiredUpTo) +
      numberFieldSize(record.expiredBefore === true ? 1 : 0) +
      numberFieldSize(record.timeMs) +
      numberFieldSize(record.timeEpoch),
  );
  writer.numberField((1 << 3) | 0, ackedBelow);
  writer.numbersField((2 << 3) | 2, applied);
  writer.numberField((3 << 3) | 0, lastIndex);
  writer.numbersField((4 << 3) | 2, refused);
  writer.boolField((5 << 3) | 0, droppedBefore);
  writer.boolField((14 << 3) | 0, record.expiredBefore === true);
  writer.numbersField((6 << 3) | 2, revisions);
  writer.numberField((8 << 3) | 0, clock);
  writer.boolField((9 << 3) | 0, mayExpire);
  writer.numbersField((10 << 3) | 2, droppedUpTo);
  writer.numbersField((13 << 3) | 2, record.expiredUpTo);
  writer.numberField((11 << 3) | 0, record.timeMs);
  writer.numberField((12 << 3) | 0, record.timeEpoch);
  return writer.finish();
}
