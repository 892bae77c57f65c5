import { type Replica, ReplicaRole, type Shard } from '../gen/skerry/v1/meta.js';

/*
 * Rules about shard descriptors on which stores and placement must agree. Placement uses them to plan a
 * change, and the store checks them again when it applies the change.
 */

/** The stores whose replicas a membership change makes voters, and those whose replicas it removes. */
export interface VoterChange {
  readonly promote: readonly number[];
  readonly remove: readonly number[];
}

/** True while the shard is between entering and leaving a joint configuration. */
export function isJointShard(shard: Shard): boolean {
  return shard.replicas.some((r) => r.role !== ReplicaRole.VOTER && r.role !== ReplicaRole.LEARNER);
}

/** Whether the voters that count are a majority. In a joint configuration, both halves need one (Raft §6). */
export function hasMajority({ replicas }: Pick<Shard, 'replicas'>, counts: (voter: Replica) => boolean): boolean {
  const { VOTER, INCOMING_VOTER, OUTGOING_VOTER, DEMOTING_VOTER } = ReplicaRole;
  const halves: readonly (readonly ReplicaRole[])[] = [
    [VOTER, INCOMING_VOTER],
    [VOTER, OUTGOING_VOTER, DEMOTING_VOTER],
  ];
  return halves.every((roles) => {
    const voters = replicas.filter(({ role }) => roles.includes(role));
    return voters.length === 0 || 2 * voters.filter(counts).length > voters.length;
  });
}

/** Whether a replica is the only voter of its shard, so that nothing can replace it if it is damaged. */
export function isOnlyCopy({ replicas }: Shard, replicaId: number): boolean {
  const voters = replicas.filter((r) => r.role !== ReplicaRole.LEARNER);
  return voters.length === 1 && voters[0]?.replicaId === replicaId;
}

/** Returns the shard's replica on a store. A shard has at most one replica per store. */
export function replicaOn(shard: Shard, storeId: number): Replica | undefined {
  return shard.replicas.find((r) => r.storeId === storeId);
}

/** True if the range of `left` ends where the range of `right` begins. */
export function isLeftNeighbour(left: Shard, right: Shard): boolean {
  return left.endKey.length > 0 && Buffer.compare(left.endKey, right.startKey) === 0;
}

export type MergePrecondition = 'notMerging' | 'neighbours' | 'notJoint' | 'sameStores';

/** Returns the first precondition of a merge that two shards do not meet, or null if they can be merged. */
export function unmetMergePrecondition(source: Shard, target: Shard): MergePrecondition | null {
  if (source.merge?.into !== undefined || target.merge?.into !== undefined) return 'notMerging';
  if (source.keyspaceId !== target.keyspaceId || source.shardId === target.shardId) return 'neighbours';
  if (!isLeftNeighbour(source, target) && !isLeftNeighbour(target, source)) return 'neighbours';
  if (isJointShard(source) || isJointShard(target)) return 'notJoint';
  if (source.replicas.length !== target.replicas.length) return 'sameStores';
  return source.replicas.every((r) => replicaOn(target, r.storeId)?.role === r.role) ? null : 'sameStores';
}
