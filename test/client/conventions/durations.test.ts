import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { SkerryStore } from '../../../src/client/adapters/express_session.js';
import { skerryDriver } from '../../../src/client/adapters/unstorage.js';
import { toMs } from '../../../src/client/core/time_values.js';
import { AdminClient, connect, type Duration, MetaClient, SkerryClient } from '../../../src/client/index.js';
import { openKv } from '../../../src/frontends/deno_kv/adapter.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertRejects } from '../../support/assertions.js';
import { Temporal } from './temporal.js';

const hourMs = 3_600_000;
const hour = Temporal.Duration.from({ hours: 1 });
const month = Temporal.Duration.from({ months: 1 });
const calendar = { code: 'INVALID_ARGUMENT', message: /months or years/, details: { reason: 'CALENDAR_DURATION' } };

const cluster = await startCluster({ stores: 1 });
const { connection } = cluster;
const kv = await cluster.connect();
const admin = await AdminClient.connect(connection);
const deno = await openKv({ ...connection, keyspace: 'default' });
const users = await kv.collection<{ id: number; age: number }>('users', {
  key: 'id',
  indexes: { age: { on: ['age'] } },
});
await kv.raw.history.setRetention(hourMs);
t.teardown(() => {
  admin.close();
  deno.close();
  return cluster.stop();
});

t.test('the conversion', async (t) => {
  for (const [text, ms] of [
    ['P1W2DT3H4M5.006S', ((9 * 24 + 3) * 60 + 4) * 60_000 + 5_006],
    ['PT0S', 0],
    ['PT0.000000001S', 1],
    ['PT1.0005S', 1_001],
    ['-PT0.0000001S', -1],
  ] as const) {
    t.equal(toMs(Temporal.Duration.from(text), 'ttl'), ms, text);
  }
  t.equal(toMs(Temporal.Duration.from({ microseconds: 2_500, nanoseconds: 500_000 }), 'ttl'), 3);
  const zeros = { years: 0, months: 0, weeks: 0, days: 0, hours: 0, minutes: 0, microseconds: 0, nanoseconds: 0 };
  const polyfilled = { ...zeros, seconds: 2, milliseconds: 1, [Symbol.toStringTag]: 'Temporal.Duration' } as const;
  t.equal(toMs(polyfilled, 'ttl'), 2_001);
  await assertRejects(t, kv.set('k', 1, { expireIn: Temporal.Duration.from({ years: 1 }) }), calendar);
  await assertRejects(t, kv.raw.set('k', '1', { expireInMs: Temporal.Duration.from('-PT0.0001S') }), {
    details: { reason: 'OUT_OF_RANGE' },
  });
});

/** Each call gets a duration. One that has an observable end resolves with the time of that end. */
const expiryOf = async (key: string): Promise<number | null> => (await kv.get(key)).expiresAt;
const rawExpiryOf = async (key: string): Promise<number | undefined> => (await kv.raw.getEntry(key))?.expiresAtMs;
const userExpiry = async (id: number): Promise<number | null> => (await users.get(id)).expiresAt;
const dueOf = async (name: string): Promise<number | undefined> =>
  (await Array.fromAsync(kv.queue(name).list()))[0]?.dueAt;
const fromNow = (ms: number): number => cluster.now() + ms;
const ending: Record<string, (duration: Duration, key: string) => Promise<number | null | undefined>> = {
  set: (expireIn, key) => kv.set(key, 1, { expireIn }).then(() => expiryOf(key)),
  create: (expireIn, key) => kv.create(key, 1, { expireIn }).then(() => expiryOf(key)),
  update: async (expireIn, key) => (await kv.update(key, () => 1, { expireIn })).expiresAt,
  increment: (expireIn, key) => kv.increment(key, 1, { expireIn, keepExpiry: true }).then(() => expiryOf(key)),
  touch: async (expireIn, key) => {
    await kv.set(key, 1);
    await kv.touch(key, expireIn);
    return expiryOf(key);
  },
  atomic: async (expireIn, key) => {
    await kv.atomic().set(key, 1, { expireIn }).commit();
    return expiryOf(key);
  },
  'transaction set': (expireIn, key) =>
    kv.transaction((tx) => void tx.set(key, 1, { expireIn })).then(() => expiryOf(key)),
  'transaction touch': (expireIn, key) =>
    kv.transaction((tx) => void tx.set(key, 1).touch(key, expireIn)).then(() => expiryOf(key)),
  'raw set': (expireInMs, key) => kv.raw.set(key, 'v', { expireInMs }).then(() => rawExpiryOf(key)),
  'raw fold': async (expireInMs, key) => {
    await kv.raw.write({ mutations: [{ type: 'fold', key, by: 'sum', operand: 1n, expireInMs, keepExpiry: true }] });
    return rawExpiryOf(key);
  },
  'raw touch': async (expireInMs, key) => {
    await kv.raw.set(key, 'v');
    await kv.raw.write({ mutations: [{ type: 'touch', key, expireInMs }] });
    return rawExpiryOf(key);
  },
  'collection set': (expireIn) => users.set({ id: 1, age: 1 }, { expireIn }).then(() => userExpiry(1)),
  'collection create': (expireIn) => users.create({ id: 2, age: 2 }, { expireIn }).then(() => userExpiry(2)),
  'collection update': async (expireIn) => (await users.update(3, () => ({ id: 3, age: 3 }), { expireIn })).expiresAt,
  'collection touch': async (expireIn) => {
    await users.set({ id: 4, age: 4 });
    await users.touch(4, expireIn);
    return userExpiry(4);
  },
  'lease ttl': async (ttl) => {
    await using lease = await kv.lease({ ttl });
    return fromNow(lease.ttl);
  },
  'lock ttl': async (ttl, key) => {
    await using lock = await kv.lock(key, { ttl });
    return (await kv.locks.get(lock.name)).expiresAt;
  },
  'lead ttl': async (ttl, key) => {
    await using terms = kv.lead(key, { ttl });
    await terms.next();
    return (await kv.locks.get(key)).expiresAt;
  },
  'enqueue delay': (delay, key) => kv.enqueue(key, 1, { delay }).then(() => dueOf(key)),
  visibilityTimeout: async (visibilityTimeout, key) => {
    const { promise, resolve } = Promise.withResolvers<number | undefined>();
    const consumer = kv.queue(key).consume(() => dueOf(key).then(resolve), { visibilityTimeout });
    await kv.enqueue(key, 1);
    return promise.finally(() => consumer.stop());
  },
  backoff: async (delay, key) => {
    const { promise, resolve } = Promise.withResolvers();
    const consumer = kv
      .queue(key)
      .consume(() => Promise.reject(new Error('no')), { backoff: [delay], onError: resolve });
    await kv.enqueue(key, 1);
    await promise;
    await consumer.stop();
    return dueOf(key);
  },
  setRetention: async (duration) => fromNow((await kv.raw.history.setRetention(duration)).retainMs),
  unstorage: async (ttl, key) => {
    await skerryDriver(kv, { ttl }).setItem?.(key, 'v', {});
    return expiryOf(key);
  },
  'express-session': async (ttl, key) => {
    const store = new SkerryStore(kv, { ttl });
    await new Promise((resolve) => store.set(key, { cookie: { originalMaxAge: null } }, resolve));
    return expiryOf(key);
  },
};

const accepting: Record<string, (duration: Duration) => unknown> = {
  'connect timeoutMs': (timeoutMs) => cluster.connect({ timeoutMs }).then((own) => own.get('k')),
  connectTimeoutMs: (connectTimeoutMs) => connect({ ...connection, connectTimeoutMs }).then((own) => own.close()),
  'SkerryClient timeoutMs': (timeoutMs) => SkerryClient.connect({ ...connection, timeoutMs }).then((c) => c.close()),
  'MetaClient timeoutMs': async (timeoutMs) => {
    using meta = await MetaClient.connect({ ...connection, timeoutMs });
    await meta.get('k');
  },
  'AdminClient waitMs': async (waitMs) => {
    using own = await AdminClient.connect({ ...connection, waitMs });
    await own.waitForPolicy('default');
  },
  'setting in milliseconds': (duration) => admin.setSettings({ store_down_ms: duration }),
  'setting of a pause': (duration) => admin.setSettings({ 'pause.balancing': duration }),
  'get timeoutMs': (timeoutMs) => kv.get('k', { timeoutMs }),
  'getMany timeoutMs': (timeoutMs) => kv.getMany(['k', 'l'], { timeoutMs }),
  'set timeoutMs': (timeoutMs) => kv.set('k', 1, { timeoutMs }),
  'list timeoutMs': (timeoutMs) => Array.fromAsync(kv.list({ prefix: ['none'] }, { timeoutMs })),
  'count timeoutMs': (timeoutMs) => kv.count({}, { timeoutMs }),
  'deleteRange timeoutMs': (timeoutMs) => kv.deleteRange({ prefix: ['none'] }, { timeoutMs }),
  'transaction timeoutMs': (timeoutMs) => kv.transaction((tx) => tx.get('k'), { timeoutMs }),
  'snapshot timeoutMs': (timeoutMs) => kv.snapshot({ timeoutMs }).then((snapshot) => snapshot.close()),
  'watch timeoutMs': async (timeoutMs) => {
    await using watch = kv.watch('k', { timeoutMs });
    await watch.next();
  },
  'changes timeoutMs': async (timeoutMs) => {
    await using feed = kv.changes({}, { timeoutMs });
    await feed.next();
  },
  'lock timeoutMs': (timeoutMs) => kv.lock('k', { timeoutMs }).then((lock) => lock.release()),
  'build timeoutMs': (timeoutMs) => users.verify({ timeoutMs }),
  'close timeoutMs': (timeoutMs) => cluster.connect().then((own) => own.close({ drain: true, timeoutMs })),
  maxStaleness: (maxStaleness) => kv.get('k', { maxStaleness }),
  'hold ttlMs': (ttlMs) => kv.raw.history.hold({ id: 'hold', ttlMs }),
  'Deno expireIn': (expireIn) => deno.set(['k'], 1, { expireIn }),
  'Deno delay': (delay) => deno.enqueue(1, { delay }),
  'Deno backoffSchedule': (delay) => deno.enqueue(1, { backoffSchedule: [delay] }),
};

for (const [name, call] of Object.entries(ending)) {
  t.test(`${name} ends after its Temporal.Duration`, async (t) => {
    const startMs = cluster.now();
    const beganMs = must((await call(hour, name)) ?? undefined, 'an end') - hourMs;
    t.ok(beganMs >= startMs - 1_000 && beganMs <= cluster.now() + 1_000);
    await assertRejects(t, call(month, name), calendar);
  });
}

for (const [name, call] of Object.entries(accepting)) {
  t.test(`${name} takes a Temporal.Duration`, async (t) => {
    await call(hour);
    await assertRejects(t, Promise.try(call, month), calendar);
  });
}

t.test('a point in time can be an Instant or a ZonedDateTime', async (t) => {
  const [past, future] = [-hourMs, hourMs].map((ms) => Temporal.Instant.fromEpochMilliseconds(Math.floor(fromNow(ms))));
  for (const deadline of [future, future?.toZonedDateTimeISO('Asia/Tokyo')]) {
    await kv.get('k', { deadline });
    t.strictSame((await admin.listEvents({ sinceMs: must(deadline, 'a time') })).events, []);
  }
  await assertRejects(t, kv.lock('k', { timeoutMs: future as never }), { code: 'INVALID_ARGUMENT' });
  await assertRejects(t, kv.get('k', { deadline: 5 as never }), { code: 'INVALID_ARGUMENT', message: /deadline/ });
  await cluster.stores[0]?.stall();
  await assertRejects(t, kv.get('k', { deadline: past }), { code: 'DEADLINE_EXCEEDED' });
  await cluster.stores[0]?.start();
});

t.test('advance() and inspectServer() take a Temporal.Duration', async (t) => {
  await assertRejects(t, admin.inspectServer('127.0.0.1:1', month), calendar);
  await assertRejects(t, admin.inspectServer('127.0.0.1:1', hour), { details: { reason: 'OUT_OF_RANGE' } });
  await kv.set('short', 1, { expireIn: 4_000 });
  await cluster.advance(Temporal.Duration.from({ seconds: 5 }));
  t.equal((await kv.get('short')).value, null);
  await assertRejects(t, cluster.advance(month), calendar);
});
