import { OpKind } from '../../../net/wire/kv_codec.js';
import { strandedWriteMs } from '../../limits.js';
import type { Operation } from './operation.js';
import type { RouterPort } from './router_port.js';
import type { ShardCache } from './shard_cache.js';
import type { StoreChoice } from './store_choice.js';

const none: readonly Operation[] = [];

/**
 * Finds the writes that wait at a store which no longer leads their shard. A leader that is cut off from its
 * peers cannot learn the outcome of what it has proposed, and takes seconds to say so. The client often knows
 * the new leader sooner, from placement or from another operation.
 *
 * The outstanding operations are searched only after a leader has changed, so a write costs nothing here.
 */
export class StrandedWrites {
  readonly #cache: ShardCache;
  readonly #stores: StoreChoice;
  readonly #port: Pick<RouterPort, 'listOutstanding'>;
  #seenLeaderUpdates = 0;
  /** When a write that the last search has spared becomes old enough. */
  #searchAgainMs = Infinity;

  constructor(cache: ShardCache, stores: StoreChoice, port: Pick<RouterPort, 'listOutstanding'>) {
    this.#cache = cache;
    this.#stores = stores;
    this.#port = port;
  }

  find(nowMs: number): readonly Operation[] {
    const { leaderUpdates } = this.#cache;
    if (leaderUpdates === this.#seenLeaderUpdates && nowMs < this.#searchAgainMs) return none;
    this.#seenLeaderUpdates = leaderUpdates;
    this.#searchAgainMs = Infinity;
    const stranded: Operation[] = [];
    for (const operation of this.#port.listOutstanding()) {
      if (operation.kind !== OpKind.write || !this.#hasOtherLeader(operation)) continue;
      const dueMs = operation.writtenMs + strandedWriteMs;
      if (dueMs <= nowMs) stranded.push(operation);
      else this.#searchAgainMs = Math.min(this.#searchAgainMs, dueMs);
    }
    return stranded;
  }

  #hasOtherLeader({ shardId, storeId }: Operation): boolean {
    const leader = this.#cache.byId(shardId)?.leaderStoreId ?? 0;
    return leader !== 0 && leader !== storeId && !this.#stores.isLost(leader);
  }
}
