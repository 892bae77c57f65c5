import { Redis } from 'ioredis';
import { BenchCluster, pause } from './support/bench_cluster.js';
import { redisBenchmark, type RedisLoad, RedisServerProcess } from './support/peers/redis_target.js';
import { cpuSeconds } from './support/process_meters.js';
import { workload } from './support/workload.js';

const specs = {
  requests: { kind: 'integer', about: 'requests per run', default: 50_000, min: 1, max: 1_000_000_000 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 1, max: 1_048_576 },
  keys: { kind: 'integer', about: 'distinct keys', default: 100_000, min: 1, max: 100_000_000 },
  runs: { kind: 'integer', about: 'runs of each case', default: 3, min: 1, max: 1_000 },
} as const;

const shapes = [
  { clients: 50, pipeline: 1 },
  { clients: 256, pipeline: 1 },
  { clients: 50, pipeline: 16 },
] as const;

/** One of the systems under comparison. */
interface Contender {
  readonly name: string;
  readonly port: number;
  readonly isCluster: boolean;
  readonly pids: readonly number[];
}

/**
 * `npm run bench -- redis` runs redis-benchmark alternately against three stores and against a single Redis
 * server that syncs each write before replying. The servers and redis-benchmark share the machine.
 */
export const run = workload('redis', specs, async ({ requests, value: valueBytes, keys, runs }, report) => {
  await using redis = await RedisServerProcess.start();
  await using cluster = await BenchCluster.start({ redis: true });
  const port = Number(new URL(cluster.local.redisUrls[0] ?? '').port);
  await waitForAllNodes(port, cluster.local.stores.length);
  const pids = cluster.servers().map(([, { pid }]) => pid);
  const contenders: readonly Contender[] = [
    { name: 'Redis', port: redis.port, isCluster: false, pids: [redis.pid] },
    { name: 'Skerry', port, isCluster: true, pids },
  ];
  for (const command of ['set', 'get'] as const) {
    for (const { clients, pipeline } of shapes) {
      const load = { command, clients, pipeline, requests, valueBytes, keys };
      const what = `${command}, ${clients} clients${pipeline > 1 ? `, pipelines of ${pipeline}` : ''}`;
      // The first round warms up.
      for (let round = 0; round <= runs; round++) {
        for (const contender of contenders) {
          const figures = await measure(contender, load);
          if (round > 0) report.add(`${contender.name}, ${what}`, figures);
        }
      }
      const ratio = report.ratio(`Skerry, ${what}`, `Redis, ${what}`, 'requests/s').median;
      report.note(`${what}: ${ratio.toFixed(2)} times the rate of one Redis server that syncs every write`);
    }
  }
});

/** Waits until the stores know each other's addresses. */
async function waitForAllNodes(port: number, stores: number): Promise<void> {
  const client = new Redis(port);
  const nodes = async (): Promise<string[]> =>
    String(await client.cluster('NODES'))
      .trim()
      .split('\n');
  while ((await nodes()).length < stores) await pause(100);
  client.disconnect();
}

async function measure(contender: Contender, load: Omit<RedisLoad, 'isCluster'>): Promise<Record<string, number>> {
  const cpu = (): number => contender.pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const before = cpu();
  const figures = await redisBenchmark(contender.port, { ...load, isCluster: contender.isCluster });
  return { ...figures, 'CPU us/request': ((cpu() - before) * 1e6) / load.requests };
}
