import { codecs, type Key, type Kv, type Revision } from '../index.js';

/**
 * The adapters in this directory let other libraries store their data in Skerry. Each adapter is one file,
 * which documents the guarantees that the library's interface cannot preserve. An adapter only translates
 * calls. For atomicity and expiry it relies on the store's atomic writes, counters and TTLs.
 *
 * Only abstract-level, express-session and rate-limiter-flexible are imported at run time, by the adapters
 * that extend their classes. docs/integrations.md is the user documentation.
 */

/** Stores text and bytes unencoded, so that the CLI can show them. Other values use the Kv's codec. */
export function writePlain(kv: Kv, key: Key, value: unknown, ttlMs?: number): Promise<Revision> {
  const ttl = toExpiry(ttlMs);
  if (typeof value === 'string') return kv.typed(codecs.text).set(key, value, ttl);
  const bytes = value instanceof ArrayBuffer ? Buffer.from(value) : value;
  if (bytes instanceof Uint8Array) return kv.typed(codecs.bytes).set(key, bytes, ttl);
  return kv.set(key, value, ttl);
}

/** The longest expiry that the client accepts, rounded down: a hundred years. */
const ttlMsMax = 100 * 365 * 24 * 60 * 60 * 1000;

/**
 * Converts a library's TTL, which may be fractional or infinite. Without a TTL, or with 0, there is no
 * expiry.
 */
export function toExpiry(ttlMs = 0): { readonly expireIn?: number } {
  return ttlMs > 0 ? { expireIn: Math.min(Math.ceil(ttlMs), ttlMsMax) } : {};
}
