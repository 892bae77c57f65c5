import type { KeyEntry, SkerryClient } from '../../client/index.js';
import { functionRow, functionRows, libraryRow, libraryRows } from '../data/rows.js';
import { libraryFunctionsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { fieldOf, isTable, type LuaValue, shownOf } from './lua_value.js';
import type { ScriptHost, ScriptThreads } from './script_threads.js';

/** A library as FUNCTION LIST reports it. */
export interface FunctionLibrary {
  readonly name: string;
  readonly source: string;
  readonly functions: readonly LibraryFunction[];
}

interface LibraryFunction {
  readonly name: string;
  readonly flags: readonly string[];
}

/** Lua code that collects what a library registers. It is one line, to keep the line numbers in errors. */
const registering =
  'local functions, flags = {}, {} ' +
  'function redis.register_function(name, callback) ' +
  "local about = type(name) == 'table' and name or {function_name = name, callback = callback} " +
  "if type(about.function_name) ~= 'string' or type(about.callback) ~= 'function' then " +
  "error('redis.register_function requires a name and a function') end " +
  'functions[about.function_name] = about.callback ' +
  "flags[#flags + 1] = about.function_name .. ' ' .. table.concat(about.flags or {}, ' ') end " +
  'server.register_function = redis.register_function;';

/** A library may not call commands while it is being loaded. */
const noCalls: ScriptHost = {
  call: () => Promise.resolve({ ok: false, error: 'ERR redis.call can only be called inside a function' }),
  log: () => undefined,
};

/**
 * Function libraries (FUNCTION, FCALL). They are stored in the keyspace, so all stores share them. The row of
 * a function names its library, so a function call takes two more reads than a script.
 */
export class Functions {
  readonly #client: SkerryClient;
  readonly #threads: ScriptThreads;

  constructor(client: SkerryClient, threads: ScriptThreads) {
    this.#client = client;
    this.#threads = threads;
  }

  /**
   * Returns a script that calls the function.
   * @throws RedisError
   */
  async scriptOf(name: string): Promise<string> {
    const library = (await this.#client.getEntry(functionRow(name)))?.value.toString() ?? null;
    const entry = library === null ? null : await this.#client.getEntry(libraryRow(library));
    const { source = '', functions = [] } = entry === null ? {} : libraryOf(entry.value);
    // The library may have been replaced between the two reads.
    const found = functions.find((one) => one.name === name);
    if (found === undefined) throw new RedisError('ERR Function not found');
    const code = source.slice(source.indexOf('\n') + 1);
    return `#!lua flags=${found.flags.join(',')}\n${registering}${code}\nreturn functions['${name}'](KEYS, ARGV)`;
  }

  /** Returns the library's name. @throws RedisError */
  async load(text: string, replaces: boolean): Promise<string> {
    const [, name, source] = /^#!lua[ \t]+name=(\w+)[ \t]*\n([^]*)$/i.exec(text) ?? [];
    if (name === undefined || source === undefined) throw new RedisError('ERR Missing library metadata');
    const functions = await this.#functionsOf(source);
    const library = await this.#client.getEntry(libraryRow(name));
    if (library !== null && !replaces) throw new RedisError(`ERR Library '${name}' already exists`);
    const before = library === null ? [] : libraryOf(library.value).functions.map((one) => one.name);
    const others = functions.filter((one) => !before.includes(one.name));
    const gone = before.filter((one) => !functions.some((other) => other.name === one));
    const answer = await this.#client.write({
      checks: [
        { key: libraryRow(name), revision: library?.revision ?? 0 },
        ...others.map((one) => ({ key: functionRow(one.name), revision: 0 })),
      ],
      mutations: [
        { type: 'set', key: libraryRow(name), value: JSON.stringify({ name, source: text, functions }) },
        ...others.map((one) => ({ type: 'set', key: functionRow(one.name), value: name }) as const),
        ...gone.map((one) => ({ type: 'delete', key: functionRow(one) }) as const),
      ],
    });
    if (answer.ok) return name;
    const taken = others.find((one) => answer.conflicts.some((key) => key.equals(functionRow(one.name))));
    throw new RedisError(
      taken === undefined ? 'TRYAGAIN the library has changed' : `ERR Function ${taken.name} already exists`,
    );
  }

  /** @throws RedisError */
  async delete(name: string): Promise<void> {
    const library = await this.#client.getEntry(libraryRow(name));
    if (library === null) throw new RedisError('ERR Library not found');
    const { functions } = libraryOf(library.value);
    const { ok } = await this.#client.write({
      checks: [{ key: libraryRow(name), revision: library.revision }],
      mutations: [libraryRow(name), ...functions.map((one) => functionRow(one.name))].map(
        (key) => ({ type: 'delete', key }) as const,
      ),
    });
    if (!ok) throw new RedisError('TRYAGAIN the library has changed');
  }

  async all(): Promise<FunctionLibrary[]> {
    const found: KeyEntry[] = [];
    for await (const entry of this.#client.scan({ prefix: libraryRows })) found.push(entry);
    return found.map(({ value }) => libraryOf(value));
  }

  async flush(): Promise<void> {
    await this.#client.deleteRange({ prefix: functionRows });
    await this.#client.deleteRange({ prefix: libraryRows });
  }

  /**
   * Runs the library and returns the functions that it registers.
   * @throws RedisError
   */
  async #functionsOf(source: string): Promise<LibraryFunction[]> {
    const script = { source: `\n${registering}${source}\nreturn flags`, keys: [], args: [] };
    const { outcome } = await this.#threads.run(script, noCalls);
    if (!outcome.ok) {
      const { error } = outcome;
      const text = shownOf(isTable(error) ? fieldOf(error, 'err') : error);
      throw new RedisError(`ERR Error registering functions: ${text}`);
    }
    const lines: readonly LuaValue[] = isTable(outcome.value) ? outcome.value.list : [];
    const found = lines.map((line) => {
      const [name = '', ...flags] = shownOf(line)
        .split(' ')
        .filter((word) => word !== '');
      return { name, flags };
    });
    if (found.length === 0) throw new RedisError('ERR No functions registered');
    if (found.length > libraryFunctionsMax)
      throw new RedisError(`ERR a library can have at most ${libraryFunctionsMax} functions`);
    const wrong = found.find(
      ({ name }, at) => !/^\w+$/.test(name) || found.findIndex((one) => one.name === name) !== at,
    );
    if (wrong !== undefined)
      throw new RedisError(`ERR Function names must be unique and contain only letters, digits and _: '${wrong.name}'`);
    return found;
  }
}

function libraryOf(value: Buffer): FunctionLibrary {
  return JSON.parse(value.toString()) as FunctionLibrary;
}
