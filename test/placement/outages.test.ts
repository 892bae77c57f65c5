import t from 'tap';
import { must } from '../../src/base/assert.js';
import { diskReserveBytes } from '../../src/testing/machines/machine.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('a shard counts as leaderless after its leader has restarted without a majority', async (t) => {
  const { clock, store, admin } = await startWholeCluster(t, { stores: 3, placements: 1 }, { shards: 6 });
  for (const at of [0, 1, 2]) store(at).kill();
  store(0).boot();
  await clock.advance(6_000);
  assertMatch(t, await admin((a) => a.clusterStatus()), { shards: 6, shardsWithoutLeader: 6 });
});

t.test('a shard that has lost its majority says so, and names no dead leader', async (t) => {
  const { clock, cluster, admin } = await startWholeCluster(t, { stores: 3, placements: 1 }, { splitKeys: [] });
  const readRoute = () =>
    admin(async (a) => {
      for await (const { route } of a.listShards()) return must(route, 'a route');
      throw new Error('the keyspace has no shard');
    });
  const { leaderStoreId, shard } = await readRoute();
  const killed = [leaderStoreId, (leaderStoreId % 3) + 1].sort();
  for (const store of cluster.stores) if (killed.includes(store.storeId)) store.kill();
  await clock.advance(30_000);
  assertMatch(t, await readRoute(), { leaderStoreId: 0, leaderReplicaId: 0 });
  const detail = new RegExp(`lost its majority, because the voters on stores ${killed.join(', ')} are unreachable`);
  const decisions = await admin((a) => a.whyShard(must(shard, 'a shard').shardId));
  assertMatch(t, decisions.at(-1), { by: 'leader', heldBy: 'noLeader', detail });
});

t.test('a member without a leader does not count unknown shard leaders as present', async (t) => {
  const { clock, member, admin } = await startWholeCluster(t, { stores: 3, placements: 3 });
  for (const at of [0, 1, 2]) member(at).kill();
  member(0).boot();
  await clock.advance(1_000);
  assertMatch(t, await admin((a) => a.clusterStatus()), { shards: 2, shardsWithoutLeader: 2 });
});

t.test('a write of a new client without a placement majority names that cause', async (t) => {
  const { clock, member, connect } = await startWholeCluster(t, { stores: 3, placements: 3 });
  for (const at of [1, 2]) member(at).kill();
  await clock.advance(5_000);
  const client = await connect();
  const message = /needs a session from placement.*majority of the placement members.*it did not take effect/;
  await assertRejects(t, clock.resolve(client.set('k', 'v')), { code: 'DEADLINE_EXCEEDED', message });
});

t.test('the new address of a member that is not the leader is recorded', async (t) => {
  const { clock, cluster, admin } = await startWholeCluster(t, { stores: 3, placements: 3 });
  const follower = must(cluster.placements.find(({ member }) => member?.leading === null)?.member, 'a follower');
  follower.ownAddress = 'moved:1';
  await clock.advance(5_000);
  const { memberId } = follower.options;
  t.equal(cluster.placementLeader()?.state.members.get(memberId)?.address, 'moved:1');
  t.equal((await admin((a) => a.listMembers())).find((m) => m.memberId === memberId)?.address, 'moved:1');
});

t.test('replicas move off a disk that stays full', async (t) => {
  const { clock, cluster, store, connect } = await startWholeCluster(t, { stores: 4, placements: 1 }, { shards: 4 });
  const client = await connect();
  await clock.resolve(client.set('k', 'v'));
  const { disk, storeId } = store(0);
  const held = (): number => cluster.placementLeader()?.state.shards.idsOn(storeId).size ?? -1;
  const before = held();
  // The reported capacity stays the same, as if other files had filled the disk.
  const space = { totalBytes: disk.totalBytes, freeBytes: Math.floor(diskReserveBytes * 0.8) };
  const { diskWatch } = must(store(0).store, 'a running store');
  disk.totalBytes = disk.usedBytes() + space.freeBytes;
  Object.defineProperty(diskWatch, 'totalBytes', { get: () => space.totalBytes, set: () => undefined });
  await clock.advance(20_000);
  t.equal(held(), before, 'a disk that is only briefly full keeps its replicas');
  await clock.advance(70_000);
  t.equal(held(), 0);
  t.equal((await clock.resolve(client.get('k')))?.toString(), 'v');
});
