import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { revisionNumber } from '../../../src/client/kv/entry.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { leaseEntriesMax } from '../../../src/client/limits.js';
import { messageBytesMax } from '../../../src/client/recipes/queue/limits.js';
import * as limits from '../../../src/frontends/gateway/limits.js';
import type * as wire from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';
import {
  bytes,
  Caller,
  deleteOf,
  gatewayFor,
  incrementOf,
  messageOf,
  putOf,
  text,
  type TransactionStream,
} from './support.js';

const cluster = await startCluster({ stores: 1, keyspace: { splitKeys: ['h', 'p'] } });
t.teardown(() => cluster.stop());
await createUnreplicatedKeyspace(cluster, 'hashed', { shards: 2 });
const [one, two] = [await gatewayFor(t, cluster), await gatewayFor(t, cluster)];
const [first, second] = [new Caller(t, one.address), new Caller(t, two.address)];
const hashed = new Caller(t, one.address, { keyspace: 'hashed' });
const kv = await cluster.connect();
t.beforeEach(() => cluster.clear());

const invalid = (reason: string, field?: string): object => ({
  status: 'INVALID_ARGUMENT',
  info: { reason, may_be_applied: 'false', ...(field === undefined ? {} : { field }) },
});
const valueOf = async (key: string): Promise<string> => text((await second.get(key)).entry?.value);
const found = (value: string): object => ({ entry: { value: bytes(value) } });
const missing = { entry: undefined };

async function begin(options: Partial<wire.BeginTransaction> = {}, caller = first): Promise<TransactionStream> {
  const transaction = caller.transaction(options);
  await transaction.attempt();
  return transaction;
}

t.test('a transaction sees its own writes, and commits them with its messages', async (t) => {
  await first.write({ mutations: [putOf('a', '1'), putOf('i', '2'), putOf('q', '3')] });
  const transaction = await begin();
  const mutations = [putOf('b', 'x'), deleteOf('i'), putOf('b', 'new'), incrementOf('z', 2), incrementOf('z', 3)];
  assertMatch(t, await transaction.get(['a', 'b', 'i'], { mutations }), {
    value: { results: [found('1'), { entry: { value: bytes('new'), revision: 0 } }, missing] },
  });
  const page = await transaction.send({ $case: 'range', value: { limit: 2 } });
  assertMatch(t, page?.value, { entries: [{ key: bytes('a') }, { key: bytes('b') }] });
  const pageToken = page?.$case === 'range' ? page.value.nextPageToken : '';
  assertMatch(t, await transaction.send({ $case: 'range', value: { pageToken } }), {
    value: { entries: [{ key: bytes('q') }, { key: bytes('z') }], nextPageToken: '' },
  });
  const messages = [messageOf('jobs', { order: 7 })];
  assertMatch(t, await transaction.send({ $case: 'count', value: {} }, { messages }), { value: { count: 4 } });
  t.equal(await kv.queue('jobs').count(), 0);

  const committed = await transaction.commit();
  t.strictSame(committed, { $case: 'committed', value: { revision: (await first.get('b')).entry?.revision } });
  transaction.call.end();
  t.equal(await transaction.next(), null);
  t.strictSame([await valueOf('b'), await valueOf('i'), (await kv.get('z')).value], ['new', '', 5n]);
  t.strictSame((await kv.queue('jobs').list().next()).value?.value, { order: 7 });
});

t.test('a conflict starts another attempt, also instead of a rollback', async (t) => {
  const transaction = first.transaction({ keys: [bytes('a')] });
  assertMatch(t, await transaction.attempt(), { $case: 'attempt', value: { number: 1, results: [missing] } });
  await second.put('a', 'other');
  const retry = await transaction.commit({ mutations: [putOf('a', 'stale'), putOf('z', 'stale')] });
  assertMatch(t, retry, { $case: 'attempt', value: { number: 2, results: [found('other')] } });
  assertMatch(t, await transaction.commit({ mutations: [putOf('a', 'fresh')] }), { $case: 'committed' });
  t.strictSame([await valueOf('a'), await valueOf('z')], ['fresh', '']);

  const failing = await begin();
  await failing.get(['b']);
  await second.write({ mutations: [putOf('b', '1'), putOf('y', '1')] });
  await failing.get(['y'], { mutations: [putOf('c', 'never')] });
  assertMatch(t, await failing.send({ $case: 'rollback', value: true }), { $case: 'attempt' });
  assertMatch(t, await failing.send({ $case: 'rollback', value: true }), { $case: 'rolledBack' });
  t.equal(await valueOf('c'), '');
});

t.test('an insertion into a range that was read or counted is a conflict', async (t) => {
  for (const $case of ['range', 'count'] as const) {
    const transaction = await begin();
    await transaction.send({ $case, value: { range: { prefix: bytes($case) } } });
    await second.put(`${$case}/new`, 'v');
    assertMatch(t, await transaction.commit({ mutations: [putOf('a', 'v')] }), { $case: 'attempt' });
    transaction.cancel();
  }
});

t.test('a caller that stalls or leaves writes nothing, and frees its keys', async (t) => {
  const stalled = first.transaction({ keys: [bytes('a')], timeoutMs: 100 });
  const drain = async (): Promise<void> => {
    while ((await stalled.next()) !== null);
  };
  await assertRejects(t, drain(), { status: 'DEADLINE_EXCEEDED', info: { may_be_applied: 'false' } });

  for (const leave of ['cancel', 'end'] as const) {
    const leaving = await begin({ keys: [bytes(leave)], timeoutMs: 600_000 });
    await second.put(leave, 'other');
    // The second attempt has reserved the key, and would keep it for ten minutes.
    assertMatch(t, await leaving.commit({ mutations: [putOf(leave, 'v')] }), { $case: 'attempt' });
    await leaving.send({ $case: 'flush', value: true }, { mutations: [putOf('b', 'never')] });
    leaving.call[leave]();
    const next = await begin({ keys: [bytes(leave)] }, second);
    assertMatch(t, await next.commit({ mutations: [putOf(leave, 'next')] }), { $case: 'committed' });
  }
  t.equal(await valueOf('b'), '');
});

t.test('the outcome of a commit is known at every store, and is final', async (t) => {
  const committed = await (await begin({ transactionId: 'won' })).commit({ mutations: [putOf('a', 'v')] });
  t.strictSame(await second.resolve('won'), { committed: true, ...(committed?.value as wire.TransactionCommitted) });

  const delayed = await begin({ transactionId: 'lost' });
  t.strictSame(await second.resolve('lost'), { committed: false, revision: 0 });
  await assertRejects(t, delayed.commit({ mutations: [putOf('b', 'v')] }), invalid('IDEMPOTENCY_KEY_REUSED'));
  t.strictSame([await valueOf('b'), (await first.resolve('lost')).committed], ['', false]);
});

t.test('a store that stops during a commit does not claim that nothing was written', async (t) => {
  const stopping = await gatewayFor(t, cluster);
  const caller = new Caller(t, stopping.address);
  const blocker = await begin({ keys: [bytes('a')] });
  await second.put('a', 'other');
  await blocker.commit({ mutations: [putOf('a', 'v')] });
  const [idle, committing] = [await begin({}, caller), await begin({ transactionId: 'id' }, caller)];
  // The reservation of the blocker delays this commit. A later call on the connection shows that it has
  // arrived.
  const outcome = committing.commit({ mutations: [putOf('a', 'delayed')] });
  const rejected = assertRejects(t, outcome, {
    status: 'UNKNOWN',
    reason: 'UNDETERMINED',
    info: { may_be_applied: 'true' },
  });
  await caller.put('z', 'v');
  const closed = stopping.gateway.close();
  await rejected;
  await assertRejects(t, idle.next(), { status: 'UNAVAILABLE', info: { may_be_applied: 'false', retryable: 'true' } });
  blocker.cancel();
  await closed;
  const { committed } = await second.resolve('id');
  t.equal(await valueOf('a'), committed ? 'delayed' : 'other');
});

t.test('a transaction commits only while its lock is held', async (t) => {
  const lock = await kv.lock('job');
  const writes = { holding: [{ name: bytes('job'), token: revisionNumber(lock.token) }], mutations: [putOf('a', 'v')] };
  assertMatch(t, await (await begin()).commit(writes), { $case: 'committed' });
  await lock.release();
  await assertRejects(t, (await begin()).commit(writes), {
    status: 'FAILED_PRECONDITION',
    info: { reason: 'LOCK_NOT_HELD', may_be_applied: 'false' },
  });
});

t.test('a transaction rejects requests that are out of order, invalid or too large', async (t) => {
  const put = { mutations: [putOf('a', 'v')] };
  await assertRejects(t, first.transaction(null).commit(), invalid('OUT_OF_ORDER'));
  await assertRejects(t, first.transaction(null).send({ $case: 'begin', value: {} }, put), invalid('OUT_OF_ORDER'));
  await assertRejects(t, (await begin()).send({ $case: 'begin', value: {} }), invalid('OUT_OF_ORDER'));
  await assertRejects(t, (await begin()).send({ $case: 'commit', value: false }, put), invalid('OUT_OF_ORDER'));
  await assertRejects(t, (await begin({ readOnly: true })).commit(put), invalid('READ_ONLY'));
  const stale = { $case: 'getMany', value: { maxStalenessMs: 5 } } as const;
  await assertRejects(t, (await begin()).send(stale), invalid('UNKNOWN_OPTION'));
  const reserved = { mutations: [{ ...putOf('', 'v'), key: Buffer.of(0xfa, 1) }] };
  await assertRejects(t, (await begin()).commit(reserved), invalid('KEY_RESERVED'));
  const mutations = Array.from({ length: limits.requestWritesMax + 1 }, () => putOf('a', 'v'));
  await assertRejects(t, (await begin()).commit({ mutations }), invalid('BATCH_TOO_LARGE'));
  const keys = Array.from({ length: limits.declaredKeysMax + 1 }, () => bytes('a'));
  await assertRejects(t, begin({ keys }), invalid('BATCH_TOO_LARGE'));
  await assertRejects(t, begin({ transactionId: 'x'.repeat(257) }), invalid('KEY_TOO_LARGE', 'transaction_id'));
  await assertRejects(t, first.resolve(''), invalid('MISSING'));
  t.equal(await valueOf('a'), '');
});

t.test('a multi-get returns as many results as fit into a response', async (t) => {
  for (const key of ['large', 'wide']) await first.put(key, Buffer.alloc(limits.responseBytesMax / 2));
  await first.put('a', 'v');
  const keys = [...Array<string>(limits.readStepKeysMax).fill('none'), 'a', 'large', 'wide', 'a'];
  const { results } = await first.getMany(keys);
  assertMatch(t, results.slice(limits.readStepKeysMax - 1), [missing, found('v'), { entry: { key: bytes('large') } }]);
  await assertRejects(t, first.getMany(Array<string>(limits.requestKeysMax + 1).fill('a')), invalid('BATCH_TOO_LARGE'));
});

t.test('a range deletion is refused if its prefix or a bound is an empty binary key or tuple', async (t) => {
  await first.put('a', 'v');
  for (const field of ['prefix', 'start', 'end']) {
    for (const empty of [Buffer.of(0xf8), Buffer.of(0xf9)]) {
      const range = { start: bytes('a'), [field]: empty };
      await assertRejects(t, first.deleteRange({ range }), invalid('RANGE_UNBOUNDED', field));
    }
  }
  t.equal(await valueOf('a'), 'v');
});

t.test('a put of an atomic write keeps the expiry if it asks for that', async (t) => {
  for (const keys of [['a'], ['b', 'q']]) {
    for (const idempotencyKey of ['', keys.join()]) {
      const readExpiries = (): Promise<unknown[]> =>
        Promise.all(keys.map(async (key) => (await first.get(key)).entry?.expiresAtMs));
      await first.write({ mutations: keys.map((key) => ({ ...putOf(key, 'old'), ttlMs: 3_600_000 })) });
      const before = await readExpiries();
      await first.write({ idempotencyKey, mutations: keys.map((key) => ({ ...putOf(key, 'new'), keepExpiry: true })) });
      t.strictSame(await readExpiries(), before);
    }
  }
});

t.test('a multi-get and a count see whole transfers, also if the values exceed a response', async (t) => {
  for (const key of ['large', 'wide']) await first.put(key, Buffer.alloc(limits.responseBytesMax / 2));
  const move = (from: string, to: string) => second.write({ mutations: [deleteOf(from), putOf(to, 'v')] });
  await move('z', 'a');
  const state = { isDone: false };
  const moving = (async () => {
    while (!state.isDone) await move('a', 'z').then(() => move('z', 'a'));
  })();
  const keys = ['a', ...Array<string>(limits.readStepKeysMax).fill('none'), 'z'];
  const seen = new Set<number>();
  for (let round = 0; round < 10; round++) {
    for (const more of [[], ['large', 'wide']]) {
      const { results } = await first.getMany([...keys, ...more]);
      seen.add(results.slice(0, keys.length).filter(({ entry }) => entry !== undefined).length);
    }
    seen.add((await first.count()) - 2);
  }
  state.isDone = true;
  await moving;
  t.strictSame([...seen], [1]);
});

t.test('counts, ranges of transactions and range deletions leave out the reserved keys', async (t) => {
  for (const caller of [first, hashed]) {
    await caller.write({ mutations: [putOf('a', 'v'), putOf('i', 'v'), putOf('q', 'v')] });
    await caller.enqueue({ messages: [messageOf('jobs', 1)] });
    t.strictSame([await caller.count(), await caller.count({ reservedKeys: true })], [3, 5]);
    const transaction = await begin({}, caller);
    assertMatch(t, await transaction.send({ $case: 'count', value: {} }), { value: { count: 3 } });
    assertMatch(t, await transaction.send({ $case: 'range', value: {} }), {
      value: { entries: [Object, Object, Object] },
    });
    transaction.cancel();
    await assertRejects(t, caller.deleteRange({}), invalid('RANGE_UNBOUNDED'));
    await assertRejects(t, caller.deleteRange({ range: { prefix: Buffer.of(0xfc) } }), invalid('KEY_RESERVED'));
  }
  await first.deleteRange({ range: { start: bytes('b') } });
  t.strictSame([await first.pages(), await first.countMessages('jobs')], [[['a']], 1]);
});

t.test('an enqueue with an idempotency key adds its messages once', async (t) => {
  const request = { messages: [messageOf('jobs', 1), messageOf('jobs', 2)], idempotencyKey: 'once' };
  const { ids } = await first.enqueue(request);
  t.strictSame(await second.enqueue(request), { ids });
  const listed = [];
  for await (const { id, value } of kv.queue('jobs').list()) listed.push([id, value]);
  t.strictSame(listed, [
    [ids[0], 1],
    [ids[1], 2],
  ]);
  const other = { ...request, messages: [messageOf('jobs', 3)] };
  await assertRejects(t, first.enqueue(other), invalid('IDEMPOTENCY_KEY_REUSED'));

  const reject = (change: Partial<wire.NewMessage>, reason: string, field: string): Promise<unknown> =>
    assertRejects(t, first.enqueue({ messages: [{ ...messageOf('jobs', 1), ...change }] }), invalid(reason, field));
  await reject({ queue: bytes('') }, 'KEY_EMPTY', 'queue');
  await reject({ tag: 256 }, 'OUT_OF_RANGE', 'tag');
  await reject({ delayMs: 2 ** 50 }, 'OUT_OF_RANGE', 'delay_ms');
  await reject({ value: Buffer.alloc(messageBytesMax + 1) }, 'VALUE_TOO_LARGE', 'value');
  const messages = Array.from({ length: limits.requestWritesMax + 1 }, () => messageOf('jobs', 1));
  await assertRejects(t, first.enqueue({ messages }), invalid('BATCH_TOO_LARGE'));
});

t.test('a consumer retries a message of JavaScript, makes it a dead letter, and stops', async (t) => {
  const id = await kv.enqueue('jobs', { order: 7 });
  const consumer = first.consume('jobs', { maxAttempts: 2, backoffMs: [0], visibilityTimeoutMs: 600_000 });
  assertMatch(t, await consumer.next(), { response: { $case: 'started' } });
  for (const [attempt, lastError] of [
    [1, ''],
    [2, 'error 1'],
  ] as const) {
    const delivery = await consumer.nextDelivery();
    assertMatch(t, delivery, { id, value: bytes('{"order":7}'), tag: 1, attempt, lastError });
    consumer.send({ $case: 'fail', value: { ...delivery, error: `error ${attempt}` } });
  }
  await kv.enqueue('jobs', 'good');
  const { deliveryId } = await consumer.nextDelivery();
  consumer.send({ $case: 'stop', value: true });
  consumer.send({ $case: 'ack', value: deliveryId });
  t.equal(await consumer.next(), null);
  t.equal(await first.countMessages('jobs'), 0);
  t.equal(await first.countMessages(KeyCodec.whole.encode(['jobs', 'dead'])), 1);
  assertMatch(t, (await kv.queue('jobs').deadLetters.list().next()).value, {
    id,
    value: { order: 7 },
    lastError: 'error 2',
  });
});

t.test('the message of a consumer that leaves stays hidden, and a silent consumer is ended', async (t) => {
  await kv.enqueue('jobs', 1);
  const leaving = first.consume('jobs', { visibilityTimeoutMs: 600_000 });
  await leaving.nextDelivery();
  leaving.send({ $case: 'ack', value: 9 });
  await assertRejects(t, leaving.next(), invalid('UNKNOWN_VALUE'));
  await assertRejects(t, second.consume('jobs', { visibilityTimeoutMs: 1_000 }).nextDelivery(), {
    status: 'DEADLINE_EXCEEDED',
    info: { reason: 'CONSUMER_SILENT', retryable: 'true' },
  });
  assertMatch(t, (await kv.queue('jobs').list().next()).value, { isLeased: true, attempt: 1 });

  const reject = (start: Partial<wire.StartConsumer>, reason: string, field: string): Promise<unknown> =>
    assertRejects(t, first.consume('jobs', start).next(), invalid(reason, field));
  await reject({ concurrency: 10_001 }, 'OUT_OF_RANGE', 'concurrency');
  await reject({ visibilityTimeoutMs: 5 }, 'OUT_OF_RANGE', 'visibility_timeout_ms');
  await reject({ deadLetterQueue: bytes('jobs') }, 'SAME_QUEUE', 'dead_letter_queue');
  await reject({ deadLetterQueue: bytes('other'), discardDeadLetters: true }, 'CONTRADICTORY', 'dead_letter_queue');
  await reject({ backoffMs: Array<number>(limits.backoffStepsMax + 1).fill(1) }, 'BATCH_TOO_LARGE', 'backoff_ms');
});

t.test('a lease renews and deletes only the entries that still have their revisions', async (t) => {
  const entries = [];
  for (const key of ['a', 'i', 'q'])
    entries.push({ key: bytes(key), ...(await first.put(key, 'v', { ttlMs: 600_000 })) });
  const before = must((await first.get('a')).entry, 'an entry');
  await first.put('i', 'replaced');
  await first.delete('q');
  const { keyspaceId } = kv.raw;
  const renewal = await second.renewLease(entries, 4_000_000, keyspaceId);
  t.strictSame(renewal, { validForMs: 3_000_000, dropped: [1, 2], keyspaceId });
  await assertRejects(t, second.renewLease(entries, 4_000_000, keyspaceId + 1), { info: { reason: 'LEASE_LOST' } });
  const after = must((await first.get('a')).entry, 'an entry');
  t.ok(after.revision === before.revision && after.expiresAtMs > before.expiresAtMs + 3_000_000);
  await second.releaseLease(entries);
  assertMatch(t, (await first.range()).entries, [{ key: bytes('i'), expiresAtMs: 0 }]);

  await assertRejects(t, first.renewLease([], 999), invalid('OUT_OF_RANGE', 'ttl_ms'));
  await assertRejects(t, first.renewLease([{ key: bytes('a'), revision: 0 }]), invalid('OUT_OF_RANGE'));
  await assertRejects(t, first.releaseLease([{ key: Buffer.of(0xfa, 1), revision: 1 }]), invalid('KEY_RESERVED'));
  const tooMany = Array.from({ length: leaseEntriesMax + 1 }, () => ({ key: bytes('a'), revision: 1 }));
  await assertRejects(t, first.renewLease(tooMany), invalid('BATCH_TOO_LARGE'));
});

t.test('the value of a lock keeps its large numbers', async (t) => {
  const valueJson = '{"id":1234567890123456789}';
  const lock = first.lock('exact', { valueJson });
  await lock.next();
  t.equal((await second.getLock('exact')).holder?.valueJson, valueJson);
  lock.cancel();
});

t.test('the holder of a lock is visible with its value, and a renewal is no change', async (t) => {
  const watch = first.watchLock('leader');
  assertMatch(t, await watch.next(), { holder: undefined });
  const lock = await kv.lock('leader', { value: { host: 'a' }, ttl: 600_000 });
  const holder = { token: revisionNumber(lock.token), valueJson: '{"host":"a"}' };
  t.strictSame([(await watch.next())?.holder, (await second.getLock('leader')).holder], [holder, holder]);
  await kv.locks.touch('leader', 900_000);
  await lock.release();
  assertMatch(t, await watch.next(), { holder: undefined });
  assertMatch(t, await second.getLock('leader'), { holder: undefined });
  watch.cancel();
});
