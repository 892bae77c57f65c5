import t from 'tap';
import { transactionKeysMax } from '../../../src/client/limits.js';
import { assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

t.test('a new collection may be larger than a transaction, and an addition that large changes nothing', async (t) => {
  const redis = (await redisFor(t)).connect();
  const values = Array.from({ length: transactionKeysMax + 1 }, (_, at) => String(at));
  t.equal(await redis.call('rpush', ['list', ...values]), values.length);
  await assertRejects(t, redis.call('rpush', ['list', ...values]), {
    message: /^ERR a transaction can change at most/,
  });
  t.equal(await redis.llen('list'), values.length);
  t.equal(await redis.ltrim('list', -2, -1), 'OK');
  t.strictSame(await redis.lrange('list', 0, -1), values.slice(-2));
});
