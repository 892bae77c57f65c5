import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { mergeVerdictVersion } from '../../src/model/cluster_version.js';
import { inRange } from '../../src/model/encoded_key.js';
import type { ClusterState } from '../state/cluster_state.js';
import { epochIsNewer, type ShardRecord } from '../state/state_records.js';

/*
 * Proves that a merge was aborted when the stores cannot, because the target has moved away or its list of
 * merged shards is too short (store/shard/merge_rules.ts, INV-46).
 *
 * The proof is that the state still has the source, although it shows the target after the epoch for which
 * the merge was prepared. After a committed merge, the state cannot have both:
 *
 * 1. A shard splits or merges only at an epoch that placement names, and thus has recorded. The first
 *    descriptor that placement records after the commit therefore lists the source, which deletes it.
 * 2. From then on, records with later versions cover the source's keys (uncoversMergedKeys), so the state
 *    rejects every late report of the source.
 */

/** `isCurrent` says whether the leader of a shard has confirmed its record. */
export function isMergeAborted(
  { shards, clusterVersion }: Pick<ClusterState, 'shards' | 'clusterVersion'>,
  { merge, keyspaceId, startKey, endKey }: ShardRecord,
  isCurrent: (shardId: number) => boolean,
): boolean {
  const expected = merge?.into?.epoch;
  if (merge?.into === undefined || expected === undefined || clusterVersion.active < mergeVerdictVersion) return false;
  const left = shards.before(keyspaceId, startKey);
  const right = endKey.length === 0 ? undefined : shards.startingAt(keyspaceId, endKey);
  if (startKey.length > 0 && left?.endKey.equals(startKey) !== true) return false;
  if (endKey.length > 0 && right === undefined) return false;
  const target = shards.get(merge.into.shardId);
  if (target !== undefined) return epochIsNewer(target.epoch, expected);
  // The target was merged away, unless a recovery of placement has left an older record in its place.
  const neighbours = [left, right].filter((shard) => shard !== undefined);
  return (
    neighbours.every(({ shardId }) => isCurrent(shardId)) &&
    neighbours.some(({ epoch }) => epoch.version > expected.version)
  );
}

/**
 * Whether a descriptor is the left half of a split that must wait for the report of the right half. A late
 * report of a shard that was merged could otherwise fill the gap between them.
 */
export function uncoversMergedKeys({ shards, stores }: ClusterState, { shardId, keyspaceId, endKey }: Shard): boolean {
  const before = shards.get(shardId);
  if (before?.merge === undefined || before.merge.merged.length === 0) return false;
  if (endKey.length === 0 || !inRange(endKey, before.startKey, before.endKey)) return false;
  // After an unsafe recovery, the right half may never report.
  if (before.replicas.some(({ storeId }) => stores.get(storeId)?.state === 'tombstone')) return false;
  return shards.startingAt(keyspaceId, endKey) === undefined;
}
