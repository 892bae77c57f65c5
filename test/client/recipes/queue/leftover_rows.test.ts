import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { SkerryClient, SkerryError } from '../../../../src/client/index.js';
import { notificationTtlMs } from '../../../../src/client/recipes/queue/limits.js';
import { startCluster } from '../../../../src/testing/index.js';
import { assertRejects } from '../../../support/assertions.js';

const cluster = await startCluster({ stores: 1, seed: 1 });
const kv = await cluster.connect();
const raw = await SkerryClient.connect(cluster.connection);
t.afterEach(() => cluster.clear());
t.teardown(() => {
  raw.close();
  return cluster.stop();
});

async function countRows(): Promise<number> {
  const rows = [];
  for await (const row of raw.scan({})) rows.push(row);
  return rows.length;
}

t.test('an emptied queue and its dead letters leave no rows', async (t) => {
  const queue = kv.queue<number>('jobs');
  await Promise.all([queue.enqueue(1), kv.atomic().enqueue(queue, 2).commit()]);
  await kv.transaction(async (tx) => void tx.enqueue(queue, 3));
  const fail = (): Promise<void> => Promise.reject(new Error('failed'));
  let deadLetters = 0;
  const consumers = [
    queue.consume(fail, { maxAttempts: 1, onError: () => undefined }),
    queue.deadLetters.consume(() => deadLetters++),
  ];
  await cluster.advance(1_000);
  await Promise.all(consumers.map((consumer) => consumer.stop()));
  t.equal(deadLetters, 3);
  await cluster.advance(notificationTtlMs);
  t.equal(await countRows(), 0);
});

t.test('a consumer deletes the notifications of an earlier release, and still gets new messages', async (t) => {
  const queue = kv.queue<number>('jobs');
  const { key, value } = must(queue.prepareMessage(0)()[1], 'a notification');
  await raw.set(key, value);
  const seen: number[] = [];
  await using consumer = queue.consume((message) => seen.push(message.value));
  await cluster.advance(500);
  t.equal(await countRows(), 0);
  await queue.enqueue(1);
  await cluster.advance(500);
  t.strictSame(seen, [1]);
  await consumer.stop();
});

t.test('the locks, waiters and leases of a client that is cut off leave no rows', async (t) => {
  const other = await cluster.connect();
  await other.lock('job', { ttl: 2_000 });
  await other.set('leased', 1, { lease: await other.lease({ ttl: 2_000 }) });
  const waiter = assertRejects(t, other.lock('job', { ttl: 2_000, timeoutMs: 3_000 }), SkerryError);
  await cluster.advance(500);
  t.equal(await countRows(), 3);
  cluster.partition(['clients'], [1, 'placement']);
  await cluster.advance(30_000);
  await waiter;
  cluster.heal();
  t.equal(await countRows(), 0);
});
