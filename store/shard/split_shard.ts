import { retainBytes } from '../../src/base/retain_bytes.js';
import { inRange, partitioningHash, tokenBytes } from '../../src/model/encoded_key.js';
import { markSplit } from '../../src/model/shard_lifecycle.js';
import { isJointShard } from '../../src/model/shard_rules.js';
import type { SplitCommand } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { getEpoch, sameEpoch } from './descriptor.js';
import type { WriteOutcome } from './write_outcome.js';

/**
 * Computes the two shards that result from a split (INV-40).
 *
 * - The left one keeps the id and the Raft group.
 * - The right one is new, and has a replica on every store that has one of the left.
 * - Both have the next version (INV-42).
 *
 * Only the split key and the ids come from the command. The bounds, keyspace, roles and epoch come from the
 * shard itself, so that a faulty command cannot leave a gap in the keyspace.
 */
export function splitShard(shard: Shard, command: SplitCommand): Extract<WriteOutcome, { kind: 'split' | 'refused' }> {
  if (!sameEpoch(shard.epoch, command.epoch)) return { kind: 'refused', reason: 'epoch' };
  if (isJointShard(shard)) return { kind: 'refused', reason: 'joint' };
  if (shard.merge?.into !== undefined) return { kind: 'refused', reason: 'merging' };
  // Copy the key, because it is a view that would keep the whole log entry in memory.
  const splitKey = retainBytes(command.splitKey);
  if (!isInside(shard, splitKey)) return { kind: 'refused', reason: 'splitKey' };
  const named = command.newShard;
  const { confVer, version } = getEpoch(shard);
  const epoch = { confVer, version: version + 1 };
  const replicas = shard.replicas.map((old) => ({
    replicaId: named?.replicas.find((r) => r.storeId === old.storeId)?.replicaId ?? 0,
    storeId: old.storeId,
    role: old.role,
  }));
  const ids = new Set(replicas.map((r) => r.replicaId));
  if (named === undefined || named.shardId === 0 || ids.has(0) || ids.size !== replicas.length) {
    return { kind: 'refused', reason: 'replicas' };
  }
  return {
    kind: 'split',
    left: { ...shard, endKey: splitKey, epoch, merge: markSplit(shard, 'endMark') },
    right: {
      ...shard,
      shardId: named.shardId,
      startKey: splitKey,
      epoch,
      replicas,
      merge: markSplit(shard, 'startMark'),
    },
  };
}

/** Tokens of one slot of a hash keyspace. */
const slotTokens = 4;

/** Returns a split key at or near an encoded key, or null. In a hash keyspace it is a slot boundary. */
export function splitKeyAt(shard: Shard, encodedKey: Buffer): Buffer | null {
  if (shard.partitioning !== partitioningHash) return isInside(shard, encodedKey) ? Buffer.from(encodedKey) : null;
  const token = Buffer.concat([encodedKey, Buffer.alloc(tokenBytes)]).readUInt16BE(0);
  const below = token - (token % slotTokens);
  for (const boundary of [below, below + slotTokens]) {
    if (boundary > 0xffff) continue;
    const key = Buffer.alloc(tokenBytes);
    key.writeUInt16BE(boundary);
    if (isInside(shard, key)) return key;
  }
  return null;
}

/** True when the shard can be split at a key: inside the shard, and on a slot boundary in a hash keyspace. */
export function isSplitKey(shard: Shard, key: Buffer): boolean {
  if (!isInside(shard, key)) return false;
  if (shard.partitioning !== partitioningHash) return true;
  return key.length === tokenBytes && key.readUInt16BE(0) % slotTokens === 0;
}

function isInside(shard: Shard, key: Buffer): boolean {
  return inRange(key, shard.startKey, shard.endKey) && Buffer.compare(key, shard.startKey) > 0;
}
