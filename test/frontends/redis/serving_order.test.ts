import t from 'tap';
import { blocked, redisFor } from './support.js';
import { WireClient } from './wire_client.js';

const { connect, ports } = await redisFor(t);
const redis = connect();

t.test('blocked clients are served before the commands that follow a push at their store', async (t) => {
  const producer = new WireClient(ports[0] ?? 0);
  t.teardown(() => producer.close());
  const consumers = [connect(), connect(), connect()];
  for (const [block, lines, last] of [
    ['BLPOP k 0', ['RPUSH k 0 1 2', 'LPOP k'], '$-1'],
    ['BLPOP other k 0', ['LPUSH k 0', 'LPUSH k 1', 'LPUSH k 2', 'DEL k'], ':0'],
    ['BRPOP k 0', ['MULTI', 'LPUSH k 0 1 2', 'EXEC', 'LLEN k'], ':0'],
    ['BLPOP k 0', ['LPUSH from 0 1 2', ...new Array<string>(3).fill('RPOPLPUSH from k'), 'LPOP k'], '$-1'],
    ['BZPOPMIN k 0', ['ZADD k 0 0 1 1', 'ZINCRBY k 2 2', 'ZCARD k'], ':0'],
  ] as const) {
    const [name = '', ...args] = block.split(' ');
    const popped: Promise<unknown>[] = [];
    for (const consumer of consumers) await blocked(redis, popped.push(consumer.call(name, args)));
    producer.write(lines.map((line) => `${line}\r\n`).join(''));
    t.equal((await Promise.all(lines.map(() => producer.next()))).at(-1), last, lines.join(', '));
    t.strictSame(
      (await Promise.all(popped)).map((reply) => (reply as string[])[1]),
      ['0', '1', '2'],
    );
  }
});

t.test('an element passes through a ring of blocked clients before the next command', async (t) => {
  const moves = [
    connect().brpoplpush('a', 'b', 0),
    connect().brpoplpush('b', 'c', 0),
    connect().brpoplpush('c', 'a', 0),
  ];
  await blocked(redis, 3);
  await redis.rpush('a', 'x');
  t.strictSame(await Promise.all(['a', 'b', 'c'].map((key) => redis.llen(key))), [1, 0, 0]);
  t.strictSame(await Promise.all(moves), ['x', 'x', 'x']);
});

t.test('a client that pushes and then blocks does not overtake one that is already blocked', async (t) => {
  const late = connect();
  const first = connect().blpop('jobs', 0);
  await blocked(redis, 1);
  const second = late.pipeline().rpush('jobs', 'one').blpop('jobs', 0).exec();
  t.strictSame(await first, ['jobs', 'one']);
  await redis.rpush('jobs', 'two');
  t.strictSame((await second)?.[1], [null, ['jobs', 'two']]);
});
