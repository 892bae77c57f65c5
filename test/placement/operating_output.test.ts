import t from 'tap';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import { must } from '../../src/base/assert.js';
import { AdminService, CopyState } from '../../src/gen/skerry/v1/admin.js';
import { PlacementService, ShardReport } from '../../src/gen/skerry/v1/placement.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { assertMatch } from '../support/assertions.js';
import { ScriptedCluster, withoutBalance } from './support/scripted_cluster.js';

/** Starts four stores with one shard. */
async function start() {
  const cluster = await ScriptedCluster.start(4, withoutBalance);
  await cluster.createKeyspace('orders', { shards: 1 });
  const route = must((await cluster.shards('orders'))[0]?.route, 'a route');
  const shard = must(route.shard, 'a shard');
  const holders = shard.replicas.map(({ storeId }) => storeId);
  const follower = must(
    holders.find((id) => id !== route.leaderStoreId),
    'a follower',
  );
  const free = must(
    [1, 2, 3, 4].find((id) => !holders.includes(id)),
    'a free store',
  );
  const progress = shard.replicas.map(({ replicaId }) => ({ replicaId, matchIndex: 1 }));
  const report = async (part: Partial<ShardReport>): Promise<void> => {
    cluster.store(route.leaderStoreId).send({ shards: [ShardReport.create({ ...route, progress, ...part })] });
    await cluster.group.clock.advance(100);
  };
  const status = () => cluster.call(AdminService.getClusterStatus, {});
  return { cluster, shardId: shard.shardId, follower, free, report, status };
}

async function restartPlacement(cluster: ScriptedCluster, without = 0): Promise<void> {
  await cluster.group.clock.advance(2_000);
  const { leader } = cluster.group;
  leader.kill();
  leader.boot();
  await cluster.group.untilLed();
  for (const store of cluster.stores) if (store.storeId !== without) store.connect(cluster.channel());
  await cluster.group.clock.advance(2_000);
}

t.test('a shard does not show the rates of its former leader', async (t) => {
  const { cluster, shardId, follower, report } = await start();
  await report({ writesPerS: 150 });
  t.equal((await cluster.shards('orders'))[0]?.writesPerS, 150);
  await cluster.call(AdminService.transferLeader, { shardId, storeId: follower, wait: true });
  t.equal((await cluster.shards('orders'))[0]?.writesPerS, 0);
});

t.test('the progress of a copy from a store of an older release is marked as an estimate', async (t) => {
  const { cluster, shardId, free, report } = await start();
  await report({ approximateBytes: 5_000, sizeKnown: true });
  for (const store of cluster.stores) store.ignored.add('changeReplicas');
  const { operator } = await cluster.call(AdminService.addReplica, { shardId, storeId: free });
  assertMatch(t, operator?.progress, { copiedBytes: 0, totalBytes: 5_000, estimated: true });
  for (const store of cluster.stores) store.ignored.clear();
  const read = async () => (await cluster.call(AdminService.listOperators, { history: true })).operators[0]?.progress;
  await cluster.until('it is copied', async () => (await read())?.state === CopyState.DONE);
  assertMatch(t, await read(), { copiedBytes: (await cluster.shards('orders'))[0]?.approximateBytes, estimated: true });
});

t.test('a lost replica is replaced while the moves of a policy are paused', async (t) => {
  const { cluster, shardId, follower } = await start();
  await cluster.addStore('store-5');
  await cluster.call(AdminService.setSettings, { values: { 'pause.policy_moves': '1h', store_down_ms: '30s' } });
  await cluster.call(AdminService.setKeyspacePolicy, { keyspace: 'orders', policy: plainRules(5) });
  const { decisions } = await cluster.call(AdminService.whyShard, { shardId });
  t.ok(decisions.some(({ heldBy }) => heldBy === 'paused'));
  cluster.store(follower).disconnect();
  await cluster.group.clock.advance(60_000);
  const { operators } = await cluster.call(AdminService.listOperators, { history: true });
  t.strictSame(
    operators.map(({ kind }) => kind),
    ['replace-down-replica'],
  );
});

t.test('the removal of a store advises only the steps that are left', async (t) => {
  const { cluster, follower: storeId } = await start();
  const advise = async () => (await cluster.call(AdminService.removeStore, { storeId })).error?.message;
  t.match(await advise(), /drain it/);
  for (const store of cluster.stores) store.ignored.add('changeReplicas');
  await cluster.call(AdminService.drainStore, { storeId });
  t.match(await advise(), /is being drained, and has 1 replica left: wait/);
  for (const store of cluster.stores) store.ignored.clear();
  await cluster.until(
    'it is empty',
    async () => (await cluster.call(AdminService.getDrain, { storeId })).replicas === 0,
  );
  t.match(await advise(), /is drained, but still connected: stop it/);
});

t.test('a shard stays under-replicated after its dead voter is removed, until it has a new one', async (t) => {
  const { cluster, shardId, follower, free, status } = await start();
  cluster.store(follower).disconnect();
  await cluster.until('it is missed', async () => (await status()).shardsUnderReplicated === 1);
  t.equal(
    (await cluster.call(AdminService.removeReplica, { shardId, storeId: follower, wait: true })).error,
    undefined,
  );
  t.equal((await status()).shardsUnderReplicated, 1);
  await restartPlacement(cluster, follower);
  t.equal((await status()).shardsUnderReplicated, 1);
  await cluster.call(AdminService.addReplica, { shardId, storeId: free, wait: true });
  t.equal((await status()).shardsUnderReplicated, 0);
  await cluster.call(AdminService.removeReplica, { shardId, storeId: free, wait: true });
  t.equal((await status()).shardsUnderReplicated, 0, 'the removal of a live voter is deliberate');
});

t.test('a store that restarts with other labels causes an event and a warning', async (t) => {
  const cluster = await ScriptedCluster.start(0);
  const store = await cluster.addStore('a', [{ key: 'region', value: 'eu' }]);
  const restartWith = async (given: Record<string, string>): Promise<void> => {
    store.disconnect();
    await cluster.group.clock.advance(100);
    const labels = Object.entries(given).map(([key, value]) => ({ key, value }));
    const request = { storeId: 1, address: 'a:1', engine: 'script', directoryId: 'a', supportedVersions, labels };
    t.equal((await cluster.call(PlacementService.registerStore, request)).error, undefined);
    store.connect(cluster.channel());
  };
  const aboutLabels = (texts: string[]) => texts.filter((text) => text.includes('labels'));
  const warnings = async () =>
    aboutLabels((await cluster.call(AdminService.getClusterStatus, {})).warnings.map(({ problem }) => problem));
  await restartWith({ region: 'eu', machine: 'other' });
  await restartWith({ regoin: 'eu' });
  const { events } = await cluster.call(AdminService.listEvents, { kind: 'store' });
  t.strictSame(aboutLabels(events.map(({ text }) => text)), [
    'store 1 has changed its labels: removed region=eu, added regoin=eu',
  ]);
  await restartPlacement(cluster);
  assertMatch(t, await warnings(), [/^store 1 has changed its labels: removed region=eu/]);
  await restartWith({ region: 'eu' });
  t.strictSame(await warnings(), [], 'the change was undone');
  await restartWith({ region: 'us' });
  t.equal((await warnings()).length, 1);
  cluster.group.leader.setClockError(3_600_000);
  t.strictSame(await warnings(), [], 'the warning expires');
});

t.test('a paused move is no health issue, and does not hold back a split', async (t) => {
  const { cluster, report, status } = await start();
  await cluster.call(AdminService.setSettings, { values: { 'pause.policy_moves': 'true' } });
  const policy = { ...plainRules(3), learners: [{ count: 1, on: [] }] };
  await cluster.call(AdminService.setKeyspacePolicy, { keyspace: 'orders', policy });
  await cluster.group.clock.advance(2_000);
  const { findings, warnings } = await status();
  t.strictSame(findings, []);
  t.equal(warnings[0]?.problem, 'placement has paused policy moves');
  await report({ approximateBytes: 2 ** 30, sizeKnown: true });
  await cluster.group.clock.advance(2_000);
  const { operators } = await cluster.call(AdminService.listOperators, { history: true });
  t.match(operators[0]?.kind, /^split/);
});
