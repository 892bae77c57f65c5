import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { ReadSnapshot } from '../../../src/client/core/history/read_snapshot.js';
import { AdminClient, type Kv } from '../../../src/client/index.js';
import { startCluster, type TestCluster } from '../../../src/testing/index.js';
import { readSnapshotsMax } from '../../../store/history/limits.js';

/** Calls with one result read one instant, although writers never pause. */

async function start(t: { teardown(fn: () => unknown): void }, splitKeys: string[], stores = 3): Promise<TestCluster> {
  const cluster = await startCluster({ stores, keyspace: { splitKeys } });
  t.teardown(() => cluster.stop());
  return cluster;
}

/** Returns the distinct results of the reads, which run beside steady writes. */
async function readBeside<T>(writes: (() => Promise<unknown>)[], reads: number, read: () => Promise<T>): Promise<T[]> {
  const state = { isDone: false };
  const writing = Promise.all(
    writes.map(async (write) => {
      while (!state.isDone) await write();
    }),
  );
  const results = new Set<T>();
  try {
    for (let round = 0; round < reads; round++) results.add(await read());
  } finally {
    state.isDone = true;
    await writing;
  }
  return [...results];
}

/** Returns a write that leaves exactly one of the keys. */
function moveAmong(kv: Kv, keys: readonly (string | [string, number])[], seed: number): () => Promise<unknown> {
  const prng = new Prng(seed);
  return () => {
    const place = prng.int(0, keys.length - 1);
    const write = kv.atomic();
    for (const [at, key] of keys.entries()) {
      if (at === place) write.set(key, { id: key[1] });
      else write.delete(key);
    }
    return write.commit();
  };
}

for (const stores of [1, 3]) {
  t.test(`getMany() sees whole transfers, with ${stores} stores`, async (t) => {
    const cluster = await start(t, ['h', 'p'], stores);
    const [writer, reader] = [await cluster.connect(), await cluster.connect()];
    const keys = ['ada', 'max', 'zoe'];
    const transfer = (from: string, to: string) => () => writer.atomic().sum(from, -5).sum(to, 5).commit();
    const writes = [transfer('ada', 'zoe'), transfer('zoe', 'max'), () => writer.increment('max', 0)];
    for (const consistency of ['linearizable', 'follower'] as const) {
      const add = async () =>
        (await reader.getMany<bigint>(keys, { consistency })).reduce((sum, { value }) => sum + (value ?? 0n), 0n);
      t.strictSame(await readBeside(writes, 15, add), [0n], consistency);
    }
  });

  t.test(`getMany() and count() find an entry that moves between shards once, with ${stores} stores`, async (t) => {
    const cluster = await start(t, ['h', 'p'], stores);
    const [writer, reader] = [await cluster.connect(), await cluster.connect()];
    const keys = ['ada', 'max', 'zoe'];
    const move = moveAmong(writer, keys, stores);
    await move();
    const find = async () => (await reader.getMany(keys)).filter(({ revision }) => revision !== null).length;
    t.strictSame(await readBeside([move], 25, find), [1]);
    t.strictSame(await readBeside([move], 15, () => reader.count({})), [1]);
  });
}

t.test('the pages of one shard are one instant', async (t) => {
  const cluster = await start(t, [], 1);
  const [writer, reader] = [await cluster.connect(), await cluster.connect()];
  const fillers = Array.from({ length: 5_000 }, (_, at) => `m${at}`);
  await writer.raw.batchWrite(fillers.map((key) => ({ type: 'set', key, value: '1', tag: 1 })));
  const move = moveAmong(writer, ['a', 'z'], 1);
  await move();
  t.strictSame(await readBeside([move], 5, () => reader.count({})), [5_001]);
  const keys = ['a', ...fillers, 'z'];
  const find = async () => (await reader.getMany(keys)).filter(({ revision }) => revision !== null).length;
  t.strictSame(await readBeside([move], 5, find), [5_001]);
});

t.test('a collection and its index count a document that moves once', async (t) => {
  const cluster = await start(t, [], 1);
  const [writer, reader] = [await cluster.connect(), await cluster.connect()];
  const open = (kv: Kv) => kv.collection('orders', { key: 'id', indexes: { byState: { on: ['state'] } } });
  const [orders, counted] = [await open(writer), await open(reader)];
  await Promise.all(Array.from({ length: 2_100 }, (_, id) => writer.set(['orders', 'm', id], 'no document')));
  await Promise.all(Array.from({ length: 150 }, (_, id) => orders.set({ id: `m${id}`, state: 'open' })));
  await orders.set({ id: 'a', state: 'a' });
  const move = (from: string, to: string) =>
    writer.transaction(async (tx) => {
      await orders.in(tx).delete(from);
      await orders.in(tx).set({ id: to, state: to });
    });
  const writes = [() => move('a', 'z').then(() => move('z', 'a'))];
  t.strictSame(await readBeside(writes, 8, () => counted.count()), [151]);
  t.strictSame(await readBeside(writes, 8, () => counted.index('byState').count()), [151]);
  t.strictSame(await readBeside(writes, 8, () => counted.index('byState').count({ prefix: ['open'] })), [150]);
});

t.test('a count needs no snapshot for the writes of other keys, and none of those of the application', async (t) => {
  const cluster = await start(t, ['m']);
  const [writer, reader] = [await cluster.connect(), await cluster.connect()];
  await writer.raw.batchWrite(Array.from({ length: 2_500 }, (_, at) => ({ type: 'set', key: `k${at}`, value: '' })));
  const move = moveAmong(writer, ['l', 'n'], 3);
  await move();
  const opened = t.capture(ReadSnapshot, 'open', ReadSnapshot.open.bind(ReadSnapshot));
  const count = () => reader.count({ start: 'k', end: 'o' });
  const others = ['a', 'z'].map((key) => () => writer.increment(key));
  t.strictSame(await readBeside(others, 10, count), [2_501]);
  t.equal(opened().length, 0);
  await Promise.all(Array.from({ length: readSnapshotsMax }, () => writer.snapshot()));
  t.strictSame(await readBeside([move], 10, count), [2_501]);
});

t.test('entries that expire together are counted together', async (t) => {
  const cluster = await start(t, [], 1);
  const kv = await cluster.connect();
  const write = kv.atomic();
  for (let at = 0; at < 4_000; at++) write.set(`k${at}`, 1, { expireIn: 1_000 });
  await write.commit();
  const counts = new Set<number>();
  while (!counts.has(0)) counts.add(await kv.count({}));
  t.notOk(counts.values().some((count) => count % 4_000 !== 0));
});

t.test('a callback can read its own key together with one that others keep writing', async (t) => {
  const cluster = await start(t, ['m']);
  const [kv, other] = [await cluster.connect(), await cluster.connect()];
  const update = async () => {
    let attempts = 0;
    const { value } = await kv.update('ada', async () => {
      if (attempts++ === 0) await other.set('ada', 0);
      else for (let round = 0; round < 5; round++) await kv.getMany(['ada', 'zoe']);
      return 1;
    });
    return value;
  };
  const writes = Array.from({ length: 6 }, () => () => other.increment('zoe'));
  t.strictSame(await readBeside(writes, 3, update), [1]);
});

t.test('an export has the entries of the instant at which it began', async (t) => {
  const kv = await (await start(t, ['h', 'p'])).connect();
  await Promise.all([kv.set('ada', 1), kv.set('max', 2)]);
  const keys: string[] = [];
  for await (const { key } of kv.raw.history.scanSnapshot({ pageSize: 1 })) {
    if (keys.push(key.toString()) === 1) await kv.atomic().delete('ada').set('zoe', 1).commit();
  }
  t.strictSame(keys, ['ada', 'max']);
});

t.test('a count goes on across a split', async (t) => {
  const cluster = await start(t, ['p']);
  const [writer, reader] = [await cluster.connect(), await cluster.connect()];
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  const move = moveAmong(writer, ['ada', 'max', 'tim', 'zoe'], 2);
  await move();
  const splitAll = async () => {
    const shards = await Array.fromAsync(admin.listShards('default'));
    for (const [at, splitKey] of ['h', 'w'].entries()) {
      await admin.splitShard({ shardId: shards[at]?.route?.shard?.shardId ?? 0, splitKey });
    }
  };
  const [counts] = await Promise.all([readBeside([move], 25, () => reader.count({})), splitAll()]);
  t.strictSame(counts, [1]);
  await writer.getMany(['max', 'zoe']);
  t.equal(writer.raw.shards().length, 4);
});

t.test('keys that nobody writes are read in one round, once the client knows the stores', async (t) => {
  const cluster = await start(t, ['h', 'p']);
  const kv = await cluster.connect();
  const keys = ['ada', 'max', 'zoe'];
  await Promise.all([kv.set('ada', 1), kv.set('zoe', 2)]);
  const countRequests = async (): Promise<number> => {
    const sum = () => kv.raw.stats().stores.reduce((total, { operations }) => total + operations, 0);
    const before = sum();
    await kv.getMany(keys);
    return sum() - before;
  };
  t.ok((await countRequests()) <= 6);
  await kv.set('other', 1);
  t.equal(await countRequests(), 3);
});
