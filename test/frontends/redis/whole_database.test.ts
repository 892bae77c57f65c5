import t from 'tap';
import { readSnapshotsMax } from '../../../store/history/limits.js';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { wholeKeyspace } from '../../../src/client/core/history/history_calls.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { areaStart, databaseRows, keyRow, slotOf } from '../../../src/frontends/redis/data/rows.js';
import { flushRows } from '../../../src/frontends/redis/flush.js';
import { startCluster } from '../../../src/testing/index.js';
import { Redis } from 'ioredis';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';
import { redisFor, serveRedis } from './support.js';

t.test('KEYS and DBSIZE see a key that is being renamed under exactly one name', async (t) => {
  const { connect } = await redisFor(t);
  const [writer, ...readers] = [connect(), connect(), connect(), connect()];
  // These names are in the first and in the last shard.
  const names = ['f', 'a'];
  await writer.set('f', 1);
  const state = { isDone: false };
  const renaming = (async () => {
    for (; !state.isDone; names.reverse()) await writer.call('RENAME', names);
  })();
  const counts = new Set<number>();
  const reading = readers.map(async (reader) => {
    for (let round = 0; round < 8; round++) counts.add((await reader.keys('*')).length).add(await reader.dbsize());
  });
  await Promise.all(reading);
  state.isDone = true;
  await renaming;
  t.strictSame([...counts], [1]);
});

t.test('a collection that is created during a flush keeps its elements, although its slot spans shards', async (t) => {
  const cluster = await startCluster({ stores: 1 });
  const boundary = areaStart(slotOf(Buffer.from('k')), 1);
  await createUnreplicatedKeyspace(cluster, 'redis', { splitKeys: [boundary] });
  const server = await serveRedis(cluster, 1);
  const redis = new Redis({ port: server.port, host: '127.0.0.1' });
  const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis', runtime: nodeRuntime() });
  t.teardown(async () => {
    redis.disconnect();
    client.close();
    await server.close();
    await cluster.stop();
  });
  await redis.pipeline().hset('{k}old', 'a', 1).sadd('{k}older', 1).set('f', 1).set('a', 1).exec();
  const deleteRange = client.deleteRangeByShard.bind(client);
  client.deleteRangeByShard = async (range) => {
    client.deleteRangeByShard = deleteRange;
    await deleteRange({ ...range, end: boundary });
    await redis.hset('{k}new', 'field', 'value');
    if (!boundary.equals(range.end as Buffer)) await deleteRange({ ...range, start: boundary });
  };
  await flushRows(client, databaseRows(0));
  t.strictSame([await redis.keys('*'), await redis.hgetall('{k}new')], [['{k}new'], { field: 'value' }]);
  t.equal(await client.count(databaseRows(0)), 2, 'no other row is left');
});

t.test('KEYS and DBSIZE reply although the stores have no room for a snapshot', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  await redis.set('k', 1);
  const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis', runtime: nodeRuntime() });
  try {
    for (let count = 0; count < readSnapshotsMax; count++) await client.history.openSnapshot(wholeKeyspace, {});
    t.strictSame([await redis.dbsize(), await redis.keys('*')], [1, ['k']]);
  } finally {
    client.close();
  }
});

t.test('an unavailable shard of one database does not affect DBSIZE in another', async (t) => {
  const { cluster, connect } = await redisFor(t, {}, 2);
  const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis', runtime: nodeRuntime() });
  const storeId = client.leaderOf(keyRow(Buffer.from('k'), 1));
  client.close();
  const [waiting, other] = [connect(), connect()];
  await Promise.all([waiting.ping(), other.select(1)]);
  await other.set('k', 1);
  const lost = must(
    cluster.stores.find(({ id }) => id !== storeId),
    'the other store',
  );
  await lost.kill();
  const late = Promise.allSettled([waiting.dbsize()]);
  t.equal(await other.dbsize(), 1);
  t.equal(await Promise.race([late, other.ping()]), 'PONG', 'DBSIZE still waits in database 0');
  await lost.start();
  await late;
});
