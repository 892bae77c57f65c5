import t from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

t.test('a command that the store has no memory for fails without effect, and small ones go on', async (t) => {
  const commands = new MemoryAccount({ bytesMax: 1_000_000 });
  const redis = (await redisFor(t, { memory: { incoming: new MemoryAccount(), commands } })).connect();
  await redis.rpush('list', 'small', 'v'.repeat(200_000));
  commands.add(1_000_000);
  const shortage = { message: /^TRYAGAIN the store is short of memory/ };
  await assertRejects(t, redis.lrange('list', 0, -1), shortage);
  await assertRejects(t, redis.multi().incr('count').lrange('list', 0, -1).exec(), shortage);
  await assertRejects(t, redis.eval("redis.call('incr', 'count') return redis.pcall('lpop', 'list', 2)", 0), shortage);
  t.strictSame([await redis.get('count'), await redis.lrange('list', 0, 0)], [null, ['small']]);
  commands.add(-1_000_000);
  t.equal((await redis.lrange('list', 0, -1)).length, 2);
  t.equal(commands.bytes, 0, 'nothing stays charged');
});

t.test('a read that even an idle store has no memory for gets a permanent error', async (t) => {
  const commands = new MemoryAccount({ bytesMax: 1_000_000 });
  const redis = (await redisFor(t, { memory: { incoming: new MemoryAccount(), commands } })).connect();
  for (let count = 0; count < 6; count++) await redis.rpush('list', 'v'.repeat(190_000));
  const lack = { message: /^ERR the request needs more than .*raise the store's memory_bytes/ };
  await assertRejects(t, redis.lrange('list', 0, -1), lack);
  await assertRejects(t, redis.multi().incr('count').lrange('list', 0, -1).exec(), lack);
  t.equal(await redis.get('count'), null);
  const replies = await redis.pipeline().lrange('list', 0, -1).llen('list').exec();
  t.strictSame(replies?.[1], [null, 6], 'the other commands of its batch succeed');
  t.equal((await redis.lrange('list', 0, 4)).length, 5, 'what fits is still served');
  t.equal(commands.bytes, 0, 'nothing stays charged');
});

t.test('arguments and reads that never fit together get a permanent error', async (t) => {
  const pool = new MemoryAccount({ bytesMax: 1_000_000 });
  const memory = {
    incoming: new MemoryAccount({ bytesMax: 1_000_000 }, pool),
    commands: new MemoryAccount({ bytesMax: 800_000 }, pool),
  };
  const redis = (await redisFor(t, { memory })).connect();
  const value = 'v'.repeat(190_000);
  for (let count = 0; count < 3; count++) await redis.rpush('list', value);
  const writeAndRead = (keys: readonly string[]): Promise<unknown> =>
    keys
      .reduce((multi, key) => multi.set(key, value), redis.multi())
      .lrange('list', 0, -1)
      .exec();
  const lack = { message: /^ERR the request needs more than .*raise the store's memory_bytes/ };
  await assertRejects(t, writeAndRead(['a', 'b', 'c']), lack);
  t.equal(await redis.exists('a'), 0);
  await assertRejects(t, redis.eval("return redis.call('lpop', 'list', 3)", 0, value, value), lack);
  pool.add(500_000);
  await assertRejects(t, writeAndRead(['a']), { message: /^TRYAGAIN the store is short of memory/ });
  pool.add(-500_000);
  await writeAndRead(['a']);
  t.equal(await redis.exists('a'), 1, 'what fits into an idle store is worth a retry');
});
