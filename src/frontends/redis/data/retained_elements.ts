import { retainedBytesMax, retainedBytesPerCollectionMax } from '../limits.js';
import type { CachedCollection } from './element_cache.js';

/**
 * The element rows that a store keeps from one batch for the next. Elements change only together with their key row,
 * so they are current if that row still has the same revision. Each batch reads the key row and validates it.
 */
export class RetainedElements {
  /** By element prefix, least recently used first. */
  readonly #entries = new Map<string, { readonly revision: number; readonly cached: CachedCollection }>();
  #bytes = 0;

  /** Removes the rows, because the caller applies its uncommitted writes to them. */
  take(collection: string, revision: number): CachedCollection | null {
    const entry = this.#entries.get(collection);
    this.#remove(collection);
    return entry?.revision === revision ? entry.cached : null;
  }

  put(collection: string, revision: number, cached: CachedCollection): void {
    this.#remove(collection);
    if (cached.bytes > retainedBytesPerCollectionMax) return;
    this.#entries.set(collection, { revision, cached });
    this.#bytes += cached.bytes;
    if (this.#bytes <= retainedBytesMax) return;
    for (const oldest of this.#entries.keys()) {
      this.#remove(oldest);
      if (this.#bytes <= retainedBytesMax) break;
    }
  }

  #remove(collection: string): void {
    this.#bytes -= this.#entries.get(collection)?.cached.bytes ?? 0;
    this.#entries.delete(collection);
  }
}
