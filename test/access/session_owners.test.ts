import { crc32 } from 'node:zlib';
import t from 'tap';
import type { PlacementMember } from '../../placement/group/placement_member.js';
import { accessBytesMax } from '../../placement/limits.js';
import type { KnownCaller } from '../../placement/calls/call_guard.js';
import { allocateSession } from '../../placement/services/session_ids.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import type { PlacementCommand } from '../../placement/state/commands.js';
import { Authenticator, unrestricted } from '../../src/access/authenticator.js';
import { findSessionOwner, isHashedSession, mayUseSession } from '../../src/access/session_owner.js';
import { must } from '../../src/base/assert.js';
import { AccessRules } from '../../src/gen/skerry/v1/access.js';
import { assertRejects } from '../support/assertions.js';
import { createRandom } from '../support/random.js';
import { classifyOldSession, toHashedSession, toReservedSession } from '../../src/migration/access/name_sessions.js';
import { hashedOwnersMax } from '../../src/migration/placement/session_owners.js';
import { placementMigration } from '../../src/migration/placement/index.js';

const wallMs = Date.parse('2026-01-01');
const userTags = 1_022;

/** The state of placement, and the verdicts of a store that has its rules. */
class Cluster {
  readonly state = new ClusterState(placementMigration);
  readonly #store = new Authenticator({ classifyOldSession });

  constructor(version: number) {
    this.upgrade(version);
  }

  apply(command: PlacementCommand): number {
    const outcome = this.state.apply(command);
    if (!outcome.ok) throw new Error(outcome.error.message);
    return outcome.value;
  }

  upgrade(version: number): void {
    const { nextStoreId, membersVersion } = this.state.metaRecord;
    this.apply({ kind: 'requireVersion', version, nextStoreId, membersVersion });
    this.apply({ kind: 'activateVersion', version, nextStoreId });
  }

  /** With a number, the lower ones count as those of deleted users. */
  addUser(name: string, number?: number): void {
    const { access } = this.state;
    if (number !== undefined) access.restore({ ...access.rules, lastUserNumber: number - 1 });
    const change = { change: { $case: 'putUser' as const, value: { name, roles: [], number: 0 } } };
    this.apply({ kind: 'changeAccess', change, author: { user: '', tokenId: 0, isServer: true }, wallMs });
  }

  deleteUser(name: string): void {
    const change = { change: { $case: 'deleteUser' as const, value: name } };
    this.apply({ kind: 'changeAccess', change, author: { user: '', tokenId: 0, isServer: true }, wallMs });
  }

  connect(user: string): Promise<number> {
    const { state } = this;
    const proposer = { propose: async (command: PlacementCommand) => this.apply(command) };
    const member = { state, proposer, options: { runtime: { wallMs: () => wallMs } } };
    const userNumber = state.access.rules.users.find(({ name }) => name === user)?.number ?? 0;
    const caller = { userNumber, author: { user }, admission: unrestricted } as KnownCaller;
    return allocateSession(member as unknown as PlacementMember, caller);
  }

  listAllowed(sessionId: number, rules = this.state.access.rules): string[] {
    this.#store.setRules(AccessRules.decode(AccessRules.encode({ ...rules, required: true }).finish()));
    return rules.users.flatMap(({ name }) => {
      const { permissions } = this.#store.authenticate({ identity: { kind: 'user', name }, tokenHash: null }, wallMs);
      return mayUseSession(sessionId, must(permissions, 'permissions')) ? name : [];
    });
  }
}

t.test('every session has one user, however many users share its tag', async (t) => {
  const cluster = new Cluster(12);
  const sessions: { id: number; name: string }[] = [];
  for (const lap of [0, 1, 2, 3, 4, 8, 9, 64, 1_023]) {
    cluster.addUser(`user${lap}`, 5 + lap * userTags);
    const { rules } = cluster.state.access;
    for (const { name } of rules.users) sessions.push({ id: await cluster.connect(name), name });
    t.strictSame(
      sessions.map(({ id }) => cluster.listAllowed(id, rules)),
      sessions.map(({ name }) => [name]),
      'a store that knows the user needs no later rules',
    );
  }
  const ids = sessions.map(({ id }) => id);
  t.strictSame(
    ids,
    [...new Set(ids)].sort((a, b) => a - b),
    'eviction relies on increasing ids',
  );
});

t.test('sessions outlive the upgrade, and later users cannot share them', async (t) => {
  const cluster = new Cluster(11);
  const early = await cluster.connect('early');
  cluster.addUser('ada', 1);
  cluster.addUser('bob', 1 + userTags);
  const old = await cluster.connect('bob');
  t.equal(cluster.state.access.rules.sessions, undefined, 'older members compute the same rules');
  cluster.upgrade(12);
  const staleRules = cluster.state.access.rules;
  const fresh = await cluster.connect('bob');
  t.ok(cluster.listAllowed(fresh, staleRules).includes('bob'), 'a store that lags accepts the new session');
  cluster.addUser('eve', 1 + 2 * userTags);
  cluster.addUser('early');
  t.strictSame(
    [early, old, fresh].map((id) => cluster.listAllowed(id)),
    [['early'], ['ada', 'bob'], ['bob']],
  );
});

t.test('a restore that loses an era keeps the sessions of the remaining users', async (t) => {
  const cluster = new Cluster(12);
  cluster.addUser('ada', 1);
  cluster.addUser('bob', 1 + userTags);
  const saved = cluster.state.access.rules;
  cluster.addUser('lost', 1 + 2 * userTags);
  const id = await cluster.connect('bob');
  cluster.state.access.restore(saved);
  cluster.apply({ kind: 'skipIds', restoredAtMs: wallMs });
  cluster.addUser('eve', 1 + 5 * userTags);
  t.strictSame(cluster.listAllowed(id), ['bob']);
});

t.test('a limited number of names is expected, and the others can still connect', async (t) => {
  const cluster = new Cluster(12);
  const ids: number[] = [];
  for (let n = 0; n < 1_030; n++) ids.push(await cluster.connect(`app${n}`));
  const { rules } = cluster.state.access;
  await cluster.connect('app0');
  t.equal(cluster.state.access.rules, rules, 'a second session changes no rule');
  t.equal(rules.sessions?.expectedUsers.length, 1_024);
  const chosen = [0, userTags, 1_029];
  for (const n of chosen) cluster.addUser(`app${n}`);
  for (const n of chosen) t.strictSame(cluster.listAllowed(must(ids[n], 'an id')), [`app${n}`]);
  t.equal(cluster.state.access.rules.sessions?.expectedUsers.length, 1_022);
});

function findLookalike(name: string): string {
  for (let n = 0; ; n++) if (crc32(`other${n}`) % 1_024 === crc32(name) % 1_024) return `other${n}`;
}

t.test('beyond that limit, no two users ever write in one session', async (t) => {
  const cluster = new Cluster(11);
  const released = await cluster.connect('second');
  cluster.upgrade(12);
  cluster.addUser(findLookalike('second'));
  for (let n = 0; n < 1_024; n++) await cluster.connect(`app${n}`);
  const [first, second] = [await cluster.connect('first'), await cluster.connect('second')];
  for (const name of ['first', findLookalike('first')]) cluster.addUser(name);
  t.strictSame(cluster.listAllowed(first), ['first']);
  cluster.deleteUser(findLookalike('second'));
  cluster.addUser('second');
  t.strictSame(cluster.listAllowed(second), [], 'the deleted user may have used up its sequence numbers');
  t.strictSame(cluster.listAllowed(await cluster.connect('second')), ['second']);
  t.strictSame(cluster.listAllowed(released), ['second']);
});

t.test(
  'from version 13, names with the same short hash keep their sessions, and connections add no rule',
  async (t) => {
    const cluster = new Cluster(13);
    for (let n = 0; n < 1_024; n++) await cluster.connect(`app${n}`);
    const names = ['first', findLookalike('first'), 'second'];
    cluster.addUser(findLookalike('second'));
    const ids: number[] = [];
    for (const name of names) ids.push(await cluster.connect(name));
    const { rules } = cluster.state.access;
    await cluster.connect('third');
    t.equal(cluster.state.access.rules, rules);
    for (const name of names) cluster.addUser(name);
    cluster.addUser('same-tag', (must(ids[0], 'an id') % 1_024) - 1 + 2 * userTags);
    t.strictSame(
      ids.map((id) => cluster.listAllowed(id)),
      names.map((name) => [name]),
    );
  },
);

/** Returns names whose hashed sessions cannot be told apart, in groups of three. */
function findCollidingNames(groups: number): string[][] {
  const byHash = new Map<number, string[]>();
  const found: string[][] = [];
  for (let n = 0; found.length < groups; n++) {
    const name = `pod-${n.toString(36)}`;
    const names = byHash.getOrInsert(toHashedSession(toReservedSession(0, name), name), []);
    if (names.push(name) === 3) found.push(names);
  }
  return found;
}

t.test('in any order of connections, new users and deletions, a hashed session has at most one user', async (t) => {
  const random = createRandom();
  const groups = findCollidingNames(30);
  const cluster = new Cluster(13);
  // These users have never needed a hashed session, so they keep nobody from one.
  const early = groups.slice(0, 10).flatMap((group) => group.slice(0, 1));
  for (const name of early) cluster.addUser(name);
  for (let n = 0; n < 1_024; n++) await cluster.connect(`app${n}`);
  const sessions: { id: number; name: string; userNumbers: Set<number> }[] = [];
  const findNumber = (name: string) => cluster.state.access.rules.users.find((user) => user.name === name)?.number;
  for (const group of groups) {
    const opened = sessions.length;
    let firstUser: { name: string; number: number | undefined } | undefined;
    for (const name of group.filter((one) => !early.includes(one)))
      sessions.push({ id: await cluster.connect(name), name, userNumbers: new Set() });
    for (let step = 0; step < 8; step++) {
      const name = must(group[random.int(0, 2)], 'a name');
      const isNew = findNumber(name) === undefined;
      const action = random.int(0, 3);
      if (action === 0) sessions.push({ id: await cluster.connect(name), name, userNumbers: new Set() });
      else if (action === 1) cluster.deleteUser(name);
      else cluster.addUser(name);
      if (action > 1 && isNew) firstUser ??= { name, number: findNumber(name) };
      for (const { id, userNumbers } of sessions.slice(opened))
        for (const user of cluster.listAllowed(id)) userNumbers.add(must(findNumber(user), 'a user'));
    }
    const hashed = sessions.slice(opened).filter(({ id }) => isHashedSession(id));
    const own = hashed.find(({ name }) => name === firstUser?.name);
    if (own !== undefined && !early.includes(own.name))
      t.strictSame([...own.userNumbers], [firstUser?.number], 'the first new user keeps its session');
  }
  t.strictSame(
    sessions.filter(({ userNumbers }) => userNumbers.size > 1),
    [],
  );
});

t.test('a limited number of users own a hash, and the clients of later ones work after a reconnect', async (t) => {
  const cluster = new Cluster(13);
  for (let n = 0; n < 1_024; n++) await cluster.connect(`app${n}`);
  const [last, beyond] = [await cluster.connect('last'), await cluster.connect('beyond')];
  const { rules } = cluster.state.access;
  // These deleted users have hashes that no name has.
  const taken = Array.from({ length: hashedOwnersMax - 1 }, (_, at) => 2 ** 20 + at);
  const sessions = { ...must(rules.sessions, 'sessions'), hashedOwners: { hashes: taken, userNumbers: taken } };
  cluster.state.access.restore({ ...rules, sessions });
  for (const name of ['last', 'beyond']) cluster.addUser(name);
  t.strictSame(
    [last, beyond, await cluster.connect('beyond')].map((id) => cluster.listAllowed(id)),
    [['last'], [], ['beyond']],
  );
  t.ok(AccessRules.encode(cluster.state.access.rules).finish().length < accessBytesMax / 4);
});

t.test('a user cannot write in the future sessions of other names, or pose as many owners', async (t) => {
  const cluster = new Cluster(13);
  cluster.addUser('user');
  const own = await cluster.connect('user');
  const firstReserved = 2 ** 52;
  const invented = Array.from({ length: 1_024 }, (_, hash) => firstReserved + hash * 1_024 + (own % 1_024));
  const eras = cluster.state.access.rules.sessions?.eras ?? [];
  const usable = [own, ...invented].filter((id) => cluster.listAllowed(id).length > 0);
  t.equal(new Set(usable.map((id) => findSessionOwner(id, eras))).size, 1);
});

t.test('from version 14, a user can use only its own sessions, and no hash owns one', async (t) => {
  const cluster = new Cluster(11);
  const [unowned, reserved] = [await cluster.connect(''), await cluster.connect('early')];
  cluster.upgrade(13);
  const expected = await cluster.connect('app0');
  for (let n = 1; n < 1_024; n++) await cluster.connect(`app${n}`);
  const hashed = await cluster.connect('late');
  for (const name of ['app0', 'early', 'late']) cluster.addUser(name);
  const listAll = (): string[] => [unowned, reserved, hashed, expected].map((id) => cluster.listAllowed(id).join());
  t.strictSame(listAll(), ['app0,early,late', 'early', 'late', 'app0']);

  cluster.upgrade(14);
  t.strictSame(listAll(), ['', '', '', 'app0']);
  const { hashOwners, hasHashedIds, hashedOwners } = must(cluster.state.access.rules.sessions, 'sessions');
  t.strictSame([hashOwners, hasHashedIds, hashedOwners], [undefined, undefined, undefined]);
  t.strictSame(cluster.listAllowed(await cluster.connect('')), []);
  const last = await cluster.connect('last');
  await assertRejects(t, cluster.connect('beyond'), { message: /there is no user beyond/ });
  cluster.addUser('last');
  t.strictSame(cluster.listAllowed(last), ['last']);
});

t.test('below version 14, reserved ids rise with the clock', async (t) => {
  const id = await new Cluster(11).connect('early');
  t.equal(id, toReservedSession((wallMs - Date.parse('2023-01-01')) / 250, 'early'));
});
