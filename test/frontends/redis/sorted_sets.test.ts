import * as fc from 'fast-check';
import t from 'tap';
import { encodeScore } from '../../../src/frontends/redis/data/sorted_set.js';
import { rowsInPlaceMax } from '../../../src/frontends/redis/limits.js';
import { anyKey, compareWithModel, genericSteps, type Model, type Step } from './model.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const redis = (await redisFor(t)).connect();
t.beforeEach(() => redis.flushall());

type Scores = ReadonlyMap<string, number>;

const anyName: fc.Arbitrary<string> = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f');
const anyScore = fc.constantFrom(-1.5, 0, 1, 2, 3, Infinity);
const text = (score: number): string => (score === Infinity ? 'inf' : String(score));

const inOrder = (model: Model<Scores>, key: string): [string, number][] =>
  [...(model.get(key) ?? [])].sort(([a, one], [b, other]) => (one === other ? (a < b ? -1 : 1) : one < other ? -1 : 1));

const withScores = (elements: [string, number][]): string[] => elements.flatMap(([name, score]) => [name, text(score)]);

function put(model: Model<Scores>, key: string, elements: Iterable<readonly [string, number]>): number {
  const made = new Map(elements);
  if (made.size === 0) model.delete(key);
  else model.set(key, made);
  return made.size;
}

const anyStep: fc.Arbitrary<Step<Scores>> = fc.oneof(
  fc.tuple(anyKey, fc.array(fc.tuple(anyScore, anyName), { minLength: 1 })).map(([key, added]): Step<Scores> => ({
    command: ['zadd', key, ...added.flatMap(([score, name]) => [text(score), name])],
    run: (model) => {
      const before = model.get(key)?.size ?? 0;
      const elements = added.map(([score, name]) => [name, score] as const);
      return put(model, key, [...(model.get(key) ?? []), ...elements]) - before;
    },
  })),
  fc.tuple(anyKey, anyName, fc.boolean()).map(([key, name, greater]): Step<Scores> => ({
    command: ['zadd', key, 'XX', 'CH', greater ? 'GT' : 'LT', '1', name],
    run: (model) => {
      const old = model.get(key)?.get(name) ?? 1;
      if (old === 1 || old < 1 !== greater) return 0;
      put(model, key, [...(model.get(key) ?? []), [name, 1]]);
      return 1;
    },
  })),
  fc.tuple(anyKey, anyName).map(([key, name]): Step<Scores> => ({
    command: ['zincrby', key, '1', name],
    run: (model) => {
      const score = (model.get(key)?.get(name) ?? 0) + 1;
      put(model, key, [...(model.get(key) ?? []), [name, score]]);
      return text(score);
    },
  })),
  fc.tuple(anyKey, fc.array(anyName, { minLength: 1 })).map(([key, names]): Step<Scores> => ({
    command: ['zrem', key, ...names],
    run: (model) => {
      const old = inOrder(model, key);
      return (
        old.length -
        put(
          model,
          key,
          old.filter(([name]) => !names.includes(name)),
        )
      );
    },
  })),
  fc.tuple(anyKey, anyScore, anyScore).map(([key, min, max]): Step<Scores> => ({
    command: ['zremrangebyscore', key, `(${text(min)}`, text(max)],
    run: (model) => {
      const old = inOrder(model, key);
      return (
        old.length -
        put(
          model,
          key,
          old.filter(([, score]) => score <= min || score > max),
        )
      );
    },
  })),
  fc.tuple(anyKey, anyScore, anyScore).map(([key, min, max]): Step<Scores> => ({
    command: ['zrangebyscore', key, text(min), `(${text(max)}`, 'WITHSCORES', 'LIMIT', '1', '3'],
    run: (model) =>
      withScores(
        inOrder(model, key)
          .filter(([, score]) => score >= min && score < max)
          .slice(1, 4),
      ),
  })),
  fc.tuple(anyKey, fc.nat(5), fc.nat(5)).map(([key, from, to]): Step<Scores> => ({
    command: ['zrange', key, String(from), String(to), 'REV', 'WITHSCORES'],
    run: (model) =>
      withScores(
        inOrder(model, key)
          .reverse()
          .slice(from, to + 1),
      ),
  })),
  fc.tuple(anyKey, anyName).map(([key, name]): Step<Scores> => ({
    command: ['zrank', key, name],
    run: (model) => {
      const rank = inOrder(model, key).findIndex(([one]) => one === name);
      return rank === -1 ? null : rank;
    },
  })),
  anyKey.map((key): Step<Scores> => ({
    command: ['zpopmax', key, '2'],
    run: (model) => {
      const old = inOrder(model, key);
      put(model, key, old.slice(0, -2));
      return withScores(old.slice(-2).reverse());
    },
  })),
  fc.tuple(anyKey, anyKey, anyKey).map(([one, other, target]): Step<Scores> => ({
    command: ['zinterstore', target, '2', one, other, 'AGGREGATE', 'MAX'],
    run: (model) => {
      const [first, second] = [model.get(one), model.get(other)];
      const both = [...(first ?? [])].flatMap(([name, score]) => {
        const found = second?.get(name);
        return found === undefined ? [] : [[name, Math.max(score, found)] as const];
      });
      return put(model, target, both);
    },
  })),
  genericSteps<Scores>((scores) => scores),
);

t.test('a sorted set behaves like a sorted map, including in batched commands', async (t) => {
  await compareWithModel(t, redis, anyStep);
});

t.test('encoded scores sort in numeric order', async () => {
  const anyNumber = fc.double({ noNaN: true });
  await fc.assert(
    fc.property(anyNumber, anyNumber, (one, other) => {
      return Math.sign(encodeScore(one).compare(encodeScore(other))) === (one === other ? 0 : one < other ? -1 : 1);
    }),
  );
});

t.test('ranges and ranks of a large set are correct from either end', async (t) => {
  const names = Array.from({ length: 2_000 }, (_, at) => `m${String(at).padStart(4, '0')}`);
  await redis.zadd('z', ...names.flatMap((name, at) => [at, name]));
  t.strictSame(await redis.zrange('z', 3, 5), names.slice(3, 6));
  t.strictSame(await redis.zrange('z', -6, -4), names.slice(-6, -3));
  t.strictSame(await redis.zrevrange('z', 1_500, 1_502), names.slice(497, 500).reverse());
  t.equal(await redis.zrank('z', 'm1234'), 1_234);
  t.equal(await redis.zrevrank('z', 'm1234'), 765);
  t.strictSame(await redis.call('zrank', 'z', 'm1234', 'WITHSCORE'), [1_234, '1234']);
  t.equal(await redis.zcount('z', '(10', 1_990), 1_980);
});

furtherTest(t, 'adds and removes thousands of elements at once, and keeps the expiry', async (t) => {
  const elements = Array.from({ length: rowsInPlaceMax }, (_, at) => [at, String(at)]);
  t.equal(await redis.zadd('z', ...elements.flat()), elements.length);
  await redis.expire('z', 1_000);
  const others = elements.slice(elements.length / 2 - 1).map(([score = 0, name = '']) => [score, `other ${name}`]);
  t.equal(await redis.zadd('z', ...others.flat()), others.length);
  t.equal(await redis.zremrangebyscore('z', 2, 'inf'), elements.length + others.length - 2);
  t.strictSame(await redis.zrange('z', 0, -1), ['0', '1']);
  t.ok((await redis.ttl('z')) > 0);
});

t.test('a member of the largest size has a rank, and a longer name is a valid bound', async (t) => {
  const longest = 'm'.repeat(4_072);
  await redis.zadd('z', 0, 'a', 0, longest, 0, 'z');
  t.equal(await redis.zrevrank('z', longest), 1);
  t.equal(await redis.zlexcount('z', `[${longest}m`, '+'), 1);
  t.strictSame(await redis.zrangebylex('z', '-', `[${longest}`), ['a', longest]);
});
