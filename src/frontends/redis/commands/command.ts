import type { CollectionType } from '../data/head.js';
import type { RedisRow } from '../data/rows.js';
import type { Keys } from '../data/keys.js';
import { CommandFormError, type noArray, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { integerWithin } from './numbers.js';

/** A command that operates on keys. It is atomic and has exclusive use of the keys' slots on this store. */
export interface RedisCommand {
  /** The number of arguments, including the command name. A negative arity -n means at least n. */
  readonly arity: number;
  /** The positions of the keys among the arguments, not counting the command name. */
  readonly keys: KeyPositions | ((args: Request) => readonly Buffer[]);
  /** The permission that the caller needs for these keys. */
  readonly access: 'read' | 'write' | 'both';
  /** True if the caller needs the read grant for the whole keyspace. */
  readonly readsAllKeys?: boolean;
  /** True if the command may use other keys than those that it names. */
  readonly isScript?: boolean;
  /** Returns true if the call may read keys that it does not name. It then runs alone in its pipeline. */
  readonly readsOtherKeys?: (args: Request) => boolean;
  /** True if most calls do not need the current values, so the keys are not prefetched. */
  readonly isBlind?: boolean;
  /**
   * Executes the command. `args` excludes the name. It may run again after a conflict with a concurrent
   * write.
   * @throws RedisError, in which case the command changes nothing
   */
  readonly run: (keys: Keys, args: Request, caller: RedisCaller) => Reply | Promise<Reply>;
  /** The fast path for a call with one key that only reads the row of that key. */
  readonly readRow?: RowReader;
  /**
   * The fast path for a blind write that replies OK. Returns the row that replaces the key's row, or null if
   * this call needs `run`.
   * @throws RedisError
   */
  readonly put?: (args: Request, nowMs: number) => RedisRow | null;
  /** Set for a blocking command. It never blocks inside a transaction or script. */
  readonly waiting?: Waiting;
  /** Set if the command adds elements for which clients may be blocked. It must not throw. */
  readonly adds?: ((args: Request) => Addition) | undefined;
}

/** A key, and the most elements that a command can add to it. */
export interface Addition {
  readonly key: Buffer;
  readonly count: number;
}

/** The row's buffers are only valid until the next event, and so is a reply that refers to them. */
type RowReader = (row: RedisRow | null, args: Request, nowMs: number) => Reply;

/** Defines a command that only reads the row of the key in its first argument. */
export function rowReadCommand(arity: number, readRow: RowReader): RedisCommand {
  const run: RedisCommand['run'] = async (keys, args) => readRow(await keys.row(argument(args, 0)), args, keys.nowMs);
  return { arity, keys: firstIsKey, access: 'read', readRow, run };
}

/** Defines a command whose only key is its first argument. */
export function onKey(access: RedisCommand['access'], arity: number, run: RedisCommand['run']): RedisCommand {
  return { arity, keys: firstIsKey, access, run };
}

/** The client that runs a command. */
export interface RedisCaller {
  /**
   * Checks that the client may run the command on these keys.
   * @throws RedisError NOPERM
   */
  authorize(name: string, command: Pick<RedisCommand, 'access' | 'readsAllKeys'>, keys: readonly Buffer[]): void;
}

/** Describes how a blocking command waits for a collection to have elements. */
export interface Waiting extends Pick<RedisCommand, 'adds'> {
  readonly type: CollectionType;
  /**
   * Returns the keys to wait for. An element in any one of them is enough.
   * @throws RedisError
   */
  readonly sources: (args: Request) => readonly Buffer[];
  /**
   * Takes elements from `source`. Returns null if it is empty. `isRetry` is set once the client is blocked.
   * @throws RedisError
   */
  readonly take: (keys: Keys, source: Buffer, args: Request, isRetry?: boolean) => Promise<Reply>;
  /** Undoes take() if the client disconnected before the reply. Omit it if nothing would be lost. */
  readonly giveBack?: ((keys: Keys, reply: Reply, args: Request) => Promise<void>) | undefined;
  /** The reply on timeout. */
  readonly nothing: null | typeof noArray;
  /**
   * Returns the timeout: 0 to wait forever, or null if this call does not block.
   * @throws RedisError
   */
  readonly timeoutMs: (args: Request) => number | null;
  /** True if one element can unblock all waiting clients. One call of take() then reads all sources. */
  readonly isShared?: boolean;
  /** Returns the consumer group of a shared wait. Of the clients in one group, only one gets an element. */
  readonly group?: (args: Request) => string;
  /** True if take() must also run when a key is deleted or replaced, so that the command fails. */
  readonly needsKey?: boolean;
  /** Resolves arguments that refer to the current state, such as XREAD's `$`, when the wait begins. */
  readonly begin?: (keys: Keys, args: Request) => Promise<Request>;
}

export interface KeyPositions {
  readonly first: number;
  /** A negative position counts from the end. */
  readonly last: number;
  readonly step: number;
}

/** The default for destructuring an argument whose presence the arity check guarantees. */
export const none: Buffer = Buffer.alloc(0);

export type Commands = Readonly<Record<string, RedisCommand>>;

export const noKeys: KeyPositions = { first: 1, last: 0, step: 1 };
export const firstIsKey: KeyPositions = { first: 0, last: 0, step: 1 };
export const allAreKeys: KeyPositions = { first: 0, last: -1, step: 1 };
export const firstTwoAreKeys: KeyPositions = { first: 0, last: 1, step: 1 };

/** Extracts the keys of a command with a `numkeys` argument at position `at`. */
export function countedKeys(at: number): (args: Request) => readonly Buffer[] {
  return (args) => {
    const count = integerWithin(argument(args, at), 1, 'ERR numkeys should be greater than 0');
    if (count > args.length - at - 1) throw new RedisError("ERR Number of keys can't be greater than number of args");
    return args.slice(at + 1, at + 1 + count);
  };
}

/** @throws RedisError */
export function extractKeys({ keys }: RedisCommand, args: Request): readonly Buffer[] {
  if (typeof keys === 'function') return keys(args);
  const { first, last, step } = keys;
  const end = last < 0 ? args.length + last : last;
  const found: Buffer[] = [];
  for (let at = first; at <= end; at += step) found.push(argument(args, at));
  return found;
}

/** Returns a required argument, or throws a syntax error if it is missing. */
export function argument(args: Request, at: number): Buffer {
  const found = args[at];
  if (found === undefined) throw new RedisError('ERR syntax error');
  return found;
}

/** Converts a command name or option to upper case, because they are case-insensitive. */
export function toKeyword(text = none): string {
  return text.toString('latin1').toUpperCase();
}

export function checkArity(name: string, { arity }: Pick<RedisCommand, 'arity'>, args: Request): void {
  const given = args.length + 1;
  if (arity < 0 ? given >= -arity : given === arity) return;
  throw new CommandFormError(`ERR wrong number of arguments for '${name.toLowerCase()}' command`);
}
