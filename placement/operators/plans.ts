import { replicaOn } from '../../src/model/shard_rules.js';
import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ClusterView } from '../view/cluster_view.js';
import { chooseSuccessor } from '../planning/choose_target.js';
import type { ShardRecord } from '../state/state_records.js';
import type { StoreLoads } from '../view/store_loads.js';
import type { Step } from './step.js';

/** Builds the steps of the changes that checkers, schedulers and administrators request. */

/** The replica id is assigned at admission. Any other id refers to an existing learner. */
const newReplica = 0;

/**
 * Moves a voter: add a learner, wait until it has caught up, transfer leadership if the old replica leads,
 * then promote and remove in one joint change.
 */
export function moveSteps(
  view: ClusterView,
  shard: ShardRecord,
  fromStoreId: number,
  toStoreId: number,
  loads: StoreLoads,
  replicaId = newReplica,
): Step[] {
  // The only voter has no successor until the joint configuration. Without a transfer, the shard would wait
  // for an election.
  const isOnlyVoter = shard.replicas.filter(({ role }) => role === ReplicaRole.VOTER).length === 1;
  const handOver: Step[] = isOnlyVoter ? [{ kind: 'transferLeader', storeId: toStoreId }] : [];
  return [
    { kind: 'addLearner', storeId: toStoreId, replicaId },
    ...transferLeaderSteps(view, shard, fromStoreId, loads),
    { kind: 'enterJoint', promote: [toStoreId], remove: [fromStoreId] },
    ...handOver,
    { kind: 'leaveJoint' },
  ];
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

/**
 * Returns the steps that merge a shard into its neighbour. If their replicas are on different stores, the
 * replicas of the source shard, which is the small one, first move to the target's stores in one joint
 * change:
 *
 *   add learners ─▶ (caught up) ─▶ enter joint: promote and remove ─▶ leave joint ─▶ merge
 *
 * If they moved one at a time, two voters could temporarily share a host.
 */
export function mergeSteps(view: ClusterView, from: ShardRecord, into: ShardRecord): Step[] {
  const merge: Step = { kind: 'mergeShards', targetShardId: into.shardId, version: from.epoch.version };
  const { adding, removing } = alignment(from, into);
  if (adding.length === 0) return [merge];
  const learners = adding.map((storeId): Step => ({ kind: 'addLearner', storeId, replicaId: 0 }));
  const enter: Step = { kind: 'enterJoint', promote: adding, remove: removing };
  return [...learners, enter, ...findSuccessor(view, from, into, removing), { kind: 'leaveJoint' }, merge];
}

/** Returns the stores to which `from` must add replicas, and which it must leave, to match `into`. */
export function alignment(from: ShardRecord, into: ShardRecord): { adding: number[]; removing: number[] } {
  const missing = (of: ShardRecord, other: ShardRecord): number[] =>
    of.replicas.filter((r) => replicaOn(other, r.storeId) === undefined).map((r) => r.storeId);
  return { adding: missing(into, from), removing: missing(from, into) };
}

/** If all replicas move, leadership is transferred to a new one during the joint configuration. */
function findSuccessor(view: ClusterView, from: ShardRecord, into: ShardRecord, removing: readonly number[]): Step[] {
  if (removing.length < from.replicas.length) return [];
  const storeId = view.findLiveLeader(into.shardId)?.leaderStoreId ?? into.replicas[0]?.storeId;
  return storeId === undefined ? [] : [{ kind: 'transferLeader', storeId }];
}
