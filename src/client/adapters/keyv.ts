import { type Kv, SkerryError } from '../index.js';
import { writePlain } from './plain_write.js';

/**
 * A store for Keyv, and therefore for cache-manager and other libraries that accept a Keyv.
 *
 *     import { Keyv } from 'keyv';
 *     import { KeyvSkerry } from 'skerry/adapters/keyv';
 *
 *     const cache = new Keyv({ store: new KeyvSkerry(kv.at('cache')), throwOnErrors: true });
 *     await cache.set('city', 'Oslo', 60_000);
 *
 * Limitations of the Keyv interface:
 * - Without `throwOnErrors`, a failed read looks like a miss. A failed write returns `false`, even if it was
 *   applied (UNDETERMINED).
 * - There are no revisions, so concurrent writers of a key overwrite each other.
 * - `clear()` deletes shard by shard, not atomically.
 * - Keyv does not tell the store which instance is calling. If instances with different namespaces share a
 *   KeyvSkerry, `clear()` therefore fails, and `iterator()` lists the last namespace. Give each its own.
 * - `useKeyPrefix: false` is not supported. Only this prefix separates namespaces. Without it they share
 *   their keys, and `clear()` and `iterator()` find nothing.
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
  #hasSeveralNamespaces = false;

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  /** Set by Keyv, which also prefixes each key with it. */
  get namespace(): string | undefined {
    return this.#namespace;
  }

  set namespace(namespace: string | undefined) {
    if (this.#instances > 1 && namespace !== this.#namespace) this.#hasSeveralNamespaces = true;
    this.#namespace = namespace;
  }

  /**
   * The store emits no events. Each Keyv subscribes before it sets its namespace, which distinguishes a
   * second instance from one that changes its namespace.
   */
  on(event: string): this {
    if (event === 'error') this.#instances++;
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
    if (this.#hasSeveralNamespaces) {
      const message =
        'Keyv instances with different namespaces share this KeyvSkerry, so it cannot tell whose entries to ' +
        'clear: create one KeyvSkerry for each instance';
      throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'ADAPTER_SHARED' } });
    }
    await this.#kv.deleteRange(this.#range(this.namespace));
  }

  /** Yields the keys, including their namespace prefix, and their values. */
  async *iterator(namespace?: string): AsyncGenerator<[string, unknown], void, undefined> {
    for await (const { key, value } of this.#kv.list(this.#range(namespace))) yield [String(key), value];
  }

  #range(namespace?: string): { readonly prefix?: string } {
    return namespace === undefined ? {} : { prefix: `${namespace}:` };
  }
}
