import { Dictionary, type Element } from '../data/dictionary.js';
import type { Keys } from '../data/keys.js';
import { ok, Pairs, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Commands, none, onKey } from './command.js';
import { randomElementsCommand, removeCommand, scanCommand, sizeCommand } from './elements.js';
import { parseDecimal, parseInt64Argument, sumOfDecimals, sumOfInt64 } from './numbers.js';

const zero = Buffer.from('0');

const open = (keys: Keys, key: Buffer): Promise<Dictionary> => Dictionary.open(keys, key, 'hash');

/** HSET and its older form HMSET. */
function setFields(name: string, toReply: (added: number) => Reply): RedisCommand {
  return onKey('both', -4, async (keys, [key = none, ...rest]) => {
    if (rest.length % 2 !== 0) throw new RedisError(`ERR wrong number of arguments for '${name}' command`);
    const fields: Element[] = [];
    for (let at = 0; at < rest.length; at += 2)
      fields.push({ name: argument(rest, at), value: argument(rest, at + 1) });
    const hash = await open(keys, key);
    const added = await hash.put(fields);
    hash.save();
    return toReply(added);
  });
}

async function setIfAbsent(keys: Keys, [key = none, name = none, value = none]: Request): Promise<Reply> {
  const hash = await open(keys, key);
  const [old = null] = await hash.get([name]);
  if (old !== null) return 0;
  hash.set(name, value, true);
  hash.save();
  return 1;
}

async function getFields(keys: Keys, [key = none, ...names]: Request): Promise<(Buffer | null)[]> {
  const hash = await open(keys, key);
  const found = await hash.get(names);
  for (const value of found) if (value !== null) hash.retain(value);
  return found;
}

async function getField(keys: Keys, args: Request): Promise<Buffer | null> {
  const [value = null] = await getFields(keys, args);
  return value;
}

/** Adds to the number in a field. */
async function increment(
  keys: Keys,
  [key = none, name = none]: Request,
  sum: (old: Buffer) => Buffer,
): Promise<Buffer> {
  const hash = await open(keys, key);
  const [old = null] = await hash.get([name]);
  const value = sum(old ?? zero);
  hash.set(name, value, old === null);
  hash.save();
  return value;
}

async function incrementBy(keys: Keys, args: Request): Promise<Reply> {
  const by = parseInt64Argument(argument(args, 2));
  const value = await increment(keys, args, (old) =>
    Buffer.from(String(sumOfInt64(parseInt64Argument(old, 'ERR hash value is not an integer'), by))),
  );
  return BigInt(value.toString('latin1'));
}

async function incrementByFloat(keys: Keys, args: Request): Promise<Reply> {
  const by = argument(args, 2);
  if (parseDecimal(by) === null) throw new RedisError('ERR value is NaN or Infinity');
  return increment(keys, args, (old) => {
    parseDecimal(old, 'ERR hash value is not a float');
    return sumOfDecimals(old, by);
  });
}

/** HGETALL, HKEYS and HVALS. */
function listFields(toReply: (fields: readonly Element[]) => Reply, keysOnly = false): RedisCommand {
  return onKey('read', 2, async (keys, [key = none]) => toReply(await (await open(keys, key)).all(keysOnly)));
}

export const hashCommands: Commands = {
  HSET: setFields('hset', (added) => added),
  HMSET: setFields('hmset', () => ok),
  HSETNX: onKey('both', 4, setIfAbsent),
  HGET: onKey('read', 3, getField),
  HMGET: onKey('read', -3, getFields),
  HGETALL: listFields((fields) => new Pairs(fields.map(({ name, value }) => [name, value]))),
  HKEYS: listFields((fields) => fields.map(({ name }) => name), true),
  HVALS: listFields((fields) => fields.map(({ value }) => value)),
  HDEL: removeCommand('hash'),
  HEXISTS: onKey('read', 3, async (keys, args) => ((await getField(keys, args)) === null ? 0 : 1)),
  HSTRLEN: onKey('read', 3, async (keys, args) => (await getField(keys, args))?.length ?? 0),
  HLEN: sizeCommand('hash'),
  HINCRBY: onKey('both', 4, incrementBy),
  HINCRBYFLOAT: onKey('both', 4, incrementByFloat),
  HRANDFIELD: randomElementsCommand('hash', 'WITHVALUES', ({ value }) => value),
  HSCAN: scanCommand('hash', ({ name, value }) => [name, value]),
};
