import t from 'tap';
import { hashToken, authorizationKey, formatAuthorization, newToken } from '../../../src/access/token.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { AdminClient } from '../../../src/client/index.js';
import { Grant, Permission, Token } from '../../../src/gen/skerry/v1/access.js';
import { AdminService, PlacementPolicy, RangePolicy } from '../../../src/gen/skerry/v1/admin.js';
import { type Dial, RpcError, type RpcMethod } from '../../../src/net/rpc/channel.js';
import { requestIdKey } from '../../../src/net/rpc/member_rotation.js';
import {
  requestRowBytesMin,
  requestTableBytesMax,
  requestWindowMs,
  shardsPerCommandMax,
} from '../../../placement/limits.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import {
  type RequestClaim,
  type RequestRecord,
  RequestTable,
  toRequestKey,
} from '../../../placement/state/tables/request_table.js';
import { findMentionedKeyspaces } from '../../../placement/calls/request_keyspaces.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { changedRows, restoreRow } from '../../../placement/state/rows.js';
import type { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertRejects } from '../../support/assertions.js';
import { reasonOf, ScriptedCluster, withoutBalance } from '../support/scripted_cluster.js';
import { placementMigration } from '../../../src/migration/placement/index.js';
import { requestRecordBytesMax, requestRecordsMax } from '../../../src/migration/placement/request_eviction.js';

const expired = 'failedPrecondition REQUEST_ID_EXPIRED';

/** Calls placement as a plain gRPC client does. */
async function setUp() {
  const cluster = await ScriptedCluster.start(3, withoutBalance);
  await cluster.createKeyspace('orders', { shards: 1, replicaCount: 1 });
  const { group } = cluster;
  const send = <Q, A>(
    method: RpcMethod<Q, A> & { requestDeserialize: (bytes: Buffer) => Q },
    part: Partial<Q>,
    id: string,
    token?: string,
  ): Promise<A> => {
    const headers = {
      [requestIdKey]: id,
      ...(token !== undefined && { [authorizationKey]: formatAuthorization(token) }),
    };
    const request = { ...method.requestDeserialize(Buffer.alloc(0)), ...part };
    return group.clock.resolve(cluster.channel().unary(method, request, { timeoutMs: 30_000, headers }));
  };
  const newId = async () => (await cluster.call(AdminService.newRequestId, {})).requestId;
  return { cluster, group, clock: group.clock, send, newId, state: group.memberOf(group.leader).state };
}

function record(state: ClusterState, afterSequence = state.requests.lastSequence, response = ''): string {
  const claim = { key: `id ${afterSequence}`, generation: 0, afterSequence, path: '', fingerprint: '', response };
  const outcome = state.apply({ kind: 'allocateIds', count: 1, claim });
  return outcome.ok ? 'applied' : reasonOf(outcome.error);
}

function evictAll(state: ClusterState): void {
  for (let i = 0; i <= requestRecordsMax; i++) record(state);
}

/** Steps the wall clocks, and lets the leader check the age of the records. */
function age(clock: VirtualClock, ms: number): Promise<void> {
  clock.wallOriginMs += ms;
  return clock.advance(35_000);
}

function expireAll(state: ClusterState): void {
  record(state);
  state.apply({ kind: 'expireRequests', throughSequence: state.requests.lastSequence, wallMs: 0 });
}

t.test('below version 13, no command is applied twice, whether its record is kept, evicted or reloaded', (t) => {
  const state = new ClusterState(placementMigration);
  evictAll(state);
  const loaded = new ClusterState(placementMigration);
  for (const { key, value } of changedRows(state, state.takeChanges()))
    if (value !== null) restoreRow(loaded, key, value);
  for (const one of [state, loaded]) {
    const { nextId } = one.metaRecord;
    const outcomes = Array.from({ length: requestRecordsMax + 1 }, (_, at) => record(one, at));
    t.strictSame([outcomes.lastIndexOf(expired), outcomes.includes('applied')], [0, false]);
    t.equal(one.metaRecord.nextId, nextId);
    const last = one.requests.lastSequence;
    for (let i = 0; i < 2; i++) t.equal(record(one, last + i, 'x'.repeat(requestRecordBytesMax)), 'applied');
    t.equal(record(one, last), expired, 'large responses are evicted earlier');
  }
  t.end();
});

t.test('a result lasts for its window, however many requests follow, and then expires', async (t) => {
  const { clock, send, newId, state } = await setUp();
  const id = await newId();
  const drop = async () => reasonOf((await send(AdminService.dropKeyspace, { name: 'orders' }, id)).error);
  t.equal(await drop(), 'none');
  // These records have no time, like those from before the upgrade.
  for (let i = 0; i <= requestRecordsMax; i++) record(state);
  await age(clock, 0);
  await age(clock, requestWindowMs - 120_000);
  t.equal(await drop(), 'none');
  await age(clock, 120_000);
  t.equal(await drop(), expired);
  t.strictSame(
    Array.from(state.requests.all(), ({ key, response }) => key + response),
    [''],
    'only the counter remains',
  );
  t.equal(reasonOf((await send(AdminService.drainStore, { storeId: 1 }, await newId())).error), 'none');
});

t.test('the counter and the expired ids survive a reload', (t) => {
  const [state, loaded] = [new ClusterState(), new ClusterState()];
  expireAll(state);
  for (const { key, value } of changedRows(state, state.takeChanges()))
    if (value !== null) restoreRow(loaded, key, value);
  t.strictSame([record(loaded, 0), record(loaded, 1)], [expired, 'applied']);
  t.end();
});

t.test('a user who fills the table is still served, and only that user loses results', async (t) => {
  const { clock, send, newId, state } = await setUp();
  const drain = async (storeId: number, id: string) =>
    reasonOf((await send(AdminService.drainStore, { storeId, leadersOnly: true }, id)).error);
  const recordFor = (user: string, id: number): void => {
    const claim = { generation: 0, afterSequence: state.requests.lastSequence, path: '', fingerprint: '' };
    const key = toRequestKey(String(id), user);
    state.apply({ kind: 'recordRequest', claim: { ...claim, key, response: '', atMs: clock.wallOriginMs } });
  };
  recordFor('another user', 0);
  const firstId = await newId();
  t.equal(await drain(1, firstId), 'none');
  for (let i = 0; i < requestTableBytesMax / requestRowBytesMin; i++) recordFor('', i);
  t.equal(await drain(1, await newId()), 'none');
  t.equal(await drain(1, firstId), expired);
  t.ok(state.requests.withKey(toRequestKey('0', 'another user')));
});

t.test('a full table stays within its limit, applies nothing twice, and is the same after a reload', (t) => {
  const prng = new Prng(1);
  const responses = [1, 1 << 20, 8 << 20].map((length) => 'x'.repeat(length));
  const applied: RequestClaim[] = [];
  const table = new RequestTable();
  let reloaded = new RequestTable();
  let [repeated, peakBytes, differences] = [0, 0, 0];
  for (let step = 0; step < 2_000; step++) {
    // If many users have one large result each, no user has a second record to give up.
    const key = toRequestKey(String(step), `user ${prng.int(1, step < 1_000 ? 3 : 300)}`);
    const response = must(responses[prng.int(0, 2)], 'a response');
    const claim = { generation: 0, afterSequence: table.lastSequence, key, path: '', fingerprint: '', response };
    const expiredSequence = prng.chance(0.02) ? table.lastSequence - prng.int(0, 100) : null;
    for (const one of [table, reloaded]) {
      one.put({ ...claim, sequence: one.lastSequence + 1, result: 0 });
      one.fit(new Set());
      if (expiredSequence !== null) one.expire(expiredSequence, 0, new Set());
    }
    applied.push(claim);
    const records = [...table.all()];
    const describe = (rows: RequestRecord[]): string => rows.map((r) => `${r.sequence} ${r.evictedSequence}`).join();
    if (describe(records) !== describe([...reloaded.all()])) differences++;
    reloaded = new RequestTable();
    for (const row of records) reloaded.put(row);
    const isUnknown = (one: RequestClaim): boolean =>
      reloaded.withKey(one.key) === undefined && reloaded.isCompleteSince(one, 0);
    repeated += applied.slice(-300).filter(isUnknown).length;
    peakBytes = Math.max(
      peakBytes,
      records.reduce((bytes, row) => bytes + row.response.length, 0),
    );
  }
  t.strictSame({ repeated, differences }, { repeated: 0, differences: 0 });
  t.ok(peakBytes > requestTableBytesMax / 2 && peakBytes <= requestTableBytesMax, `${peakBytes} bytes`);
  t.end();
});

t.test('a drop erases the responses with keys of its keyspace, and no others', async (t) => {
  const { cluster, send, newId, state } = await setUp();
  const admin = await cluster.group.admin();
  const secret = Buffer.from('secret-tenant');
  const ids = new Map<string, string>();
  const removeRange = async (keyspace: string) => {
    const request = { keyspace, range: RangePolicy.create({ startKey: secret, endKey: Buffer.from('t') }) };
    ids.set(keyspace, ids.get(keyspace) ?? (await newId()));
    return reasonOf((await send(AdminService.removeKeyspaceRange, request, must(ids.get(keyspace), 'an id'))).error);
  };
  const countSecrets = (): number =>
    [...state.requests.all()].filter(({ response }) => Buffer.from(response, 'base64').includes(secret)).length;
  for (const name of ['gone', 'kept'])
    await cluster.createKeyspace(name, { shards: 0, partitioning: Partitioning.RANGE });
  const first = await removeRange('gone');
  await removeRange('kept');
  t.equal(countSecrets(), 2);
  const { keyspaceId } = await cluster.group.clock.resolve(admin.dropKeyspace('gone'));
  t.equal(countSecrets(), 1);
  t.strictSame([await removeRange('gone'), await removeRange('kept')], [expired, first]);
  const claim = { generation: 0, afterSequence: state.requests.lastSequence, key: 'late', path: '', fingerprint: '' };
  const response = secret.toString('base64');
  state.apply({ kind: 'recordRequest', claim: { ...claim, response, keyspaceIds: [keyspaceId] } });
  t.equal(countSecrets(), 1, 'a response that is recorded after the drop');
  const warnings = ['the range "a" of keyspace kept.', 'keyspace orders'];
  t.strictSame(findMentionedKeyspaces(state, { warnings }), [state.keyspaces.findNamed('kept').keyspaceId]);
});

t.test('an id belongs to one request', async (t) => {
  const { send, newId } = await setUp();
  const id = await newId();
  const set = async (values: Record<string, string>, used = id) =>
    reasonOf((await send(AdminService.setSettings, { values }, used)).error);
  t.equal(await set({ 'pause.splits': 'true', 'pause.balancing': 'true' }), 'none');
  t.equal(await set({ 'pause.balancing': 'true', 'pause.splits': 'true' }), 'none', 'a map has no order');
  t.equal(await set({ 'pause.splits': 'false' }), 'invalidArgument REQUEST_ID_REUSED');
  t.equal(
    reasonOf((await send(AdminService.dropKeyspace, { name: 'orders' }, id)).error),
    'invalidArgument REQUEST_ID_REUSED',
  );
  t.equal(await set({}, 'my-id'), 'invalidArgument REQUEST_ID_INVALID');
  t.equal(await set({}, id.replace(/^0/, '1')), expired, 'an id of another generation');
});

t.test('a rejection is a result too, and a retry passes the revision check of its first attempt', async (t) => {
  const { cluster, send, newId } = await setUp();
  const [dropId, setId] = [await newId(), await newId()];
  const drop = async () => reasonOf((await send(AdminService.dropKeyspace, { name: 'later' }, dropId)).error);
  t.equal(await drop(), 'keyspaceNotFound');
  await cluster.createKeyspace('later');
  t.equal(await drop(), 'keyspaceNotFound');
  const { revision } = await cluster.call(AdminService.getKeyspacePolicy, { keyspace: 'orders' });
  const request = { keyspace: 'orders', policy: PlacementPolicy.create({ voters: 2 }), expectedRevision: revision };
  const first = await send(AdminService.setKeyspacePolicy, request, setId);
  t.equal(first.error, undefined);
  t.strictSame(await send(AdminService.setKeyspacePolicy, request, setId), first);
  t.equal(
    reasonOf((await send(AdminService.setKeyspacePolicy, request, await newId())).error),
    'failedPrecondition POLICY_CHANGED',
  );
});

t.test('an id is scoped to its user, who gets the result of a drop that removed the grant', async (t) => {
  const { group, clock, send, newId, state } = await setUp();
  const id = await newId();
  const tokens = { root: newToken(), owner: newToken(), other: newToken() };
  const admin = await group.admin();
  const grant = Grant.create({
    permission: Permission.ADMIN,
    keyspaceId: state.keyspaces.findNamed('orders').keyspaceId,
  });
  await clock.resolve(admin.changeAccess({ $case: 'putRole', value: { name: 'orders', grants: [grant] } }));
  for (const [user, token] of Object.entries(tokens)) {
    await clock.resolve(admin.setUser(user, [user === 'root' ? 'admin' : 'orders']));
    await clock.resolve(
      admin.changeAccess({ $case: 'putToken', value: Token.create({ user, hash: hashToken(token) }) }),
    );
  }
  const root = await clock.resolve(AdminClient.connect({ ...group.clientOptions(), token: tokens.root }));
  await clock.resolve(root.changeAccess({ $case: 'require', value: true }));
  const drop = async (token: string, name = 'orders') =>
    reasonOf((await send(AdminService.dropKeyspace, { name }, id, token)).error);
  t.equal(await drop(tokens.owner), 'none');
  t.equal(await drop(tokens.owner), 'none');
  t.equal(await drop(tokens.owner, 'another'), 'invalidArgument REQUEST_ID_REUSED');
  t.match(await drop(tokens.other), /^permissionDenied/);
  t.equal(await drop(tokens.root), 'keyspaceNotFound');
});

t.test('the client replaces an id that expires before its first use, but not afterwards', async (t) => {
  const { group, clock, state } = await setUp();
  const options = group.clientOptions();
  let evictAfter: string = AdminService.newRequestId.path;
  const dial: Dial = (address) => {
    const channel = options.dial(address);
    const unary = channel.unary.bind(channel);
    channel.unary = async (method, request, limits) => {
      const reply = await unary(method, request, limits);
      if (method.path !== evictAfter) return reply;
      evictAfter = '';
      expireAll(state);
      if (method.path === AdminService.newRequestId.path) return reply;
      throw new RpcError('failed', 'the connection was lost');
    };
    return channel;
  };
  const admin = await clock.resolve(AdminClient.connect({ ...options, dial }));
  await clock.resolve(admin.drainStore(1));
  t.equal(state.stores.find(1).state, 'draining');
  evictAfter = AdminService.dropKeyspace.path;
  await assertRejects(t, clock.resolve(admin.dropKeyspace('orders')), { code: 'UNDETERMINED' });
});

t.test('a creation and a drop of several commands survive a restart between them', async (t) => {
  const { cluster, group, clock } = await setUp();
  const machine = group.leader;
  const admin = await clock.resolve(AdminClient.connect({ ...group.clientOptions(), timeoutMs: 30_000 }));
  machine.slowSyncMs = 50;
  const find = () => group.memberOf(machine).state.keyspaces.named('large');
  const interrupt = async <T>(call: Promise<T>): Promise<T> => {
    await clock.until(() => find()?.phase === 'planning', 'the first command is applied');
    machine.kill();
    machine.boot();
    await group.untilLed();
    for (const store of cluster.stores) store.connect(cluster.channel());
    return clock.resolve(call);
  };
  const { keyspaceId } = await interrupt(
    admin.createKeyspace('large', { shards: 4 * shardsPerCommandMax, replicas: 1 }),
  );
  t.equal(find()?.keyspaceId, keyspaceId);
  t.equal((await interrupt(admin.dropKeyspace('large'))).keyspaceId, keyspaceId);
  t.equal(find(), undefined);
});
