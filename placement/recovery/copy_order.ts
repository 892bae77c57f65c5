import { appendTo } from '../../src/base/maps.js';
import { inRange } from '../../src/model/encoded_key.js';
import { type Copy, compareLogs, newestLogFirst } from './shard_groups.js';

/**
 * Orders the surviving copies of a key, the newest first. Replicas and remnants are treated alike:
 *
 * 1. Every split and every step of a merge raises the version of its keys, so a higher version is newer.
 * 2. At one version, a key is in one shard, and the more up-to-date log is newer (Raft §5.4.1). The log of a
 *    remnant ends at its last applied entry.
 * 3. A replica wins a tie, because its shard can keep its id.
 *
 * The unapplied end of a log can hold a later version. A plan is therefore final only once the logs that may
 * matter are applied (range_plan.ts).
 */
export function newestCopyFirst(a: Copy, b: Copy): number {
  return (
    b.shard.epoch.version - a.shard.epoch.version ||
    // Two shards have a key at one version only if its history has forked. The later split has the higher id.
    b.shard.shardId - a.shard.shardId ||
    Number(hasOwnPosition(b)) - Number(hasOwnPosition(a)) ||
    compareLogs(b, a) ||
    Number(isRemnant(a)) - Number(isRemnant(b))
  );
}

/** Sorts all copies of a keyspace for a recovery or a salvage, the newest first, whatever their initial order. */
export function sortCopies<T extends Copy>(copies: readonly T[]): T[] {
  const abandoned = findAbandonedHalves(copies);
  return copies.toSorted(
    (a, b) =>
      b.shard.epoch.version - a.shard.epoch.version ||
      Number(abandoned.has(a)) - Number(abandoned.has(b)) ||
      newestCopyFirst(a, b) ||
      newestLogFirst(a, b) ||
      a.shard.startKey.compare(b.shard.startKey),
  );
}

export function isRemnant({ replica }: Copy): boolean {
  return replica.isRemnant === true;
}

/** A remnant without the flag may have a position in the log of another shard. */
export function hasOwnPosition(copy: Copy): boolean {
  return !isRemnant(copy) || copy.replica.hasOwnPosition === true;
}

/**
 * A recovery can make a replica apply a split that was never committed. The new half then has the version
 * of the change that was committed instead, but lacks its later writes. Such a half is recognized by its
 * parent on the same store: a better log of that shard has the same version, and still has the half's keys.
 */
function findAbandonedHalves(copies: readonly Copy[]): Set<Copy> {
  const byShard = new Map<number, Copy[]>();
  for (const copy of copies) appendTo(byShard, copy.shard.shardId, copy);
  const nameBound = ({ storeId, shard }: Copy, key: Buffer): string =>
    `${storeId} ${shard.epoch.version} ${key.toString('hex')}`;
  const isOvertaken = (parent: Copy): boolean =>
    (byShard.get(parent.shard.shardId) ?? []).some(
      (other) =>
        other.shard.epoch.version === parent.shard.epoch.version &&
        inRange(parent.shard.endKey, other.shard.startKey, other.shard.endKey) &&
        newestCopyFirst(other, parent) < 0,
    );
  const parents = copies.filter((copy) => !isRemnant(copy) && copy.shard.endKey.length > 0 && isOvertaken(copy));
  const bounds = new Set(parents.map((parent) => nameBound(parent, parent.shard.endKey)));
  return new Set(copies.filter((copy) => bounds.has(nameBound(copy, copy.shard.startKey))));
}
