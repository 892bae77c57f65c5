import t from 'tap';
import { AdminClient, codecs } from '../../../src/client/index.js';
import { KeyspacePool } from '../../../src/frontends/gateway/keyspace_pool.js';
import { Consistency } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { startCluster } from '../../../src/testing/index.js';
import { eventually } from '../../cluster/support.js';
import { assertMatch, assertRejects, assertThrows } from '../../support/assertions.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';
import { bytes, Caller, deleteOf, gatewayFor, incrementOf, putOf, text } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const cluster = await startCluster({ stores: 1, keyspace: { splitKeys: ['h', 'p'] } });
t.teardown(() => cluster.stop());
await createUnreplicatedKeyspace(cluster, 'hashed', { shards: 4 });
const [one, two] = [await gatewayFor(t, cluster), await gatewayFor(t, cluster)];
const [first, second] = [new Caller(t, one.address), new Caller(t, two.address)];
const kv = await cluster.connect();
const admin = await AdminClient.connect(cluster.connection);
t.teardown(() => admin.close());
t.beforeEach(() => cluster.clear());

const invalid = (reason: string, field?: string): object => ({
  status: 'INVALID_ARGUMENT',
  reason: 'INVALID_ARGUMENT',
  domain: 'skerry',
  info: { reason, retryable: 'false', may_be_applied: 'false', ...(field === undefined ? {} : { field }) },
});

t.test('entries, expiry and counters are those of the JavaScript client', async (t) => {
  const { revision } = await first.put('user', '{"name":"Ada"}', { tag: 1, ttlMs: 60_000 });
  const seen = await kv.get('user');
  t.strictSame([seen.value, parseInt(seen.revision ?? '', 16)], [{ name: 'Ada' }, revision]);
  for (const read of [{}, { consistency: Consistency.FOLLOWER }, { maxStalenessMs: 5_000 }]) {
    assertMatch(t, (await second.get('user', read)).entry, { tag: 1, revision, expiresAtMs: seen.expiresAt });
  }
  t.equal((await first.increment('count')).value, '1');
  t.equal((await second.increment('count', { by: '9007199254740993' })).value, '9007199254740994');
  t.equal(await kv.increment('count', -9007199254740995n), -1n);
  t.equal((await first.increment('count', { by: '0' })).value, '-1');
  t.strictSame([(await first.delete('count')).found, (await first.delete('count')).found], [true, false]);
  await first.put('empty', '');
  assertMatch(t, (await first.get('empty')).entry, { value: new Uint8Array(0) });
  await cluster.advance(60_001);
  t.equal((await first.get('user')).entry, undefined);
});

t.test('a mistake gets a status that names the field and the remedy', async (t) => {
  await assertRejects(t, first.get(''), invalid('KEY_EMPTY', 'key'));
  await assertRejects(t, first.put('k'.repeat(5_000), 'v'), invalid('KEY_TOO_LARGE'));
  await assertRejects(t, first.put('k', 'v', { tag: 256 }), invalid('OUT_OF_RANGE', 'tag'));
  await assertRejects(t, first.put('k', 'v', { ttlMs: 2 ** 52 }), {
    ...invalid('OUT_OF_RANGE', 'ttl_ms'),
    message: /^ttl_ms/,
  });
  await assertRejects(t, first.get('k', { consistency: 9 as Consistency }), invalid('UNKNOWN_VALUE'));
  await assertRejects(t, first.write({}), invalid('BATCH_EMPTY'));
  await assertRejects(t, first.write({ mutations: [{ key: bytes('k') }] }), invalid('UNKNOWN_VALUE'));
  await assertRejects(t, first.write({ mutations: [putOf('k', 'v'), deleteOf('k')] }), invalid('DUPLICATE_KEY'));
  await assertRejects(t, first.write({ holding: [{ name: bytes('job') }] }), invalid('OUT_OF_RANGE', 'holding'));
  for (const pageToken of ['not a token', 'hello']) {
    await assertRejects(t, first.range({ pageToken }), invalid('MALFORMED', 'page_token'));
  }
  await assertRejects(t, first.put('k', 'v', { ttlMs: 2 ** 62 }), invalid('MALFORMED', 'request'));
  await assertRejects(t, first.lock('job', { resumeToken: 2 ** 62 }).next(), invalid('MALFORMED', 'request'));
  const prefixSearch = first.range({ keyspace: 'hashed', range: { prefix: bytes('a') } });
  await assertRejects(t, prefixSearch, { ...invalid('NEEDS_FULL_SCAN'), message: /set full_scan to scan/ });
  for (const keyspace of ['defualt', 'ü'.repeat(20_000)]) {
    await assertRejects(t, first.get('k', { keyspace }), { status: 'NOT_FOUND', reason: 'KEYSPACE_NOT_FOUND' });
  }
  await first.put('text', 'v');
  for (const idempotencyKey of ['', 'once']) {
    const notACounter = { status: 'FAILED_PRECONDITION', info: { reason: 'NOT_A_COUNTER', may_be_applied: 'false' } };
    await assertRejects(t, first.increment('text', { idempotencyKey }), notACounter);
  }
});

t.test('ranges page through shards in both directions, at any store', async (t) => {
  for (const key of ['a', 'b', 'h', 'i', 'p', 'z']) await kv.set(key, key);
  t.strictSame(await first.pages({ limit: 3 }), [
    ['a', 'b', 'h'],
    ['i', 'p', 'z'],
  ]);
  const range = { start: bytes('b'), end: bytes('z') };
  t.strictSame(await first.pages({ range, limit: 3, reverse: true }), [['p', 'i', 'h'], ['b']]);
  const { nextPageToken: pageToken } = await first.range({ limit: 5 });
  const rest = await second.range({ pageToken, keysOnly: true });
  assertMatch(t, rest, { entries: [{ key: bytes('z'), value: new Uint8Array(0) }], nextPageToken: '' });
  t.strictSame(await first.pages({ range: { start: bytes('z'), end: bytes('a') } }), [[]]);
});

t.test('a page fits the default message limit of a gRPC client', async (t) => {
  const large = kv.typed(codecs.bytes);
  for (let at = 0; at < 5; at++) await large.set(`k${at}`, Buffer.alloc(1_100_000));
  t.strictSame(await first.pages(), [['k0', 'k1'], ['k2', 'k3'], ['k4']]);
});

for (const keyspace of ['default', 'hashed']) {
  t.test(`reserved keys of the ${keyspace} keyspace are rejected and omitted, unless they are asked for`, async (t) => {
    const caller = new Caller(t, one.address, { keyspace });
    const binary = Buffer.of(0xfb, 1);
    await assertRejects(t, caller.put(binary, 'v'), invalid('KEY_RESERVED'));
    await assertRejects(t, caller.range({ range: { prefix: binary } }), invalid('KEY_RESERVED'));
    await caller.put(binary, 'v', { reservedKeys: true });
    for (const key of ['a', 'b', 'c']) await caller.put(key, 'v', { idempotencyKey: key });
    const pages = await caller.pages({ limit: 2 });
    t.strictSame([pages.length, pages.flat().sort()], [2, ['a', 'b', 'c']]);
    t.equal((await caller.range({ reservedKeys: true })).entries.length, 7);
    const own = await cluster.connect({ keyspace });
    t.equal(await own.count({}), 3, 'the JavaScript client does not see the idempotency records either');
  });
}

for (const isIdempotent of [false, true]) {
  t.test(`an atomic write spans shards, ${isIdempotent ? 'with' : 'without'} an idempotency key`, async (t) => {
    const named = (name: string): object => ({ idempotencyKey: isIdempotent ? name : '' });
    const { revision } = await first.put('a', 'old');
    await first.put('touched', 'v');
    const lock = await kv.lock('job');
    const holding = [{ name: bytes('job'), token: parseInt(lock.token, 16) }];
    const touch = { key: bytes('touched'), op: { $case: 'touch', value: true }, ttlMs: 5_000 } as const;
    const mutations = [putOf('h', 'new'), incrementOf('p', 5), deleteOf('a'), deleteOf('missing'), touch];
    const checks = [{ key: bytes('h') }, { key: bytes('a'), revision }];
    const wrong = [checks[0] ?? {}, { key: bytes('a'), revision: revision - 1 }];
    const rejected = { applied: false, revision: 0, failedChecks: [1], lostLocks: [], results: [] };
    t.strictSame(await first.write({ checks: wrong, holding, mutations, ...named('1') }), rejected);
    const done = await first.write({ checks, holding, mutations, ...named('2') });
    t.strictSame(
      done.results.map(({ found, counter }) => `${found} ${counter}`),
      ['false 0', 'false 5', 'true 0', 'false 0', 'true 0'],
    );
    assertMatch(
      t,
      [(await first.get('h')).entry, (await first.get('p')).entry],
      Array(2).fill({ revision: done.revision }),
    );
    t.not((await first.get('touched')).entry?.expiresAtMs, 0);
    await lock.release();
    const late = await first.write({ holding, mutations: [putOf('h', 'late')], ...named('3') });
    t.strictSame(late, { ...rejected, failedChecks: [], lostLocks: [0] });
  });
}

furtherTest(t, 'concurrent attempts with one idempotency key are applied once, and get one response', async (t) => {
  const attempts = Array.from({ length: 200 }, (_, at) =>
    (at % 2 === 0 ? first : second).increment('count', { idempotencyKey: `call-${Math.floor(at / 4)}` }),
  );
  const responses = (await Promise.all(attempts)).map(({ revision, value }) => `${revision} ${value}`);
  t.equal(new Set(responses).size, 50);
  t.strictSame(
    responses,
    responses.map((_, at) => responses[at - (at % 4)]),
  );
  t.equal((await kv.get('count')).value, 50n);
});

t.test('an idempotency key keeps a failed check, rejects another request, and expires', async (t) => {
  await first.put('k', 'v');
  const create = { checks: [{ key: bytes('k') }], mutations: [putOf('k', 'created')], idempotencyKey: 'create' };
  t.equal((await first.write(create)).applied, false);
  const deleted = await first.delete('k', { idempotencyKey: 'delete' });
  t.strictSame(await second.delete('k', { idempotencyKey: 'delete', keyspace: 'default' }), {
    ...deleted,
    found: true,
  });
  t.equal((await second.write(create)).applied, false, 'a delayed attempt cannot be applied after the rejection');
  await assertRejects(t, first.delete('other', { idempotencyKey: 'delete' }), invalid('IDEMPOTENCY_KEY_REUSED'));
  await assertRejects(t, first.delete('k', { idempotencyKey: 'x'.repeat(257) }), invalid('KEY_TOO_LARGE'));
  await cluster.advance(3_600_001);
  t.equal((await second.write(create)).applied, true);
  t.equal(text((await first.get('k')).entry?.value), 'created');
});

t.test('a deadline is honoured, and the error says whether a write may have been applied', async (t) => {
  await first.put('k', 'v');
  await cluster.stores[0]?.stall();
  const options = { deadline: Date.now() + 1_200 };
  // On a busy machine the caller's own deadline can come first, so the details are checked in virtual time.
  await Promise.all([
    assertRejects(t, first.put('k', 'w', {}, options), { status: /^(UNKNOWN|DEADLINE_EXCEEDED)$/ }),
    assertRejects(t, first.get('k', {}, options), { status: 'DEADLINE_EXCEEDED' }),
  ]);
  await cluster.stores[0]?.start();
  await first.put('k', 'v');
  await cluster.stores[0]?.stall();
  let outcome: unknown = null;
  void first.put('k', 'w', {}, {}).catch((error: unknown) => (outcome = error));
  await eventually('the default timeout has passed', async () => (await cluster.advance(2_000), outcome));
  assertMatch(t, outcome, { status: 'UNKNOWN', reason: 'UNDETERMINED', info: { may_be_applied: 'true' } });
  await cluster.stores[0]?.start();
  await cluster.advance(10_000);
});

furtherTest(
  t,
  'the quota and the rate limit of a keyspace apply, and a delete with an idempotency key frees space',
  async (t) => {
    await createUnreplicatedKeyspace(cluster, 'limited');
    const caller = new Caller(t, one.address, { keyspace: 'limited' });
    await caller.put('large', 'x'.repeat(5_000));
    await caller.put('a', '');
    await admin.setKeyspaceLimits('limited', { storageBytes: 1_000 });
    await cluster.advance(3_000);
    for (const idempotencyKey of ['', 'more']) {
      const full = { status: 'RESOURCE_EXHAUSTED', reason: 'QUOTA_EXCEEDED', info: { may_be_applied: 'false' } };
      await assertRejects(t, caller.put('more', 'v', { idempotencyKey }), full);
    }
    t.equal((await caller.delete('a', { idempotencyKey: 'free' })).found, true);
    await admin.setKeyspaceLimits('limited', { requestsPerSecond: 1 });
    await cluster.advance(3_000);
    const reads = await Promise.allSettled(Array.from({ length: 60 }, () => caller.get('a', {}, {})));
    const busy = {
      status: 'RESOURCE_EXHAUSTED',
      hasRetryInfo: true,
      info: { limit: 'keyspace_rate', retryable: 'true' },
    };
    assertMatch(
      t,
      reads.find(({ status }) => status === 'rejected'),
      { reason: busy },
    );
    await admin.dropKeyspace('limited');
  },
);

t.test('a keyspace is served once it exists, and again after it was dropped and created', async (t) => {
  const caller = new Caller(t, one.address, { keyspace: 'later' });
  await assertRejects(t, caller.get('k'), { status: 'NOT_FOUND' });
  await createUnreplicatedKeyspace(cluster, 'later');
  await caller.put('k', 'old');
  await admin.dropKeyspace('later');
  await createUnreplicatedKeyspace(cluster, 'later');
  await cluster.advance(3_000);
  t.equal((await caller.get('k')).entry, undefined);
});

t.test('the pool closes the least recently used idle client, and never one in use', async (t) => {
  const pool = new KeyspacePool(() => cluster.connection, 1);
  const used = pool.acquire('default', undefined);
  const { client } = await used.opened;
  assertThrows(t, () => pool.acquire('hashed', undefined), { code: 'SERVER_BUSY' });
  used.users--;
  await pool.acquire('hashed', undefined).opened;
  await assertRejects(t, client.get('k'), { code: 'CLIENT_CLOSED' });
  await pool.close();
});
