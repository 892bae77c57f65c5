import { retainBytes } from '../../src/base/retain_bytes.js';
import { getMarks, markMerge, mergeVersion, provesAbort } from '../../src/model/shard_lifecycle.js';
import { isLeftNeighbour, type MergePrecondition, unmetMergePrecondition } from '../../src/model/shard_rules.js';
import type { CommitMergeCommand, PrepareMergeCommand } from '../../src/gen/skerry/v1/kv.js';
import type { MergedShard, MergingInto, Shard } from '../../src/gen/skerry/v1/meta.js';
import { getEpoch, sameEpoch } from './descriptor.js';
import type { MergeBoundary } from './key_watermarks.js';
import { mergedShardsMax } from '../limits.js';
import { failWithoutMigration } from './unknown_command.js';

/**
 * The merge protocol: a shard (the source) is absorbed by its neighbour (the target). Rows are keyed by
 * keyspace, so they do not move. Only the sessions are moved.
 *
 *   source:  serving ──PrepareMerge, at index P──▶ merging ──┬─ the target absorbed it ──▶ tombstone
 *               ▲                                            │
 *               └──────────────── RollbackMerge ─────────────┘ the target can no longer absorb it
 *
 *   target:  at epoch E ──┬─ CommitMerge for E ──────────────▶ the union, with a version above both
 *                         └─ any other change of the epoch ──▶ never at E again
 *                            (a split, a membership change, ForbidMerge)
 *
 * The target's log decides the outcome. PrepareMerge records the target's epoch E, and CommitMerge applies
 * only at E. Epochs never repeat, so the first epoch change of the target after E either commits the merge or
 * aborts it.
 *
 * The safety properties (INV-46), and why they hold:
 *
 * 1. The source serves nothing once the target may serve its keys.
 *    - From P on, the source serves neither writes nor linearizable reads. Each read checks the descriptor
 *      again when it has its read index.
 *    - CommitMerge is proposed by a store that leads the source and has applied P. Every later read index of
 *      the source is therefore at or above P, and the lease of any older leader expired before this leader
 *      was elected (INV-15).
 * 2. A replica of the target applies CommitMerge only after the local replica of the source has applied P.
 *    - CommitMerge is proposed only when every replica of the source has P in its durable log (match). The
 *      membership cannot change after P, so this remains true.
 *    - A replica of the source may have P without knowing that it is committed. CommitMerge notifies it
 *      (learnCommit). Until it has applied P, the target applies nothing else (readiness 'later').
 *    - A store keeps its replica of the source while a neighbour may still absorb it (stale_replicas.ts).
 *      CommitMerge waits until every replica of the target is initialized, so that each store has one.
 *    - A store whose replica of the source lost its log cannot apply CommitMerge. Its replica of the target
 *      is quarantined, and placement replaces it (readiness 'never').
 * 3. On each store, one engine batch contains the target's new descriptor, its applied position, the merged
 *    sessions and the source's tombstone. The source's log is dropped only after that batch is synced. A
 *    crash thus leaves either the merged shard, or both original shards, which are merged again from the log.
 * 4. RollbackMerge is proposed only by a store that has seen a descriptor from after E in which the boundary
 *    between the two shards has survived (isMergeAborted). An absorbed source therefore never serves again.
 *    While the source waits, no other merge can remove that boundary, so the proof never disappears.
 * 5. A snapshot of the target taken after the merge overlaps the source at a higher version. A store that
 *    installs it drops its replica of the source in the first batch of the installation.
 *
 * A merge is aborted in one of two ways:
 *
 * - After PrepareMerge, by ForbidMerge for E in the target's log. Whichever of ForbidMerge and CommitMerge
 *   comes first wins, and the other is rejected. The source's log cannot decide this, because an unreachable
 *   leader of the target may already hold an uncommitted CommitMerge for E. The source therefore waits while
 *   the target has no quorum.
 * - Before PrepareMerge, by ForbidMerge in the source's own log, because PrepareMerge also specifies the
 *   source's epoch.
 *
 * Placement only starts a merge. The store that leads the source then drives it (merge_driver.ts), so a
 * prepared merge needs placement only if the target's keys leave that store. Placement's CancelMerge tells
 * the store to abort it.
 */
export type MergeRejection = 'epoch' | 'notAligned' | 'notNeighbours' | 'merging';

/** The descriptor of a source that stops serving with the entry at this index and term. */
export function prepareMerge(
  shard: Shard,
  { epoch, target }: PrepareMergeCommand,
  index: number,
  term: number,
): Shard | MergeRejection {
  if (!sameEpoch(shard.epoch, epoch)) return 'epoch';
  if (target === undefined) return 'notNeighbours';
  const rejection = findMergeRejection(shard, target);
  if (rejection !== null) return rejection;
  const isTargetLeft = isLeftNeighbour(target, shard);
  const into: MergingInto = { shardId: target.shardId, epoch: { ...getEpoch(target) }, index, term, isTargetLeft };
  return { ...nextVersion(shard), merge: { ...shard.merge, into, merged: [...mergedShards(shard)] } };
}

const rejections: Readonly<Record<MergePrecondition, MergeRejection>> = {
  notMerging: 'merging',
  neighbours: 'notNeighbours',
  notJoint: 'notAligned',
  sameStores: 'notAligned',
};

/** Returns the reason why two shards cannot be merged, or null. */
export function findMergeRejection(source: Shard, target: Shard): MergeRejection | null {
  const unmet = unmetMergePrecondition(source, target);
  return unmet === null ? null : rejections[unmet];
}

interface PreparedMerge {
  readonly source: Shard;
  readonly into: MergingInto;
}

/** Returns the source of a CommitMerge if the target can absorb it now. */
export function checkCommit(target: Shard, { source }: CommitMergeCommand): PreparedMerge | MergeRejection {
  const into = source?.merge?.into;
  if (source === undefined || into?.shardId !== target.shardId || !sameEpoch(into.epoch, target.epoch)) return 'epoch';
  return findMergeRejection({ ...source, merge: undefined }, target) ?? { source, into };
}

/** Returns the descriptor of a target after it absorbs a prepared source. */
export function commitMerge(
  target: Shard,
  command: CommitMergeCommand,
): (PreparedMerge & { readonly shard: Shard }) | MergeRejection {
  const prepared = checkCommit(target, command);
  if (typeof prepared === 'string') return prepared;
  const { source, into } = prepared;
  const version = mergeVersion(source, into);
  const [left, right] = isLeftNeighbour(source, target) ? [source, target] : [target, source];
  const merged = [...mergedShards(source), ...mergedShards(target), { shardId: source.shardId, version }];
  const shard: Shard = {
    ...target,
    startKey: retainBytes(left.startKey),
    endKey: retainBytes(right.endKey),
    epoch: { confVer: getEpoch(target).confVer, version },
    merge: {
      into: undefined,
      merged: merged.sort((a, b) => a.version - b.version).slice(-mergedShardsMax),
      marks: markMerge(left, right, version),
    },
  };
  return { shard, source, into };
}

export function findBoundary(source: Shard, target: Shard): MergeBoundary {
  const isSourceLeft = isLeftNeighbour(source, target);
  const [left, right] = isSourceLeft ? [source, target] : [target, source];
  return { key: Buffer.from(right.startKey), isSourceLeft, span: { startKey: left.startKey, endKey: right.endKey } };
}

/**
 * Whether a write was routed by a version of the shard that preceded its last merge. Its low watermark then
 * ignores the client's outstanding writes to the absorbed keys. The leader checks the version too, but it may
 * do so before it has applied a merge that is earlier in the log.
 */
export function isRoutedBeforeMerge(shard: Shard, shardVersion: number | undefined): boolean {
  return shardVersion !== undefined && shardVersion < getMarks(shard).mergedAt;
}

/** Returns the source to service if it is waiting for a merge at this epoch. */
export function rollbackMerge(shard: Shard, epoch: Shard['epoch']): Shard | MergeRejection {
  if (shard.merge?.into === undefined || !sameEpoch(shard.epoch, epoch)) return 'epoch';
  return { ...nextVersion(shard), merge: { ...shard.merge, into: undefined, merged: [...mergedShards(shard)] } };
}

/** Aborts any merge that was prepared for this epoch of the shard, unless the epoch has already changed. */
export function forbidMerge(shard: Shard, epoch: Shard['epoch']): Shard | MergeRejection {
  return sameEpoch(shard.epoch, epoch) ? nextVersion(shard) : 'epoch';
}

/** Whether a descriptor of any shard, and of any age, proves that a prepared merge can never commit. */
export function isMergeAborted(source: Shard, evidence: Shard): boolean {
  const into = source.merge?.into;
  if (into !== undefined && into.isTargetLeft === undefined) failWithoutMigration('a merge without marks');
  return provesAbort(evidence, source);
}

function mergedShards(shard: Shard): readonly MergedShard[] {
  return shard.merge?.merged ?? [];
}

/** Returns the descriptor with the next version. Versions never decrease (INV-42). */
function nextVersion(shard: Shard): Shard {
  const { confVer, version } = getEpoch(shard);
  return { ...shard, epoch: { confVer, version: version + 1 } };
}
