import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';

/**
 * Whether a new copy of the shard may yield to callers. That depends on the shard and not on who asks for the copy: it
 * may unless the shard lacks a working voter, or one of its stores is running out of space.
 */
export function mayCopyYield(shard: ShardRecord, view: ClusterView): boolean {
  const voters = shard.replicas.filter(({ role }) => role === ReplicaRole.VOTER);
  return (
    voters.length >= view.effectiveRules(shard).voters &&
    voters.every(
      ({ storeId, replicaId }) =>
        view.isReachable(storeId) &&
        view.isCaughtUp(shard.shardId, replicaId) &&
        !view.isQuarantined(replicaId) &&
        !view.needsDiskRelief(storeId, view.usage.on(storeId).bytes),
    )
  );
}
