import t, { type Test } from 'tap';
import { versionCheckMs } from '../../placement/limits.js';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import { must } from '../../src/base/assert.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import { supportedVersions, versionHoldKey } from '../../src/model/cluster_version.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { appliedKey } from '../../placement/state/rows.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { assertMatch } from '../support/assertions.js';
import { startClustersAtVersion } from '../support/held_version.js';
import { PlacementGroup } from './support/placement_group.js';
import { reasonOf, ScriptedCluster } from './support/scripted_cluster.js';
import { ScriptedStore } from './support/scripted_stores.js';

const latest = { active: supportedVersions.max, required: supportedVersions.max };

const raftTiming = { tickMs: 100, electionTicks: 10, leases: true };

const status = (cluster: ScriptedCluster) => cluster.call(AdminService.getClusterStatus, {});

/** A cluster whose version is held at 1, as after an upgrade of its placement members. */
async function heldCluster(t: Test) {
  startClustersAtVersion(t, 1);
  const group = await PlacementGroup.start(3);
  const meta = await group.meta(group.leader);
  await group.clock.advance(3_000);
  const release = async () => {
    await group.clock.resolve(meta.delete(versionHoldKey));
    await group.clock.advance(3_000);
  };
  return { cluster: new ScriptedCluster(group), group, release };
}

/** A store of version 1, which reports no versions. */
async function addOldStore(cluster: ScriptedCluster) {
  const request = { address: 'old:1', directoryId: 'old', raftTiming };
  const { storeId } = await cluster.call(PlacementService.registerStore, request);
  const store = new ScriptedStore(cluster.world, storeId, 'old:1');
  Object.assign(store, { supportedVersions: undefined, raftTiming });
  store.connect(cluster.channel());
  return store;
}

t.test('a new cluster has the latest version from its bootstrap, even while a member is missing', async (t) => {
  const group = new PlacementGroup(3);
  for (const machine of group.machines.slice(1)) machine.boot();
  t.strictSame(group.memberOf(await group.untilLed()).state.clusterVersion, latest);
});

t.test('a cluster keeps its version across restarts', async (t) => {
  const cluster = await ScriptedCluster.start(2, {}, 3);
  const { group } = cluster;
  await group.clock.advance(3_000);
  t.strictSame(cluster.store(1).clusterVersion, latest);
  for (const machine of group.machines) machine.kill();
  for (const machine of group.machines) machine.boot();
  await group.untilLed();
  t.strictSame((await status(cluster)).clusterVersion, latest);
  const [applied] = await group.clock.resolve(group.leader.engine.getMany([appliedKey]));
  assertMatch(t, JSON.parse(String(applied)), { format: latest.required }, 'a binary of version 1 refuses these rows');
});

t.test('a held version rises only after its release', async (t) => {
  const { cluster, release } = await heldCluster(t);
  assertMatch(t, await status(cluster), { clusterVersion: { active: 1, required: 1 }, versionHeld: true });
  await release();
  assertMatch(t, await status(cluster), { clusterVersion: latest, versionHeld: false });
});

t.test('an old store blocks the version until it is upgraded', async (t) => {
  const { cluster, group, release } = await heldCluster(t);
  const store = await addOldStore(cluster);
  await release();
  const blocked = await status(cluster);
  t.strictSame(blocked.clusterVersion, { active: 1, required: 1 });
  t.strictSame(blocked.versionBlockers, ['store 1 supports only cluster version 1']);
  store.supportedVersions = supportedVersions;
  // Each check raises the version by one.
  await group.clock.advance((latest.active + 1) * versionCheckMs);
  t.strictSame((await status(cluster)).clusterVersion, latest);
});

t.test('a placement member that is down blocks the version', async (t) => {
  const { cluster, group, release } = await heldCluster(t);
  const down = must(group.others[0], 'a follower');
  down.kill();
  await release();
  await group.clock.advance(3_000);
  const blocked = await status(cluster);
  t.strictSame(blocked.clusterVersion, { active: 1, required: 1 });
  t.strictSame(blocked.versionBlockers, [`placement member ${down.memberId} is not reachable`]);
});

t.test('a version becomes active only after every store has recorded it', async (t) => {
  const { cluster, release } = await heldCluster(t);
  const store = await cluster.addStore('slow');
  store.recordsVersion = false;
  await release();
  const waiting = await status(cluster);
  t.strictSame(waiting.clusterVersion, { active: 1, required: 2 });
  t.strictSame(waiting.versionBlockers, ['store 1 has not recorded cluster version 2 yet']);
  Object.assign(store, { clusterVersion: { active: 1, required: 2 }, recordsVersion: true });
  await cluster.until(
    'the version is raised',
    async () => (await status(cluster)).clusterVersion?.active === latest.active,
  );
  t.strictSame((await status(cluster)).clusterVersion, latest);
});

t.test('servers that are too old or too new are rejected with both versions', async (t) => {
  const cluster = await ScriptedCluster.start(0);
  await cluster.group.clock.advance(3_000);
  const cases = [
    [{}, /supports cluster version 0, but the cluster has version 14: upgrade/],
    [{ raftTiming }, /supports cluster version 1, but the cluster has version 14: upgrade/],
    [{ supportedVersions: { min: 15, max: 16 } }, /supports cluster versions 15 to 16, but the cluster has version 14/],
  ] as const;
  for (const [part, message] of cases) {
    const { error } = await cluster.call(PlacementService.registerStore, { address: 'a:1', directoryId: 'a', ...part });
    t.equal(reasonOf(error), 'failedPrecondition VERSION_UNSUPPORTED');
    assertMatch(t, error?.message, message);
  }
  const { transportId } = cluster.group.memberOf(cluster.group.leader).options;
  const { error } = await cluster.call(MembersService.meet, { transportId, memberId: 2, directoryId: 'b' });
  t.match(error?.message, /placement member 2 supports cluster version 1, but the cluster has version 14/);
});

t.test('a store that was rolled back gets no session', async (t) => {
  const cluster = await ScriptedCluster.start(1);
  await cluster.group.clock.advance(3_000);
  const store = cluster.store(1);
  Object.assign(store, { supportedVersions: undefined, raftTiming });
  store.connect(cluster.channel());
  await cluster.group.clock.advance(100);
  t.ok(store.responses.some(({ error }) => reasonOf(error) === 'failedPrecondition VERSION_UNSUPPORTED'));
});

t.test('a registration and a raise that race in the log never admit an old store', async (t) => {
  const old = {
    ...({ kind: 'registerStore', storeId: 0, address: 'a:1', labels: [], version: '', engine: '' } as const),
    directoryId: 'a',
    supportedVersions: { min: 1, max: 1 },
  };
  const raise = { kind: 'requireVersion', version: 2, nextStoreId: 1, membersVersion: 0 } as const;
  const storeFirst = new ClusterState();
  t.ok(storeFirst.apply(old).ok);
  t.strictSame(storeFirst.apply(raise), { ok: true, value: 1 });
  const raiseFirst = new ClusterState();
  t.strictSame(raiseFirst.apply(raise), { ok: true, value: 2 });
  t.notOk(raiseFirst.apply(old).ok);
});

t.test('keyspace limits are rejected until their cluster version is active', async (t) => {
  const { cluster, release } = await heldCluster(t);
  await cluster.addStore('store-1');
  await cluster.call(AdminService.createKeyspace, { name: 'ks', replicaCount: 1 });
  const set = () => cluster.call(AdminService.setKeyspaceLimits, { keyspace: 'ks', storageBytes: 1_000 });
  t.equal(reasonOf((await set()).error), 'failedPrecondition VERSION_TOO_LOW');
  await release();
  assertMatch(t, await set(), { error: undefined, status: { storageBytes: 1_000 } });
});

t.test('a recovery uses only the commands of older stores until the version has risen', async (t) => {
  const { cluster, group } = await heldCluster(t);
  for (const name of ['a', 'b', 'c']) await cluster.addStore(name);
  await cluster.createKeyspace('orders');
  t.equal(reasonOf((await cluster.call(RecoverService.plan, {})).error), 'invalidArgument NO_STORES');
  const deadStoreIds = [2, 3];
  for (const storeId of deadStoreIds) cluster.store(storeId).disconnect();
  cluster.store(1).send({ noLongerLed: [...cluster.world.shards.keys()] });
  await group.clock.advance(30_000);
  const { planId, confirmation } = await cluster.call(RecoverService.plan, { deadStoreIds });
  const applied = await cluster.call(RecoverService.apply, { deadStoreIds, planId, confirmation, wait: true });
  assertMatch(t, applied, { error: undefined, shards: 4, underWay: 0 });
  const kinds = new Set(cluster.store(1).commands.map(({ command }) => command?.$case));
  t.strictSame([kinds.has('forceReplica'), kinds.has('restartReplica')], [true, false]);
});

t.test('a forced drain works below version 13, and outlasts a failover and the raise', async (t) => {
  const { cluster, group, release } = await heldCluster(t);
  for (const [at, value] of ['a', 'a', 'a', 'b'].entries()) await cluster.addStore(`s${at}`, [{ key: 'zone', value }]);
  await group.clock.advance(5_000);
  await cluster.createKeyspace('orders', { shards: 1, policy: { ...plainRules(3), spreadOver: 2 } });
  const storeId = 4;
  const state = (): ClusterState => group.memberOf(group.leader).state;
  const holds = (): boolean => state().shards.idsOn(storeId).size > 0;
  const drain = async (part: object): Promise<string> =>
    reasonOf((await cluster.call(AdminService.drainStore, { storeId, ...part })).error);
  const rejected = 'failedPrecondition TOO_FEW_STORES';
  const cancel = async (): Promise<void> => {
    await drain({ cancel: true });
    await cluster.until('the rule is met again', holds);
    await group.clock.advance(30_000);
    t.equal(await drain({ force: false }), rejected, 'the force has ended with its drain');
  };
  t.equal(await drain({ force: false }), rejected);

  t.equal(await drain({}), 'none', 'a client of 0.5.0 sends neither force nor a request id');
  t.equal(state().stores.find(storeId).isDrainForced, undefined, 'members of earlier releases have the same row');
  t.equal(await drain({ force: false }), 'none', 'a repeated request keeps the force');
  await cluster.until('the store is empty', () => !holds());
  await cancel();

  t.equal(await drain({ force: true }), 'none');
  const { leader } = group;
  t.ok(holds(), 'the drain has not finished');
  leader.kill();
  leader.boot();
  await group.untilLed();
  for (const store of cluster.stores) store.connect(cluster.channel());
  await release();
  await cluster.until('the version rises', () => state().clusterVersion.active === latest.active);
  await cluster.until('the store is empty', () => !holds());
  t.equal(await drain({ force: false }), 'none');
  await cancel();
});
