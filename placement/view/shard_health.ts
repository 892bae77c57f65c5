import { ReplicaRole } from '../../src/net/gen/skerry/v1/meta.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from './cluster_view.js';

export interface UnhealthyShards {
  withoutLeader: number;
  underReplicated: number;
}

export function countUnhealthyShards(view: ClusterView): UnhealthyShards {
  const counts: UnhealthyShards = { withoutLeader: 0, underReplicated: 0 };
  for (const shard of view.state.shards.all()) {
    if (view.findLiveLeader(shard.shardId) === undefined) counts.withoutLeader++;
    if (isUnderReplicated(view, shard)) counts.underReplicated++;
  }
  return counts;
}

function isUnderReplicated(view: ClusterView, shard: ShardRecord): boolean {
  const voters = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER || r.role === ReplicaRole.INCOMING_VOTER);
  const required = view.state.targetVoters(shard);
  if (voters.length < required) return true;
  const unhealthy = voters.filter(
    (r) =>
      !view.isConnected(r.storeId) ||
      view.isQuarantined(r.replicaId) ||
      view.findProgress(shard.shardId, r.replicaId)?.down === true,
  );
  return voters.length - unhealthy.length < required;
}
