import t from 'tap';
import { Permissions } from '../../../src/access/permissions.js';
import { sessionIdFor } from '../../../src/access/session_owner.js';
import { hashToken } from '../../../src/access/token.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { unauthenticated } from '../../../src/model/wire_errors.js';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertRejects } from '../../support/assertions.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';
import { bytes, Caller, gatewayFor, incrementOf, messageOf, putOf, type TransactionStream } from './support.js';

const cluster = await startCluster({ stores: 1 });
t.teardown(() => cluster.stop());
await createUnreplicatedKeyspace(cluster, 'hashed', { shards: 2 });
const kv = await cluster.connect();
const hashed = await cluster.connect({ keyspace: 'hashed' });

const grants = (permission: Permission, prefix: string) =>
  [kv, hashed].flatMap(({ raw: { keyspaceId } }) =>
    KeyCodec.grantPrefixes(prefix).map((encoded) => ({ permission, keyspaceId, prefix: encoded })),
  );
const users = new Map(
  Object.entries({
    owner: [...grants(Permission.READ, 'own/'), ...grants(Permission.WRITE, 'own/')],
    reader: grants(Permission.READ, 'own/'),
    writer: grants(Permission.WRITE, 'own/'),
  }).map(([name, granted], at) => [name, new Permissions({ name, number: at + 1 }, granted)]),
);
const { address } = await gatewayFor(t, cluster, {
  admit: ({ tokenHash }) => {
    const permissions = [...users].find(([token]) => tokenHash?.equals(hashToken(token)))?.[1];
    return permissions === undefined ? { error: unauthenticated('TOKEN_UNKNOWN') } : { permissions };
  },
});
const as = (token: string): Caller => new Caller(t, address, { token });
const [owner, reader, writer] = [as('owner'), as('reader'), as('writer')];
const denied = (grant: string): object => ({
  status: 'PERMISSION_DENIED',
  info: { grant },
  message: /skerry role set/,
});

t.test("a ticket needs the caller's own session, and the grant to write its key", async (t) => {
  const ticket = { sessionId: sessionIdFor(7, 3), sequence: 1, ackedBelow: 1, key: bytes('own/ticket'), issuedAtMs: 0 };
  const foreign = { status: 'PERMISSION_DENIED', message: /belongs to another user/ };
  await assertRejects(t, owner.write({ mutations: [putOf('own/ticket', '')], ticket }), foreign);
  await assertRejects(t, owner.resolve('', ticket), foreign);
  await assertRejects(t, writer.resolve('', { ...ticket, key: bytes('other') }), denied('write'));
  t.strictSame(await writer.resolve('', ticket), { committed: false, revision: 0 });
});

t.test('every call needs a known caller', async (t) => {
  for (const caller of [as('unknown'), new Caller(t, address)]) {
    const calls = [
      ...[() => caller.get('k'), () => caller.put('k', 'v'), () => caller.delete('k'), () => caller.increment('k')],
      ...[() => caller.range(), () => caller.write({}), () => caller.watch({ range: {} }).next()],
      ...[() => caller.changes().next(), () => caller.lock().next()],
      ...[() => caller.getMany([]), () => caller.count(), () => caller.deleteRange({}), () => caller.resolve('id')],
      ...[() => caller.transaction(null).next(), () => caller.consume('q').next(), () => caller.enqueue({})],
      ...[() => caller.countMessages('q'), () => caller.renewLease([]), () => caller.releaseLease([])],
      ...[() => caller.renewClaims({}, []), () => caller.settleClaims({}, [])],
      () => caller.writeAndEnqueue({ write: {} }),
      ...[() => caller.getLock('l'), () => caller.watchLock('l').next(), () => caller.getTime()],
    ];
    for (const call of calls) await assertRejects(t, call, { status: 'UNAUTHENTICATED' });
  }
});

t.test('every call needs the grants that it would need at a store', async (t) => {
  const own = { prefix: bytes('own/') };
  await writer.put('own/a', 'v', { idempotencyKey: 'put' });
  await assertRejects(t, reader.put('own/a', 'v', { idempotencyKey: 'put' }), denied('write'));
  await assertRejects(t, reader.delete('own/a'), denied('write'));
  await assertRejects(t, writer.get('own/a'), denied('read'));
  await assertRejects(t, writer.increment('own/count'), denied('read'));
  await assertRejects(t, owner.get('other'), denied('read'));
  await assertRejects(t, owner.write({ mutations: [putOf('own/b', 'v'), incrementOf('other')] }), denied('write'));
  await assertRejects(t, owner.write({ checks: [{ key: bytes('other') }] }), denied('read'));
  await assertRejects(t, owner.write({ holding: [{ name: bytes('other'), token: 1 }] }), denied('read'));
  t.strictSame(await reader.pages({ range: own }), [['own/a']]);
  t.strictSame(await reader.pages({ range: { start: bytes('own/'), end: bytes('own/z') } }), [['own/a']]);
  t.strictSame(await reader.pages({ keyspace: 'hashed', range: { ...own, fullScan: true } }), [[]]);
  for (const range of [{}, { prefix: bytes('own') }, { start: bytes('own/') }, { end: bytes('own/z') }]) {
    await assertRejects(t, reader.range({ range }), denied('read'));
    await assertRejects(t, reader.watch({ range }).next(), denied('read'));
    await assertRejects(t, reader.changes({ range }).next(), denied('read'));
  }
  await assertRejects(t, reader.watch({ keys: [bytes('own/a'), bytes('other')] }).next(), denied('read'));
  await assertRejects(t, reader.lock('own/job').next(), denied('write'));
  await assertRejects(t, owner.lock('other').next(), denied('write'));
  await assertRejects(t, owner.get('own/a', { keyspace: 'missing' }), denied('read'));
});

t.test('the calls on ranges, queues, leases and holders need their grants', async (t) => {
  const own = { prefix: bytes('own/') };
  await assertRejects(t, reader.getMany(['own/a', 'other']), denied('read'));
  await assertRejects(t, reader.count(), denied('read'));
  await assertRejects(t, reader.deleteRange({ range: own }), denied('write'));
  await assertRejects(t, owner.deleteRange({ range: { start: bytes('own/') } }), denied('write'));
  await writer.deleteRange({ range: own });
  t.equal(await reader.count({ range: own }), 0);

  await assertRejects(t, owner.enqueue({ messages: [messageOf('own/q', 1), messageOf('other', 1)] }), denied('write'));
  await writer.enqueue({ messages: [messageOf('own/q', 1)] });
  t.equal(await reader.countMessages('own/q'), 1);
  await assertRejects(t, writer.countMessages('own/q'), denied('read'));
  await assertRejects(t, reader.consume('own/q').next(), denied('write'));
  await assertRejects(t, writer.consume('own/q').next(), denied('read'));
  await assertRejects(t, owner.consume('own/q', { deadLetterQueue: bytes('other') }).next(), denied('write'));

  const entries = [{ key: bytes('own/a'), revision: 1 }];
  for (const method of ['renewLease', 'releaseLease'] as const) {
    await assertRejects(t, reader[method](entries), denied('write'));
    await assertRejects(t, writer[method](entries), denied('read'));
  }
  await assertRejects(t, owner.getLock('other'), denied('read'));
  await assertRejects(t, writer.watchLock('own/job').next(), denied('read'));
});

t.test('a receipt needs the grants of a consumer, and reaches no other queue', async (t) => {
  await kv.enqueue('other', 1);
  const unrestricted = new Caller(t, (await gatewayFor(t, cluster)).address);
  const { receipt } = await unrestricted.consume('other', { willAccept: true }).nextDelivery();
  const settlements = [{ receipt, outcome: { $case: 'ack', value: true } } as const];
  const queue = bytes('own/q');
  for (const [caller, consumer, grant] of [
    [owner, { queue: bytes('other') }, 'write'],
    [owner, { queue, deadLetterQueue: bytes('other') }, 'write'],
    [reader, { queue }, 'write'],
    [writer, { queue }, 'read'],
  ] as const) {
    await assertRejects(t, caller.renewClaims(consumer, [receipt]), denied(grant));
    await assertRejects(t, caller.settleClaims(consumer, settlements), denied(grant));
  }
  t.equal((await owner.renewClaims({ queue }, [receipt]))[0]?.validForMs, 0);
  await owner.settleClaims({ queue }, settlements);
  await assertRejects(t, owner.writeAndEnqueue({ write: {}, messages: [messageOf('other', 1)] }), denied('write'));
  t.equal(await kv.queue('other').count(), 1);
});

t.test('each request of a transaction needs its grants', async (t) => {
  const begin = async (caller: Caller): Promise<TransactionStream> => {
    const transaction = caller.transaction();
    await transaction.attempt();
    return transaction;
  };
  await assertRejects(t, reader.transaction({ keys: [bytes('own/a')] }).next(), denied('write'));
  await assertRejects(t, (await begin(owner)).get(['own/a', 'other']), denied('read'));
  for (const $case of ['range', 'count'] as const) {
    await assertRejects(t, (await begin(owner)).send({ $case, value: {} }), denied('read'));
  }
  await assertRejects(t, (await begin(reader)).commit({ mutations: [putOf('own/a', 'v')] }), denied('write'));
  await assertRejects(t, (await begin(owner)).commit({ messages: [messageOf('other', 1)] }), denied('write'));
  await assertRejects(
    t,
    (await begin(owner)).commit({ holding: [{ name: bytes('other'), token: 1 }] }),
    denied('read'),
  );
  await assertRejects(t, reader.resolve('id'), denied('write'));

  users.set('brief', new Permissions({ name: 'brief', number: 9 }, grants(Permission.WRITE, 'own/')));
  const revoked = await begin(as('brief'));
  await revoked.send({ $case: 'flush', value: true }, { mutations: [putOf('own/revoked', 'v')] });
  users.set('brief', new Permissions({ name: 'brief', number: 9 }, grants(Permission.READ, 'own/')));
  await assertRejects(t, revoked.commit(), denied('write'));

  const committed = owner.transaction({ transactionId: 'same' });
  await committed.attempt();
  await committed.commit({ mutations: [putOf('own/a', 'v')] });
  t.equal((await writer.resolve('same')).committed, false, 'each user has its own transaction ids');
  t.equal((await owner.resolve('same')).committed, true);
});

t.test('each user has its own idempotency keys', async (t) => {
  await owner.put('own/a', 'by the owner', { idempotencyKey: 'same' });
  await writer.put('own/a', 'by the writer', { idempotencyKey: 'same' });
  t.equal(String(await kv.raw.get('own/a')), 'by the writer');
});

t.test('a revoked user receives no further change, and loses its idle streams', async (t) => {
  const watch = reader.watch({ keys: [bytes('own/watched')] });
  const lock = owner.lock('own/job');
  await Promise.all([watch.next(), lock.next()]);
  users.delete('reader');
  await kv.set('own/watched', 'secret');
  await assertRejects(t, watch.next(), { status: 'UNAUTHENTICATED' });
  users.set('owner', new Permissions({ name: 'owner', number: 1 }, []));
  await assertRejects(t, lock.next(), denied('write'));
  t.equal((await kv.locks.get('own/job')).value, null);
});
