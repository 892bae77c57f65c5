import { evictedRoutesShare } from '../../limits.js';
import type { Operation } from './operation.js';
import type { CachedShard, ShardCache } from './shard_cache.js';

/**
 * Bounds the route cache. It never evicts a route of an operation that has started. An operation with more
 * shards than the cache holds could otherwise never have all of its routes at once.
 */
export class RouteEviction {
  readonly #cache: ShardCache;
  readonly #routesMax: number;
  readonly #listOperations: () => readonly Operation[];
  /** The size above which routes are evicted. It exceeds the bound while operations need more routes. */
  #fullSize: number;

  constructor(cache: ShardCache, routesMax: number, listOperations: () => readonly Operation[]) {
    this.#cache = cache;
    this.#routesMax = this.#fullSize = routesMax;
    this.#listOperations = listOperations;
  }

  /** Evicts the least recently used routes if the cache is full, and returns them. */
  evict(): CachedShard[] | null {
    const cache = this.#cache;
    if (cache.shards.length <= this.#fullSize) return null;
    const needed = new Set<CachedShard | null>();
    for (const operation of this.#listOperations()) {
      if (operation.state === 'waiting') continue;
      needed.add(operation.locate(cache));
      for (const key of operation.moreKeys) needed.add(cache.find(key));
    }
    const step = Math.floor(this.#routesMax * evictedRoutesShare);
    const evicted = cache.shrink(this.#routesMax - step, needed);
    this.#fullSize = Math.max(this.#routesMax, cache.shards.length + step);
    return evicted;
  }
}
