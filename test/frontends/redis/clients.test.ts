import { Cluster } from 'ioredis';
import { createClient, createCluster } from 'redis';
import t from 'tap';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const names = Array.from({ length: 50 }, (_, at) => `key-${at}`);

t.test('ioredis routes slots to stores, as with Redis Cluster', async (t) => {
  const { ports } = await redisFor(t, { redirects: true }, 3);
  const cluster = new Cluster(ports.map((port) => ({ host: '127.0.0.1', port })));
  t.teardown(() => cluster.disconnect());
  await Promise.all(names.map((name) => cluster.set(name, name)));
  t.strictSame(await Promise.all(names.map((name) => cluster.get(name))), names);
  const nodes = cluster.nodes('all').map(({ options }) => options.port);
  t.strictSame(nodes.sort(), [...ports].sort());
});

furtherTest(t, 'node-redis routes slots to stores over RESP3', async (t) => {
  const { ports } = await redisFor(t, { redirects: true }, 3);
  const url = `redis://127.0.0.1:${ports[0]}`;
  const cluster = createCluster({ rootNodes: [{ url }], RESP: 3 });
  await cluster.connect();
  t.teardown(() => cluster.destroy());
  await Promise.all(names.map((name) => cluster.set(name, name)));
  t.strictSame(await Promise.all(names.map((name) => cluster.get(name))), names);
});

t.test('any store serves a client that is not cluster-aware', async (t) => {
  const { ports, connect } = await redisFor(t, {}, 3);
  const client = createClient({ url: `redis://127.0.0.1:${ports[0]}` });
  await client.connect();
  t.teardown(() => client.destroy());
  await client.mSet(names.map((name) => [name, name] as [string, string]));
  const other = connect(ports[1]);
  t.strictSame(await other.mget(names), names);
  const found: string[] = [];
  for await (const keys of client.scanIterator({ MATCH: 'key-1*', COUNT: 7 })) found.push(...keys);
  t.strictSame(found.sort(), names.filter((name) => name.startsWith('key-1')).sort());
  t.equal(await client.dbSize(), 50);
  await client.flushDb();
  t.equal(await other.dbsize(), 0);
  t.equal(await other.randomkey(), null);
});
