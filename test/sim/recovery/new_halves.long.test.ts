import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Machine, Storage } from '../../../src/testing/machines/machine.js';
import { listWriterWarnings } from '../../../src/tools/cli/commands/recover_command.js';
import { tombstoneRetentionMs } from '../../../store/limits.js';
import { ReplicaRecovery } from '../../../store/replicas/replica_recovery.js';
import { Replicas } from '../../../store/replicas/replicas.js';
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

function listFenced(cluster: RecoveryCluster): number[] {
  return cluster.running().flatMap(({ store: { replicas } }) => (replicas.fences.count > 0 ? replicas.storeId : []));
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
  t.ok(listFenced(cluster).length > 0);
  t.strictSame(cluster.listOverlaps(), []);
  const kv = await cluster.newClient();
  const outcome = await cluster.run(kv.set('z', 'later').then(() => 'later', toCode));

  prototype.renew = renew;
  await clock.advance(settleMs);
  t.strictSame([pending(), listFenced(cluster)], [[], []]);
  t.strictSame(await cluster.read('a', 'z'), ['a', outcome === 'later' ? 'later' : 'z']);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
}

async function restoreBlockedHalf(t: Test): Promise<{ cluster: RecoveryCluster; right: number }> {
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
  return { cluster, right };
}

/** Follows docs/recovery.md: no client writes until a plan is empty. */
async function checkWithoutWriters(t: Test, cluster: RecoveryCluster): Promise<void> {
  const { shards } = await cluster.recover([]);
  const keyspaces = await cluster.run(cluster.operator.listKeyspaces());
  t.match(listWriterWarnings(shards, keyspaces).join(), /stop the writers of keyspace default until/);
  const keeping = shards.map((step) => ({
    ...step,
    deletes: step.deletes.map((one) => ({ ...one, isRemnant: true })),
  }));
  t.strictSame(listWriterWarnings(keeping, keyspaces), [], 'a remnant cannot serve');
  await cluster.clock.advance(settleMs);
  // An unblocked shard can have gained a replica that the first plan did not name.
  await cluster.recover([]);
  await cluster.clock.advance(settleMs);
  t.strictSame((await cluster.plan([])).shards, []);
  t.strictSame(await cluster.read('a', 'z'), ['a', 'z']);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
}

t.test('a half that a recovery discards never serves, even if its left neighbour is renewed first', async (t) => {
  const { cluster, right } = await restoreBlockedHalf(t);
  await checkSlowRenewal(t, cluster, right);
});

/** Applies a plan as a leader does that fails before it has recorded the step for one shard. */
async function recoverWithout(cluster: RecoveryCluster, omittedId: number): Promise<void> {
  const { proposer } = must(cluster.placement.member, 'a member');
  const propose = proposer.propose.bind(proposer);
  proposer.propose = (command) =>
    propose(
      command.kind === 'recoverShards'
        ? { ...command, shards: command.shards.filter(({ shardId }) => shardId !== omittedId) }
        : command,
    );
  await cluster.recover([]);
  proposer.propose = propose;
  await cluster.clock.advance(settleMs);
}

t.test('the next plan leaves one shard for each key if only the first steps of a plan were recorded', async (t) => {
  const { cluster, right } = await restoreBlockedHalf(t);
  await recoverWithout(cluster, right);
  await checkWithoutWriters(t, cluster);
});

t.test('the next plan keeps the same shard as an interrupted one, even after all servers restart', async (t) => {
  const { cluster, right } = await restoreBlockedHalf(t);
  await recoverWithout(cluster, right);
  t.strictSame(cluster.listOverlaps(), []);
  for (const machine of [...cluster.stores, cluster.placement]) machine.kill();
  await cluster.boot(cluster.placement, ...cluster.stores);
  await cluster.clock.advance(settleMs);
  t.strictSame(cluster.listOverlaps(), []);
  const { shards } = await cluster.recover([]);
  t.strictSame(
    shards.map(({ shardId }) => shardId),
    [right],
  );
  await cluster.clock.advance(settleMs);
  t.strictSame((await cluster.plan([])).shards, []);
  t.strictSame(await cluster.read('a', 'z'), ['a', 'z']);
  t.strictSame([...cluster.listOverlaps(), ...cluster.failures], []);
});

t.test('the fence of an aborted plan stays only while another shard has a majority for its keys', async (t) => {
  const { cluster, right } = await restoreBlockedHalf(t);
  const { proposer } = must(cluster.placement.member, 'a member');
  const propose = proposer.propose.bind(proposer);
  proposer.propose = (command) => propose(command.kind === 'recoverShards' ? { ...command, shards: [] } : command);
  await cluster.recover([]);
  await cluster.clock.advance(settleMs);
  t.strictSame(listFenced(cluster), [1, 2, 3, 4, 5]);
  for (const storeId of [3, 4, 5]) {
    const { replicaId } = must(cluster.replica(storeId, right), 'a replica of the rival');
    const { replicas } = must(cluster.machine(storeId).store, 'a running store');
    t.ok(await cluster.run(replicas.destroy([{ shardId: right, replicaId }], { kind: 'discarded' })));
  }
  await cluster.clock.advance(settleMs);
  t.strictSame(listFenced(cluster), []);
});

t.test('the next placement leader lifts a fence that no plan needs, and the shard gets its snapshot', async (t) => {
  const { cluster, replicasOn, move, shardIds } = await start([]);
  const [shardId = 0] = shardIds;
  await cluster.run(replicasOn(4).fences.add([shardId]));
  cluster.placement.kill();
  await cluster.boot(cluster.placement);
  await move(shardId, 1, 4);
  t.strictSame([listFenced(cluster), cluster.replica(4, shardId)?.hasRows], [[], true]);
});

async function restoreBlockedShard(t: Test): Promise<{ cluster: RecoveryCluster; right: number }> {
  const { cluster, replicasOn, move, shardIds } = await start(['m']);
  const { clock, operator } = cluster;
  const [left = 0, right = 0] = shardIds;
  for (const shardId of shardIds) {
    await move(shardId, 1, 4);
    await move(shardId, 2, 5);
  }
  await clock.advance(settleMs);
  const images = new Map([...cluster.stores.slice(2), cluster.placement].map((one) => [one, one.copyStorage()]));
  const split = async (shardId: number, splitKey: string): Promise<number> => {
    await cluster.run(operator.splitShard({ shardId, splitKey, wait: true }));
    await clock.advance(5_000);
    const ids = cluster.listShards().map((shard) => shard.shardId);
    return must(ids[ids.indexOf(shardId) + 1], 'the new half');
  };
  const takeImage = async (storeId: number): Promise<void> => {
    await clock.advance(settleMs);
    await cluster.run(replicasOn(storeId).engine.sync());
    images.set(cluster.machine(storeId), cluster.machine(storeId).copyStorage());
  };
  // Only store 2 keeps the blocker, which has keys of both shards. The blocked shard has only keys of the right one.
  const blocker = await split(left, 'f');
  await cluster.run(operator.mergeShards({ shardId: right, targetShardId: blocker, wait: true }));
  await move(blocker, 4, 2);
  await takeImage(2);
  await move(blocker, 2, 4);
  const blocked = await split(blocker, 's');
  await split(blocked, 'zz');
  await move(blocked, 4, 1);
  await move(blocked, 5, 2);
  await takeImage(1);
  await cluster.restore(images, 3_000);
  await clock.advance(settleMs);
  t.strictSame(
    (await cluster.plan([])).shards.map(({ deletes }) => deletes.map(({ shardId }) => shardId)),
    [[blocker], [blocked, blocker]],
  );
  return { cluster, right };
}

t.test('a plan deletes a displaced shard and the one that it blocks, and tells writers to stop', async (t) => {
  await checkWithoutWriters(t, (await restoreBlockedShard(t)).cluster);
});

t.test('a displaced shard does not serve when an earlier step deletes the one that blocks it', async (t) => {
  const { cluster, right } = await restoreBlockedShard(t);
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

t.test('no plan is empty while an older shard with the same keys waits for its snapshot', async (t) => {
  const { cluster, replicasOn, move, shardIds } = await start(['m']);
  const { clock } = cluster;
  const [left = 0, right = 0] = shardIds;
  const images = new Map<Machine, Storage>();
  const takeImages = async (...machines: Machine[]): Promise<void> => {
    await clock.advance(settleMs);
    for (const { store } of cluster.running()) await cluster.run(store.replicas.engine.sync());
    for (const machine of machines) images.set(machine, machine.copyStorage());
  };
  // The right shard keeps its rows on store 1, and gets the vote of store 2, whose image has no replica of it.
  await move(left, 1, 4);
  await move(left, 2, 5);
  await move(right, 2, 4);
  await takeImages(cluster.machine(2));
  await move(right, 4, 2);
  await takeImages(cluster.machine(1));
  await move(right, 1, 4);
  await move(right, 2, 5);
  await cluster.run(cluster.operator.mergeShards({ shardId: right, targetShardId: left, wait: true }));
  await takeImages(...cluster.stores.slice(2), cluster.placement);
  const { prototype } = Replicas;
  const acceptSnapshot: Replicas['acceptSnapshot'] = Reflect.get(prototype, 'acceptSnapshot');
  prototype.acceptSnapshot = () => false;
  await cluster.restore(images, 3_000);
  await clock.advance(settleMs);
  const { shards, unrecoverable } = await cluster.plan([]);
  t.strictSame([shards, unrecoverable.map(({ shardId }) => shardId)], [[], [right]]);
  t.equal(replicasOn(1).group(right)?.isLeader(), true);

  // No fence may stop this snapshot, because a parent that has yet to apply its split needs the same.
  prototype.acceptSnapshot = acceptSnapshot;
  await clock.advance(settleMs);
  t.strictSame(cluster.listOverlaps(), [`${left} and ${right}`]);
  await checkWithoutWriters(t, cluster);
  t.strictSame((await cluster.plan([])).unrecoverable, []);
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
