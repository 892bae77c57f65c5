import t from 'tap';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { ReadSet } from '../../../src/client/core/transactions/read_set.js';
import { SkerryError } from '../../../src/client/index.js';
import { readRunCommandsMax, wholePipelineLimits } from '../../../src/frontends/redis/limits.js';
import { SlotQueues } from '../../../src/frontends/redis/slot_queues.js';
import { redisFor } from './support.js';

const { connect } = await redisFor(t);
const redis = connect();
const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

/** Returns the replies, with the first word of each error. */
async function send(commands: (string | number)[][]): Promise<unknown[]> {
  const results = (await redis.pipeline(commands).exec()) ?? [];
  return results.map(([error, reply]) => error?.message.split(' ')[0] ?? reply);
}

await t.test('long pipelines of SET and GET need no task, and the last write of a key wins', async (t) => {
  const tasks = t.capture(SlotQueues.prototype, 'submit', Reflect.get(SlotQueues.prototype, 'submit'));
  const numbers = range(wholePipelineLimits.commandsMax + 44);
  t.strictSame(new Set(await send(numbers.map((at) => ['set', `{a}${at % 100}`, at]))), new Set(['OK']));
  t.strictSame(
    await send(numbers.map((at) => ['get', `{a}${at}`])),
    numbers.map((at) => (at < 100 ? String(at + 200) : null)),
  );
  t.equal(tasks().length, 0);
  t.match(await redis.info('commandstats'), new RegExp(`cmdstat_set:calls=${numbers.length},`));
});

await t.test('each command of such a pipeline gets its own error', async (t) => {
  await redis.rpush('{b}list', 'x');
  const sets = [
    ['set', '{b}1', 'one'],
    ['set', '{b}2'],
    ['set', '{b}3', 'three', 'XX'],
  ];
  t.strictSame(await send(sets), ['OK', 'ERR', null]);
  const keys = ['{b}1', '{b}list', '{b}2'];
  t.strictSame(await send(keys.map((key) => ['get', key])), ['one', 'WRONGTYPE', null]);
});

await t.test('the commands beyond the limit of the replies run afterwards', async (t) => {
  const value = 'x'.repeat(wholePipelineLimits.replyBytesMax / 2 + 1);
  await redis.set('{c}large', value);
  const replies = await send([...range(4).map(() => ['get', '{c}large']), ['get', '{c}missing']]);
  t.strictSame(
    replies.map((reply) => reply === value || reply),
    [true, true, true, true, null],
  );
});

await t.test('concurrent pipelines of GET in one shard share a read, and each gets its own values', async (t) => {
  await send(range(40).map((at) => ['set', `{e}${at}`, at]));
  const clients = range(4).map(() => connect());
  await Promise.all(clients.map((client) => client.ping()));
  const reads = t.capture(KeyspaceClient.prototype, 'getInOrder', Reflect.get(KeyspaceClient.prototype, 'getInOrder'));
  const numbers = (from: number): number[] => range(wholePipelineLimits.commandsMax).map((at) => (from + at) % 50);
  const replies = clients.map((client, from) => client.pipeline(numbers(from).map((at) => ['get', `{e}${at}`])).exec());
  t.strictSame(
    await Promise.all(replies),
    clients.map((_, from) => numbers(from).map((at) => [null, at < 40 ? String(at) : null])),
  );
  t.equal(reads().length, (clients.length * wholePipelineLimits.commandsMax) / readRunCommandsMax);
});

await t.test('a failed write is repeated only if it had no effect', async (t) => {
  for (const [code, reply, stored] of [
    ['UNDETERMINED', 'UNDETERMINED', null],
    ['SERVER_BUSY', 'OK', 'v'],
  ] as const) {
    // A failure pauses the fast path of its store.
    const other = (await redisFor(t)).connect();
    const { restore } = t.capture(KeyspaceClient.prototype, 'writeForFrontend', () => {
      restore();
      return Promise.reject(new SkerryError(code, 'injected'));
    });
    const results = await other.pipeline().set('{d}1', 'v').set('{d}2', 'v').exec();
    t.strictSame(
      results?.map(([error, found]) => error?.message.split(' ')[0] ?? found),
      [reply, reply],
    );
    t.equal(await other.get('{d}2'), stored);
  }
});

await t.test('the commands of a batch share the reads of their elements', async (t) => {
  await redis.hset('hash', ...range(50).flatMap((at) => [`f${at}`, at]));
  await redis.zadd('sorted', ...range(50).flatMap((at) => [at, `m${at}`]));
  await redis.sadd('set', ...range(1_000));
  const reads = t.capture(ReadSet.prototype, 'fetch', Reflect.get(ReadSet.prototype, 'fetch'));
  const added = range(100).map((at) => (at >= 50 && at < 80 ? 1 : 0));
  t.strictSame(await send(range(100).map((at) => ['hset', 'hash', `f${at % 80}`, 'new'])), added);
  t.strictSame(await send(range(100).map((at) => ['zadd', 'sorted', -at, `m${at % 80}`])), added);
  t.ok(reads().length <= 10);
  const popped = await send(range(100).map(() => ['spop', 'set']));
  t.equal(new Set([...popped, ...(await redis.smembers('set'))]).size, 1_000);
  t.equal(await redis.scard('set'), 900);
});
