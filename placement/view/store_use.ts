import type { Replica } from '../../src/gen/skerry/v1/meta.js';
import { hotShardOpsMin } from '../limits.js';
import { IdMap } from '../state/id_map.js';

/** The total size and load of the shards on a store. */
export interface Usage {
  /** Bytes of its replicas, as their leaders estimate them. */
  readonly bytes: number;
  /** Operations per second: reads and writes of the shards that it leads, plus writes of all shards it holds. */
  readonly work: number;
}

/** The contribution of one shard. */
export interface ShardUsage {
  readonly replicas: readonly Replica[];
  /** The leader's store, or 0 if no leader is known. */
  readonly leaderStoreId: number;
  readonly bytes: number;
  readonly readsPerS: number;
  readonly writesPerS: number;
}

const noUsage: Usage = { bytes: 0, work: 0 };
const noShards: ReadonlySet<number> = new Set();

/** Per-store totals that are updated incrementally, so that a balancing round need not visit every shard. */
export class StoreUsage {
  readonly #counted = new IdMap<ShardUsage>();
  readonly #sums = new Map<number, { bytes: number; work: number; busy: Set<number> }>();

  on(storeId: number): Usage {
    return this.#sums.get(storeId) ?? noUsage;
  }

  /** The shards that cause at least `hotShardOpsMin` of the store's work. */
  busyOn(storeId: number): ReadonlySet<number> {
    return this.#sums.get(storeId)?.busy ?? noShards;
  }

  /** Replaces the shard's previous contribution. */
  count(shardId: number, use: ShardUsage): void {
    this.forget(shardId);
    if (use.bytes === 0 && use.readsPerS === 0 && use.writesPerS === 0) return;
    this.#counted.set(shardId, use);
    this.#add(shardId, use, 1);
  }

  forget(shardId: number): void {
    const before = this.#counted.get(shardId);
    if (before === undefined) return;
    this.#counted.delete(shardId);
    this.#add(shardId, before, -1);
  }

  #add(shardId: number, { replicas, leaderStoreId, bytes, readsPerS, writesPerS }: ShardUsage, sign: 1 | -1): void {
    for (const { storeId } of replicas) {
      let sum = this.#sums.get(storeId);
      if (sum === undefined) this.#sums.set(storeId, (sum = { bytes: 0, work: 0, busy: new Set() }));
      sum.bytes += sign * bytes;
      const work = writesPerS + (storeId === leaderStoreId ? readsPerS + writesPerS : 0);
      sum.work += sign * work;
      if (work < hotShardOpsMin) continue;
      if (sign === 1) sum.busy.add(shardId);
      else sum.busy.delete(shardId);
    }
  }
}
