import t from 'tap';
import { must } from '../../src/base/assert.js';
import { MsgType, newMessage } from '../../src/raft/message.js';
import { replicaKey } from '../../src/storage/keys.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { staleReplicaMs, tombstoneRetentionMs } from '../../store/limits.js';
import type { Replicas } from '../../store/replicas/replicas.js';
import { startWholeCluster, type WholeCluster } from './support/whole_cluster.js';
import { assertRejects } from '../support/assertions.js';
import { furtherTest } from '../support/rounds.js';

const replicasOf = ({ store }: StoreMachine): Replicas => must(store, 'a running store').replicas;

/** Kills a machine, and returns the function that starts it again. */
function keepDown({ clock }: WholeCluster, machine: Pick<StoreMachine, 'boot' | 'booted' | 'kill'>) {
  const boot = machine.boot.bind(machine);
  machine.boot = () => undefined;
  machine.kill();
  return async (): Promise<void> => {
    machine.boot = boot;
    machine.boot();
    await clock.resolve(machine.booted());
  };
}

t.test('an empty replica is destroyed after a drop that placement no longer remembers', async (t) => {
  const whole = await startWholeCluster(t, { stores: 4, placements: 1 });
  const { clock, cluster, admin, member } = whole;
  await admin((one) => one.setSettings({ 'pause.balancing': true }));
  const { keyspaceId } = await admin((one) => one.createKeyspace('dropped', { splitKeys: [], wait: true }));
  const [shard] = must(member(0).member, 'a member').state.shards.in(keyspaceId);
  const { shardId, replicas } = must(shard, 'a shard');
  const free = must(
    cluster.stores.find(({ storeId }) => replicas.every((r) => r.storeId !== storeId)),
    'a store without the shard',
  );
  replicasOf(free).acceptSnapshot = () => false;
  await admin((one) => one.addReplica({ shardId, storeId: free.storeId, learner: true, wait: false }));
  await clock.advance(2_000);
  const restart = keepDown(whole, free);
  await assertRejects(
    t,
    admin((one) => one.dropKeyspace('dropped')),
    { code: 'UNDETERMINED' },
  );
  await clock.advance(5_000);
  await keepDown(whole, member(0))();
  await restart();
  t.equal(replicasOf(free).machine(shardId)?.phase, 'uninitialized');
  await clock.advance(2 * staleReplicaMs);
  t.equal(replicasOf(free).held(shardId)?.kind, 'tombstone');
});

furtherTest(t, 'tombstones are deleted once placement confirms them, and nothing revives their replicas', async (t) => {
  const whole = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys: ['h', 'p'] });
  const { clock, cluster, admin, store, member } = whole;
  await admin((one) => one.setSettings({ 'pause.balancing': true }));
  const [target, merged, moved] = cluster.shards();
  const [targetShardId = 0, shardId = 0, movedId = 0] = [target, merged, moved].map((shard) => shard?.shardId);
  const machine = store(2);
  const { storeId } = machine;
  await admin((one) => one.mergeShards({ shardId, targetShardId, wait: true }));
  await admin((one) => one.removeReplica({ shardId: movedId, storeId, wait: true }));
  const { keyspaceId } = await admin((one) => one.createKeyspace('dropped', { splitKeys: [], wait: true }));
  const [dropped] = must(member(0).member, 'a member').state.shards.in(keyspaceId);
  await admin((one) => one.dropKeyspace('dropped'));
  const destroyed = [dropped, merged, moved].map((shard) => must(shard, 'a shard'));
  const hasRecords = async (): Promise<boolean[]> => {
    const keys = destroyed.map((shard) => replicaKey(shard.shardId));
    return (await clock.resolve(replicasOf(machine).engine.getMany(keys))).map((row) => row !== null);
  };
  await clock.advance(tombstoneRetentionMs - 10_000);
  t.strictSame(await hasRecords(), [true, true, true]);
  await clock.advance(10_000 + 2 * staleReplicaMs);
  t.strictSame(await hasRecords(), [false, false, false]);

  // The ids that placement has allocated in advance are below those of the dropped keyspace.
  await admin((one) => one.addReplica({ shardId: movedId, storeId, learner: false, wait: true }));
  const added = must(replicasOf(machine).machine(movedId), 'the new replica');
  t.ok(added.replicaId < must(dropped, 'a shard').shardId, 'a member below the watermark is created');

  await clock.resolve(replicasOf(machine).engine.sync());
  await keepDown(whole, machine)();
  t.equal(replicasOf(machine).tombstones.size, 0);
  for (let round = 0; round < 5; round++) {
    for (const shard of destroyed.slice(0, 2)) {
      const { replicaId } = must(
        shard.replicas.find((r) => r.storeId === storeId),
        'a replica',
      );
      for (const type of [MsgType.MsgApp, MsgType.MsgHeartbeat, MsgType.MsgSnap])
        replicasOf(machine).arrivals.unknownGroup(1, shard.shardId, newMessage(type, 1, replicaId));
    }
    await clock.advance(1_000);
  }
  const late = replicasOf(machine).create([must(dropped, 'a shard')], []);
  t.match((await clock.resolve(late))?.message, /REPLICA_UNCONFIRMED/);
  t.strictSame(await hasRecords(), [false, false, true]);
});
