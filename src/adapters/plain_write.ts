import { codecs, type Key, type Kv, type Revision } from '../client/index.js';

/**
 * This room lets other libraries keep their data in a cluster. Each has one file, which says what the
 * library's interface cannot keep of our promises. An adapter translates and does no more: what has to be
 * atomic, or to end by itself, is an atomic write, an increment or an expiry of the store.
 *
 * Only abstract-level, express-session and rate-limiter-flexible are loaded, by the adapters that extend
 * their classes. docs/adapters.md is for users.
 */

/** Writes text and bytes as they are, so that the command line shows them; the rest by the Kv's codec. */
export function writePlain(kv: Kv, key: Key, value: unknown, lifeMs?: number): Promise<Revision> {
  const life = lifeOf(lifeMs);
  if (typeof value === 'string') return kv.typed(codecs.text).set(key, value, life);
  const bytes = value instanceof ArrayBuffer ? Buffer.from(value) : value;
  if (bytes instanceof Uint8Array) return kv.typed(codecs.bytes).set(key, bytes, life);
  return kv.set(key, value, life);
}

/** The longest expiry that the client accepts, rounded down: a hundred years. */
const lifeMsMax = 100 * 365 * 24 * 60 * 60 * 1000;

/** Libraries may name fractions of milliseconds, or Infinity. Without a time, or with 0, an entry stays. */
export function lifeOf(lifeMs = 0): { readonly expireIn?: number } {
  return lifeMs > 0 ? { expireIn: Math.min(Math.ceil(lifeMs), lifeMsMax) } : {};
}
