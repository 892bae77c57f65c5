import { type Kv, SkerryError } from '../index.js';
import { writePlain } from './plain_write.js';

/** A Keyv instance that uses the store. */
interface Instance {
  namespace: string | undefined;
  /** The number of renames of an unknown instance before this one was created. */
  readonly earlierRenames: number;
}

/**
 * A store for Keyv 5 and 6, and therefore for cache-manager and other libraries that accept a Keyv.
 *
 *     import { Keyv } from 'keyv';
 *     import { KeyvSkerry } from 'skerry/adapters/keyv';
 *
 *     const cache = new Keyv({ store: new KeyvSkerry(kv.at('cache')) }); // in Keyv 5, add throwOnErrors: true
 *     await cache.set('city', 'Oslo', 60_000);
 *
 * Limitations of the Keyv interface:
 * - Without `throwOnErrors` (Keyv 5), or with an `error` listener (Keyv 6), a failed read looks like a miss. A failed
 *   write returns `false`, even if it was applied (UNDETERMINED).
 * - There are no revisions, so concurrent writers of a key overwrite each other.
 * - `clear()` deletes shard by shard, not atomically.
 * - Keyv 5 does not tell the store which instance is calling. If instances with different namespaces share a
 *   KeyvSkerry, `clear()` therefore fails, and so does `iterator()` once one of them has changed its
 *   namespace. Give each its own.
 * - `useKeyPrefix: false` is not supported. Only this prefix separates namespaces. Without it they share
 *   their keys, and `clear()` and `iterator()` find nothing.
 *
 * Keyv 6 handles namespaces itself, with the prefix `namespace::`, and clears one key by key. It would leave them
 * to a store that also had has(), hasMany(), setMany() and deleteMany(), so this class must not define all four.
 *
 * In a hash keyspace, pass `kv.at('{cache}')`, because `clear()` and `iterator()` need the keys to share a
 * hash tag.
 */
export class KeyvSkerry {
  /** Keyv offers iterator() only for the dialects that it knows. */
  readonly opts = { dialect: 'redis' };
  readonly #kv: Kv;
  #namespace: string | undefined;
  #instances = 0;
  #newest: Instance = { namespace: undefined, earlierRenames: 0 };
  #isNewestNamed = true;
  #unknownRenames = 0;
  #hasSeveralNamespaces = false;

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  /**
   * Set by Keyv, which also prefixes each key with it. It is undefined if instances with different namespaces
   * share the store, because Keyv drops the listed keys that do not contain it.
   */
  get namespace(): string | undefined {
    return this.#hasSeveralNamespaces ? undefined : this.#namespace;
  }

  set namespace(namespace: string | undefined) {
    if (this.#instances > 1 && namespace !== this.#namespace) this.#hasSeveralNamespaces = true;
    if (!this.#isNewestNamed || !this.#hasSeveralNamespaces) this.#newest.namespace = namespace;
    else this.#unknownRenames++;
    this.#isNewestNamed = true;
    this.#namespace = namespace;
  }

  /**
   * The store emits no events. Each Keyv subscribes before it sets its namespace, which distinguishes a
   * second instance from one that changes its namespace.
   */
  on(event: string): this {
    if (event !== 'error') return this;
    this.#instances++;
    this.#newest = { namespace: undefined, earlierRenames: this.#unknownRenames };
    this.#isNewestNamed = false;
    return this;
  }

  async get(key: string): Promise<unknown> {
    return (await this.#kv.get(key)).value ?? undefined;
  }

  async getMany(keys: readonly string[]): Promise<unknown[]> {
    return (await this.#kv.getMany(keys)).map(({ value }) => value ?? undefined);
  }

  async set(key: string, value: unknown, ttlMs?: number): Promise<void> {
    await writePlain(this.#kv, key, value, ttlMs);
  }

  delete(key: string): Promise<boolean> {
    return this.#kv.delete(key);
  }

  async clear(): Promise<void> {
    if (this.#hasSeveralNamespaces) throw sharedError('clear');
    // A Keyv without a namespace owns every key of its store.
    const { prefix } = this.#range(this.namespace);
    await (prefix === undefined ? this.#kv.clear() : this.#kv.deleteRange({ prefix }));
  }

  /**
   * Yields the keys, including their namespace prefix, and their values. Each Keyv reads this property once, right
   * after it has set its namespace, and so gets a function that knows its caller.
   */
  get iterator(): (namespace?: string) => AsyncGenerator<[string, unknown], void, undefined> {
    const caller = this.#newest;
    return (namespace) => this.#list(caller, namespace);
  }

  async *#list(caller: Instance, namespace?: string): AsyncGenerator<[string, unknown], void, undefined> {
    const needsCaller = namespace === undefined && this.#hasSeveralNamespaces;
    if (needsCaller && caller.earlierRenames < this.#unknownRenames) throw sharedError('list');
    const range = this.#range(needsCaller ? caller.namespace : namespace);
    for await (const { key, value } of this.#kv.list(range)) yield [String(key), value];
  }

  #range(namespace?: string): { readonly prefix?: string } {
    return namespace === undefined ? {} : { prefix: `${namespace}:` };
  }
}

function sharedError(action: 'clear' | 'list'): SkerryError {
  const message =
    'Keyv instances with different namespaces share this KeyvSkerry, so it cannot tell whose entries to ' +
    `${action}: create one KeyvSkerry for each instance`;
  return new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'ADAPTER_SHARED' } });
}
