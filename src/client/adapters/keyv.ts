import type { Kv } from '../index.js';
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
 * - Each Keyv needs its own KeyvSkerry, even on the same `kv`. Keyv sets its namespace on the store, so with
 *   a shared store `clear()` would delete another Keyv's entries.
 * - `useKeyPrefix: false` is not supported. Only this prefix separates namespaces. Without it they share
 *   their keys, and `clear()` and `iterator()` find nothing.
 *
 * In a hash keyspace, pass `kv.at('{cache}')`, because `clear()` and `iterator()` need the keys to share a
 * hash tag.
 */
export class KeyvSkerry {
  /** Keyv offers iterator() only for the dialects that it knows. */
  readonly opts = { dialect: 'redis' };
  /** Set by Keyv, which also prefixes each key with it. */
  namespace?: string | undefined;
  readonly #kv: Kv;

  constructor(kv: Kv) {
    this.#kv = kv;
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

  clear(): Promise<void> {
    return this.#kv.deleteRange(this.#range(this.namespace));
  }

  /** Yields the keys, including their namespace prefix, and their values. */
  async *iterator(namespace?: string): AsyncGenerator<[string, unknown], void, undefined> {
    for await (const { key, value } of this.#kv.list(this.#range(namespace))) yield [String(key), value];
  }

  #range(namespace?: string): { readonly prefix?: string } {
    return namespace === undefined ? {} : { prefix: `${namespace}:` };
  }
}
