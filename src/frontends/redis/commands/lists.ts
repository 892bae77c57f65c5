import type { Keys } from '../data/keys.js';
import { RedisList, type Side } from '../data/list.js';
import { noArray, ok, RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, firstTwoAreKeys, none, onKey, toKeyword } from './command.js';
import { sizeCommand } from './elements.js';
import { parseCount, parseIntegerArgument, integerWithin, parseIndexRange, parseSignedCount } from './numbers.js';
import { blockingPop, type PopSpec, popSeveral, blockingCommand } from './taking.js';

function push(side: Side, onlyIfThere: boolean): RedisCommand {
  const command = onKey('both', -3, async (keys, [key = none, ...values]) => {
    const list = await RedisList.open(keys, key);
    if (onlyIfThere && list.size === 0) return 0;
    list.push(side, values);
    list.save();
    return list.size;
  });
  return { ...command, adds: (args) => ({ key: argument(args, 0), count: args.length - 1 }) };
}

/** Returns null if the list does not exist. */
async function take(keys: Keys, key: Buffer, side: Side, count: number): Promise<Buffer[] | null> {
  const list = await RedisList.open(keys, key);
  if (list.size === 0) return null;
  const values = await list.pop(side, count);
  list.save();
  return values;
}

function pop(side: Side, name: string): RedisCommand {
  return onKey('both', -2, async (keys, [key = none, count, more]) => {
    if (more !== undefined) throw new RedisError(`ERR wrong number of arguments for '${name}' command`);
    if (count === undefined) return (await take(keys, key, side, 1))?.[0] ?? null;
    return (await take(keys, key, side, parseCount(count))) ?? noArray;
  });
}

const popping: PopSpec = {
  type: 'list',
  take: (keys, key, where, count) => take(keys, key, parseSide(where), count),
  giveBack: async (keys, key, where, values) => {
    const list = await RedisList.open(keys, key);
    list.push(parseSide(where), values.filter((value): value is Buffer => value instanceof Buffer).reverse());
    list.save();
  },
};

function parseSide(word: string): Side {
  if (word === 'LEFT') return 'left';
  if (word === 'RIGHT') return 'right';
  throw syntaxError();
}

/** Moves an element from one list to another, which may be the same list. */
function move(arity: number, sides: (args: Request) => readonly [Side, Side], isWaiting: boolean): RedisCommand {
  return blockingCommand({
    arity,
    type: 'list',
    sources: (args) => args.slice(0, 1),
    keys: firstTwoAreKeys,
    adds: (args) => ({ key: argument(args, 1), count: 1 }),
    take: async (keys, from, args) => {
      const [fromSide, toSide] = sides(args);
      const to = argument(args, 1);
      const source = await RedisList.open(keys, from);
      if (source.size === 0) return null;
      const target = from.equals(to) ? source : await RedisList.open(keys, to);
      const values = await source.pop(fromSide, 1);
      target.push(toSide, values);
      source.save();
      target.save();
      return values[0] ?? null;
    },
    nothing: null,
    ...(isWaiting ? { timeoutAt: (args: Request) => args.length - 1 } : {}),
  });
}

const parseSides = (args: Request): readonly [Side, Side] => [
  parseSide(toKeyword(args[2])),
  parseSide(toKeyword(args[3])),
];

async function range(keys: Keys, [key = none, start = none, end = none]: Request): Promise<Reply> {
  const part = parseIndexRange(start, end);
  const list = await RedisList.open(keys, key);
  const { from, count } = part(list.size);
  return list.slice(from, count);
}

async function trim(keys: Keys, [key = none, start = none, end = none]: Request): Promise<Reply> {
  const part = parseIndexRange(start, end);
  const list = await RedisList.open(keys, key);
  const { from, count } = part(list.size);
  if (count === list.size) return ok;
  await list.cut(from, list.size - from - count);
  list.save();
  return ok;
}

/** Resolves an index, which counts from the end if negative. Returns null if it is out of range. */
function resolveIndex(list: RedisList, index: Buffer): number | null {
  if (list.size === 0) return null;
  const provided = parseIntegerArgument(index);
  const at = provided < 0 ? provided + list.size : provided;
  return at >= 0 && at < list.size ? at : null;
}

async function getAt(keys: Keys, [key = none, index = none]: Request): Promise<Reply> {
  const list = await RedisList.open(keys, key);
  const at = resolveIndex(list, index);
  return at === null ? null : list.at(at);
}

async function setAt(keys: Keys, [key = none, index = none, value = none]: Request): Promise<Reply> {
  const list = await RedisList.open(keys, key);
  if (list.size === 0) throw new RedisError('ERR no such key');
  const at = resolveIndex(list, index);
  if (at === null) throw new RedisError('ERR index out of range');
  list.set(at, value);
  list.save();
  return ok;
}

async function insert(keys: Keys, [key = none, where = none, pivot = none, value = none]: Request): Promise<Reply> {
  const word = toKeyword(where);
  if (word !== 'BEFORE' && word !== 'AFTER') throw syntaxError();
  const list = await RedisList.open(keys, key);
  if (list.size === 0) return 0;
  const [found] = await find(list, pivot, { count: 1 });
  if (found === undefined) return -1;
  await list.insert(word === 'BEFORE' ? found : found + 1, value);
  list.save();
  return list.size;
}

/** LREM. A count of 0 removes all matches, and a negative count searches from the end. */
async function remove(keys: Keys, [key = none, requested = none, value = none]: Request): Promise<Reply> {
  const count = parseIntegerArgument(requested);
  const list = await RedisList.open(keys, key);
  const isReverse = count < 0;
  const found = await find(list, value, { count: Math.abs(count) || Infinity, isReverse });
  if (found.length === 0) return 0;
  await list.remove(isReverse ? found.reverse() : found);
  list.save();
  return found.length;
}

interface Search {
  readonly count: number;
  /** The number of matches to skip. */
  readonly skipped?: number;
  /** The maximum number of elements to compare. */
  readonly compared?: number;
  readonly isReverse?: boolean;
}

async function find(list: RedisList, value: Buffer, search: Search): Promise<number[]> {
  const { count, skipped = 0, compared = Infinity, isReverse = false } = search;
  const found: number[] = [];
  let matches = 0;
  const elements = list.scan(isReverse ? list.size : 0, Math.min(compared, list.size), isReverse);
  for await (const element of elements) {
    if (!element.value.equals(value) || ++matches <= skipped) continue;
    found.push(element.index);
    if (found.length >= count) break;
  }
  return found;
}

const rankZero =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list';

async function position(keys: Keys, [key = none, value = none, ...options]: Request): Promise<Reply> {
  let [rank, count, compared] = [1, null as number | null, 0];
  for (let at = 0; at < options.length; at += 2) {
    const word = toKeyword(argument(options, at));
    const provided = argument(options, at + 1);
    if (word === 'RANK') rank = Number(parseSignedCount(provided));
    else if (word === 'COUNT') count = integerWithin(provided, 0, "ERR COUNT can't be negative");
    else if (word === 'MAXLEN') compared = integerWithin(provided, 0, "ERR MAXLEN can't be negative");
    else throw syntaxError();
    if (rank === 0) throw new RedisError(rankZero);
  }
  const list = await RedisList.open(keys, key);
  const found = await find(list, value, {
    skipped: Math.abs(rank) - 1,
    count: count === null ? 1 : count || Infinity,
    compared: compared || Infinity,
    isReverse: rank < 0,
  });
  return count === null ? (found[0] ?? null) : found;
}

export const listCommands: Commands = {
  LPUSH: push('left', false),
  RPUSH: push('right', false),
  LPUSHX: push('left', true),
  RPUSHX: push('right', true),
  LPOP: pop('left', 'lpop'),
  RPOP: pop('right', 'rpop'),
  LMPOP: popSeveral(popping, false),
  BLPOP: blockingPop(popping, 'LEFT'),
  BRPOP: blockingPop(popping, 'RIGHT'),
  BLMPOP: popSeveral(popping, true),
  LMOVE: move(5, parseSides, false),
  BLMOVE: move(6, parseSides, true),
  RPOPLPUSH: move(3, () => ['right', 'left'], false),
  BRPOPLPUSH: move(4, () => ['right', 'left'], true),
  LLEN: sizeCommand('list'),
  LINDEX: onKey('read', 3, getAt),
  LRANGE: onKey('read', 4, range),
  LPOS: onKey('read', -3, position),
  LSET: onKey('both', 4, setAt),
  LTRIM: onKey('both', 4, trim),
  LINSERT: onKey('both', 5, insert),
  LREM: onKey('both', 4, remove),
};
