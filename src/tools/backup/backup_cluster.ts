import type { Runtime } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { AdminClient, ConnectOptions, MetaClient } from '../../client/index.js';

/** The cluster that is backed up or restored. */
export interface BackupCluster {
  readonly admin: AdminClient;
  readonly meta: Pick<MetaClient, 'get' | 'list' | 'set' | 'delete'>;
  /** Its wall clock is that of the cluster, because it dates backups and decides which ones are removed. */
  readonly runtime: Runtime;
  /** Connects with `pinKeyspace`, so that the client never continues in a recreated keyspace. */
  connect(keyspace: string, options?: Pick<ConnectOptions, 'isRestore'>): Promise<KeyspaceClient>;
}
