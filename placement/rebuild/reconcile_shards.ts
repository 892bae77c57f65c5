import { must } from '../../src/base/assert.js';
import { appendTo } from '../../src/base/maps.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { KeySpan } from '../../src/model/encoded_key.js';
import { ShardTable } from '../state/tables/shard_table.js';
import type { ShardRecord } from '../state/state_records.js';

/** A descriptor of a shard, and the store whose replica has it. The store id is 0 for a placement record. */
export interface ShardEvidence {
  readonly shard: ShardRecord;
  readonly storeId: number;
}

/**
 * Chooses non-overlapping descriptors from those of all replicas. Every split and merge raises the version of
 * the keys involved, so of two overlapping descriptors, the one with the higher version is the later one.
 *
 * A record may be behind, or ahead of what a majority of its voters knows. All records are therefore
 * unconfirmed until the shard leaders report them.
 */
export function reconcileShards(evidence: readonly ShardEvidence[]): ShardTable {
  const byShard = new Map<number, ShardEvidence[]>();
  for (const one of evidence) appendTo(byShard, one.shard.shardId, one);
  for (const { shard } of evidence) for (const { shardId } of shard.merge?.merged ?? []) byShard.delete(shardId);
  const candidates = [...byShard.values()].map((copies) => ({
    shard: chooseDescriptor(copies),
    replicas: copies.filter(({ storeId }) => storeId !== 0).length,
  }));
  // Overlapping shards have the same version only if one was planned but never created.
  candidates.sort((a, b) => b.shard.epoch.version - a.shard.epoch.version || b.replicas - a.replicas);
  const table = new ShardTable();
  for (const { shard } of candidates) {
    const isFree = table.in(shard.keyspaceId, shard.startKey, shard.endKey).next().done === true;
    if (isFree) table.put({ ...shard, isUnconfirmed: true });
  }
  return table;
}

/** Returns the ranges of a keyspace that no shard covers. */
export function findGaps(shards: ShardTable, keyspaceId: number): KeySpan[] {
  const gaps: KeySpan[] = [];
  let next: Buffer = Buffer.alloc(0);
  for (const { startKey, endKey } of shards.in(keyspaceId)) {
    if (!startKey.equals(next)) gaps.push({ startKey: next, endKey: startKey });
    if (endKey.length === 0) return gaps;
    next = endKey;
  }
  return [...gaps, { startKey: next, endKey: Buffer.alloc(0) }];
}

/**
 * Chooses among the descriptors of one shard. A removed replica may have to vote until a majority knows of its
 * removal, and the checks before a store is stopped or removed count only the replicas of the record. The choice
 * is therefore the newest configuration that placement had recorded or that a majority of its voters has
 * applied. If there is none, it is the oldest one.
 */
function chooseDescriptor(copies: readonly ShardEvidence[]): ShardRecord {
  const version = Math.max(...copies.map(({ shard }) => shard.epoch.version));
  const newestFirst = copies
    .filter(({ shard }) => shard.epoch.version === version)
    .sort((a, b) => b.shard.epoch.confVer - a.shard.epoch.confVer);
  const isSettled = ({ shard, storeId }: ShardEvidence): boolean => {
    const voters = shard.replicas.filter(({ role }) => role !== ReplicaRole.LEARNER);
    const informed = voters.filter((voter) =>
      copies.some((copy) => copy.storeId === voter.storeId && copy.shard.epoch.confVer >= shard.epoch.confVer),
    );
    return storeId === 0 || informed.length > voters.length / 2;
  };
  return must(newestFirst.find(isSettled) ?? newestFirst.at(-1), 'a descriptor of the shard').shard;
}
