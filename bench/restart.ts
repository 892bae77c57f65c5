import { BenchCluster, pause } from './support/bench_cluster.js';
import { cpuSeconds, rssBytes } from './support/process_meters.js';
import { keyPerShard } from './support/shard_keys.js';
import { workload } from './support/workload.js';

const specs = {
  shards: { kind: 'integer', about: 'shards', default: 10_000, min: 1, max: 16_384 },
  runs: { kind: 'integer', about: 'restarts', default: 3, min: 1, max: 1_000 },
} as const;

/**
 * `npm run bench -- restart --shards 10000` kills (SIGKILL) a store with that many shards and restarts it. It
 * reports the time until the store is ready, and until its replicas have caught up and hibernate.
 */
export const run = workload('restart', specs, async ({ shards, runs }, report) => {
  await using cluster = await BenchCluster.start();
  await cluster.createKeyspace({ shards });
  const client = await cluster.connect({ timeoutMs: 60_000, inFlightOps: 65_536 });
  await Promise.all(keyPerShard(shards).map((key) => client.set(key, 'x')));
  client.close();
  for (let run = 0; run < runs; run++) report.add(`${shards} shards`, await measureRestart(cluster, run % 3));
});

async function measureRestart(cluster: BenchCluster, victim: number): Promise<Record<string, number>> {
  await cluster.waitUntilIdle();
  const store = cluster.local.stores[victim];
  if (store === undefined) throw new Error('the cluster must have three stores');
  await store.kill();
  await pause(2_000);
  const startMs = performance.now();
  await store.start();
  const servingMs = performance.now() - startMs;
  const cpuServing = cpuSeconds(store.pid);
  const settledMs = await cluster.waitUntilIdle();
  return {
    'time until ready s': servingMs / 1000,
    'CPU until ready s': cpuServing,
    'time until all replicas hibernate s': (servingMs + settledMs) / 1000,
    'CPU until all replicas hibernate s': cpuSeconds(store.pid),
    'resident MiB': rssBytes(store.pid) / 2 ** 20,
  };
}
