import { replicaOn } from '../../src/model/shard_rules.js';
import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ClusterView } from '../view/cluster_view.js';
import { chooseSuccessor } from '../planning/choose_target.js';
import type { ShardRecord } from '../state/state_records.js';
import type { StoreLoads } from '../view/store_loads.js';
import { type Step, stepEffect } from './step.js';
import { type Layout, readLayout } from '../planning/rules/fit.js';

/** Builds the steps of the changes that checkers, schedulers and administrators request. */

/** The replica id is assigned at admission. Any other id refers to an existing learner. */
const newReplica = 0;

/** Moves a voter or a learner. The old replica stays until the new one has caught up. */
export function moveSteps(
  view: ClusterView,
  shard: ShardRecord,
  fromStoreId: number,
  toStoreId: number,
  loads: StoreLoads,
): Step[] {
  const move = (role: ReplicaRole): { storeId: number }[] =>
    shard.replicas.filter((r) => r.role === role).map((r) => (r.storeId === fromStoreId ? { storeId: toStoreId } : r));
  return layoutSteps(view, shard, { voters: move(ReplicaRole.VOTER), learners: move(ReplicaRole.LEARNER) }, loads);
}

type NextLayout = Readonly<Record<keyof Layout, readonly { readonly storeId: number }[]>>;

/**
 * Gives a shard another layout. All voters change in one joint change, so that the layouts in between, which
 * may break a rule, never exist:
 *
 *   add learners ─▶ (caught up) ─▶ transfer leader, if its replica leaves
 *     ─▶ enter joint: promote and remove ─▶ leave joint ─▶ add and remove the lasting learners
 *
 * Voters that are only added or only removed change one at a time, unless the shard would pass through two voters.
 */
export function layoutSteps(view: ClusterView, shard: ShardRecord, next: NextLayout, loads: StoreLoads): Step[] {
  const leaderStoreId = view.findLeader(shard.shardId)?.leaderStoreId ?? 0;
  const staying = shard.replicas.filter(({ storeId }) => includes(next.voters, storeId));
  const transfer = includes(next.voters, leaderStoreId)
    ? []
    : transferLeaderSteps(view, { ...shard, replicas: staying }, leaderStoreId, loads);
  // Requests leave a draining store first. The successor then sends the copy, which spreads the work of a drain.
  if (view.state.stores.get(leaderStoreId)?.state === 'draining')
    return [...transfer, ...voterSteps(shard, next, []), ...learnerSteps(shard, next)];
  return [...voterSteps(shard, next, transfer), ...learnerSteps(shard, next)];
}

function voterSteps(shard: ShardRecord, next: NextLayout, transfer: readonly Step[], heirStoreId?: number): Step[] {
  const voters = shard.replicas.filter(({ role }) => role === ReplicaRole.VOTER);
  const promote = next.voters.map(({ storeId }) => storeId).filter((storeId) => !includes(voters, storeId));
  const leaving = voters.filter(({ storeId }) => !includes(next.voters, storeId));
  const idOn = (storeId: number): number => replicaOn(shard, storeId)?.replicaId ?? newReplica;
  const counts = [voters.length, next.voters.length];
  if (Math.min(...counts) > 1 || Math.max(...counts) < 3) {
    if (leaving.length === 0) return promote.flatMap((storeId) => addSteps(storeId, idOn(storeId)));
    if (promote.length === 0) return [...transfer, ...leaving.map(removeStep)];
  }
  const [first] = promote;
  // If all voters leave, there is no successor until the joint configuration. Without a transfer, the shard
  // would wait for an election.
  const handOver: Step[] =
    first === undefined || leaving.length < voters.length
      ? []
      : [{ kind: 'transferLeader', storeId: heirStoreId ?? first }];
  return [
    ...promote.map((storeId): Step => ({ kind: 'addLearner', storeId, replicaId: idOn(storeId) })),
    ...transfer,
    { kind: 'enterJoint', promote, remove: leaving.map(({ storeId }) => storeId) },
    ...handOver,
    { kind: 'leaveJoint' },
  ];
}

/** A voter cannot be demoted, so its store gets a new replica as the learner. */
function learnerSteps(shard: ShardRecord, next: NextLayout): Step[] {
  const learners = shard.replicas.filter(({ role }) => role === ReplicaRole.LEARNER);
  const added = next.learners.filter(({ storeId }) => !includes(learners, storeId));
  const leaving = learners.filter(({ storeId }) => !includes([...next.voters, ...next.learners], storeId));
  return [
    ...added.map(({ storeId }): Step => ({ kind: 'addLearner', storeId, replicaId: newReplica })),
    ...leaving.map(removeStep),
  ];
}

function removeStep({ storeId, replicaId }: Replica): Step {
  return { kind: 'removePeer', storeId, replicaId };
}

function includes(stores: NextLayout['voters'], storeId: number): boolean {
  return stores.some((store) => store.storeId === storeId);
}

/** Returns the shard with the replicas that it would have after the steps. New replicas have no ids. */
export function previewSteps(shard: ShardRecord, steps: readonly Step[]): ShardRecord {
  let { replicas } = shard;
  for (const step of steps) {
    const { adds = [], promotes = [], removes = [] } = stepEffect(step);
    const added = adds.filter((storeId) => !includes(replicas, storeId));
    replicas = [...replicas, ...added.map((storeId) => ({ storeId, replicaId: newReplica, role: ReplicaRole.LEARNER }))]
      .filter(({ storeId }) => !removes.includes(storeId))
      .map((replica) => (promotes.includes(replica.storeId) ? { ...replica, role: ReplicaRole.VOTER } : replica));
  }
  return { ...shard, replicas };
}

/** Removes a replica. If it leads, it transfers leadership first. */
export function removeSteps(
  view: ClusterView,
  shard: ShardRecord,
  storeId: number,
  replicaId: number,
  loads: StoreLoads,
): Step[] {
  return [...transferLeaderSteps(view, shard, storeId, loads), { kind: 'removePeer', storeId, replicaId }];
}

/** Adds a voter, first as a learner. */
export function addSteps(toStoreId: number, replicaId = newReplica): Step[] {
  return [
    { kind: 'addLearner', storeId: toStoreId, replicaId },
    { kind: 'promoteLearner', storeId: toStoreId },
  ];
}

/** Replaces a corrupt replica on the same store. It is removed first, because a store holds at most one. */
export function renewSteps(view: ClusterView, shard: ShardRecord, replica: Replica, loads: StoreLoads): Step[] {
  const { storeId, replicaId, role } = replica;
  const added: Step[] =
    role === ReplicaRole.LEARNER ? [{ kind: 'addLearner', storeId, replicaId: newReplica }] : addSteps(storeId);
  return [...removeSteps(view, shard, storeId, replicaId, loads), ...added];
}

function transferLeaderSteps(view: ClusterView, shard: ShardRecord, fromStoreId: number, loads: StoreLoads): Step[] {
  if (view.findLeader(shard.shardId)?.leaderStoreId !== fromStoreId) return [];
  const successor = chooseSuccessor(view, shard, fromStoreId, loads);
  return successor === null ? [] : [{ kind: 'transferLeader', storeId: successor.storeId }];
}

/** Merges a shard into its neighbour. The source, which is the small one, first takes the target's layout. */
export function mergeSteps(view: ClusterView, from: ShardRecord, into: ShardRecord): Step[] {
  const next = readLayout(view.state, into);
  return [
    ...voterSteps(from, next, [], view.findLiveLeader(into.shardId)?.leaderStoreId),
    ...learnerSteps(from, next),
    { kind: 'mergeShards', targetShardId: into.shardId, version: from.epoch.version },
  ];
}
