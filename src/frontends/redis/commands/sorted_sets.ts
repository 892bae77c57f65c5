import type { Keys } from '../data/keys.js';
import { everything, decodeScore, type Scored, SortedSet } from '../data/sorted_set.js';
import { PairList, Double, doubleText, noArray, RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, none, onKey, toKeyword } from './command.js';
import { randomElementsCommand, scanCommand, sizeCommand } from './elements.js';
import { parseCount, parseScore } from './numbers.js';
import { blockingPop, type PopSpec, popSeveral } from './taking.js';

export function scoredReply(elements: readonly Scored[], hasScores: boolean): Reply {
  if (!hasScores) return elements.map(({ name }) => name);
  return new PairList(elements.map(({ name, score }) => [name, new Double(score)]));
}

/** The parsed flags and elements of ZADD. */
interface AddOptions {
  readonly words: ReadonlySet<string>;
  readonly elements: readonly Scored[];
}

const addWords = ['NX', 'XX', 'GT', 'LT', 'CH', 'INCR'];

function parseAddOptions(args: Request): AddOptions {
  const words = new Set<string>();
  let at = 0;
  for (; at < args.length; at++) {
    const word = toKeyword(argument(args, at));
    if (!addWords.includes(word)) break;
    words.add(word);
  }
  const rest = args.slice(at);
  if (rest.length === 0 || rest.length % 2 !== 0) throw syntaxError();
  const has = (word: string): boolean => words.has(word);
  if (has('NX') && has('XX')) {
    throw new RedisError('ERR XX and NX options at the same time are not compatible');
  }
  if ((has('GT') && has('LT')) || (has('NX') && (has('GT') || has('LT')))) {
    throw new RedisError('ERR GT, LT, and/or NX options at the same time are not compatible');
  }
  if (has('INCR') && rest.length > 2) {
    throw new RedisError('ERR INCR option supports a single increment-element pair');
  }
  const elements: Scored[] = [];
  for (let pair = 0; pair < rest.length; pair += 2) {
    elements.push({ name: argument(rest, pair + 1), score: parseScore(argument(rest, pair)) });
  }
  return { words, elements };
}

/** Returns the new score, or null if the flags prevent the update. */
function newScore(words: ReadonlySet<string>, given: number, old: number | null): number | null {
  if (old === null) return words.has('XX') ? null : given;
  if (words.has('NX')) return null;
  const score = words.has('INCR') ? old + given : given;
  if (Number.isNaN(score)) throw new RedisError('ERR resulting score is not a number (NaN)');
  return (words.has('LT') && score >= old) || (words.has('GT') && score <= old) ? null : score;
}

export async function addElements(keys: Keys, key: Buffer, { words, elements }: AddOptions): Promise<Reply> {
  const set = await SortedSet.open(keys, key);
  const scores = await set.scores(elements.map(({ name }) => name));
  /** Tracks the current scores, because the arguments may repeat an element. */
  const present = new Map(elements.map(({ name }, at) => [name.toString('latin1'), scores[at] ?? null]));
  let [added, updated, last] = [0, 0, null as number | null];
  for (const { name, score: given } of elements) {
    const id = name.toString('latin1');
    const old = present.get(id) ?? null;
    const score = newScore(words, given, old);
    last = score;
    if (score === null || score === old) continue;
    set.setScore(name, score, old);
    present.set(id, score);
    if (old === null) added++;
    else updated++;
  }
  if (added + updated > 0) set.save();
  if (words.has('INCR')) return last === null ? null : new Double(last);
  return words.has('CH') ? added + updated : added;
}

async function removeNamed(keys: Keys, [key = none, ...names]: Request): Promise<Reply> {
  const set = await SortedSet.open(keys, key);
  const distinct = [...new Map(names.map((name) => [name.toString('latin1'), name])).values()];
  const scores = await set.scores(distinct);
  const found = distinct.flatMap((name, at) => {
    const score = scores[at] ?? null;
    return score === null ? [] : [{ name, score }];
  });
  await removeScored(keys, set, found);
  return found.length;
}

/** Removes elements that are known to exist. Removing all of them deletes the key, regardless of its size. */
export async function removeScored(keys: Keys, set: SortedSet, elements: readonly Scored[]): Promise<void> {
  if (elements.length === 0) return;
  if (elements.length === set.size) await keys.delete(set.head.key);
  else if (keys.tx.prefersCopy(2 * elements.length, 2 * (set.size - elements.length)))
    await keepOthers(keys, set, elements);
  else {
    for (const element of elements) set.deleteScored(element);
    set.save();
  }
}

/** Copies the remaining elements to a new collection. */
async function keepOthers(keys: Keys, set: SortedSet, removed: readonly Scored[]): Promise<void> {
  const { key, expiresAtMs } = set.head;
  const names = new Set(removed.map(({ name }) => name.toString('latin1')));
  const others = new SortedSet(keys, { ...keys.newCollection(key, 'zset'), expiresAtMs });
  for await (const { name, score } of set.inOrder(everything)) {
    if (!names.has(name.toString('latin1'))) others.setScore(name, score, null);
  }
  await keys.delete(key);
  others.save();
}

async function readScores(keys: Keys, [key = none, ...names]: Request): Promise<(Double | null)[]> {
  const scores = await (await SortedSet.open(keys, key)).scores(names);
  return scores.map((score) => (score === null ? null : new Double(score)));
}

/** ZRANK and ZREVRANK. */
function rank(reverse: boolean): RedisCommand {
  return onKey('read', -3, async (keys, [key = none, name = none, option, more]) => {
    const hasScore = toKeyword(option) === 'WITHSCORE';
    if (more !== undefined || (option !== undefined && !hasScore)) throw syntaxError();
    const set = await SortedSet.open(keys, key);
    const [score = null] = await set.scores([name]);
    if (score === null) return hasScore ? noArray : null;
    const rank = await set.rank({ name, score }, reverse);
    return hasScore ? [rank, new Double(score)] : rank;
  });
}

/** Pops elements from one end. Returns null if the key does not exist. */
async function take(keys: Keys, key: Buffer, reverse: boolean, count: number): Promise<Scored[] | null> {
  const set = await SortedSet.open(keys, key);
  if (set.size === 0) return null;
  const found = await set.slice(0, count, reverse);
  await removeScored(keys, set, found);
  return found;
}

function pop(reverse: boolean): RedisCommand {
  return onKey('both', -2, async (keys, [key = none, count, more]) => {
    if (more !== undefined) throw syntaxError();
    const wanted = count === undefined ? 1 : parseCount(count);
    const found = (await take(keys, key, reverse, wanted)) ?? [];
    if (count !== undefined) return scoredReply(found, true);
    return found.flatMap(({ name, score }) => [name, new Double(score)]);
  });
}

const popping: PopSpec = {
  type: 'zset',
  take: async (keys, key, where, count) => {
    if (where !== 'MIN' && where !== 'MAX') throw syntaxError();
    const found = await take(keys, key, where === 'MAX', count);
    return found && found.map(({ name, score }) => [name, new Double(score)]);
  },
  giveBack: async (keys, key, _where, parts) => {
    const elements = parts.flatMap((name, at) => {
      const score = parts[at + 1];
      return name instanceof Buffer && score instanceof Double ? [{ name, score: score.content }] : [];
    });
    // An element that was added again in the meantime keeps its new score.
    await addElements(keys, key, { words: new Set(['NX']), elements });
  },
};

const incr: ReadonlySet<string> = new Set(['INCR']);

/** `key [option ...] score member [score member ...]` */
function addingCommand(arity: number, run: RedisCommand['run']): RedisCommand {
  return { ...onKey('both', arity, run), adds: (args) => ({ key: argument(args, 0), count: (args.length - 1) >> 1 }) };
}

export const sortedSetCommands: Commands = {
  ZADD: addingCommand(-4, (keys, [key = none, ...rest]) => addElements(keys, key, parseAddOptions(rest))),
  ZINCRBY: addingCommand(4, (keys, [key = none, by = none, name = none]) =>
    addElements(keys, key, { words: incr, elements: [{ name, score: parseScore(by) }] }),
  ),
  ZREM: onKey('both', -3, removeNamed),
  ZCARD: sizeCommand('zset'),
  ZSCORE: onKey('read', 3, async (keys, args) => (await readScores(keys, args))[0] ?? null),
  ZMSCORE: onKey('read', -3, readScores),
  ZRANK: rank(false),
  ZREVRANK: rank(true),
  ZPOPMIN: pop(false),
  ZPOPMAX: pop(true),
  ZMPOP: popSeveral(popping, false),
  BZPOPMIN: blockingPop(popping, 'MIN'),
  BZPOPMAX: blockingPop(popping, 'MAX'),
  BZMPOP: popSeveral(popping, true),
  ZRANDMEMBER: randomElementsCommand('zset', 'WITHSCORES', ({ value }) => new Double(decodeScore(value))),
  ZSCAN: scanCommand('zset', ({ name, value }) => [name, doubleText(decodeScore(value))]),
};
