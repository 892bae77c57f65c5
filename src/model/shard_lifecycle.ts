import { recoveryTermIncrement } from '../base/limits.js';
import type { BoundMarks, Epoch, MergingInto, Shard } from '../gen/skerry/v1/meta.js';
import { inRange } from './encoded_key.js';
import { isLeftNeighbour } from './shard_rules.js';

/*
 * The decisions that let shards and replicas outlive splits and merges. Each needs only descriptors, which
 * may be of any age. ARCHITECTURE.md gives the six rules, and test/lifecycle_model checks them with Spin
 * under the same names.
 *
 * They rest on one fact: every split and merge raises the version of all keys involved (INV-42). Of two
 * descriptors that share a key, the one with the higher version is therefore the later one.
 */

type Versioned = Pick<Shard, 'epoch'>;

function versionOf({ epoch }: Versioned): number {
  return epoch?.version ?? 0;
}

/** Returns the marks of a shard. Without stored marks, the latest merge may have removed either bound. */
export function getMarks({ merge }: Shard): BoundMarks {
  const mergedAt = merge?.merged.at(-1)?.version ?? 0;
  return merge?.marks ?? { mergedAt, startMark: mergedAt, endMark: mergedAt };
}

/** Returns the merge state of one half of a split, with the mark of its new bound. */
export function markSplit({ merge }: Shard, newBound: 'startMark' | 'endMark'): Shard['merge'] {
  if (merge?.marks === undefined) return merge;
  return { ...merge, marks: { ...merge.marks, [newBound]: merge.marks.mergedAt } };
}

/** Returns the marks of the union of two shards, which keeps their outer bounds. */
export function markMerge(left: Shard, right: Shard, mergedAt: number): BoundMarks {
  return { mergedAt, startMark: getMarks(left).startMark, endMark: getMarks(right).endMark };
}

/** Returns the version that the target gets if it absorbs this prepared source. */
export function mergeVersion(source: Shard, into: MergingInto): number {
  return Math.max(versionOf(source), versionOf(into)) + 1;
}

/** Whether a descriptor with keys of the target is past the only epoch at which the merge can commit. */
export function isPastEpoch(shard: Shard, expected: Epoch | undefined): boolean {
  const ahead = versionOf(shard) - (expected?.version ?? 0);
  return ahead > 0 || (ahead === 0 && (shard.epoch?.confVer ?? 0) > (expected?.confVer ?? 0));
}

/**
 * Rule 1: whether `neighbour` is past the expected epoch, and still has the boundary that the merge of
 * `source` would have removed. A split that restores the boundary after the merge gives it a higher mark.
 */
export function provesAbort(neighbour: Shard, source: Shard): boolean {
  const into = source.merge?.into;
  if (into === undefined || neighbour.keyspaceId !== source.keyspaceId) return false;
  const isLeft = isLeftNeighbour(neighbour, source);
  if (!isLeft && !isLeftNeighbour(source, neighbour)) return false;
  // The source's other boundary survives a commit too. Without `isTargetLeft`, only the id shows the side.
  const isOnTargetSide = isLeft === into.isTargetLeft || neighbour.shardId === into.shardId;
  const { startMark, endMark } = getMarks(neighbour);
  const hasSurvived = (isLeft ? endMark : startMark) < mergeVersion(source, into);
  return isOnTargetSide && isPastEpoch(neighbour, into.epoch) && hasSurvived;
}

/** Rule 2: whether `later` makes the record of another shard obsolete, because it has taken its start key. */
export function supersedes(later: Shard, record: Shard): boolean {
  if (later.shardId === record.shardId || versionOf(later) <= versionOf(record)) return false;
  return inRange(record.startKey, later.startKey, later.endKey);
}

/**
 * Rule 3: whether a snapshot may replace a local replica that it overlaps. An initialized replica gains keys
 * only by merges, so a shard whose start key it has gained was merged away. An empty replica may be the new
 * half of a split, and the other one its parent, or a source that its parent has yet to absorb.
 */
export function snapshotReplaces(snapshot: Shard, isInitialized: boolean, overlapped: Shard): boolean {
  return isInitialized && supersedes(snapshot, overlapped);
}

/** Rule 3: whether a local replica may still apply a merge, given placement's record for its start key. */
export function mayAbsorb(neighbour: Shard, record: Shard | undefined): boolean {
  return record === undefined || versionOf(neighbour) < versionOf(record);
}

/** Rule 5: returns the highest replica id that the tombstone of an empty replica must reject. */
export function emptyTombstoneId(replicaId: number, mayHaveVoted: boolean): number {
  return mayHaveVoted ? replicaId : replicaId - 1;
}

/**
 * Rule 6: whether a snapshot may take the rows of a local replica that it overlaps. A new half commits its first
 * entry only once a majority of its parent knows of the split's commit, so each majority of the parent has a replica
 * that can replace the rows. That does not hold for the source of a merge, whose rows its target needs.
 */
export function snapshotDisplaces(
  snapshot: Shard,
  hasCommitted: boolean,
  overlapped: Shard,
  mayBeSource: boolean,
): boolean {
  return hasCommitted && versionOf(snapshot) > versionOf(overlapped) && !mayBeSource;
}

/**
 * Rule 6: whether the snapshot of another shard may have keys of a displaced replica. The first commit of a half
 * must still prove that a majority has applied its split. An older snapshot is a delayed one, and the displaced
 * replica's own snapshot would take that replica for one that was merged away (rule 3).
 */
export function displacedAdmits(displaced: Shard, snapshot: Shard, hasCommitted: boolean): boolean {
  return hasCommitted && versionOf(snapshot) > versionOf(displaced);
}

/**
 * Rule 6: whether a new half that has committed nothing may install a snapshot, given the shard to its left on
 * this store and in placement. This store must be past the split, or the parent must have committed a later change,
 * which has told a majority that the split is committed.
 *
 * A recovery raises versions too, and may discard the half. After one, only placement decides, which withholds its
 * record until the discards are done. A record that has the half's keys never admits it.
 */
export function parentAdmits(half: Shard, local: Shard | undefined, record: Shard | undefined): boolean {
  const ahead = local === undefined ? -1 : versionOf(local) - versionOf(half);
  if (ahead >= 0 && ahead < recoveryTermIncrement) return true;
  return record !== undefined && isPastEpoch(record, half.epoch) && !supersedes(record, half);
}
