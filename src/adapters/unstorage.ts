import type { Driver, WatchCallback } from 'unstorage';
import { SkerryError, type Kv } from '../client/index.js';
import { writePlain } from './plain_write.js';

export interface SkerryDriverOptions {
  /** Seconds that an item lives if setItem() names no `ttl` of its own. Default: for ever. */
  readonly ttl?: number;
}

/**
 * A driver for unstorage, and so for Nitro and Nuxt.
 *
 *     import { createStorage } from 'unstorage';
 *     import { skerryDriver } from 'skerry/adapters/unstorage';
 *
 *     const storage = createStorage({ driver: skerryDriver(kv.at('storage')) });
 *     await storage.setItem('user:7', { name: 'Ada' }, { ttl: 60 });
 *     await storage.watch((event, key) => console.log(event, key)); // also of what other processes write
 *
 * What unstorage's interface does not keep:
 * - There are no revisions, so two writers of one key overwrite each other.
 * - `setItems()` writes one item after the other, and `clear()` deletes one shard after the other: neither is
 *   atomic.
 * - A watch that cannot go on, as without the right to read, ends with a warning of the process.
 *
 * In a hash keyspace, give it `kv.at('{storage}')`: `getKeys()`, `clear()` and `watch()` need keys that lie
 * together. `dispose()` leaves the connection open, which is yours.
 */
export function skerryDriver(kv: Kv, options: SkerryDriverOptions = {}): Driver<SkerryDriverOptions, Kv> {
  const { ttl } = options;
  const read = async (key: string): Promise<string | object | null> => (await kv.get<string | object>(key)).value;
  const write = async (key: string, value: unknown, own?: { readonly ttl?: number }): Promise<void> => {
    await writePlain(kv, key, value, (own?.ttl ?? ttl ?? 0) * 1000);
  };
  return {
    name: 'skerry',
    options,
    flags: { ttl: true },
    getInstance: () => kv,
    hasItem: async (key) => (await kv.get(key)).revision !== null,
    getItem: read,
    getItemRaw: read,
    setItem: write,
    setItemRaw: write,
    removeItem: async (key) => {
      await kv.delete(key);
    },
    getKeys: async (base) => {
      const keys: string[] = [];
      for await (const key of kv.list(rangeOf(base)).keys()) keys.push(String(key));
      return keys;
    },
    clear: (base) => kv.deleteRange(rangeOf(base)),
    watch: (callback) => watchFrom(kv, callback),
  };
}

/** Bases end with a colon. For a whole mount there is none, or an empty one. */
function rangeOf(base = ''): { readonly prefix?: string } {
  return base === '' ? {} : { prefix: base };
}

/** Resolves once the present state is known, so that every later change is told. */
async function watchFrom(kv: Kv, callback: WatchCallback): Promise<() => void> {
  const end = new AbortController();
  const changes = kv.watch({}, { signal: end.signal });
  for (;;) {
    const { value } = await changes.next();
    if (value === undefined || value.length === 0) break;
  }
  const tell = async (): Promise<void> => {
    for await (const some of changes) {
      for (const change of some) {
        if (change.type === 'set') callback('update', String(change.entry.key));
        else callback('remove', String(change.key));
      }
    }
  };
  tell().catch((error: unknown) => {
    // What the callback throws is the application's.
    if (!(error instanceof SkerryError)) throw error;
    const { code, message } = error;
    if (code === 'ABORTED' || code === 'CLIENT_CLOSED') return;
    // unstorage has nobody to tell, and without its watch the application can go on.
    process.emitWarning(`the storage watch has stopped and will report no more changes: ${message}`, { code });
  });
  return () => end.abort();
}
