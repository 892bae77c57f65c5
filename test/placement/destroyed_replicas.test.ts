import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { staleReplicaMs } from '../../store/limits.js';
import type { Replicas } from '../../store/replicas/replicas.js';
import { startWholeCluster, type WholeCluster } from './support/whole_cluster.js';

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
  await admin((one) => one.dropKeyspace('dropped'));
  await clock.advance(5_000);
  await keepDown(whole, member(0))();
  await restart();
  t.equal(replicasOf(free).machine(shardId)?.phase, 'uninitialized');
  await clock.advance(2 * staleReplicaMs);
  t.equal(replicasOf(free).held(shardId)?.kind, 'tombstone');
});
