import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { connect, type Key, type Kv, type MaybeEntry } from '../../../src/client/index.js';
import { assertRejects } from '../../support/assertions.js';
import { rounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';
import { SimWorld } from '../support/sim_world.js';

/* In a hash keyspace, a document and its index entries are in different shards. */
const world = await SimWorld.startSingle({ shards: 4 });
const other = await world.resolve(connect(world.options()));
const ttl = 1_000;

type Session = Record<string, unknown> & { id: number; theme: number; user: string };

const valueOf = async (kv: Kv, key: Key): Promise<unknown> => (await kv.get(key)).value;

for (const seed of listSeeds(2)) {
  await world.test(t, `an update of one field keeps the expiry and the lease, seed ${seed}`, async (t, client) => {
    const prng = new Prng(seed);
    const kv = client.at(seed);
    const sessions = await kv.collection<Session>('session', { key: 'id', indexes: { byTheme: { on: ['theme'] } } });
    const lease = await kv.lease({ ttl });
    const change = (old: Session | null): Session | null => old && { ...old, theme: old.theme + 1 };
    const leased: (string | number)[][] = [];
    const themes = new Map<number, number>();
    for (let id = 0; id < rounds(40); id++) {
      const isDocument = prng.chance(0.5);
      const key = [isDocument ? 'session' : 'plain', id];
      const expiry = [{}, { expireIn: prng.int(600_000, 900_000) }, { lease }][prng.int(0, 2)] ?? {};
      const session = { id, theme: 0, user: 'ada' };
      await (isDocument ? sessions.set(session, expiry) : kv.set(key, session, expiry));
      const before = await kv.get(key);
      const updates: (() => Promise<MaybeEntry<unknown> | undefined>)[] = isDocument
        ? [
            () => sessions.update(id, change),
            () => kv.transaction((tx) => sessions.in(tx).update(id, change)).then(() => undefined),
          ]
        : [
            () => kv.update(key, change),
            () =>
              kv.transaction(
                async (tx) => void tx.set(key, change((await tx.get<Session>(key)).value), { keepExpiry: true }),
              ),
          ];
      const count = prng.int(1, 4);
      const results = await Promise.all(Array.from({ length: count }, async () => updates[prng.int(0, 1)]?.()));
      const after = await kv.get(key);
      t.strictSame(after.value, { ...session, theme: count });
      for (const { expiresAt } of [after, ...results.filter((one) => one !== undefined)]) {
        if ('lease' in expiry) t.ok(Math.abs((expiresAt ?? 0) - (before.expiresAt ?? 0)) < ttl, 'the TTL of the lease');
        else t.equal(expiresAt, before.expiresAt);
      }
      if ('lease' in expiry) leased.push(key);
      if (isDocument) themes.set(id, count);
    }
    await world.pass(2 * ttl);
    for (const key of leased) t.not(await valueOf(kv, key), null, 'the lease is still renewed');
    const listed = await Array.fromAsync(sessions.index('byTheme').list({ fullScan: true }));
    t.strictSame(
      new Map(
        listed.map(({ value }) => [value.id, value.theme]).sort(([a = 0], [b = 0]) => a - b) as [number, number][],
      ),
      themes,
    );
    const markers = await kv.count({ prefix: ['session#indexes', 'leased'], fullScan: true });
    t.equal(markers, leased.filter(([kind]) => kind === 'session').length, 'the lease has the markers too');
    await lease.release();
    for (const key of leased) t.equal(await valueOf(kv, key), null, 'the release deletes the entry');
  });
}

await world.test(t, 'the options of an update replace or remove the expiry', async (t, kv) => {
  const users = await kv.collection('user', { key: 'id', indexes: { byName: { on: ['name'] } } });
  const user = () => ({ id: 1, name: 'ada' });
  const targets = [
    { key: ['plain'], update: (options: object) => kv.update(['plain'], user, options) },
    { key: ['user', 1], update: (options: object) => users.update(1, user, options) },
  ];
  for (const { key, update } of targets) {
    const expiryAfter = async (options: object): Promise<number | null> => {
      const { expiresAt } = await update(options);
      t.equal(expiresAt, (await kv.get(key)).expiresAt, JSON.stringify(options));
      return expiresAt;
    };
    const first = await expiryAfter({ expireIn: 60_000, keepExpiry: true });
    t.not(first, null);
    t.equal(await expiryAfter({ expireIn: 1, keepExpiry: true }), first);
    t.ok(((await expiryAfter({ expireIn: 120_000 })) ?? 0) > (first ?? 0));
    t.equal(await expiryAfter({ expireIn: null }), null);
  }
  await kv.set('null', 1, { expireIn: null });
  await assertRejects(t, kv.increment('null', 1, { expireIn: null }), { message: /touch\(key, null\)/ });
});

await world.test(t, 'an update notices an expiry or a touch between its read and its commit', async (t, kv) => {
  await kv.set('brief', 1, { expireIn: 100 });
  const seen: unknown[] = [];
  const result = await kv.update('brief', async (old) => {
    seen.push(old);
    await world.pass(200);
    return 2;
  });
  t.strictSame([seen, result.expiresAt], [[1, null], null]);
  const touched = await kv.update('brief', async () => (await other.touch('brief', 60_000)) && 3);
  t.not(touched.expiresAt, null);
  t.equal(touched.expiresAt, (await kv.get('brief')).expiresAt);
});

const keepers: Record<string, (kv: Kv, key: Key) => Promise<unknown>> = {
  increment: (kv, key) => kv.increment(key),
  'increment in a window': (kv, key) => kv.increment(key, 1, { expireIn: 600_000, keepExpiry: true }),
  max: (kv, key) => kv.atomic().max(key, 9).set(['beside'], 1).commit(),
  'a checked write': async (kv, key) =>
    kv
      .atomic()
      .check(await kv.get(key))
      .min(key, 0)
      .commit(),
  set: (kv, key) => kv.set(key, 5, { keepExpiry: true }),
  update: (kv, key) => kv.update(key, () => 5),
  'sum in a transaction': (kv, key) => kv.transaction((tx) => void tx.sum(key, 1).sum(key, 1)),
};

for (const [name, write] of Object.entries(keepers)) {
  await world.test(t, `a write that keeps the expiry keeps the lease: ${name}`, async (t, client) => {
    const kv = client.at(name);
    const lease = await kv.lease({ ttl });
    const keys = [['settled'], ['in flight'], ['busy'], ['overwritten'], ['deleted']] as const;
    for (const key of keys) if (key !== keys[1]) await kv.increment(key, 1, { lease });
    await Promise.all([kv.increment(keys[1], 1, { lease }), write(kv, keys[1])]);
    await other.at(name).atomic().delete(keys[4]).delete(keys[3]).commit();
    await other.at(name).increment(keys[3]);
    for (const key of [keys[0], keys[3], keys[4]]) await write(kv, key);
    let isBusy = true;
    const streams = [1, 2, 3].map(async () => {
      while (isBusy) await write(kv, keys[2]).then(() => world.pass(2));
    });
    await world.pass(1.5 * ttl);
    isBusy = false;
    await Promise.all(streams);
    const exists = async (): Promise<boolean[]> => (await kv.getMany(keys)).map(({ value }) => value !== null);
    t.strictSame([lease.signal.aborted, await exists()], [false, [true, true, true, true, true]]);
    await lease.release();
    t.strictSame(
      await exists(),
      [false, false, false, true, true],
      'the entries of another client have left the lease',
    );
  });
}

await world.test(t, 'writes behind one that keeps a lease stay in call order', async (t, client) => {
  const kv = client.at('order');
  await using lease = await kv.lease({ ttl });
  const counts = (): Promise<bigint>[] => [kv.increment('k', 1, { lease }), kv.increment('k'), kv.increment('k')];
  t.strictSame(await Promise.all([...counts(), kv.delete('k'), kv.increment('k')]), [1n, 2n, 3n, true, 1n]);
  t.equal((await kv.get('k')).expiresAt, null);
  await Promise.all([...counts(), kv.clear(), kv.set('after', 1)]);
  t.strictSame([await valueOf(kv, 'k'), await valueOf(kv, 'after')], [null, 1]);
  const aborted = { code: 'ABORTED' };
  const waiting = [...counts(), assertRejects(t, kv.increment('k', 1, { signal: AbortSignal.abort() }), aborted)];
  await Promise.all([...waiting, kv.set('k', 'last')]);
  t.equal(await valueOf(kv, 'k'), 'last');
});

await world.test(t, 'a lease that ends neither fails a write nor leaves its entry behind', async (t, client) => {
  const kv = client.at('ended');
  const lease = await kv.lease({ ttl });
  const notes = await kv.collection('note', { key: 'id' });
  await kv.increment('k', 1, { lease });
  await notes.set({ id: 1 }, { lease });
  await kv.transaction(async (tx) => {
    await notes.in(tx).update(1, (old) => old && { ...old, text: 'new' });
    lease.abandon();
  });
  await kv.increment('k');
  const released = await kv.lease({ ttl });
  await kv.increment('j', 1, { lease: released });
  await Promise.all([kv.increment('j'), kv.increment('j'), kv.increment('j'), released.release()]);
  await world.pass(2 * ttl);
  t.strictSame([await valueOf(kv, 'k'), await valueOf(kv, 'j'), (await notes.get(1)).value], [null, null, null]);
});
