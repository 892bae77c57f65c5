import { evenSplitKeys } from '../split_keys.js';
import { startCluster } from '../../../../src/testing/index.js';
import { createUnreplicatedKeyspace } from '../../../support/keyspaces.js';
import { serveRedis } from '../support.js';

const shards = 4;

/**
 * Starts an in-process cluster of one store that serves Redis from several shards. Replication does not
 * affect the replies, and would leave less time for commands.
 */
export async function startSingleStore(): Promise<{ readonly port: number; stop(): Promise<void> }> {
  const cluster = await startCluster({ stores: 1 });
  await createUnreplicatedKeyspace(cluster, 'redis', { splitKeys: evenSplitKeys(shards) });
  const server = await serveRedis(cluster, 1);
  return { port: server.port, stop: () => server.close().then(() => cluster.stop()) };
}
