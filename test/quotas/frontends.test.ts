import t, { type Test } from 'tap';
import { AdminClient, type KeyspaceLimitsOptions } from '../../src/client/index.js';
import type { TestCluster } from '../../src/testing/index.js';
import { denoKvFor } from '../frontends/deno_kv/support.js';
import { redisFor } from '../frontends/redis/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { furtherTest } from '../support/rounds.js';

/** Sets limits, and waits until the stores enforce them. */
async function limit(t: Test, cluster: TestCluster, keyspace: string, limits: KeyspaceLimitsOptions): Promise<void> {
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  await admin.setKeyspaceLimits(keyspace, limits);
  await cluster.advance(3_000);
}

t.test('Redis replies OOM at the quota, and the commands that remove data work', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  const members = Array.from({ length: 500 }, (_, i) => `member${i}`);
  await redis.mset('{s}1', 'one', '{s}2', 'two', '{s}3', 'three');
  await redis.rpush('list', ...members);
  await redis.sadd('set', ...members);
  await redis.hset('hash', ...members);
  await redis.zadd('zset', ...members.flatMap((member, i) => [i, member]));
  for (let id = 1; id <= 5; id++) await redis.xadd('stream', `${id}-0`, 'field', 'value');
  await redis.xgroup('CREATE', 'stream', 'group', '0');
  await redis.xreadgroup('GROUP', 'group', 'consumer', 'STREAMS', 'stream', '>');
  await limit(t, cluster, 'redis', { storageBytes: 1_000 });

  const oom = { message: /^OOM command not allowed: keyspace redis has reached its storage quota/ };
  for (const command of ['SET new v', 'RPUSH list more', 'SADD set more', 'APPEND {s}1 more', 'INCR counter']) {
    const [name = '', ...args] = command.split(' ');
    await assertRejects(t, redis.call(name, ...args), oom, command);
  }
  const removals = [
    ...['LPOP list', 'RPOP list 3', 'LTRIM list 0 400', 'LREM list 1 member200', 'SPOP set', 'SREM set member1'],
    ...['HDEL hash member0', 'ZREM zset member9', 'ZPOPMIN zset', 'ZREMRANGEBYRANK zset 0 300'],
    ...['XACK stream group 1-0', 'XDEL stream 2-0', 'XTRIM stream MAXLEN 2', 'EXPIRE hash 100', 'GETDEL {s}1'],
    ...['DEL list', 'UNLINK set zset'],
  ];
  for (const command of removals) {
    const [name = '', ...args] = command.split(' ');
    await t.resolves(redis.call(name, ...args), command);
  }
  // Commands for one slot are committed together.
  const batch = await Promise.allSettled([redis.del('{s}2'), redis.set('{s}4', 'x'.repeat(99)), redis.del('{s}3')]);
  assertMatch(t, batch, [{ value: 1 }, { reason: oom }, { value: 1 }]);
  await redis.flushall();
  await cluster.advance(3_000);
  t.equal(await redis.set('new', 'v'), 'OK');
});

furtherTest(t, 'the rate limit also applies to Redis reads from the memory of the store', async (t) => {
  const { cluster, ports, connect } = await redisFor(t, {}, 3);
  await connect().set('key', 'value');
  await limit(t, cluster, 'redis', { requestsPerSecond: 30 });
  const beganMs = cluster.now();
  for (const redis of ports.map((port) => connect(port))) {
    for (let i = 0; i < 20; i++) await redis.get('key');
  }
  t.ok(cluster.now() - beganMs > 900, 'the reads beyond the burst had to wait');
});

t.test("Deno's client gets an error at the quota instead of retrying, and can delete", async (t) => {
  const { cluster, connect } = await denoKvFor(t);
  const kv = await connect();
  await kv.set(['large'], 'x'.repeat(5_000));
  await limit(t, cluster, 'deno', { storageBytes: 1_000 });
  await assertRejects(t, kv.set(['new'], 1), { message: /keyspace deno has reached its storage quota/ });
  await kv.delete(['large']);
  await cluster.advance(3_000);
  assertMatch(t, await kv.set(['new'], 1), { ok: true });
});
