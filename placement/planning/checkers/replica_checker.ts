import { type Replica, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { replicaScore } from '../choose_target.js';
import type { ClusterView } from '../../view/cluster_view.js';
import { layoutSteps, previewSteps, removeSteps, renewSteps } from '../../operators/plans.js';
import { findQuorumLoss } from '../../operators/quorum_check.js';
import { ignoreMaintenance, type Step } from '../../operators/step.js';
import type { ShardRecord } from '../../state/state_records.js';
import { compareFits, findRegression, requirements } from '../rules/fit.js';
import { blocked, type CheckResult, chooseResult, repair, healthy } from './check_result.js';
import { type NewReplica, ShardLayout } from '../shard_layout.js';
import { planAddition, planLayout } from './layout_repair.js';
import { planFirstVoters } from './sole_voter.js';

/**
 * Maintains the voters of a shard. It replaces corrupt voters and those on stores that are down or being
 * drained, adds missing voters, and removes extra ones. It also corrects the first placement of a keyspace if
 * one of its stores turns out to have been unreachable.
 *
 * A voter is removed in the same joint change that promotes its replacement, so the number of voters never
 * drops. The exception is a corrupt voter that no other store can replace. It does not participate in Raft,
 * so it is removed first and then recreated on the same store.
 *
 * A shard goes from one voter to three, and back, in one change, because with two it would need both stores.
 */
export function checkReplicas(layout: ShardLayout): CheckResult {
  return chooseResult(listChanges(layout));
}

function* listChanges(layout: ShardLayout): Iterable<CheckResult> {
  const { shard } = layout;
  const { view } = layout.context;
  const voters = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER);
  const required = layout.slots.rules.voters;
  if (voters.length > required) yield removeExtra(layout, voters.length);
  const corrupt = voters.find((r) => view.isQuarantined(r.replicaId));
  if (corrupt !== undefined && voters.length === 1) {
    yield blocked('replace-damaged-replica', `the replica on store ${corrupt.storeId} lost data`, { kind: 'onlyCopy' });
    return;
  }
  const renewal = corrupt === undefined ? healthy : replaceCorrupt(layout, corrupt, voters.length < required);
  if (renewal.kind === 'plan') yield renewal;
  for (const { storeId } of voters) {
    if (view.isDown(storeId)) yield replace(layout, storeId, 'replace-down-replica', 'is down');
  }
  for (const { storeId, state, isDrainForced } of layout.current.voters) {
    if (state === 'draining') yield replace(layout, storeId, 'drain-replica', 'is being drained');
    if (isDrainForced === undefined) continue;
    const desired = { kind: 'drain-replica', reason: `store ${storeId} is being drained by force` };
    yield planAddition(layout, desired, { role: 'voter', from: storeId, purpose: 'forced' });
  }
  if (voters.length < required) {
    const desired = { kind: 'add-replica', reason: `${voters.length} of ${required} voters` };
    yield layout.isGrowing
      ? planFirstVoters(layout, desired)
      : planAddition(layout, desired, { role: 'voter', from: 0, purpose: 'rule' });
  }
  if (renewal.kind === 'blocked') yield renewal;
  const from = voters.find((replica) => isStranded(view, shard, replica))?.storeId;
  if (from === undefined) return;
  const addition: NewReplica = { role: 'voter', from, purpose: 'repair' };
  const target = layout.findTarget(addition);
  // Health already names the store, and the replica works once the link does.
  if (target === null) return;
  yield planLayout(
    layout,
    { kind: 'replace-down-replica', reason: `store ${from} is unreachable` },
    layout.with(addition, target.store),
  );
}

/** Whether a new keyspace got this replica because its store was not yet known to be unreachable. */
function isStranded(view: ClusterView, { shardId, keyspaceId }: ShardRecord, replica: Replica): boolean {
  const sinceMs = view.links.unreachableSinceMs(replica.storeId);
  if (sinceMs === null || view.isCaughtUp(shardId, replica.replicaId)) return false;
  return view.newKeyspaces.wasPlacedSince(view.state.keyspaces.get(keyspaceId)?.name ?? '', sinceMs);
}

function replace(layout: ShardLayout, from: number, kind: string, condition: string): CheckResult {
  const purpose = layout.isLost(from) ? 'repair' : 'rule';
  return planAddition(layout, { kind, reason: `store ${from} ${condition}` }, { role: 'voter', from, purpose });
}

/** Replaces a corrupt voter without a grace period, but only one at a time, so that enough voters remain. */
function replaceCorrupt(layout: ShardLayout, corrupt: Replica, isOneMissing: boolean): CheckResult {
  const { shard } = layout;
  const { view, loads } = layout.context;
  const { storeId } = corrupt;
  const kind = 'replace-damaged-replica';
  const reason = `the replica on store ${storeId} lost data`;
  if (isOneMissing) return blocked(kind, reason, { kind: 'order', first: 'a missing voter' });
  const addition: NewReplica = { role: 'voter', from: storeId, purpose: 'repair' };
  if (loads.get(storeId)?.acceptsReplicas !== true || layout.findTarget(addition) !== null)
    return planAddition(layout, { kind, reason }, addition);
  if (!hasMajorityWithout(view, shard, corrupt)) return blocked(kind, reason, { kind: 'votes' });
  return repair(shard, 'renew-damaged-replica', reason, renewSteps(view, shard, corrupt, loads));
}

/** Whether a majority of the other voters is up to date without this one. */
function hasMajorityWithout(view: ClusterView, shard: ShardRecord, leaving: Replica): boolean {
  const others = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER && r.replicaId !== leaving.replicaId);
  const healthy = others.filter((r) => view.isConnected(r.storeId) && view.isCaughtUp(shard.shardId, r.replicaId));
  return healthy.length > others.length / 2;
}

function removeExtra(layout: ShardLayout, voterCount: number): CheckResult {
  const { shard, context } = layout;
  const { view, loads } = context;
  const desired = { kind: 'remove-extra-replica', reason: `${voterCount} voters, more than required` };
  // If the policy keeps a voter whose store is in maintenance, the shard depends on that store at its owner's request.
  const remove = (steps: readonly Step[], keepsQuorum: boolean): CheckResult =>
    repair(shard, desired.kind, desired.reason, keepsQuorum ? steps : steps.map(ignoreMaintenance));
  const first = chooseRemoval(layout);
  if (first !== undefined) {
    const steps = removeSteps(view, shard, first.storeId, first.replicaId, loads);
    if (voterCount !== 3 || layout.slots.rules.voters !== 1) return remove(steps, first.keepsQuorum);
    const second = chooseRemoval(new ShardLayout(context, previewSteps(shard, steps), layout.slots));
    if (second !== undefined) {
      const leaving = [first.storeId, second.storeId];
      const keepsQuorum = findQuorumLoss(view, shard, { promote: [], remove: leaving }) === null;
      return remove(layoutSteps(view, shard, layout.without(...leaving), loads), keepsQuorum);
    }
  }
  const found = layout.search('voters');
  return found === null
    ? blocked(desired.kind, desired.reason, { kind: 'indispensable' })
    : remove(layoutSteps(view, shard, found, loads), !found.voters.some(({ state }) => state === 'maintenance'));
}

interface Removal extends Pick<Replica, 'storeId' | 'replicaId'> {
  readonly keepsQuorum: boolean;
}

/** Returns the voter that the shard misses least, unless its rules need all of them. */
function chooseRemoval(layout: ShardLayout): Removal | undefined {
  const { shard } = layout;
  const { view, loads } = layout.context;
  const voters = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER);
  const leaderStoreId = view.findLeader(shard.shardId)?.leaderStoreId;
  const removals = voters.flatMap(({ storeId, replicaId }) => {
    const fit = layout.rate(layout.without(storeId));
    // An unreachable voter meets no rule, and keeping it would cost a healthy one.
    const isLive = view.isReachable(storeId) && !layout.isLost(storeId);
    if (isLive && findRegression(layout.fit, fit, requirements) !== null) return [];
    const load = loads.get(storeId);
    const isBehind = !view.isConnected(storeId) || !view.isCaughtUp(shard.shardId, replicaId);
    const keepsQuorum = findQuorumLoss(view, shard, { promote: [], remove: [storeId] }) === null;
    const faults = [
      keepsQuorum,
      load?.isDown ?? true,
      view.isQuarantined(replicaId),
      isBehind,
      load?.store.state === 'draining',
    ];
    const ease = [Number(storeId !== leaderStoreId), load === undefined ? 0 : replicaScore(load)];
    return { storeId, replicaId, keepsQuorum, fit, faults: faults.map(Number), ease };
  });
  const [first] = removals.sort(
    (a, b) => compareLists(b.faults, a.faults) || compareFits(a.fit, b.fit) || compareLists(b.ease, a.ease),
  );
  return first;
}

function compareLists(a: readonly number[], b: readonly number[]): number {
  for (let i = 0; i < a.length; i++) {
    const difference = (a[i] ?? 0) - (b[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}
