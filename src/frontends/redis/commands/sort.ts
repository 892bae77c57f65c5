import { sortPaced } from '../algorithms/merge_sort.js';
import { Dictionary } from '../data/dictionary.js';
import type { Keys } from '../data/keys.js';
import { RedisList } from '../data/list.js';
import { SortedSet } from '../data/sorted_set.js';
import { redisKeyBytesMax, scannedRowsMax } from '../limits.js';
import { syntaxError, type Reply, wrongType } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import {
  argument,
  type RedisCaller,
  type RedisCommand,
  type Commands,
  firstIsKey,
  none,
  toKeyword,
} from './command.js';
import { parseFloatArgument, parseIntegerArgument } from './numbers.js';

interface SortOptions {
  readonly isSorted: boolean;
  readonly isAlphabetic: boolean;
  readonly isDescending: boolean;
  readonly from: number;
  /** Infinity if there is no limit. */
  readonly count: number;
  /** The pattern for the weight of an element. */
  readonly by: Buffer;
  /** The patterns for the values that are returned for each element. */
  readonly gets: readonly Buffer[];
  readonly target: Buffer | null;
}

/** The pattern that stands for the element itself. */
const itself = Buffer.from('#');

function parseSortOptions(options: Request, mayStore: boolean): SortOptions {
  let [isSorted, isAlphabetic, isDescending] = [true, false, false];
  let [from, count, by, target] = [0, -1, itself as Buffer, null as Buffer | null];
  const gets: Buffer[] = [];
  let at = 0;
  const next = (): Buffer => argument(options, at++);
  while (at < options.length) {
    const word = toKeyword(next());
    if (word === 'ASC' || word === 'DESC') isDescending = word === 'DESC';
    else if (word === 'ALPHA') isAlphabetic = true;
    else if (word === 'LIMIT' && at + 1 < options.length) {
      [from, count] = [parseIntegerArgument(next()), parseIntegerArgument(next())];
    } else if (word === 'STORE' && mayStore) target = next();
    else if (word === 'BY') {
      by = next();
      isSorted &&= by.includes('*');
    } else if (word === 'GET') gets.push(next());
    else throw syntaxError();
  }
  const limit = { from: Math.max(from, 0), count: count < 0 ? Infinity : count };
  return { isSorted, isAlphabetic, isDescending, ...limit, by, gets: gets.length > 0 ? gets : [itself], target };
}

/** Resolves a pattern for each element. A missing key or one of another type gives null. */
type LookUp = (pattern: Buffer, elements: readonly Buffer[]) => Promise<(Buffer | null)[]>;

/** In `weight_*` or `user:*->age`, the first star stands for the element, and `->` selects a hash field. */
function createLookUp(keys: Keys, caller: RedisCaller): LookUp {
  const read = async (key: Buffer, field: Buffer | null): Promise<Buffer | null> => {
    if (key.length > redisKeyBytesMax || (await keys.type(key)) !== (field === null ? 'string' : 'hash')) return null;
    if (field === null) return (await keys.string(key))?.value ?? null;
    return (await (await Dictionary.open(keys, key, 'hash')).get([field]))[0] ?? null;
  };
  return async (pattern, elements) => {
    const star = pattern.indexOf('*');
    if (star === -1) return pattern.equals(itself) ? [...elements] : elements.map(() => null);
    const arrow = pattern.indexOf('->', star);
    const field = arrow !== -1 && arrow + 2 < pattern.length ? pattern.subarray(arrow + 2) : null;
    const [prefix, suffix] = [
      pattern.subarray(0, star),
      pattern.subarray(star + 1, field === null ? undefined : arrow),
    ];
    const values: (Buffer | null)[] = [];
    for (let at = 0; at < elements.length; at += scannedRowsMax) {
      const page = elements.slice(at, at + scannedRowsMax);
      const names = page.map((element) => keys.tx.memory.add(Buffer.concat([prefix, element, suffix])));
      caller.authorize('sort', { access: 'read' }, names);
      await keys.prepare(names.filter(({ length }) => length <= redisKeyBytesMax));
      for (const value of await Promise.all(names.map((name) => read(name, field)))) {
        values.push(value && keys.tx.memory.add(value));
      }
      await keys.pace();
    }
    return values;
  };
}

/** Returns a part of the elements, in the collection's own order or its reverse. */
async function readElements(keys: Keys, key: Buffer, from = 0, count = Infinity, reverse = false): Promise<Buffer[]> {
  switch (await keys.type(key)) {
    case null:
      return [];
    case 'list': {
      const list = await RedisList.open(keys, key);
      const taken = Math.max(Math.min(count, list.size - from), 0);
      return reverse ? (await list.slice(list.size - from - taken, taken)).reverse() : list.slice(from, taken);
    }
    case 'set': {
      // Redis also sorts a set if the result has to be deterministic.
      const members = (await (await Dictionary.open(keys, key, 'set')).all(true)).map(({ name }) => name);
      const sign = reverse ? -1 : 1;
      const inOrder = await sortPaced(
        members,
        (one, other) => sign * one.compare(other),
        () => keys.pace(),
      );
      return inOrder.slice(from, from + count);
    }
    case 'zset':
      return (await (await SortedSet.open(keys, key)).slice(from, count, reverse)).map(({ name }) => name);
    default:
      throw wrongType();
  }
}

interface WeightedElement {
  readonly element: Buffer;
  readonly weight: number;
  /** Decides between equal weights. */
  readonly text: Buffer;
}

async function readSorted(keys: Keys, key: Buffer, options: SortOptions, lookUp: LookUp): Promise<Buffer[]> {
  const { isAlphabetic, isDescending, from, count, by } = options;
  const elements = await readElements(keys, key);
  const values = await lookUp(by, elements);
  const weighed: WeightedElement[] = [];
  await keys.forEachPaced(elements.entries(), ([at, element]) => {
    const value = values[at] ?? null;
    // In alphabetic order, a missing value precedes all others.
    if (isAlphabetic) weighed.push({ element, weight: value === null ? 0 : 1, text: value ?? none });
    else weighed.push({ element, weight: parseWeight(value ?? none), text: element });
  });
  const sign = isDescending ? -1 : 1;
  const compare = (one: WeightedElement, other: WeightedElement): number =>
    sign * (one.weight === other.weight ? one.text.compare(other.text) : one.weight < other.weight ? -1 : 1);
  const inOrder = await sortPaced(weighed, compare, () => keys.pace());
  return inOrder.slice(from, from + count).map(({ element }) => element);
}

function parseWeight(text: Buffer): number {
  return text.length === 0 ? 0 : parseFloatArgument(text, "ERR One or more scores can't be converted into double");
}

async function sort(keys: Keys, key: Buffer, options: SortOptions, lookUp: LookUp): Promise<Reply> {
  const { isSorted, isDescending, from, count, gets, target } = options;
  const chosen = await (isSorted
    ? readSorted(keys, key, options, lookUp)
    : readElements(keys, key, from, count, isDescending));
  const columns: (Buffer | null)[][] = [];
  for (const pattern of gets) {
    const column = await lookUp(pattern, chosen);
    // Each further column takes memory in the reply, even if it repeats the elements or is empty.
    if (columns.push(column) > 1) await keys.forEachPaced(column, (value) => keys.tx.memory.add(value ?? none));
  }
  const found = chosen.flatMap((_element, at) => columns.map((column) => column[at] ?? null));
  if (target === null) return found;
  await keys.delete(target);
  if (found.length === 0) return 0;
  const list = await RedisList.open(keys, target);
  await keys.forEachPaced(found, (value) => list.push('right', [value ?? none]));
  list.save();
  return list.size;
}

function extractKeys(args: Request): readonly Buffer[] {
  const { target } = parseSortOptions(args.slice(1), true);
  return target === null ? args.slice(0, 1) : [argument(args, 0), target];
}

function command(mayStore: boolean): RedisCommand {
  return {
    arity: -2,
    keys: mayStore ? extractKeys : firstIsKey,
    access: mayStore ? 'both' : 'read',
    readsOtherKeys: (args) => args.some((arg, at) => at > 0 && arg.includes('*')),
    run: (keys, [key = none, ...options], caller) =>
      sort(keys, key, parseSortOptions(options, mayStore), createLookUp(keys, caller)),
  };
}

export const sortCommands: Commands = { SORT: command(true), SORT_RO: command(false) };
