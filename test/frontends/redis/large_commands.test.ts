import t from 'tap';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const { connect, ports } = await redisFor(t, {}, 2);
const redis = connect();
const range = <T>(count: number, make: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));

furtherTest(t, 'MSET, DEL and RPUSH take more keys or elements than fit into one Raft command', async (t) => {
  const keys = range(5_000, (at) => `key${at}`);
  t.equal(await redis.mset(keys.flatMap((key) => [key, key])), 'OK');
  t.equal(await redis.del(keys), keys.length);
  await redis.rpush('list', 'first');
  t.equal(await redis.rpush('list', ...keys), keys.length + 1);
  t.strictSame(await redis.lrange('list', 1, -1), keys);
});

t.test('an exact XTRIM removes every excess entry, and an approximate one respects LIMIT', async (t) => {
  await redis.pipeline(range(4_300, (at) => ['xadd', 'log', `${at + 1}-0`, 'a', at])).exec();
  t.equal(await redis.xtrim('log', 'MAXLEN', '~', 10, 'LIMIT', 100), 100);
  t.equal(await redis.xtrim('log', 'MINID', 151), 50);
  t.equal(await redis.xtrim('log', 'MAXLEN', 2), 4_148);
  t.strictSame(
    (await redis.xrange('log', '-', '+')).map(([id]) => id),
    ['4299-0', '4300-0'],
  );
});

t.test('a long read finishes while another store keeps writing the key', async (t) => {
  await redis.zadd('board', ...range(3_000, (at) => [at, `user${at}`]).flat());
  const other = connect(ports[1]);
  let isOver = false;
  const writers = range(8, async () => {
    while (!isOver) await other.zincrby('board', 1, 'user2999');
  });
  for (let round = 0; round < 3; round++) t.equal(await redis.zrevrank('board', 'user100'), 2_899);
  isOver = true;
  await Promise.all(writers);
});

t.test('stores queue for a hot key, and no command fails', async (t) => {
  const lengths = await Promise.all(
    ports.map(async (port) => {
      const client = connect(port);
      const own: number[] = [];
      for (let at = 0; at < 100; at++) own.push(await client.rpush('hot', at));
      return own;
    }),
  );
  t.equal(new Set(lengths.flat()).size, 200);
  t.equal(await redis.llen('hot'), 200);
});
