import { createHash } from 'node:crypto';
import type { LuaLibraries } from './lua_machine.js';
import {
  isTable,
  LuaError,
  toLuaRecord,
  type LuaFunction,
  type LuaValue,
  formatLuaValue,
  stringArgument,
} from './lua_value.js';
import type { ScriptReply } from './messages.js';

/** The interface from a script to the store. */
export interface ScriptCallTarget {
  /** The protocol whose reply types the script receives. */
  protocol: 2 | 3;
  /** Runs a command and blocks until it has the reply. */
  call(args: readonly string[]): Exclude<ScriptReply, 'abort'>;
  log(text: string): void;
}

const argumentProblem = 'ERR Lua redis lib command arguments must be strings or integers';

/** Formats a command argument. Integers have no exponent, and other numbers keep their full precision. */
function formatArgument(value: LuaValue): string {
  if (typeof value === 'string') return value;
  if (typeof value !== 'number') throw toLuaError(argumentProblem);
  return Number.isInteger(value) && Math.abs(value) < 2 ** 63 ? String(BigInt(value)) : String(value);
}

/** Returns the words of a call, or null if its arguments are invalid. */
export function formatCall(args: readonly LuaValue[]): string[] | null {
  const isValid = args.length > 0 && args.every((arg) => typeof arg === 'string' || typeof arg === 'number');
  return isValid ? args.map(formatArgument) : null;
}

function toLuaError(message: string): LuaError {
  return new LuaError(toLuaRecord({ err: message }), false);
}

/** redis.error_reply(). The first word is the error code, and a single word gets the code ERR. */
function errorReply(args: readonly LuaValue[]): LuaValue[] {
  const text = stringArgument(args);
  return [toLuaRecord({ err: text.startsWith('-') ? text.slice(1) : text.includes(' ') ? text : `ERR ${text}` })];
}

function hashText(args: readonly LuaValue[]): LuaValue[] {
  if (args.length !== 1) throw toLuaError('ERR wrong number of arguments');
  return [createHash('sha1').update(stringArgument(args), 'latin1').digest('hex')];
}

/** The `redis` library of Redis 7. */
export function redisLibrary(store: ScriptCallTarget): LuaLibraries[string] {
  const runCommand = (args: readonly LuaValue[]): ReturnType<ScriptCallTarget['call']> => {
    if (args.length === 0) throw toLuaError('ERR Please specify at least one argument for this redis lib call');
    return store.call(args.map(formatArgument));
  };
  const call: LuaFunction = (args) => {
    const response = runCommand(args);
    if (response.ok) return [response.value];
    throw toLuaError(response.error);
  };
  const protectedCall: LuaFunction = (args) => {
    try {
      return call(args);
    } catch (error) {
      if (error instanceof LuaError && isTable(error.value)) return [error.value];
      throw error;
    }
  };
  const log: LuaFunction = ([level, ...words]) => {
    if (typeof level !== 'number' || words.length === 0)
      throw new LuaError('redis.log() requires two arguments or more.');
    store.log(words.map(formatLuaValue).join(' '));
    return [];
  };
  const setProtocol: LuaFunction = ([protocol]) => {
    if (protocol !== 2 && protocol !== 3) throw toLuaError('ERR RESP version must be 2 or 3.');
    store.protocol = protocol;
    return [];
  };
  return {
    call,
    pcall: protectedCall,
    error_reply: errorReply,
    status_reply: (args) => [toLuaRecord({ ok: stringArgument(args) })],
    sha1hex: hashText,
    log,
    setresp: setProtocol,
    // Skerry always replicates the effects of a script, not the script itself.
    replicate_commands: () => [true],
    set_repl: () => [],
    REPL_ALL: 3,
    REPL_AOF: 1,
    REPL_REPLICA: 2,
    REPL_SLAVE: 2,
    REPL_NONE: 0,
    LOG_DEBUG: 0,
    LOG_VERBOSE: 1,
    LOG_NOTICE: 2,
    LOG_WARNING: 3,
    REDIS_VERSION: '7.2.0',
    REDIS_VERSION_NUM: 0x00070200,
  };
}
