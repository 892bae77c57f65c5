import type { Check } from '../../../net/wire/kv_codec.js';
import type { OperationOptions } from '../../core/arguments.js';
import type { KeyspaceClient } from '../../core/keyspace_client.js';

/** A leased entry, and the keyspace in which it was last written or renewed, or 0 if that is unknown. */
export interface KeptEntry extends Check {
  readonly keyspaceId: number;
}

/**
 * Explains why a leased entry no longer has its revision, if the cluster has lost it. Returns null if a client has
 * deleted or replaced it.
 * @throws SkerryError
 */
export async function findLoss(
  client: KeyspaceClient,
  { key, revision, keyspaceId }: KeptEntry,
  ttl: number,
  options: OperationOptions,
): Promise<string | null> {
  if (keyspaceId !== 0 && keyspaceId !== client.keyspaceId) return 'its keyspace was dropped and created again';
  const statuses = await client.history.findShardStatuses(key, options);
  // The entry was renewed within the last TTL, so it has survived any earlier recovery.
  const isLost = statuses.some(
    ({ recoveredUpTo = 0, timeMs }) => recoveredUpTo >= Math.max(revision, (timeMs - ttl) * 1000),
  );
  return isLost ? 'its shard went through a restore or a recovery' : null;
}
