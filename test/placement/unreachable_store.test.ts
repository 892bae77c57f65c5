import t from 'tap';
import { AdminClient } from '../../src/client/index.js';
import { startCluster } from '../../src/testing/index.js';
import { keyspaceName } from '../sim/workload.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('a new keyspace leaves a store that had just become unreachable, and an older one stays', async (t) => {
  await using cluster = await startCluster({ stores: 4, seed: 1, keyspace: { shards: 4 } });
  const admin = await AdminClient.connect(cluster.connection);
  const countOnStore4 = async (keyspace: string): Promise<number> => {
    const shards = [];
    for await (const shard of admin.listShards({ keyspace, storeId: 4 })) shards.push(shard);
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

t.test('the next placement leader also knows which keyspace is new', async (t) => {
  const { admin, clock, cluster, store, member } = await startWholeCluster(
    t,
    { stores: 4, placements: 1 },
    { shards: 4 },
  );
  const countOnStore = async (keyspace: string): Promise<number> =>
    admin(async (client) => {
      const shards = [];
      for await (const shard of client.listShards({ keyspace, storeId: store(3).storeId })) shards.push(shard);
      return shards.length;
    });
  await clock.advance(10_000);
  for (const { name } of [0, 1, 2].map(store)) {
    cluster.net.cut(store(3).name, name);
    cluster.net.cut(name, store(3).name);
  }
  await admin((client) => client.createKeyspace('new', { shards: 4, wait: false }));
  t.equal(await countOnStore('new'), 3);
  member(0).powerCut();
  member(0).boot();
  await clock.advance(40_000);
  t.strictSame([await countOnStore('new'), await countOnStore(keyspaceName)], [0, 3]);
});
