import { type Keys, readKeyType } from '../data/keys.js';
import { ok, RedisError, Status, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import {
  allAreKeys,
  argument,
  type RedisCommand,
  type Commands,
  firstTwoAreKeys,
  rowReadCommand,
  none,
  onKey,
  toKeyword,
} from './command.js';
import { computeAbsoluteExpiry, parseDatabase, parseIntegerArgument } from './numbers.js';
import { memory, object } from './object.js';

async function deleteKeys(keys: Keys, args: Request): Promise<Reply> {
  await keys.prepare(args);
  let deleted = 0;
  for (const key of args) if (await keys.delete(key)) deleted++;
  return deleted;
}

const countKeys: RedisCommand = {
  arity: -2,
  keys: allAreKeys,
  access: 'read',
  readRow: (row) => (row === null ? 0 : 1),
  run: async (keys, args) => {
    await keys.prepare(args);
    const found = await Promise.all(args.map((key) => keys.row(key)));
    return found.filter((row) => row !== null).length;
  },
};

/** `unitMs` is the unit of the time argument. With `isLength` the time is relative to now. */
function expire(name: string, unitMs: number, isLength: boolean): RedisCommand {
  return onKey('write', -3, async (keys, args) => {
    const [key = none, time = none, ...flags] = args;
    const condition = parseCondition(flags);
    const expiresAtMs = computeAbsoluteExpiry(parseIntegerArgument(time), unitMs, isLength ? keys.nowMs : 0, name);
    const row = await keys.row(key);
    if (row === null || !condition(row.expiresAtMs || Infinity, expiresAtMs)) return 0;
    await keys.expire(key, expiresAtMs);
    return 1;
  });
}

type Condition = (presentMs: number, newMs: number) => boolean;

const conditions: Readonly<Record<string, Condition>> = {
  NX: (present) => present === Infinity,
  XX: (present) => present !== Infinity,
  GT: (present, next) => next > present,
  LT: (present, next) => next < present,
};

function parseCondition(flags: Request): Condition {
  const words = flags.map(toKeyword);
  const found = words.map((word) => {
    const condition = conditions[word];
    if (condition === undefined) throw new RedisError(`ERR Unsupported option ${word}`);
    return condition;
  });
  if (words.includes('NX') && words.some((word) => word !== 'NX')) {
    throw new RedisError('ERR NX and XX, GT or LT options at the same time are not compatible');
  }
  if (words.includes('GT') && words.includes('LT')) {
    throw new RedisError('ERR GT and LT options at the same time are not compatible');
  }
  return (present, next) => found.every((condition) => condition(present, next));
}

/** Replies with a key's TTL or expiry time: -1 if it does not expire, and -2 if it does not exist. */
function timeToLive(unitMs: number, isLength: boolean): RedisCommand {
  return rowReadCommand(2, (row, _args, nowMs) => {
    if (row === null) return -2;
    if (row.expiresAtMs === 0) return -1;
    const ms = isLength ? Math.max(row.expiresAtMs - nowMs, 0) : row.expiresAtMs;
    return isLength ? Math.round(ms / unitMs) : Math.floor(ms / unitMs);
  });
}

/** Copies a key of any type. A collection's elements are rewritten, so they must fit into memory. */
async function copyKey(keys: Keys, from: Buffer, to: Buffer, targetKeys = keys): Promise<void> {
  const row = await keys.row(from);
  if (row === null) return;
  const type = readKeyType(row);
  await targetKeys.delete(to);
  if (type === 'string') {
    targetKeys.setString(to, row.value, row.expiresAtMs);
    return;
  }
  const source = await keys.collection(from, type);
  const target = targetKeys.newCollection(to, type);
  for await (const element of keys.tx.scan({ prefix: source.elements })) {
    keys.tx.memory.add(element.value);
    keys.tx.set(
      Buffer.concat([target.elements, element.key.subarray(source.elements.length)]),
      element,
      target.elements,
    );
  }
  targetKeys.save({ ...source, key: to, generation: target.generation, elements: target.elements });
}

function rename(onlyNew: boolean): RedisCommand {
  return {
    arity: 3,
    keys: firstTwoAreKeys,
    access: 'both',
    run: async (keys, [from = none, to = none]) => {
      if ((await keys.row(from)) === null) throw new RedisError('ERR no such key');
      if (onlyNew && (await keys.row(to)) !== null) return 0;
      if (!from.equals(to)) {
        await copyKey(keys, from, to);
        await keys.delete(from);
      }
      return onlyNew ? 1 : ok;
    },
  };
}

async function copy(keys: Keys, args: Request): Promise<Reply> {
  const [from = none, to = none, ...options] = args;
  let replaces = false;
  let target = keys;
  for (let at = 0; at < options.length; at++) {
    const word = toKeyword(options[at]);
    if (word === 'REPLACE') replaces = true;
    else if (word === 'DB') target = keys.inDatabase(parseDatabase(argument(options, ++at)));
    else throw syntaxError();
  }
  if (from.equals(to) && target.database === keys.database) throw sameObjectError();
  if ((await keys.row(from)) === null || (!replaces && (await target.row(to)) !== null)) return 0;
  await copyKey(keys, from, to, target);
  return 1;
}

async function move(keys: Keys, [key = none, index = none]: Request): Promise<Reply> {
  const target = keys.inDatabase(parseDatabase(index));
  if (target.database === keys.database) throw sameObjectError();
  if ((await keys.row(key)) === null || (await target.row(key)) !== null) return 0;
  await copyKey(keys, key, key, target);
  await keys.delete(key);
  return 1;
}

function sameObjectError(): RedisError {
  return new RedisError('ERR source and destination objects are the same');
}

export const genericCommands: Commands = {
  DEL: { arity: -2, keys: allAreKeys, access: 'write', run: deleteKeys },
  UNLINK: { arity: -2, keys: allAreKeys, access: 'write', run: deleteKeys },
  EXISTS: countKeys,
  TOUCH: countKeys,
  TYPE: rowReadCommand(2, (row) => new Status(row === null ? 'none' : readKeyType(row))),
  OBJECT: object,
  MEMORY: memory,
  RENAME: rename(false),
  RENAMENX: rename(true),
  MOVE: onKey('both', 3, move),
  COPY: { arity: -3, keys: firstTwoAreKeys, access: 'both', run: copy },
  EXPIRE: expire('expire', 1000, true),
  PEXPIRE: expire('pexpire', 1, true),
  EXPIREAT: expire('expireat', 1000, false),
  PEXPIREAT: expire('pexpireat', 1, false),
  TTL: timeToLive(1000, true),
  PTTL: timeToLive(1, true),
  EXPIRETIME: timeToLive(1000, false),
  PEXPIRETIME: timeToLive(1, false),
  PERSIST: onKey('write', 2, async (keys, [key = none]) => {
    const row = await keys.row(key);
    if (row === null || row.expiresAtMs === 0) return 0;
    await keys.expire(key, 0);
    return 1;
  }),
};
