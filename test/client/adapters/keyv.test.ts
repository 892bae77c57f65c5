import { Keyv } from 'keyv5';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KeyvSkerry } from '../../../src/client/adapters/keyv.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const create = (store: KeyvSkerry, namespace: string): Keyv => new Keyv({ store, namespace, throwOnErrors: true });

async function listEntries(cache: Keyv): Promise<unknown[]> {
  const entries: unknown[] = [];
  for await (const entry of must(cache.iterator, 'an iterator')(undefined)) entries.push(entry);
  return entries;
}

await world.test(t, "instances that share an adapter do not clear each other's entries", async (t, kv) => {
  const store = new KeyvSkerry(kv.at('shared'));
  const [users, orders] = [create(store, 'users'), create(store, 'orders')];
  await users.set('key', 1);
  await orders.set('key', 2);
  const refusal = { details: { reason: 'ADAPTER_SHARED' } };
  await assertRejects(t, users.clear(), refusal);
  t.strictSame([await users.get('key'), await orders.get('key')], [1, 2]);
});

await world.test(t, 'a renamed instance, and instances of one namespace, clear their entries', async (t, kv) => {
  const store = new KeyvSkerry(kv.at('renamed'));
  const cache = create(store, 'old');
  await cache.set('key', 1);
  cache.namespace = 'new';
  await create(store, 'new').set('key', 2);
  await cache.clear();
  t.strictSame([await cache.get('key'), await kv.at('renamed').count({})], [undefined, 1]);
});

await world.test(t, 'instances that share an adapter list their own entries', async (t, kv) => {
  const store = new KeyvSkerry(kv.at('listed'));
  const renamed = create(store, 'old');
  renamed.namespace = 'pages';
  const caches = [renamed, create(store, 'tokens'), create(store, 'users'), create(store, 'tokens')];
  for (const cache of caches) await cache.set('key', cache.namespace);
  t.strictSame(
    await Promise.all(caches.map(listEntries)),
    caches.map(({ namespace }) => [['key', namespace]]),
  );
});

await world.test(t, 'a rename among instances that share an adapter fails their lists', async (t, kv) => {
  const store = new KeyvSkerry(kv.at('unknown'));
  const [first, second] = [create(store, 'pages'), create(store, 'tokens')];
  first.namespace = 'users';
  const later = create(store, 'orders');
  for (const cache of [first, second, later]) await cache.set('key', cache.namespace);
  const refusal = { details: { reason: 'ADAPTER_SHARED' } };
  for (const cache of [first, second]) await assertRejects(t, listEntries(cache), refusal);
  t.strictSame(await listEntries(later), [['key', 'orders']]);
});
