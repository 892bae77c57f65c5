import { assert } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { SimCluster, type SimOptions } from './sim_cluster.js';

export const ticksPerMinute = 240;
/** Longer than the cooldown of a moved shard. */
export const quietTicks = 6 * ticksPerMinute;
const ticksMax = 600 * ticksPerMinute;

export interface StoreShape {
  /** The number of zones to which the stores are dealt. */
  readonly zones?: number;
  readonly tebibytes?: number;
}

export function addStores(cluster: SimCluster, count: number, { zones = 0, tebibytes = 2 }: StoreShape = {}): void {
  for (let left = count; left > 0; left--) {
    const at = cluster.stores.size;
    cluster.addStore({ host: `h${at}`, ...(zones > 0 && { zone: `z${at % zones}` }) }, tebibytes * 2 ** 40);
  }
}

/** Creates a settled cluster with an ordered keyspace, whose shards have 128 to 255 MiB. */
export function filledCluster(
  { stores, shards, ...shape }: StoreShape & { readonly stores: number; readonly shards: number },
  options: SimOptions = {},
): SimCluster {
  const cluster = new SimCluster({ sharesBandwidth: true, ...options });
  const random = new Prng(options.seed ?? 1);
  addStores(cluster, stores, shape);
  cluster.createKeyspace(shards, 3, { isOrdered: true, bytes: () => random.int(128, 255) * 2 ** 20 });
  settle(cluster, 40);
  return cluster;
}

export function settle(cluster: SimCluster, ticks = quietTicks): void {
  assert(cluster.runUntilQuiet(ticksMax, ticks) !== -1, 'the planner settles');
}

/** The work that the traffic really causes on each store, in the planner's measure. */
export function measureWork(cluster: SimCluster): { busyStores: number; busiestOverMean: number } {
  const work = new Map<number, number>();
  const add = (storeId: number, ops: number): unknown => work.set(storeId, (work.get(storeId) ?? 0) + ops);
  for (const { shard, leaderStoreId } of cluster.shards.values()) {
    const { readsPerS, writesPerS } = cluster.traffic.demand(shard);
    add(leaderStoreId, readsPerS + writesPerS);
    for (const { storeId } of shard.replicas) add(storeId, writesPerS);
  }
  const mean = [...work.values()].reduce((sum, ops) => sum + ops, 0) / cluster.stores.size;
  return {
    // A store counts if it has at least half of an even share.
    busyStores: [...work.values()].filter((ops) => ops >= mean / 2).length,
    busiestOverMean: Math.max(...work.values()) / mean,
  };
}
