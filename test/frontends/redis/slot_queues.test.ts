import t from 'tap';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import type { Keys } from '../../../src/frontends/redis/data/keys.js';
import { keyRow, distinctSlots } from '../../../src/frontends/redis/data/rows.js';
import { argumentBytesMax, lateJoinsMax, redisKeyBytesMax } from '../../../src/frontends/redis/limits.js';
import { RedisError, type Reply } from '../../../src/frontends/redis/protocol/reply.js';
import type { Task } from '../../../src/frontends/redis/slot_queues.js';
import { assertMatch } from '../../support/assertions.js';
import { furtherTest } from '../../support/rounds.js';
import { queuesFor, redisFor } from './support.js';

t.test('a failing command does not fail the others in its batch', async (t) => {
  const { queues } = await queuesFor(t);
  const counter = Buffer.from('{a}');
  const run = (key: Buffer, work: (keys: Keys) => Reply | Promise<Reply>): Promise<Reply> =>
    new Promise((settle) => queues.submit({ keys: [key], slots: distinctSlots([counter]), run: work, settle }));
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
  t.strictSame(replies, [
    1,
    2,
    new RedisError('ERR the key has 4095 bytes; at most 4092 are allowed'),
    3,
    new RedisError('ERR internal error: RangeError: a fault of ours'),
    4,
  ]);
});

t.test('commands that arrive while a batch runs', async (t) => {
  const { queues, client } = await queuesFor(t);
  const key = Buffer.from('key');
  const submit = (run: Task['run']): Promise<Reply> =>
    new Promise((settle) => queues.submit({ keys: [key], slots: distinctSlots([key]), run, settle }));

  await t.test('join it a limited number of times', async (t) => {
    const transactions: unknown[] = [];
    const replies: Promise<Reply>[] = [];
    const write: Task['run'] = (keys) => {
      if (transactions.push(keys.tx) <= lateJoinsMax + 1) replies.push(submit(write));
      keys.setString(key, Buffer.from('old'));
      return null;
    };
    replies.push(submit(write));
    for (const reply of replies) await reply;
    t.strictSame(
      transactions.map((tx) => tx === transactions[0]),
      [...Array<boolean>(lateJoinsMax + 1).fill(true), false],
    );
  });

  await t.test('see a write that was acknowledged before they arrived', async (t) => {
    let late: Promise<Reply> | undefined;
    await submit(async (keys) => {
      await keys.string(key);
      if (late === undefined) await client.set(keyRow(key, 0), 'new');
      late ??= submit(async (later) => (await later.string(key))?.value ?? null);
      return null;
    });
    t.strictSame(await late, Buffer.from('new'));
  });
});

t.test('a command that exceeds the size of a transaction does not fail the others in its batch', async (t) => {
  const { queues } = await queuesFor(t);
  const slots = distinctSlots([Buffer.from('{k}')]);
  const write = (count: number, value: Buffer): Promise<Reply> => {
    const run: Task['run'] = (keys) => {
      for (let at = 0; at < count; at++) keys.setString(Buffer.from(`{k}${at}`), value);
      return count;
    };
    return new Promise((settle) => queues.submit({ keys: [], slots, run, settle }));
  };
  const [small, large] = [Buffer.from('x'), Buffer.alloc(argumentBytesMax)];
  // The first command runs immediately, and the others are batched behind it.
  const replies = await Promise.all([write(1, small), write(2, small), write(11, large), write(3, small)]);
  assertMatch(t, replies, [1, 2, { message: /^ERR a transaction can change at most \d+ bytes/ }, 3]);
});

t.test('commands that arrive while a batch waits for its keys join it, and do not read the past', async (t) => {
  const key = Buffer.from('key');
  const attempts = new Set<unknown>();
  const late: Promise<Reply>[] = [];
  let writeElsewhere: (() => Promise<void>) | null = null;
  const { queues } = await queuesFor(t, (client) => {
    const transaction: KeyspaceClient['transaction'] = (body, options) =>
      client.transaction(async (attempt) => {
        // This stands for the rows that the client reads before it runs the callback.
        await attempt.prefetch([keyRow(key, 0)]);
        await writeElsewhere?.();
        return body(attempt);
      }, options);
    writeElsewhere = async () => {
      writeElsewhere = null;
      await client.set(keyRow(key, 0), 'new');
      late.push(read(), read());
    };
    return { transaction, unresponsiveShards: () => client.unresponsiveShards() } as unknown as KeyspaceClient;
  });
  const run: Task['run'] = async (keys) => {
    attempts.add(keys.tx);
    return (await keys.string(key))?.value.toString() ?? null;
  };
  const read = (): Promise<Reply> =>
    new Promise((settle) => queues.submit({ keys: [key], slots: distinctSlots([key]), run, settle }));
  await read();
  const attemptsOfFirst = attempts.size;
  t.strictSame(await Promise.all(late), ['new', 'new']);
  t.equal(attempts.size, attemptsOfFirst, 'the late commands needed no transaction of their own');
});

furtherTest(t, 'a WATCH loop commits although other connections keep changing its key', async (t) => {
  const { connect } = await redisFor(t);
  const watcher = connect();
  let isOver = false;
  let increments = 0;
  const rivals = Array.from({ length: 3 }, async () => {
    const redis = connect();
    for (; !isOver; increments++) await redis.incr('stock');
  });
  // Without holds this loop never ends, because an increment runs between any two of its commands.
  for (let commits = 0; commits < 3;) {
    await watcher.watch('stock');
    const stock = Number(await watcher.get('stock'));
    const replies = await watcher
      .multi()
      .set('stock', stock + 1_000_000)
      .exec();
    if (replies !== null) commits++;
  }
  isOver = true;
  await Promise.all(rivals);
  t.equal(Number(await watcher.get('stock')), 3_000_000 + increments);
});
