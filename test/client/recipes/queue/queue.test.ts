import t from 'tap';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { createKv } from '../../../../src/client/kv/kv.js';
import { must } from '../../../../src/base/assert.js';
import { codecs, connect, type Delivery, type Kv, type Queue, SkerryError } from '../../../../src/client/index.js';
import { assertMatch, assertThrows } from '../../../support/assertions.js';
import { errorOf } from '../../support/set_up.js';
import { SimWorld } from '../../support/sim_world.js';
import { hasAllRounds } from '../../../support/rounds.js';

const world = await SimWorld.start({ splitKeys: ['m'] });
const hashed = await SimWorld.start({ shards: 4 });
const quiet = { onError: (): void => undefined };
/** Set SKERRY_QUEUE_MESSAGES=10000 for a larger run of the test with faults. */
const messageCount = Number(process.env['SKERRY_QUEUE_MESSAGES'] ?? 400);

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

async function drained(queue: Queue, where = world): Promise<void> {
  while ((await queue.count()) > 0) await where.pass(200);
}

/** A handler that never finishes, and a promise of its first delivery. */
function hangingHandler(): {
  handler: (message: Delivery<unknown>) => Promise<void>;
  started: Promise<Delivery<unknown>>;
} {
  let start: (message: Delivery<unknown>) => void = () => undefined;
  const started = new Promise<Delivery<unknown>>((resolve) => (start = resolve));
  return { handler: (message) => new Promise(() => start(message)), started };
}

for (const [name, where] of Object.entries({ ordered: world, hashed })) {
  await where.test(t, `${name}: one consumer receives messages in order, and they are not entries`, async (t, kv) => {
    const queue = kv.at('{}').queue<number>('order');
    await queue.enqueue(99, { delay: 2_000 });
    const ids = await Promise.all([0, 1, 2, 3, 4].map((value) => queue.enqueue(value)));
    await kv.enqueue(['{}', 'order', '}'], 'for another queue');
    t.strictSame([await kv.count({}), await all(kv.list({})), await queue.count()], [0, [], 6]);
    assertMatch(t, await all(queue.list({ limit: 1 })), [{ id: ids[0], value: 0, attempt: 1, isLeased: false }]);
    const seen: number[] = [];
    queue.consume(({ value }) => seen.push(value));
    await where.pass(1_000);
    t.strictSame(seen, [0, 1, 2, 3, 4], 'the delayed message is not due yet');
    await queue.enqueue(5);
    await where.pass(300);
    t.equal(seen.at(-1), 5, 'an idle consumer is notified before its next poll');
    await drained(queue, where);
    t.equal(seen.at(-1), 99);
  });
}

await world.test(t, 'a consumer whose watch fails opens another one', async (t) => {
  const client = await KeyspaceClient.connect(world.options());
  await using kv = createKv(client);
  const watch = client.watch.bind(client);
  let watches = 0;
  client.watch = (what, options) => {
    if (++watches <= 2) throw new SkerryError('INTERNAL', 'the watch failed');
    return watch(what, options);
  };
  const queue = kv.queue<number>('rewatched');
  const seen: number[] = [];
  const errors: unknown[] = [];
  queue.consume(({ value }) => seen.push(value), { onError: (error) => void errors.push(error) });
  await world.pass(1_000);
  await queue.enqueue(1);
  await world.pass(300);
  t.strictSame(seen, [1], 'it is notified before its next poll');
  assertMatch(t, errors[0], { code: 'INTERNAL' });
  t.equal(watches, 3);
});

await world.test(t, 'an atomic write enqueues only if it commits', async (t, kv) => {
  const mail = kv.queue<{ to: number }>('mail');
  const notes = kv.typed(codecs.text);
  const unseen = await notes.get('a');
  for (const to of [1, 2]) await notes.atomic().check(unseen).set('a', 'x').enqueue(mail, { to }).commit();
  await kv.atomic().enqueue('mail', { to: 3 }, { delay: 10 }).commit();
  t.strictSame(
    (await all(mail.list())).map(({ value }) => value.to),
    [1, 3],
  );
  await mail.clear();
  t.equal(await kv.raw.count({ prefix: Buffer.concat([Buffer.of(0xfc), Buffer.from('\x02{\0\x01\x02mail')]) }), 0);
});

await world.test(t, 'a transaction enqueues once if it commits, however often its callback runs', async (t, kv) => {
  const queue = kv.at('shop').queue<number>('tickets');
  const drawTicket = (): Promise<void> =>
    kv.transaction(async (tx) => {
      const ticket = ((await tx.get<number>('last ticket')).value ?? 0) + 1;
      tx.set('last ticket', ticket);
      if (ticket % 2 === 0) tx.enqueue(queue, ticket);
      else tx.at('shop').enqueue('tickets', ticket, { delay: 5 });
      if (ticket > 10) throw new Error('sold out');
    });
  await Promise.allSettled(Array.from({ length: 12 }, drawTicket));
  const tickets = (await all(queue.list())).map(({ value }) => value);
  t.strictSame(
    tickets.sort((a, b) => a - b),
    [1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
  );
});

await world.test(t, 'a failed message is retried with backoff, and then dead-lettered', async (t, kv) => {
  const queue = kv.queue('retries');
  const id = await queue.enqueue('poison');
  const attempts: { atMs: number; attempt: number; lastError: string | null }[] = [];
  const errors: unknown[] = [];
  const fail = ({ attempt, lastError }: Delivery<unknown>): never => {
    attempts.push({ atMs: world.clock.nowMs, attempt, lastError });
    throw new Error(`failure ${attempt}`);
  };
  queue.consume(fail, {
    maxAttempts: 4,
    backoff: [100, 1_000],
    onError: (_, at) => errors.push(at),
  });
  await drained(queue);
  assertMatch(t, attempts, [
    { attempt: 1, lastError: null },
    { attempt: 2, lastError: 'failure 1' },
    { attempt: 3, lastError: 'failure 2' },
    { attempt: 4, lastError: 'failure 3' },
  ]);
  const gaps = attempts.slice(1).map(({ atMs }, at) => atMs - must(attempts[at], 'an attempt').atMs);
  t.strictSame(
    gaps.map((gapMs) => (gapMs >= 1_000 ? 1_000 : gapMs >= 100 ? 100 : 0)),
    [100, 1_000, 1_000],
  );
  t.strictSame(errors, [id, id, id, id]);
  assertMatch(t, await all(queue.deadLetters.list()), [{ id, value: 'poison', attempt: 1, lastError: 'failure 4' }]);
});

await world.test(t, 'deadLetter names another queue or discards, also for an unreadable value', async (t, kv) => {
  const unreadable = kv.typed({ tag: 16, encode: () => Buffer.of(1), decode: () => 1 });
  for (const deadLetter of ['failed', null]) {
    await unreadable.enqueue('custom', 1);
    const queue = kv.queue('custom');
    const consumer = queue.consume(() => t.fail('delivered'), { ...quiet, maxAttempts: 1, deadLetter });
    await drained(queue);
    await consumer.stop();
    assertMatch(t, await all(unreadable.queue('failed').list()), {
      length: 1,
      0: { value: 1, lastError: /codec tag 16/ },
    });
    t.equal(await queue.deadLetters.count(), 0);
  }
});

await world.test(t, 'a message stays hidden while its handler runs, until its consumer is cut off', async (t, kv) => {
  await using isolated = await connect(world.options(world.newProcess(), 'isolated'));
  const { handler, started } = hangingHandler();
  isolated.queue('slow').consume(handler, { ...quiet, visibilityTimeout: 1_000 });
  await kv.enqueue('slow', 'job');
  const { signal } = await started;
  const seen: unknown[] = [];
  kv.queue('slow').consume(({ attempt }) => seen.push({ attempt, aborted: signal.aborted }));
  await world.pass(4_000);
  t.strictSame([seen, signal.aborted], [[], false]);
  for (const { name } of world.cluster.stores) world.cluster.net.cut('isolated', name);
  await drained(kv.queue('slow'));
  t.strictSame(seen, [{ attempt: 2, aborted: true }]);
  world.cluster.net.healAll();
});

await world.test(t, 'without renewal, a message whose handlers hang is dead-lettered', async (t, kv) => {
  const queue = kv.queue('hanging');
  const { handler, started } = hangingHandler();
  queue.consume(handler, { concurrency: 3, visibilityTimeout: 1_000, renew: false, maxAttempts: 2 });
  await queue.enqueue('job');
  await drained(queue);
  t.ok((await started).signal.aborted);
  assertMatch(t, await all(queue.deadLetters.list()), [{ lastError: /visibility timeout/ }]);
});

await world.test(
  t,
  'stop() waits for the running handlers, of which there are at most `concurrency`',
  async (t, kv) => {
    const queue = kv.queue('stop');
    for (let i = 0; i < 5; i++) await queue.enqueue(i);
    let started = 0;
    const consumer = queue.consume(() => world.pass(1_000 + ++started), { concurrency: 3 });
    await world.pass(500);
    await consumer.stop();
    t.strictSame([started, await queue.count()], [3, 2]);
  },
);

await world.test(t, 'close() aborts the consumers', async (t) => {
  const kv = await connect(world.options());
  const { handler, started } = hangingHandler();
  const consumer = kv.queue('close').consume(handler);
  await kv.enqueue('close', 'job');
  const { signal } = await started;
  await kv.close();
  await consumer.done;
  assertMatch(t, signal.reason, { code: 'CLIENT_CLOSED' });
  assertThrows(t, () => kv.queue('close').consume(handler), { code: 'CLIENT_CLOSED' });
});

await world.test(t, 'invalid arguments are rejected', async (t, kv) => {
  const queue = kv.queue('invalid');
  const options = {
    concurrency: 0,
    visibilityTimeout: 10,
    maxAttempts: 1.5,
    backoff: [],
    deadLetter: 'invalid',
    onError: 'log',
    retries: 3,
  };
  for (const [field, value] of Object.entries(options)) {
    assertThrows(
      t,
      () => queue.consume(() => undefined, { [field]: value }),
      { code: 'INVALID_ARGUMENT', message: new RegExp(field) },
      field,
    );
  }
  assertThrows(t, () => kv.queue([]), { code: 'INVALID_ARGUMENT' });
  assertMatch(t, await errorOf(queue.enqueue(1, { delay: NaN })), { details: { field: 'delay' } });
  assertMatch(t, await errorOf(queue.enqueue(null)), { details: { reason: 'VALUE_MISSING' } });
  assertMatch(t, await errorOf(queue.enqueue('x'.repeat(2 ** 20))), { details: { reason: 'VALUE_TOO_LARGE' } });
});

function fill(kv: Kv, name: string, count: number): Promise<unknown> {
  return Promise.all(Array.from({ length: count }, (_, i) => kv.enqueue(name, i, { timeoutMs: 60_000 })));
}

if (hasAllRounds) {
  await world.test(t, 'many consumers handle each message once, and lose few claims to each other', async (t, kv) => {
    const count = 300;
    await fill(kv, 'shared', count);
    const shardId = must(world.shardIds().at(-1), 'the shard of the queues');
    const machine = must(world.leaderOf(shardId).store?.replicas.machine(shardId), 'the shard');
    const before = machine.writeCount;
    const seen: unknown[] = [];
    const clients = await Promise.all(Array.from({ length: 12 }, () => connect(world.options())));
    for (const client of clients) client.queue('shared').consume(({ value }) => seen.push(value));
    await drained(kv.queue('shared'));
    t.strictSame([seen.length, new Set(seen).size], [count, count]);
    // A message takes two writes. It would take 13 if all consumers claimed the first one.
    const writes = (machine.writeCount - before) / count;
    t.ok(writes < 3, `${writes} writes per message`);
    await Promise.all(clients.map((client) => client.close()));
  });
}

await world.test(t, 'no message is lost when a consumer dies and a store is killed', async (t, kv) => {
  await fill(kv, 'faults', messageCount);
  const seen = new Set<unknown>();
  let deliveries = 0;
  const options = { concurrency: 8, visibilityTimeout: 8_000 };
  const crashing = await connect(world.options());
  const { handler, started } = hangingHandler();
  crashing.queue('faults').consume(handler, options);
  await started;
  crashing.raw.close();
  const clients = await Promise.all(Array.from({ length: 16 }, () => connect(world.options())));
  const handle = async ({ value }: Delivery<unknown>): Promise<void> => {
    seen.add(value);
    if (++deliveries === messageCount / 2) world.leaderOf(must(world.shardIds().at(-1), 'a shard')).kill();
    await world.pass(5);
  };
  for (const client of clients) client.queue('faults').consume(handle, options);
  await drained(kv.queue('faults'));
  t.equal(seen.size, messageCount);
  t.equal(deliveries, messageCount, 'an election is shorter than the visibility timeout');
  t.equal(await kv.queue('faults').deadLetters.count(), 0);
  await Promise.all([crashing, ...clients].map((client) => client.close()));
});
