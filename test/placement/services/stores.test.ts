import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { RaftTiming } from '../../../src/model/raft_timing.js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { StoreState } from '../../../src/gen/skerry/v1/meta.js';
import type { RegisterStoreRequest, RegisterStoreResponse } from '../../../src/gen/skerry/v1/placement.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import { assertMatch } from '../../support/assertions.js';
import { ScriptedCluster, reasonOf, withoutBalance } from '../support/scripted_cluster.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';

function register(cluster: ScriptedCluster, part: Partial<RegisterStoreRequest>): Promise<RegisterStoreResponse> {
  return cluster.call(PlacementService.registerStore, { supportedVersions, ...part });
}

async function addresses(cluster: ScriptedCluster): Promise<string[]> {
  return (await cluster.call(AdminService.listStores, {})).stores.map((s) => s.address);
}

t.test('a single member bootstraps the cluster and assigns its id', async (t) => {
  const cluster = await ScriptedCluster.start(0);
  const { clusterId } = cluster;
  t.ok(clusterId > 0);
  const info = await cluster.call(PlacementService.getClusterInfo, {});
  assertMatch(t, info, { clusterId, leaderId: 1, members: [{ memberId: 1, address: cluster.group.leader.name }] });
  t.equal((await cluster.call(PlacementService.bootstrap, {})).clusterId, clusterId, 'bootstrap is idempotent');
});

t.test('rejects a store whose Raft timing differs from that of the connected stores', async (t) => {
  const cluster = await ScriptedCluster.start(2);
  const [first, second] = [cluster.store(1), cluster.store(2)];
  const usual = { tickMs: 100, electionTicks: 10, leases: true };
  const rejectionOf = async (raftTiming: RaftTiming): Promise<string> =>
    reasonOf((await register(cluster, { address: 'c:1', directoryId: 'c', raftTiming })).error);
  first.raftTiming = usual;
  first.connect(cluster.channel());
  const rejection = 'failedPrecondition RAFT_TIMING_DIFFERS';
  await cluster.until(
    'its report is received',
    async () => (await rejectionOf({ ...usual, tickMs: 20 })) === rejection,
  );
  t.equal(await rejectionOf({ ...usual, electionTicks: 5 }), rejection);
  const { error } = await register(cluster, {
    address: 'c:1',
    directoryId: 'c',
    raftTiming: { ...usual, electionTicks: 20 },
  });
  t.equal(reasonOf(error), rejection);
  t.match(error?.message, /raft\.election_ticks 20, store 1 has .* give this store the settings of the others/);
  t.equal(await rejectionOf(usual), 'none');
  t.equal(await rejectionOf({ ...usual, leases: false }), 'none', 'each store chooses whether it uses leases');
  second.raftTiming = { ...usual, tickMs: 20 };
  second.connect(cluster.channel());
  await cluster.until('its session is rejected', () => reasonOf(second.responses.at(-1)?.error) === rejection);
  first.disconnect();
  const other = { ...usual, tickMs: 20 };
  await cluster.until('without any store another one can begin', async () => (await rejectionOf(other)) === 'none');
});

t.test('a store is identified by its directory, and a different directory is rejected', async (t) => {
  const cluster = await ScriptedCluster.start(0);
  const request = { address: 'a:1', directoryId: 'd1' };
  const rejectionOf = async (part: Partial<RegisterStoreRequest>): Promise<string> =>
    reasonOf((await register(cluster, { ...request, ...part })).error);
  t.equal((await register(cluster, request)).storeId, 1);
  t.equal((await register(cluster, { ...request, address: 'a:2' })).storeId, 1);
  t.equal(await rejectionOf({ storeId: 1, directoryId: 'd2' }), 'failedPrecondition DIRECTORY_MISMATCH');
  t.equal(await rejectionOf({ storeId: 9 }), 'storeNotFound');
  t.equal(await rejectionOf({ address: '' }), 'invalidArgument ADDRESS_EMPTY');
  for (const address of ['0.0.0.0:4100', '[::]:4100']) {
    t.equal(await rejectionOf({ address }), 'invalidArgument ADDRESS_WILDCARD');
  }
  t.strictSame(await addresses(cluster), ['a:2']);
});

t.test('the address of a store that is connected and advertises it is not given to another one', async (t) => {
  const cluster = await ScriptedCluster.start(2);
  const [taken = '', free = ''] = await addresses(cluster);
  await cluster.until('the stores have reported', () => cluster.stores.every((s) => s.responses.length > 0));
  const { error } = await register(cluster, { address: taken, directoryId: 'copy' });
  t.equal(reasonOf(error), 'failedPrecondition ADDRESS_TAKEN');
  assertMatch(t, error, { message: /advertise_address of its own/ });
  t.strictSame(await addresses(cluster), [taken, free]);
  cluster.store(2).disconnect();
  await cluster.until('the address of a disconnected store can be reassigned', async () => {
    return (await register(cluster, { address: free, directoryId: 'another' })).error === undefined;
  });
  t.strictSame(await addresses(cluster), [taken, '', free]);
});

t.test('a leader does not reassign an address before the stores have had time to report', async (t) => {
  const cluster = await ScriptedCluster.start(0);
  const rejectionOf = async (directoryId: string): Promise<string> =>
    reasonOf((await register(cluster, { address: 'a:1', directoryId })).error);
  t.equal(await rejectionOf('d1'), 'none');
  t.equal(await rejectionOf('d1'), 'none', 'its own it may have');
  t.equal(await rejectionOf('d2'), 'placementUnavailable');
  await cluster.until('the store has had its time to connect', async () => (await rejectionOf('d2')) === 'none');
});

t.test('rejects the session of an unregistered store without affecting other sessions', async (t) => {
  const cluster = await ScriptedCluster.start(1);
  const rejections: string[] = [];
  const stream = cluster.channel().duplex(PlacementService.storeSession, {
    frame: ({ error }) => void rejections.push(reasonOf(error)),
    closed: () => undefined,
  });
  const frame = PlacementService.storeSession.requestDeserialize(Buffer.alloc(0));
  stream.write({ ...frame, clusterId: cluster.clusterId, storeId: 77 });
  await cluster.until('it is rejected', () => rejections.length > 0);
  t.strictSame(rejections, ['storeNotFound']);
  t.equal(cluster.store(1).ended, false);
});

t.test('a silent store becomes disconnected and then down, and the status reports it', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  await cluster.createKeyspace('quiet');
  const stateNow = async (): Promise<StoreState | undefined> =>
    (await cluster.call(AdminService.listStores, {})).stores[0]?.state;
  const seen = [await stateNow()];
  cluster.store(1).disconnect();
  await cluster.until('it is down', async () => {
    const state = await stateNow();
    if (state !== seen.at(-1)) seen.push(state);
    return state === StoreState.DOWN;
  });
  t.strictSame(seen, [StoreState.UP, StoreState.DISCONNECTED, StoreState.DOWN]);
  const status = await cluster.call(AdminService.getClusterStatus, {});
  t.equal(status.shardsUnderReplicated, 4);
  t.ok(status.shardsWithoutLeader > 0, 'the leaders that it had cannot be reached');
  t.ok(
    status.findings.some((f) => f.startsWith('store 1 ')),
    status.findings.join('\n'),
  );
});

t.test('a shard is under-replicated if it has fewer healthy voters than its own target', async (t) => {
  const cluster = await ScriptedCluster.start(4);
  await cluster.createKeyspace('resized');
  const [smaller, larger] = (await cluster.shards('resized')).flatMap(({ route }) => route?.shard ?? []);
  const countUnderReplicated = async () =>
    (await cluster.call(AdminService.getClusterStatus, {})).shardsUnderReplicated;
  const removed = { shardId: must(smaller, 'a shard').shardId, storeId: smaller?.replicas.at(-1)?.storeId ?? 0 };
  t.equal((await cluster.call(AdminService.removeReplica, { ...removed, wait: true })).error, undefined);
  t.equal(await countUnderReplicated(), 0, 'an administrator wanted two voters');

  const { shardId, replicas } = must(larger, 'another shard');
  const storeId = [1, 2, 3, 4].find((id) => replicas.every((replica) => replica.storeId !== id)) ?? 0;
  t.equal((await cluster.call(AdminService.addReplica, { shardId, storeId, wait: true })).error, undefined);
  cluster.store(storeId).disconnect();
  await cluster.until('it is missed', async () => (await countUnderReplicated()) > 0);
  const { stores } = await cluster.call(AdminService.listStores, {});
  t.equal(await countUnderReplicated(), stores[storeId - 1]?.replicaCount, 'the shard with four voters counts too');
});

t.test('a store that was drained and stopped becomes a tombstone, and its directory is rejected', async (t) => {
  const cluster = await ScriptedCluster.start(4);
  await cluster.createKeyspace('left');
  const drained = await cluster.call(AdminService.drainStore, { storeId: 4 });
  t.equal(drained.store?.state, StoreState.DRAINING);
  const storeFour = async () => (await cluster.call(AdminService.listStores, {})).stores[3];
  await cluster.until('it is empty', async () => (await storeFour())?.replicaCount === 0);
  cluster.store(4).disconnect();
  await cluster.until('it is buried', async () => (await storeFour())?.state === StoreState.TOMBSTONE);
  const again = await register(cluster, { address: 'x:1', directoryId: 'store-4' });
  t.equal(reasonOf(again.error), 'failedPrecondition STORE_TOMBSTONE');
  const back = await cluster.call(AdminService.drainStore, { storeId: 4, cancel: true });
  t.equal(reasonOf(back.error), 'failedPrecondition STORE_TOMBSTONE');
});

t.test('a leaders-only request neither replaces nor cancels a drain', async (t) => {
  const cluster = await ScriptedCluster.start(4);
  const drain = async (flags: { cancel?: boolean; leadersOnly?: boolean }): Promise<StoreState | undefined> =>
    (await cluster.call(AdminService.drainStore, { storeId: 4, ...flags })).store?.state;
  t.equal(await drain({ leadersOnly: true }), StoreState.MAINTENANCE);
  t.equal(await drain({ leadersOnly: true, cancel: true }), StoreState.UP);
  t.equal(await drain({}), StoreState.DRAINING);
  t.equal(await drain({ leadersOnly: true }), StoreState.DRAINING);
  t.equal(await drain({ leadersOnly: true, cancel: true }), StoreState.DRAINING);
  t.equal(await drain({ cancel: true }), StoreState.UP);
});

t.test('a running store that stays in maintenance is a health issue', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const problems = async (): Promise<string[]> => {
    const { findings, cures } = await cluster.call(AdminService.getClusterStatus, {});
    return findings.map((text, i) => `${text}; ${cures[i]}`);
  };
  await cluster.until('the cluster is healthy', async () => (await problems()).length === 0);
  await cluster.call(AdminService.drainStore, { storeId: 2, leadersOnly: true });
  t.strictSame(await problems(), [], 'it may be stopped in a moment');
  await cluster.until('it is found', async () => (await problems()).length > 0);
  t.strictSame(await problems(), [
    'store 2 is in maintenance, so it gets no leaders or replicas; skerry store drain 2 --cancel',
  ]);
  await cluster.call(AdminService.drainStore, { storeId: 2, cancel: true });
  t.strictSame(await problems(), []);
});

t.test('a lost store whose replicas were replaced is not a health issue, and can be removed', async (t) => {
  const cluster = await ScriptedCluster.start(4);
  await cluster.createKeyspace('healed');
  const remove = async (): Promise<string> =>
    reasonOf((await cluster.call(AdminService.removeStore, { storeId: 4 })).error);
  t.equal(await remove(), 'failedPrecondition STORE_CONNECTED');
  // Scripted stores hold no elections, so its leaders must be transferred before it is lost.
  await cluster.call(AdminService.drainStore, { storeId: 4, leadersOnly: true });
  const leadersLeft = async () => (await cluster.call(AdminService.listStores, {})).stores[3]?.leaderCount;
  await cluster.until('it leads nothing', async () => (await leadersLeft()) === 0);
  cluster.store(4).disconnect();
  await cluster.until('its session ended', async () => (await remove()) === 'failedPrecondition STORE_NOT_EMPTY');
  const statusNow = () => cluster.call(AdminService.getClusterStatus, {});
  await cluster.until('its replicas are replaced', async () => (await statusNow()).stores[3]?.replicaCount === 0);
  await cluster.until('nothing is found any more', async () => (await statusNow()).findings.length === 0);
  t.equal(await remove(), 'none');
  t.strictSame(
    (await statusNow()).stores.map((s) => s.storeId),
    [1, 2, 3],
  );
  const refused = await register(cluster, { storeId: 4, address: 'x:1', directoryId: 'store-4' });
  t.equal(reasonOf(refused.error), 'failedPrecondition STORE_TOMBSTONE');
  t.match(refused.error?.message, /was removed/);
});

t.test('a store that holds a removed replica is told to destroy it', async (t) => {
  const cluster = await ScriptedCluster.start(4, withoutBalance);
  await cluster.createKeyspace('gone', { shards: 1 });
  const [before] = await cluster.shards('gone');
  const { shardId, replicas, epoch, keyspaceId } = must(before?.route?.shard, 'the shard');
  const victim = must(
    replicas.find((r) => r.storeId !== before?.route?.leaderStoreId),
    'a follower',
  );
  const free = must(
    cluster.stores.find(({ storeId }) => replicas.every((r) => r.storeId !== storeId)),
    'a store without a replica',
  );
  const move = { shardId, fromStoreId: victim.storeId, toStoreId: free.storeId, wait: true };
  await cluster.call(AdminService.moveReplica, move);
  const store = cluster.store(victim.storeId);
  store.connect(cluster.channel(), [{ shardId, replicaId: victim.replicaId, epoch, keyspaceId }]);
  const received = () => store.commands.map((c) => c.command).find((c) => c?.$case === 'destroyReplica');
  await cluster.until('the store gets the command', () => received() !== undefined);
  assertMatch(t, received()?.value, { shardId, replicaId: victim.replicaId });
});

t.test('a new learner that the shard has not reported yet is not destroyed', async (t) => {
  const cluster = await ScriptedCluster.start(4, withoutBalance);
  await cluster.createKeyspace('young', { shards: 2 });
  const [first, second] = (await cluster.shards('young')).map((status) => must(status.route?.shard, 'a shard'));
  const young = must(first, 'the first shard');
  const old = must(second, 'the second shard');
  const free = must(
    cluster.stores.find(({ storeId }) => young.replicas.every((r) => r.storeId !== storeId)),
    'a store without a replica',
  );
  const ids = (shard: typeof young) => shard.replicas.map((r) => r.replicaId);
  const uninitialized = { epoch: { confVer: 0, version: 0 }, keyspaceId: 0 };
  const store = cluster.store(free.storeId);
  store.connect(cluster.channel(), [
    { ...uninitialized, shardId: young.shardId, replicaId: Math.max(...ids(young)) + 1 },
    { ...uninitialized, shardId: old.shardId, replicaId: Math.min(...ids(old)) - 1 },
  ]);
  const destroyed = () =>
    store.commands.flatMap(({ command }) => (command?.$case === 'destroyReplica' ? [command] : []));
  await cluster.until('the store gets a command', () => destroyed().length > 0);
  t.strictSame([...new Set(destroyed().map(({ value }) => value.shardId))], [old.shardId]);
});

t.test('concurrent drains are checked one after the other', async (t) => {
  const cluster = await ScriptedCluster.start(5, withoutBalance);
  await cluster.createKeyspace('wide', { shards: 10 });
  const drains = [1, 2, 3, 4].map((storeId) => cluster.begin(AdminService.drainStore, { storeId }));
  const responses = await cluster.group.clock.resolve(Promise.all(drains));
  const reasons = responses.flatMap(({ error }) => (error === undefined ? [] : reasonOf(error)));
  t.strictSame(reasons, Array(2).fill('failedPrecondition TOO_FEW_STORES'));
  await cluster.until('every accepted drain finishes', async () => {
    const { stores } = await cluster.call(AdminService.listStores, {});
    return stores.every(({ state, replicaCount }) => state === StoreState.UP || replicaCount === 0);
  });
});

t.test('maintenance does not cancel a concurrent drain', async (t) => {
  const cluster = await ScriptedCluster.start(4, withoutBalance);
  const calls = [false, true].map((leadersOnly) => cluster.begin(AdminService.drainStore, { storeId: 4, leadersOnly }));
  await cluster.group.clock.resolve(Promise.all(calls));
  t.equal((await cluster.call(AdminService.listStores, {})).stores[3]?.state, StoreState.DRAINING);
});
