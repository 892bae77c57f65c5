import type { LuaLimits, LuaOutcome } from './lua_machine.js';
import { isTable, toLuaList, type LuaValue, formatLuaValue } from './lua_value.js';

/** The messages between a store's main thread and a script thread. Strings hold one byte per character. */

export interface ThreadSettings {
  readonly limits: LuaLimits;
  /** The memory of the thread's CallChannel. */
  readonly channel: SharedArrayBuffer;
}

export interface ScriptRun {
  readonly source: string;
  readonly keys: readonly string[];
  readonly args: readonly string[];
}

/** A command that a script calls. The script blocks until it has the reply. */
export interface ScriptCall {
  readonly type: 'call';
  readonly args: readonly string[];
  /** Whether the reply is converted by the rules of RESP2 or RESP3. */
  readonly protocol: 2 | 3;
}

export type FromScript =
  /** The thread has started. */
  | { readonly type: 'ready' }
  | ScriptCall
  | { readonly type: 'log'; readonly text: string }
  | { readonly type: 'end'; readonly outcome: LuaOutcome; readonly protocol: 2 | 3 };

export type ScriptReply =
  | { readonly ok: true; readonly value: LuaValue }
  /** The command has failed. */
  | { readonly ok: false; readonly error: string }
  /** A cluster request failed or the script ran too long. The script must stop immediately. */
  | 'abort';

/** A CallChannel carries Lua values, so calls and replies are encoded as such. */
export function encodeCall({ args, protocol }: ScriptCall): LuaValue {
  return toLuaList([protocol, ...args]);
}

export function decodeCall(value: LuaValue): ScriptCall {
  const [protocol, ...args] = isTable(value) ? value.list : [];
  return { type: 'call', args: args.map(formatLuaValue), protocol: protocol === 3 ? 3 : 2 };
}

export function encodeReply(reply: ScriptReply): LuaValue {
  if (reply === 'abort') return undefined;
  return reply.ok ? toLuaList([reply.value]) : reply.error;
}

export function decodeReply(value: LuaValue): ScriptReply {
  if (typeof value === 'string') return { ok: false, error: value };
  return isTable(value) ? { ok: true, value: value.list[0] } : 'abort';
}
