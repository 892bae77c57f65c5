import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import t from 'tap';
import type { Test } from 'tap';
import { valueBytesMax } from '../../src/base/limits.js';
import { AdminClient, codecs, connect, SkerryError } from '../../src/client/index.js';
import { startCluster, type TestCluster, type TestClusterOptions } from '../../src/testing/index.js';
import { assertRejects, assertThrows } from '../support/assertions.js';
import { furtherTest } from '../support/rounds.js';

async function clusterFor(t: Test, options?: TestClusterOptions): Promise<TestCluster> {
  const cluster = await startCluster(options);
  t.teardown(() => cluster.stop());
  return cluster;
}

/** The code of the SkerryError that a promise rejects with. */
async function codeOf(promise: Promise<unknown>): Promise<string> {
  try {
    await promise;
  } catch (error) {
    if (error instanceof SkerryError) return error.code;
    throw error;
  }
  return 'none';
}

async function leaderOf(cluster: TestCluster): Promise<number> {
  const admin = await AdminClient.connect(cluster.connection);
  for await (const { route } of admin.listShards('default')) {
    admin.close();
    return route?.leaderStoreId ?? 0;
  }
  throw new Error('the keyspace has no shard');
}

t.test('now() follows advance() and agrees with expiry times', async (t) => {
  const cluster = await clusterFor(t);
  const kv = await cluster.connect();
  const hourMs = 3_600_000;
  const startMs = cluster.now();
  await cluster.advance(hourMs);
  const beforeMs = cluster.now();
  t.ok(beforeMs >= startMs + hourMs);
  await kv.set('key', 1, { expireIn: hourMs });
  const writtenMs = ((await kv.get('key')).expiresAt ?? 0) - hourMs;
  t.ok(writtenMs > beforeMs - 1_000 && writtenMs < cluster.now() + 1_000);
});

furtherTest(t, 'time advances by itself and can be skipped', async (t) => {
  const cluster = await clusterFor(t);
  const kv = await cluster.connect();
  t.strictSame(
    cluster.stores.map(({ id }) => id),
    [1, 2, 3],
  );
  await t.test('an entry expires while a client watches it', async (t) => {
    const changes = kv.watch('soon')[Symbol.asyncIterator]();
    await changes.next();
    await kv.set('soon', 1, { expireIn: 50 });
    let last: string | undefined;
    // The watch may skip the intermediate state.
    while (last !== 'expire') last = (await changes.next()).value?.at(-1)?.type;
    t.equal(last, 'expire');
    await changes.return?.();
  });
  await t.test('an entry expires after a day and not before', async (t) => {
    const dayMs = 24 * 3_600_000;
    await kv.set('session', 1, { expireIn: dayMs });
    await cluster.advance(dayMs - 60_000);
    t.equal((await kv.get('session')).value, 1);
    await cluster.advance(60_000);
    t.equal((await kv.get('session')).value, null);
  });
  await t.test('a held lock does not expire', async (t) => {
    await using lock = await kv.lock('job');
    await cluster.advance(60_000);
    t.notOk(lock.signal.aborted);
  });
  await t.test('expiresAt follows the clock of this process', async (t) => {
    await cluster.clear();
    const other = await clusterFor(t);
    const own = await other.connect();
    const before = Date.now();
    await own.set('x', 1, { expireIn: 600_000 });
    const { expiresAt } = await own.get('x');
    t.ok(Math.abs((expiresAt ?? 0) - before - 600_000) < 15_000, `${expiresAt ?? 'never'} after ${before}`);
  });
});

t.test('faults', async (t) => {
  const cluster = await clusterFor(t, { seed: 7 });
  const kv = await cluster.connect();
  t.afterEach(() => cluster.clear());

  await t.test('the majority continues without a partitioned leader', async (t) => {
    await kv.set('x', 1);
    const alone = await leaderOf(cluster);
    const others = [1, 2, 3].filter((id) => id !== alone);
    cluster.partition([alone], others);
    const write = kv.set('x', 2);
    await cluster.advance(5_000);
    await write;
    t.equal((await kv.get('x')).value, 2);
    t.ok(others.includes(await leaderOf(cluster)), 'another store leads');
    cluster.heal();
    t.equal((await kv.get('x')).value, 2);
  });

  await t.test('partitioned clients reach no server until the network heals', async (t) => {
    cluster.partition(['clients'], [1, 2, 3, 'placement']);
    const read = codeOf(kv.get('x', { timeoutMs: 2_000 }));
    await cluster.advance(2_000);
    t.equal(await read, 'DEADLINE_EXCEEDED');
    cluster.heal();
    t.equal((await kv.get('x')).value, null);
  });

  await t.test('written data survives a crash of all stores', async (t) => {
    await kv.set('x', 3);
    await Promise.all(cluster.stores.map((store) => store.kill()));
    const read = kv.get('x');
    await Promise.all(cluster.stores.map((store) => store.start()));
    await cluster.advance(3_000);
    t.equal((await read).value, 3);
  });

  await t.test('a stalled leader is replaced and can rejoin', async (t) => {
    await kv.set('x', 4);
    const stalled = cluster.stores.find(({ id }) => id === 1);
    await stalled?.stall();
    const write = kv.set('x', 5);
    await cluster.advance(5_000);
    await write;
    await stalled?.start();
    t.equal((await kv.get('x')).value, 5);
  });
});

furtherTest(t, 'a test may write more than a few large values', async (t) => {
  const cluster = await clusterFor(t, { stores: 1 });
  const kv = await cluster.connect();
  const value = Buffer.alloc(valueBytesMax);
  for (let n = 0; n < 10; n++) await kv.typed(codecs.bytes).set('large', value);
  t.equal((await kv.typed(codecs.bytes).get('large')).value?.length, valueBytesMax);
});

furtherTest(t, 'clear() empties all keyspaces', async (t) => {
  const cluster = await clusterFor(t, { keyspace: { splitKeys: ['m'] } });
  const admin = await AdminClient.connect(cluster.connection);
  await admin.createKeyspace('hashed', { hash: true, shards: 2, wait: true });
  admin.close();
  const clients = [await cluster.connect(), await cluster.connect({ keyspace: 'hashed' })];
  for (const kv of clients) for (const key of ['a', 'z', ['user', 7]]) await kv.set(key, 1);
  await clients[0]?.lock('migrate');
  await cluster.stores[2]?.kill();
  await cluster.clear();
  for (const kv of clients) {
    for (const key of ['a', 'z', ['user', 7]]) t.equal((await kv.get(key)).value, null);
  }
  t.ok(await clients[0]?.lock('migrate', { wait: false }), 'the lock is free');
});

t.test('stop() leaves no timers and no hanging operations', async (t) => {
  const timers = (): number => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length;
  const before = timers();
  const cluster = await startCluster();
  const kv = await cluster.connect();
  const own = await connect(cluster.connection);
  const changes = kv.watch('x')[Symbol.asyncIterator]();
  await changes.next();
  const next = codeOf(changes.next());
  await cluster.stop();
  t.equal(await next, 'CLIENT_CLOSED');
  t.equal(timers(), before, 'no timer keeps this process');
  t.equal(await codeOf(kv.get('x')), 'CLIENT_CLOSED');
  // The cluster does not close this client, so only its deadline ends the request.
  const late = codeOf(own.get('x', { timeoutMs: 100 }));
  const kept = setTimeout(() => undefined, 30_000);
  t.equal(await late, 'DEADLINE_EXCEEDED');
  clearTimeout(kept);
  await own.close();
});

t.test('concurrent clusters are independent, and a seed repeats the random choices', async (t) => {
  const clusters = await Promise.all([5, 5, 6].map((seed) => clusterFor(t, { seed })));
  const clients = await Promise.all(clusters.map((cluster) => cluster.connect()));
  await Promise.all(clients.map((kv, i) => kv.set('x', i)));
  t.strictSame(await Promise.all(clients.map(async (kv) => (await kv.get('x')).value)), [0, 1, 2]);
  const [a, b, c] = clients.map((kv) => kv.raw.clusterId);
  t.equal(a, b);
  t.not(a, c);
});

t.test('rejects invalid arguments', async (t) => {
  const cluster = await clusterFor(t, { stores: 1 });
  const invalid = { code: 'INVALID_ARGUMENT' };
  for (const groups of [[[1]], [[1], []], [[1], [1]], [[1], [2]]])
    assertThrows(t, () => cluster.partition(...groups), invalid);
  for (const ms of [-1, NaN, Infinity]) await assertRejects(t, cluster.advance(ms), invalid);
  for (const options of [{ stores: 0 }, { stores: 100 }, { seed: 0.5 }])
    await assertRejects(t, startCluster(options), invalid);
});

t.test('placement notices a partition within one long advance()', async (t) => {
  const cluster = await clusterFor(t, { seed: 3 });
  const admin = await AdminClient.connect(cluster.connection);
  cluster.partition([3], [1, 2]);
  await cluster.advance(3_600_000);
  const unreachable = (await admin.listStores()).filter((store) => store.unreachable === true);
  t.equal(unreachable.length, 1);
  admin.close();
});

t.test('placement replaces the replicas of a crashed store within one long advance()', async (t) => {
  const cluster = await clusterFor(t, { stores: 4, seed: 3, keyspace: { shards: 4 } });
  const admin = await AdminClient.connect(cluster.connection);
  await cluster.stores[0]?.kill();
  await cluster.advance(3_600_000);
  t.strictSame(await admin.listShards({ keyspace: 'default', storeId: 1 }), []);
  admin.close();
});

t.test('a stopped cluster leaves nothing in memory', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const stopped = await (async () => {
    const cluster = await startCluster();
    await (await cluster.connect()).set('key', 'value');
    await cluster.stop();
    return new WeakRef(cluster);
  })();
  // The last packets and the timeouts of the closed connections are still due.
  for (let round = 0; round < 20 && stopped.deref() !== undefined; round++) {
    await sleep(250);
    collect();
  }
  t.equal(stopped.deref(), undefined);
});
