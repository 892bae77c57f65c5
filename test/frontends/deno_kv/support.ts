import { serialize, deserialize } from 'node:v8';
import { type Kv, makeRemoteService } from '@deno/kv';
import type { Test } from 'tap';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { unrestricted } from '../../../src/access/authenticator.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import { DenoKvServer, type DenoKvServerOptions } from '../../../src/frontends/deno_kv/index.js';
import { startCluster, type TestCluster } from '../../../src/testing/index.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';

export interface DenoKvCluster {
  readonly cluster: TestCluster;
  readonly url: string;
  /** Connects Deno's own client for Node.js. The client is closed when the test ends. */
  readonly connect: (accessToken?: string) => Promise<Kv>;
}

/** Starts an in-process cluster with a KV Connect listener. */
export async function denoKvFor(t: Test, options: Partial<DenoKvServerOptions> = {}): Promise<DenoKvCluster> {
  const cluster = await startCluster({ stores: 1 });
  await createUnreplicatedKeyspace(cluster, 'deno');
  const { connection } = cluster;
  const server = await DenoKvServer.start({
    address: '127.0.0.1:0',
    tls: null,
    cluster: { ...connection, keyspace: 'deno' },
    admit: () => unrestricted,
    memory: { incoming: new MemoryAccount(), requests: new MemoryAccount() },
    streams: new OpenStreams(connection.runtime ?? nodeRuntime(), () => true),
    runtime: connection.runtime ?? nodeRuntime(),
    logger: silentLogger,
    ...options,
  });
  t.teardown(async () => {
    await server.close();
    await cluster.stop();
  });
  const url = `http://${server.address}`;
  const connect = (accessToken = 'any'): Promise<Kv> => openRemote(t, url, accessToken);
  return { cluster, url, connect };
}

export async function openRemote(t: Test, url: string, accessToken: string): Promise<Kv> {
  const service = makeRemoteService({ accessToken, encodeV8: serialize, decodeV8: deserialize });
  const kv = await service.openKv(url);
  t.teardown(() => {
    try {
      kv.close();
    } catch {
      // The test has already closed it.
    }
  });
  return kv;
}
