import { Redis } from 'ioredis';
import t, { type Test } from 'tap';
import { evenSplitKeys } from '../../frontends/redis/split_keys.js';
import { nodeRenewalMs, sweepIntervalMs } from '../../../src/frontends/redis/limits.js';
import { switchOver } from '../../../src/tools/mirror/promote.js';
import { resetStandby } from '../../../src/tools/mirror/standby.js';
import { serveRedis } from '../../frontends/redis/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { Pair, type Site, startSites } from './support/mirror_rig.js';

async function connectRedis(t: Test, { cluster }: Site, storeId: number): Promise<Redis> {
  const server = await serveRedis(cluster, storeId);
  const redis = new Redis({ port: server.port, host: '127.0.0.1', maxRetriesPerRequest: 0 });
  t.teardown(async () => {
    redis.disconnect();
    await server.close();
  });
  await redis.ping();
  return redis;
}

t.test('a standby serves Redis reads, and has all data after its promotion', async (t) => {
  const sites = await startSites(t);
  const [source, standby] = sites;
  const pair = await Pair.create(t, sites, { splitKeys: evenSplitKeys(2) }, 'redis');
  await standby.saved.admin.createKeyspace('redis', { replicas: 1, wait: true });
  const [old, next] = [await connectRedis(t, source, 7), await connectRedis(t, standby, 1)];
  await old.hset('hash', { one: 1, two: 2 });
  await old.zadd('sorted', 2, 'b', 1, 'a');
  await old.rpush('list', 'x', 'y');
  await old.mset({ first: 1, second: 2 });
  await old.pexpire('hash', 60_000);
  await pair.sync();
  t.strictSame(await next.zrange('sorted', 0, -1), ['a', 'b']);
  t.strictSame(await next.mget('first', 'second'), ['1', '2']);
  t.match(await next.cluster('INFO'), /cluster_known_nodes:1\r/, "it does not know the source's stores");
  const replies = await next.pipeline().llen('list').lpop('list').llen('list').set('first', 0).exec();
  const readOnly = { message: /^READONLY the keyspace is a read-only standby/ };
  assertMatch(
    t,
    replies?.map(([error, reply]) => error ?? reply),
    [2, readOnly, 2, readOnly],
  );

  await resetStandby(pair.options(), () => undefined);
  await assertRejects(t, next.get('first'), { message: /^LOADING / });
  await pair.sync();
  // The hash expires at the standby, whose garbage collector must leave its fields alone.
  await old.persist('hash');
  await standby.cluster.advance(sweepIntervalMs + nodeRenewalMs);
  t.equal(await next.exists('hash'), 0);
  await switchOver(pair.options());
  await standby.cluster.advance(30_000);
  t.strictSame(await next.hgetall('hash'), { one: '1', two: '2' });
  t.equal(await next.lpop('list'), 'x');
  await assertRejects(t, old.lpop('list'), { message: /^READONLY / });
});
