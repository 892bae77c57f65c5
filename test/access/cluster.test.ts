import t from 'tap';
import { hashToken } from '../../src/access/token.js';
import { must } from '../../src/base/assert.js';
import { anonymous } from '../../src/model/identity.js';
import { SkerryError } from '../../src/client/index.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { KeyCodec } from '../../src/client/kv/key_codec.js';
import { TransactionStep } from '../../src/gen/skerry/v1/kv.js';
import { decodeErrorResult, encodeWriteCommand, OpKind, ResultKind } from '../../src/net/wire/kv_codec.js';
import { nonAdminRevisionLeadMsMax } from '../../store/limits.js';
import { keyspaceName } from '../sim/workload.js';
import { assertRejects } from '../support/assertions.js';
import { type GrantSpec, GuardedWorld } from './support/guarded_world.js';

/* Users, roles and tokens in a whole cluster: real clients, stores and a placement member on virtual time. */

const { READ, WRITE } = Permission;

t.test('requests without a valid token are rejected', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world } = guarded;
  t.equal(await guarded.outcome(() => world.connect({})), 'UNAUTHENTICATED');
  t.equal(await guarded.outcome(() => world.connect({ token: 'skerry_guess' })), 'UNAUTHENTICATED');
  const anonymousAdmin = await world.resolve(world.cluster.admin());
  t.equal(await guarded.outcome(() => anonymousAdmin.listStores()), 'UNAUTHENTICATED');
  anonymousAdmin.close();
});

t.test('a token may have the white space of the file in which it was saved', async (t) => {
  const guarded = await GuardedWorld.start();
  const { token } = await guarded.user('ada', [READ]);
  const client = await guarded.connect('ada', `\ufeff${token} \r\n`);
  t.equal(await guarded.outcome(() => client.get('a')), 'ok');
  t.equal(await guarded.outcome(() => guarded.world.connect({ token: `${token}\nmore` })), 'INVALID_ARGUMENT');
});

t.test('a user does what its roles grant, and a request that is only partly allowed changes nothing', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const { token } = await guarded.user('ada', [READ], [WRITE, 'a'], [WRITE, 'h']);
  const client = await world.connect({ token });

  const set = (key: string) => ({ type: 'set', key, value: 'x' }) as const;
  t.equal(await guarded.outcome(() => client.set('a1', 'x')), 'ok');
  t.equal(await guarded.outcome(() => client.set('b1', 'x')), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => client.write({ mutations: [set('a2'), set('h2')] })), 'ok', 'over two shards');
  t.equal(
    await guarded.outcome(() => client.write({ mutations: [set('a3'), set('h3'), set('z3')] })),
    'PERMISSION_DENIED',
  );
  t.equal(await guarded.outcome(() => client.write({ mutations: [set('a3'), set('b3')] })), 'PERMISSION_DENIED');
  t.strictSame(await world.resolve(client.batchGet(['a3', 'b3', 'h3', 'z3'])), [null, null, null, null]);
  t.equal(await guarded.outcome(() => client.deleteRange({ start: 'a1', end: 'n' })), 'PERMISSION_DENIED');
  t.equal((await world.resolve(client.get('a1')))?.toString(), 'x', 'no key of the range was deleted');
  t.equal(await guarded.outcome(() => client.deleteRange({ prefix: 'a' })), 'ok');
  t.equal(await world.resolve(client.get('a1')), null);
  client.close();
  admin.close();
});

t.test('a range deletion beyond the grants deletes nothing, even if its first shard is slow', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const { token } = await guarded.user('ada', [READ], [WRITE, 'g']);
  const [client, root] = [await world.connect({ token }), await world.connect({ token: guarded.adminToken })];
  for (const key of ['a1', 'g1']) await world.resolve(root.set(key, 'x'));
  const [firstId = 0] = world.shardIds();
  const { kv } = must(world.leaderOf(firstId).store, 'a running store');
  const execute = kv.execute.bind(kv);
  const runtime = world.newProcess();
  kv.execute = (op, caller) => {
    if (op.shardId === firstId && op.kind === OpKind.write) runtime.after(800, () => execute(op, caller));
    else execute(op, caller);
  };
  t.equal(await guarded.outcome(() => client.deleteRange({ start: 'a', end: 'h' })), 'PERMISSION_DENIED');
  const read = async (): Promise<string[]> => (await world.resolve(root.batchGet(['a1', 'g1']))).map(String);
  t.strictSame(await read(), ['x', 'x']);

  const earlier = root.set('a1', 'y');
  const late = await guarded.outcome(() => root.deleteRange({ start: 'a', end: 'h' }, { timeoutMs: 700 }));
  t.equal(late, 'UNDETERMINED', 'the other shards check the grants themselves if the first part never starts');
  await world.resolve(earlier);
  t.strictSame(await read(), ['y', 'null']);
  await world.resolve(root.deleteRange({ start: 'a', end: 'h' }));
  t.strictSame(await read(), ['null', 'null']);
  for (const one of [client, root, admin]) one.close();
});

t.test('no shard deletes its part of a range beyond the grants while the first is silent', async (t) => {
  const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');
  const splitKeys = ['p/g', 'p/\xff'].map(bytes);
  const guarded = await GuardedWorld.start({ splitKeys });
  const { world, admin } = guarded;
  const root = await world.connect({ token: guarded.adminToken });
  for (const key of splitKeys) await world.resolve(root.set(key, 'x'));
  const [firstId = 0] = world.shardIds();
  const { kv } = must(world.leaderOf(firstId).store, 'a running store');
  const execute = kv.execute.bind(kv);
  const runtime = world.newProcess();
  kv.execute = (op, caller) => {
    if (op.shardId === firstId && op.kind === OpKind.write) runtime.after(800, () => execute(op, caller));
    else execute(op, caller);
  };
  for (const [at, prefix] of splitKeys.entries()) {
    const client = await world.connect({ token: (await guarded.user(`user${at}`, [WRITE, prefix])).token });
    for (const range of [{ prefix: 'p/' }, { start: 'p/a', end: 'p/h' }, { start: 'p/h', end: 'p0' }, { start: 'p' }])
      t.equal(await guarded.outcome(() => client.deleteRange(range)), 'PERMISSION_DENIED');
    t.equal(String(await world.resolve(root.get(prefix))), 'x');
    t.equal(await guarded.outcome(() => client.deleteRange({ prefix })), 'ok');
    client.close();
  }

  const [, secondId = 0] = world.shardIds();
  const secondKey = bytes('p/g');
  const lastKey = bytes('p/\xff');
  const { kv: second } = must(world.leaderOf(secondId).store, 'a running store');
  const executeSecond = second.execute.bind(second);
  second.execute = (op, caller) => {
    if (op.shardId === secondId && op.kind === OpKind.write) runtime.after(800, () => executeSecond(op, caller));
    else executeSecond(op, caller);
  };
  const startMs = world.clock.nowMs;
  const deletion = root.deleteRange({ prefix: 'p/' });
  await world.resolve(root.set(lastKey, 'later'));
  t.ok(world.clock.nowMs - startMs < 400, 'the last shard waits for no other');
  await world.resolve(deletion);
  t.strictSame((await world.resolve(root.batchGet([secondKey, lastKey]))).map(String), ['null', 'later']);
  for (const one of [root, admin]) one.close();
});

t.test('a permission error names the keyspace, whichever server returns it', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const ada = await guarded.user('ada', [READ]);
  const bob = await guarded.user('bob');
  const client = await world.connect({ token: ada.token });
  const adminAsAda = await world.resolve(world.cluster.admin(ada.token));
  const lacks = (grant: string) => ({
    code: 'PERMISSION_DENIED',
    message: new RegExp(`lacks the grant ${grant} for the requested keys in keyspace ${keyspaceName};`),
  });
  await assertRejects(t, world.resolve(client.set('a', 'x')), lacks('write'), 'a store');
  await assertRejects(t, world.connect({ token: bob.token }), lacks('read'), 'placement');
  await assertRejects(t, world.resolve(adminAsAda.dropKeyspace(keyspaceName)), lacks('admin'));
  await assertRejects(t, world.resolve(adminAsAda.getKeyspacePolicy('none')), { message: /lacks the grant read;/ });
  for (const one of [client, adminAsAda, admin]) one.close();
});

t.test('a prefix grant allows acquiring and waiting for locks with that prefix', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const specs = KeyCodec.grantPrefixes('web/').flatMap((prefix): GrantSpec[] => [
    [READ, prefix],
    [WRITE, prefix],
  ]);
  const { token } = await guarded.user('ada', ...specs);
  const [one, other] = [await guarded.connect('one', token), await guarded.connect('other', token)];
  const lock = await world.resolve(one.lock('web/1'));
  const second = world.resolve(other.lock('web/1'));
  await world.clock.advance(100);
  await world.resolve(lock.release());
  t.ok(await second);
  t.equal(await guarded.outcome(() => one.lock('mail/1')), 'PERMISSION_DENIED');
  await world.resolve(Promise.all([one.close(), other.close()]));
  admin.close();
});

t.test('a range in a hash keyspace requires a keyspace-wide grant, unless it is within one hash tag', async (t) => {
  const guarded = await GuardedWorld.start({ shards: 4 });
  const { world, admin } = guarded;
  const { token } = await guarded.user('ada', [READ, '{web}'], [WRITE, '{web}'], [WRITE, 'plain'], [READ, 'plain']);
  const client = await world.connect({ token });
  t.equal(await guarded.outcome(() => client.set('{web}1', 'x')), 'ok');
  t.equal(await guarded.outcome(() => client.set('{mail}1', 'x')), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => client.deleteRange({ prefix: '{mail}' })), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => client.deleteRange({ prefix: '{web', fullScan: true })), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => client.deleteRange({ prefix: '{web}' })), 'ok');
  t.equal(await world.resolve(client.get('{web}1')), null);
  t.equal(await guarded.outcome(() => client.set('plain1', 'x')), 'ok');
  t.equal(await guarded.outcome(() => client.deleteRange({ prefix: 'plain', fullScan: true })), 'ok', 'key by key');

  const narrow = await world.connect({ token: (await guarded.user('bob', [READ], [WRITE, 'plain1'])).token });
  const keys = ['plain3', ...Array.from({ length: 8 }, (_, at) => `plain1${at}`)];
  await world.resolve(Promise.all(keys.map((key) => client.set(key, 'x'))));
  const range = { prefix: 'plain', fullScan: true };
  t.equal(await guarded.outcome(() => narrow.deleteRange(range)), 'PERMISSION_DENIED');
  t.equal(await world.resolve(narrow.count(range)), keys.length, 'the permitted keys remain too');
  t.equal(await guarded.outcome(() => narrow.deleteRange({ ...range, prefix: 'plain1' })), 'ok');
  t.equal(await world.resolve(narrow.count(range)), 1);
  t.equal(
    await guarded.outcome(() => narrow.deleteRange(range)),
    'PERMISSION_DENIED',
    'an empty shard applies nothing',
  );
  narrow.close();
  t.equal(await world.resolve(client.get('plain1')), null);
  client.close();
  admin.close();
});

t.test('a user cannot move the clock by which the entries of others expire', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const { token } = await guarded.user('ada', [WRITE, 'a']);
  const shardId = must(world.shardIds()[0], 'the first shard');
  const { store, runtime } = world.leaderOf(shardId);
  const kv = must(store, 'a running store').kv;
  const write = async (aheadMs: number, by: string, isStep: boolean): Promise<string> => {
    // Each step locks a key of its own.
    const key = Buffer.from(`a${aheadMs}${by}`);
    const clock = Math.floor(must(runtime, 'a runtime').wallMs() + aheadMs) * 1_000;
    const sessionId = await guarded.sessionOf(by === token ? 'ada' : 'root');
    const step = {
      $case: 'prepare',
      value: { id: { sessionId, number: 1 }, primaryKey: Buffer.from('a'), clock },
    } as const;
    const transaction = Buffer.from(TransactionStep.encode({ step }).finish());
    const head = {
      sessionId: 0,
      sequence: 0,
      ackedBelow: 0,
      retry: false,
      partOf: [],
      mutations: [{ kind: 'set', key, value: key } as const],
    };
    const op = { id: 1, shardId, confVer: 0, version: 0, timeoutMs: 0, consistency: 0, allowForward: false };
    return world.resolve(
      new Promise((resolve) => {
        const respond = (_op: object, kind: ResultKind, body: Buffer): void =>
          resolve(kind === ResultKind.error ? (decodeErrorResult(body).detail?.$case ?? 'error') : 'ok');
        const caller = { identity: anonymous, tokenHash: hashToken(by), load: null, respond };
        const command = isStep ? { ...head, transaction } : { ...head, after: clock };
        kv.execute({ ...op, kind: OpKind.write, body: encodeWriteCommand(command) }, caller);
        kv.flush();
      }),
    );
  };
  for (const isStep of [false, true]) {
    t.equal(await write(nonAdminRevisionLeadMsMax / 2, token, isStep), 'ok');
    t.equal(await write(nonAdminRevisionLeadMsMax * 2, token, isStep), 'invalidArgument');
    t.equal(await write(nonAdminRevisionLeadMsMax * 2, guarded.adminToken, isStep), 'ok');
  }
  admin.close();
});

t.test('a read-only user is not blocked by a writer that crashed during a transaction', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const ada = await guarded.user('ada', [READ]);
  const bob = await guarded.user('bob', [READ], [WRITE]);
  const reader = await world.connect({ token: ada.token });
  const seen = new Set<string>();
  for (let round = 0; round < 8; round++) {
    const writer = await world.connect({ token: bob.token });
    const value = `${round}`;
    const mutations = ['a', 'h', 'n'].map((key) => ({ type: 'set', key, value }) as const);
    writer.write({ mutations }).catch(() => undefined);
    await world.clock.advance(round);
    writer.close();
    const read = (): Promise<(Buffer | null)[]> => reader.batchGet(['a', 'h', 'n'], { timeoutMs: 20_000 });
    // The first read waits for all locks. Shards respond one by one, so it may see old values for some keys.
    await world.resolve(read());
    const found = await world.resolve(read());
    t.equal(new Set(found.map((one) => one?.toString())).size, 1, `after ${round} ms`);
    seen.add(found[0]?.toString() === value ? 'written' : 'not written');
  }
  t.strictSame(seen, new Set(['written', 'not written']));
  reader.close();
  admin.close();
});

t.test('revoking a token affects open connections, and a placement outage does not change access', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const ada = await guarded.user('ada', [READ]);
  const bob = await guarded.user('bob', [READ], [WRITE]);
  const reader = await world.connect({ token: ada.token });
  const writer = await world.connect({ token: bob.token });
  t.equal(await guarded.outcome(() => reader.get('a')), 'ok');
  const changes = reader.watch({ prefix: 'a' });
  const ended = world.resolve(
    (async (): Promise<string> => {
      try {
        for (;;) if ((await changes.next()).done === true) return 'ok';
      } catch (error) {
        return error instanceof SkerryError ? error.code : String(error);
      }
    })(),
  );
  await world.resolve(admin.changeAccess({ $case: 'deleteToken', value: ada.tokenId }));
  t.equal(await guarded.outcome(() => reader.get('a')), 'UNAUTHENTICATED', 'on an open connection');
  t.equal(await ended, 'UNAUTHENTICATED', 'also a watch that is open');
  for (const machine of world.cluster.placements) machine.kill();
  t.equal(await guarded.outcome(() => writer.set('a', 'x')), 'ok');
  t.equal(await guarded.outcome(() => reader.get('a')), 'UNAUTHENTICATED');
  for (const machine of world.cluster.stores) machine.powerCut();
  for (const machine of world.cluster.stores) machine.boot();
  await world.clock.advance(5_000);
  t.equal(await guarded.outcome(() => writer.set('a', 'y')), 'ok', 'stores that lost their power know the rules');
  t.equal(await guarded.outcome(() => reader.get('a', { consistency: 'stale' })), 'UNAUTHENTICATED');
  reader.close();
  writer.close();
  admin.close();
});

t.test('events name the user who requested a change, and no user for what placement observes', async (t) => {
  const { world, admin } = await GuardedWorld.start();
  const since = (await world.resolve(admin.listEvents())).events;
  t.ok(since.length > 0 && since.every(({ user }) => user === undefined));
  await world.resolve(admin.setSettings({ 'pause.balancing': true }));
  await world.resolve(admin.createKeyspace('other', { wait: true }));
  await world.resolve(admin.setKeyspaceLimits('other', { requestsPerSecond: 100 }));
  await world.resolve(admin.dropKeyspace('other'));
  await world.resolve(admin.releaseShard({ shardId: 1, wait: true }));
  await world.resolve(admin.drainStore(1, { leadersOnly: true }));
  const { events } = await world.resolve(admin.listEvents());
  t.strictSame(
    events.slice(since.length).map(({ kind, user }) => `${kind} by ${user}`),
    ['settings', 'keyspace', 'keyspace', 'keyspace', 'shard', 'store'].map((kind) => `${kind} by root`),
  );
  admin.close();
});
