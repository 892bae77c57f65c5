import { AdminClient, type CreateKeyspaceOptions } from '../../src/client/index.js';
import type { Cluster } from '../../src/testing/index.js';

/** Creates the keyspace of a frontend, which would otherwise ask for three replicas. */
export async function createUnreplicatedKeyspace(
  { connection }: Cluster,
  name: string,
  options: CreateKeyspaceOptions = {},
): Promise<void> {
  const admin = await AdminClient.connect(connection);
  await admin.createKeyspace(name, { ...options, replicas: 1, wait: true }).finally(() => admin.close());
}
