import { crc32 } from 'node:zlib';
import t from 'tap';
import type { PlacementMember } from '../../placement/group/placement_member.js';
import type { KnownCaller } from '../../placement/services/call_guard.js';
import { allocateSession } from '../../placement/services/session_ids.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import type { PlacementCommand } from '../../placement/state/commands.js';
import { Authenticator } from '../../src/access/authenticator.js';
import { findSessionOwner, mayUseSession } from '../../src/access/session_owner.js';
import { must } from '../../src/base/assert.js';
import { AccessRules } from '../../src/gen/skerry/v1/access.js';

const wallMs = Date.parse('2026-01-01');
const userTags = 1_022;

/** The state of placement, and the verdicts of a store that has its rules. */
class Cluster {
  readonly state = new ClusterState();
  readonly #store = new Authenticator();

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
    return allocateSession(member as unknown as PlacementMember, { userNumber, author: { user } } as KnownCaller);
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

t.test('from version 13, no number of names denies a client, and the rules stop growing', async (t) => {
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
