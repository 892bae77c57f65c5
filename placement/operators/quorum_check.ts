import { markReached } from '../../src/base/coverage_marks.js';
import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';

/** The stores whose replicas a membership change makes voters, and those whose replicas it removes. */
export interface VoterChange {
  readonly promote: readonly number[];
  readonly remove: readonly number[];
}

export interface QuorumLoss {
  readonly reason: string;
  /** The stores of the remaining voters that cannot take part in a commit. */
  readonly storeIds: readonly number[];
}

/**
 * Returns why a change would leave the shard without a majority of live, caught-up voters, or null if it
 * would not. Placement checks this when it accepts a request, and again before each step of any operator. A
 * replica that does not exist yet counts as live, because its operator waits until it has caught up.
 */
export function findQuorumLoss(
  view: ClusterView,
  shard: ShardRecord,
  { promote, remove }: VoterChange,
): QuorumLoss | null {
  const isLive = ({ storeId, replicaId }: Replica): boolean => {
    // A new leader has not reported its followers yet.
    const progress = view.findProgress(shard.shardId, replicaId);
    return (
      view.isPresent(storeId) && !view.isQuarantined(replicaId) && progress?.down !== true && progress?.pending !== true
    );
  };
  const voters = shard.replicas.filter(({ role }) => role === ReplicaRole.VOTER);
  // Removing only voters that do not count, or only learners, cannot cost a majority.
  if (promote.length === 0 && !voters.some((voter) => remove.includes(voter.storeId) && isLive(voter))) return null;
  const remaining = voters.filter(({ storeId }) => !remove.includes(storeId));
  const storeIds = remaining.filter((voter) => !isLive(voter)).map(({ storeId }) => storeId);
  const count = remaining.length + promote.length;
  if (2 * (count - storeIds.length) > count) return null;
  markReached('change-would-lose-quorum');
  const cause = `the voters on store ${storeIds.join(', ')} are down or behind`;
  return {
    storeIds,
    reason: `only ${count - storeIds.length} of the ${count} remaining voters would be live, because ${cause}`,
  };
}
