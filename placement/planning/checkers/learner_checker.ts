import { isJointShard } from '../../../src/model/shard_rules.js';
import { type Replica, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { findTarget, holders } from '../choose_target.js';
import type { ClusterView } from '../../view/cluster_view.js';
import { isOnSeparateHost } from '../isolation.js';
import { addSteps, moveSteps, removeSteps, renewSteps } from '../../operators/plans.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasLabels, labelsText } from '../rules/placement_rules.js';
import type { PlanningContext } from '../planning_context.js';
import { blocked, type CheckResult, repair, healthy } from './check_result.js';
import type { LearnerRule } from '../../../src/gen/skerry/v1/admin.js';

/**
 * Handles two kinds of learners:
 *
 * - A requested learner that lost its data is replaced on the same store.
 * - A learner that was not requested has been orphaned by an operator. It is promoted if a voter is missing,
 *   or if it can replace a voter that is corrupt or on a store that is down or draining. Otherwise it is
 *   removed.
 */
export function checkLearners({ view, loads }: PlanningContext, shard: ShardRecord): CheckResult {
  const { wanted: requested, stray } = classifyLearners(view, shard);
  const corrupt = requested.find(
    (r) => view.isQuarantined(r.replicaId) && loads.get(r.storeId)?.acceptsReplicas === true,
  );
  if (corrupt !== undefined) {
    const reason = `the learner on store ${corrupt.storeId} lost data`;
    return repair(shard, 'replace-damaged-learner', reason, renewSteps(view, shard, corrupt, loads));
  }
  const learner = stray[0];
  if (learner === undefined) return healthy;
  const { storeId, replicaId } = learner;
  const voters = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER);
  if (voters.length < view.effectiveRules(shard).voters && isHealthy(view, shard, learner, 0)) {
    const reason = 'a learner was left behind where a voter is missing';
    return repair(shard, 'promote-learner', reason, addSteps(storeId, replicaId));
  }
  const isLeaving = (r: Replica): boolean =>
    view.isDown(r.storeId) || view.isQuarantined(r.replicaId) || view.state.stores.get(r.storeId)?.state === 'draining';
  const outgoing = voters.find(isLeaving);
  if (outgoing !== undefined && isHealthy(view, shard, learner, outgoing.storeId)) {
    const reason = `a learner was left behind that can replace the voter on store ${outgoing.storeId}`;
    const steps = moveSteps(view, shard, outgoing.storeId, storeId, loads, replicaId);
    return repair(shard, 'promote-learner', reason, steps);
  }
  const steps = removeSteps(view, shard, storeId, replicaId, loads);
  return repair(shard, 'remove-learner', 'a learner was left behind', steps);
}

/** Whether the learner may be promoted to replace the voter on `withoutStoreId`. */
function isHealthy(view: ClusterView, shard: ShardRecord, learner: Replica, withoutStoreId: number): boolean {
  const store = view.state.stores.get(learner.storeId);
  if (store === undefined || !view.acceptsReplicas(store) || view.isQuarantined(learner.replicaId)) return false;
  if (!hasLabels(store, view.effectiveRules(shard).votersOn)) return false;
  const others = holders(view, shard, withoutStoreId).filter((other) => other.storeId !== store.storeId);
  return isOnSeparateHost(store, others);
}

/** Adds the learners that an override or the policy requires. */
export function checkLearnerRules({ view, loads }: PlanningContext, shard: ShardRecord): CheckResult {
  const kind = 'add-learner';
  const storeId = findReturnedStore(view, shard);
  if (storeId !== undefined) {
    const steps = [{ kind: 'addLearner', storeId, replicaId: 0 } as const];
    return repair(shard, kind, `an override requests a learner on store ${storeId}`, steps);
  }
  const missing = classifyLearners(view, shard).missing[0];
  if (missing === undefined) return healthy;
  const reason = `a learner is missing${missing.on.length === 0 ? '' : ` on a store with ${labelsText(missing.on)}`}`;
  if (isJointShard(shard)) return healthy;
  const { store, rejected } = findTarget(view, shard, 0, loads, { for: 'learner', on: missing.on });
  if (store === null) return blocked(kind, reason, { kind: 'noCandidate', rejected });
  return repair(shard, kind, reason, [{ kind: 'addLearner', storeId: store.storeId, replicaId: 0 }]);
}

/** Finds a store that lost a requested learner while it was down or draining, and can have it again. */
function findReturnedStore(view: ClusterView, shard: ShardRecord): number | undefined {
  if (!view.state.usesOverrides || isJointShard(shard)) return undefined;
  return view.policyOf(shard).override?.learnerStoreIds.find((storeId) => {
    const store = view.state.stores.get(storeId);
    if (store === undefined || shard.replicas.some((replica) => replica.storeId === storeId)) return false;
    const isReady = view.acceptsReplicas(store) && view.canCopyTo(shard.shardId, storeId);
    return isReady && isOnSeparateHost(store, holders(view, shard, 0));
  });
}

/**
 * Classifies a shard's learners as `wanted`, by an administrator or a rule, or `stray`. A learner on a store
 * that is down or draining is never wanted. If a rule required it, it is replaced, and so is a learner whose
 * store has the wrong labels. `missing` has the rule of each missing learner.
 */
function classifyLearners(
  view: ClusterView,
  shard: ShardRecord,
): { wanted: Replica[]; stray: Replica[]; missing: LearnerRule[] } {
  const { rules, override } = view.policyOf(shard);
  const named = override?.learnerStoreIds ?? [];
  const learners = shard.replicas.filter((r) => r.role === ReplicaRole.LEARNER);
  const isRequested = ({ storeId }: Replica): boolean => named.includes(storeId) && mayKeep(view, storeId);
  const requested = learners.filter(isRequested);
  const free = learners.filter((r) => !isRequested(r));
  const missing: LearnerRule[] = [];
  for (const rule of rules.learners) {
    for (let i = 0; i < rule.count; i++) {
      const at = free.findIndex((r) => matchesRule(view, r, rule));
      if (at === -1) missing.push(rule);
      else requested.push(...free.splice(at, 1));
    }
  }
  return { wanted: requested, stray: free, missing };
}

function matchesRule(view: ClusterView, { storeId, replicaId }: Replica, rule: LearnerRule): boolean {
  const store = view.state.stores.get(storeId);
  return store !== undefined && hasLabels(store, rule.on) && mayKeep(view, storeId) && !view.isQuarantined(replicaId);
}

function mayKeep(view: ClusterView, storeId: number): boolean {
  return view.state.stores.get(storeId)?.state !== 'draining' && !view.isDown(storeId);
}
