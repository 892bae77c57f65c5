import type { LuaLimits, LuaOutcome } from './lua_machine.js';
import type { LuaValue } from './lua_value.js';

/** The messages between a store's main thread and a script thread. Strings hold one byte per character. */

export interface ThreadSettings {
  readonly limits: LuaLimits;
  /** One shared integer, set to 1 when a reply is available. The script thread blocks on it. */
  readonly turn: Int32Array;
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

export type ScriptAnswer =
  | { readonly ok: true; readonly value: LuaValue }
  /** The command has failed. */
  | { readonly ok: false; readonly error: string }
  /** A cluster request failed or the script ran too long. The script must stop immediately. */
  | 'abort';
