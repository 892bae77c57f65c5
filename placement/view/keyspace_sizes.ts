import type { ClusterView } from './cluster_view.js';

/** The size of a keyspace as its shard leaders estimate it. Replicas are not counted. */
export interface KeyspaceSize {
  readonly shards: number;
  readonly bytes: number;
  readonly keys: number;
}

export function measureKeyspace(view: ClusterView, keyspaceId: number): KeyspaceSize {
  const { bytes, keys } = view.census.keyspace(keyspaceId);
  return { shards: view.state.shards.countShards(keyspaceId), bytes, keys };
}
