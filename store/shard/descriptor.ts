import { isJointShard } from '../../src/model/shard_rules.js';
import { type Epoch, type Replica, ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { type ConfChange, ConfChangeTransition, ConfChangeType } from '../../src/raft/confchange/conf_change.js';
import type { ConfState } from '../../src/raft/message.js';

/**
 * A shard's membership has two representations: the descriptor gives each replica a role, and the Raft
 * configuration lists ids. Only the descriptor is persisted, so every configuration must be expressible as
 * roles. acceptableChange() ensures that.
 */

export function getEpoch(shard: Shard): Epoch {
  return shard.epoch ?? { confVer: 0, version: 0 };
}

export function sameEpoch(a: Epoch | undefined, b: Epoch | undefined): boolean {
  return (a?.confVer ?? 0) === (b?.confVer ?? 0) && (a?.version ?? 0) === (b?.version ?? 0);
}

const noIds: readonly number[] = [];

/** The group's configuration, from the replicas' roles. */
export function toConfState(shard: Shard): ConfState {
  const ids = (...roles: readonly Replica['role'][]): readonly number[] => {
    const found = shard.replicas.filter((r) => roles.includes(r.role));
    // Share one empty list, because each of many thousands of shards has four lists and most are empty.
    return found.length === 0 ? noIds : found.map((r) => r.replicaId).sort((a, b) => a - b);
  };
  const { VOTER, LEARNER, INCOMING_VOTER, OUTGOING_VOTER, DEMOTING_VOTER } = ReplicaRole;
  return {
    voters: ids(VOTER, INCOMING_VOTER),
    votersOutgoing: isJointShard(shard) ? ids(VOTER, OUTGOING_VOTER, DEMOTING_VOTER) : noIds,
    learners: ids(LEARNER),
    learnersNext: ids(DEMOTING_VOTER),
    autoLeave: false,
  };
}

/** The replicas' roles, from the group's configuration. findStore gives the store of a replica. */
export function toReplicas(confState: ConfState, findStore: (replicaId: number) => number): Replica[] {
  const joint = confState.votersOutgoing.length > 0;
  const roles = new Map<number, Replica['role']>();
  for (const id of confState.voters) {
    const isNew = joint && !confState.votersOutgoing.includes(id);
    roles.set(id, isNew ? ReplicaRole.INCOMING_VOTER : ReplicaRole.VOTER);
  }
  for (const id of confState.votersOutgoing) {
    if (roles.has(id)) continue;
    const demoted = confState.learnersNext.includes(id);
    roles.set(id, demoted ? ReplicaRole.DEMOTING_VOTER : ReplicaRole.OUTGOING_VOTER);
  }
  for (const id of confState.learners) roles.set(id, ReplicaRole.LEARNER);
  return [...roles]
    .sort((a, b) => a[0] - b[0])
    .map(([replicaId, role]) => ({ replicaId, storeId: findStore(replicaId), role }));
}

/**
 * Whether a change leads to a configuration that roles can express. These changes do:
 *
 * - a single change without joint consensus;
 * - entering a joint configuration that changes the voters and is left explicitly;
 * - leaving that joint configuration.
 *
 * A new replica must have a higher id than all current ones (INV-43), so that a store can distinguish
 * messages to it from delayed messages to an earlier replica.
 */
export function acceptableChange(shard: Shard, change: ConfChange): boolean {
  if (change.changes.length === 0) return isJointShard(shard);
  if (isJointShard(shard)) return false;
  const replicaIds = shard.replicas.map((r) => r.replicaId);
  const highest = Math.max(...replicaIds);
  if (change.changes.some(({ replicaId }) => replicaId <= highest && !replicaIds.includes(replicaId))) return false;
  if (change.transition === ConfChangeTransition.JointImplicit) return false;
  if (change.transition === ConfChangeTransition.Auto) return change.changes.length === 1;
  return change.changes.some(({ type, replicaId }) => {
    const isVoter = shard.replicas.some((r) => r.replicaId === replicaId && r.role === ReplicaRole.VOTER);
    return isVoter !== (type === ConfChangeType.AddNode);
  });
}
