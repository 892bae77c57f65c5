import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { messageBytesMax } from '../../../src/client/recipes/queue/limits.js';
import { claimedBytesMax, requestWritesMax } from '../../../src/frontends/gateway/limits.js';
import { decodeReceipt, encodeReceipt } from '../../../src/frontends/gateway/receipts.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import * as wire from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { startCluster } from '../../../src/testing/index.js';
import { eventually } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { bytes, Caller, type ConsumerStream, gatewayFor, incrementOf, messageOf } from './support.js';

const cluster = await startCluster({ stores: 1 });
t.teardown(() => cluster.stop());
const streams = new OpenStreams(nodeRuntime(), () => true);
const [one, two] = [await gatewayFor(t, cluster, { streams }), await gatewayFor(t, cluster)];
const [first, second] = [new Caller(t, one.address), new Caller(t, two.address)];
const kv = await cluster.connect();
t.beforeEach(() => cluster.clear());

const start = { queue: bytes('jobs'), willAccept: true, visibilityTimeoutMs: 600_000, backoffMs: [0] };
const ack = { $case: 'ack', value: true } as const;
const release = { $case: 'release', value: true } as const;
const lost = { receipt: new Uint8Array(), validForMs: 0 };
const invalid = (reason: string): object => ({ status: 'INVALID_ARGUMENT', info: { reason } });

async function accept(consumer: ConsumerStream): Promise<wire.Delivery> {
  const delivery = await consumer.nextDelivery();
  assertMatch(t, await consumer.accept(delivery), { $case: 'accepted', value: { deliveryId: delivery.deliveryId } });
  return delivery;
}

async function listJobs(): Promise<{ attempt: number; isLeased: boolean; dueAt: number }[]> {
  const listed = [];
  for await (const { attempt, isLeased, dueAt } of kv.queue('jobs').list()) listed.push({ attempt, isLeased, dueAt });
  return listed;
}

t.test('another store renews and settles a claim, also with a receipt from before a renewal', async (t) => {
  const consumer = { ...start, visibilityTimeoutMs: 8_000 };
  const stopping = await gatewayFor(t, cluster);
  await kv.enqueue('jobs', 1);
  const { receipt } = await accept(new Caller(t, stopping.address).consume('jobs', consumer));
  await stopping.gateway.close();
  const renew = async (): Promise<wire.Claim> => must((await second.renewClaims(consumer, [receipt]))[0], 'a claim');
  let { dueMs } = decodeReceipt(receipt);
  for (let moves = 0; moves < 2; moves++) {
    const before = dueMs;
    dueMs = await eventually('a renewal moves the message', async () => {
      // Concurrent renewals are what a caller causes when it retries at another store.
      const dues = (await Promise.all([renew(), renew()])).map((claim) => decodeReceipt(claim.receipt).dueMs);
      return Math.max(...dues) > before ? Math.max(...dues) : null;
    });
  }
  t.strictSame(await listJobs(), [{ attempt: 1, isLeased: true, dueAt: dueMs }]);
  for (const caller of [first, second]) await caller.settleClaims(consumer, [{ receipt, outcome: ack }]);
  t.strictSame([await listJobs(), await renew()], [[], lost]);
});

t.test('a repeated failure counts once, and an old receipt does not reach the next attempt', async (t) => {
  const consumer = { ...start, maxAttempts: 2 };
  await kv.enqueue('jobs', 1);
  const stream = first.consume('jobs', consumer);
  const { receipt } = await accept(stream);
  const outcome = { $case: 'fail', value: 'broken' } as const;
  for (const caller of [first, second]) await caller.settleClaims(consumer, [{ receipt, outcome }]);
  stream.send({ $case: 'confirm', value: true }, [receipt]);
  const retry = await accept(stream);
  assertMatch(t, retry, { attempt: 2, lastError: 'broken' });

  // The two claims could have the same due time by chance.
  const stale = encodeReceipt({ ...decodeReceipt(receipt), dueMs: decodeReceipt(retry.receipt).dueMs });
  t.strictSame(await second.renewClaims(consumer, [stale]), [lost]);
  for (const old of [ack, outcome, release]) await second.settleClaims(consumer, [{ receipt: stale, outcome: old }]);
  await second.settleClaims({ ...consumer, queue: bytes('other') }, [{ receipt: retry.receipt, outcome: ack }]);
  assertMatch(t, await listJobs(), [{ attempt: 2, isLeased: true }]);

  await second.settleClaims(consumer, [{ receipt: retry.receipt, outcome }]);
  stream.send({ $case: 'stop', value: true }, [retry.receipt]);
  t.equal(await stream.next(), null);
  t.strictSame([await kv.queue('jobs').count(), await kv.queue('jobs').deadLetters.count()], [0, 1]);
});

t.test('a delivery whose handler has not started loses no attempt with its stream', async (t) => {
  await kv.enqueue('jobs', 1);
  const unaccepted = first.consume('jobs', start);
  await unaccepted.nextDelivery();
  unaccepted.cancel();
  const unanswered = second.consume('jobs', start);
  const { receipt, attempt } = await accept(unanswered);
  unanswered.cancel();
  await first.settleClaims(start, [{ receipt, outcome: release }]);
  const last = first.consume('jobs', start);
  t.strictSame([attempt, (await accept(last)).attempt], [1, 1]);
  await first.settleClaims(start, [{ receipt, outcome: release }]);
  assertMatch(t, await listJobs(), [{ attempt: 1, isLeased: true }]);
  last.cancel();
});

t.test('the messages of earlier streams count towards the concurrency', async (t) => {
  await first.enqueue({ messages: [1, 2, 3].map((value) => messageOf('jobs', value)) });
  const earlier = first.consume('jobs', start);
  const { receipt } = await accept(earlier);
  earlier.cancel();
  const later = second.consume('jobs', { ...start, concurrency: 2 }, [receipt, receipt]);
  await accept(later);
  t.equal((await listJobs()).filter(({ isLeased }) => isLeased).length, 2);
  later.send({ $case: 'confirm', value: true }, [receipt]);
  assertMatch(t, await accept(later), { value: bytes('3') });
  later.cancel();
});

t.test('claims are limited by bytes, and those that were read are not unread data', async (t) => {
  const fitting = 6;
  const valueBytes = claimedBytesMax - fitting * messageBytesMax;
  const unfinished = [encodeReceipt({ id: Buffer.alloc(16), failures: 0, valueBytes, dueMs: 0, revision: 0 })];
  const message = { queue: bytes('jobs'), value: Buffer.alloc(messageBytesMax) };
  for (let count = 0; count < fitting + 2; count++) await first.enqueue({ messages: [message] });
  const consumer = first.consume('jobs', { ...start, willAccept: false, concurrency: 1_000 }, unfinished);
  for (let count = 0; count < fitting; count++) await consumer.nextDelivery();
  await eventually('the store holds nothing', () => streams.heldBytes === 0 || null);
  const next = consumer.nextDelivery();
  t.equal(await Promise.race([next, sleep(300, 'nothing')]), 'nothing');
  consumer.send({ $case: 'ack', value: 1 });
  t.equal((await next).deliveryId, fitting + 1);
  consumer.cancel();
});

t.test('invalid receipts and settlements are rejected', async (t) => {
  const receipt = encodeReceipt({ id: Buffer.alloc(16), failures: 0, valueBytes: 0, dueMs: 2 ** 48 - 1, revision: 0 });
  t.strictSame(await first.renewClaims(start, [receipt]), [lost]);
  for (const malformed of [receipt.subarray(1), Buffer.concat([receipt, receipt]), Buffer.alloc(receipt.length)]) {
    await assertRejects(t, first.renewClaims(start, [malformed]), invalid('MALFORMED'));
    await assertRejects(t, first.consume('jobs', start, [malformed]).next(), invalid('MALFORMED'));
  }
  await assertRejects(t, first.renewClaims(undefined, []), invalid('MISSING'));
  await assertRejects(t, first.settleClaims(start, [{ receipt, outcome: undefined }]), invalid('UNKNOWN_VALUE'));
  const tooMany = Array<Buffer>(requestWritesMax + 1).fill(receipt);
  await assertRejects(t, first.renewClaims(start, tooMany), invalid('BATCH_TOO_LARGE'));
  await kv.enqueue('jobs', 1);
  const plain = first.consume('jobs', { ...start, willAccept: false });
  await assertRejects(t, plain.accept(await plain.nextDelivery()), invalid('OUT_OF_ORDER'));
});

t.test('an atomic write enqueues once, and only if it is applied', async (t) => {
  const messages = [messageOf('jobs', 1), messageOf('jobs', 2)];
  for (const idempotencyKey of ['', 'failing']) {
    const write = { checks: [{ key: bytes('a'), revision: 1 }], idempotencyKey };
    assertMatch(t, await first.writeAndEnqueue({ write, messages }), { applied: false, failedChecks: [0] });
  }
  const write = { mutations: [incrementOf('a')], idempotencyKey: 'once' };
  const response = await first.writeAndEnqueue({ write, messages });
  t.strictSame(response.results, [{ found: false, counter: '1' }]);
  t.strictSame(await second.writeAndEnqueue({ write, messages }), response);
  const other = first.writeAndEnqueue({ write, messages: messages.slice(1) });
  await assertRejects(t, other, invalid('IDEMPOTENCY_KEY_REUSED'));
  t.strictSame((await first.writeAndEnqueue({ write: wire.WriteRequest.create(), messages })).results, []);
  t.equal(await kv.queue('jobs').count(), 4);
});
