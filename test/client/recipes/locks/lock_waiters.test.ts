import t from 'tap';
import { Prng } from '../../../../src/base/prng.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { nullOn, SkerryError } from '../../../../src/client/errors.js';
import { KeyCodec } from '../../../../src/client/kv/key_codec.js';
import { createKv, type Kv } from '../../../../src/client/kv/kv.js';
import { lockQueueEntriesMax, lockWaitersMax } from '../../../../src/client/limits.js';
import { sharedScanRowsMax } from '../../../../src/client/recipes/locks/empty_queues.js';
import { LockQueue, type LockQueueEntry } from '../../../../src/client/recipes/locks/lock_queue.js';
import { must } from '../../../../src/base/assert.js';
import { assertMatch, assertRejects } from '../../../support/assertions.js';
import { rounds } from '../../../support/rounds.js';
import { errorOf } from '../../support/set_up.js';
import { SimWorld } from '../../support/sim_world.js';

const world = await SimWorld.start({ splitKeys: ['m'] });

interface CountingClient extends AsyncDisposable {
  readonly kv: Kv;
  readonly client: KeyspaceClient;
  readonly counts: { writes: number; scans: number; rows: number };
}

async function connectCounting(): Promise<CountingClient> {
  const client = await KeyspaceClient.connect(world.options());
  const counts = { writes: 0, scans: 0, rows: 0 };
  for (const method of ['write', 'release'] as const) {
    const write = client[method].bind(client);
    client[method] = (...call) => {
      counts.writes++;
      return write(...call);
    };
  }
  const scanPages = client.scanPages.bind(client);
  client.scanPages = async function* (...call) {
    counts.scans++;
    for await (const rows of scanPages(...call)) {
      counts.rows += rows.length;
      yield rows;
    }
  };
  const kv = createKv(client);
  return { kv, client, counts, [Symbol.asyncDispose]: () => kv.close() };
}

const countEntries = (kv: Kv, name: string): Promise<number> =>
  kv.raw.count(KeyCodec.whole.waitQueue(name).encodeRange({}));

await world.test(t, 'a burst of calls is limited, shares an entry, and costs one write each', async (t, other) => {
  await using waiter = await connectCounting();
  const held = await other.lock('burst');
  const order: number[] = [];
  const [served, impatient] = [50, new AbortController()];
  const take = async (at: number): Promise<void> => {
    const lock = await waiter.kv.lock('burst', { signal: at < served ? undefined : impatient.signal });
    order.push(at);
    await lock.release();
  };
  const calls = Array.from({ length: lockWaitersMax }, (_, at) => take(at).catch(nullOn('ABORTED')));
  assertMatch(t, await errorOf(take(-1)), { code: 'CLIENT_OVERLOADED', retryable: true });
  t.equal(await waiter.kv.lock('burst', { wait: false }), null, 'a call that does not wait is not refused');
  await world.pass(100);
  t.equal(await countEntries(other, 'burst'), 1);
  impatient.abort();
  await held.release();
  await Promise.all(calls);
  t.strictSame(order, [...calls.keys()].slice(0, served));
  t.equal(waiter.counts.writes, served + 3, 'besides a failed attempt, the entry and the last release');
  t.equal(await countEntries(other, 'burst'), 0);
});

await world.test(t, 'a waiter reads a constant number of rows', async (t, kv) => {
  await using a = await connectCounting();
  await using b = await connectCounting();
  const held = await kv.lock('alternating');
  const [calls, order]: [Promise<void>[], number[]] = [[], []];
  for (let at = 0; at < 20; at++) {
    calls.push((at % 2 === 0 ? a : b).kv.lock('alternating').then((lock) => (order.push(at), lock.release())));
    await world.pass(50);
  }
  t.equal(await countEntries(kv, 'alternating'), calls.length);
  await held.release();
  await Promise.all(calls);
  t.strictSame(order, [...calls.keys()]);
  t.ok(a.counts.rows + b.counts.rows <= 3 * calls.length);
});

await world.test(t, 'concurrent calls share a scan, and overtake no waiter of a free lock', async (t, kv) => {
  await using caller = await connectCounting();
  const names = Array.from({ length: 50 }, (_, at) => ['shared', at]);
  const findRefused = async (): Promise<number[]> => {
    const locks = await Promise.all(names.map((name) => caller.kv.lock(name, { wait: false })));
    for (const lock of locks) await lock?.release();
    return [...locks.keys()].filter((at) => locks[at] === null);
  };
  const addWaiter = (at: number, owner = 0): Promise<unknown> =>
    kv.raw.set(KeyCodec.whole.waitQueue(['shared', at]).encode(String(owner).padStart(24, '0')), '');
  await findRefused();
  caller.counts.scans = 0;
  t.strictSame([await findRefused(), caller.counts.scans], [[], 1]);
  for (const at of [0, 20, 49]) await addWaiter(at);
  t.strictSame(await findRefused(), [0, 20, 49]);
  for (let owner = 1; owner <= sharedScanRowsMax; owner++) await addWaiter(0, owner);
  t.strictSame(await findRefused(), [0, 20, 49], 'also if the scan ends before their entries');
});

await world.test(t, 'an entry of cluster version 13 keeps its place among the others', async (t, kv) => {
  const entry = KeyCodec.whole.waitQueue('mixed').encode('0'.repeat(24));
  const held = await kv.lock('mixed');
  const earlier = kv.lock('mixed');
  await world.pass(100);
  await kv.raw.set(entry, '');
  const later = kv.lock('mixed');
  await world.pass(100);
  await held.release();
  await (await earlier).release();
  await world.pass(1_000);
  t.equal((await kv.locks.get('mixed')).revision, null);
  await kv.raw.delete(entry);
  await (await later).release();
});

await world.test(t, 'a busy group yields to an entry that a concurrent join has put ahead of it', async (t, kv) => {
  const entry = KeyCodec.whole.waitQueue('overtaken').encode(`!${'0'.repeat(23)}`);
  const held = await kv.lock('overtaken');
  const calls = [kv.lock('overtaken')];
  await world.pass(100);
  await kv.raw.set(entry, '');
  calls.push(kv.lock('overtaken'));
  await world.pass(100);
  await held.release();
  await world.pass(1_000);
  t.equal((await kv.locks.get('overtaken')).revision, null);
  await kv.raw.delete(entry);
  for (const call of calls) await (await call).release();
});

await world.test(t, 'the limit of a queue counts only the entries that are still there', async (t) => {
  await using own = await connectCounting();
  const queue = new LockQueue(own.client, KeyCodec.whole.waitQueue('long'));
  const findPlace = async (): ReturnType<LockQueue['findPlace']> =>
    queue.findPlace(await queue.readTail(), 'f'.repeat(24));
  const keys: Buffer[] = [];
  let tail: LockQueueEntry[] = [];
  while (keys.length < lockQueueEntriesMax - 2) {
    const place = must(await queue.findPlace(tail, 'f'.repeat(24)), 'a place');
    tail = [...tail.slice(-1), { ...place, revision: place.after + 1 }];
    keys.push(place.key);
  }
  await own.client.batchWrite(keys.map((key) => ({ type: 'set', key, value: '' })));
  for (let place = await findPlace(); place !== null; place = await findPlace()) {
    keys.push(place.key);
    await own.client.set(place.key, '');
  }
  t.equal(keys.length, lockQueueEntriesMax);
  await own.client.batchWrite(keys.slice(0, -5).map((key) => ({ type: 'delete', key })));
  t.equal((await findPlace())?.ahead, 5);
});

await world.test(t, 'a waiter gets a revoked lock, and its former holder cannot pass it on', async (t, kv) => {
  const held = await kv.lock('revoked');
  const [second, third] = [kv.lock('revoked'), kv.lock('revoked')];
  await world.pass(100);
  await kv.locks.delete('revoked');
  const next = await second;
  await held.release();
  t.equal((await kv.locks.get('revoked')).revision, next.token);
  await next.release();
  t.equal(next.signal.aborted, true);
  await (await third).release();
});

for (const isApplied of [false, true]) {
  await world.test(t, `a handover that fails, applied: ${isApplied}, still passes the lock on`, async (t) => {
    await using own = await connectCounting();
    const { kv, client } = own;
    const held = await kv.lock('failing');
    const waiting = kv.lock('failing');
    await world.pass(100);
    const release = client.release.bind(client);
    client.release = async (...call) => {
      client.release = release;
      if (isApplied) await release(...call);
      throw new SkerryError('UNDETERMINED', 'the response was lost');
    };
    const beforeMs = world.clock.nowMs;
    await held.release();
    await using next = await waiting;
    t.ok(world.clock.nowMs - beforeMs < 1_000);
    t.equal((await kv.locks.get('failing')).revision, next.token);
  });
}

await world.test(t, 'random callers exclude each other, and leave nothing behind', async (t, observer) => {
  for (let seed = 1; seed <= rounds(5); seed++) {
    const prng = new Prng(seed);
    const clients = await Promise.all([0, 1, 2].map(() => connectCounting()));
    let [holders, holdersMax, lastToken, isOrdered] = [0, 0, '', true];
    const call = async (): Promise<void> => {
      await world.pass(prng.int(0, 400));
      const { kv } = must(clients[prng.int(0, 2)], 'a client');
      const timeoutMs = prng.chance(0.4) ? prng.int(1, 100) : undefined;
      const options = { ttl: prng.int(1, 2) * 30_000, wait: prng.chance(0.9), timeoutMs };
      await using lock = await kv.lock('random', options).catch(nullOn('DEADLINE_EXCEEDED'));
      if (lock === null) return;
      holdersMax = Math.max(holdersMax, ++holders);
      isOrdered &&= lock.token > lastToken;
      lastToken = lock.token;
      if (prng.chance(0.5)) await world.pass(prng.int(0, 10));
      holders--;
    };
    const beforeMs = world.clock.nowMs;
    await Promise.all(Array.from({ length: 60 }, call));
    await world.pass(500);
    t.ok(world.clock.nowMs - beforeMs < 5_000, `no call waits for an expiry with seed ${seed}`);
    const left = [await countEntries(observer, 'random'), (await observer.locks.get('random')).revision];
    t.strictSame([holdersMax, isOrdered, ...left], [1, true, 0, null]);
    await Promise.all(clients.map(({ kv }) => kv.close()));
  }
});

await t.test('a waiter that has given up does not make a free lock look contended', async (t) => {
  const { kv, client } = await world.resolve(connectCounting());
  const release = client.release.bind(client);
  const refused: number[] = [];
  for (let afterMs = 0; afterMs < 12; afterMs++) {
    const name = `given up after ${afterMs} ms`;
    const held = must(await world.resolve(kv.lock(name)), 'a free lock');
    // The waiter's entry takes longer to delete than the lock.
    const lockKey = KeyCodec.whole.locks.encode(name);
    client.release = async (...call) => {
      if (!lockKey.equals(call[0].checks?.[0]?.key as Buffer)) await world.pass(20);
      return release(...call);
    };
    const controller = new AbortController();
    const waiter = kv.lock(name, { signal: controller.signal }).catch(nullOn('ABORTED'));
    await world.clock.advance(afterMs);
    controller.abort();
    await world.resolve(waiter);
    await world.resolve(held.release());
    const lock = await world.resolve(kv.lock(name, { wait: false }));
    if (lock === null) refused.push(afterMs);
    else await world.resolve(lock.release());
  }
  t.strictSame(refused, []);
  const signal = new AbortController() as unknown as AbortSignal;
  for (const call of [() => kv.lock('any', { signal }), () => kv.get('any', { signal })])
    await assertRejects(t, world.resolve<unknown>(call()), { code: 'INVALID_ARGUMENT' });
  await world.resolve(kv.close());
});
