import { hashSplitKeys } from '../../src/model/encoded_key.js';
import { firstIndex } from '../../src/base/first_index.js';
import { computeHashToken } from '../../src/model/slot.js';

/** Returns one key for each of the `shards` equal shards of a new hash keyspace, in shard order. */
export function keyPerShard(shards: number): string[] {
  const starts = hashSplitKeys(shards).map((key) => (key.length === 0 ? 0 : key.readUInt16BE(0)));
  const keys: (string | undefined)[] = new Array<string | undefined>(shards).fill(undefined);
  for (let i = 0, missing = shards; missing > 0; i++) {
    const key = `shard-key-${i}`;
    const token = computeHashToken(Buffer.from(key));
    const shard = firstIndex(shards, (at) => (starts[at] ?? 0) > token) - 1;
    if (keys[shard] !== undefined) continue;
    keys[shard] = key;
    missing--;
  }
  return keys.filter((key) => key !== undefined);
}
