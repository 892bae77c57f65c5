import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import type { RawTransaction } from '../../../client/index.js';
import { functionRow, functionRows, libraryRow, libraryRows } from '../data/rows.js';
import { libraryFunctionsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { getField, isTable, type LuaValue, formatLuaValue } from './lua_value.js';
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

/** What happens to existing libraries: a name conflict is an error, it replaces one, or all are removed. */
export type LoadPolicy = 'APPEND' | 'REPLACE' | 'FLUSH';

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
  readonly #client: KeyspaceClient;
  readonly #threads: ScriptThreads;

  constructor(client: KeyspaceClient, threads: ScriptThreads) {
    this.#client = client;
    this.#threads = threads;
  }

  /**
   * Returns a script that calls the function.
   * @throws RedisError
   */
  async buildCallScript(name: string): Promise<string> {
    const library = (await this.#client.getEntry(functionRow(name)))?.value.toString() ?? null;
    const entry = library === null ? null : await this.#client.getEntry(libraryRow(library));
    const { source = '', functions = [] } = entry === null ? {} : decodeLibrary(entry.value);
    // The library may have been replaced between the two reads.
    const found = functions.find((one) => one.name === name);
    if (found === undefined) throw new RedisError('ERR Function not found');
    const code = source.slice(source.indexOf('\n') + 1);
    // A stored library may have flags that a script cannot have.
    const flags = found.flags.includes('no-writes') ? 'no-writes' : '';
    return `#!lua flags=${flags}\n${registering}${code}\nreturn functions['${name}'](KEYS, ARGV)`;
  }

  /**
   * Loads libraries atomically and returns their names.
   * @throws RedisError
   */
  async load(sources: readonly string[], policy: LoadPolicy): Promise<string[]> {
    const libraries: FunctionLibrary[] = [];
    for (const source of sources) {
      const [, name, code] = /^#!lua[ \t]+name=(\w+)[ \t]*\n([^]*)$/i.exec(source) ?? [];
      if (name === undefined || code === undefined) throw new RedisError('ERR Missing library metadata');
      libraries.push({ name, source, functions: await this.#loadFunctions(code) });
    }
    await this.#client.transaction(async (transaction) => {
      if (policy === 'FLUSH') for (const old of await readLibraries(transaction)) removeLibrary(transaction, old);
      for (const { name } of policy === 'REPLACE' ? libraries : []) {
        const old = await transaction.getEntry(libraryRow(name));
        if (old !== null) removeLibrary(transaction, decodeLibrary(old.value));
      }
      for (const library of libraries) await addLibrary(transaction, library);
    });
    return libraries.map(({ name }) => name);
  }

  /** @throws RedisError */
  async delete(name: string): Promise<void> {
    await this.#client.transaction(async (transaction) => {
      const library = await transaction.getEntry(libraryRow(name));
      if (library === null) throw new RedisError('ERR Library not found');
      removeLibrary(transaction, decodeLibrary(library.value));
    });
  }

  all(): Promise<FunctionLibrary[]> {
    return readLibraries(this.#client);
  }

  async flush(): Promise<void> {
    await this.#client.deleteRange({ prefix: functionRows });
    await this.#client.deleteRange({ prefix: libraryRows });
  }

  /**
   * Runs the library and returns the functions that it registers.
   * @throws RedisError
   */
  async #loadFunctions(source: string): Promise<LibraryFunction[]> {
    const script = { source: `\n${registering}${source}\nreturn flags`, keys: [], args: [] };
    const { outcome } = await this.#threads.run(script, noCalls);
    if (!outcome.ok) {
      const { error } = outcome;
      const text = formatLuaValue(isTable(error) ? getField(error, 'err') : error);
      throw new RedisError(`ERR Error registering functions: ${text}`);
    }
    const lines: readonly LuaValue[] = isTable(outcome.value) ? outcome.value.list : [];
    const found = lines.map((line) => {
      const [name = '', ...flags] = formatLuaValue(line)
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

async function readLibraries(rows: KeyspaceClient | RawTransaction): Promise<FunctionLibrary[]> {
  const found: FunctionLibrary[] = [];
  for await (const { value } of rows.scan({ prefix: libraryRows })) found.push(decodeLibrary(value));
  return found;
}

/** @throws RedisError if the name of the library or of one of its functions is taken */
async function addLibrary(transaction: RawTransaction, library: FunctionLibrary): Promise<void> {
  const { name, functions } = library;
  const key = libraryRow(name);
  await transaction.prefetch([key, ...functions.map((one) => functionRow(one.name))]);
  if ((await transaction.getEntry(key)) !== null) throw new RedisError(`ERR Library '${name}' already exists`);
  transaction.add({ type: 'set', key, value: JSON.stringify(library) });
  for (const one of functions) {
    const row = functionRow(one.name);
    if ((await transaction.getEntry(row)) !== null) throw new RedisError(`ERR Function ${one.name} already exists`);
    transaction.add({ type: 'set', key: row, value: name });
  }
}

function removeLibrary(transaction: RawTransaction, { name, functions }: FunctionLibrary): void {
  for (const key of [libraryRow(name), ...functions.map((one) => functionRow(one.name))]) {
    transaction.add({ type: 'delete', key });
  }
}

function decodeLibrary(value: Buffer): FunctionLibrary {
  return JSON.parse(value.toString()) as FunctionLibrary;
}
