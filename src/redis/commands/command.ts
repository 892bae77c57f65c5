import type { CollectionType } from '../data/head.js';
import type { RedisRow } from '../data/draft.js';
import type { Keys } from '../data/keys.js';
import { type noArray, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { integerWithin } from './numbers.js';

/** A command on keys. It runs alone on their slots, and takes effect as a whole or not at all. */
export interface RedisCommand {
  /** Arguments, with the name of the command; negative: at least so many. */
  readonly arity: number;
  /** Which arguments are keys; the name does not count. */
  readonly keys: KeyPlaces | ((args: Request) => readonly Buffer[]);
  /** What the caller must be allowed to do with them. */
  readonly access: 'read' | 'write' | 'both';
  /** Most calls do not need what the keys have, so it is not read in advance. */
  readonly isBlind?: boolean;
  /**
   * `args` are without the name. May run several times, when others have changed its keys meanwhile.
   * @throws RedisError; then it has changed nothing
   */
  readonly run: (keys: Keys, args: Request, caller: RedisCaller) => Reply | Promise<Reply>;
  /** The same for a command that looks at nothing but the row of its one key. */
  readonly look?: Look;
  /**
   * The same for one that answers OK: what takes the place of its key's row, whatever that has. Null: this
   * call does more. @throws RedisError
   */
  readonly put?: (args: Request, nowMs: number) => RedisRow | null;
  /** Outside of transactions and scripts it waits until there is something for it. */
  readonly waiting?: Waiting;
}

/** What a row has lasts until something else happens, and so does a reply that is a part of it. */
type Look = (row: RedisRow | null, args: Request, nowMs: number) => Reply;

/** A command that looks at nothing but the row of its key, the first argument. */
export function looking(arity: number, look: Look): RedisCommand {
  const run: RedisCommand['run'] = async (keys, args) => look(await keys.row(argument(args, 0)), args, keys.nowMs);
  return { arity, keys: firstIsKey, access: 'read', look, run };
}

/** A command on one key, its first argument. */
export function onKey(access: RedisCommand['access'], arity: number, run: RedisCommand['run']): RedisCommand {
  return { arity, keys: firstIsKey, access, run };
}

/** Who runs a command. */
export interface RedisCaller {
  /** @throws RedisError NOPERM */
  judge(name: string, command: Pick<RedisCommand, 'access'>, keys: readonly Buffer[]): void;
}

/** What a command waits for: a collection with elements that it can take. */
export interface Waiting {
  readonly type: CollectionType;
  /** The keys of which one must have some. @throws RedisError */
  readonly sources: (args: Request) => readonly Buffer[];
  /** Null: this one has nothing. @throws RedisError */
  readonly take: (keys: Keys, source: Buffer, args: Request) => Promise<Reply>;
  /** Undoes take() after its answer has come too late: the client was gone. Absent: nothing would be lost. */
  readonly giveBack?: ((keys: Keys, reply: Reply, args: Request) => Promise<void>) | undefined;
  /** The answer when the time is over. */
  readonly nothing: null | typeof noArray;
  /** 0: for ever. Null: this call does not wait. @throws RedisError */
  readonly timeoutMs: (args: Request) => number | null;
  /** It takes nothing away, so all who wait are served. */
  readonly isShared?: boolean;
  /** Arguments that mean the present state become what that is when the waiting begins. */
  readonly begin?: (keys: Keys, args: Request) => Promise<Request>;
}

export interface KeyPlaces {
  readonly first: number;
  /** Negative: from the end. */
  readonly last: number;
  readonly step: number;
}

/** In place of an argument that the arity promises. */
export const none: Buffer = Buffer.alloc(0);

export type Commands = Readonly<Record<string, RedisCommand>>;

export const noKeys: KeyPlaces = { first: 1, last: 0, step: 1 };
export const firstIsKey: KeyPlaces = { first: 0, last: 0, step: 1 };
export const allAreKeys: KeyPlaces = { first: 0, last: -1, step: 1 };
export const firstTwoAreKeys: KeyPlaces = { first: 0, last: 1, step: 1 };

/** For commands that say how many keys follow. `at`: where the number stands. */
export function countedKeys(at: number): (args: Request) => readonly Buffer[] {
  return (args) => {
    const count = integerWithin(argument(args, at), 1, 'ERR numkeys should be greater than 0');
    if (count > args.length - at - 1) throw new RedisError("ERR Number of keys can't be greater than number of args");
    return args.slice(at + 1, at + 1 + count);
  };
}

/** @throws RedisError */
export function keysOf({ keys }: RedisCommand, args: Request): readonly Buffer[] {
  if (typeof keys === 'function') return keys(args);
  const { first, last, step } = keys;
  const end = last < 0 ? args.length + last : last;
  const found: Buffer[] = [];
  for (let at = first; at <= end; at += step) found.push(argument(args, at));
  return found;
}

/** An argument that the arity promises. */
export function argument(args: Request, at: number): Buffer {
  const found = args[at];
  if (found === undefined) throw new RedisError('ERR syntax error');
  return found;
}

/** A name or an option, which clients write in any case. */
export function wordOf(text = none): string {
  return text.toString('latin1').toUpperCase();
}

export function checkArity(name: string, { arity }: Pick<RedisCommand, 'arity'>, args: Request): void {
  const given = args.length + 1;
  if (arity < 0 ? given >= -arity : given === arity) return;
  throw new RedisError(`ERR wrong number of arguments for '${name.toLowerCase()}' command`);
}
