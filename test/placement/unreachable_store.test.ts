import t from 'tap';
import { AdminClient } from '../../src/client/index.js';
import { startCluster } from '../../src/testing/index.js';

t.test('a new keyspace leaves a store that had just become unreachable, and an older one stays', async (t) => {
  await using cluster = await startCluster({ stores: 4, seed: 1, keyspace: { shards: 4 } });
  const admin = await AdminClient.connect(cluster.connection);
  const countOnStore4 = async (keyspace: string): Promise<number> => {
    const shards = [];
    for await (const shard of admin.listShards(keyspace, 4)) shards.push(shard);
    return shards.length;
  };
  for (let step = 0; step < 2; step++) await cluster.advance(5_000);
  cluster.partition([4], [1, 2, 3]);
  const created = admin.createKeyspace('new', { shards: 4 });
  await cluster.advance(1_000);
  t.equal(await countOnStore4('new'), 3);
  await cluster.advance(30_000);
  await created;
  t.strictSame([await countOnStore4('new'), await countOnStore4('default')], [0, 3]);
  admin.close();
});
