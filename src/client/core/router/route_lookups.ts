import { assert } from '../../../base/assert.js';
import { toMapKey } from '../../../model/encoded_key.js';
import type { Operation } from './operation.js';
import type { ShardCache } from './shard_cache.js';

/** Batches route lookups. One lookup runs at a time, and operations that arrive meanwhile share the next. */
export class RouteLookups {
  readonly #cache: ShardCache;
  readonly #sendLookup: (keys: readonly Buffer[]) => void;
  #next = new Set<Operation>();
  #now = new Set<Operation>();
  /** The start keys of cached routes that the next lookup refreshes, although no operation waits for that. */
  readonly #suspects = new Map<string, Buffer>();
  #inFlight = false;
  /** The number of lookups started so far. */
  count = 0;

  constructor(cache: ShardCache, sendLookup: (keys: readonly Buffer[]) => void) {
    this.#cache = cache;
    this.#sendLookup = sendLookup;
  }

  enqueue(operation: Operation): void {
    this.#next.add(operation);
    this.startNext();
  }

  refresh(shards: readonly { readonly startKey: Buffer }[]): void {
    for (const { startKey } of shards) this.#suspects.set(toMapKey(startKey), startKey);
    this.startNext();
  }

  forget(operation: Operation): void {
    this.#next.delete(operation);
    this.#now.delete(operation);
  }

  /**
   * Ends the running lookup and returns the operations that waited for it. The caller must then call
   * startNext().
   */
  finishLookup(): Operation[] {
    assert(this.#inFlight, 'a lookup is in progress');
    this.#inFlight = false;
    return [...this.#now];
  }

  /** Starts the next lookup if routes are wanted and no lookup is running. */
  startNext(): void {
    if (this.#inFlight || this.#next.size + this.#suspects.size === 0) return;
    this.#inFlight = true;
    this.#now = this.#next;
    this.#next = new Set();
    this.count++;
    const keys = [...this.#suspects.values()];
    this.#suspects.clear();
    for (const operation of this.#now) {
      keys.push(operation.lookupKey());
      for (const key of operation.moreKeys) if (this.#cache.find(key) === null) keys.push(key);
    }
    this.#sendLookup(keys.sort((a, b) => a.compare(b)));
  }
}
