import t, { type Test } from 'tap';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { startCluster } from '../../src/testing/index.js';
import { shardId as idOf, shardsOf, storesOf } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { ScriptedCluster, withoutBalance } from './support/scripted_cluster.js';
import { startWholeCluster } from './support/whole_cluster.js';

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
  await assertRejects(t, admin.moveReplica({ shardId, source: 1, to: 2 } as never), {
    ...invalid,
    message: /fromStoreId/,
  });
  await assertRejects(t, admin.setKeyspacePolicy('default', { voters: 'three' } as never), invalid);
  const { state } = await admin.drainStore(spare);
  t.equal((await admin.drainStore(spare, { leadersOnly: true })).state, state, 'the drain continues');
  // The results of util.parseArgs() have no prototype.
  const parsed = { __proto__: null, leadersOnly: true };
  t.equal((await admin.drainStore(spare, parsed)).state, state, 'also if the options have no prototype');
});

t.test('an option of a dry run or an event filter that is undefined has its default', async (t) => {
  const { admin } = await setUp(t, 3);
  await admin.createKeyspace('single', { replicas: 1, wait: true });
  const shard = must((await shardsOf(admin, 'single'))[0], 'a shard');
  const change = { shardId: idOf(shard), addStoreId: storesOf(shard).includes(1) ? 2 : 1 };
  const plan = await admin.planReplicaChange({ ...change, removeStoreId: undefined } as never);
  t.strictSame(plan, await admin.planReplicaChange(change));
  const { events } = await admin.listEvents({ storeId: undefined, kind: undefined } as never);
  t.ok(events.length > 0);
});

t.test('the only replica of a shard moves without an election timeout', async (t) => {
  // The clock of startCluster() would add a pause of this process to the time of a write.
  const { clock, cluster, admin, connect } = await startWholeCluster(t, { stores: 3, placements: 1 });
  await cluster.createKeyspace('single', { replicas: 1 });
  const shard = must((await admin((client) => shardsOf(client, 'single')))[0], 'a shard');
  const [fromStoreId = 0] = storesOf(shard);
  const kv = await connect('single');
  const move = { shardId: idOf(shard), fromStoreId, toStoreId: (fromStoreId % 3) + 1, wait: false };
  await admin((client) => client.moveReplica(move));
  const isMoved = (): boolean =>
    cluster
      .shards()
      .some(
        ({ shardId, replicas }) => shardId === move.shardId && !replicas.some(({ storeId }) => storeId === fromStoreId),
      );
  const waitsMs: number[] = [];
  do {
    const beginMs = clock.nowMs;
    await clock.resolve(kv.set('a', '1'));
    waitsMs.push(clock.nowMs - beginMs);
    await clock.advance(20);
  } while (!isMoved());
  t.ok(Math.max(...waitsMs) < 500, `the longest write took ${Math.max(...waitsMs)} ms of simulated time`);
});

t.test('health names the command for a store that came back empty, and warns of a quorum in one zone', async (t) => {
  const cluster = await ScriptedCluster.start(0, withoutBalance);
  for (const [name, zone] of Object.entries({ a: 'x', b: 'y', c: 'z', d: 'x' })) {
    await cluster.addStore(name, [{ key: 'zone', value: zone }]);
  }
  await cluster.createKeyspace('app', { shards: 1 });
  const { shardId, replicas } = must((await cluster.shards('app'))[0]?.route?.shard, 'a shard');
  const addStoreId = replicas.some(({ storeId }) => storeId === 1) ? 4 : 1;
  const change = { shardId, addStoreId, removeStoreId: 2 };
  assertMatch(t, await cluster.call(AdminService.planReplicaChange, change), {
    warnings: [/quorum with one zone/, /would undo/, /rejected without --force/],
  });
  assertMatch(t, await cluster.call(AdminService.planDrain, { storeId: 2 }), { replicas: 1, warnings: [/one zone/] });
  await cluster.call(AdminService.addReplica, { shardId, storeId: addStoreId, wait: true });
  const status = () => cluster.call(AdminService.getClusterStatus, {});
  t.ok((await status()).warnings.some(({ problem }) => problem.includes('would lose the quorum with one zone')));

  const { address } = must(
    (await status()).stores.find(({ storeId }) => storeId === 3),
    'store 3',
  );
  cluster.store(3).disconnect();
  await cluster.until('health reports the store', async () =>
    (await status()).findings.some((text) => text.startsWith('store 3 ')),
  );
  await cluster.call(PlacementService.registerStore, { address, directoryId: 'empty', supportedVersions });
  await cluster.until('placement has heard all stores', async () => !(await status()).storesUnheard);
  t.equal((await status()).cures[0], 'skerry store drain 3');
});

t.test('a wait that ends before its operator fails, and the operator continues', async (t) => {
  const { clock, cluster } = await startWholeCluster(t, { stores: 4, placements: 1 }, { splitKeys: [] });
  const { shardId, replicas } = must(cluster.shards()[0], 'a shard');
  const free = cluster.stores.find(({ storeId }) => replicas.every((one) => one.storeId !== storeId));
  const { replicas: held } = must(free?.store, 'a store without the shard');
  held.acceptSnapshot = () => false;
  const admin = await clock.resolve(cluster.admin(undefined, 12_000));
  t.teardown(() => admin.close());
  const adding = admin.addReplica({ shardId, storeId: held.storeId, learner: false, wait: true });
  await assertRejects(t, clock.resolve(adding), { code: 'UNDETERMINED', details: { reason: 'OPERATOR_UNFINISHED' } });
  t.equal((await clock.resolve(admin.listOperators())).length, 1);
});

t.test('a policy with a mistyped field is rejected', async (t) => {
  const { admin } = await setUp(t, 1);
  const policy = { ...parsePolicy('voters: 1'), range: [] };
  const unknown = { code: 'INVALID_ARGUMENT', message: /unknown option range;/ };
  await assertRejects(t, admin.setKeyspacePolicy('default', policy), unknown);
  await assertRejects(t, admin.createKeyspace('other', { policy }), unknown);
  const annotated = { ...parsePolicy('voters: 1'), owner: 'billing' };
  await assertRejects(t, admin.setKeyspacePolicy('default', annotated), { message: /unknown option owner;/ });
});

t.test('calls that may take long fail within the timeout if placement does not respond', async (t) => {
  const { cluster, admin, shardId } = await setUp(t, 1);
  cluster.partition(['placement'], ['clients']);
  const { runtime } = cluster.connection;
  const beganMs = must(runtime, 'the clock').nowMs();
  const calls = [admin.verifyShard(shardId), admin.createKeyspace('later', { replicas: 1, wait: true })];
  await Promise.all(calls.map((call) => assertRejects(t, call, { code: 'PLACEMENT_UNAVAILABLE' })));
  t.ok(must(runtime, 'the clock').nowMs() - beganMs < 20_000);
});
