import { randomInt } from 'node:crypto';
import { assert } from '../../../base/assert.js';
import { BoundedMap } from '../../../base/bounded_map.js';
import { compiledScriptBytesMax, compiledScriptsMax } from '../limits.js';
import {
  collectGarbage,
  countMask,
  firstUpvalue,
  globals,
  type Lua51,
  type LuaState,
  statusYield,
  typeBoolean,
  typeNumber,
  typePointer,
  typeString,
  typeTable,
} from './lua_api.js';
import { LuaError, type LuaFunction, type LuaTable, type LuaValue, formatLuaValue } from './lua_value.js';
import { sandbox } from './sandbox.js';

/** The number of instructions between two checks of the instruction limit. */
const countStep = 100_000;
/** Strings up to this length are passed through a scratch buffer, without an allocation. */
const scratchBytes = 65_536;
const nestingMax = 1_000;
const stackPerTable = 4;
const callsBetweenMax = 4;
const blockBytes = 65_536;
/** The allocator keeps the header of its free memory right after the last allocation. */
const allocatorHeaderBytes = 64;

/** The minimum size that is counted for a value. */
const valueBytes = 16;

/** The sandbox seeds math.random() from this library, and then hides it. */
const entropy: LuaLibraries[string] = { new_seed: () => [randomInt(2 ** 31)] };

export interface LuaLimits {
  /** Instructions of Lua's virtual machine. */
  readonly instructions: number;
  readonly bytes: number;
}

/** Tables of functions and constants, by their names. */
export type LuaLibraries = Readonly<Record<string, Readonly<Record<string, LuaFunction | string | number | null>>>>;

export type LuaOutcome =
  | { readonly ok: true; readonly value: LuaValue }
  /** `location` is a line of the source, such as `user_script:1`, or empty. */
  | { readonly ok: false; readonly error: LuaValue; readonly location: string };

/** The state of a script that runs as a coroutine. */
export type LuaStep =
  { readonly state: 'suspended' | 'failed' } | { readonly state: 'returned'; readonly value: LuaValue };

/** A library function returns this to suspend a script that start() has started. */
export const suspend: readonly LuaValue[] = [];

export interface LuaMachineOptions {
  /** Lua code that restricts the environment further. */
  readonly sandbox?: string;
  readonly instructionsPerCheck?: number;
  /** It is called with each check of the instruction limit, and terminates the script by returning true. */
  readonly isOutOfTime?: () => boolean;
}

/**
 * A Lua 5.1 interpreter, the version that Redis uses, in WebAssembly. Its memory is restored from an image
 * before each script, so no script can leave state behind for another. A script that exceeds its instruction
 * or memory limit fails with an error. A script that runs repeatedly gets an image of its own, in which it is
 * already compiled.
 */
export class LuaMachine {
  readonly #lua: Lua51;
  readonly #limits: LuaLimits;
  readonly #options: LuaMachineOptions;
  readonly #functions: LuaFunction[] = [];
  readonly #scratch: number;
  readonly #dispatcher: number;
  readonly #allocator: number;
  readonly #hook: number;
  readonly #handler: number;
  #heap: Buffer;
  /** The initialized Lua state. */
  readonly #L: LuaState;
  /** The memory image after initialization. */
  readonly #image: Image;
  /** The recent scripts by source, least recently used first. One that has run only once has no image yet. */
  readonly #compiled = new BoundedMap<string, Image | null>(compiledScriptsMax);
  /** The end of the highest allocation since the last restore. */
  #heapEnd = 0;
  #usedBytes = 0;
  #bytesMax = Infinity;
  #instructions = 0;
  /** The total size of the script's call arguments and result. */
  #readBytes = 0;
  #location = '';
  /** The exception of a library function that has aborted the script. */
  #abortError: Error | null = null;

  private constructor(lua: Lua51, libraries: LuaLibraries, limits: LuaLimits, options: LuaMachineOptions) {
    this.#options = options;
    this.#lua = lua;
    this.#limits = limits;
    this.#heap = Buffer.from(lua.HEAPU8.buffer);
    this.#scratch = lua._malloc(scratchBytes);
    this.#heap.fill(1, this.#scratch, this.#scratch + scratchBytes);
    this.#dispatcher = lua.addFunction((L = 0) => this.#dispatch(L), 'ii');
    this.#allocator = lua.addFunction((_data, at = 0, old = 0, bytes = 0) => this.#allocate(at, old, bytes), 'iiiii');
    this.#hook = lua.addFunction((L = 0) => this.#count(L), 'vii');
    this.#handler = lua.addFunction((L = 0) => this.#locate(L), 'ii');
    this.#L = this.#prepare(libraries);
    this.#image = this.#capture(usedBlocks(this.#memory()));
  }

  static async create(
    libraries: LuaLibraries,
    limits: LuaLimits,
    options: LuaMachineOptions = {},
  ): Promise<LuaMachine> {
    // The package is large, and most stores never run a script.
    // Its version is pinned, because 1.18.13 no longer exports HEAPU8.
    const { LuaApi } = await import('wasmoon-lua5.1');
    const { module } = (await LuaApi.initialize()) as unknown as { readonly module: Lua51 };
    return new LuaMachine(module, libraries, limits, options);
  }

  /**
   * Runs a script with `variables` as globals.
   * @throws the exception of a library function, unless it is a LuaError
   */
  run(source: string, variables: Readonly<Record<string, LuaValue>>): LuaOutcome {
    const lua = this.#lua;
    const L = this.#L;
    const isLoaded = this.#begin(source, variables);
    const ok = isLoaded && lua._lua_pcall(L, 0, 1, 1) === 0;
    this.#bytesMax = Infinity;
    if (this.#abortError !== null) throw this.#abortError;
    const value = this.#read(L, lua._lua_gettop(L), 0);
    if (ok) return { ok, value };
    const error = isLoaded ? value : `Error compiling script (new function): ${formatLuaValue(value)}`;
    return { ok, error, location: this.#location };
  }

  /** Starts a script that library functions can suspend. The cause of a failure is not reported. */
  start(source: string, variables: Readonly<Record<string, LuaValue>>): LuaStep {
    return this.#begin(source, variables) ? this.#continue(0) : { state: 'failed' };
  }

  /** Continues a suspended script. The function that suspended it returns `value`. */
  resume(value: LuaValue): LuaStep {
    // A failed allocation outside of a protected call would abort the interpreter.
    const bytesMax = this.#bytesMax;
    this.#bytesMax = Infinity;
    this.#push(this.#L, value);
    this.#bytesMax = bytesMax;
    return this.#usedBytes > bytesMax ? { state: 'failed' } : this.#continue(1);
  }

  #continue(args: number): LuaStep {
    const lua = this.#lua;
    const L = this.#L;
    try {
      const status = lua._lua_resume(L, args);
      if (status > statusYield || this.#abortError !== null) return { state: 'failed' };
      if (status === statusYield) return { state: 'suspended' };
      this.#bytesMax = Infinity;
      // The results follow the error handler.
      return { state: 'returned', value: lua._lua_gettop(L) > 1 ? this.#read(L, 2, 0) : undefined };
    } catch (error) {
      // The result is too large, or its nesting is too deep for the stack of this thread.
      if (error instanceof LuaError || error instanceof RangeError) return { state: 'failed' };
      throw error;
    }
  }

  /** Prepares the run of a script. Returns false if it does not compile. */
  #begin(source: string, variables: Readonly<Record<string, LuaValue>>): boolean {
    const L = this.#L;
    const isLoaded = this.#loadScript(source);
    for (const [name, value] of Object.entries(variables)) this.#setGlobal(L, name, () => this.#push(L, value));
    // The script's source and arguments do not count toward its memory limit.
    this.#bytesMax = this.#usedBytes + this.#limits.bytes;
    this.#lua._lua_sethook(L, this.#hook, countMask, this.#options.instructionsPerCheck ?? countStep);
    return isLoaded;
  }

  /** Creates a state that has the libraries loaded and the error handler on its stack. */
  #prepare(libraries: LuaLibraries): LuaState {
    const lua = this.#lua;
    const L = lua._lua_newstate(this.#allocator, 0);
    lua._luaL_openlibs(L);
    for (const [name, library] of Object.entries({ ...libraries, entropy })) {
      this.#setGlobal(L, name, () => this.#pushLibrary(L, library));
    }
    for (const code of [this.#options.sandbox ?? '', sandbox]) {
      assert(this.#load(L, code, '=sandbox') === 0 && lua._lua_pcall(L, 0, 0, 0) === 0, 'the sandbox is set up');
    }
    lua._lua_pushcclosure(L, this.#handler, 0);
    return L;
  }

  /** Resets the state and pushes the compiled script. Returns false if it has pushed an error instead. */
  #loadScript(source: string): boolean {
    const compiled = this.#compiled;
    let image = compiled.get(source);
    this.#restore(image ?? this.#image);
    // The leading space keeps Lua from running a source that starts with ESC as unverified bytecode.
    if (!image && this.#load(this.#L, ` ${source}`, '@user_script') !== 0) return false;
    if (source.length > compiledScriptBytesMax || this.#usedBytes > compiledScriptBytesMax) return true;
    if (image === null) {
      // Otherwise each run might begin with the same collection.
      this.#lua._lua_gc(this.#L, collectGarbage, 0);
      const blocks = new Set(this.#image.blocks.map(({ at }) => at));
      const heapStart = this.#scratch - (this.#scratch % blockBytes);
      for (let at = heapStart; at < this.#heapEnd + allocatorHeaderBytes; at += blockBytes) blocks.add(at);
      image = this.#capture(blocks);
    }
    compiled.set(source, image ?? null);
    return true;
  }

  #capture(blocks: Iterable<number>): Image {
    const memory = this.#memory();
    return {
      blocks: Array.from(blocks, (at) => ({ at, bytes: Buffer.from(memory.subarray(at, at + blockBytes)) })),
      usedBytes: this.#usedBytes,
    };
  }

  #restore({ blocks, usedBytes }: Image): void {
    const memory = this.#memory();
    for (const { at, bytes } of blocks) memory.set(bytes, at);
    this.#usedBytes = usedBytes;
    this.#heapEnd = 0;
    this.#bytesMax = Infinity;
    this.#instructions = 0;
    this.#readBytes = 0;
    this.#location = '';
    this.#abortError = null;
  }

  #setGlobal(L: LuaState, name: string, pushValue: () => void): void {
    this.#push(L, name);
    pushValue();
    this.#lua._lua_rawset(L, globals);
  }

  #pushLibrary(L: LuaState, library: LuaLibraries[string]): void {
    const lua = this.#lua;
    lua._lua_createtable(L, 0, 0);
    for (const [name, value] of Object.entries(library)) {
      this.#push(L, name);
      if (typeof value === 'function') {
        lua._lua_pushnumber(L, this.#functions.push(value) - 1);
        lua._lua_pushcclosure(L, this.#dispatcher, 1);
      } else this.#push(L, value);
      lua._lua_rawset(L, -3);
    }
  }

  #load(L: LuaState, source: string, name: string): number {
    return this.#withBytes(source, (at) =>
      this.#withBytes(`${name}\0`, (nameAt) => this.#lua._luaL_loadbuffer(L, at, source.length, nameAt), 0),
    );
  }

  /**
   * Handles a call from Lua. An exception must not pass through the interpreter, as that would leak a part
   * of its C stack. Lua itself unwinds by throwing values that are not errors.
   */
  #dispatch(L: LuaState): number {
    try {
      if (this.#abortError === null) return this.#callLibrary(L);
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      this.#abortError = error;
    }
    return this.#terminate(L, 'the script was aborted');
  }

  #callLibrary(L: LuaState): number {
    const lua = this.#lua;
    const run = this.#functions[lua._lua_tonumber(L, firstUpvalue)];
    let results: readonly LuaValue[];
    try {
      const args = Array.from({ length: lua._lua_gettop(L) }, (_, at) => this.#read(L, at + 1, 0));
      // The arguments can fill the whole stack, which would leave no room for the results.
      lua._lua_settop(L, 0);
      results = run?.(args) ?? [];
      if (lua._lua_checkstack(L, results.length) === 0) throw new LuaError('stack overflow (too many results)');
    } catch (error) {
      if (!(error instanceof LuaError)) throw error;
      if (error.hasLocation) lua._luaL_where(L, 1);
      this.#push(L, error.value);
      if (error.hasLocation) lua._lua_concat(L, 2);
      return lua._lua_error(L);
    }
    if (results === suspend) return lua._lua_yield(L, 0);
    for (const result of results) this.#push(L, result);
    return results.length;
  }

  /** The error handler. It records the location of an error that ends the script. */
  #locate(L: LuaState): number {
    // Skip the frames of built-in and sandbox functions.
    for (let level = 1; level <= callsBetweenMax && this.#location === ''; level++) {
      this.#lua._luaL_where(L, level);
      this.#location = /^(user_script:\d+): $/.exec(formatLuaValue(this.#read(L, -1, 0)))?.[1] ?? '';
      this.#lua._lua_settop(L, -2);
    }
    return 1;
  }

  #allocate(at: number, oldBytes: number, bytes: number): number {
    const old = at === 0 ? 0 : oldBytes;
    if (bytes > old && this.#usedBytes + bytes - old > this.#bytesMax) return 0;
    this.#usedBytes += bytes - old;
    if (bytes === 0) {
      this.#lua._free(at);
      return 0;
    }
    const address = this.#lua._realloc(at, bytes);
    this.#heapEnd = Math.max(this.#heapEnd, address + bytes);
    return address;
  }

  #count(L: LuaState): undefined {
    const { instructionsPerCheck = countStep, isOutOfTime } = this.#options;
    this.#instructions += instructionsPerCheck;
    if (this.#instructions < this.#limits.instructions && isOutOfTime?.() !== true) return;
    this.#terminate(L, `the script ran more than ${this.#limits.instructions} instructions and was terminated`);
  }

  /** From now on every instruction fails, so the script cannot continue by catching the error. */
  #terminate(L: LuaState, message: string): number {
    this.#instructions = Infinity;
    this.#lua._lua_sethook(L, this.#hook, countMask, 1);
    this.#push(L, message);
    return this.#lua._lua_error(L);
  }

  #push(L: LuaState, value: LuaValue): void {
    const lua = this.#lua;
    if (value === undefined) lua._lua_pushnil(L);
    else if (value === null) lua._lua_pushlightuserdata(L, 0);
    else if (typeof value === 'boolean') lua._lua_pushboolean(L, value ? 1 : 0);
    else if (typeof value === 'number') lua._lua_pushnumber(L, value);
    else if (typeof value === 'string') this.#withBytes(value, (at) => lua._lua_pushlstring(L, at, value.length));
    else this.#pushTable(L, value);
  }

  #pushTable(L: LuaState, { list, fields }: LuaTable): void {
    const lua = this.#lua;
    lua._lua_checkstack(L, stackPerTable);
    lua._lua_createtable(L, list.length, fields.length);
    for (const [at, value] of list.entries()) {
      this.#push(L, value);
      lua._lua_rawseti(L, -2, at + 1);
    }
    for (const [key, value] of fields) {
      this.#push(L, key);
      this.#push(L, value);
      lua._lua_rawset(L, -3);
    }
  }

  /** Functions and threads are read as nil. */
  #read(L: LuaState, index: number, nesting: number): LuaValue {
    const lua = this.#lua;
    this.#countRead(valueBytes);
    switch (lua._lua_type(L, index)) {
      case typeBoolean:
        return lua._lua_toboolean(L, index) !== 0;
      case typePointer:
        return null;
      case typeNumber:
        return lua._lua_tonumber(L, index);
      case typeString: {
        const at = lua._lua_tolstring(L, index, this.#scratch);
        const bytes = this.#memory().readUInt32LE(this.#scratch);
        this.#countRead(bytes);
        return this.#memory().toString('latin1', at, at + bytes);
      }
      case typeTable:
        return this.#readTable(L, index < 0 ? lua._lua_gettop(L) + index + 1 : index, nesting + 1);
      default:
        return undefined;
    }
  }

  /** Limits the size of the copied values. A table may refer to one value many times, and each is a copy. */
  #countRead(bytes: number): void {
    this.#readBytes += bytes;
    if (this.#readBytes <= this.#limits.bytes) return;
    throw new LuaError(`the script passed or returned more than ${this.#limits.bytes} bytes`);
  }

  #readTable(L: LuaState, index: number, nesting: number): LuaTable {
    const lua = this.#lua;
    if (nesting > nestingMax || lua._lua_checkstack(L, stackPerTable) === 0) {
      throw new LuaError(`Cannot serialise, excessive nesting (${nesting})`);
    }
    const entries = new Map<LuaValue, LuaValue>();
    lua._lua_pushnil(L);
    while (lua._lua_next(L, index) !== 0) {
      entries.set(this.#read(L, -2, nesting), this.#read(L, -1, nesting));
      lua._lua_settop(L, -2);
    }
    const list: LuaValue[] = [];
    for (let at = 1; entries.has(at); at++) {
      list.push(entries.get(at));
      entries.delete(at);
    }
    return { list, fields: [...entries] };
  }

  /**
   * Copies text into the interpreter's memory for the duration of `use`. A nested call must pass 0 as `lent`,
   * because there is only one scratch buffer.
   */
  #withBytes<Result>(text: string, use: (at: number) => Result, lent = scratchBytes): Result {
    const lua = this.#lua;
    const at = text.length <= lent ? this.#scratch : lua._malloc(text.length);
    try {
      this.#memory().write(text, at, 'latin1');
      return use(at);
    } finally {
      if (at !== this.#scratch) lua._free(at);
    }
  }

  /** The WebAssembly memory gets a new buffer when it grows. */
  #memory(): Buffer {
    const { buffer } = this.#lua.HEAPU8;
    if (this.#heap.buffer !== buffer) this.#heap = Buffer.from(buffer);
    return this.#heap;
  }
}

/** A copy of the interpreter's memory. */
interface Image {
  readonly blocks: readonly { readonly at: number; readonly bytes: Buffer }[];
  /** The memory that Lua has allocated. */
  readonly usedBytes: number;
}

/**
 * Returns the addresses of the blocks used by a new interpreter. All-zero blocks are either the stack, which
 * is empty between calls, or unallocated.
 */
function usedBlocks(memory: Buffer): number[] {
  const zeros = Buffer.alloc(blockBytes);
  const all = Array.from({ length: memory.length / blockBytes }, (_, at) => at * blockBytes);
  return all.filter((at) => !memory.subarray(at, at + blockBytes).equals(zeros));
}
