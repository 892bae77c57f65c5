import t, { type Test } from 'tap';
import { parsePolicy } from '../../src/config/placement_policy.js';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import { startCluster } from '../../src/testing/index.js';
import { shardId as idOf, shardsOf, storesOf } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';

async function setUp(t: Test, stores: number) {
  const cluster = await startCluster({ stores, seed: 1 });
  t.teardown(() => cluster.stop());
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  const kv = await cluster.connect();
  await kv.set('a', 1);
  const shard = must((await shardsOf(admin, ''))[0], 'a shard');
  const spare = [1, 2, 3, 4].find((storeId) => !storesOf(shard).includes(storeId)) ?? 0;
  return { cluster, admin, kv, shardId: idOf(shard), held: storesOf(shard), spare };
}

t.test('with one store down, only its own replica can be removed', async (t) => {
  const { cluster, admin, kv, shardId } = await setUp(t, 3);
  await cluster.stores[0]?.kill();
  await cluster.advance(15_000);
  const error = { code: 'FAILED_PRECONDITION', details: { reason: 'QUORUM_AT_RISK', storeIds: [1] } };
  await assertRejects(t, admin.planReplicaChange({ shardId, removeStoreId: 2 }), error);
  await assertRejects(t, admin.removeReplica({ shardId, storeId: 2, wait: true }), error);
  await admin.removeReplica({ shardId, storeId: 1, wait: true });
  await t.resolves(kv.set('a', 2));
});

t.test('a dry run changes nothing, a manual move stays, and an impossible drain is rejected', async (t) => {
  const { admin, shardId, held, spare } = await setUp(t, 4);
  const [fromStoreId = 0] = held;
  const { steps } = await admin.planReplicaChange({ shardId, addStoreId: spare, removeStoreId: fromStoreId });
  t.equal(steps[0], `add learner on store ${spare}`);
  t.strictSame(storesOf(await admin.getShard(shardId)), held);
  await admin.moveReplica({ shardId, fromStoreId, toStoreId: spare, wait: true });
  const decision = (await admin.whyShard(shardId)).find(({ by }) => by === 'balance-replicas');
  assertMatch(t, decision, { heldBy: 'resting', detail: /another 3[56]\d\d s/ });
  await admin.addReplica({ shardId, storeId: fromStoreId, learner: false, wait: true });
  await assertRejects(t, admin.drainStore(spare), { details: { reason: 'TOO_FEW_STORES' }, message: /needs 4 hosts/ });
});

t.test('mistyped labels and arguments are rejected', async (t) => {
  const { admin, shardId, spare } = await setUp(t, 4);
  const policy = parsePolicy('voters: 3\nspread: { over: zones }');
  await assertRejects(t, admin.createKeyspace('app', { policy }), { details: { reason: 'UNKNOWN_LABEL' } });
  await assertRejects(t, admin.setKeyspacePolicy('default', policy), { message: /no store has the label zones/ });
  const invalid = { code: 'INVALID_ARGUMENT' };
  await assertRejects(t, admin.moveReplica({ shardId, from: 1, to: 2 } as never), {
    ...invalid,
    message: /fromStoreId/,
  });
  await assertRejects(t, admin.setKeyspacePolicy('default', { voters: 3 } as never), invalid);
  const { state } = await admin.drainStore(spare);
  t.equal((await admin.drainStore(spare, { leadersOnly: true })).state, state, 'the drain continues');
});
