import { realWallMs } from '../base/real_time.js';
import { type LocalCluster, startLocalCluster } from '../tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../tools/local_cluster/server_process.js';
import { AdminClient, type ConnectOptions, type CreateKeyspaceOptions } from '../client/index.js';
import { Cluster, type ClusterStore } from './cluster.js';
import { logSegmentBytes } from './limits.js';
import { listStoreLabels, type TestStoreOptions } from './store_labels.js';

export interface ProcessClusterOptions extends TestStoreOptions {
  readonly processes: true;
  /** Options for the keyspace `default`. By default it is ordered and has one shard. */
  readonly keyspace?: CreateKeyspaceOptions | undefined;
}

/**
 * A test cluster whose servers run as separate processes, with RocksDB and in real time. It takes seconds to
 * start and cannot simulate network partitions.
 */
export class ProcessCluster extends Cluster {
  readonly stores: readonly ClusterStore[];
  readonly #cluster: LocalCluster;

  private constructor(cluster: LocalCluster) {
    super();
    this.#cluster = cluster;
    this.stores = cluster.stores.map((server) => toClusterStore(server));
  }

  /**
   * @throws SkerryError INVALID_ARGUMENT
   * @throws Error with the last output lines of a server that failed to start
   */
  static async start({ keyspace, ...options }: ProcessClusterOptions): Promise<ProcessCluster> {
    const labels = listStoreLabels(options);
    const stores = labels.length;
    const storeFlags = (number: number): string[] => {
      const text = labels[number - 1]?.map(({ key, value }) => `${key}=${value}`).join() ?? '';
      return ['--raft-segment-bytes', String(logSegmentBytes), ...(text === '' ? [] : ['--labels', text])];
    };
    const cluster = await startLocalCluster({ stores, storeFlags });
    try {
      const admin = await AdminClient.connect(cluster.connection);
      const replicas = keyspace?.policy?.voters ?? Math.min(stores, 3);
      await admin.createKeyspace('default', { replicas, ...keyspace, wait: true }).finally(() => admin.close());
      return new ProcessCluster(cluster);
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  get connection(): ConnectOptions {
    return this.#cluster.connection;
  }

  now(): number {
    return realWallMs();
  }

  async stop(): Promise<void> {
    await this.closeClients();
    await this.#cluster.stop();
  }
}

function toClusterStore(server: ServerProcess): ClusterStore {
  return {
    get id() {
      return server.ready.storeId ?? 0;
    },
    kill: () => server.kill(),
    stall: () => server.kill('SIGSTOP'),
    start: () => (server.running ? server.kill('SIGCONT') : server.start()),
  };
}
