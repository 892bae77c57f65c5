import { connect } from 'node:http2';
import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { Runtime } from '../../../src/base/runtime.js';
import { codecs } from '../../../src/client/index.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import { lockValueBytesMax, sparedTransactionBytesMax } from '../../../src/frontends/gateway/limits.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import { stalledChecksMax } from '../../../src/frontends/shared/limits.js';
import {
  type Change,
  ChangeType,
  type DeepPartial,
  GatewayService,
  type Mutation,
  TransactionRequest,
  WatchRequest,
} from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { startCluster } from '../../../src/testing/index.js';
import { eventually } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';
import { bytes, Caller, gatewayFor, incrementOf, putOf, type Responses, text } from './support.js';

const cluster = await startCluster({ stores: 1, keyspace: { splitKeys: ['h', 'p'] } });
t.teardown(() => cluster.stop());
await createUnreplicatedKeyspace(cluster, 'hashed', { shards: 2 });
const [one, two] = [await gatewayFor(t, cluster), await gatewayFor(t, cluster)];
const [first, second] = [new Caller(t, one.address), new Caller(t, two.address)];
const kv = await cluster.connect();
t.beforeEach(() => cluster.clear());

const typeNames = new Map(Object.entries(ChangeType).map(([name, type]) => [type, name]));
const show = ({ type, key, entry }: Change): string =>
  `${typeNames.get(type)} ${text(key)} ${text(entry?.value)}`.trim();

/** Reads until there are `count` changes. */
async function take(stream: Responses<{ changes: Change[] }>, count: number): Promise<string[]> {
  const found: Change[] = [];
  while (found.length < count) found.push(...((await stream.next())?.changes ?? []));
  return found.map(show);
}

const held = { status: 'ABORTED', info: { reason: 'LOCK_HELD', retryable: 'true' } };
const lost = { status: 'ABORTED', info: { reason: 'LOCK_LOST' } };

t.test('a watch of keys delivers their state, their changes and their expiry', async (t) => {
  const { revision } = await first.put('a', '1');
  const watch = first.watch({ keys: [bytes('a'), bytes('z')] });
  t.strictSame((await take(watch, 2)).sort(), ['DELETE z', 'PUT a 1']);
  await second.put('z', '2', { ttlMs: 60_000 });
  t.strictSame(await take(watch, 1), ['PUT z 2']);
  await cluster.advance(70_000);
  assertMatch(t, await take(watch, 1), [/^(EXPIRE|DELETE) z$/]);
  const later = second.watch({ keys: [bytes('a')], sinceRevision: revision });
  await first.put('a', '3');
  t.strictSame(await take(later, 1), ['PUT a 3']);
  await assertRejects(t, first.watch({}).next(), { status: 'INVALID_ARGUMENT', message: /either keys or a range/ });
  for (const stream of [watch, later]) stream.cancel();
});

for (const keyspace of ['default', 'hashed']) {
  t.test(`a watch and the feed of the ${keyspace} keyspace omit locks, and the feed resumes elsewhere`, async (t) => {
    const own = (await cluster.connect({ keyspace })).typed(codecs.text);
    await assertRejects(t, first.changes({ keyspace }).next(), { info: { reason: 'HISTORY_OFF' } });
    await own.raw.history.setRetention(60_000);
    await own.set('a', '1');
    await own.lock('before');
    const watch = first.watch({ keyspace, range: {} });
    t.strictSame(await take(watch, 1), ['PUT a 1']);
    t.strictSame(await watch.next(), { changes: [], heartbeat: false });
    const feed = first.changes({ keyspace, snapshot: true, transactions: true });
    t.strictSame(await take(feed, 1), ['PUT a 1']);
    let batch = await feed.next();
    while (batch?.initial === true) batch = await feed.next();
    feed.cancel();
    await own.lock('during');
    await own.atomic().set('z', '2').delete('a').commit();
    const resumed = second.changes({ keyspace, after: batch?.cursor ?? '', transactions: true });
    for (const stream of [watch, resumed]) {
      t.strictSame((await take(stream, 2)).sort(), ['DELETE a', 'PUT z 2']);
      stream.cancel();
    }
    await own.close();
  });
}

t.test('large changes are divided below the default message limit of a gRPC client', async (t) => {
  const feed = first.changes({ transactions: true });
  await feed.next();
  const write = kv.typed(codecs.bytes).atomic();
  for (let at = 0; at < 5; at++) write.set(`k${at}`, Buffer.alloc(1_100_000));
  await write.commit();
  const parts: string[] = [];
  while (parts.length < 3) {
    const { changes = [], continues, cursor } = (await feed.next()) ?? {};
    if (changes.length > 0) parts.push(`${changes.length} ${continues} ${cursor === ''}`);
  }
  t.strictSame(parts, ['2 true true', '2 true true', '1 false false']);
  await kv.deleteRange({ prefix: 'k' });
  t.strictSame(await take(feed, 1), ['DELETE_RANGE']);
  feed.cancel();
});

t.test('under memory pressure, a reader that advances within one response is kept until it stalls', async (t) => {
  // The test runs the checks, because on a slow machine a timer could fire twice between two reads.
  let checkStreams = (): void => undefined;
  const every: Runtime['every'] = (_ms, check) => {
    checkStreams = check;
    return { cancel: () => undefined };
  };
  const streams = new OpenStreams({ ...nodeRuntime(), every }, () => true);
  streams.pressureBytes = 1;
  const session = connect(`http://${(await gatewayFor(t, cluster, { streams })).address}`);
  t.teardown(() => session.destroy());
  await kv.typed(codecs.bytes).set('large', Buffer.alloc(3_000_000));
  const { path, requestSerialize } = GatewayService.watch;
  const request = requestSerialize(WatchRequest.create({ keys: [bytes('large')] }));
  // A gRPC library would read a whole response at once.
  const readers = [0, 1].map(() => {
    const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
    stream.end(Buffer.concat([Buffer.of(0, 0, 0, 0, request.length), request]));
    return stream[Symbol.asyncIterator]() as AsyncIterator<Buffer, undefined>;
  });
  const readSome = async (reader: AsyncIterator<Buffer, undefined>): Promise<void> => {
    for (let left = 300_000; left > 0;) left -= (await reader.next()).value?.length ?? Infinity;
  };
  await Promise.all(readers.map(readSome));
  const { heldBytes } = streams;
  for (let check = 0; check < stalledChecksMax + 2; check++) {
    checkStreams();
    await Promise.all(readers.map(readSome));
  }
  t.equal(streams.heldBytes, heldBytes);
  await eventually('a stalled reader is ended', async () => {
    checkStreams();
    return streams.heldBytes < heldBytes || null;
  });
});

t.test('a lock is that of kv.lock(), and passes between callers with increasing tokens', async (t) => {
  const name = KeyCodec.whole.encode(['job', 7]);
  const own = await kv.lock(['job', 7]);
  await assertRejects(t, first.lock(name, { noWait: true }).next(), held);
  await assertRejects(t, first.lock(name, { waitTimeoutMs: 20 }).next(), { status: 'DEADLINE_EXCEEDED' });
  const waiting = first.lock(name, { valueJson: '"worker"' });
  // grpcurl closes its side after the first request.
  waiting.call.end();
  await own.release();
  const token = await waiting.token();
  t.ok(token > parseInt(own.token, 16));
  await cluster.advance(60_000);
  t.equal(await kv.lock(['job', 7], { wait: false }), null, 'the gateway renews the lock');
  assertMatch(t, (await kv.locks.get(['job', 7])).value, { value: 'worker' });
  const next = second.lock(name, { ttlMs: 3_600_000 });
  waiting.cancel();
  t.ok((await next.token()) > token);
  next.cancel();
  const last = first.lock(name, { ttlMs: 3_600_000 });
  await last.token();
  await last.send('confirm');
  t.equal(await last.send('release'), null);
  t.equal((await kv.locks.get(['job', 7])).value, null);
});

t.test('a confirmed lock outlives its stream for as long as was promised, and can be resumed', async (t) => {
  const ttlMs = 600_000;
  const stream = first.lock('job', { ttlMs });
  const token = await stream.token();
  await cluster.advance(2 * ttlMs);
  const { validForMs = 0 } = (await stream.send('confirm')) ?? {};
  t.ok(validForMs > 0.4 * ttlMs && validForMs <= 0.75 * ttlMs, `valid for ${validForMs} ms`);
  stream.cancel();
  await first.get('the cancellation has arrived');
  await cluster.advance(validForMs);
  await assertRejects(t, second.lock('job', { noWait: true }).next(), held);
  await assertRejects(t, second.lock('job', { ttlMs, resumeToken: token - 1 }).next(), lost);
  const resumed = second.lock('job', { ttlMs, resumeToken: token });
  t.equal(await resumed.token(), token);
  for (let round = 0; round < 5; round++) {
    await cluster.advance(0.4 * ttlMs);
    await resumed.send('confirm');
  }
  t.equal(await kv.lock('job', { wait: false }), null);
  resumed.cancel();
  await second.get('the cancellation has arrived');
  await cluster.advance(ttlMs + 1);
  t.equal((await kv.locks.get('job')).value, null, 'no gateway renews an abandoned lock');
});

t.test('a caller that stops confirming loses its lock within the TTL, although its stream is open', async (t) => {
  const ttlMs = 20_000;
  const options = { ttlMs, willConfirm: true };
  const [confirmed, announced] = [first.lock('a', options), first.lock('b', options)];
  await Promise.all([confirmed.token(), announced.token()]);
  await confirmed.send('confirm');
  await cluster.advance(ttlMs + 1);
  for (const stream of [confirmed, announced]) await assertRejects(t, stream.next(), lost);
  for (const name of ['a', 'b']) t.equal((await kv.locks.get(name)).value, null);
});

t.test('without will_confirm, the store also renews a lock that was confirmed or resumed', async (t) => {
  const ttlMs = 20_000;
  const stream = first.lock('job', { ttlMs });
  const token = await stream.token();
  await stream.send('confirm');
  await cluster.advance(2 * ttlMs);
  t.equal((await stream.send('confirm'))?.token, token);
  stream.cancel();
  const resumed = second.lock('job', { ttlMs, resumeToken: token });
  await resumed.token();
  await cluster.advance(2 * ttlMs);
  await assertRejects(t, first.lock('job', { noWait: true }).next(), held);
  t.equal(await resumed.send('release'), null);
});

t.test('without will_confirm, regular confirmations take over the renewal, and others do not', async (t) => {
  const ttlMs = 8_000;
  const confirmEvery = async (name: string, gapMs: number): Promise<ReturnType<typeof first.lock>> => {
    const stream = first.lock(name, { ttlMs });
    await stream.token();
    for (let count = 0; count < 4; count++) {
      await cluster.advance(gapMs);
      await stream.send('confirm');
    }
    return stream;
  };
  const others = [await confirmEvery('burst', 1), await confirmEvery('rare', 0.6 * ttlMs)];
  const regular = await confirmEvery('regular', ttlMs / 8);
  await cluster.advance(ttlMs + 1);
  await assertRejects(t, regular.next(), lost);
  for (const stream of others) t.equal(await stream.send('release'), null);
});

t.test('heartbeats begin a stream, fill its silence, and end when a lock is acquired', async (t) => {
  const own = await kv.lock('job');
  const heartbeatMs = 5_000;
  const { revision: sinceRevision } = await first.put('a', '1');
  const watch = first.watch({ keys: [bytes('a')], sinceRevision, heartbeatMs });
  const waiter = first.lock('job', { heartbeatMs, ttlMs: 600_000 });
  for (let round = 0; round < 2; round++) {
    t.strictSame(await watch.next(), { changes: [], heartbeat: true });
    t.strictSame(await waiter.next(), { token: 0, validForMs: 0, heartbeat: true });
    await cluster.advance(heartbeatMs);
  }
  watch.cancel();
  await own.release();
  while ((await waiter.next())?.heartbeat === true);
  await cluster.advance(3 * heartbeatMs);
  t.equal(await waiter.send('release'), null);
});

t.test('a lock that is revoked ends its stream', async (t) => {
  const stream = first.lock('job');
  await stream.token();
  await kv.locks.delete('job');
  await cluster.advance(15_000);
  await assertRejects(t, stream.next(), lost);
});

t.test('requests out of order are rejected, and leave no lock behind', async (t) => {
  const invalid = { status: 'INVALID_ARGUMENT' };
  await assertRejects(t, first.lock().send('confirm'), invalid);
  const silent = first.lock();
  silent.call.end();
  await assertRejects(t, silent.next(), invalid);
  await assertRejects(t, first.lock('').next(), invalid);
  await assertRejects(t, first.lock(Buffer.of(0xff)).next(), invalid);
  await assertRejects(t, first.lock('job', { valueJson: 'worker' }).next(), invalid);
  const valueJson = JSON.stringify('x'.repeat(lockValueBytesMax));
  await assertRejects(t, first.lock('job', { valueJson }).next(), { ...invalid, info: { reason: 'VALUE_TOO_LARGE' } });
  await assertRejects(t, first.lock('job', { ttlMs: 15 }).next(), { ...invalid, info: { field: 'ttl_ms' } });
  const twice = first.lock('job');
  await twice.token();
  twice.call.write({ request: undefined });
  await assertRejects(t, twice.next(), invalid);
  t.equal((await kv.locks.get('job')).value, null);
});

t.test('streams are limited, cancelled ones are freed, and a stopping store sends callers elsewhere', async (t) => {
  const { address, gateway } = await gatewayFor(t, cluster, {}, 2);
  const caller = new Caller(t, address);
  const own = await kv.lock('taken');
  const [waiter, watch] = [caller.lock('taken'), caller.watch({ keys: [bytes('k')] })];
  await watch.next();
  await assertRejects(t, caller.lock('job').next(), {
    status: 'RESOURCE_EXHAUSTED',
    info: { limit: 'gateway_streams' },
  });
  waiter.cancel();
  const lock = await eventually('a stream is free', () => {
    const stream = caller.lock('job');
    return stream.next().then(
      () => stream,
      () => null,
    );
  });
  await lock.send('confirm');
  await gateway.close();
  for (const call of [watch.next(), lock.next(), caller.put('k', 'v')]) {
    await assertRejects(t, call, { status: 'UNAVAILABLE', info: { retryable: 'true', may_be_applied: 'false' } });
  }
  t.not((await kv.locks.get('job')).value, null, 'the holder can resume the lock');
  await own.release();
  t.not(await kv.lock('taken', { wait: false }), null, 'the cancelled waiter has left the queue');
});

t.test('a transaction is charged for every write that it keeps', async (t) => {
  const streams = new OpenStreams(nodeRuntime(), () => true);
  const transaction = new Caller(t, (await gatewayFor(t, cluster, { streams })).address).transaction();
  await transaction.attempt();
  const heldAfter = async (...mutations: DeepPartial<Mutation>[]): Promise<number> => {
    await transaction.send({ $case: 'flush', value: true }, { mutations });
    return streams.heldBytes;
  };
  const touch = { key: bytes('a'), op: { $case: 'touch', value: true }, ttlMs: 60_000 } as const;
  const withValue = await heldAfter(putOf('a', 'v'.repeat(100_000)));
  t.ok((await heldAfter(touch)) >= withValue, 'a touch keeps the value');
  const withSmallValue = await heldAfter(putOf('a', 'v'));
  t.ok(withSmallValue < 1_000, 'a put replaces it');
  const alternating = Array.from({ length: 50 }, () => [incrementOf('a'), touch]).flat();
  t.ok((await heldAfter(...alternating)) > 100 * alternating.length, 'small writes count with their overhead');
  t.equal(await heldAfter(putOf('a', 'v')), withSmallValue);
  transaction.cancel();
});

t.test('a transaction that can never fit into the store fails permanently', async (t) => {
  const streams = new OpenStreams(nodeRuntime(), () => true, new MemoryAccount({ bytesMax: 100_000 }));
  const transaction = new Caller(t, (await gatewayFor(t, cluster, { streams })).address).transaction();
  await transaction.attempt();
  const sent = transaction.send({ $case: 'flush', value: true }, { mutations: [putOf('a', 'v'.repeat(100_000))] });
  await assertRejects(t, sent, { status: 'INVALID_ARGUMENT', message: /memory_bytes/, info: { retryable: 'false' } });
});

t.test('under memory pressure, a large transaction is ended if its caller is silent, despite heartbeats', async (t) => {
  let checkStreams = (): void => undefined;
  const every: Runtime['every'] = (_ms, check) => {
    checkStreams = check;
    return { cancel: () => undefined };
  };
  const streams = new OpenStreams({ ...nodeRuntime(), every }, () => true);
  streams.pressureBytes = Infinity;
  const caller = new Caller(t, (await gatewayFor(t, cluster, { streams })).address);
  const [silent, active] = [caller.transaction({ heartbeatMs: 100, timeoutMs: 600_000 }), caller.transaction()];
  const flush = { $case: 'flush', value: true } as const;
  const largeValue = 'v'.repeat(sparedTransactionBytesMax);
  const small = caller.transaction();
  await small.attempt();
  await small.send(flush, { mutations: [putOf('small', 'v')] });
  while ((await silent.attempt())?.$case !== 'attempt');
  silent.call.write(TransactionRequest.create({ request: flush, mutations: [putOf('silent', largeValue)] }));
  while ((await silent.attempt())?.$case !== 'flush');
  await active.attempt();
  const advance = async (): Promise<void> => {
    await active.send(flush, { mutations: [putOf('active', largeValue)] });
    checkStreams();
  };
  await advance();
  const { heldBytes } = streams;
  for (let check = 0; check <= stalledChecksMax; check++) await advance();
  t.equal(streams.heldBytes, heldBytes, 'without pressure, a caller can take its time');

  streams.pressureBytes = 1;
  t.equal((await silent.next())?.heartbeat, true);
  await advance();
  const isEnded = t.ok(streams.heldBytes < heldBytes);
  assertMatch(t, await small.commit(), { $case: 'committed' });
  assertMatch(t, await active.commit(), { $case: 'committed' });
  const drain = async (): Promise<void> => {
    while ((await silent.next()) !== null);
  };
  if (!isEnded) silent.cancel();
  await assertRejects(t, drain(), { reason: 'SERVER_BUSY', info: { retryable: 'true', may_be_applied: 'false' } });
});
