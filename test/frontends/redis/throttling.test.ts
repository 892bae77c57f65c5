import t from 'tap';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { SkerryError } from '../../../src/client/errors.js';
import { readOnlyReason } from '../../../src/model/mirror_state.js';
import type { Mutation } from '../../../src/net/wire/kv_codec.js';
import { StoreAdmission } from '../../../store/kv/store_admission.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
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

for (const ordersPipelines of [true, false]) {
  t.test(
    `a write whose TTL the time of its shard would cut short fails alone (ordered: ${ordersPipelines})`,
    async (t) => {
      const redis = (await redisFor(t, { ordersPipelines })).connect();
      await redis.set('first', 'v');
      t.capture(ShardStateMachine.prototype, 'aheadMs', () => 60_000);
      const sets = Array.from({ length: 120 }, (_, n) => [
        'set',
        `key${n}`,
        'v',
        ...(n % 4 === 0 ? [] : ['EX', '9000']),
      ]);
      const commands = sets.toSpliced(30, 0, ['set', 'brief', 'v', 'EX', '60']);
      const replies = (await redis.pipeline([...commands, ['incr', 'count']]).exec()) ?? [];
      assertMatch(t, replies.splice(30, 1)[0]?.[0], { message: /repair-time/ });
      t.strictSame(replies, [...sets.map(() => [null, 'OK']), [null, 1]]);
    },
  );
}

t.test('a batch runs again singly after any rejection of a TTL, unless it may have been applied', async (t) => {
  const errors = [
    new SkerryError('SERVER_BUSY', 'rejected', { details: { limit: 'clock_unverified' } }),
    new SkerryError('SERVER_BUSY', 'rejected', { details: { limit: 'clock_step' } }),
    new SkerryError('UNDETERMINED', 'unknown', { details: { reason: 'SHARD_TIME_AHEAD' } }),
    new SkerryError('UNDETERMINED', 'unknown', { details: { reason: readOnlyReason } }),
  ];
  const redis = (await redisFor(t)).connect();
  await redis.set('first', 'v');
  for (const error of errors) {
    const { restore } = t.capture(KeyspaceClient.prototype, 'transaction', () => {
      restore();
      return Promise.reject(error);
    });
    const replies = (await redis.pipeline().incr('a').incr('b').exec()) ?? [];
    const failure = error.code === 'UNDETERMINED' ? 'UNDETERMINED unknown' : undefined;
    t.strictSame(
      replies.map(([found]) => found?.message),
      [failure, failure],
    );
  }
});
