import { AdminClient } from '../../../src/client/index.js';
import { areaStart, slots } from '../../../src/redis/data/rows.js';
import { startCluster } from '../../../src/testing/index.js';
import { serveRedis } from '../support.js';

const shards = 4;

/**
 * Starts an in-process cluster of one store that serves Redis from several shards. Replication does not
 * affect the replies, and would leave less time for commands.
 */
export async function startSingleStore(): Promise<{ readonly port: number; stop(): Promise<void> }> {
  const cluster = await startCluster({ stores: 1 });
  const admin = await AdminClient.connect(cluster.connection);
  const splitKeys = Array.from({ length: shards - 1 }, (_, at) => areaStart(((at + 1) * slots) / shards, 0));
  await admin.createKeyspace('redis', { replicas: 1, splitKeys, wait: true }).finally(() => admin.close());
  const server = await serveRedis(cluster, 1);
  return { port: server.port, stop: () => server.close().then(() => cluster.stop()) };
}
