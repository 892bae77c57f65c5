import { markReached } from '../../src/base/coverage_marks.js';
import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { VoterChange } from '../../src/model/shard_rules.js';
import type { ShardRecord, StoredStoreState } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';

export type { VoterChange };

export interface QuorumLoss {
  readonly reason: string;
  /** The stores of the remaining voters that cannot take part in a commit. */
  readonly storeIds: readonly number[];
}

/**
 * Returns why a change would leave the shard without a majority of live, caught-up voters, or null if it
 * would not. Placement checks this when it accepts a request, and again before each step of any operator. A
 * replica that does not exist yet counts as live, because its operator waits until it has caught up. A store
 * in maintenance does not, because it may have been declared safe to stop, and may do so at any time.
 */
export function findQuorumLoss(
  view: ClusterView,
  shard: ShardRecord,
  change: VoterChange,
  { ignoresMaintenance = false }: { readonly ignoresMaintenance?: boolean | undefined } = {},
): QuorumLoss | null {
  return findLoss(view, shard, change, ignoresMaintenance ? [] : ['maintenance']);
}

/**
 * Returns why a change would make the shard depend on a store in maintenance or being drained, or null. Either may
 * have been declared safe to stop. This is for manual changes, because a drain must not hold back the automatic
 * changes that precede its own.
 */
export function findStopConflict(view: ClusterView, shard: ShardRecord, change: VoterChange): QuorumLoss | null {
  // The drain would have to move the new voter again.
  const storeIds = change.promote.filter((storeId) => view.state.stores.get(storeId)?.state === 'draining');
  if (storeIds.length > 0) return { storeIds, reason: `store ${storeIds.join(', ')} is being drained` };
  // A shard that already depends on the stores of both kinds together may still be able to spare the first kind.
  return findQuorumLoss(view, shard, change) ?? findLoss(view, shard, change, ['maintenance', 'draining']);
}

function findLoss(
  view: ClusterView,
  shard: ShardRecord,
  { promote, remove }: VoterChange,
  stoppingStates: readonly StoredStoreState[],
): QuorumLoss | null {
  const isRunning = ({ storeId, replicaId }: Replica): boolean => {
    // A new leader has not reported its followers yet.
    const progress = view.findProgress(shard.shardId, replicaId);
    return (
      view.isPresent(storeId) && !view.isQuarantined(replicaId) && progress?.down !== true && progress?.pending !== true
    );
  };
  const voters = shard.replicas.filter(({ role }) => role === ReplicaRole.VOTER);
  const isStopping = (storeId: number): boolean =>
    stoppingStates.some((state) => view.state.stores.get(storeId)?.state === state);
  // A shard that already depends on such a store must be able to gain the voters that end the dependence.
  const canSpareStopping =
    2 * voters.filter((voter) => isRunning(voter) && !isStopping(voter.storeId)).length > voters.length;
  const mayStop = (storeId: number): boolean => canSpareStopping && isStopping(storeId);
  const isLive = (voter: Replica): boolean => isRunning(voter) && !mayStop(voter.storeId);
  // Removing only voters that do not count, or only learners, cannot cost a majority.
  if (promote.length === 0 && !voters.some((voter) => remove.includes(voter.storeId) && isLive(voter))) return null;
  const remaining = voters.filter(({ storeId }) => !remove.includes(storeId));
  const storeIds = remaining.filter((voter) => !isLive(voter)).map(({ storeId }) => storeId);
  storeIds.push(...promote.filter(mayStop));
  const count = remaining.length + promote.length;
  if (2 * (count - storeIds.length) > count) return null;
  markReached('change-would-lose-quorum');
  const stopping = stoppingStates.includes('draining') ? 'being drained' : 'in maintenance';
  const condition = storeIds.some(mayStop) ? `down, behind or ${stopping}` : 'down or behind';
  const cause = `the voters on store ${storeIds.join(', ')} are ${condition}`;
  return {
    storeIds,
    reason: `only ${count - storeIds.length} of the ${count} remaining voters would be live, because ${cause}`,
  };
}
