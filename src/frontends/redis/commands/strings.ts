import type { RedisRow } from '../data/rows.js';
import { stringTag } from '../data/head.js';
import { type Keys, requireStringRow, readKeyType } from '../data/keys.js';
import { argumentBytesMax } from '../limits.js';
import { ok, RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import {
  allAreKeys,
  argument,
  type RedisCommand,
  type Commands,
  rowReadCommand,
  none,
  onKey,
  toKeyword,
} from './command.js';
import {
  expiryOption,
  parseInt64Argument,
  parseIntegerArgument,
  isInt64,
  sumOfDecimals,
  sumOfInt64,
} from './numbers.js';

const zero = Buffer.from('0');

/** The parsed options of SET. */
interface SetOptions {
  readonly condition: 'NX' | 'XX' | null;
  readonly returnsOld: boolean;
  readonly keepsExpiry: boolean;
  readonly expiresAtMs: number;
}

/** An option may be repeated, in which case its last value counts. */
function parseSetOptions(args: Request, nowMs: number): SetOptions {
  let condition: SetOptions['condition'] = null;
  let returnsOld = false;
  let expiry: string | null = null;
  let time: Buffer | null = null;
  for (let at = 2; at < args.length; at++) {
    const word = toKeyword(argument(args, at));
    if ((word === 'NX' || word === 'XX') && (condition ?? word) === word) condition = word;
    else if (word === 'GET') returnsOld = true;
    else if ((expiry ?? word) === word) {
      expiry = word;
      if (word !== 'KEEPTTL') time = argument(args, ++at);
    } else throw syntaxError();
  }
  const expiresAtMs = expiry === null || time === null ? 0 : expiryOption(expiry, time, nowMs, 'set');
  return { condition, returnsOld, keepsExpiry: expiry === 'KEEPTTL', expiresAtMs };
}

/** The fast path for a plain SET, with or without an expiry. */
function tryPlainSet(args: Request, nowMs: number): RedisRow | null {
  const { condition, returnsOld, keepsExpiry, expiresAtMs } = parseSetOptions(args, nowMs);
  const hasPassed = expiresAtMs !== 0 && expiresAtMs <= nowMs;
  if (condition !== null || returnsOld || keepsExpiry || hasPassed) return null;
  return { value: argument(args, 1), tag: stringTag, expiresAtMs };
}

async function set(keys: Keys, args: Request): Promise<Reply> {
  const [key = none, value = none] = args;
  const { condition, returnsOld, keepsExpiry, expiresAtMs } = parseSetOptions(args, keys.nowMs);
  const isBlind = condition === null && !returnsOld && !keepsExpiry;
  const old = isBlind ? null : await keys.row(key);
  const oldValue = returnsOld && old !== null ? ((await keys.string(key))?.value ?? null) : null;
  const isRefused = (condition === 'NX' && old !== null) || (condition === 'XX' && old === null);
  if (!isRefused) await put(keys, key, value, keepsExpiry ? (old?.expiresAtMs ?? 0) : expiresAtMs);
  if (returnsOld) return oldValue;
  return isRefused ? null : ok;
}

/** Sets the key, or deletes it if the expiry time has already passed. */
async function put(keys: Keys, key: Buffer, value: Buffer, expiresAtMs: number): Promise<void> {
  if (expiresAtMs !== 0 && expiresAtMs <= keys.nowMs) await keys.delete(key);
  else keys.setString(key, value, expiresAtMs);
}

function setFor(option: 'EX' | 'PX', name: string): RedisCommand {
  const command = onKey('write', 4, async (keys, [key = none, time = none, value = none]) => {
    await put(keys, key, value, expiryOption(option, time, keys.nowMs, name));
    return ok;
  });
  return {
    ...command,
    put: ([, time = none, value = none], nowMs) => ({
      value,
      tag: stringTag,
      expiresAtMs: expiryOption(option, time, nowMs, name),
    }),
  };
}

/** @throws RedisError if a string of this length cannot be stored */
export function checkStringSize(bytes: number): void {
  if (bytes <= argumentBytesMax) return;
  throw new RedisError(`ERR string exceeds maximum allowed size (${argumentBytesMax} bytes)`);
}

/** Changes a string and keeps its expiry. */
async function change(keys: Keys, key: Buffer, next: (old: RedisRow | null) => Buffer): Promise<Buffer> {
  const old = await keys.string(key);
  const value = next(old);
  checkStringSize(value.length);
  keys.setString(key, value, old?.expiresAtMs ?? 0);
  return value;
}

function counter(arity: number, by: (args: Request) => bigint): RedisCommand {
  return onKey('both', arity, async (keys, args) => {
    const difference = by(args);
    const value = await change(keys, argument(args, 0), (old) => {
      return Buffer.from(String(sumOfInt64(old === null ? 0n : parseInt64Argument(old.value), difference)));
    });
    return BigInt(value.toString('latin1'));
  });
}

async function incrementByFloat(keys: Keys, [key = none, by = none]: Request): Promise<Reply> {
  return change(keys, key, (old) => sumOfDecimals(old?.value ?? zero, by));
}

/** Unlike in LRANGE, an end before the first byte is clamped to the first byte. */
const getRange = rowReadCommand(4, (row, [, start = none, end = none]) => {
  const [first, last] = [parseIntegerArgument(start), parseIntegerArgument(end)];
  const value = requireStringRow(row)?.value ?? none;
  if (first < 0 && last < 0 && first > last) return none;
  const at = (index: number): number => Math.max(index < 0 ? index + value.length : index, 0);
  return value.subarray(at(first), at(last) + 1);
});

async function setRange(keys: Keys, [key = none, offset = none, value = none]: Request): Promise<Reply> {
  const at = parseIntegerArgument(offset);
  if (at < 0) throw new RedisError('ERR offset is out of range');
  const old = (await keys.string(key))?.value ?? none;
  if (value.length === 0) return old.length;
  checkStringSize(at + value.length);
  const made = Buffer.alloc(Math.max(old.length, at + value.length));
  old.copy(made);
  value.copy(made, at);
  return (await change(keys, key, () => made)).length;
}

async function getAndExpire(keys: Keys, args: Request): Promise<Reply> {
  const [key = none, option] = args;
  const word = toKeyword(option);
  let time: Buffer | null = null;
  for (let at = 1; at < args.length; at++) {
    if (toKeyword(args[at]) !== word) throw syntaxError();
    if (word !== 'PERSIST') time = argument(args, ++at);
  }
  const expiresAtMs = time === null ? 0 : expiryOption(word, time, keys.nowMs, 'getex');
  const old = await keys.string(key);
  if (old !== null && option !== undefined) await keys.expire(key, expiresAtMs);
  return old?.value ?? null;
}

function setSeveral(onlyNew: boolean): RedisCommand {
  return {
    arity: -3,
    keys: { first: 0, last: -1, step: 2 },
    access: onlyNew ? 'both' : 'write',
    run: async (keys, args) => {
      const name = onlyNew ? 'msetnx' : 'mset';
      if (args.length % 2 !== 0) throw new RedisError(`ERR wrong number of arguments for '${name}' command`);
      const positions = Array.from({ length: args.length / 2 }, (_, at) => 2 * at);
      if (onlyNew) {
        await keys.prepare(positions.map((at) => argument(args, at)));
        for (const at of positions) if ((await keys.row(argument(args, at))) !== null) return 0;
      }
      for (const at of positions) keys.setString(argument(args, at), argument(args, at + 1));
      return onlyNew ? 1 : ok;
    },
  };
}

export const stringCommands: Commands = {
  GET: rowReadCommand(2, (row) => requireStringRow(row)?.value ?? null),
  SET: { ...onKey('both', -3, set), isBlind: true, put: tryPlainSet },
  SETEX: setFor('EX', 'setex'),
  PSETEX: setFor('PX', 'psetex'),
  SETNX: onKey('both', 3, async (keys, [key = none, value = none]) => {
    if ((await keys.row(key)) !== null) return 0;
    keys.setString(key, value);
    return 1;
  }),
  GETSET: onKey('both', 3, async (keys, [key = none, value = none]) => {
    const old = await keys.string(key);
    keys.setString(key, value);
    return old?.value ?? null;
  }),
  GETDEL: onKey('both', 2, async (keys, [key = none]) => {
    const old = await keys.string(key);
    if (old !== null) await keys.delete(key);
    return old?.value ?? null;
  }),
  GETEX: onKey('both', -2, getAndExpire),
  GETRANGE: getRange,
  SUBSTR: getRange,
  SETRANGE: onKey('both', 4, setRange),
  APPEND: onKey(
    'both',
    3,
    async (keys, [key = none, value = none]) =>
      (await change(keys, key, (old) => Buffer.concat([old?.value ?? none, value]))).length,
  ),
  STRLEN: rowReadCommand(2, (row) => requireStringRow(row)?.value.length ?? 0),
  MGET: {
    arity: -2,
    keys: allAreKeys,
    access: 'read',
    run: async (keys, args) => {
      await keys.prepare(args);
      const { memory } = keys.tx;
      const value = async (key: Buffer): Promise<Reply> => {
        const row = await keys.row(key);
        return row !== null && readKeyType(row) === 'string' ? memory.add(row.value) : null;
      };
      return Promise.all(args.map(value));
    },
  },
  MSET: setSeveral(false),
  MSETNX: setSeveral(true),
  INCR: counter(2, () => 1n),
  DECR: counter(2, () => -1n),
  INCRBY: counter(3, ([, by = none]) => parseInt64Argument(by)),
  DECRBY: counter(3, ([, by = none]) => {
    const value = -parseInt64Argument(by);
    if (!isInt64(value)) throw new RedisError('ERR decrement would overflow');
    return value;
  }),
  INCRBYFLOAT: onKey('both', 3, incrementByFloat),
};
