import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminService, OperatorState } from '../../../src/gen/skerry/v1/admin.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { assertRejects } from '../../support/assertions.js';
import { ScriptedCluster, withoutBalance } from '../support/scripted_cluster.js';
import { startWholeCluster } from '../support/whole_cluster.js';

/** One shard, whose stores do not execute splits. */
async function setUp() {
  const cluster = await ScriptedCluster.start(3, withoutBalance);
  await cluster.createKeyspace('orders', { partitioning: Partitioning.RANGE, shards: 0 });
  for (const store of cluster.stores) store.ignored.add('splitShard');
  const { group } = cluster;
  const { shard, leaderStoreId } = must([...cluster.world.shards.values()][0], 'a shard');
  const admin = await group.admin();
  const split = (wait: boolean) => admin.splitShard({ shardId: shard.shardId, splitKey: 'm', wait });
  /** The stores reconnect a second after the member leads again. */
  const restart = async (downMs: number): Promise<void> => {
    const machine = group.leader;
    machine.kill();
    await group.clock.advance(downMs);
    machine.boot();
    await group.untilLed();
    for (const store of cluster.stores) cluster.world.runtime.after(1_000, () => store.connect(cluster.channel()));
  };
  return { cluster, clock: group.clock, admin, split, restart, shard, leader: cluster.store(leaderStoreId) };
}

t.test('a wait outlasts an outage that is longer than the timeout of a call', async (t) => {
  const { clock, admin, split, restart, leader } = await setUp();
  const splitting = split(true);
  await clock.advance(1_000);
  await restart(20_000);
  leader.ignored.clear();
  const { operatorId, state } = await clock.resolve(splitting);
  t.equal(state, 'success');
  await restart(0);
  t.equal((await clock.resolve(admin.waitOperator(operatorId))).state, 'success', 'from the history');
});

t.test('a wait reports a running, a failed and an unknown operator', async (t) => {
  const { cluster, clock, admin, split } = await setUp();
  const { operatorId } = await clock.resolve(split(false));
  const { operator } = await cluster.call(AdminService.waitOperator, { operatorId, timeoutMs: 100 });
  t.equal(operator?.state, OperatorState.RUNNING);
  const both = Promise.all([admin.waitOperator(operatorId), admin.cancelOperator(operatorId)]);
  await assertRejects(t, clock.resolve(both), {
    code: 'FAILED_PRECONDITION',
    details: { reason: 'OPERATOR_CANCELED' },
  });
  await assertRejects(t, clock.resolve(admin.waitOperator(999_999)), { code: 'OPERATOR_NOT_FOUND' });
});

t.test('a split ends only when its new shard is listed', async (t) => {
  const { cluster, clock, split, shard, leader } = await setUp();
  leader.ignored.clear();
  const lead = leader.lead.bind(leader);
  leader.lead = (part, term) =>
    void cluster.world.runtime.after(part.shardId === shard.shardId ? 0 : 1_500, () => lead(part, term));
  await clock.resolve(split(true));
  t.equal((await cluster.shards('orders')).length, 2);
});

t.test('a new leader waits for reports before it judges a drain or a dry run', async (t) => {
  const { cluster, clock, admin, restart, shard, leader } = await setUp();
  await restart(0);
  await t.resolves(clock.resolve(admin.planReplicaChange({ shardId: shard.shardId, removeStoreId: leader.storeId })));
  await cluster.addStore('spare');
  await restart(0);
  await t.resolves(clock.resolve(admin.planDrain(leader.storeId)));
  leader.ignored.add('transferLeader');
  await clock.resolve(admin.drainStore(leader.storeId, { leadersOnly: true }));
  await restart(0);
  t.equal((await clock.resolve(admin.getDrain(leader.storeId))).leaders, 1);
});

t.test('a merge names the store that is down', async (t) => {
  const { cluster, admin } = await startWholeCluster(t, { stores: 3, placements: 1 });
  const [shardId = 0, targetShardId = 0] = cluster.shards().map((shard) => shard.shardId);
  const { view } = must(cluster.placementLeader()?.leading, 'a leader');
  const stopped = must(
    cluster.stores.find(({ storeId }) => view.leaders.countOn(storeId) === 0),
    'a follower',
  );
  const message = new RegExp(`store ${stopped.storeId} is not connected`);
  const merge = () => admin((client) => client.mergeShards({ shardId, targetShardId, wait: true }));
  stopped.kill();
  await assertRejects(t, merge(), { message, details: { reason: 'OPERATOR_TIMEOUT' } });
  await assertRejects(t, merge(), { message, details: { reason: 'STORE_NOT_UP' } });
});

t.test('the drain of a lost store is reported as complete after the store has become a tombstone', async (t) => {
  const { cluster, clock, admin } = await setUp();
  const lost = await cluster.addStore('lost');
  lost.disconnect();
  await clock.resolve(admin.drainStore(lost.storeId));
  const { state } = cluster.group.memberOf(cluster.group.leader);
  await cluster.until('the store is a tombstone', () => state.wasRemoved(lost.storeId));
  const { leaders, replicas } = await clock.resolve(admin.getDrain(lost.storeId));
  t.strictSame([leaders, replicas], [0, 0]);
});
