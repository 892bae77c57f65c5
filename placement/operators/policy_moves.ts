import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { replicaCountDefault } from '../limits.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { countMissingCopies } from '../view/missing_copies.js';
import { computePlanEffect, isMerge, type OperatorPlan } from './operator.js';

/**
 * Whether a plan adds or removes replicas only because of a policy, so that `pause.policy_moves` holds it
 * back. That depends on the state of the shard, not on the kind of the plan: a repair can need several
 * operators, and must not wait behind a paused one.
 */
export function isPolicyMove(plan: OperatorPlan, view: ClusterView): boolean {
  if (plan.source === 'admin' || isMerge(plan)) return false;
  const { adds, removes } = computePlanEffect(plan);
  const shard = view.state.shards.get(plan.shardId);
  if (adds.length + removes.length === 0 || shard === undefined || needsRepair(shard, view)) return false;
  // A balancer chooses its target by the new policy, so it would carry out the paused move.
  return plan.source === 'checker' || countMissingCopies(view.state, shard, view.policyOf(shard)) > 0;
}

function needsRepair(shard: ShardRecord, view: ClusterView): boolean {
  const voters = shard.replicas.filter(({ role }) => role !== ReplicaRole.LEARNER).length;
  // A lost voter looks like one that a policy has added, so the shard gets enough to survive a failure.
  if (voters < Math.min(replicaCountDefault, view.effectiveRules(shard).voters)) return true;
  return shard.replicas.some(
    ({ storeId, replicaId, role }) =>
      view.isDown(storeId) ||
      view.isQuarantined(replicaId) ||
      view.links.isUnreachable(storeId) ||
      view.state.stores.get(storeId)?.state === 'draining' ||
      // The learner of a canceled move would go on receiving its snapshot.
      (role === ReplicaRole.LEARNER && view.findProgress(shard.shardId, replicaId)?.snapshot?.delivered === false),
  );
}
