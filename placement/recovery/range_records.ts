import { Partitioning, ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { formatSpan } from '../../src/model/range_policy.js';
import { type HexSpan, isBeforeEnd, toKeySpan } from '../state/hex_spans.js';
import type { RangeRecovery, RecoveryRecord } from '../state/state_records.js';

/** Stands for the ids of a new shard and its replica until the plan is applied. */
export const unassignedId = 0;

export function countNewIds(records: readonly RecoveryRecord[]): number {
  return (
    2 * records.flatMap(({ range }) => range?.parts ?? []).filter(({ shardId }) => shardId === unassignedId).length
  );
}

export function assignIds(records: readonly RecoveryRecord[], firstId: number): RecoveryRecord[] {
  let nextId = firstId;
  return records.map((record) => {
    if (record.range === undefined) return record;
    const parts = record.range.parts.map((part) =>
      part.shardId === unassignedId ? { ...part, shardId: nextId++, replicaId: nextId++ } : part,
    );
    const { shardId, replicaId } = parts[0] ?? record;
    return { ...record, shardId, replicaId, range: { ...record.range, parts } };
  });
}

/** Returns the descriptors with which a replica restarts. */
export function listParts(
  { storeId, epoch }: RecoveryRecord,
  range: RangeRecovery,
  partitioning: Partitioning,
): Shard[] {
  return range.parts.map((part) => ({
    shardId: part.shardId,
    keyspaceId: range.keyspaceId,
    partitioning,
    ...toKeySpan(part),
    epoch,
    replicas: [{ replicaId: part.replicaId, storeId, role: ReplicaRole.VOTER }],
    merge: { into: undefined, merged: [], marks: part.marks },
  }));
}

/** Whether the chosen replica continues with its id and all of its keys. */
export function isWhole({ parts, from, start, end }: RangeRecovery): boolean {
  return parts.every((part) => part.shardId === from.shardId && part.start === start && part.end === end);
}

/** Whether the result of a step would make the replica that an earlier step restarts look obsolete. */
export function mustWaitFor({ range, epoch, shardId }: RecoveryRecord, earlier: RecoveryRecord): boolean {
  if (range === undefined || earlier.range?.keyspaceId !== range.keyspaceId) return false;
  if (earlier.epoch.version >= epoch.version) return false;
  const { from, start, end } = earlier.range;
  return (
    from.shardId === shardId || range.parts.some((part) => isBeforeEnd(part.start, end) && isBeforeEnd(start, part.end))
  );
}

/** Whether a step deletes replicas of a keyspace that could still form a majority. */
export function discardsIn({ range }: RecoveryRecord, keyspaceId: number): boolean {
  return range?.keyspaceId === keyspaceId && range.discards.length > 0;
}

/** Returns the shards of which a step discards a replica, or whose last one it restarts under another id. */
export function listLeavingIds({ range, shardId }: RecoveryRecord): number[] {
  if (range === undefined) return [];
  return [...range.discards, ...(range.from.shardId === shardId ? [] : [range.from])].map((one) => one.shardId);
}

/** Writes the keys as the table of a plan does. */
export function describeSpan(span: HexSpan, partitioning: Partitioning): string {
  const text = formatSpan(toKeySpan(span), partitioning === Partitioning.HASH);
  return partitioning === Partitioning.HASH && text.startsWith('slots ') ? text : `the range ${text}`;
}

/** Tells the administrator what a step does, unless it simply restarts a whole shard. */
export function describeRecovery(range: RangeRecovery, partitioning: Partitioning): string {
  const describe = (span: HexSpan): string => describeSpan(span, partitioning);
  const { action, parts, discards } = range;
  const clauses: string[] = [];
  if (action.kind === 'renew')
    clauses.push(action.startsTimeline ? 'replaces a lost history of its keys' : 'ends its merge');
  else if (action.isRemnant) clauses.push(`supplies ${describe(range)} out of a remnant`);
  else if (!isWhole(range)) clauses.push(`supplies ${parts.map(describe).join(' and ')}`);
  for (const { shardId, storeId } of discards) {
    const isMember = shardId === parts[0]?.shardId;
    clauses.push(isMember ? `deletes the replica on store ${storeId}` : `deletes shard ${shardId}`);
  }
  return [...new Set(clauses)].join('; ');
}
