import { keyAfter } from '../../../model/encoded_key.js';
import type { Keys } from '../data/keys.js';
import { afterScore, everything, type Part, encodeScore, type Scored, SortedSet } from '../data/sorted_set.js';
import { RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, firstTwoAreKeys, none, onKey, toKeyword } from './command.js';
import { parseFloatArgument, parseIntegerArgument, parseIndexRange } from './numbers.js';
import { removeScored, scoredReply } from './sorted_sets.js';

/** The criterion by which a range selects elements. */
type Order = 'rank' | 'score' | 'name';

/** A selection of elements from a sorted set. */
interface RangeQuery {
  readonly reverse: boolean;
  /** null for a range by rank, which `slice` alone selects. */
  readonly part: ((set: SortedSet) => Part | Promise<Part>) | null;
  readonly slice: (size: number) => { readonly from: number; readonly count: number };
}

/** @throws RedisError */
function parseRangeQuery(order: Order, reverse: boolean, min: Buffer, max: Buffer, slice = wholeSlice): RangeQuery {
  switch (order) {
    case 'rank':
      return { reverse, part: null, slice: parseIndexRange(min, max) };
    case 'score': {
      const part = { start: parseScoreBound(min, false), end: parseScoreBound(max, true) };
      return { reverse, part: () => part, slice };
    }
    case 'name': {
      const [start, end] = [parseNameBound(min, false), parseNameBound(max, true)];
      return { reverse, part: (set) => set.rangeByName(start, end), slice };
    }
  }
}

const wholeSlice: RangeQuery['slice'] = () => ({ from: 0, count: Infinity });

const openMark = 0x28;
const closedMark = 0x5b;

/** Parses a score bound such as `1.5`, `(1.5` or `-inf`. With `isMax` it is the upper bound. */
function parseScoreBound(text: Buffer, isMax: boolean): Buffer {
  const isExclusive = text[0] === openMark;
  const number = isExclusive ? text.subarray(1) : text;
  // Redis reads an empty bound as 0.
  const score = number.length === 0 ? 0 : parseFloatArgument(number, 'ERR min or max is not a float', true);
  return isExclusive === isMax ? encodeScore(score) : afterScore(score);
}

/** Parses a lexicographic bound: `-`, `+`, `[name` or `(name`. Returns null for `+`. */
function parseNameBound(text: Buffer, isMax: boolean): Buffer | null {
  const name = text.subarray(1);
  if (text.equals(Buffer.from('-'))) return none;
  if (text.equals(Buffer.from('+'))) return null;
  if (text[0] !== openMark && text[0] !== closedMark)
    throw new RedisError('ERR min or max not valid string range item');
  return (text[0] === openMark) === isMax ? name : keyAfter(name);
}

async function runRangeQuery(set: SortedSet, { reverse, part, slice }: RangeQuery): Promise<Scored[]> {
  const { from, count } = slice(set.size);
  if (part === null) return set.slice(from, count, reverse);
  return count <= 0 || from < 0 ? [] : set.take(await part(set), from, count, reverse);
}

/**
 * Parses `min max` and the options of ZRANGE. If the command name fixes the order or direction, as
 * ZREVRANGEBYSCORE does, the corresponding options are rejected.
 */
function parseRange(
  args: Request,
  named: { readonly order?: Order | undefined; readonly reverse?: boolean | undefined },
  hasTarget: boolean,
): RangeQuery & { readonly hasScores: boolean } {
  const [first = none, second = none, ...options] = args;
  let { order, reverse } = named;
  let hasScores = false;
  let limit: readonly [number, number] | null = null;
  for (let at = 0; at < options.length; at++) {
    const word = toKeyword(argument(options, at));
    if (word === 'WITHSCORES' && !hasTarget) hasScores = true;
    else if (word === 'LIMIT' && at + 2 < options.length) {
      limit = [parseIntegerArgument(argument(options, ++at)), parseIntegerArgument(argument(options, ++at))];
    } else if (word === 'REV' && named.reverse === undefined) reverse = true;
    else if (word === 'BYSCORE' && named.order === undefined) order = 'score';
    else if (word === 'BYLEX' && named.order === undefined) order = 'name';
    else throw syntaxError();
  }
  const isByRank = order === undefined || order === 'rank';
  if (limit !== null && limit[1] !== -1 && isByRank) {
    throw new RedisError('ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX');
  }
  if (hasScores && order === 'name') {
    throw new RedisError('ERR syntax error, WITHSCORES not supported in combination with BYLEX');
  }
  const [min, max] = reverse === true && !isByRank ? [second, first] : [first, second];
  const [from, count] = limit ?? [0, -1];
  const slice = (): { from: number; count: number } => ({ from, count: count < 0 ? Infinity : count });
  return { ...parseRangeQuery(order ?? 'rank', reverse ?? false, min, max, slice), hasScores };
}

function range(order?: Order, reverse?: boolean): RedisCommand {
  return onKey('read', -4, async (keys, [key = none, ...rest]) => {
    const choice = parseRange(rest, { order, reverse }, false);
    return scoredReply(await runRangeQuery(await SortedSet.open(keys, key), choice), choice.hasScores);
  });
}

/** Overwrites `key` with a sorted set. Returns the number of elements. */
export async function storeScored(keys: Keys, key: Buffer, elements: readonly Scored[]): Promise<number> {
  const made = new SortedSet(keys, keys.newCollection(key, 'zset'));
  for (const { name, score } of elements) made.setScore(name, score, null);
  await keys.delete(key);
  if (made.size > 0) made.save();
  return made.size;
}

async function storeRange(keys: Keys, [to = none, from = none, ...rest]: Request): Promise<Reply> {
  const choice = parseRange(rest, {}, true);
  return storeScored(keys, to, await runRangeQuery(await SortedSet.open(keys, from), choice));
}

function count(order: 'score' | 'name'): RedisCommand {
  return onKey('read', 4, async (keys, [key = none, min = none, max = none]) => {
    const { part } = parseRangeQuery(order, false, min, max);
    const set = await SortedSet.open(keys, key);
    return set.count((await part?.(set)) ?? everything);
  });
}

function remove(order: Order): RedisCommand {
  return onKey('both', 4, async (keys, [key = none, min = none, max = none]) => {
    const choice = parseRangeQuery(order, false, min, max);
    const set = await SortedSet.open(keys, key);
    const found = await runRangeQuery(set, choice);
    await removeScored(keys, set, found);
    return found.length;
  });
}

export const sortedRangeCommands: Commands = {
  ZRANGE: range(),
  ZREVRANGE: range('rank', true),
  ZRANGEBYSCORE: range('score', false),
  ZREVRANGEBYSCORE: range('score', true),
  ZRANGEBYLEX: range('name', false),
  ZREVRANGEBYLEX: range('name', true),
  ZRANGESTORE: { keys: firstTwoAreKeys, access: 'both', arity: -5, run: storeRange },
  ZCOUNT: count('score'),
  ZLEXCOUNT: count('name'),
  ZREMRANGEBYRANK: remove('rank'),
  ZREMRANGEBYSCORE: remove('score'),
  ZREMRANGEBYLEX: remove('name'),
};
