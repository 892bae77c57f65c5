import { type Combine, common, difference, intersection, openAll, union } from '../data/combining.js';
import { Dictionary, noValue } from '../data/dictionary.js';
import { countUpTo } from '../data/row_transaction.js';
import type { Keys } from '../data/keys.js';
import { Members, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { allAreKeys, type RedisCommand, type Commands, countedKeys, firstTwoAreKeys, none, onKey } from './command.js';
import { randomElementsCommand, parseLimit, removeCommand, scanCommand, sizeCommand } from './elements.js';
import { parseCount } from './numbers.js';

const open = (keys: Keys, key: Buffer): Promise<Dictionary> => Dictionary.open(keys, key, 'set');

async function add(keys: Keys, [key = none, ...names]: Request): Promise<Reply> {
  const set = await open(keys, key);
  const added = await set.put(names.map((name) => ({ name, value: noValue })));
  if (added > 0) set.save();
  return added;
}

async function checkMembership(keys: Keys, [key = none, ...names]: Request): Promise<number[]> {
  const found = await (await open(keys, key)).get(names);
  return found.map((value) => (value === null ? 0 : 1));
}

/** SPOP removes and returns random members. */
async function pop(keys: Keys, [key = none, count, more]: Request): Promise<Reply> {
  if (more !== undefined) throw syntaxError();
  const requested = count === undefined ? 1 : parseCount(count);
  const set = await open(keys, key);
  const names = (await set.sampleToPop(requested)).map(({ name }) => name);
  if (names.length === set.size) await keys.delete(key);
  else {
    for (const name of names) set.delete(name);
    set.save();
  }
  return count === undefined ? (names[0] ?? null) : new Members(names);
}

async function move(keys: Keys, [from = none, to = none, name = none]: Request): Promise<Reply> {
  const source = await open(keys, from);
  if (source.size === 0) return 0;
  const target = from.equals(to) ? source : await open(keys, to);
  const [found = null] = await source.get([name]);
  if (found === null) return 0;
  if (source === target) return 1;
  source.delete(name);
  await target.put([{ name, value: noValue }]);
  source.save();
  target.save();
  return 1;
}

async function* combineSets(
  keys: Keys,
  names: readonly Buffer[],
  combine: Combine,
): AsyncGenerator<Buffer, void, undefined> {
  for await (const { name } of combine(await openAll(keys, names, 'set'))) yield name;
}

function combineCommand(combine: Combine, arity = -2): RedisCommand {
  return {
    arity,
    keys: allAreKeys,
    access: 'read',
    run: async (keys, args) => {
      const names: Buffer[] = [];
      for await (const name of combineSets(keys, args, combine)) names.push(name);
      return new Members(names);
    },
  };
}

/** Overwrites the destination key. An empty result deletes it. */
function combineAndStoreCommand(combine: Combine): RedisCommand {
  return {
    arity: -3,
    keys: allAreKeys,
    access: 'both',
    run: async (keys, [target = none, ...sources]) => {
      const created = new Dictionary(keys, keys.newCollection(target, 'set'));
      for await (const name of combineSets(keys, sources, combine)) created.set(name, noValue, true);
      await keys.delete(target);
      if (created.size > 0) created.save();
      return created.size;
    },
  };
}

const sourcesCounted = countedKeys(0);

async function countIntersection(keys: Keys, args: Request): Promise<Reply> {
  const sources = sourcesCounted(args);
  const limit = parseLimit(args.slice(1 + sources.length));
  return countUpTo(limit, combineSets(keys, sources, common));
}

export const setCommands: Commands = {
  SADD: onKey('both', -3, add),
  SREM: removeCommand('set'),
  SMEMBERS: combineCommand(union, 2),
  SISMEMBER: onKey('read', 3, async (keys, args) => (await checkMembership(keys, args))[0] ?? 0),
  SMISMEMBER: onKey('read', -3, checkMembership),
  SCARD: sizeCommand('set'),
  SPOP: onKey('both', -2, pop),
  SRANDMEMBER: randomElementsCommand('set', null, () => null),
  SMOVE: { arity: 4, keys: firstTwoAreKeys, access: 'both', run: move },
  SSCAN: scanCommand('set', ({ name }) => [name]),
  SINTER: combineCommand(intersection),
  SUNION: combineCommand(union),
  SDIFF: combineCommand(difference),
  SINTERSTORE: combineAndStoreCommand(intersection),
  SUNIONSTORE: combineAndStoreCommand(union),
  SDIFFSTORE: combineAndStoreCommand(difference),
  SINTERCARD: { arity: -3, keys: sourcesCounted, access: 'read', run: countIntersection },
};
