import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { GetShardByIdRequest } from '../../src/gen/skerry/v1/placement.js';
import type { StoreParts } from '../store_parts.js';

export type RecordSource = Pick<StoreParts, 'clusterId' | 'members' | 'connector' | 'logger'>;

interface RecordLookup {
  /** Undefined if placement has no such record, has not confirmed it, or did not respond. */
  readonly shard: Shard | undefined;
  readonly wasDropped: boolean;
}

/**
 * Asks placement for its record of a shard. If it has none with that id, it returns the record for the key.
 * Only that result is certain to be current, so a caller that needs a current one passes the id 0.
 */
export async function lookUpRecord(
  { clusterId, members, connector, logger }: RecordSource,
  { shardId, keyspaceId, startKey, isBefore, acceptsUnconfirmed }: Omit<GetShardByIdRequest, 'clusterId'>,
): Promise<RecordLookup> {
  try {
    const request = { clusterId, shardId, keyspaceId, startKey, isBefore, acceptsUnconfirmed };
    const { route, error } = await members.findShard(connector, request);
    return { shard: route?.shard, wasDropped: error?.detail?.$case === 'keyspaceNotFound' };
  } catch (error) {
    logger.debug({ shardId, keyspaceId, err: error }, 'cannot query placement about a shard');
    return { shard: undefined, wasDropped: false };
  }
}
