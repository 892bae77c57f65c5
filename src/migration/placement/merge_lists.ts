import type { StateEditor } from '../../../placement/state/apply_rules.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';
import { inRange, noKey } from '../../model/encoded_key.js';

/* Below version 12, only the list of merges in a descriptor removed the records of the merged shards. */

export function putByList({ state: { shards }, putShard, dropShard }: StateEditor, shard: ShardRecord): boolean {
  for (const { shardId } of shard.merge?.merged ?? []) {
    const removed = shards.get(shardId);
    if (removed !== undefined) dropShard(removed);
  }
  const holder = shards.startingAt(shard.keyspaceId, shard.startKey);
  if (holder !== undefined && holder.shardId !== shard.shardId) return false;
  putShard(shard);
  return true;
}

/** Deletes the records of merged shards that the lists had forgotten. */
export function dropAllSuperseded({ state: { keyspaces, shards }, putByVersion }: StateEditor): void {
  for (const { keyspaceId } of keyspaces.all()) {
    const records = [...shards.in(keyspaceId)];
    for (const [at, shard] of records.entries()) {
      const next = records[at + 1];
      const overlaps = next !== undefined && inRange(next.startKey, noKey, shard.endKey);
      if (overlaps && shards.get(shard.shardId) !== undefined) putByVersion(shard);
    }
  }
}
