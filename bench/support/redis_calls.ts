import { Redis } from 'ioredis';
import type { BenchCluster } from './bench_cluster.js';

export type CommandLine = readonly [name: string, ...args: (string | number)[]];

/** Connects to the Redis port of a store. Stores are numbered from 0. */
export function connectRedis(cluster: BenchCluster, store: number): Redis & Disposable {
  const redis = new Redis(cluster.local.redisUrls[store] ?? '', { maxRetriesPerRequest: 0, protocol: 2 });
  return Object.assign(redis, { [Symbol.dispose]: () => redis.disconnect() });
}

/** Sends commands as one pipeline. @throws the error of the first command that fails */
export async function sendPipeline(redis: Redis, commands: readonly CommandLine[]): Promise<void> {
  const pipeline = redis.pipeline();
  for (const [name, ...args] of commands) pipeline.call(name, args);
  for (const [error] of (await pipeline.exec()) ?? []) if (error !== null) throw error;
}
