import type { SkerryClient } from '../../src/client/index.js';
import { inRange } from '../../src/model/encoded_key.js';

/** Returns the store that a client of a range keyspace takes for the leader of a key, or 0. */
export function knownLeader(client: SkerryClient, key: Uint8Array | string): number {
  const shard = client.shards().find(({ startKey, endKey }) => inRange(Buffer.from(key), startKey, endKey));
  return shard?.leaderStoreId ?? 0;
}
