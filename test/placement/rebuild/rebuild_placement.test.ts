import t from 'tap';
import {
  applyPlacementRecovery,
  type PlacementRecoveryPlan,
  planPlacementRecovery,
} from '../../../placement/rebuild/rebuild_placement.js';
import type { RecoveryErrorReason } from '../../../placement/rebuild/recovery_error.js';
import { generationCheckMs } from '../../../placement/limits.js';
import { must } from '../../../src/base/assert.js';
import { MetaClient } from '../../../src/client/index.js';
import { storeKey } from '../../../src/storage/keys.js';
import { PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import type { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import { checkCover } from '../../sim/shard_oracle.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { startWholeCluster, type WholeCluster } from '../support/whole_cluster.js';
import { furtherTest } from '../../support/rounds.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

/** The options of a recovery without a survivor. */
function fromStores({ runtime, dial, store, member }: WholeCluster, seed = store(0).name) {
  return {
    runtime,
    migration: placementMigration,
    dial,
    seeds: [seed],
    found: null,
    member: { memberId: 1, address: member(0).name },
  };
}

/** Stops the members, recovers `target` with whatever its disk holds, and waits until it leads. */
async function recover(
  world: WholeCluster,
  target: PlacementMachine,
  stopped = world.cluster.placements,
): Promise<PlacementRecoveryPlan> {
  const { cluster, clock } = world;
  for (const machine of cluster.placements) {
    if (stopped.includes(machine)) machine.kill();
    if (machine !== target) Object.assign(machine, { wasRemoved: true, isLost: true });
  }
  await clock.advance(1_000);
  const plans: PlacementRecoveryPlan[] = [];
  target.recovery = {
    run: async (_runtime, found) => {
      const options = { ...fromStores(world), found, member: { memberId: target.memberId, address: target.name } };
      return applyPlacementRecovery(options, (await planPlacementRecovery(options)).planId);
    },
    done: ({ plan }) => void plans.push(plan),
  };
  target.boot();
  await clock.until(() => (target.member?.leading ?? null) !== null, 'the recovered member leads');
  return must(plans[0], 'a plan');
}

function rejection(reason: RecoveryErrorReason) {
  return { name: 'PlacementRecoveryError', reason };
}

function isolate({ cluster }: WholeCluster, name: string): void {
  for (const other of [...cluster.machines.map((machine) => machine.name), 'client', 'admin']) {
    cluster.net.cut(name, other);
    cluster.net.cut(other, name);
  }
}

function meta({ cluster, clock, runtime, dial }: WholeCluster): Promise<MetaClient> {
  return clock.resolve(MetaClient.connect({ placement: cluster.environment.placementSeeds(), runtime, dial }));
}

furtherTest(t, 'stores that contact a new, empty cluster keep serving, and it is rebuilt from them', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 1 });
  const { cluster, clock, admin, member, store } = world;
  await admin((a) => a.createKeyspace('dropped', { wait: true }));
  await admin((a) => a.dropKeyspace('dropped'));
  const ranges = [{ prefix: 'a', voters: 3 }];
  await admin((a) =>
    a.createKeyspace('pair', { policy: { ...PlacementPolicy.fromPartial({ voters: 2 }), ranges }, wait: true }),
  );
  const { shardId, replicas } = must(cluster.shards().at(-1), 'a shard');
  const storeId = must(
    [1, 2, 3].find((id) => !replicas.some((replica) => replica.storeId === id)),
    'a free store',
  );
  await admin((a) => a.addReplica({ shardId, storeId, learner: false, wait: true }));
  const overrides = await admin((a) => a.listReplicaOverrides('pair'));
  await admin((a) => a.setKeyspaceLimits('pair', { storageBytes: 1, requestsPerSecond: 50 }));
  await clock.resolve((await world.connect('pair')).set('k', 'v'));
  const keyspaces = await admin((a) => a.listKeyspaces());
  const policy = await admin((a) => a.getKeyspacePolicy('pair'));
  const client = await world.connect();
  await clock.resolve(client.set('a', '1'));
  member(0).loseDisk();
  member(0).boot();
  store(1).powerCut();
  store(1).boot();
  await clock.advance(10_000);
  t.equal(cluster.running().length, 3);
  await clock.resolve(client.set('z', '2'));
  await assertRejects(
    t,
    admin((a) => a.clusterStatus()),
    { message: /are calling it \(store-.*skerry recover placement/ },
  );

  assertMatch(t, await recover(world, member(0)), { survivor: null, clusterId: store(0).clusterId });
  await clock.until(() => cluster.running().every((one) => one.store.session.connected), 'the stores reconnect');
  t.strictSame(await admin((a) => a.listKeyspaces()), keyspaces);
  t.strictSame(await admin((a) => a.getKeyspacePolicy('pair')), policy);
  t.strictSame(await admin((a) => a.listReplicaOverrides('pair')), overrides);
  t.strictSame([policy.ranges?.length, overrides.length], [1, 1]);
  await clock.advance(3_000);
  assertMatch(t, await admin((a) => a.getKeyspaceLimits('pair')), { storageBytes: 1, requestsPerSecond: 50 });
  await assertRejects(t, clock.resolve((await world.connect('pair')).set('more', 'v')), { code: 'QUOTA_EXCEEDED' });
  checkCover(cluster.shards());
  const later = await world.connect();
  t.strictSame(await clock.resolve(Promise.all([later.get('a'), later.get('z')])), [
    Buffer.from('1'),
    Buffer.from('2'),
  ]);
});

t.test('a survivor that is behind keeps its metadata and learns the rest from the stores', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 3 });
  const { cluster, clock, admin } = world;
  const survivor = must(
    cluster.placements.find(({ member }) => member?.leading === null),
    'a follower',
  );
  const before = await meta(world);
  await clock.resolve(before.set('early', '1'));
  await clock.advance(500);
  survivor.powerCut();
  const lostVersion = await clock.resolve(before.set('late', '2'));
  const late = await admin((a) => a.createKeyspace('late', { wait: true }));
  await admin((a) =>
    a.splitShard({ shardId: cluster.shards()[0]?.shardId ?? 0, splitKey: Buffer.from('c'), wait: true }),
  );
  await cluster.requireAccess();
  await clock.advance(2_000);
  const shards = cluster.shards();

  assertMatch(t, await recover(world, survivor), {
    survivor: { behind: true },
    access: { required: true },
    metadataEntries: 1,
  });
  await clock.until(
    () => cluster.shards().every((shard) => !('isUnconfirmed' in shard)),
    'the leaders confirm the records',
  );
  t.strictSame(cluster.shards(), shards);
  await assertRejects(
    t,
    meta(world).then((client) => clock.resolve(client.get('early'))),
    { code: 'UNAUTHENTICATED' },
  );
  await admin((a) => a.changeAccess({ $case: 'require', value: false }));
  t.ok((await clock.resolve((await meta(world)).set('late', '3'))) > lostVersion, 'no metadata version is reused');
  const next = await admin((a) => a.createKeyspace('next', { wait: true }));
  t.ok(next.keyspaceId > late.keyspaceId);
  await clock.resolve((await world.connect('late')).set('k', 'v'));
});

t.test('a survivor keeps an acknowledged write that it did not know to be committed', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 3 });
  const { cluster, clock } = world;
  const [survivor, other] = cluster.placements.filter(({ member }) => member?.leading === null);
  other?.kill();
  const client = await meta(world);
  await clock.resolve(client.set('last', 'word'));
  for (const machine of cluster.placements) machine.powerCut();
  assertMatch(t, await recover(world, must(survivor, 'a follower')), { survivor: { behind: false } });
  t.equal((await clock.resolve((await meta(world)).get('last')))?.value.toString(), 'word');
});

t.test('an old majority that returns stops as soon as a store reaches it', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 3 });
  const { cluster, clock, member } = world;
  await recover(world, member(2));
  member(2).kill();
  const old = [member(0), member(1)];
  for (const machine of old) machine.boot();
  await clock.until(() => old.every(({ state }) => state === 'running'), 'the old members start');
  let sessions = 0;
  await clock.until(() => {
    sessions += cluster.running().filter(({ store }) => store.session.connected).length;
    return old.some(({ state }) => state === 'down');
  }, 'the old leader stops');
  t.equal(sessions, 0, 'no store follows it');
  member(2).boot();
  await clock.until(() => old.every(({ state }) => state === 'down'), 'the other old member stops');
});

/** Cuts the two old members off from these machines. */
function cutOldMembers({ cluster, member }: WholeCluster, others: readonly { name: string }[]): void {
  for (const { name } of others) {
    for (const old of [member(0), member(1)]) {
      cluster.net.cut(name, old.name);
      cluster.net.cut(old.name, name);
    }
  }
}

/** Starts the two old members, and returns a client of them. */
async function startOldMajority({ clock, runtime, dial, member }: WholeCluster): Promise<MetaClient> {
  const old = [member(0), member(1)];
  for (const machine of old) machine.boot();
  await clock.until(() => old.every((machine) => machine.member !== null), 'the old members start');
  // A server makes this check when it starts. A simulated machine does not.
  await clock.resolve(Promise.all(old.map((one) => must(one.member, 'a member').generationCheck.start())));
  await clock.until(() => old.some((machine) => machine.member?.leading !== null), 'an old member leads');
  return clock.resolve(MetaClient.connect({ placement: old.map(({ name }) => name), runtime, dial }));
}

for (const isWriting of [true, false]) {
  const outcome = isWriting ? 'acknowledges no write' : 'stops without any request';
  furtherTest(t, `an old majority that started without the stores ${outcome} once it can reach them`, async (t) => {
    const world = await startWholeCluster(t, { stores: 3, placements: 3 });
    const { cluster, clock, member } = world;
    await recover(world, member(2));
    await clock.until(() => cluster.running().every(({ store }) => store.session.connected), 'the stores reconnect');
    cutOldMembers(world, [member(2), ...cluster.running().map(({ machine }) => machine)]);
    const client = await startOldMajority(world);
    await clock.advance(3 * generationCheckMs);
    cluster.net.healAll();
    // Without a notice from the new leader, the old members depend on their own checks.
    cutOldMembers(world, [member(2)]);
    if (isWriting) await assertRejects(t, clock.resolve(client.set('key', 'lost')), { name: 'SkerryError' });
    await clock.advance(2 * generationCheckMs);
    t.strictSame([member(0).state, member(1).state], ['down', 'down']);
  });
}

/** Recovers the third member while the other two keep running behind a partition. Returns their leader. */
async function recoverBehindPartition(world: WholeCluster): Promise<PlacementMachine> {
  const { cluster, clock, member } = world;
  cutOldMembers(world, [member(2), ...cluster.running().map(({ machine }) => machine)]);
  member(2).kill();
  await clock.until(() => cluster.running().every(({ store }) => !store.session.connected), 'the sessions end');
  await recover(world, member(2), [member(2)]);
  await clock.advance(15_000);
  return must(
    [member(0), member(1)].find((machine) => machine.member?.leading !== null),
    'an old leader',
  );
}

for (const isWriting of [true, false]) {
  const outcome = isWriting ? 'acknowledges no write' : 'stops without any request';
  t.test(`an old leader that never restarted ${outcome} once it can reach a store`, async (t) => {
    const world = await startWholeCluster(t, { stores: 3, placements: 3 });
    const { cluster, clock, runtime, dial, member } = world;
    const leader = await recoverBehindPartition(world);
    const client = await clock.resolve(MetaClient.connect({ placement: [leader.name], runtime, dial }));
    cluster.net.healAll();
    cutOldMembers(world, [member(2)]);
    if (isWriting) {
      // The write fails, or fails over to the recovered member.
      const [outcome] = await clock.resolve(Promise.allSettled([client.set('key', 'value')]));
      const isKept = must(member(2).member, 'a member').state.metadata.get('key') !== undefined;
      t.equal(outcome.status, isKept ? 'fulfilled' : 'rejected');
    }
    await clock.advance(2 * generationCheckMs);
    t.equal(leader.state, 'down');
  });
}

furtherTest(t, 'old members that reach no store reject a client that knows of the recovery', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 3 });
  const { cluster, clock, runtime, dial, member } = world;
  const leader = await recoverBehindPartition(world);
  const placement = [member(2), member(0), member(1)].map(({ name }) => name);
  const client = await clock.resolve(MetaClient.connect({ placement, runtime, dial }));
  cluster.net.cut('client', member(2).name);
  const rejected = { code: 'PLACEMENT_UNAVAILABLE', message: /has not taken part in the recovery/ };
  await assertRejects(t, clock.resolve(client.get('key')), rejected);
  // A write that went to the unreachable member is not retried, so the next one goes to an old member.
  for (const value of ['a', 'b'])
    await assertRejects(t, clock.resolve(client.set('key', value)), { name: 'SkerryError' });
  t.equal(
    must(leader.member, 'a running member, since a client alone cannot stop it').state.metadata.get('key'),
    undefined,
  );
});

t.test('a restarted member serves without its stores, and stops asking once most have responded', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 1 });
  const { clock, member, store } = world;
  const { generationCheck } = must(member(0).member, 'a member');
  for (const at of [0, 1]) store(at).kill();
  await clock.advance(5_000);
  t.equal(await clock.resolve(generationCheck.start()), true);
  await t.resolves(clock.resolve((await meta(world)).set('key', 'value')));
  t.equal(generationCheck.isInDoubt, true);
  store(1).boot();
  await clock.until(() => !generationCheck.isInDoubt, 'two of three stores respond');
});

furtherTest(t, 'a store and a keyspace that only absent stores know of are not deleted', async (t) => {
  const world = await startWholeCluster(t, { stores: 4, placements: 1 });
  const { cluster, clock, member, store, admin } = world;
  await clock.advance(1_000);
  isolate(world, store(0).name);
  store(3).retire();
  await clock.advance(5_000);
  const { keyspaceId } = await admin((a) => a.createKeyspace('unseen', { replicas: 2, wait: true }));
  const orphaned = await world.connect('unseen');
  await clock.resolve(orphaned.set('order', 'paid'));
  orphaned.close();
  const newStoreId = store(3).storeId;
  const replicas = (): number =>
    cluster
      .running()
      .flatMap((one) => [...one.store.replicas.machines()])
      .filter(({ shard }) => shard.keyspaceId === keyspaceId).length;
  member(0).loseDisk();
  cluster.net.healAll();
  for (const at of [1, 2, 3]) isolate(world, store(at).name);

  const plan = await recover(world, member(0));
  t.strictSame(
    plan.keyspaces.map(({ name }) => name),
    ['sim'],
  );
  t.match(plan.warnings.join('\n'), /these stores do not respond/);
  cluster.net.healAll();
  await clock.advance(40_000);
  t.equal(replicas(), 2);
  t.equal(store(3).storeId, newStoreId);
  t.ok(store(3).store?.session.connected, 'the unknown store has registered under its id');
  const orphanWarnings = async (): Promise<string[]> =>
    (await admin((a) => a.clusterStatus())).warnings
      .map(({ problem }) => problem)
      .filter((text) => /orphan/.test(text));
  assertMatch(t, await orphanWarnings(), [new RegExp(`on store \\d+, \\d+ belong to keyspace ${keyspaceId},`)]);

  const adopted = [{ name: 'sim' }, { name: `recovered-${keyspaceId}` }];
  assertMatch(t, (await recover(world, member(0))).keyspaces, adopted);
  await clock.advance(5_000);
  t.strictSame(await orphanWarnings(), []);
  const adoptedClient = await world.connect(`recovered-${keyspaceId}`);
  t.equal((await clock.resolve(adoptedClient.get('order')))?.toString(), 'paid', 'its entries are readable');
  await t.resolves(clock.resolve(adoptedClient.set('order', 'shipped')));

  member(0).loseDisk();
  assertMatch(t, (await recover(world, member(0))).keyspaces, [{ name: 'sim' }, { name: `recovered-${keyspaceId}` }]);
});

t.test('the shards of a keyspace that was being created are completed', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 1 });
  const { cluster, clock, member, store, admin } = world;
  await clock.advance(1_000);
  store(2).pause();
  await admin((a) => a.createKeyspace('half', { shards: 6, replicas: 1, wait: false }));
  await clock.advance(200);
  member(0).loseDisk();
  store(2).powerCut();
  store(2).boot();
  await recover(world, member(0));
  await clock.until(() => cluster.placementLeader()?.state.keyspaces.named('half')?.phase === 'ready', 'it is ready');
  checkCover(cluster.shards());
  const client = await world.connect('half');
  await t.resolves(clock.resolve(Promise.all(Array.from({ length: 50 }, (_, i) => client.set(`key-${i}`, 'v')))));
});

t.test('a recovery is rejected while it is unnecessary or unsafe', async (t) => {
  const world = await startWholeCluster(t, { stores: 3, placements: 1 });
  const { cluster, clock, member, store } = world;
  const options = fromStores(world);
  const plan = (change: object = {}) => clock.resolve(planPlacementRecovery({ ...options, ...change }));
  await assertRejects(t, plan(), rejection('PLACEMENT_ALIVE'));
  member(0).loseDisk();
  await clock.advance(1_000);
  await assertRejects(t, plan({ seeds: [] }), { reason: 'INVALID_TARGET', message: /--stores/ });
  await assertRejects(t, plan({ seeds: [member(0).name] }), rejection('STORE_UNAVAILABLE'));
  const { planId } = await plan();
  store(2).kill();
  await assertRejects(t, clock.resolve(applyPlacementRecovery(options, planId)), rejection('PLAN_CHANGED'));
  t.equal(store(0).store?.addresses.memberList?.generation, undefined, 'no store was fenced');

  const current = (await plan()).planId;
  const both = await clock.resolve(Promise.allSettled([0, 1].map(() => applyPlacementRecovery(options, current))));
  t.ok(
    both.some(({ status }) => status === 'rejected'),
    'two concurrent recoveries cannot both succeed',
  );
  await t.resolves(clock.resolve(applyPlacementRecovery(options, current)), 'an interrupted recovery can be repeated');

  for (const { machine } of cluster.running()) {
    const batch = machine.engine.newBatch();
    batch.deleteRange(storeKey('catalog/pk'), storeKey('catalog/pl'));
    await clock.resolve(machine.engine.write(batch));
  }
  await assertRejects(t, plan(), rejection('NO_CATALOG'), 'a catalog that has lost rows is not used');
});
