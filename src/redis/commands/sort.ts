import { Dictionary } from '../data/dictionary.js';
import type { Keys } from '../data/keys.js';
import { RedisList } from '../data/list.js';
import { SortedSet } from '../data/sorted_set.js';
import { RedisError, syntaxError, type Reply, wrongType } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, firstIsKey, wordOf } from './command.js';
import { parseFloatArgument, parseIntegerArgument } from './numbers.js';

interface SortOptions {
  readonly isSorted: boolean;
  readonly isAlphabetic: boolean;
  readonly isDescending: boolean;
  readonly from: number;
  /** A negative count means all elements. */
  readonly count: number;
  /** How many times each element appears in the reply (once per `GET #`). */
  readonly copies: number;
  readonly target: Buffer | null;
}

function parseSortOptions(options: Request, mayStore: boolean): SortOptions {
  let [isSorted, isAlphabetic, isDescending] = [true, false, false];
  let [from, count, copies, target] = [0, -1, 0, null as Buffer | null];
  let at = 0;
  const next = (): Buffer => argument(options, at++);
  while (at < options.length) {
    const word = wordOf(next());
    if (word === 'ASC' || word === 'DESC') isDescending = word === 'DESC';
    else if (word === 'ALPHA') isAlphabetic = true;
    else if (word === 'LIMIT') [from, count] = [parseIntegerArgument(next()), parseIntegerArgument(next())];
    else if (word === 'STORE' && mayStore) target = next();
    else if (word === 'BY') {
      if (next().includes('*')) throw withKeys(word);
      isSorted = false;
    } else if (word === 'GET') {
      if (next().toString('latin1') !== '#') throw withKeys(word);
      copies++;
    } else throw syntaxError();
  }
  return { isSorted, isAlphabetic, isDescending, from, count, copies: copies || 1, target };
}

/** A pattern could name keys in any slot, without a permission check. Redis Cluster rejects it too. */
function withKeys(option: string): RedisError {
  return new RedisError(`ERR ${option} option of SORT denied in cluster mode.`);
}

/** Returns the elements in the collection's own order. */
async function readElements(keys: Keys, key: Buffer): Promise<Buffer[]> {
  switch (await keys.type(key)) {
    case null:
      return [];
    case 'list':
      return (await RedisList.open(keys, key)).slice();
    case 'set':
      return (await (await Dictionary.open(keys, key, 'set')).all(true)).map(({ name }) => name);
    case 'zset':
      return (await (await SortedSet.open(keys, key)).slice(0, Infinity)).map(({ name }) => name);
    default:
      throw wrongType();
  }
}

function sorted(elements: readonly Buffer[], isAlphabetic: boolean): Buffer[] {
  if (isAlphabetic) return [...elements].sort((a, b) => a.compare(b));
  const weighed = elements.map((element) => ({ element, weight: weightOf(element) }));
  weighed.sort((a, b) => (a.weight === b.weight ? a.element.compare(b.element) : a.weight < b.weight ? -1 : 1));
  return weighed.map(({ element }) => element);
}

function weightOf(element: Buffer): number {
  return element.length === 0
    ? 0
    : parseFloatArgument(element, "ERR One or more scores can't be converted into double");
}

async function sort(keys: Keys, key: Buffer, options: SortOptions): Promise<Reply> {
  const { isSorted, isAlphabetic, isDescending, count, copies, target } = options;
  const elements = await readElements(keys, key);
  const inOrder = isSorted ? sorted(elements, isAlphabetic) : elements;
  if (isDescending) inOrder.reverse();
  const from = Math.max(options.from, 0);
  const chosen = inOrder.slice(from, count < 0 ? undefined : from + count);
  const { memory } = keys.tx;
  const copiesOf = (element: Buffer): Buffer[] => Array.from({ length: copies }, () => memory.add(element));
  const found = copies === 1 ? chosen : chosen.flatMap(copiesOf);
  if (target === null) return found;
  await keys.delete(target);
  if (found.length === 0) return 0;
  const list = await RedisList.open(keys, target);
  list.push('right', found);
  list.save();
  return list.size;
}

function keysOf(args: Request): readonly Buffer[] {
  const { target } = parseSortOptions(args.slice(1), true);
  return target === null ? args.slice(0, 1) : [argument(args, 0), target];
}

function command(mayStore: boolean): RedisCommand {
  return {
    arity: -2,
    keys: mayStore ? keysOf : firstIsKey,
    access: mayStore ? 'both' : 'read',
    run: (keys, args) => sort(keys, argument(args, 0), parseSortOptions(args.slice(1), mayStore)),
  };
}

export const sortCommands: Commands = { SORT: command(true), SORT_RO: command(false) };
