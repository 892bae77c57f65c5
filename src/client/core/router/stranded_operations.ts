import { OpKind } from '../../../net/wire/kv_codec.js';
import { stalledLookupMs, strandedOperationMs } from '../../limits.js';
import { consistencyLinearizable } from './consistency.js';
import type { Operation } from './operation.js';
import type { RouterPort } from './router_port.js';
import type { CachedShard, ShardCache } from './shard_cache.js';
import type { StoreChoice } from './store_choice.js';

const none: readonly Operation[] = [];

/** The other kinds use state that only the contacted store has, or wait there on purpose. */
const movableKinds: ReadonlySet<OpKind> = new Set([
  OpKind.write,
  OpKind.get,
  OpKind.exists,
  OpKind.batchGet,
  OpKind.scan,
]);

/**
 * Finds the operations that still wait although the client knows the new leader of their shard, from
 * placement or from another operation. Some wait at the old leader, which takes seconds to fail them if it is
 * cut off from its peers, and does not respond at all if it is frozen. Others are backing off because no
 * leader was known.
 *
 * They are searched only after a leader has changed, so an operation that succeeds costs nothing here.
 */
export class StrandedOperations {
  readonly #cache: ShardCache;
  readonly #stores: StoreChoice;
  readonly #port: Pick<RouterPort, 'listOutstanding'>;
  readonly #leaderless = new Set<Operation>();
  #seenLeaderUpdates = 0;
  /** When an operation that the last search has spared becomes old enough. */
  #searchAgainMs = Infinity;
  #nextStallCheckMs = 0;

  constructor(cache: ShardCache, stores: StoreChoice, port: Pick<RouterPort, 'listOutstanding'>) {
    this.#cache = cache;
    this.#stores = stores;
    this.#port = port;
  }

  /** Records an operation that has begun to back off, if its shard has no known leader. */
  backoffStarted(operation: Operation): void {
    if (isMovable(operation) && this.#findLeader(operation) === 0) this.#leaderless.add(operation);
  }

  backoffEnded(operation: Operation): void {
    if (this.#leaderless.size > 0) this.#leaderless.delete(operation);
  }

  find(nowMs: number): readonly Operation[] {
    const { leaderUpdates } = this.#cache;
    if (leaderUpdates === this.#seenLeaderUpdates && nowMs < this.#searchAgainMs) return none;
    this.#seenLeaderUpdates = leaderUpdates;
    this.#searchAgainMs = Infinity;
    const stranded = [...this.#leaderless].filter((operation) => this.#findLeader(operation) !== 0);
    for (const operation of this.#port.listOutstanding()) {
      const leader = isMovable(operation) ? this.#findLeader(operation) : 0;
      if (leader === 0 || leader === operation.storeId) continue;
      const dueMs = operation.written ? operation.writtenMs + strandedOperationMs : nowMs;
      if (dueMs <= nowMs) stranded.push(operation);
      else this.#searchAgainMs = Math.min(this.#searchAgainMs, dueMs);
    }
    return stranded;
  }

  /**
   * Returns, at intervals, the shards whose stores are slow to respond. A client that gets no route changes
   * must ask placement whether they have new leaders.
   */
  findStalledShards(nowMs: number): CachedShard[] {
    if (nowMs < this.#nextStallCheckMs) return [];
    this.#nextStallCheckMs = nowMs + stalledLookupMs;
    const isStalled = (operation: Operation): boolean =>
      isMovable(operation) && operation.written && operation.writtenMs + strandedOperationMs <= nowMs;
    return this.#port.listOutstanding().flatMap((operation) => (isStalled(operation) ? (operation.shard ?? []) : []));
  }

  /** Returns the store of the shard's leader, or 0 if it is unknown or unreachable. */
  #findLeader({ shard }: Operation): number {
    const leader = this.#cache.byId(shard?.shardId ?? 0)?.leaderStoreId ?? 0;
    return this.#stores.isLost(leader) ? 0 : leader;
  }
}

function isMovable({ kind, consistency, pinnedStoreId }: Operation): boolean {
  return movableKinds.has(kind) && consistency <= consistencyLinearizable && pinnedStoreId === 0;
}
