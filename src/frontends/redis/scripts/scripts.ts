import { createHash } from 'node:crypto';
import { toMapKey } from '../../../model/encoded_key.js';
import type { Logger } from '../../../base/logger.js';
import type { Runtime } from '../../../base/runtime.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import {
  type RedisCaller,
  checkArity,
  type RedisCommand,
  type Commands,
  extractKeys,
  none,
} from '../commands/command.js';
import { parseIntegerArgument } from '../commands/numbers.js';
import { MemoryBudget } from '../data/memory_budget.js';
import type { Keys } from '../data/keys.js';
import { scriptRow, scriptRows } from '../data/rows.js';
import { readAheadValueBytesMax, scriptsKnownBytesMax, scriptsKnownMax } from '../limits.js';
import { RedisError, type Reply, Status } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { Functions } from './functions.js';
import { replyToLua, luaToReply } from './lua_replies.js';
import { estimateBytes, getField, isTable, formatLuaValue } from './lua_value.js';
import { type ScriptInput, ScriptPrefetch } from './script_prefetch.js';
import { ScriptRunner } from './script_runner.js';
import type { ScriptEnd, ScriptHost, ScriptThreads } from './script_threads.js';

interface Script {
  readonly source: string;
  /** True if the script may not call write commands. */
  readonly isReadOnly: boolean;
}

export interface PlainCommand {
  readonly arity: number;
  /** @throws RedisError */
  readonly run: (args: Request, nowMs: number) => Reply;
}

function ping([message, more]: Request): Reply {
  if (more !== undefined) throw new RedisError("ERR wrong number of arguments for 'ping' command");
  return message ?? new Status('PONG');
}

/** Commands that need only the current time. They are available to both clients and scripts. */
export const plainCommands = {
  PING: { arity: -1, run: ping },
  ECHO: { arity: 2, run: ([message = none]) => message },
  TIME: {
    arity: 1,
    run: (_args, nowMs) => [String(Math.floor(nowMs / 1000)), String(Math.floor((nowMs % 1000) * 1000))],
  },
} satisfies Readonly<Record<string, PlainCommand>>;

/**
 * Runs the Lua scripts of a store's clients. A script is a command like any other: it runs on the slots of
 * its keys, sees the effects of earlier commands, and commits all its changes atomically. If another store
 * changes a key that it has read, it runs again. A script that fails changes nothing.
 *
 * A store caches the scripts that it has run. SCRIPT LOAD also stores a script in the keyspace, for all
 * stores.
 */
export class Scripts {
  readonly #client: KeyspaceClient;
  readonly #runner: ScriptRunner;
  readonly #logger: Logger;
  readonly #callable: Commands;
  /** An LRU cache of sources by digest, least recently used first. */
  readonly #known = new Map<string, string>();
  #knownBytes = 0;

  /** `known` has the commands that scripts may call. */
  constructor(client: KeyspaceClient, threads: ScriptThreads, runtime: Runtime, logger: Logger, known: Commands) {
    this.#callable = known;
    this.#client = client;
    this.#runner = new ScriptRunner(runtime, threads);
    this.#logger = logger;
    this.functions = new Functions(client, threads);
  }

  /** The loaded libraries, whose functions also run as scripts. */
  readonly functions: Functions;
  readonly commands: Commands = {
    EVAL: this.#evalCommand('both', (text) => this.#remember(text)),
    EVAL_RO: this.#evalCommand('read', (text) => this.#remember(text)),
    EVALSHA: this.#evalCommand('both', (text) => this.#find(text)),
    EVALSHA_RO: this.#evalCommand('read', (text) => this.#find(text)),
    FCALL: this.#evalCommand('both', (name) => this.functions.buildCallScript(name)),
    FCALL_RO: this.#evalCommand('read', (name) => this.functions.buildCallScript(name)),
  };

  /** Caches a script and returns its digest. With `isForAll` it also stores the script for other stores. */
  async load(source: Buffer, isForAll: boolean): Promise<string> {
    const text = this.#remember(source.toString('latin1'));
    const digest = computeDigest(text);
    if (isForAll) await this.#client.set(scriptRow(digest), source);
    return digest;
  }

  async exist(digests: readonly string[]): Promise<number[]> {
    const found = await Promise.all(digests.map((digest) => this.#loadSource(digest.toLowerCase())));
    return found.map((source) => (source === null ? 0 : 1));
  }

  /** Removes the loaded scripts. Other stores keep the scripts in their caches. */
  async flush(): Promise<void> {
    this.#known.clear();
    this.#knownBytes = 0;
    await this.#client.deleteRange({ prefix: scriptRows });
  }

  #evalCommand(access: RedisCommand['access'], find: (text: string) => string | Promise<string>): RedisCommand {
    return {
      arity: -3,
      keys: keysOfScript,
      isScript: true,
      access,
      run: async (keys, args, caller) => {
        const [text = none] = args;
        const source = await find(text.toString('latin1'));
        return this.#run({ source, isReadOnly: access === 'read' }, args, keys, caller);
      },
    };
  }

  async #run(script: Script, request: Request, outer: Keys, caller: RedisCaller): Promise<Reply> {
    const { source, isReadOnly } = withoutShebang(script);
    const { tx } = outer;
    const input = parseInput(request);
    const prefetch = new ScriptPrefetch(input, () =>
      tx.laterCommands.flatMap(({ scriptArgs = [] }) =>
        scriptArgs[0]?.equals(request[0] ?? none) === true ? parseInput(scriptArgs) : [],
      ),
    );
    let digest: string | null = null;
    const createHost = (keys: Keys): ScriptHost => ({
      call: async (call) => {
        await keys.pace();
        const [name = '', ...args] = call.args;
        const word = name.toUpperCase();
        const { roundTrips } = tx;
        const reply = await this.#call(word, args, isReadOnly, keys, caller);
        if (reply instanceof RedisError) return { ok: false, error: reply.message };
        const value = replyToLua(reply, call.protocol);
        // Wrong guesses must not cost much, nor make a script exceed the limits of a transaction.
        const isWorthPrefetch = tx.roundTrips > roundTrips && estimateBytes(value) <= readAheadValueBytesMax;
        if (isWorthPrefetch && !tx.isOversized) await prefetch.prefetchSimilar(keys, word, args);
        prefetch.observe(keys, word, reply);
        return { ok: true, value };
      },
      log: (text) =>
        this.#logger.info({ script: (digest ??= computeDigest(script.source)), text }, 'message from redis.log()'),
    });
    await outer.pace();
    const run = { source, keys: input.keys.map(toMapKey), args: input.args.map(toMapKey) };
    // A SELECT in the script does not outlast it.
    const end = await this.#runner.run(run, tx, () => createHost(outer.inDatabase(outer.database)));
    return toScriptReply(end, script.source);
  }

  /** A failed command is rolled back and returns its RedisError. Any other error aborts the script. */
  async #call(
    word: string,
    args: readonly string[],
    isReadOnly: boolean,
    keys: Keys,
    caller: RedisCaller,
  ): Promise<Reply> {
    const request = args.map((arg) => Buffer.from(arg, 'latin1'));
    const { tx } = keys;
    const { memory } = tx;
    const run = (): Reply | Promise<Reply> => {
      const plain = (plainCommands as Readonly<Record<string, PlainCommand>>)[word];
      if (plain !== undefined) {
        checkArguments(word, plain, request);
        return plain.run(request, keys.nowMs);
      }
      const command = requireScriptCommand(word, this.#callable[word], isReadOnly);
      checkArguments(word, command, request);
      caller.authorize(word, command, extractKeys(command, request));
      // The reply is handed to the script, which has its own memory limit.
      if (command.access === 'read') tx.memory = new MemoryBudget();
      return command.run(keys, request, caller);
    };
    try {
      return await tx.runAtomically(run);
    } finally {
      tx.memory = memory;
    }
  }

  #remember(source: string, digest = computeDigest(source)): string {
    this.#forget(digest);
    this.#known.set(digest, source);
    this.#knownBytes += source.length;
    for (const oldest of this.#known.keys()) {
      if (this.#known.size <= scriptsKnownMax && this.#knownBytes <= scriptsKnownBytesMax) break;
      this.#forget(oldest);
    }
    return source;
  }

  #forget(digest: string): void {
    this.#knownBytes -= this.#known.get(digest)?.length ?? 0;
    this.#known.delete(digest);
  }

  async #find(digest: string): Promise<string> {
    const source = await this.#loadSource(digest.toLowerCase());
    if (source === null) throw new RedisError('NOSCRIPT No matching script. Please use EVAL.');
    return this.#remember(source, digest.toLowerCase());
  }

  async #loadSource(digest: string): Promise<string | null> {
    const known = this.#known.get(digest);
    if (known !== undefined || !/^[0-9a-f]{40}$/.test(digest)) return known ?? null;
    return (await this.#client.get(scriptRow(digest)))?.toString('latin1') ?? null;
  }
}

function computeDigest(source: string): string {
  return createHash('sha1').update(source, 'latin1').digest('hex');
}

/** Extracts the keys, possibly none, of `script numkeys key [key ...] arg [arg ...]`. */
function keysOfScript(args: Request): readonly Buffer[] {
  const count = parseIntegerArgument(args[1] ?? none);
  if (count < 0) throw new RedisError("ERR Number of keys can't be negative");
  if (count > args.length - 2) throw new RedisError("ERR Number of keys can't be greater than number of args");
  return args.slice(2, 2 + count);
}

function parseInput(args: Request): ScriptInput {
  const keys = keysOfScript(args);
  return { keys, args: args.slice(2 + keys.length) };
}

/** The flags of Redis 7. Only `no-writes` has an effect. */
const scriptFlags = new Set(['no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys']);

/** Parses and removes an optional shebang line, such as `#!lua flags=no-writes`. */
function withoutShebang({ source, isReadOnly }: Script): { readonly source: string; readonly isReadOnly: boolean } {
  if (!source.startsWith('#!')) return { source, isReadOnly };
  const [line = ''] = source.split('\n', 1);
  if (line === source) throw new RedisError('ERR Invalid script shebang');
  const [engine, ...options] = line.trim().split(/\s+/);
  if (engine !== '#!lua') throw new RedisError(`ERR Unexpected engine in script shebang: ${engine ?? ''}`);
  const other = options.find((option) => !option.startsWith('flags='));
  if (other !== undefined) throw new RedisError(`ERR Unknown lua shebang option: ${other}`);
  const flags = options.flatMap((option) => option.slice('flags='.length).split(','));
  const unknown = flags.find((flag) => flag !== '' && !scriptFlags.has(flag));
  if (unknown !== undefined) throw new RedisError(`ERR Unexpected flag in script shebang: ${unknown.slice(0, 128)}`);
  return { source: source.slice(line.length), isReadOnly: isReadOnly || flags.includes('no-writes') };
}

/** @throws RedisError */
function requireScriptCommand(name: string, command: RedisCommand | undefined, isReadOnly: boolean): RedisCommand {
  if (command === undefined) throw new RedisError(`ERR Unknown Redis command called from script: '${name}'`);
  if (!isReadOnly || command.access === 'read') return command;
  throw new RedisError('ERR Write commands are not allowed from read-only scripts.');
}

function checkArguments(name: string, command: Pick<RedisCommand, 'arity'>, args: Request): void {
  try {
    checkArity(name, command, args);
  } catch {
    throw new RedisError('ERR Wrong number of args calling Redis command from script');
  }
}

/** @throws RedisError */
function toScriptReply({ outcome, protocol }: ScriptEnd, source: string): Reply {
  if (outcome.ok) return luaToReply(outcome.value, protocol);
  const { error, location } = outcome;
  const message = isTable(error) ? formatLuaValue(getField(error, 'err')) : `ERR ${formatLuaValue(error)}`;
  const where = location === '' ? '' : ` script: ${computeDigest(source)}, on @${location}.`;
  throw new RedisError(`${message}${where}`);
}
