import type { CollectionType } from '../data/head.js';
import type { Keys } from '../data/keys.js';
import { noArray, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type RedisCommand, type Waiting, wordOf } from './command.js';
import { parseFloatArgument, integerWithin } from './numbers.js';

/** How a command takes elements from the first of several collections that has some. */
export interface Taking
  extends Pick<Waiting, 'type' | 'sources' | 'take' | 'giveBack'>, Partial<Pick<Waiting, 'nothing'>> {
  readonly arity: number;
  /** All keys that it touches; without it, the sources. */
  readonly keys?: RedisCommand['keys'];
  /** Where the time stands for which it waits for an element. Without it, it does not wait. */
  readonly timeoutAt?: (args: Request) => number;
}

/** In a transaction or a script it never waits, as in Redis. */
export function taking(how: Taking): RedisCommand {
  const { arity, sources, take, nothing = noArray, timeoutAt } = how;
  const run: RedisCommand['run'] = async (keys, args) => {
    if (timeoutAt !== undefined) timeoutOf(argument(args, timeoutAt(args)));
    for (const source of sources(args)) {
      const reply = await take(keys, source, args);
      if (reply !== null) return reply;
    }
    return nothing;
  };
  const command = { arity, keys: how.keys ?? sources, access: 'both', run } as const;
  if (timeoutAt === undefined) return command;
  const timeoutMs = (args: Request): number => timeoutOf(argument(args, timeoutAt(args)));
  return { ...command, waiting: { type: how.type, sources, take, giveBack: how.giveBack, nothing, timeoutMs } };
}

/** Seconds, with fractions; 0: for ever. In milliseconds. */
function timeoutOf(text: Buffer): number {
  const seconds = parseFloatArgument(text, 'ERR timeout is not a float or out of range');
  if (seconds < 0) throw new RedisError('ERR timeout is negative');
  if (seconds * 1000 > Number.MAX_SAFE_INTEGER) throw new RedisError('ERR timeout is out of range');
  return Math.ceil(seconds * 1000);
}

/** How elements of a type are taken from a side, which a word names. */
export interface Popping {
  readonly type: CollectionType;
  /** Null: there is no such key. @throws RedisError unless the word names a side */
  readonly take: (keys: Keys, key: Buffer, where: string, count: number) => Promise<readonly Reply[] | null>;
  /** Elements are here as they were in the reply that nobody got, with their scores behind them. */
  readonly giveBack: (keys: Keys, key: Buffer, where: string, elements: readonly Reply[]) => Promise<void>;
}

/** `key [key ...] timeout`: BLPOP and its like. */
export function blockingPop(popping: Popping, where: string): RedisCommand {
  return taking({
    arity: -3,
    type: popping.type,
    sources: (args) => args.slice(0, -1),
    take: async (keys, key) => {
      const found = await popping.take(keys, key, where, 1);
      return found === null ? null : [key, ...partsOf(found)];
    },
    giveBack: (keys, reply) => returned(keys, reply, where, popping),
    timeoutAt: (args) => args.length - 1,
  });
}

/** `[timeout] numkeys key [key ...] WHERE [COUNT count]`: LMPOP, BLMPOP and their like. */
export function popSeveral(popping: Popping, isWaiting: boolean): RedisCommand {
  const at = isWaiting ? 1 : 0;
  return taking({
    arity: -4 - at,
    type: popping.type,
    sources: sourcesFrom(at),
    take: async (keys, key, args) => {
      const { where, count } = whereOf(args, at);
      const found = await popping.take(keys, key, where, count);
      return found === null ? null : [key, found];
    },
    giveBack: (keys, reply, args) => returned(keys, reply, whereOf(args, at).where, popping),
    ...(isWaiting ? { timeoutAt: () => 0 } : {}),
  });
}

async function returned(keys: Keys, reply: Reply, where: string, { giveBack }: Popping): Promise<void> {
  const [key, ...elements] = partsOf(reply);
  if (key instanceof Buffer) await giveBack(keys, key, where, elements);
}

function partsOf(reply: Reply): readonly Reply[] {
  return Array.isArray(reply) ? (reply as readonly Reply[]).flatMap(partsOf) : [reply];
}

/** The keys of `numkeys key [key ...] WHERE [COUNT count]`. `at`: where the number stands. */
function sourcesFrom(at: number): (args: Request) => readonly Buffer[] {
  return (args) => {
    const count = integerWithin(argument(args, at), 1, 'ERR numkeys should be greater than 0');
    if (at + 1 + count >= args.length) throw syntaxError();
    return args.slice(at + 1, at + 1 + count);
  };
}

/** What follows these keys: a word, and how many elements are wanted. */
function whereOf(args: Request, at: number): { readonly where: string; readonly count: number } {
  const [where, option, count, ...rest] = args.slice(at + 1 + sourcesFrom(at)(args).length);
  const word = wordOf(where);
  if (option === undefined) return { where: word, count: 1 };
  if (wordOf(option) !== 'COUNT' || count === undefined || rest.length > 0) throw syntaxError();
  return { where: word, count: integerWithin(count, 1, 'ERR count should be greater than 0') };
}
