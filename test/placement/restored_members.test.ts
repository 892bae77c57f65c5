import t, { type Test } from 'tap';
import { sessionIdCount } from '../../src/access/session_owner.js';
import { must } from '../../src/base/assert.js';
import type { AdminClient, SkerryClient } from '../../src/client/index.js';
import type { Machine, Storage } from '../../src/testing/machines/machine.js';
import { lowestSessionId } from '../../placement/state/user_sessions.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { furtherTest, variants } from '../support/rounds.js';
import { startWholeCluster } from './support/whole_cluster.js';

/** Long enough for a log to advance, and for its witnesses to save that. */
const witnessedMs = 7_000;

async function start(t: Test, placements: number) {
  const whole = await startWholeCluster(t, { stores: 3, placements }, { shards: 1 });
  const { clock, cluster } = whole;
  const refused = new Set<Machine>();
  for (const machine of cluster.placements) machine.onRefused = () => refused.add(machine);
  const copy = (machines: readonly Machine[]) => new Map(machines.map((machine) => [machine, machine.copyStorage()]));
  /** Stops the machines and replaces their disks. */
  const restore = (snapshots: ReadonlyMap<Machine, Storage>): void => {
    for (const [machine, storage] of snapshots) {
      machine.powerCut();
      machine.restoreStorage(storage);
    }
  };
  const bootAll = async (): Promise<void> => {
    for (const machine of cluster.machines) machine.boot();
    await clock.advance(witnessedMs);
    await clock.until(() => cluster.convergenceProblem() === null, 'the cluster is healthy');
  };
  const writeAndRead = async (client: SkerryClient, value: string): Promise<string> => {
    await clock.resolve(client.set('key', value));
    return String(await clock.resolve(client.get('key')));
  };
  const bootRestoredMember = async ({ hasFlag } = { hasFlag: true }): Promise<void> => {
    const machine = whole.member(0);
    machine.acceptRestore = hasFlag ? 'monday' : undefined;
    machine.boot();
    await clock.resolve(machine.booted());
    // A real member makes this check before it serves.
    void must(machine.member, 'a member').generationCheck.start();
    await clock.advance(witnessedMs);
  };
  return { ...whole, refused, copy, restore, bootAll, bootRestoredMember, writeAndRead };
}

t.test('the stores refuse an old copy of the only member, and accept its latest directory', async (t) => {
  const { clock, cluster, member, connect, refused, copy, restore, bootAll, writeAndRead } = await start(t, 1);
  const old = copy(cluster.placements);
  const client = await connect();
  await clock.advance(witnessedMs);
  member(0).powerCut();
  const latest = copy(cluster.placements);
  // The stores must remember the member through their own restarts.
  for (const store of cluster.stores) store.powerCut();
  restore(old);
  for (const machine of cluster.machines) machine.boot();
  await clock.until(() => refused.size > 0, 'the copy is refused');
  restore(latest);
  await bootAll();
  t.equal(await writeAndRead(client, 'latest'), 'latest');
  t.equal(member(0).state, 'running');
});

t.test('old copies of members that have never led do not form a majority', async (t) => {
  const { clock, cluster, refused, copy, restore } = await start(t, 3);
  const followers = cluster.placements.filter(({ member }) => member?.leading === null);
  const old = copy(followers);
  await clock.advance(witnessedMs);
  for (const machine of cluster.placements) machine.powerCut();
  restore(old);
  for (const machine of followers) machine.boot();
  await clock.until(() => refused.size > 0, 'a copy is refused');
  await clock.advance(witnessedMs);
  t.equal(cluster.placementLeader(), null);
  t.equal(cluster.stores.filter(({ store }) => store?.session.connected === true).length, 0);
});

furtherTest(t, 'a store that an old copy of placement does not know exposes it, and keeps running', async (t) => {
  const { clock, cluster, member, refused, copy, restore } = await start(t, 1);
  const old = copy(cluster.placements);
  for (const store of cluster.stores) store.powerCut();
  const added = cluster.newStore('added:1');
  added.boot();
  await clock.advance(witnessedMs);
  added.kill();
  restore(old);
  member(0).boot();
  await clock.until(() => cluster.placementLeader() !== null, 'the copy leads');
  added.boot();
  await clock.until(() => refused.size > 0, 'the copy is refused');
  await clock.advance(witnessedMs);
  t.strictSame([added.state, added.storeId], ['running', 4]);
});

for (const isStoreRestored of [false, true]) {
  const outcome = isStoreRestored ? 'runs with restored stores' : 'is refused by intact stores';
  t.test(`an old copy of a member that has accept_restore ${outcome}`, async (t) => {
    const { clock, cluster, refused, copy, restore, bootRestoredMember } = await start(t, 1);
    const old = copy(cluster.placements);
    await clock.advance(witnessedMs);
    restore(old);
    for (const store of isStoreRestored ? cluster.stores : []) {
      store.kill();
      store.acceptRestore = 'monday';
      store.boot();
    }
    await clock.advance(3_000);
    await bootRestoredMember();
    t.equal(refused.size, isStoreRestored ? 0 : 1);
  });

  t.test(`a member that has accept_restore and starts before the stores ${outcome}`, async (t) => {
    const { clock, cluster, member, refused, copy, restore } = await start(t, 1);
    const old = copy(cluster.placements);
    await clock.advance(witnessedMs);
    for (const store of cluster.stores) store.powerCut();
    restore(old);
    member(0).acceptRestore = 'monday';
    member(0).boot();
    await clock.resolve(member(0).booted());
    await clock.resolve(must(member(0).member, 'a member').generationCheck.start());
    await clock.until(() => cluster.placementLeader() !== null, 'the copy leads');
    for (const store of cluster.stores) {
      if (isStoreRestored) store.acceptRestore = 'monday';
      store.boot();
    }
    await clock.advance(witnessedMs);
    t.equal(refused.size, isStoreRestored ? 0 : 1);
  });
}

for (const areStoresDown of variants([true, false])) {
  const when = areStoresDown ? 'start after it' : 'are running';
  t.test(`a restored member is refused by stores that accepted an earlier restore and ${when}`, async (t) => {
    const { clock, cluster, member, refused, copy, restore, bootAll, bootRestoredMember } = await start(t, 1);
    const old = copy(cluster.placements);
    for (const store of cluster.stores) {
      store.kill();
      store.acceptRestore = 'sunday';
    }
    await bootAll();
    for (const store of areStoresDown ? cluster.stores : []) store.powerCut();
    restore(old);
    await bootRestoredMember();
    for (const store of cluster.stores) store.boot();
    await clock.advance(witnessedMs);
    t.ok(refused.has(member(0)));
  });
}

const restarts = variants([false, true]).flatMap((hasFlag) =>
  [false, true].map((isStoreRestored) => ({ hasFlag, isStoreRestored })),
);
for (const { hasFlag, isStoreRestored } of restarts) {
  const outcome = isStoreRestored ? 'runs with restored stores' : 'is refused by intact stores';
  const flag = hasFlag ? 'with its flag' : 'without its flag';
  t.test(`a restored member that restarts ${flag} before it has met a store ${outcome}`, async (t) => {
    const { clock, cluster, member, refused, copy, restore, bootRestoredMember } = await start(t, 1);
    const old = copy(cluster.placements);
    await clock.advance(witnessedMs);
    for (const store of cluster.stores) store.powerCut();
    restore(old);
    await bootRestoredMember();
    member(0).kill();
    await bootRestoredMember({ hasFlag });
    for (const store of cluster.stores) {
      if (isStoreRestored) store.acceptRestore = 'monday';
      store.boot();
    }
    await clock.advance(witnessedMs);
    t.equal(refused.size, isStoreRestored ? 0 : 1);
  });
}

furtherTest(t, 'a store that missed a restore gets no session until it accepts it, and stops no member', async (t) => {
  const { clock, cluster, store, refused, copy, restore, bootRestoredMember } = await start(t, 1);
  const countSessions = (): number => cluster.stores.filter((one) => one.store?.session.connected === true).length;
  const accept = (at: number): void => {
    store(at).kill();
    store(at).acceptRestore = 'monday';
    store(at).boot();
  };
  const old = copy(cluster.placements);
  await clock.advance(witnessedMs);
  store(2).kill();
  restore(old);
  for (const at of [0, 1]) accept(at);
  await bootRestoredMember();
  store(2).boot();
  await clock.advance(witnessedMs);
  t.strictSame([countSessions(), refused.size, store(2).state], [2, 0, 'running']);
  accept(2);
  await clock.advance(witnessedMs);
  t.strictSame([countSessions(), refused.size], [3, 0]);
});

t.test('a client that outlives a restore which no server notices shares its session with no other', async (t) => {
  const { cluster, connect, refused, copy, restore, bootAll, writeAndRead } = await start(t, 1);
  for (const machine of cluster.machines) machine.kill();
  const old = copy(cluster.machines);
  await bootAll();
  const survivor = await connect();
  await writeAndRead(survivor, 'lost');
  restore(old);
  await bootAll();
  for (const value of ['one', 'two', 'three']) await writeAndRead(survivor, value);
  t.equal(await writeAndRead(await connect(), 'new client'), 'new client');
  t.equal(refused.size, 0);
});

furtherTest(t, 'after an accepted restore, no kind of id is issued again, and only one start skips ids', async (t) => {
  const { clock, cluster, member, admin, copy, restore, bootAll } = await start(t, 1);
  const issueIds = async (name: string) => {
    const store = cluster.newStore(`${name}:1`);
    store.boot();
    await clock.until(() => store.state === 'running', 'a store joins');
    store.kill();
    const issue = async (client: AdminClient) => {
      await client.removeStore(store.storeId);
      const { keyspaceId } = await client.createKeyspace(name, { shards: 1, replicas: 3 });
      await client.setUser(name, []);
      const { tokenId } = await client.createToken(name);
      const { state } = must(cluster.placementLeader(), 'a leader');
      const shardId = must([...state.shards.in(keyspaceId)][0], 'a shard').shardId;
      const user = must(state.access.rules.users.at(-1), 'a user').number;
      await client.dropKeyspace(name);
      return [store.storeId, keyspaceId, shardId, tokenId, user];
    };
    await clock.advance(witnessedMs);
    return admin(issue);
  };
  const old = copy(cluster.placements);
  const before = await issueIds('before');
  restore(old);
  for (const machine of cluster.machines) {
    machine.kill();
    machine.acceptRestore = 'monday';
  }
  await bootAll();
  const after = await issueIds('after');
  t.strictSame(
    after.map((id, at) => id > must(before[at], 'an id')),
    before.map(() => true),
  );
  member(0).kill();
  await bootAll();
  t.equal((await issueIds('later'))[0], must(after[0], 'a store id') + 1);
});

t.test('session ids rise with the clock, and keep rising if it is wrong', async (t) => {
  const state = new ClusterState();
  state.apply({ kind: 'allocateIds', count: 500 });
  const at = (date: string): number => {
    const atLeast = lowestSessionId(Date.parse(date));
    const outcome = state.apply({ kind: 'allocateSession', sessionKind: 'plain', atLeast });
    return outcome.ok ? outcome.value : -1;
  };
  t.equal(at('1970-01-01'), 501, 'the sessions of earlier cluster versions are not used again');
  const day = 24 * 60 * 60 * 1000;
  t.strictSame(
    [at('2023-01-02'), at('2023-01-02'), at('2023-01-01'), at('2999-01-01')],
    [day, day + 1, day + 2, day + 3],
  );
  t.ok(at('2150-01-01') < sessionIdCount);
});
