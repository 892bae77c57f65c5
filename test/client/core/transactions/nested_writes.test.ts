import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import t from 'tap';
import { open } from '../../../../src/embedded/index.js';
import type { Transaction } from '../../../../src/client/index.js';
import { startCluster } from '../../../../src/testing/index.js';
import { assertRejects } from '../../../support/assertions.js';
import { testDirectory } from '../../../support/test_directory.js';
import { collect } from './support.js';

const cluster = await startCluster({ stores: 1, seed: 1 });
t.teardown(() => cluster.stop());
const kv = await cluster.connect({ timeoutMs: 120_000 });
const other = await cluster.connect({ timeoutMs: 120_000 });
const orders = await kv.collection('orders', { key: 'id', indexes: { byItem: { on: ['item'] } } });
await orders.set({ id: 1, item: 'vase' });
await kv.at('view').set('old', 1);
await kv.enqueue('jobs', 1);

const nested = { code: 'INVALID_ARGUMENT', details: { reason: 'NESTED_WRITE' }, message: /through its `tx`/ };
const readAll = (): Promise<unknown> =>
  collect(kv.raw.scan({ keysOnly: false })).then((rows) => rows.filter(({ expiresAtMs }) => expiresAtMs === 0));
const set = { type: 'set', key: 'new', value: '1' } as const;

const writes: Record<string, () => Promise<unknown>> = {
  set: () => kv.set('new', 1),
  create: () => kv.create('new', 1),
  update: () => kv.update('new', () => 1),
  increment: () => kv.increment('new'),
  touch: () => kv.at('view').touch('old', 60_000),
  delete: () => kv.at('view').delete('old'),
  deleteRange: () => kv.deleteRange({ prefix: ['view'] }),
  clear: () => kv.at('view').clear(),
  atomic: () => kv.atomic().set('new', 1).commit(),
  enqueue: () => kv.enqueue('jobs', 1),
  'queue.enqueue': () => kv.queue('jobs').enqueue(1),
  'queue.delete': () => kv.queue('jobs').delete(['0'.repeat(32)]),
  'queue.moveTo': () => kv.queue('jobs').moveTo(kv.queue('other')),
  'queue.clear': () => kv.queue('jobs').clear(),
  'collection.set': () => orders.set({ id: 2 }),
  'collection.create': () => orders.create({ id: 2 }),
  'collection.update': () => orders.update(1, () => null),
  'collection.touch': () => orders.touch(1, 60_000),
  'collection.delete': () => orders.delete(1),
  'collection.clear': () => orders.clear(),
  'collection.dropIndex': () => orders.dropIndex('byItem'),
  'raw.set': () => kv.raw.set('new', '1'),
  'raw.delete': () => kv.raw.delete('new'),
  'raw.compareAndSwap': () => kv.raw.compareAndSwap('new', null, '1'),
  'raw.batchWrite': () => kv.raw.batchWrite([set]),
  'raw.write': () => kv.raw.write({ mutations: [set] }),
  'raw.deleteRange': () => kv.raw.deleteRange({ start: 'a' }),
  'raw.transaction': () => kv.raw.transaction((tx) => tx.add(set)),
  transaction: () => kv.transaction(async (tx) => void tx.set('new', (await tx.get('new')).value ?? 1)),
};

const surroundings: Record<string, (inside: () => unknown) => Promise<unknown>> = {
  transaction: (inside) => kv.transaction(async (tx) => void tx.set('outer', (await inside()) ?? 1)),
  'read-only transaction': (inside) => kv.transaction(inside, { readOnly: true }),
  'raw transaction': (inside) => kv.raw.transaction(inside),
  update: (inside) => kv.update('outer', async () => (await inside()) ?? 1),
  'update of a document': (inside) => orders.update(3, async () => ({ id: 3, seen: await inside() })),
};

for (const [name, write] of Object.entries(writes)) {
  t.test(`a callback cannot write through its client: ${name}`, async (t) => {
    const before = await readAll();
    for (const run of Object.values(surroundings)) {
      await assertRejects(t, run(write), nested);
      await assertRejects(
        t,
        run(() => write().catch(() => undefined)),
        nested,
      );
      await assertRejects(
        t,
        run(() => void write()),
        nested,
      );
    }
    t.strictSame(await readAll(), before);
  });
}

t.test('a callback of another connection does not hide the one around it', async (t) => {
  const inner = (): Promise<unknown> => other.transaction(() => kv.set('new', 1)).catch(() => undefined);
  await assertRejects(t, kv.transaction(inner), nested);
});

t.test('a callback that has outlived its transaction still cannot write', async (t) => {
  const controller = new AbortController();
  const late = Promise.withResolvers<unknown>();
  const body = async (): Promise<void> => {
    controller.abort();
    await kv.get('new');
    late.resolve(kv.set('new', 1));
  };
  await assertRejects(t, kv.transaction(body, { signal: controller.signal }), { code: 'ABORTED' });
  await assertRejects(t, late.promise, nested);
});

t.test('a callback can read, check, open a collection, lock, and write through another connection', async (t) => {
  await kv.at('notes').set([1], { id: 1, text: 'a' });
  const found = await kv.transaction(async (tx) => {
    await kv
      .atomic()
      .check(await kv.get('new'))
      .commit();
    await kv.transaction((inner) => inner.get('new'));
    await other.set('elsewhere', 1);
    await (await kv.lock('lock')).release();
    const notes = await kv.collection('notes', { key: 'id', indexes: { byText: { on: ['text'], unique: true } } });
    tx.set('allowed', 1);
    return notes.index('byText').get(['a']);
  });
  t.strictSame([found.key, (await kv.get('allowed')).value], [[1], 1]);
});

t.test('work that a callback starts can write once the callback has finished', async (t) => {
  const finished = Promise.withResolvers<undefined>();
  const later: Promise<unknown>[] = [];
  for (const run of Object.values(surroundings)) {
    await run(() => {
      later.push(finished.promise.then(() => kv.increment('later')));
      later.push(new Promise((resolve) => setImmediate(() => resolve(kv.increment('later')))));
    });
  }
  await orders.update(4, () => {
    later.push(Promise.resolve().then(() => kv.increment('later')));
    return { id: 4 };
  });
  finished.resolve(undefined);
  await Promise.all(later);
  t.equal((await kv.get('later')).value, BigInt(later.length));
});

// A simulated timer does not inherit a context, so this test needs real timers and sockets.
t.test('upkeep, consumers and other callers write while the callback that started them runs', async (t) => {
  await using db = await open(testDirectory(t));
  const paused = Promise.withResolvers<undefined>();
  const outside = paused.promise.then(() => Promise.all([db.update('a', () => 1), db.enqueue('jobs', 1)]));
  await db.transaction(async (tx) => {
    const handled = Promise.withResolvers<unknown>();
    await using consumer = db.queue('jobs').consume(() => handled.resolve(db.set('handled', 1)));
    const lock = await db.lock('lock');
    const heard = new Promise((resolve) => lock.signal.addEventListener('abort', () => resolve(db.set('heard', 1))));
    const waiter = db.lock('lock');
    paused.resolve(undefined);
    await Promise.all([outside, handled.promise, lock.release(), heard]);
    await (await waiter).release();
    await consumer.stop();
    tx.set('done', 1);
  });
  t.strictSame(
    (await db.getMany(['a', 'handled', 'heard', 'done'])).map(({ value }) => value),
    [1, 1, 1, 1],
  );
});

t.test('a timer that a callback has started does not keep its attempt in memory', async (t) => {
  setFlagsFromString('--expose-gc');
  const collectGarbage = runInNewContext('gc') as () => void;
  const attempts: WeakRef<object>[] = [];
  const startTimer = (): void => t.teardown(clearInterval.bind(null, setInterval(Date.now, 3_600_000)));
  await kv.transaction(async (tx: Transaction) => {
    attempts.push(new WeakRef(tx.state.raw), new WeakRef(tx.state.order));
    await orders.in(tx).update(5, () => (startTimer(), { id: 5 }));
  });
  await cluster.advance(60_000);
  collectGarbage();
  t.strictSame(
    attempts.map((attempt) => attempt.deref() === undefined),
    [true, true],
  );
});
