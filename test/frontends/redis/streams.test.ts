import t from 'tap';
import { until } from '../../placement/support/running_members.js';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';

t.test('all clients that block on a stream receive its new entries', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 2);
  const [redis, other] = [connect(), connect(ports[1])];
  await redis.xadd('log', '1-1', 'old', 'x');
  const readers = [connect(), connect()].map((client) => client.xread('BLOCK', 0, 'STREAMS', 'log', 'none', '$', '$'));
  await until('they wait', async () => (await redis.info('clients')).includes('blocked_clients:2\r'));
  // Once a later XREAD has finished, the blocked clients have also resolved their `$`.
  t.strictSame(await redis.xread('BLOCK', 1, 'STREAMS', 'log', '$'), null);
  await other.xadd('log', '1-2', 'new', 'y');
  for (const reader of readers) t.strictSame(await reader, [['log', [['1-2', ['new', 'y']]]]]);
});

t.test('MAXLEN keeps the newest entries, in ascending id order', async (t) => {
  const redis = (await redisFor(t)).connect();
  const ids = await Promise.all(
    Array.from({ length: 100 }, (_, at) => redis.xadd('log', 'MAXLEN', '~', 30, '*', 'at', at)),
  );
  const kept = await redis.xrange('log', '-', '+');
  t.strictSame(
    kept,
    ids.slice(-30).map((id, at) => [id, ['at', String(70 + at)]]),
  );
  t.equal(new Set(ids).size, 100);
});

t.test('a stream with the maximum id accepts no more entries', async (t) => {
  const redis = (await redisFor(t)).connect();
  const greatest = '18446744073709551615-18446744073709551615';
  t.equal(await redis.xadd('log', greatest, 'a', 'b'), greatest);
  for (const id of ['*', greatest, '18446744073709551615-*']) {
    await assertRejects(t, redis.xadd('log', id, 'a', 'b'), {
      message: /^ERR The stream has exhausted the last possible ID/,
    });
  }
  t.equal(await redis.xlen('log'), 1);
});

t.test('XREAD replies with a map in RESP3', async (t) => {
  const { ports } = await redisFor(t);
  const client = new WireClient(ports[0] ?? 0);
  t.teardown(() => client.close());
  await client.call('XADD', 'log', '1-1', 'a', 'b');
  const entries = '*1 *2 $3 1-1 *2 $1 a $1 b';
  t.equal(await client.call('XREAD', 'STREAMS', 'log', '0'), `*1 *2 $3 log ${entries}`);
  await client.call('HELLO', '3');
  t.equal(await client.call('XREAD', 'STREAMS', 'log', '0'), `%1 $3 log ${entries}`);
});

t.test('a negative count reads all entries', async (t) => {
  const redis = (await redisFor(t)).connect();
  await redis.xadd('log', '1-1', 'a', 'x');
  t.strictSame(await redis.xread('COUNT', -1, 'STREAMS', 'log', 0), [['log', [['1-1', ['a', 'x']]]]]);
});
