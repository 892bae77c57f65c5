import type { CommitMergeCommand, PrepareMergeCommand } from '../../src/gen/skerry/v1/kv.js';
import { type MergedShard, type MergingInto, ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { epochOf, sameEpoch } from './descriptor.js';
import { mergedShardsMax } from '../limits.js';

/**
 * Merges: a shard (the source) becomes a part of its neighbour (the target). Rows are keyed by keyspace, so
 * no row moves. Sessions do.
 *
 *   source:  serving ──PrepareMerge, at index P──▶ merging ──┬─ the target took it in ──▶ tombstone
 *               ▲                                            │
 *               └──────────────── RollbackMerge ─────────────┘ the target cannot take it in any more
 *
 *   target:  at epoch E ──┬─ CommitMerge for E ──────────────▶ the union, with a version above both
 *                         └─ any other change of the epoch ──▶ never at E again
 *                            (a split, a membership change, ForbidMerge)
 *
 * The target's log decides. PrepareMerge names the target's epoch E, and CommitMerge takes effect at E only.
 * Epochs never come back. So the first change of the target after E either is the merge or rules it out.
 *
 * What must hold (INV-46), and why:
 *
 * 1. The source serves nothing once the target may serve its keys.
 *    - From P on, the source answers neither writes nor linearizable reads. Each read checks the descriptor
 *      again when it has its read point.
 *    - CommitMerge is proposed by a store whose replica of the source leads and has applied P. So every later
 *      read point of the source is at or above P, and the lease of any older leader ended before this leader
 *      was elected (INV-15).
 * 2. A replica of the target applies CommitMerge only where its store's replica of the source has applied P.
 *    - CommitMerge is proposed only once every replica of the source has P in its durable log (match).
 *      Membership does not change after P, so "every" stays every.
 *    - A replica of the source may have P and not know that it is committed. CommitMerge tells it
 *      (learnCommit). The target waits for it and applies nothing else until then (readiness 'later').
 *    - A store whose replica of the source is gone or lost its log cannot apply CommitMerge. Its replica of
 *      the target is quarantined, and placement replaces it (readiness 'never').
 * 3. On each store one engine batch has the target's new descriptor, its applied position, the merged
 *    sessions and the source's tombstone. The source's log is dropped only after that batch is synced. So a
 *    crash leaves either both shards as they were, to be merged again from the log, or the merged one.
 * 4. RollbackMerge is proposed only by a store that knows a state of the target beyond E in which the source
 *    is not among the merged shards (MergeState.merged, which splits and merges hand on). So a source that
 *    was taken in never serves again.
 * 5. A snapshot of the target taken after the merge names the source as merged. The store that installs it
 *    drops its replica of the source in the batch that begins the installation.
 *
 * How a merge is given up:
 *
 * - Once it has begun: with ForbidMerge for E in the target's log. Either ForbidMerge comes first, and
 *   CommitMerge is refused, or the other way round. The source's log could not decide this: a CommitMerge for
 *   E may already be in the target's log, uncommitted at a leader that nobody reaches. So the source waits
 *   while the target has no majority.
 * - Before it has begun: with ForbidMerge in the source's own log, since PrepareMerge names the source's
 *   epoch, too.
 *
 * Who drives it: placement asks for the beginning. From then on the store on which the source leads carries
 * it through (merge_driver.ts), so a merge that has begun ends without placement. Placement's CancelMerge
 * tells that store to give the merge up.
 */
export type MergeRefusal = 'epoch' | 'notAligned' | 'notNeighbours' | 'merging';

/** The descriptor of a source that stops serving with the entry at this index and term. */
export function prepareMerge(
  shard: Shard,
  { epoch, target }: PrepareMergeCommand,
  index: number,
  term: number,
): Shard | MergeRefusal {
  if (!sameEpoch(shard.epoch, epoch)) return 'epoch';
  if (target === undefined) return 'notNeighbours';
  const refusal = mergeRefusal(shard, target);
  if (refusal !== null) return refusal;
  const into: MergingInto = { shardId: target.shardId, epoch: { ...epochOf(target) }, index, term };
  return { ...nextVersion(shard), merge: { into, merged: [...mergedOf(shard)] } };
}

/** Why two shards cannot become one; null: they can. */
export function mergeRefusal(source: Shard, target: Shard): MergeRefusal | null {
  if (source.merge?.into !== undefined || target.merge?.into !== undefined) return 'merging';
  if (!areNeighbours(source, target)) return 'notNeighbours';
  return areAligned(source, target) ? null : 'notAligned';
}

/** The descriptor of a target that takes in a prepared source. */
export function commitMerge(
  target: Shard,
  { source }: CommitMergeCommand,
): { readonly shard: Shard; readonly source: Shard; readonly into: MergingInto } | MergeRefusal {
  const into = source?.merge?.into;
  if (source === undefined || into?.shardId !== target.shardId || !sameEpoch(into.epoch, target.epoch)) return 'epoch';
  const refusal = mergeRefusal({ ...source, merge: undefined }, target);
  if (refusal !== null) return refusal;
  const { confVer, version: own } = epochOf(target);
  const version = Math.max(own, epochOf(source).version) + 1;
  const below = isBelow(source, target);
  const merged = [...mergedOf(source), ...mergedOf(target), { shardId: source.shardId, version }];
  const shard: Shard = {
    ...target,
    startKey: Buffer.from(below ? source.startKey : target.startKey),
    endKey: Buffer.from(below ? target.endKey : source.endKey),
    epoch: { confVer, version },
    merge: { into: undefined, merged: merged.sort((a, b) => a.version - b.version).slice(-mergedShardsMax) },
  };
  return { shard, source, into };
}

/** The source serves again, if it waits for a merge at this epoch. */
export function rollbackMerge(shard: Shard, epoch: Shard['epoch']): Shard | MergeRefusal {
  if (shard.merge?.into === undefined || !sameEpoch(shard.epoch, epoch)) return 'epoch';
  return { ...nextVersion(shard), merge: { into: undefined, merged: [...mergedOf(shard)] } };
}

/** The target rules out any merge that was prepared for its epoch, unless that epoch is over already. */
export function forbidMerge(shard: Shard, epoch: Shard['epoch']): Shard | MergeRefusal {
  return sameEpoch(shard.epoch, epoch) ? nextVersion(shard) : 'epoch';
}

/** What a state of the target says about a merge that was prepared for it. */
export function findMergeOutcome(
  sourceId: number,
  into: MergingInto,
  target: Shard,
): 'open' | 'merged' | 'ruledOut' | 'forgotten' {
  const merged = mergedOf(target);
  if (merged.some(({ shardId }) => shardId === sourceId)) return 'merged';
  const { confVer, version } = epochOf(target);
  const asked = epochOf({ ...target, epoch: into.epoch });
  if (version < asked.version || confVer < asked.confVer || sameEpoch(target.epoch, into.epoch)) return 'open';
  const [oldest] = merged;
  const mayHaveForgotten = merged.length >= mergedShardsMax && oldest !== undefined && oldest.version > asked.version;
  return mayHaveForgotten ? 'forgotten' : 'ruledOut';
}

export function mergedOf(shard: Shard): readonly MergedShard[] {
  return shard.merge?.merged ?? [];
}

export function hasMerged(shard: Shard, sourceId: number): boolean {
  return mergedOf(shard).some(({ shardId }) => shardId === sourceId);
}

/** The source ends where the target begins. */
export function isBelow(source: Shard, target: Shard): boolean {
  return source.endKey.length > 0 && Buffer.compare(source.endKey, target.startKey) === 0;
}

function areNeighbours(a: Shard, b: Shard): boolean {
  if (a.keyspaceId !== b.keyspaceId || a.shardId === b.shardId) return false;
  return isBelow(a, b) || isBelow(b, a);
}

/** Both have replicas on the same stores, all of them voters. */
function areAligned(a: Shard, b: Shard): boolean {
  if (a.replicas.length !== b.replicas.length) return false;
  const stores = new Set(b.replicas.map((r) => r.storeId));
  const isVoter = ({ role }: Shard['replicas'][number]): boolean => role === ReplicaRole.VOTER;
  return a.replicas.every((r) => isVoter(r) && stores.has(r.storeId)) && b.replicas.every(isVoter);
}

/** A new epoch: versions only grow (INV-42). */
function nextVersion(shard: Shard): Shard {
  const { confVer, version } = epochOf(shard);
  return { ...shard, epoch: { confVer, version: version + 1 } };
}
