import t from 'tap';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import type { SkerryClient } from '../../src/client/index.js';
import type { Keys } from '../../src/redis/data/keys.js';
import { slotsOf } from '../../src/redis/data/rows.js';
import { keptBytesMax, redisKeyBytesMax } from '../../src/redis/limits.js';
import { RedisError, type Reply } from '../../src/redis/protocol/reply.js';
import { SlotQueues } from '../../src/redis/slot_queues.js';
import { queuesFor } from './support.js';

t.test('a failing command does not fail the others in its batch', async (t) => {
  const { queues } = await queuesFor(t);
  const counter = Buffer.from('{a}');
  const run = (key: Buffer, work: (keys: Keys) => Reply | Promise<Reply>): Promise<Reply> =>
    new Promise((settle) => queues.submit({ keys: [key], slots: slotsOf([counter]), run: work, settle }));
  const count = (): Promise<Reply> =>
    run(counter, async (keys) => {
      const next = Number((await keys.string(counter))?.value ?? 0) + 1;
      keys.setString(counter, Buffer.from(String(next)));
      return next;
    });
  const tooLong = Buffer.concat([counter, Buffer.alloc(redisKeyBytesMax)]);
  // The first command runs immediately, and the others are batched behind it.
  const replies = await Promise.all([
    count(),
    count(),
    run(tooLong, async (keys) => (await keys.string(tooLong))?.value ?? null),
    count(),
    run(counter, (keys) => {
      keys.setString(counter, Buffer.from('100'));
      throw new RangeError('a fault of ours');
    }),
    count(),
  ]);
  t.same(replies, [
    1,
    2,
    new RedisError('ERR the key has 4095 bytes; at most 4092 are allowed'),
    3,
    new RedisError('ERR internal error: RangeError: a fault of ours'),
    4,
  ]);
});

t.test('commands that together exceed the memory limit run one by one', async (t) => {
  const value = Buffer.alloc(keptBytesMax / 4);
  const row = { value, tag: 0, expiresAtMs: 0, revision: 1 };
  const client = {
    getEntry: () => Promise.resolve(row),
    getEntries: (keys: readonly Buffer[]) => Promise.resolve(keys.map(() => row)),
  } as unknown as SkerryClient;
  const queues = new SlotQueues({ client, runtime: nodeRuntime(), discard: () => undefined });
  const lengthOf = (key: Buffer, isKnown: boolean): Promise<Reply> =>
    new Promise((settle) => {
      const run = async (keys: Keys): Promise<Reply> => (await keys.string(key))?.value.length ?? null;
      queues.submit({ keys: isKnown ? [key] : [], slots: slotsOf([key]), run, settle });
    });
  for (const isKnown of [true, false]) {
    const lengths = await Promise.all(Array.from({ length: 9 }, (_, at) => lengthOf(Buffer.from(`{k}${at}`), isKnown)));
    t.same(new Set(lengths), new Set([value.length]));
  }
});
