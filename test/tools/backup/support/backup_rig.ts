import type { Test } from 'tap';
import type { BackupCluster } from '../../../../src/tools/backup/backup_cluster.js';
import type { BackupTarget } from '../../../../src/tools/backup/backup_target.js';
import type { CreateOptions } from '../../../../src/tools/backup/create_backup.js';
import { type NamedManifest, readManifests } from '../../../../src/tools/backup/manifest.js';
import { restoreKeyspace } from '../../../../src/tools/backup/restore_backup.js';
import type { RestorePlan } from '../../../../src/tools/backup/restore_plan.js';
import { nodeRuntime } from '../../../../src/base/node_runtime.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import { AdminClient, type ConnectOptions, MetaClient } from '../../../../src/client/index.js';
import { startCluster, type TestCluster, type TestClusterOptions } from '../../../../src/testing/index.js';

/** An in-memory backup target. */
export function memoryTarget(): BackupTarget {
  const files = new Map<string, Buffer>();
  return {
    put: async (name, content) => void files.set(name, content),
    get: async (name) => files.get(name) ?? null,
    list: async (folder) => [...files.keys()].filter((name) => name.startsWith(`${folder}/`)).sort(),
    remove: async (name) => void files.delete(name),
  };
}

/** Connects the clients that backups need. They are closed when the test ends. */
export async function connectBackupCluster(t: Test, connection: ConnectOptions): Promise<BackupCluster> {
  const admin = await AdminClient.connect(connection);
  const meta = await MetaClient.connect(connection);
  t.teardown(() => {
    admin.close();
    meta.close();
  });
  const connect: BackupCluster['connect'] = (keyspace, options) =>
    KeyspaceClient.connect({ ...connection, ...options, keyspace, pinKeyspace: true });
  return { admin, meta, runtime: connection.runtime ?? nodeRuntime(), connect };
}

/** Starts an in-process cluster, by default with one store. */
export async function clusterFor(
  t: Test,
  options: TestClusterOptions = {},
): Promise<{ readonly cluster: TestCluster; readonly saved: BackupCluster }> {
  const cluster = await startCluster({ stores: 1, ...options });
  t.teardown(() => cluster.stop());
  return { cluster, saved: await connectBackupCluster(t, cluster.connection) };
}

/** The options of a full backup that reads one shard at a time. */
export const fullBackup: CreateOptions = {
  keyspaces: [],
  incremental: false,
  parallel: 1,
  checkpointWaitMs: 20,
  bytesPerSecond: Infinity,
  progress: () => undefined,
  warn: () => undefined,
};

export const plainRestore = { policies: false, progress: (): void => undefined, log: (): void => undefined };

/** Reads all backups. A damaged manifest fails the test. */
export function readAllManifests(target: BackupTarget): Promise<NamedManifest[]> {
  return readManifests(target, (_name, error) => {
    throw error;
  });
}

/** Returns a line with the key, value, tag and expiry of each entry. */
export async function listEntries(client: Pick<KeyspaceClient, 'scan'>): Promise<string[]> {
  const lines: string[] = [];
  for await (const { key, value, tag, expiresAtMs } of client.scan()) {
    lines.push(`${key.toString('latin1')}=${value.toString('latin1')} ${tag} ${expiresAtMs}`);
  }
  return lines;
}

/** Restores a plan into a temporary keyspace, and returns its entries as listEntries() does. */
export async function restoreAndList(
  cluster: BackupCluster,
  target: BackupTarget,
  plan: RestorePlan,
  prefix?: Buffer,
): Promise<string[]> {
  const name = `restored-${++restores}`;
  const count = await restoreKeyspace(cluster, target, plan, { ...plainRestore, name, prefix });
  const client = await cluster.connect(name);
  const entries = await listEntries(client).finally(() => client.close());
  await cluster.admin.dropKeyspace(name);
  if (count !== entries.length) throw new Error(`the restore reported ${count} of ${entries.length} entries`);
  return entries;
}

let restores = 0;
