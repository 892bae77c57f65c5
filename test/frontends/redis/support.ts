import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { Test } from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { unrestricted } from '../../../src/access/authenticator.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import { AdminClient } from '../../../src/client/admin_client.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { RedisServer, type RedisServerOptions } from '../../../src/frontends/redis/index.js';
import { SlotQueues } from '../../../src/frontends/redis/slot_queues.js';
import { BlockedClients } from '../../../src/frontends/redis/waiters.js';
import { startCluster, type TestCluster } from '../../../src/testing/index.js';
import { until } from '../../placement/support/running_members.js';
import { evenSplitKeys, testShards } from './split_keys.js';

export interface RedisCluster {
  readonly cluster: TestCluster;
  /** The Redis ports of the stores. */
  readonly ports: readonly number[];
  /** Connects a client, by default to the first port. It is disconnected when the test ends. */
  readonly connect: (port?: number) => Redis;
}

/** Starts a Redis listener on a real port for a store of an in-process cluster. */
export function serveRedis(
  { connection, stores }: TestCluster,
  storeId: number,
  options: Partial<RedisServerOptions> = {},
): Promise<RedisServer> {
  const ownStore = stores.find(({ id }) => id === storeId)?.ownStore;
  return RedisServer.start({
    address: '127.0.0.1:0',
    tls: null,
    cluster: { ...connection, keyspace: 'redis', ownStore },
    admit: () => unrestricted,
    streams: new OpenStreams(connection.runtime ?? nodeRuntime(), () => true),
    memory: { incoming: new MemoryAccount(), commands: new MemoryAccount() },
    storeId,
    advertiseAddress: '127.0.0.1:0',
    redirects: false,
    runtime: connection.runtime ?? nodeRuntime(),
    logger: silentLogger,
    ...options,
  });
}

/** Creates the command queues on an in-process cluster. `seen` can wrap the client that they use. */
export async function queuesFor(
  t: Test,
  seen = (client: KeyspaceClient): KeyspaceClient => client,
  logger = silentLogger,
): Promise<{ readonly queues: SlotQueues; readonly waiters: BlockedClients; readonly client: KeyspaceClient }> {
  const cluster = await startCluster({ stores: 1 });
  const runtime = nodeRuntime();
  const client = await KeyspaceClient.connect({ ...cluster.connection, runtime });
  t.teardown(async () => {
    client.close();
    await cluster.stop();
  });
  const queues = new SlotQueues({ client: seen(client), runtime, discard: () => undefined });
  return { client, queues, waiters: new BlockedClients(client, queues, runtime, logger) };
}

/**
 * Starts an in-process cluster whose stores serve Redis, and waits until they discover each other. The data
 * is replicated only with three stores.
 */
export async function redisFor(t: Test, options: Partial<RedisServerOptions> = {}, stores = 1): Promise<RedisCluster> {
  const cluster = await startCluster({ stores });
  const clients: Redis[] = [];
  const servers: RedisServer[] = [];
  t.teardown(async () => {
    for (const client of clients) client.disconnect();
    for (const server of servers) await server.close();
    await cluster.stop();
  });
  const admin = await AdminClient.connect(cluster.connection);
  const shape = { splitKeys: evenSplitKeys(testShards), replicas: stores < 3 ? 1 : 3, wait: true };
  await admin.createKeyspace('redis', shape).finally(() => admin.close());
  for (const { id } of cluster.stores) {
    const server = await serveRedis(cluster, id, options);
    servers.push(server);
  }
  const ports = servers.map(({ port }) => port);
  const connect = (port = ports[0] ?? 0): Redis => {
    // ioredis defaults to RESP3, but the tests that use this client check the replies of RESP2.
    const client = new Redis({ port, host: '127.0.0.1', maxRetriesPerRequest: 0, protocol: 2 });
    clients.push(client);
    return client;
  };
  for (const client of ports.map((port) => connect(port))) {
    const knowsAll = async (): Promise<boolean> =>
      (await client.cluster('INFO')).includes(`cluster_known_nodes:${stores}\r`);
    while (!(await knowsAll())) await sleep(20);
  }
  return { cluster, ports, connect };
}

/** Resolves once the store has `count` blocked clients. */
export async function blocked(redis: Redis, count: number): Promise<void> {
  const line = `blocked_clients:${count}\r`;
  await until(line, async () => (await redis.info('clients')).includes(line));
}
