import { Keyv } from 'keyv';
import t from 'tap';
import { KeyvSkerry } from '../../../src/client/adapters/keyv.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const create = (store: KeyvSkerry, namespace: string): Keyv => new Keyv({ store, namespace, throwOnErrors: true });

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
