import type { Driver, WatchCallback } from 'unstorage';
import { SkerryError, type Kv } from '../index.js';
import { writePlain } from './plain_write.js';
import { type Duration, isTemporalDuration, toMs } from '../core/time_values.js';

export interface SkerryDriverOptions {
  /** The TTL of an item for which setItem() gives no `ttl`. A number means seconds. Default: no expiry. */
  readonly ttl?: Duration;
}

/**
 * A driver for unstorage, and therefore for Nitro and Nuxt.
 *
 *     import { createStorage } from 'unstorage';
 *     import { skerryDriver } from 'skerry/adapters/unstorage';
 *
 *     const storage = createStorage({ driver: skerryDriver(kv.at('storage')) });
 *     await storage.setItem('user:7', { name: 'Ada' }, { ttl: 60 });
 *     await storage.watch((event, key) => console.log(event, key)); // includes other processes' writes
 *
 * Limitations of the unstorage interface:
 * - There are no revisions, so concurrent writers of a key overwrite each other.
 * - `setItems()` writes the items separately, and `clear()` deletes shard by shard. Neither is atomic.
 * - A watch that cannot continue, for example without read permission, ends with a process warning.
 *
 * In a hash keyspace, pass `kv.at('{storage}')`, because `getKeys()` and `watch()` need the keys
 * to share a hash tag. `dispose()` does not close the `kv` that you passed in.
 */
export function skerryDriver(kv: Kv, options: SkerryDriverOptions = {}): Driver<SkerryDriverOptions, Kv> {
  const { ttl } = options;
  const read = async (key: string): Promise<string | object | null> => (await kv.get<string | object>(key)).value;
  const write = async (key: string, value: unknown, own?: { readonly ttl?: Duration }): Promise<void> => {
    const given = own?.ttl ?? ttl ?? 0;
    await writePlain(kv, key, value, isTemporalDuration(given) ? toMs(given, 'ttl') : given * 1000);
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
      for await (const key of kv.list(toRange(base)).keys()) keys.push(String(key));
      return keys;
    },
    clear: (base) => (toRange(base).prefix === undefined ? kv.clear() : kv.deleteRange({ prefix: base })),
    watch: (callback) => watchFrom(kv, callback),
  };
}

/** A base ends with a colon. For a whole mount, it is absent or empty. */
function toRange(base = ''): { readonly prefix?: string } {
  return base === '' ? {} : { prefix: base };
}

/** Resolves after skipping the initial state, so that all later changes are reported. */
async function watchFrom(kv: Kv, callback: WatchCallback): Promise<() => void> {
  const end = new AbortController();
  const changes = kv.watch({}, { signal: end.signal });
  for (;;) {
    const { value } = await changes.next();
    if (value === undefined || value.length === 0) break;
  }
  const deliverEvents = async (): Promise<void> => {
    for await (const some of changes) {
      for (const change of some) {
        if (change.type === 'set') callback('update', String(change.entry.key));
        else callback('remove', String(change.key));
      }
    }
  };
  deliverEvents().catch((error: unknown) => {
    // An exception from the callback belongs to the application.
    if (!(error instanceof SkerryError)) throw error;
    const { code, message } = error;
    if (code === 'ABORTED' || code === 'CLIENT_CLOSED') return;
    // unstorage has no way to report a watch error, and the application can continue without the watch.
    process.emitWarning(`the storage watch has stopped and will report no more changes: ${message}`, { code });
  });
  return () => end.abort();
}
