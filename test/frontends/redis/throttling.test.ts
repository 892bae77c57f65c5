import t from 'tap';
import type { Mutation } from '../../../src/net/wire/kv_codec.js';
import { StoreAdmission } from '../../../store/kv/store_admission.js';
import { assertMatch } from '../../support/assertions.js';
import { redisFor } from './support.js';

for (const ordersPipelines of [true, false]) {
  t.test(`a throttled write with a TTL fails alone (ordered: ${ordersPipelines})`, async (t) => {
    const redis = (await redisFor(t, { ordersPipelines })).connect();
    await redis.set('first', 'v');
    // The delay exceeds every deadline, so the client does not wait for it.
    t.capture(StoreAdmission.prototype, 'expiryRetryDelayMs', (_index: unknown, mutations: readonly Mutation[]) =>
      mutations.some(({ key }) => key.includes('brief')) ? 600_000 : 0,
    );
    const sets = Array.from({ length: 60 }, (_, n) => ['set', `key${n}`, 'v']);
    const commands = sets.toSpliced(30, 0, ['set', 'brief', 'v', 'EX', '60']);
    const replies = (await redis.pipeline([...commands, ['incr', 'count']]).exec()) ?? [];
    assertMatch(t, replies.splice(30, 1)[0]?.[0], { message: /expiry_backlog/ });
    t.strictSame(replies, [...sets.map(() => [null, 'OK']), [null, 1]]);
  });
}
