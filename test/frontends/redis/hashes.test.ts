import * as fc from 'fast-check';
import t from 'tap';
import { commandBytesMax } from '../../../src/base/limits.js';
import { rowsInPlaceMax } from '../../../src/frontends/redis/limits.js';
import { assertRejects } from '../../support/assertions.js';
import { anyKey, compareWithModel, genericSteps, type Model, type Step } from './model.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

type Hash = Map<string, string>;

const redis = (await redisFor(t)).connect();
t.beforeEach(() => redis.flushall());

const anyField = fc.constantFrom('a', 'b', 'c', 'd', 'e');

function change(model: Model<Hash>, key: string, run: (hash: Hash) => unknown): unknown {
  const hash = model.get(key) ?? new Map<string, string>();
  const reply = run(hash);
  if (hash.size === 0) model.delete(key);
  else model.set(key, hash);
  return reply;
}

const anyStep: fc.Arbitrary<Step<Hash>> = fc.oneof(
  fc
    .tuple(anyKey, fc.array(fc.tuple(anyField, fc.nat(9).map(String)), { minLength: 1 }))
    .map(([key, fields]): Step<Hash> => ({
      command: ['hset', key, ...fields.flat()],
      run: (model) =>
        change(model, key, (hash) => {
          const before = hash.size;
          for (const [field, value] of fields) hash.set(field, value);
          return hash.size - before;
        }),
    })),
  fc.tuple(anyKey, fc.array(anyField, { minLength: 1 })).map(([key, fields]): Step<Hash> => ({
    command: ['hdel', key, ...fields],
    run: (model) => change(model, key, (hash) => fields.filter((field) => hash.delete(field)).length),
  })),
  fc.tuple(anyKey, anyField).map(([key, field]): Step<Hash> => ({
    command: ['hincrby', key, field, '2'],
    run: (model) =>
      change(model, key, (hash) => {
        const sum = Number(hash.get(field) ?? 0) + 2;
        hash.set(field, String(sum));
        return sum;
      }),
  })),
  fc.tuple(anyKey, fc.array(anyField, { minLength: 1 })).map(([key, fields]): Step<Hash> => ({
    command: ['hmget', key, ...fields],
    run: (model) => fields.map((field) => model.get(key)?.get(field) ?? null),
  })),
  anyKey.map((key): Step<Hash> => ({ command: ['hlen', key], run: (model) => model.get(key)?.size ?? 0 })),
  anyKey.map((key): Step<Hash> => ({
    command: ['hkeys', key],
    isUnordered: true,
    run: (model) => [...(model.get(key)?.keys() ?? [])],
  })),
  genericSteps<Hash>((hash) => new Map(hash)),
);

t.test('a hash behaves like a Map, including in batched commands', async (t) => {
  await compareWithModel(t, redis, anyStep);
});

t.test('HSCAN returns each field once, in pages of the requested size', async (t) => {
  const fields = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`field ${at}`, String(at)]));
  await redis.hset('h', fields);
  t.strictSame(await redis.hgetall('h'), fields);
  const found: string[] = [];
  let cursor = '0';
  do {
    const [next, step] = await redis.hscan('h', cursor, 'COUNT', 100);
    t.ok(step.length <= 2 * 101);
    found.push(...step);
    cursor = next;
  } while (cursor !== '0');
  t.equal(found.length, 600);
  t.equal(new Set(found).size, 600);
  t.strictSame((await redis.hscan('h', 0, 'MATCH', 'field 7', 'COUNT', 1_000))[1], ['field 7', '7']);
});

t.test('HRANDFIELD returns random fields and repeats them only for a negative count', async (t) => {
  await redis.hset('h', Object.fromEntries(Array.from({ length: 500 }, (_, at) => [String(at), 'x'])));
  const draws = await Promise.all(Array.from({ length: 20 }, () => redis.hrandfield('h')));
  t.ok(new Set(draws).size > 5);
  t.equal(new Set(await redis.hrandfield('h', 100)).size, 100);
  t.equal(new Set(await redis.hrandfield('h', 501)).size, 500);
  const repeated = await redis.hrandfield('h', -1_000);
  t.ok(Array.isArray(repeated) && repeated.length === 1_000 && new Set(repeated).size < 500);
});

furtherTest(t, 'sets thousands of fields at once, and limits the length of a field name', async (t) => {
  const fields = Array.from({ length: rowsInPlaceMax + 200 }, (_, at) => [`f${at}`, 'x']);
  await redis.hset('h', 'old', 'x');
  t.equal(await redis.hset('h', ...fields.flat()), fields.length);
  t.equal(await redis.hlen('h'), fields.length + 1);
  await assertRejects(t, redis.hset('h', 'x'.repeat(5_000), 'x'), {
    message: /^ERR the element has 5000 bytes; .* at most \d+/,
  });
});

t.test('MEMORY USAGE grows with the contents of a key', async (t) => {
  await redis.hset('h', 'a', 'x'.repeat(100));
  const one = Number(await redis.memory('USAGE', 'h'));
  t.ok(one > 100 && one < 300);
  await redis.hset('h', Object.fromEntries(Array.from({ length: 99 }, (_, at) => [String(at), 'x'.repeat(100)])));
  t.ok(Number(await redis.memory('USAGE', 'h', 'SAMPLES', 0)) > 50 * one);
  t.equal(await redis.memory('USAGE', 'none'), null);
});

furtherTest(t, 'a hash that is larger than one write can be renamed', async (t) => {
  const value = 'x'.repeat(Math.ceil(commandBytesMax / 3));
  const fields = ['a', 'b', 'c'];
  for (const field of fields) await redis.hset('h', field, value);
  t.equal(await redis.rename('h', 'g'), 'OK');
  t.equal(await redis.exists('h'), 0);
  t.strictSame(await redis.hkeys('g').then((names) => names.sort()), fields);
  for (const field of fields) t.ok((await redis.hget('g', field)) === value);
});
