import { getOrInsert } from '../../src/base/maps.js';
import type { StoreLoad, StoreLoads } from '../view/store_loads.js';
import { storeUsage } from './choose_target.js';
import type { ShardSizes } from './planning_settings.js';
import type { Pool } from './store_pools.js';
import { computeWorkLevels, type WorkLevels } from './work_levels.js';

/** What each store of a group would have if the group were balanced. */
export interface FairShares {
  /** Per unit of weight. */
  readonly usage: number;
  readonly leaders: number;
  readonly work: number;
}

/**
 * A difference that is small for the cluster is not worth a move. But the cluster counts for at most this
 * multiple of a store's own pool, so that a much fuller region does not hide an imbalance.
 */
const clusterShareMax = 5;

/** Compares each store with those that could take its replicas (store_pools.ts). */
export class StorePeers {
  readonly #pools: ReadonlyMap<number, readonly Pool[]>;
  readonly #loads: StoreLoads;
  readonly #sizes: ShardSizes;
  readonly #cluster: FairShares;
  readonly #shares = new Map<Pool, FairShares>();

  constructor(pools: ReadonlyMap<number, readonly Pool[]>, loads: StoreLoads, sizes: ShardSizes) {
    this.#pools = pools;
    this.#loads = loads;
    this.#sizes = sizes;
    this.#cluster = computeFairShares(loads.values());
  }

  poolsOf({ store }: StoreLoad): readonly Pool[] {
    return this.#pools.get(store.storeId) ?? [];
  }

  /** The stores of the smallest pool that shares the store's replicas or leaders. */
  listClosest(load: StoreLoad, sharing: 'replicas' | 'leaders'): StoreLoad[] {
    const pool = this.poolsOf(load).find(({ kind }) => kind !== (sharing === 'replicas' ? 'leaders' : 'zone'));
    return pool === undefined ? [load] : this.#listMembers(pool);
  }

  /** The fair share from which the store's balancing tolerance follows. */
  targetScore(load: StoreLoad, amount: 'usage' | 'leaders'): number {
    return Math.min(this.#cluster[amount], clusterShareMax * this.#findLowestShare(load, amount));
  }

  workLevels(load: StoreLoad): WorkLevels {
    return computeWorkLevels(this.#findLowestShare(load, 'work'), this.#sizes);
  }

  #findLowestShare(load: StoreLoad, amount: keyof FairShares): number {
    let lowest = Infinity;
    for (const pool of this.poolsOf(load)) {
      if (pool.kind === 'zone') continue;
      const shares =
        pool.storeIds.size === this.#loads.size
          ? this.#cluster
          : getOrInsert(this.#shares, pool, () => computeFairShares(this.#listMembers(pool)));
      lowest = Math.min(lowest, shares[amount]);
    }
    return lowest;
  }

  #listMembers({ storeIds }: Pool): StoreLoad[] {
    return [...storeIds].flatMap((storeId) => this.#loads.get(storeId) ?? []);
  }
}

export function computeFairShares(loads: Iterable<StoreLoad>): FairShares {
  const sums = { usage: 0, weight: 0, leaders: 0, work: 0, leading: 0 };
  for (const load of loads) {
    if (load.store.state !== 'up') continue;
    sums.usage += storeUsage(load);
    sums.weight += load.weight;
    if (!load.acceptsLeaders) continue;
    sums.leaders += load.leaders;
    sums.work += load.work;
    sums.leading++;
  }
  const leading = Math.max(1, sums.leading);
  return { usage: sums.usage / (sums.weight || 1), leaders: sums.leaders / leading, work: sums.work / leading };
}
