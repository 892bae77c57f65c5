import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { startCluster } from '../../../src/testing/index.js';
import { errorOf } from '../support/set_up.js';

const keys = ['p/1', 'p/2', 'p/3', 'p/4', 'p/5', 'p/6', 'p/7', 'p/8'];
const ordered = { splitKeys: ['p/3', 'p/6'] };

for (const [kind, shape, options] of [
  ['an ordered keyspace', ordered, {}],
  ['a hash keyspace', { shards: 3 }, {}],
  ['a keyspace whose routes are not cached', ordered, { listedShards: 1 }],
] as const) {
  t.test(`in ${kind}, a deletion that waits for one shard lets the writes to the others go on`, async (t) => {
    const cluster = await startCluster({ keyspace: { ...shape, replicas: 1 } });
    const other = await KeyspaceClient.connect(cluster.connection);
    const client = await KeyspaceClient.connect({ ...cluster.connection, ...options });
    t.teardown(() => {
      for (const one of [client, other]) one.close();
      return cluster.stop();
    });
    await Promise.all(keys.map((key) => other.set(key, 'old')));
    const store = must(
      cluster.stores.find(({ id }) => id === other.shards()[0]?.leaderStoreId),
      'a store',
    );
    const [deleted = '', ...healthy] = keys.filter((key) => other.leaderOf(key) !== store.id);
    const lost = keys.filter((key) => other.leaderOf(key) === store.id);
    t.ok(healthy.length > 0 && lost.length > 0);
    await store.stall();
    const deletion = client.deleteRange({ prefix: 'p/', fullScan: true }, { timeoutMs: 60_000 });
    const waiting = lost.map((key) => client.set(key, 'new', { timeoutMs: 60_000 }));
    await Promise.all(healthy.map((key) => client.set(key, 'new')));
    await store.start();
    await Promise.all([deletion, ...waiting]);
    t.strictSame(
      (await other.batchGet(keys)).map(String),
      keys.map((key) => (key === deleted ? 'null' : 'new')),
    );
  });
}

t.test('the wait for routes is a part of the timeout of count()', async (t) => {
  const cluster = await startCluster({ stores: 1, keyspace: ordered });
  const client = await KeyspaceClient.connect({ ...cluster.connection, listedShards: 1 });
  t.teardown(() => {
    client.close();
    return cluster.stop();
  });
  cluster.partition(['clients'], ['placement']);
  const failure = errorOf(client.count({ timeoutMs: 4_000 })).then(({ code }) => code);
  await cluster.advance(4_500);
  t.equal(await Promise.race([failure, Promise.resolve('still waiting')]), 'DEADLINE_EXCEEDED');
});
