import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { tombstoneRetentionMs } from '../../../store/limits.js';
import { ReplicaRecovery } from '../../../store/replicas/replica_recovery.js';
import { RecoveryCluster, toCode } from './recovery_cluster.js';

/* The new half of a split has committed nothing, and needs a store that lacks it (store/replicas/new_halves.ts). */

const settleMs = 30_000;

async function start(splitKeys: string[]) {
  const cluster = await RecoveryCluster.start(1, 5, splitKeys);
  const { operator } = cluster;
  const kv = await cluster.newClient();
  for (const key of ['a', 'z']) await cluster.run(kv.set(key, key));
  const replicasOn = (storeId: number) => must(cluster.machine(storeId).store, 'a running store').replicas;
  const move = (shardId: number, fromStoreId: number, toStoreId: number) =>
    cluster.run(operator.moveReplica({ shardId, fromStoreId, toStoreId, wait: true }));
  /** Only store 1 starts the new half. */
  const splitAlone = (shardId: number): Promise<unknown> => {
    for (const { store } of cluster.running())
      if (store.replicas.storeId !== 1) store.replicas.splitDone = () => undefined;
    return cluster.run(operator.splitShard({ shardId, splitKey: 'm', wait: true }));
  };
  return { cluster, replicasOn, move, splitAlone, shardIds: cluster.listShards().map(({ shardId }) => shardId) };
}

/** Applies a plan, delays the renewal of one shard, and writes to the keys of the half meanwhile. */
async function checkSlowRenewal(t: Test, cluster: RecoveryCluster, slowId: number): Promise<void> {
  const { clock } = cluster;
  t.strictSame(cluster.listOverlaps(), []);
  const { prototype } = ReplicaRecovery;
  const renew: ReplicaRecovery['renew'] = Reflect.get(prototype, 'renew');
  prototype.renew = function (command) {
    return command.shardId === slowId ? null : renew.call(this, command);
  };
  const plan = await cluster.plan([]);
  await cluster.run(cluster.operator.applyRecovery([], plan.planId, plan.confirmation));
  await clock.advance(settleMs);
  const pending = () => [...must(cluster.placement.member, 'a member').state.recoveries.all()];
  t.strictSame(
    pending().map(({ shardId }) => shardId),
    [slowId],
  );
  t.strictSame(cluster.listOverlaps(), []);
  const kv = await cluster.newClient();
  const outcome = await cluster.run(kv.set('z', 'later').then(() => 'later', toCode));

  prototype.renew = renew;
  await clock.advance(settleMs);
  t.strictSame(pending(), []);
  t.strictSame(await cluster.read('a', 'z'), ['a', outcome === 'later' ? 'later' : 'z']);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
}

t.test('a half that a recovery discards never serves, even if its left neighbour is renewed first', async (t) => {
  const { cluster, replicasOn, move, splitAlone, shardIds } = await start(['m']);
  const { clock } = cluster;
  const [left = 0, right = 0] = shardIds;
  for (const shardId of shardIds) await move(shardId, 1, 4);
  await move(right, 2, 5);
  await clock.advance(settleMs);
  const images = new Map([...cluster.stores.slice(1), cluster.placement].map((one) => [one, one.copyStorage()]));
  // Only the image of store 1 has this history, which ends with a half that has the keys of the right shard.
  for (const shardId of shardIds) await move(shardId, 4, 1);
  await move(right, 5, 2);
  await cluster.run(cluster.operator.mergeShards({ shardId: right, targetShardId: left, wait: true }));
  await t.rejects(splitAlone(left), /has not reported/);
  await cluster.run(replicasOn(1).engine.sync());
  await cluster.restore(images.set(cluster.machine(1), cluster.machine(1).copyStorage()), 3_000);
  await clock.advance(settleMs);
  await checkSlowRenewal(t, cluster, right);
});

t.test('nor does it serve in the place of a forked member, which the recovery deletes before it renews', async (t) => {
  const { cluster, replicasOn, move, shardIds } = await start([]);
  const { clock, operator } = cluster;
  const [parent = 0] = shardIds;
  await move(parent, 1, 4);
  await clock.advance(settleMs);
  const images = new Map([...cluster.stores.slice(2), cluster.placement].map((one) => [one, one.copyStorage()]));
  // The restored replicas repeat the term of this election, so Raft does not notice the fork on store 2.
  const storeId = replicasOn(2).group(parent)?.isLeader() === true ? 3 : 2;
  await cluster.run(operator.transferLeader({ shardId: parent, storeId, wait: true }));
  const moved = operator.moveReplica({ shardId: parent, fromStoreId: 4, toStoreId: 1, wait: true });
  while (cluster.replica(2, parent)?.shard.replicas.length === 3) await clock.advance(0.1);
  await cluster.run(replicasOn(2).engine.sync());
  const later = new Map([[cluster.machine(2), cluster.machine(2).copyStorage()]]);
  await cluster.run(moved);
  await cluster.run(operator.splitShard({ shardId: parent, splitKey: 'm', wait: true }));
  await clock.advance(settleMs);
  await cluster.run(replicasOn(1).engine.sync());
  later.set(cluster.machine(1), cluster.machine(1).copyStorage());
  for (const machine of later.keys()) machine.kill();
  await cluster.restore(images, 0);
  const kv = await cluster.newClient();
  for (let write = 0; write < 10; write++) await cluster.run(kv.set('a', 'a'));
  for (const [machine, image] of later) {
    machine.restoreStorage(image);
    machine.acceptRestore = 'today';
    await cluster.boot(machine);
    await clock.advance(settleMs);
  }
  await checkSlowRenewal(t, cluster, parent);
});

t.test('a half whose parent has left the store waits for placement', async (t) => {
  const { cluster, move, splitAlone, shardIds } = await start([]);
  const { clock } = cluster;
  const [parent = 0] = shardIds;
  cluster.machine(3).kill();
  await t.rejects(splitAlone(parent), /has not reported/);
  await move(parent, 3, 4);
  cluster.machine(2).kill();
  await cluster.boot(cluster.machine(3));
  await clock.until(() => cluster.replica(3, parent) === undefined, 'the parent has left store 3');
  cluster.placement.kill();
  await clock.advance(settleMs);
  t.equal(cluster.listServing().length, 1);
  await cluster.boot(cluster.placement);
  await clock.advance(settleMs);
  t.strictSame(await cluster.read('a', 'z'), ['a', 'z']);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
});

t.test('after a recovery of placement, a half below the watermark waits for its other store', async (t) => {
  const { cluster, replicasOn, move, splitAlone, shardIds } = await start([]);
  const { clock, operator } = cluster;
  const [parent = 0] = shardIds;
  // A move makes placement allocate ids in advance, which are then below those of a new keyspace.
  await move(parent, 2, 5);
  await cluster.run(operator.createKeyspace('dropped', { replicas: 5, splitKeys: [], wait: true }));
  await cluster.run(operator.dropKeyspace('dropped'));
  await clock.advance(tombstoneRetentionMs + settleMs);
  await cluster.run(replicasOn(3).engine.sync());
  cluster.machine(3).kill();
  await t.rejects(splitAlone(parent), /has not reported/);
  await move(parent, 3, 4);
  cluster.machine(5).kill();
  cluster.placement.kill();
  await cluster.boot(cluster.machine(3));
  await cluster.restore(new Map(), 0);
  await clock.advance(settleMs);
  t.equal(cluster.listServing().length, 1, 'the shard may have moved on, and store 3 may have voted in it');
  await cluster.boot(cluster.machine(5));
  await clock.advance(settleMs);
  t.strictSame(await cluster.read('a', 'z'), ['a', 'z']);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
});
