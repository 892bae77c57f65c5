import t, { type Test } from 'tap';
import { versionCheckMs } from '../../placement/limits.js';
import { must } from '../../src/base/assert.js';
import { supportedVersions, versionHoldKey } from '../../src/model/cluster_version.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { ListRoutesRequest, PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { prepareUpgrade } from '../../src/migration/upgrade/prepare_upgrade.js';
import { appliedKey } from '../../placement/state/rows.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { assertMatch } from '../support/assertions.js';
import { startClustersAtVersion } from '../support/held_version.js';
import { PlacementGroup } from './support/placement_group.js';
import { reasonOf, ScriptedCluster } from './support/scripted_cluster.js';
import { ScriptedStore } from './support/scripted_stores.js';

const latest = { active: supportedVersions.max, required: supportedVersions.max };

const previous = { active: 13, required: 13 };
const previousRelease = { min: 1, max: 13 };

const status = (cluster: ScriptedCluster) => cluster.call(AdminService.getClusterStatus, {});

/** A cluster whose version is held at 13, as after an upgrade of its placement members. */
async function heldCluster(t: Test) {
  startClustersAtVersion(t, 13);
  const group = await PlacementGroup.start(3);
  const meta = await group.meta(group.leader);
  await group.clock.advance(3_000);
  const release = async () => {
    await group.clock.resolve(meta.delete(versionHoldKey));
    await group.clock.advance(3_000);
  };
  return { cluster: new ScriptedCluster(group), group, release };
}

async function addOldStore(cluster: ScriptedCluster) {
  const request = { address: 'old:1', directoryId: 'old', supportedVersions: previousRelease };
  const { storeId } = await cluster.call(PlacementService.registerStore, request);
  const store = new ScriptedStore(cluster.world, storeId, 'old:1');
  store.supportedVersions = previousRelease;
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
  assertMatch(t, await status(cluster), { clusterVersion: previous, versionHeld: true });
  await release();
  assertMatch(t, await status(cluster), { clusterVersion: latest, versionHeld: false });
});

t.test('an old store blocks the version until it is upgraded', async (t) => {
  const { cluster, group, release } = await heldCluster(t);
  const store = await addOldStore(cluster);
  await release();
  const blocked = await status(cluster);
  t.strictSame(blocked.clusterVersion, previous);
  t.strictSame(blocked.versionBlockers, [`store ${store.storeId} supports only cluster versions 1 to 13`]);
  store.supportedVersions = supportedVersions;
  await group.clock.advance(8 * versionCheckMs);
  t.strictSame((await status(cluster)).clusterVersion, latest);
});

t.test('a placement member that is down blocks the version', async (t) => {
  const { cluster, group, release } = await heldCluster(t);
  const down = must(group.others[0], 'a follower');
  down.kill();
  await release();
  await group.clock.advance(3_000);
  const blocked = await status(cluster);
  t.strictSame(blocked.clusterVersion, previous);
  t.strictSame(blocked.versionBlockers, [`placement member ${down.memberId} is not reachable`]);
});

t.test('a version becomes active only after every store has recorded it', async (t) => {
  const { cluster, release } = await heldCluster(t);
  const store = await cluster.addStore('slow');
  store.recordsVersion = false;
  await release();
  const waiting = await status(cluster);
  t.strictSame(waiting.clusterVersion, { active: 13, required: 14 });
  t.strictSame(waiting.versionBlockers, [`store ${store.storeId} has not recorded cluster version 14 yet`]);
  Object.assign(store, { clusterVersion: { active: 13, required: 14 }, recordsVersion: true });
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
    [{}, /supports cluster version 1, but the cluster has version 14: upgrade/],
    [
      { supportedVersions: previousRelease },
      /supports cluster versions 1 to 13, but the cluster has version 14: upgrade/,
    ],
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
  store.supportedVersions = previousRelease;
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

/** Restarts a cluster that is held at version 12. Only one member runs afterwards. */
async function outdatedCluster(t: Test, { isMarked }: { readonly isMarked: boolean }) {
  const { cluster, group } = await heldCluster(t);
  const outdated = { active: 12, required: 12 };
  for (const { state } of group.machines.map((machine) => group.memberOf(machine)))
    state.restoreMeta({ ...state.metaRecord, clusterVersion: outdated });
  // This stores the changed record on all members.
  const { proposer, clusterId } = group.memberOf(group.leader);
  await group.clock.resolve(proposer.propose({ kind: 'allocateIds', count: 1 }));
  await group.clock.advance(1_000);
  for (const machine of group.machines) {
    if (isMarked) await group.memberOf(machine).options.directories.markRequired(latest.required);
    await group.clock.resolve(machine.engine.sync());
  }
  // They stop together, or the remaining members would elect a leader.
  for (const machine of group.machines) machine.kill();
  const first = must(group.machines[0], 'a member');
  first.boot();
  await group.clock.advance(1_000);
  t.strictSame(group.memberOf(first).state.clusterVersion, outdated);
  return { cluster, group, first, clusterId };
}

t.test('an outdated cluster serves nothing until a majority has upgraded it, in spite of a hold', async (t) => {
  const { cluster, group, first, clusterId } = await outdatedCluster(t, { isMarked: true });
  const { state } = group.memberOf(first);
  const keyspace = { name: 'known', partitioning: Partitioning.RANGE, replicaCount: 1, initialShards: 0 };
  state.keyspaces.put({ ...keyspace, keyspaceId: 1, phase: 'ready' });
  const request = ListRoutesRequest.create({ clusterId, keyspaceId: 1 });
  const call = cluster.channel(first).unary(PlacementService.listRoutes, request, { timeoutMs: 10_000 });
  t.equal(reasonOf((await group.clock.resolve(call)).error), 'placementUnavailable');
  must(group.machines[1], 'a second member').boot();
  await group.untilLed();
  assertMatch(t, await status(cluster), { clusterVersion: latest, versionHeld: true });
});

t.test('a leader that has not marked its directory stops instead of upgrading', async (t) => {
  const { group } = await outdatedCluster(t, { isMarked: false });
  const errors: Error[] = [];
  group.onUnexpected = (error) => void errors.push(error);
  must(group.machines[1], 'a second member').boot();
  await group.clock.until(() => errors.length > 0, 'a member stops');
  t.match(errors[0]?.message, /below 13, and older members may run: stop all servers/);
});

t.test('a member that is only behind its group marks its directory once the group requires 14', async (t) => {
  const { group, release } = await heldCluster(t);
  const member = group.memberOf(must(group.others[0], 'a follower'));
  const findMark = async (): Promise<number> => {
    member.state.restoreMeta({ ...member.state.metaRecord, clusterVersion: { active: 12, required: 12 } });
    await group.clock.resolve(prepareUpgrade(member, group.clientOptions().dial));
    return member.options.directories.requiredVersion;
  };
  t.equal(await findMark(), 0, 'it can still be rolled back');
  member.state.restoreMeta({ ...member.state.metaRecord, clusterVersion: previous });
  await release();
  t.equal(await findMark(), latest.required);
});
