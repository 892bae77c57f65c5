import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { keyBytesMax } from '../../../src/base/limits.js';
import type { ShardStatus } from '../../../src/gen/skerry/v1/admin.js';
import { AdminService, OperatorState } from '../../../src/gen/skerry/v1/admin.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import { ScriptedStore } from '../support/scripted_stores.js';
import { ScriptedCluster, reasonOf, withoutBalance } from '../support/scripted_cluster.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';

/** A keyspace of one shard on three of four stores. */
async function oneShard() {
  const cluster = await ScriptedCluster.start(4, withoutBalance);
  await cluster.createKeyspace('one', { shards: 1 });
  const status = async (): Promise<ShardStatus> => must((await cluster.shards('one'))[0], 'the shard');
  const holders = async (): Promise<number[]> =>
    ((await status()).route?.shard?.replicas ?? []).map((r) => r.storeId).sort((a, b) => a - b);
  const leader = async (): Promise<number> => must((await status()).route, 'its route').leaderStoreId;
  const { shardId } = must((await status()).route?.shard, 'the shard');
  const before = await holders();
  const free = must(
    [1, 2, 3, 4].find((id) => !before.includes(id)),
    'a store without a replica',
  );
  return { cluster, shardId, free, holders, leader };
}

const everywhere = [1, 2, 3, 4];

t.test('admin operators run to completion, and the checkers do not undo them', async (t) => {
  const { cluster, shardId, free, holders, leader } = await oneShard();
  const { addReplica, removeReplica, moveReplica, transferLeader, promoteLearner } = AdminService;
  const run = async (answer: Promise<{ operator: { state: OperatorState } | undefined }>): Promise<void> => {
    t.equal((await answer).operator?.state, OperatorState.SUCCESS);
  };

  await run(cluster.call(addReplica, { shardId, storeId: free, wait: true }));
  t.strictSame(await holders(), everywhere);

  const first = await leader();
  await run(cluster.call(removeReplica, { shardId, storeId: first, wait: true }));
  t.strictSame(
    await holders(),
    everywhere.filter((id) => id !== first),
    'the leader handed over and left',
  );

  const second = await leader();
  await run(cluster.call(moveReplica, { shardId, fromStoreId: second, toStoreId: first, wait: true }));
  t.strictSame(
    await holders(),
    everywhere.filter((id) => id !== second),
  );
  const successor = must(
    (await holders()).find((id) => id !== first),
    'another store',
  );
  await run(cluster.call(transferLeader, { shardId, storeId: successor, wait: true }));
  t.equal(await leader(), successor);

  await run(cluster.call(addReplica, { shardId, storeId: second, learner: true, wait: true }));
  await run(cluster.call(promoteLearner, { shardId, storeId: second, wait: true }));
  t.strictSame(await holders(), everywhere);
  const twice = await cluster.call(addReplica, { shardId, storeId: second, wait: true });
  t.equal(reasonOf(twice.error), 'alreadyExists');
  const { operators } = await cluster.call(AdminService.listOperators, { history: true });
  t.strictSame(
    operators.map((o) => o.kind),
    ['add-replica', 'remove-replica', 'move-replica', 'transfer-leader', 'add-learner', 'promote-learner'],
    'no checker undid any of it',
  );
});

t.test('a split creates two shards with distinct ids', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const { keyspace } = await cluster.createKeyspace('halves', { shards: 1 });
  const { keyspaceId } = must(keyspace, 'the keyspace');
  const { shardId } = must((await cluster.shards('halves'))[0]?.route?.shard, 'the shard');
  const splitAt = (...splitKey: number[]) =>
    cluster.call(AdminService.splitShard, { shardId, splitKey: Buffer.from(splitKey), wait: true });
  t.equal(reasonOf((await splitAt(1, 1)).error), 'invalidArgument NOT_A_SLOT');
  const long = new Array<number>(keyBytesMax + 1).fill(1);
  t.equal(reasonOf((await splitAt(...long)).error), 'invalidArgument KEY_TOO_LARGE');
  t.equal((await splitAt(128, 0)).operator?.state, OperatorState.SUCCESS);
  await cluster.until('both halves are known', async () => (await cluster.shards('halves')).length === 2);
  const shards = (await cluster.shards('halves')).map((s) => must(s.route?.shard, 'a shard'));
  t.equal((await splitAt(128, 0)).error?.detail?.$case, 'alreadyExists', 'a repeated split');
  const other = must(
    shards.find((shard) => shard.shardId !== shardId),
    'the other half',
  );
  const outside = await splitAt(other.startKey.length === 0 ? 64 : 192, 0);
  t.equal(reasonOf(outside.error), 'invalidArgument KEY_NOT_IN_SHARD');
  t.match(outside.error?.message, new RegExp(`split shard ${other.shardId} instead`));
  t.match((await cluster.call(AdminService.getShard, { shardId: 999 })).error?.message, /^there is no shard 999/);
  const ids = shards.flatMap((shard) => shard.replicas.map((r) => r.replicaId));
  t.equal(new Set(ids).size, 6, 'no replica id is used twice');
  t.strictSame(
    shards.map((shard) => shard.epoch?.version),
    [2, 2],
  );
  const shardAt = async (...encodedKey: number[]): Promise<number | undefined> => {
    const request = { keyspaceId, encodedKey: Buffer.from(encodedKey) };
    return (await cluster.call(PlacementService.lookupRoute, request)).route?.shard?.shardId;
  };
  t.not(await shardAt(200, 0), shardId, 'the new shard is the right half');
  t.equal(await shardAt(1, 0), shardId);
});

t.test('an operator whose command is not carried out can be canceled', async (t) => {
  const { cluster, shardId, free, holders } = await oneShard();
  for (const store of cluster.stores) store.ignored.add('changeReplicas');
  const request = { shardId, storeId: free };
  const added = await cluster.call(AdminService.addReplica, request);
  const { operatorId, state } = must(added.operator, 'the operator');
  t.equal(state, OperatorState.RUNNING);
  const second = await cluster.call(AdminService.addReplica, request);
  t.equal(reasonOf(second.error), 'failedPrecondition OPERATOR_RUNNING');
  const canceled = await cluster.call(AdminService.cancelOperator, { operatorId, wait: true });
  t.equal(canceled.operator?.state, OperatorState.CANCELED);
  for (const store of cluster.stores) store.ignored.delete('changeReplicas');
  // A checker may have started to fulfil the target in the meantime. Its replica is removed again.
  await cluster.until('nothing runs and the shard has as many replicas as before', async () => {
    const { operators } = await cluster.call(AdminService.listOperators, {});
    return operators.length === 0 && (await holders()).length === 3;
  });
});

t.test('a store that has only just registered gets the replica once it reports', async (t) => {
  const { cluster, shardId } = await oneShard();
  const address = 'late:1';
  const late = { address, engine: 'script', directoryId: 'late', supportedVersions };
  const { storeId } = await cluster.call(PlacementService.registerStore, late);
  const begun = cluster.begin(AdminService.addReplica, { shardId, storeId });
  await cluster.group.clock.advance(1_000);
  new ScriptedStore(cluster.world, storeId, address).connect(cluster.channel());
  t.equal(reasonOf((await cluster.group.clock.resolve(begun)).error), 'none');
});

t.test('a disconnected store gets no replica', async (t) => {
  const { cluster, shardId, free } = await oneShard();
  cluster.store(free).disconnect();
  const { error } = await cluster.call(AdminService.addReplica, { shardId, storeId: free });
  t.equal(reasonOf(error), 'failedPrecondition STORE_NOT_UP');
  t.match(error?.message, /cannot be reached; see skerry cluster health/);
  const drain = await cluster.call(AdminService.getDrain, { storeId: free });
  t.equal(reasonOf(drain.error), 'failedPrecondition NOT_DRAINING');
  t.notMatch(drain.error?.message, /is up/, 'another error does not claim the opposite');
});
