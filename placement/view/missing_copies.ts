import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { distinctValues } from '../planning/isolation.js';
import { hasLabels, type PlacementRules } from '../planning/rules/placement_rules.js';
import { countMissingLearners, type ShardPolicy } from '../planning/rules/shard_policy.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';

/**
 * Estimates how many more copies of a shard must begin before it meets its policy. It serves only to show
 * progress. A move that it does not foresee, such as one for a preference, joins the total when it starts.
 */
export function countMissingCopies({ stores }: ClusterState, shard: ShardRecord, policy: ShardPolicy): number {
  const { rules, override, boundary } = policy;
  // The sizes of the parts are not known before the split.
  if (boundary !== undefined) return 0;
  const voters: StoreRecord[] = [];
  const learners: StoreRecord[] = [];
  for (const { storeId, role } of shard.replicas) {
    const store = role === ReplicaRole.OUTGOING_VOTER ? undefined : stores.get(storeId);
    if (store === undefined) continue;
    if (role !== ReplicaRole.LEARNER) voters.push(store);
    else if (override?.learnerStoreIds.includes(storeId) !== true) learners.push(store);
  }
  const missingLearners = countMissingLearners(rules, learners);
  const placedLearners = rules.learners.reduce((sum, { count }) => sum + count, 0) - missingLearners;
  // The other learners are about to become voters, so their copies have begun.
  const begun = learners.length - placedLearners;
  return Math.max(0, countMissingVoters(rules, voters) - begun) + missingLearners;
}

function countMissingVoters(rules: PlacementRules, voters: readonly StoreRecord[]): number {
  const kept = voters.filter((store) => hasLabels(store, rules.votersOn));
  const spread = Math.min(rules.spreadOver, rules.voters);
  const forSpread = spread > 1 ? spread - distinctValues(kept, rules.spread) : 0;
  const forLeader = kept.some((store) => hasLabels(store, rules.leaderOn)) ? 0 : 1;
  return Math.max(rules.voters - kept.length, forSpread, forLeader);
}
