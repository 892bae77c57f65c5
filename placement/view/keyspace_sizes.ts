import type { ClusterView } from './cluster_view.js';

/** The size of a keyspace as its shard leaders estimate it. Replicas are not counted. */
export interface KeyspaceSize {
  readonly shards: number;
  readonly bytes: number;
  readonly keys: number;
}

export function measureKeyspace(view: ClusterView, keyspaceId: number): KeyspaceSize {
  const size = { shards: 0, bytes: 0, keys: 0 };
  for (const { shardId } of view.state.shards.in(keyspaceId)) {
    const status = view.status(shardId);
    size.shards++;
    size.bytes += status?.approximateBytes ?? 0;
    size.keys += status?.approximateKeys ?? 0;
  }
  return size;
}
