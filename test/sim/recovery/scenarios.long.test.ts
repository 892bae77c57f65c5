import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { lifecycleVersion } from '../../support/old_versions.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { dataKey } from '../../../src/storage/keys.js';
import type { Machine, Storage } from '../../../src/testing/machines/machine.js';
import { proposeAdmin } from '../../../store/shard/own_proposals.js';
import { assertMatch } from '../../support/assertions.js';
import { holdStoresAtVersion } from '../../support/held_version.js';
import { type Plan, RecoveryCluster, toCode } from './recovery_cluster.js';

const keys = ['a', 'g', 'z'];

/** Starts two shards that meet at `m`, and that store 1 leads. Each key has itself as the value. */
async function start(stores: number) {
  const cluster = await RecoveryCluster.start(1, stores, ['m']);
  const { operator } = cluster;
  const [left = 0, right = 0] = cluster.listShards().map(({ shardId }) => shardId);
  for (const shardId of [left, right]) {
    if (cluster.machine(1).store?.replicas.group(shardId)?.isLeader() !== true)
      await cluster.run(operator.transferLeader({ shardId, storeId: 1, wait: true }));
  }
  const kv = await cluster.newClient();
  for (const key of keys) await cluster.run(kv.set(key, key));
  await cluster.clock.advance(2_000);
  const split = (splitKey: string) => cluster.run(operator.splitShard({ shardId: left, splitKey, wait: true }));
  const merge = (wait: boolean) => cluster.run(operator.mergeShards({ shardId: right, targetShardId: left, wait }));
  return { cluster, kv, left, right, split, merge };
}

async function loseAndRecover(cluster: RecoveryCluster, deadStoreIds: readonly number[]): Promise<Plan> {
  for (const storeId of deadStoreIds) cluster.machine(storeId).kill();
  for (const machine of cluster.stores) if (!deadStoreIds.includes(machine.storeId)) await cluster.boot(machine);
  await cluster.clock.advance(30_000);
  return cluster.recover(deadStoreIds);
}

async function checkRecovered(t: Test, cluster: RecoveryCluster): Promise<void> {
  t.strictSame(await cluster.read(...keys), keys);
  const { shards, unrecoverable } = await cluster.plan([]);
  t.strictSame([shards, unrecoverable], [[], []], 'one plan was enough');
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
}

t.test('recovers both shards of a prepared merge', async (t) => {
  const { cluster, right, merge } = await start(3);
  cluster.machine(3).pause();
  await merge(false);
  await cluster.clock.until(() => cluster.replica(1, right)?.isMerging === true, 'the merge is prepared');
  await loseAndRecover(cluster, [2, 3]);
  await checkRecovered(t, cluster);
});

t.test('recovers from a store that missed the commit of a merge', async (t) => {
  const { cluster, left, right } = await start(3);
  const prepareIndex = must(cluster.replica(1, right), 'the source').applied.index + 1;
  const source = must(cluster.machine(1).store?.replicas.group(right), 'its leader');
  const merged = cluster.operator.mergeShards({ shardId: right, targetShardId: left, wait: true });
  while (source.status().progress.some(({ match }) => match < prepareIndex)) await cluster.clock.advance(0.1);
  cluster.machine(3).kill();
  await cluster.run(merged);
  t.equal((await loseAndRecover(cluster, [1, 2])).shards.length, 2);
  await checkRecovered(t, cluster);
});

t.test('recovers both halves of a split that is only in the tail of the log', async (t) => {
  const { cluster, left } = await start(3);
  for (const storeId of [2, 3]) cluster.machine(storeId).pause();
  await cluster.run(cluster.operator.splitShard({ shardId: left, splitKey: 'f', wait: false }));
  await loseAndRecover(cluster, [2, 3]);
  t.equal(cluster.listShards().length, 3);
  await checkRecovered(t, cluster);
});

t.test('a replica that missed two splits supplies the keys around a healthy shard', async (t) => {
  const { cluster, kv, left, split } = await start(5);
  // The store stops while it has a range lock on all keys, which the recovery must divide.
  const reporter = await cluster.newClient();
  const report = reporter.raw.transaction(async (tx) =>
    tx.add({ type: 'set', key: 'n', value: String(await tx.count()) }),
  );
  const ended = report.catch(toCode);
  while (cluster.replica(1, left)?.locks.isEmpty !== false) await cluster.clock.advance(0.05);
  const { index } = must(cluster.replica(1, left), 'the leader').applied;
  while ((cluster.machine(3).raftLog?.group(left)?.lastIndex() ?? 0) < index) await cluster.clock.advance(0.05);
  cluster.net.cut(cluster.machine(1).name, cluster.machine(3).name);
  await cluster.run(ended);
  cluster.machine(3).kill();
  cluster.net.healAll();
  await split('f');
  await split('c');
  const { shardId } = must(cluster.listShards()[1], 'the middle shard');
  for (const [fromStoreId, toStoreId] of [
    [3, 4],
    [2, 5],
  ] as const)
    await cluster.run(cluster.operator.moveReplica({ shardId, fromStoreId, toStoreId, wait: true }));
  await cluster.run(kv.set('d', 'later'));
  const { shards } = await loseAndRecover(cluster, [1, 2]);
  t.strictSame(
    shards.map(({ detail }) => detail),
    ['supplies the range start to c and the range f to m', ''],
  );
  const countLocks = () =>
    cluster
      .listShards()
      .slice(0, 3)
      .map((shard) => cluster.replica(3, shard.shardId)?.locks.size ?? 0);
  t.strictSame(countLocks(), [1, 0, 1]);
  cluster.machine(3).powerCut();
  await cluster.boot(cluster.machine(3));
  t.strictSame(countLocks(), [1, 0, 1], 'both parts of the lock are on disk');
  await cluster.clock.advance(60_000);
  t.strictSame(countLocks(), [0, 0, 0]);
  t.equal((await cluster.run(kv.get('d'))).value, 'later');
  t.equal((await cluster.run(kv.get('g'))).value, 'g', 'a client with old routes finds the new shard');
  await checkRecovered(t, cluster);
});

t.test('recovers a parent that missed its split after the new half has displaced it', async (t) => {
  const { cluster, kv, left, split } = await start(4);
  cluster.machine(3).kill();
  await split('f');
  await cluster.run(kv.set('h', 'later'));
  await cluster.run(cluster.operator.moveReplica({ shardId: left, fromStoreId: 2, toStoreId: 4, wait: true }));
  await cluster.clock.advance(30_000);
  for (const storeId of [1, 4]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  await cluster.clock.until(() => cluster.replica(3, left)?.phase === 'displaced', 'its rows become a remnant');
  const { shards } = await loseAndRecover(cluster, [1, 4]);
  t.strictSame(
    shards.map(({ detail }) => detail),
    ['supplies the range start to f out of a remnant'],
  );
  t.strictSame(await cluster.read('h'), ['later']);
  await checkRecovered(t, cluster);
});

async function hasRow(cluster: RecoveryCluster, storeId: number, key: string): Promise<boolean> {
  const { keyspaceId } = must(cluster.listShards()[0], 'a shard');
  const { engine } = must(cluster.machine(storeId).store, 'a running store').replicas;
  return (await cluster.run(engine.getMany([dataKey(keyspaceId, Buffer.from(key))])))[0] !== null;
}

/** Store 3 misses a split, and returns when stores 1 and 2 have stopped with all rows of the new half. */
async function outliveNewHalf(catchUp: 'a snapshot' | 'its removal') {
  const { cluster, left, split } = await start(5);
  cluster.machine(3).kill();
  await split('f');
  const move = (fromStoreId: number, toStoreId: number) =>
    cluster.run(cluster.operator.moveReplica({ shardId: left, fromStoreId, toStoreId, wait: true }));
  // The logs of stores 4 and 5 begin after the split.
  await move(catchUp === 'a snapshot' ? 1 : 3, 4);
  await move(2, 5);
  await cluster.clock.advance(5_000);
  for (const storeId of [1, 2]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  await cluster.clock.until(() => cluster.replica(3, left)?.shard.endKey.toString() !== 'm', 'it catches up');
  await cluster.clock.advance(10_000);
  return cluster;
}

for (const catchUp of ['a snapshot', 'its removal'] as const) {
  t.test(`the last copy of a new half survives if its parent catches up through ${catchUp}`, async (t) => {
    const cluster = await outliveNewHalf(catchUp);
    cluster.machine(3).powerCut();
    await loseAndRecover(cluster, [1, 2]);
    await checkRecovered(t, cluster);
    await cluster.clock.advance(10_000);
    cluster.machine(3).powerCut();
    await cluster.boot(cluster.machine(3));
    await cluster.clock.advance(10_000);
    t.ok(await hasRow(cluster, 3, 'g'), 'the deletion of the remnant spares the recovered rows');
  });
}

t.test('a remnant gives way to a snapshot, and is deleted when its keys have leaders again', async (t) => {
  const cluster = await outliveNewHalf('its removal');
  t.ok(await hasRow(cluster, 3, 'g'));
  await cluster.boot(cluster.machine(1));
  await cluster.clock.advance(20_000);
  t.strictSame([await hasRow(cluster, 3, 'a'), await hasRow(cluster, 3, 'g')], [false, true]);
  t.strictSame(await cluster.read(...keys), keys);
});

t.test('the remnant of a half that a store never started loses to a replica with later writes', async (t) => {
  const { cluster, kv, split } = await start(3);
  // The parent's log becomes longer than that of its new half.
  for (let round = 0; round < 20; round++) await cluster.run(kv.set('a', 'a'));
  cluster.machine(3).kill();
  await split('f');
  await cluster.run(kv.set('h', 'later'));
  const half = must(cluster.listShards()[1], 'the new half');
  for (const storeId of [1, 2]) cluster.machine(storeId).kill();
  await cluster.boot(cluster.machine(3));
  const { replicas } = must(cluster.machine(3).store, 'a running store');
  replicas.tombstones.add(half.shardId, must(replicaOn(half, 3), 'a member').replicaId, half.keyspaceId);
  await loseAndRecover(cluster, [1]);
  t.strictSame(await cluster.read('h'), ['later']);
  await checkRecovered(t, cluster);
});

t.test('a shard that loses its majority while a plan is applied needs a plan of its own', async (t) => {
  const { cluster, left, right } = await start(5);
  const { operator } = cluster;
  for (const fromStoreId of [2, 3])
    await cluster.run(operator.moveReplica({ shardId: right, fromStoreId, toStoreId: fromStoreId + 2, wait: true }));
  for (const storeId of [1, 2]) cluster.machine(storeId).kill();
  await cluster.clock.advance(20_000);
  const { planId, confirmation, shards } = await cluster.plan([1, 2]);
  assertMatch(t, shards, [{ shardId: left, storeId: 3, keys: [{ startKey: '', endKey: '6d' }] }]);
  const epochs = cluster.listShards().map(({ epoch }) => epoch);
  const { replicaId } = must(cluster.replica(5, right), 'a replica of the healthy shard');

  cluster.placement.slowSyncMs = 400;
  const applying = operator.applyRecovery([1, 2], planId, confirmation).catch((error: unknown) => error);
  await cluster.clock.advance(200);
  cluster.machine(5).store?.replicas.reportCorruption(right, replicaId);
  cluster.placement.slowSyncMs = 0;
  assertMatch(t, await cluster.run(applying), {
    details: { reason: 'PLAN_CHANGED' },
    message: /removed, but no replica .* new plan/,
  });
  await cluster.clock.advance(30_000);
  t.strictSame(
    cluster.listShards().map(({ epoch }) => epoch),
    epochs,
  );

  const second = await cluster.recover([1, 2]);
  t.strictSame(
    second.shards.flatMap(({ deletes }) => deletes),
    [{ shardId: right, replicaId, storeId: 5, isRemnant: false }],
  );
  await checkRecovered(t, cluster);
});

t.test('the last copy of a source survives a restore in which the merged shard has no replica', async (t) => {
  const { cluster, left, merge } = await start(5);
  const images = new Map<Machine, Storage>(cluster.stores.slice(2).map((one) => [one, one.copyStorage()]));
  await merge(true);
  for (const fromStoreId of [1, 2])
    await cluster.run(
      cluster.operator.moveReplica({ shardId: left, fromStoreId, toStoreId: fromStoreId + 3, wait: true }),
    );
  await cluster.clock.advance(20_000);
  for (const one of cluster.stores.slice(0, 2)) images.set(one, one.copyStorage());
  await cluster.run(cluster.operator.moveReplica({ shardId: left, fromStoreId: 3, toStoreId: 1, wait: true }));
  await cluster.clock.advance(2_000);
  await cluster.restore(images.set(cluster.placement, cluster.placement.copyStorage()), 0);
  await cluster.clock.advance(30_000);
  await cluster.recover([]);
  await checkRecovered(t, cluster);
});

for (const change of ['split', 'merge'] as const) {
  t.test(`a restore across a ${change} continues with the shards that have a majority`, async (t) => {
    const { cluster, split, merge } = await start(3);
    const images = new Map(
      [cluster.placement, cluster.machine(2), cluster.machine(3)].map((one) => [one, one.copyStorage()]),
    );
    await (change === 'split' ? split('f') : merge(true));
    await cluster.clock.advance(2_000);
    images.set(cluster.machine(1), cluster.machine(1).copyStorage());
    await cluster.restore(images, 3_000);
    await cluster.clock.advance(30_000);
    const { shards } = await cluster.recover([]);
    t.strictSame(
      shards.map(({ keepsReplicas }) => keepsReplicas),
      change === 'split' ? [true] : [true, true],
    );
    await checkRecovered(t, cluster);
  });
}

t.test('frees a source whose merge nothing can decide, and keeps its replicas', async (t) => {
  const { cluster, left, right } = await start(3);
  const release = holdStoresAtVersion(t, lifecycleVersion - 1);
  // An older release left such a source behind if its target was merged away.
  const target = { ...must(cluster.replica(1, left), 'the neighbour').shard, shardId: 999 };
  const { epoch, replicas } = must(cluster.replica(1, right), 'the source').shard;
  const group = must(cluster.machine(1).store?.replicas.group(right), 'its leader');
  await cluster.run(
    new Promise((done) => proposeAdmin(group, { $case: 'prepareMerge', value: { epoch, target } }, done)),
  );
  release();
  await cluster.clock.advance(30_000);
  t.equal(cluster.replica(1, right)?.isMerging, true);
  t.strictSame(
    (await cluster.recover([])).shards.map(({ detail }) => detail),
    ['ends its merge'],
  );
  t.strictSame(cluster.replica(1, right)?.shard.replicas, replicas);
  await checkRecovered(t, cluster);
});

t.test('a restored replica whose source lacks the prepared merge is replaced instead of waiting', async (t) => {
  const { cluster, left, merge } = await start(4);
  const oldImage = cluster.machine(3).copyStorage();
  await merge(true);
  await cluster.clock.advance(2_000);
  const images = new Map([cluster.placement, ...cluster.stores].map((one) => [one, one.copyStorage()]));
  await cluster.restore(images.set(cluster.machine(3), oldImage), 0);
  await cluster.clock.advance(90_000);
  const merged = cluster.stores.filter(({ storeId }) => cluster.replica(storeId, left)?.shard.endKey.length === 0);
  t.equal(merged.length, 3);
  await checkRecovered(t, cluster);
});
