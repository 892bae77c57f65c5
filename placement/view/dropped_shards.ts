import { droppedBatchesRememberedMax, droppedShardsRememberedMax } from '../limits.js';
import type { ShardRecord } from '../state/state_records.js';

/**
 * The shards of recently dropped keyspaces. A replica that waits for its first snapshot knows only the id of
 * its shard, and its store may miss the announcement of the drop. Every member remembers the ids that it has
 * removed since it started, so the store can still ask for them after the leader has changed.
 */
export class DroppedShards {
  /** Oldest first. */
  readonly #batches: { readonly keyspaceId: number; readonly shardIds: Float64Array }[] = [];
  #count = 0;

  add(shards: readonly ShardRecord[]): void {
    for (const keyspaceId of new Set(shards.map((shard) => shard.keyspaceId))) {
      const own = shards.filter((shard) => shard.keyspaceId === keyspaceId);
      this.#batches.push({ keyspaceId, shardIds: Float64Array.from(own, ({ shardId }) => shardId) });
      this.#count += own.length;
    }
    while (this.#count > droppedShardsRememberedMax || this.#batches.length > droppedBatchesRememberedMax)
      this.#count -= this.#batches.shift()?.shardIds.length ?? 0;
  }

  /** Returns the id of the shard's keyspace, or 0 if the shard is not remembered. */
  findKeyspace(shardId: number): number {
    return this.#batches.find(({ shardIds }) => shardIds.includes(shardId))?.keyspaceId ?? 0;
  }
}
