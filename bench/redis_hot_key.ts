import type { Redis } from 'ioredis';
import { contendedKeyMs } from '../src/client/limits.js';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { connectRedis } from './support/redis_calls.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  clients: { kind: 'integers', about: 'concurrent clients in all', default: '3,30,201', max: 10_000 },
  seconds: { kind: 'number', about: 'duration of a run', default: 1, min: 0.1, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each case', default: 3, min: 1, max: 1_000 },
} as const;

const key = 'hot';
/** The list is never empty, so each pop has to read a stored element. */
const backlog = Array.from({ length: 1_000 }, (_, at) => at);

/**
 * `npm run bench -- redis-hot-key` lets clients push to and pop from one list. It compares their rate when
 * they are spread over three stores with their rate through each single store.
 */
export const run = workload('redis-hot-key', specs, async ({ clients, seconds, runs }, report) => {
  await using cluster = await BenchCluster.start({ redis: true });
  const stores = cluster.local.stores.map((_store, at) => at);
  const measureThrough = async (through: readonly number[], count: number): Promise<Figures> => {
    const connections = Array.from({ length: count }, (_, at) =>
      connectRedis(cluster, through[at % through.length] ?? 0),
    );
    try {
      await Promise.all(connections.map((redis) => redis.ping()));
      return await measure(connections, seconds);
    } finally {
      for (const redis of connections) redis.disconnect();
    }
  };
  using first = connectRedis(cluster, 0);
  await first.rpush(key, ...backlog);
  for (const count of clients) {
    const singles = stores.map((store) => `${count} clients, store ${store + 1}`);
    const spread = `${count} clients, all stores`;
    await measureThrough(stores, count);
    for (let round = 0; round < runs; round++) {
      report.add(spread, await measureThrough(stores, count));
      for (const [store, group] of singles.entries()) {
        // A store keeps reserving a contended key for a while, which would slow the single store down.
        await pause(store === 0 ? contendedKeyMs : 0);
        report.add(group, await measureThrough([store], count));
      }
    }
    const ratios = singles.map((group) => report.ratio(spread, group, 'commands/s').median).sort((a, b) => a - b);
    const shown = ratios.map((ratio) => ratio.toFixed(2)).join(', ');
    report.note(`${count} clients: all stores reach ${shown} times the rate of each single one (goal: at least 0.5)`);
  }
});

async function measure(connections: readonly Redis[], seconds: number): Promise<Figures> {
  const startMs = performance.now();
  const counts = await Promise.all(
    connections.map(async (redis) => {
      let commands = 0;
      for (; performance.now() - startMs < seconds * 1_000; commands += 2) {
        await redis.rpush(key, commands);
        await redis.lpop(key);
      }
      return commands;
    }),
  );
  const total = counts.reduce((sum, count) => sum + count, 0);
  return {
    'commands/s': (total * 1_000) / (performance.now() - startMs),
    'slowest client, % of the mean': (100 * Math.min(...counts) * counts.length) / total,
  };
}
