import { createCache } from 'cache-manager';
import { Keyv } from 'keyv';
import t from 'tap';
import { KeyvSkerry } from '../../../src/client/adapters/keyv.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

/** Keyv 6 wraps the adapter in a bridge, which adds the namespace to each key. keyv.test.ts covers Keyv 5. */

const world = await SimWorld.startSingle();

await world.test(t, 'entries are written, read, listed and deleted', async (t, kv) => {
  const cache = new Keyv({ store: new KeyvSkerry(kv.at('plain')) });
  t.equal(await cache.set('a', { deep: [1] }), true);
  t.strictSame(await cache.setMany([{ key: 'b', value: Buffer.from('b') }]), [true]);
  t.strictSame(await cache.getMany(['a', 'b', 'c']), [{ deep: [1] }, Buffer.from('b'), undefined]);
  t.strictSame(await cache.hasMany(['a', 'c']), [true, false]);
  t.strictSame([await cache.delete('b'), await cache.delete('b')], [true, false]);
  t.strictSame(await Array.fromAsync(cache.iterator()), [['a', { deep: [1] }]]);
  await cache.clear();
  t.equal(await kv.at('plain').count({}), 0);
});

await world.test(t, 'cache-manager stores entries with their TTL', async (t, kv) => {
  const entries = kv.at('cache');
  const cache = createCache({ stores: [new Keyv({ store: new KeyvSkerry(entries) })] });
  let calls = 0;
  const load = (): Promise<{ n: number }> => cache.wrap('a', async () => ({ n: ++calls }), 60_000);
  t.strictSame([await load(), await load()], [{ n: 1 }, { n: 1 }], 'the second time from the cache');
  const { expiresAt } = await entries.get('a');
  t.type(expiresAt, 'number');
  await cache.mset([
    { key: 'b', value: 1 },
    { key: 'c', value: 2 },
  ]);
  t.strictSame(await cache.mget(['b', 'c', 'd']), [1, 2, undefined]);
  await cache.clear();
  t.equal(await cache.get('b'), undefined);
});

await world.test(t, 'a TTL reaches the store as a duration', async (t, kv) => {
  const entries = kv.at('expiring');
  await new Keyv({ store: new KeyvSkerry(entries) }).set('key', 1, 60_000);
  await entries.set('reference', 1, { expireIn: 60_000 });
  const [{ expiresAt }, reference] = [await entries.get('key'), await entries.get('reference')];
  t.ok(Math.abs((expiresAt ?? NaN) - (reference.expiresAt ?? NaN)) < 30_000);
});

await world.test(t, 'instances that share an adapter list and clear only their own entries', async (t, kv) => {
  const store = new KeyvSkerry(kv.at('shared'));
  const [users, orders] = [new Keyv({ store, namespace: 'users' }), new Keyv({ store, namespace: 'orders' })];
  await users.set('key', 1);
  await orders.set('key', 2);
  t.strictSame(await Array.fromAsync(users.iterator()), [['key', 1]]);
  await users.clear();
  t.strictSame([await users.get('key'), await orders.get('key')], [undefined, 2]);
  t.ok((await kv.at('shared').get('orders::key')).value);
});

await world.test(t, 'without an error listener, an error is not reported as a miss', async (t, kv) => {
  const cache = new Keyv({ store: new KeyvSkerry(kv.at('failing')) });
  await assertRejects(t, cache.set('x'.repeat(5_000), 1), { code: 'INVALID_ARGUMENT' });
  await assertRejects(t, cache.get('x'.repeat(5_000)), { code: 'INVALID_ARGUMENT' });
});
