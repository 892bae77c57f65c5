import type { Prng } from '../../../src/base/prng.js';
import type { AdminClient } from '../../../src/client/index.js';
import { ReplicaRole, type Shard } from '../../../src/gen/skerry/v1/meta.js';
import { isLeftNeighbour, replicaOn } from '../../../src/model/shard_rules.js';
import type { SimCluster } from '../cluster.js';
import { pick } from '../draws.js';
import { keyspaceName } from '../workload.js';
import type { ShardRequestName } from './profiles.js';

const shardsMax = 6;
/** They lie among the keys of the clients. There are few, so that a removed boundary soon returns. */
const splitKeys = ['count-b', 'key-2', 'key-4', 'list-b', 'list-d', 'odd-1', 'odd-3', 'odd-5', 'of-'];

/** Sends an administrator's request for a random shard, unless it does not apply to that shard now. */
export async function sendShardRequest(
  cluster: SimCluster,
  admin: AdminClient,
  name: ShardRequestName,
  prng: Prng,
  isStalled: (shard: Shard) => boolean,
): Promise<void> {
  const shards = cluster.shards();
  const operators = cluster.placementLeader()?.leading?.planner.table;
  if (operators === undefined || shards.length === 0) return;
  // A request for a stalled shard would only hold its neighbour until the operator times out.
  const isIdle = (one: Shard): boolean => operators.onShard(one.shardId) === undefined && !isStalled(one);
  const idle = shards.filter(isIdle);
  const shard = pick(prng, name === 'cancel' || idle.length === 0 ? shards : idle);
  const operator = operators.onShard(shard.shardId);
  if (operator !== undefined && name !== 'cancel') return;
  const request = { shardId: shard.shardId, wait: false };
  const { storeId } = pick(prng, shard.replicas);
  const free = cluster.stores.map((one) => one.storeId).filter((id) => id !== 0 && replicaOn(shard, id) === undefined);
  const findStalledNeighbour = (one: Shard): Shard | undefined =>
    shards.find((other) => (isLeftNeighbour(one, other) || isLeftNeighbour(other, one)) && isStalled(other));
  switch (name) {
    case 'split': {
      const { startKey, endKey } = shard;
      const keys = splitKeys.filter((key) => key > String(startKey) && (endKey.length === 0 || key < String(endKey)));
      if (keys.length > 0 && shards.length < shardsMax)
        await admin.splitShard({ ...request, splitKey: pick(prng, keys) });
      return;
    }
    case 'merge': {
      const target = shards[shards.indexOf(shard) + pick(prng, [-1, 1])];
      if (target === undefined || !isIdle(target)) return;
      // The source moves to the stores of the target, which must not undo `moveApart`.
      if (findStalledNeighbour(shard) === undefined) await alignOrMerge(admin, shard, target);
      else await alignOrMerge(admin, target, shard);
      return;
    }
    case 'move':
      if (free.length > 0) await admin.moveReplica({ ...request, fromStoreId: storeId, toStoreId: pick(prng, free) });
      return;
    case 'moveApart': {
      const stalled = findStalledNeighbour(shard);
      if (stalled === undefined) return;
      const from = shard.replicas.find((replica) => replicaOn(stalled, replica.storeId) !== undefined);
      const toStoreId = free.find((id) => replicaOn(stalled, id) === undefined);
      if (from === undefined || toStoreId === undefined) return;
      await admin.moveReplica({ ...request, fromStoreId: from.storeId, toStoreId });
      return;
    }
    case 'addLearner':
      if (free.length > 0) await admin.addReplica({ ...request, storeId: pick(prng, free), learner: true });
      return;
    case 'transfer':
      await admin.transferLeader({ ...request, storeId });
      return;
    case 'cancel':
      if (operator !== undefined) await admin.cancelOperator(operator.operatorId);
  }
}

/** A merge needs two shards with the same roles on the same stores. */
function alignOrMerge(admin: AdminClient, source: Shard, target: Shard): Promise<unknown> {
  const request = { shardId: source.shardId, wait: false };
  for (const [one, other] of [
    [source, target],
    [target, source],
  ] as const) {
    const learner = one.replicas.find(
      ({ role, storeId }) => role === ReplicaRole.LEARNER && replicaOn(other, storeId)?.role !== role,
    );
    if (learner === undefined) continue;
    if (replicaOn(other, learner.storeId) !== undefined)
      return admin.removeReplicaOverrides(keyspaceName, { all: true });
    return admin.addReplica({ ...request, shardId: other.shardId, storeId: learner.storeId, learner: true });
  }
  const from = source.replicas.find(({ storeId }) => replicaOn(target, storeId) === undefined);
  const to = target.replicas.find(({ storeId }) => replicaOn(source, storeId) === undefined);
  if (from === undefined || to === undefined) return admin.mergeShards({ ...request, targetShardId: target.shardId });
  return admin.moveReplica({ ...request, fromStoreId: from.storeId, toStoreId: to.storeId });
}
