import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { hasMajority } from '../../src/model/shard_rules.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from './cluster_view.js';

/** Whether the shard can commit a change at all. A missing leader alone is no obstacle, because elections end. */
export function hasLiveMajority(view: ClusterView, shard: ShardRecord): boolean {
  return hasMajority(shard, (voter) => canVote(view, voter));
}

/** Returns the removed stores of the voters, if the others are no majority. Only a recovery helps then. */
export function findRemovedMajority({ state }: ClusterView, shard: ShardRecord): number[] | undefined {
  const remains = ({ storeId }: Replica): boolean => !state.wasRemoved(storeId);
  return hasMajority(shard, remains) ? undefined : listVotersExcept(shard, remains);
}

/** Returns the stores of the voters that are unreachable or quarantined. */
export function listMissingVoters(view: ClusterView, shard: ShardRecord): number[] {
  return listVotersExcept(shard, (voter) => canVote(view, voter));
}

function listVotersExcept({ replicas }: ShardRecord, counts: (voter: Replica) => boolean): number[] {
  return replicas
    .filter((replica) => replica.role !== ReplicaRole.LEARNER && !counts(replica))
    .map(({ storeId }) => storeId)
    .sort((a, b) => a - b);
}

function canVote(view: ClusterView, { storeId, replicaId }: Replica): boolean {
  return view.isPresent(storeId) && !view.isQuarantined(replicaId);
}
