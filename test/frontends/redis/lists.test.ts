import * as fc from 'fast-check';
import type { Redis } from 'ioredis';
import t from 'tap';
import { rowsInPlaceMax } from '../../../src/frontends/redis/limits.js';
import { redisFor } from './support.js';
import { rounds } from '../../support/rounds.js';

type Command = readonly [name: string, ...args: (string | number)[]];

const anyValue = fc.constantFrom('a', 'b', 'c');
const anyPlace = fc.integer({ min: -9, max: 9 });
const anyValues = fc.array(anyValue, { minLength: 1, maxLength: 4 });
const anyCommand: fc.Arbitrary<Command> = fc.oneof(
  fc.tuple(fc.constantFrom('lpush', 'rpush'), anyValues).map(([name, values]): Command => [name, ...values]),
  fc.tuple(fc.constantFrom('lpop', 'rpop'), fc.nat(3)),
  fc.tuple(fc.constant('lset'), anyPlace, anyValue),
  fc.tuple(fc.constant('ltrim'), anyPlace, anyPlace),
  fc.tuple(fc.constant('lrem'), fc.integer({ min: -2, max: 2 }), anyValue),
  fc.tuple(fc.constant('linsert'), fc.constantFrom('before', 'after'), anyValue, fc.constant('new')),
  fc.tuple(fc.constant('lrange'), anyPlace, anyPlace),
);

function partOf(list: readonly string[], from: number, to: number): string[] {
  return list.slice(
    Math.max(from < 0 ? from + list.length : from, 0),
    to < 0 ? Math.max(to + list.length + 1, 0) : to + 1,
  );
}

/** Returns the expected list after a command. */
function after(
  list: readonly string[],
  [name, first = 0, second = 0, third = '']: Command,
  values: string[],
): string[] {
  const [count, to] = [Number(first), Number(second)];
  switch (name) {
    case 'lpush':
      return [...values.reverse(), ...list];
    case 'rpush':
      return [...list, ...values];
    case 'lpop':
      return list.slice(count);
    case 'rpop':
      return list.slice(0, Math.max(list.length - count, 0));
    case 'lset':
      return list.map((value, at) => (at === (count < 0 ? count + list.length : count) ? String(second) : value));
    case 'ltrim':
      return partOf(list, count, to);
    case 'lrem': {
      const places = [...list.keys()].filter((at) => list[at] === second);
      const gone = count < 0 ? places.slice(count) : places.slice(0, count === 0 ? undefined : count);
      return list.filter((_value, at) => !gone.includes(at));
    }
    case 'linsert': {
      const at = list.indexOf(String(second)) + (first === 'after' ? 1 : 0);
      return list.includes(String(second)) ? [...list.slice(0, at), String(third), ...list.slice(at)] : [...list];
    }
    default:
      return [...list];
  }
}

t.test('a list behaves like an array, with and without pipelining', async (t) => {
  const redis = (await redisFor(t)).connect();
  let lists = 0;
  const holds = async (commands: readonly Command[], isPipelined: boolean): Promise<void> => {
    const key = `list ${lists++}`;
    let model: string[] = [];
    const replies: { readonly reply: Promise<unknown>; readonly expected: string[] }[] = [];
    for (const command of commands) {
      const [name, ...args] = command;
      model = after(model, command, args.map(String));
      const reply = redis.call(name, key, ...args).catch(() => null);
      if (!isPipelined) await reply;
      replies.push({ reply: redis.lrange(key, 0, -1), expected: model });
    }
    for (const { reply, expected } of replies) t.strictSame(await reply, expected, JSON.stringify(commands));
  };
  const anyCommands = fc.array(anyCommand, { minLength: 5, maxLength: 25 });
  await fc.assert(fc.property(anyCommands, fc.boolean(), holds), { numRuns: rounds(60) });
});

/** Pushes the numbers from 0 to `count` - 1. */
async function fill(redis: Redis, key: string, count: number): Promise<void> {
  for (let from = 0; from < count; from += rowsInPlaceMax) {
    const length = Math.min(rowsInPlaceMax, count - from);
    await redis.rpush(key, ...Array.from({ length }, (_, at) => from + at));
  }
}

t.test('a long list can be changed at both ends and in the middle', async (t) => {
  const redis = (await redisFor(t)).connect();
  const length = 3 * rowsInPlaceMax;
  await fill(redis, 'long', length);
  t.equal(await redis.lpush('long', 'first'), length + 1);
  t.equal(await redis.rpop('long'), String(length - 1));
  t.equal(await redis.lindex('long', length / 2), String(length / 2 - 1));
  t.equal(await redis.linsert('long', 'AFTER', '0', 'second'), length + 1);
  t.strictSame(await redis.lrange('long', 0, 3), ['first', '0', 'second', '1']);
  const middle = String(length / 2);
  t.equal(await redis.linsert('long', 'AFTER', middle, 'middle'), length + 2);
  t.equal(await redis.lrem('long', 0, middle), 1);
  t.strictSame(await redis.lrange('long', length / 2 + 1, length / 2 + 3), [
    String(length / 2 - 1),
    'middle',
    String(length / 2 + 1),
  ]);
  t.equal((await redis.lpop('long', rowsInPlaceMax + 1))?.length, rowsInPlaceMax + 1);
  t.equal(await redis.ltrim('long', -2, -1), 'OK');
  t.strictSame(await redis.lrange('long', 0, -1), [String(length - 3), String(length - 2)]);
});
