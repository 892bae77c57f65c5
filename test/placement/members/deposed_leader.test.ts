import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import type { PlacementCommand } from '../../../placement/state/commands.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { PlacementGroup } from '../support/placement_group.js';

function propose(group: PlacementGroup, command: PlacementCommand): Promise<number> {
  return group.clock.resolve(group.memberOf(group.leader).proposer.propose(command));
}

/** The keyspace `new`, with one shard on one store. */
async function addKeyspace(group: PlacementGroup): Promise<{ storeId: number; keyspaceId: number }> {
  const about = { address: 's:1', labels: [], version: '', engine: '', directoryId: 's' };
  const storeId = await propose(group, { kind: 'registerStore', storeId: 0, ...about });
  const request = { name: 'new', partitioning: Partitioning.HASH, replicaCount: 1, initialShards: 1 };
  const keyspaceId = await propose(group, { kind: 'createKeyspace', ...request });
  const whole = { startKey: Buffer.alloc(0), endKey: Buffer.alloc(0), storeIds: [storeId] };
  await propose(group, { kind: 'addShards', keyspaceId, shards: [whole] });
  return { storeId, keyspaceId };
}

t.test('a leader that was paused during a failover does not report a newer keyspace as missing', async (t) => {
  const group = await PlacementGroup.start(3);
  const { clock, net, leader: old } = group;
  const { clusterId } = group.memberOf(old).state;
  const channel = net.rpc.dial('caller', new VirtualRuntime(clock, 5))(old.name);
  await clock.resolve(channel.unary(PlacementService.getClusterInfo, {}, { timeoutMs: 5_000 }));
  old.sleep();
  await clock.until(() => group.leader !== old, 'another member leads');
  await addKeyspace(group);

  const answer = channel.unary(PlacementService.getKeyspace, { clusterId, name: 'new' }, { timeoutMs: 5_000 });
  // The request is the first event that the old leader handles when it resumes.
  await clock.advance(100);
  old.resume();
  const { error, keyspace } = await clock.resolve(answer);
  t.not(error?.detail?.$case, 'keyspaceNotFound');
  t.ok(keyspace?.name === 'new' || error?.detail?.$case === 'placementUnavailable');
});

t.test('a new leader forgets the leaders of shards that were dropped while it was a follower', async (t) => {
  const group = await PlacementGroup.start(3);
  const { clock, leader: old } = group;
  const { storeId, keyspaceId } = await addKeyspace(group);
  await propose(group, { kind: 'markKeyspaceReady', keyspaceId });
  const member = group.memberOf(old);
  const { shardId, replicas } = must([...member.state.shards.in(keyspaceId)][0], 'its shard');
  member.leaders.set(shardId, { leaderReplicaId: replicas[0]?.replicaId ?? 0, leaderStoreId: storeId, term: 6 });
  member.feed.routeChanged(shardId);
  const followers = group.others.map((machine) => group.memberOf(machine));
  await clock.until(
    () => followers.every(({ leaders }) => leaders.countOn(storeId) === 1),
    'all members have applied it',
  );
  await propose(group, { kind: 'dropKeyspace', keyspaceId });
  old.sleep();
  await clock.until(() => group.leader !== old, 'another member leads');
  t.equal(group.memberOf(group.leader).leaders.countOn(storeId), 0);
});
