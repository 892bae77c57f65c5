import * as fc from 'fast-check';
import t from 'tap';
import { rowsInPlaceMax } from '../../../src/frontends/redis/limits.js';
import { anyKey, compareWithModel, genericSteps, type Model, type Step } from './model.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const { connect } = await redisFor(t);
const redis = connect();
t.beforeEach(() => redis.flushall());

type Members = ReadonlySet<string>;

const none: Members = new Set();
const anyMember = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f');
const anyMembers = fc.array(anyMember, { minLength: 1 });

function put(model: Model<Members>, key: string, members: Members): void {
  if (members.size === 0) model.delete(key);
  else model.set(key, members);
}

/** A set operation. */
type Change = (old: Members, others: Members) => Members;
const without: Change = (old, others) => new Set([...old].filter((member) => !others.has(member)));
const joined: Change = (old, others) => new Set([...old, ...others]);
const common: Change = (old, others) => new Set([...old].filter((member) => others.has(member)));

function changing(name: string, change: Change): fc.Arbitrary<Step<Members>> {
  return fc.tuple(anyKey, anyMembers).map(([key, members]) => ({
    command: [name, key, ...members],
    run: (model) => {
      const old = model.get(key) ?? none;
      const made = change(old, new Set(members));
      put(model, key, made);
      return Math.abs(made.size - old.size);
    },
  }));
}

function combining(name: string, change: Change): fc.Arbitrary<Step<Members>> {
  const keys = fc.tuple(anyKey, anyKey, anyKey);
  const resultOf = (model: Model<Members>, one: string, other: string): Members =>
    change(model.get(one) ?? none, model.get(other) ?? none);
  const show = keys.map(([one, other]): Step<Members> => ({
    command: [name, one, other],
    isUnordered: true,
    run: (model) => [...resultOf(model, one, other)],
  }));
  const store = keys.map(([one, other, target]): Step<Members> => ({
    command: [`${name}store`, target, one, other],
    run: (model) => {
      const made = resultOf(model, one, other);
      put(model, target, made);
      return made.size;
    },
  }));
  return fc.oneof(show, store);
}

const anyStep: fc.Arbitrary<Step<Members>> = fc.oneof(
  changing('sadd', joined),
  changing('srem', without),
  combining('sinter', common),
  combining('sunion', joined),
  combining('sdiff', without),
  fc.tuple(anyKey, anyKey, anyMember).map(([from, to, member]): Step<Members> => ({
    command: ['smove', from, to, member],
    run: (model) => {
      if (model.get(from)?.has(member) !== true) return 0;
      put(model, from, without(model.get(from) ?? none, new Set([member])));
      put(model, to, joined(model.get(to) ?? none, new Set([member])));
      return 1;
    },
  })),
  anyKey.map((key): Step<Members> => ({ command: ['scard', key], run: (model) => model.get(key)?.size ?? 0 })),
  genericSteps<Members>((members) => members),
);

t.test('a set behaves like a Set, including in batched commands', async (t) => {
  await compareWithModel(t, redis, anyStep);
});

t.test('concurrent SPOP calls return each member once', async (t) => {
  const members = Array.from({ length: 300 }, (_, at) => String(at));
  await redis.sadd('s', ...members);
  const clients = [connect(), connect(), connect()];
  const popped = await Promise.all(clients.flatMap((client) => Array.from({ length: 110 }, () => client.spop('s'))));
  t.equal(popped.filter((member) => member === null).length, 30);
  t.strictSame(new Set(popped.filter((member) => member !== null)), new Set(members));
  t.equal(await redis.exists('s'), 0);
});

furtherTest(t, 'combines sets that are larger than one scan page', async (t) => {
  const numbers = (from: number, to: number): string[] =>
    Array.from({ length: to - from }, (_, at) => String(from + at));
  await redis.sadd('low', ...numbers(0, 2_500));
  await redis.sadd('high', ...numbers(1_200, 3_700));
  t.equal((await redis.sinter('low', 'high')).length, 1_300);
  t.equal(await redis.sintercard(2, 'low', 'high', 'LIMIT', 1_100), 1_100);
  t.equal((await redis.sdiff('low', 'high')).length, 1_200);
  t.equal(await redis.sunionstore('all', 'low', 'high'), 3_700);
  t.strictSame(new Set(await redis.smembers('all')), new Set(numbers(0, 3_700)));
});

furtherTest(t, 'a large set can be popped in part or as a whole', async (t) => {
  const members = Array.from({ length: 2 * rowsInPlaceMax }, (_, at) => String(at));
  t.equal(await redis.sadd('s', ...members), members.length);
  const popped = await redis.spop('s', rowsInPlaceMax + 200);
  t.equal(await redis.sadd('s', ...popped), rowsInPlaceMax + 200);
  t.equal(await redis.sunionstore('t', 's'), members.length);
  t.equal(await redis.rename('t', 'u'), 'OK');
  t.strictSame(new Set(await redis.smembers('u')), new Set(members));
  t.equal((await redis.spop('s', members.length)).length, members.length);
  t.equal(await redis.scard('s'), 0);
});
