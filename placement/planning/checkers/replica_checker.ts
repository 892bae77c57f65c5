import { must } from '../../../src/base/assert.js';
import { type Replica, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { findTarget, holders, replicaScore, voterHolders } from '../choose_target.js';
import type { ClusterView } from '../../view/cluster_view.js';
import { isOnSeparateHost } from '../isolation.js';
import { addSteps, moveSteps, removeSteps, renewSteps } from '../../operators/plans.js';
import type { ShardRecord } from '../../state/state_records.js';
import { computeRuleFit, findRegression } from '../rules/fit.js';
import { hasLabels } from '../rules/placement_rules.js';
import type { PlanningContext } from '../planning_context.js';
import { blocked, type CheckResult, repair, healthy } from './check_result.js';

/**
 * Maintains the voters of a shard. It replaces corrupt voters and those on stores that are down or being
 * drained, adds missing voters, and removes extra ones. It also corrects the first placement of a keyspace if
 * one of its stores turns out to have been unreachable.
 *
 * A voter is removed in the same joint change that promotes its replacement, so the number of voters never
 * drops. The exception is a corrupt voter that no other store can replace. It does not participate in Raft,
 * so it is removed first and then recreated on the same store.
 */
export function checkReplicas(context: PlanningContext, shard: ShardRecord): CheckResult {
  const { view } = context;
  const voters = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER);
  const required = view.effectiveRules(shard).voters;
  if (voters.length > required) return removeExtra(context, shard, voters);
  const corrupt = voters.find((r) => view.isQuarantined(r.replicaId));
  if (corrupt !== undefined && voters.length === 1) {
    return blocked('replace-damaged-replica', `the replica on store ${corrupt.storeId} lost data`, {
      kind: 'onlyCopy',
    });
  }
  const result = corrupt === undefined ? healthy : replaceCorrupt(context, shard, corrupt, voters.length < required);
  if (result.kind === 'plan') return result;
  for (const replica of voters) {
    if (!view.isDown(replica.storeId)) continue;
    return replace(context, shard, replica, 'replace-down-replica', `store ${replica.storeId} is down`);
  }
  for (const replica of voters) {
    if (view.state.stores.get(replica.storeId)?.state !== 'draining') continue;
    return replace(context, shard, replica, 'drain-replica', `store ${replica.storeId} is being drained`);
  }
  if (voters.length < required) return addMissing(context, shard, voters.length, required);
  const stranded = voters.find((replica) => isStranded(view, shard, replica));
  if (stranded === undefined) return result;
  const reason = `store ${stranded.storeId} is unreachable`;
  const replacement = replace(context, shard, stranded, 'replace-down-replica', reason);
  // Health already names the store, and the replica works once the link does.
  return replacement.kind === 'plan' ? replacement : result;
}

/** Whether a new keyspace got this replica because its store was not yet known to be unreachable. */
function isStranded(view: ClusterView, { shardId, keyspaceId }: ShardRecord, replica: Replica): boolean {
  const sinceMs = view.links.unreachableSinceMs(replica.storeId);
  if (sinceMs === null || view.isCaughtUp(shardId, replica.replicaId)) return false;
  return view.newKeyspaces.wasPlacedSince(view.state.keyspaces.get(keyspaceId)?.name ?? '', sinceMs);
}

function replace(
  { view, loads }: PlanningContext,
  shard: ShardRecord,
  replica: Replica,
  kind: string,
  reason: string,
): CheckResult {
  const { store, rejected } = findTarget(view, shard, replica.storeId, loads);
  if (store === null) return blocked(kind, reason, { kind: 'noCandidate', rejected });
  return repair(shard, kind, reason, moveSteps(view, shard, replica.storeId, store.storeId, loads));
}

/** Replaces a corrupt voter without a grace period, but only one at a time, so that enough voters remain. */
function replaceCorrupt(
  { view, loads }: PlanningContext,
  shard: ShardRecord,
  corrupt: Replica,
  isOneMissing: boolean,
): CheckResult {
  const { storeId } = corrupt;
  const kind = 'replace-damaged-replica';
  const reason = `the replica on store ${storeId} lost data`;
  if (isOneMissing) return blocked(kind, reason, { kind: 'order', first: 'a missing voter' });
  const { store, rejected } = findTarget(view, shard, storeId, loads);
  if (store !== null) return repair(shard, kind, reason, moveSteps(view, shard, storeId, store.storeId, loads));
  if (loads.get(storeId)?.acceptsReplicas !== true) return blocked(kind, reason, { kind: 'noCandidate', rejected });
  if (!hasMajorityWithout(view, shard, corrupt)) return blocked(kind, reason, { kind: 'votes' });
  return repair(shard, 'renew-damaged-replica', reason, renewSteps(view, shard, corrupt, loads));
}

/** Whether a majority of the other voters is up to date without this one. */
function hasMajorityWithout(view: ClusterView, shard: ShardRecord, leaving: Replica): boolean {
  const others = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER && r.replicaId !== leaving.replicaId);
  const healthy = others.filter((r) => view.isConnected(r.storeId) && view.isCaughtUp(shard.shardId, r.replicaId));
  return healthy.length > others.length / 2;
}

function addMissing(
  { view, loads }: PlanningContext,
  shard: ShardRecord,
  voters: number,
  required: number,
): CheckResult {
  const reason = `${voters} of ${required} voters`;
  const { store, rejected } = findTarget(view, shard, 0, loads);
  if (store === null) return blocked('add-replica', reason, { kind: 'noCandidate', rejected });
  return repair(shard, 'add-replica', reason, addSteps(store.storeId));
}

function removeExtra({ view, loads }: PlanningContext, shard: ShardRecord, voters: readonly Replica[]): CheckResult {
  const rules = view.effectiveRules(shard);
  const fit = computeRuleFit(rules, voterHolders(view, shard, 0));
  const leaderStoreId = view.findLeader(shard.shardId)?.leaderStoreId;
  const penalty = (replica: Replica): readonly number[] => {
    const left = computeRuleFit(rules, voterHolders(view, shard, replica.storeId));
    const store = view.state.stores.get(replica.storeId);
    const load = loads.get(replica.storeId);
    return [
      store === undefined || view.isDown(replica.storeId) ? 1 : 0,
      view.isQuarantined(replica.replicaId) ? 1 : 0,
      view.isConnected(replica.storeId) && view.isCaughtUp(shard.shardId, replica.replicaId) ? 0 : 1,
      store?.state === 'draining' ? 1 : 0,
      store !== undefined && !isOnSeparateHost(store, holders(view, shard, replica.storeId)) ? 1 : 0,
      store !== undefined && !hasLabels(store, rules.votersOn) ? 1 : 0,
      findRegression(fit, left) === null ? 1 : 0,
      -left.zoneExcess,
      -left.innerPairs,
      -left.missingSuccessors,
      -left.machinePairs,
      replica.storeId === leaderStoreId ? 0 : 1,
      load === undefined ? 0 : replicaScore(load),
    ];
  };
  const worst = must([...voters].sort((a, b) => compareLists(penalty(b), penalty(a)))[0], 'a voter to remove');
  const steps = removeSteps(view, shard, worst.storeId, worst.replicaId, loads);
  return repair(shard, 'remove-extra-replica', `${voters.length} voters, more than required`, steps);
}

function compareLists(a: readonly number[], b: readonly number[]): number {
  for (let i = 0; i < a.length; i++) {
    const difference = (a[i] ?? 0) - (b[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}
