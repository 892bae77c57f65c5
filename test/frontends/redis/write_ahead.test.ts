import t from 'tap';
import { commandOpsMax } from '../../../src/base/limits.js';
import { ClientCore } from '../../../src/client/core/client_core.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

// The client then rejects large transactions, as it does during a rolling upgrade.
t.capture(ClientCore.prototype, 'clusterVersion', async () => 1);
const redis = (await redisFor(t, { clusterVersion: () => 1 })).connect();
const values = Array.from({ length: 100 }, (_, at) => `v${at}`);
const pushes = Math.ceil(commandOpsMax / values.length) + 1;

t.test('below cluster version 3, a script builds a large collection through many commands', async (t) => {
  const script = `
    for round = 1, ${pushes} do
      local fields = {}
      for _, value in ipairs(ARGV) do table.insert(fields, round .. value) table.insert(fields, value) end
      redis.call('hset', KEYS[1], unpack(fields))
    end
    return {redis.call('hdel', KEYS[1], '1v0'), redis.call('hget', KEYS[1], '2v7'), #redis.call('hkeys', KEYS[1])}`;
  const size = pushes * values.length - 1;
  t.strictSame(await redis.eval(script, 1, 'hash', ...values), [1, 'v7', size]);
  t.strictSame(await redis.hmget('hash', '1v0', '1v1'), [null, 'v1']);
  t.equal((await redis.hkeys('hash')).length, size);
});

t.test('so does a transaction, and a script that fails in it changes nothing', async (t) => {
  const transaction = redis.multi();
  for (let at = 0; at < pushes; at++) transaction.rpush('list', ...values);
  transaction.eval(`redis.call('lset', KEYS[1], 0, 'x') redis.call('rpop', KEYS[1]) error('no')`, 1, 'list');
  const replies = await transaction.lrange('list', -2, -1).exec();
  assertMatch(t, replies?.slice(-2), [[Error], [null, ['v98', 'v99']]]);
  t.strictSame(await redis.lrange('list', 0, -1), Array.from({ length: pushes }, () => values).flat());
  await assertRejects(t, redis.rpush('list', ...Array.from({ length: pushes }, () => values).flat()), {
    message: /needs cluster version 3/,
  });
});
