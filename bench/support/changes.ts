import { must } from '../../src/base/assert.js';
import type { AdminClient, RoutedShard } from '../../src/client/index.js';
import { type BenchCluster, keyspace, pause } from './bench_cluster.js';
import { storeDownMs } from './limits.js';

type Change = (cluster: BenchCluster, admin: AdminClient, round: number) => Promise<unknown>;

/** The changes applied to a cluster under load, in order. Each round picks a different shard or store. */
const changes: Readonly<Record<string, Change>> = {
  splits: async (_, admin, round) => {
    const [shard] = await neighbours(admin, round);
    await admin.splitShard({ shardId: shard.shardId, splitKey: Buffer.alloc(0), wait: true });
  },
  moves: async (cluster, admin, round) => {
    const [{ shardId, replicas }] = await neighbours(admin, round);
    const from = must(replicas[round % replicas.length], 'a replica').storeId;
    const stores = cluster.local.stores.map(({ ready }) => ready.storeId ?? 0);
    const to = stores.find((id) => replicas.every(({ storeId }) => storeId !== id));
    await admin.moveReplica({
      shardId,
      fromStoreId: from,
      toStoreId: must(to, 'a store without a replica'),
      wait: true,
    });
  },
  kills: async ({ local }, _, round) => {
    const store = must(local.stores[round % local.stores.length], 'a store');
    await store.kill();
    await pause(storeDownMs);
    await store.start();
  },
  merges: async (_, admin, round) => {
    const [left, right] = await neighbours(admin, round, true);
    await admin.mergeShards({ shardId: right.shardId, targetShardId: left.shardId, wait: true });
  },
};

/**
 * Applies the changes in sequence until the signal is aborted, and returns how many of each kind succeeded. A
 * change may be rejected, because the cluster is rebalancing at the same time.
 */
export async function changeRepeatedly(
  cluster: BenchCluster,
  everyMs: number,
  signal: AbortSignal,
): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  for (let round = 0; ; round++) {
    for (const [name, change] of Object.entries(changes)) {
      await pause(everyMs);
      if (signal.aborted) return counts;
      try {
        await cluster.local.withAdmin((admin) => change(cluster, admin, round));
        counts[name] = (counts[name] ?? 0) + 1;
      } catch (error) {
        console.log(`one of the ${name} failed: ${String(error)}`);
      }
    }
  }
}

/** Picks two adjacent shards. With `together`, both are on the same stores, as a merge requires. */
async function neighbours(
  admin: AdminClient,
  round: number,
  together = false,
): Promise<readonly [RoutedShard, RoutedShard]> {
  const shards: RoutedShard[] = [];
  for await (const { route } of admin.listShards(keyspace)) if (route?.shard !== undefined) shards.push(route.shard);
  shards.sort((a, b) => Buffer.compare(a.startKey, b.startKey));
  const pairs = shards.slice(1).map((right, at) => [must(shards[at], 'its neighbour'), right] as const);
  const candidates = together ? pairs.filter(([left, right]) => storesOf(left) === storesOf(right)) : pairs;
  return must(candidates[(round * 19) % candidates.length], 'two neighbours');
}

function storesOf({ replicas }: RoutedShard): string {
  return String(replicas.map(({ storeId }) => storeId).sort());
}
