import { mock } from 'node:test';
import t from 'tap';
import { commandOpsMax } from '../../../src/base/limits.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { invalidArgument } from '../../../src/client/errors.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

// A commit that is really too large takes long to build, so this one rejects what exceeds one command.
const transact = Reflect.get(KeyspaceClient.prototype, 'transaction');
t.capture(KeyspaceClient.prototype, 'transaction', function (this: KeyspaceClient, run, options) {
  const limited: typeof run = async (raw) => {
    const add = mock.method(raw, 'add');
    const value = await run(raw);
    if (add.mock.callCount() > commandOpsMax) throw invalidArgument('mutations', 'BATCH_TOO_LARGE', 'too many writes');
    return value;
  };
  return transact.bind(this)(limited, options);
} as KeyspaceClient['transaction']);
const redis = (await redisFor(t)).connect();
const values = Array.from({ length: 100 }, (_, at) => `v${at}`);
const pushes = Math.ceil(commandOpsMax / values.length) + 1;

t.test('a script builds a collection that exceeds a commit through many commands', async (t) => {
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
    message: /too many writes/,
  });
});
