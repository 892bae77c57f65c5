import t from 'tap';
import { must } from '../../src/base/assert.js';
import { SkerryClient } from '../../src/client/index.js';
import { changeShard, clusterFor, leaderOf, shardId, storesOf } from './support.js';

/* The one cluster of real processes in the quick tier. api.long.test.ts covers the rest of the API. */

t.test('a cluster of real processes serves a write and a read, and moves a replica', async (t) => {
  const cluster = await clusterFor(t, { stores: 4, placementFlags: ['--balance', 'false'] });
  await cluster.createKeyspace('default');
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  t.teardown(() => client.close());
  await client.set('key', 'before');
  t.equal(String(await client.get('key')), 'before');

  await cluster.withAdmin(async (admin) => {
    const { id, expected } = await changeShard(
      admin,
      'default',
      ([shard]) => shard,
      async (shard) => {
        const all = cluster.stores.map(({ ready }) => ready.storeId ?? 0);
        const fromStoreId = leaderOf(shard);
        const toStoreId = must(
          all.find((id) => !storesOf(shard).includes(id)),
          'a store without a replica',
        );
        await admin.moveReplica({ shardId: shardId(shard), fromStoreId, toStoreId, wait: true });
        return { id: shardId(shard), expected: all.filter((id) => id !== fromStoreId) };
      },
    );
    t.strictSame(storesOf(await admin.getShard(id)), expected, "the leader's replica has moved");
  });
  t.equal(String(await client.get('key')), 'before');
  await client.set('key', 'after');
  t.equal(String(await client.get('key')), 'after');
});
