import type { Runtime } from '../../../base/runtime.js';
import {
  inlineBytesPerScriptMax,
  inlineInstructionsMax,
  inlineInstructionsPerCheck,
  inlineInterpretersMax,
  inlineJumpsMax,
  inlineSliceMsMax,
  inlineSourceBytesMax,
} from '../limits.js';
import { defaultJsonSettings, type JsonState } from './json_settings.js';
import { scriptLibraries } from './libraries.js';
import { LuaMachine, suspend } from './lua_machine.js';
import { estimateBytes, toLuaList, type LuaFunction, toLuaRecord } from './lua_value.js';
import type { ScriptCall, ScriptRun } from './messages.js';
import { formatCall, redisLibrary, type ScriptCallTarget } from './redis_library.js';
import { inlineSandbox } from './sandbox.js';
import { type ScriptEnd, type ScriptHost, scriptTimeoutError } from './script_threads.js';

/** Aborts a script that cannot continue on the main thread. */
function moveToThread(): never {
  throw new Error('the script needs a thread');
}

/** A Lua interpreter on the main thread. A script is a coroutine, which is suspended for each call. */
class InlineInterpreter {
  readonly #runtime: Runtime;
  readonly #store: ScriptCallTarget = { protocol: 2, call: moveToThread, log: moveToThread };
  readonly #json: JsonState = { settings: defaultJsonSettings };
  #pending: { readonly call: ScriptCall; readonly isProtected: boolean } | null = null;
  #resumedAtMs = 0;
  readonly #machine: Promise<LuaMachine>;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    const calling =
      (isProtected: boolean): LuaFunction =>
      (values) => {
        const args = formatCall(values) ?? moveToThread();
        this.#pending = { call: { type: 'call', args, protocol: this.#store.protocol }, isProtected };
        return suspend;
      };
    const redis = { ...redisLibrary(this.#store), call: calling(false), pcall: calling(true) };
    this.#machine = LuaMachine.create(
      { ...scriptLibraries(redis, this.#json), inline: { to_thread: moveToThread } },
      { instructions: inlineInstructionsMax, bytes: inlineBytesPerScriptMax },
      {
        sandbox: inlineSandbox,
        instructionsPerCheck: inlineInstructionsPerCheck,
        isOutOfTime: () => runtime.nowMs() - this.#resumedAtMs > inlineSliceMsMax,
      },
    );
  }

  /** Returns null if the script must run again on a thread. */
  async run({ source, keys, args }: ScriptRun, host: ScriptHost, endsAtMs: number): Promise<ScriptEnd | null> {
    const machine = await this.#machine;
    const runtime = this.#runtime;
    this.#store.protocol = 2;
    this.#json.settings = defaultJsonSettings;
    this.#resumedAtMs = runtime.nowMs();
    let step = machine.start(source, { KEYS: toLuaList(keys), ARGV: toLuaList(args) });
    while (step.state === 'suspended' && this.#pending !== null) {
      if (runtime.nowMs() > endsAtMs) throw scriptTimeoutError();
      const { call, isProtected } = this.#pending;
      const reply = await host.call(call);
      if (reply.ok ? estimateBytes(reply.value) > inlineBytesPerScriptMax : !isProtected) return null;
      this.#resumedAtMs = runtime.nowMs();
      step = machine.resume(reply.ok ? reply.value : toLuaRecord({ err: reply.error }));
    }
    if (step.state !== 'returned') return null;
    return { type: 'end', outcome: { ok: true, value: step.value }, protocol: this.#store.protocol };
  }
}

/**
 * Runs short scripts on the main thread. A script on a worker thread needs two context switches per call,
 * which cost more than most commands, and far more on a busy machine.
 *
 * This is only a fast path. A script that fails, comes near a limit or uses a function that might be slow is
 * rolled back and runs again on a thread, which alone defines its result in those cases.
 */
export class InlineScripts {
  readonly #runtime: Runtime;
  readonly #idle: InlineInterpreter[] = [];
  #count = 0;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Returns false if the input is too large or all interpreters are busy. */
  accepts({ keys, args }: ScriptRun): boolean {
    const inputBytes = estimateBytes(toLuaList(keys)) + estimateBytes(toLuaList(args));
    return inputBytes <= inlineBytesPerScriptMax && (this.#idle.length > 0 || this.#count < inlineInterpretersMax);
  }

  /**
   * Call it right after accepts(). Returns null if the script must be rolled back and run on a thread.
   * @throws RedisError, or the error that the host threw
   */
  async run(script: ScriptRun, host: ScriptHost, endsAtMs: number): Promise<ScriptEnd | null> {
    if (this.#idle.length === 0) this.#count++;
    const interpreter = this.#idle.pop() ?? new InlineInterpreter(this.#runtime);
    try {
      return await interpreter.run(script, host, endsAtMs);
    } finally {
      this.#idle.push(interpreter);
    }
  }
}

/** Nothing interrupts the compiler, and its time is quadratic in the jumps that share a target. */
export function compilesQuickly(source: string): boolean {
  return source.length <= inlineSourceBytesMax && (source.match(/and|or|elseif|break/g)?.length ?? 0) <= inlineJumpsMax;
}
