import type { SimOptions } from './sim_cluster.js';
import { SimCluster } from './sim_cluster.js';

/** The number of ticks after which all stores and shards of a new cluster have reported. */
export const settleTicks = 8;

/** Creates equal stores and shards with three replicas, using the initial placement of a new keyspace. */
export function evenCluster(
  { stores, shards }: { readonly stores: number; readonly shards: number },
  options: SimOptions,
): SimCluster {
  const cluster = new SimCluster(options);
  for (let i = 0; i < stores; i++) cluster.addStore();
  for (let left = shards; left > 0; left -= shardsPerKeyspace)
    cluster.createKeyspace(Math.min(left, shardsPerKeyspace));
  cluster.run(settleTicks);
  return cluster;
}

/** The maximum number of shards in a hash keyspace. */
const shardsPerKeyspace = 16_384;
