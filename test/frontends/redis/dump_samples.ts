import type { Redis } from 'ioredis';

type Command = readonly [name: string, ...args: (string | number | Buffer)[]];

const range = <T>(count: number, make: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));
/** The bounds of every integer encoding, and texts that only look like integers. */
const integers = [0, 12, 13, 127, 128, -1, -4096, 4095, 4096, -32768, 32768, -(2 ** 23), 2 ** 23, -(2 ** 31), 2 ** 31];
const items = [...integers, '9223372036854775807', '-9223372036854775808', '007', '', 'a', Buffer.of(0, 255)];
/** The bounds of every length encoding. Servers disagree on how to encode an item of 16,378 bytes. */
const longItems = [63, 64, 253, 254, 4095, 4096, 16_378, 16_384, 70_000].map((length) => 'x'.repeat(length));
const streamIds = ['1-1', '1-9000', '2-0', '70000-3', '9000000000-1', '18446744073709551615-7'];
const scores = ['-inf', 'inf', '0', '1.5', '-7', '1e100', '0.1', '3479099956230698'];

/** The commands that create values in every encoding of Redis, by key. The key follows the command name. */
export const dumpSamples: Readonly<Record<string, readonly Command[]>> = {
  empty: [['SET', '']],
  int8: [['SET', -5]],
  int16: [['SET', 300]],
  int32: [['SET', -70_000]],
  compressed: [['SET', 'abcabcabd'.repeat(3_000)]],
  hyperloglog: [['PFADD', ...range(30, String)]],
  list: [['RPUSH', ...items]],
  longList: [['RPUSH', ...longItems, ...range(100, (at) => `${'element '.repeat(20)}${at % 3}`)]],
  intset16: [['SADD', 1, -2, 300]],
  intset32: [['SADD', 1, -70_000]],
  intset64: [['SADD', 1, '-9223372036854775808']],
  set: [['SADD', ...items]],
  largeSet: [['SADD', ...items, ...range(130, (at) => `m${at}`)]],
  hash: [['HSET', ...items.flatMap((item) => [item, item])]],
  largeHash: [['HSET', ...items.flatMap((item) => [item, item]), ...longItems.flatMap((item, at) => [`f${at}`, item])]],
  zset: [['ZADD', ...scores.flatMap((score, at) => [score, at])]],
  largeZset: [['ZADD', ...scores.flatMap((score, at) => [score, at]), 2, 'x'.repeat(100)]],
  stream: streamIds.map((id, at) => ['XADD', id, ...(at % 3 === 2 ? ['name', ...items] : ['name', at])]),
  longStream: range(130, (at) => [
    'XADD',
    `1-${at}`,
    'name',
    at === 5 ? 'x'.repeat(5_000) : at === 6 ? 'x'.repeat(70) : '',
  ]),
  emptyStream: [['XADD', 'MAXLEN', 0, '5-5', 'a', 'b']],
  groups: [
    ...range(5, (at): Command => ['XADD', `${at + 1}-1`, 'name', at]),
    ['XGROUP CREATE', 'busy', '0'],
    ['XGROUP CREATE', 'idle', '$'],
    ['XGROUP CREATECONSUMER', 'idle', 'nobody'],
    ['XREADGROUP GROUP busy first COUNT 3 STREAMS', '>'],
    ['XREADGROUP GROUP busy second COUNT 1 STREAMS', '>'],
    ['XCLAIM', 'busy', 'second', 0, '1-1', 'RETRYCOUNT', 70],
    ['XDEL', '2-1'],
  ],
};

export async function createSample(redis: Redis, key: string): Promise<void> {
  for (const [name, ...args] of dumpSamples[key] ?? []) {
    const [command = '', ...before] = name.split(' ');
    await redis.call(command, ...before, key, ...args);
  }
}

/** Returns the content of a key in a form that does not depend on the server. */
export async function readValue(redis: Redis, key: string): Promise<unknown> {
  const text = (values: readonly Buffer[]): string[] => values.map((value) => value.toString('latin1'));
  const type = await redis.type(key);
  switch (type) {
    case 'string':
      return (await redis.getBuffer(key))?.toString('latin1');
    case 'list':
      return { list: text(await redis.lrangeBuffer(key, 0, -1)) };
    case 'set':
      return { set: text(await redis.smembersBuffer(key)).sort() };
    case 'hash':
      return { hash: await redis.hgetallBuffer(key) };
    case 'zset': {
      const found = await redis.zrange(key, 0, -1, 'WITHSCORES');
      return { zset: found.map((one, at) => (at % 2 === 0 ? one : Number(one.replace('inf', 'Infinity')))) };
    }
    case 'stream':
      return readStream(redis, key);
    default:
      throw new Error(`${key} has the type ${type}`);
  }
}

/** Leaves out the times, and the counters that Redis 6 does not have. */
async function readStream(redis: Redis, key: string): Promise<unknown> {
  const field = (reply: unknown[], name: string): unknown => reply[reply.indexOf(name) + 1];
  const groups: unknown[] = [];
  for (const group of (await redis.xinfo('GROUPS', key)) as unknown[][]) {
    const name = String(field(group, 'name'));
    const consumers = (await redis.xinfo('CONSUMERS', key, name)) as unknown[][];
    const pending = (await redis.xpending(key, name, '-', '+', 100_000)) as unknown[][];
    groups.push({
      name,
      lastId: field(group, 'last-delivered-id'),
      consumers: consumers.map((consumer) => [field(consumer, 'name'), field(consumer, 'pending')]),
      pending: pending.map(([id, consumer, , deliveries]) => [id, consumer, deliveries]),
    });
  }
  const lastId = field((await redis.xinfo('STREAM', key)) as unknown[], 'last-generated-id');
  return {
    entries: await redis.xrangeBuffer(key, '-', '+'),
    reversed: await redis.xrevrange(key, '+', '-'),
    lastId,
    groups,
  };
}
