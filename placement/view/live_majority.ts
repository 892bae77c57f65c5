import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from './cluster_view.js';

/** Whether the shard can commit a change at all. A missing leader alone is no obstacle, because elections end. */
export function hasLiveMajority(view: ClusterView, { replicas }: ShardRecord): boolean {
  return [ReplicaRole.INCOMING_VOTER, ReplicaRole.OUTGOING_VOTER].every((jointRole) => {
    const voters = replicas.filter(({ role }) => role === ReplicaRole.VOTER || role === jointRole);
    return 2 * voters.filter((voter) => canVote(view, voter)).length > voters.length;
  });
}

/** Returns the stores of the voters that are unreachable or quarantined. */
export function listMissingVoters(view: ClusterView, { replicas }: ShardRecord): number[] {
  return replicas
    .filter((replica) => replica.role !== ReplicaRole.LEARNER && !canVote(view, replica))
    .map(({ storeId }) => storeId)
    .sort((a, b) => a - b);
}

function canVote(view: ClusterView, { storeId, replicaId }: Replica): boolean {
  return view.isPresent(storeId) && !view.isQuarantined(replicaId);
}
