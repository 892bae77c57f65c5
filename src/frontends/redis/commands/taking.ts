import type { CollectionType } from '../data/head.js';
import type { Keys } from '../data/keys.js';
import { noArray, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Waiting, toKeyword } from './command.js';
import { parseFloatArgument, parseHexadecimal, integerWithin } from './numbers.js';

/** Describes a command that takes elements from the first non-empty one of several collections. */
export interface BlockingCommandSpec extends Pick<Waiting, 'type' | 'sources' | 'take' | 'giveBack' | 'adds'> {
  /** The reply if all sources are empty and the command does not block. A timeout always gives a null array. */
  readonly nothing?: null | typeof noArray;
  readonly arity: number;
  /** All keys that the command touches. The default is the sources. */
  readonly keys?: RedisCommand['keys'];
  /** Returns the position of the timeout argument. Omit it for a non-blocking command. */
  readonly timeoutAt?: (args: Request) => number;
}

/** Defines such a command. As in Redis, it never blocks inside a transaction or script. */
export function blockingCommand(how: BlockingCommandSpec): RedisCommand {
  const { arity, sources, take, nothing = noArray, timeoutAt, adds } = how;
  const run: RedisCommand['run'] = async (keys, args) => {
    if (timeoutAt !== undefined) parseTimeoutMs(argument(args, timeoutAt(args)));
    for (const source of sources(args)) {
      const reply = await take(keys, source, args);
      if (reply !== null) return reply;
    }
    return nothing;
  };
  const command = { arity, keys: how.keys ?? sources, access: 'both', run, adds } as const;
  if (timeoutAt === undefined) return command;
  const timeoutMs = (args: Request): number => parseTimeoutMs(argument(args, timeoutAt(args)));
  return {
    ...command,
    waiting: { type: how.type, sources, take, giveBack: how.giveBack, nothing: noArray, timeoutMs, adds },
  };
}

/** Parses a timeout in fractional seconds and returns milliseconds. 0 means forever. */
function parseTimeoutMs(text: Buffer): number {
  const hexadecimal = parseHexadecimal(text);
  const seconds =
    hexadecimal === null
      ? parseFloatArgument(text, 'ERR timeout is not a float or out of range', true)
      : Number(`${hexadecimal.units}e-${hexadecimal.places}`);
  if (seconds < 0) throw new RedisError('ERR timeout is negative');
  if (seconds * 1000 > Number.MAX_SAFE_INTEGER) throw new RedisError('ERR timeout is out of range');
  return Math.ceil(seconds * 1000);
}

/** Describes how to pop from a collection type. `where` names the end, such as LEFT or MIN. */
export interface PopSpec {
  readonly type: CollectionType;
  /**
   * Returns null if the key does not exist.
   * @throws RedisError if `where` is invalid
   */
  readonly take: (keys: Keys, key: Buffer, where: string, count: number) => Promise<readonly Reply[] | null>;
  /** Puts back the elements of an undelivered reply. In a sorted set, each is followed by its score. */
  readonly giveBack: (keys: Keys, key: Buffer, where: string, elements: readonly Reply[]) => Promise<void>;
}

/** `key [key ...] timeout`: BLPOP, BRPOP, BZPOPMIN and BZPOPMAX. */
export function blockingPop(popping: PopSpec, where: string): RedisCommand {
  return blockingCommand({
    arity: -3,
    type: popping.type,
    sources: (args) => args.slice(0, -1),
    take: async (keys, key) => {
      const found = await popping.take(keys, key, where, 1);
      return found === null ? null : [key, ...replyItems(found)];
    },
    giveBack: (keys, reply) => restorePopped(keys, reply, where, popping),
    timeoutAt: (args) => args.length - 1,
  });
}

/** `[timeout] numkeys key [key ...] WHERE [COUNT count]`: LMPOP, ZMPOP and their blocking variants. */
export function popSeveral(popping: PopSpec, isWaiting: boolean): RedisCommand {
  const at = isWaiting ? 1 : 0;
  return blockingCommand({
    arity: -4 - at,
    type: popping.type,
    sources: sourcesFrom(at),
    take: async (keys, key, args) => {
      const { where, count } = parseSideAndCount(args, at);
      const found = await popping.take(keys, key, where, count);
      return found === null ? null : [key, found];
    },
    giveBack: (keys, reply, args) => restorePopped(keys, reply, parseSideAndCount(args, at).where, popping),
    ...(isWaiting ? { timeoutAt: () => 0 } : {}),
  });
}

async function restorePopped(keys: Keys, reply: Reply, where: string, { giveBack }: PopSpec): Promise<void> {
  const [key, ...elements] = replyItems(reply);
  if (key instanceof Buffer) await giveBack(keys, key, where, elements);
}

function replyItems(reply: Reply): readonly Reply[] {
  return Array.isArray(reply) ? (reply as readonly Reply[]).flatMap(replyItems) : [reply];
}

/** Extracts the keys of `numkeys key [key ...] WHERE [COUNT count]`, where `numkeys` is at position `at`. */
function sourcesFrom(at: number): (args: Request) => readonly Buffer[] {
  return (args) => {
    const count = integerWithin(argument(args, at), 1, 'ERR numkeys should be greater than 0');
    if (at + 1 + count >= args.length) throw syntaxError();
    return args.slice(at + 1, at + 1 + count);
  };
}

/** Parses the `WHERE [COUNT count]` that follows the keys. */
function parseSideAndCount(args: Request, at: number): { readonly where: string; readonly count: number } {
  const [where, option, count, ...rest] = args.slice(at + 1 + sourcesFrom(at)(args).length);
  const word = toKeyword(where);
  if (option === undefined) return { where: word, count: 1 };
  if (toKeyword(option) !== 'COUNT' || count === undefined || rest.length > 0) throw syntaxError();
  return { where: word, count: integerWithin(count, 1, 'ERR count should be greater than 0') };
}
