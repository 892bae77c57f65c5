import { formatSize } from '../../../src/base/format_size.js';
import type { ClusterView } from '../../view/cluster_view.js';
import type { NeighbourRejection, NeighbourRejectionKind } from '../blocking_reason.js';
import { isMerge } from '../../operators/operator.js';
import { mergeSteps } from '../../operators/plans.js';
import { findRegression, readLayout } from '../rules/fit.js';
import { mergedShareMax } from '../planning_settings.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace } from '../../view/store_loads.js';
import type { PlanningContext } from '../planning_context.js';
import { busyStoreWork, findSaturation } from '../work_levels.js';
import { type CheckResult, repair, healthy } from './check_result.js';
import { isSettled, ShardLayout } from '../shard_layout.js';

const kind = 'merge-shards';

/**
 * Merges a small shard into a neighbour. A keyspace never shrinks below the number of shards with which it
 * was created, or to which an ordered keyspace is split early. These rules keep merges from undoing splits:
 *
 * - The merged shard is at most half of every split threshold.
 * - A hot shard on a busy store is not merged, because it may have been split to relieve a store.
 * - A shard has a cooldown after a split or merge.
 * - A new placement leader may not know about recent splits, so it waits for one cooldown before it merges
 *   anything.
 */
export function checkMerge(context: PlanningContext, shard: ShardRecord): CheckResult {
  const { view, sizes } = context;
  const reason = findMergeReason(context, shard);
  if (reason === null || !hasSpareShards(context, shard)) return healthy;
  const desired = { kind, reason };
  if (context.isPaused('merges')) return { kind: 'deferred', desired, blocker: { kind: 'paused', activity: 'merges' } };
  if (view.ageMs < sizes.restMs) {
    const untilMs = view.nowMs - view.ageMs + sizes.restMs;
    return { kind: 'deferred', desired, blocker: { kind: 'resting', untilMs } };
  }
  const blocker = context.operators.reshapeBlocker(shard.shardId, view.nowMs);
  if (blocker !== null) return { kind: 'deferred', desired, blocker };
  if (!isStable(context, shard)) return { kind: 'deferred', desired, blocker: { kind: 'unhealthy' } };
  const rejected: NeighbourRejection[] = [];
  for (const neighbour of findNeighbours(view, shard)) {
    const { shardId } = neighbour;
    const rejection = findRejection(context, shard, neighbour);
    if (rejection === null) {
      return repair(shard, kind, `${reason}, next to shard ${shardId}`, mergeSteps(view, shard, neighbour));
    }
    rejected.push({ shardId, kind: rejection });
  }
  return { kind: 'deferred', desired, blocker: { kind: 'noNeighbour', rejected } };
}

/** Returns why the shard should be merged, or null. A size that no leader has reported is not small. */
function findMergeReason({ view, sizes, operators }: PlanningContext, { shardId }: ShardRecord): string | null {
  const status = view.status(shardId);
  if (status?.sizeKnown !== true || sizes.mergeBytes === 0) return null;
  if (!isWithinMergeLimit(view.shardOpsPerSecond(shardId), sizes.splitWork)) return null;
  if (status.approximateBytes < sizes.mergeBytes && status.approximateKeys < sizes.mergeKeys)
    return `less than ${formatSize(sizes.mergeBytes)} and ${sizes.mergeKeys} keys`;
  const isSpare = operators.wasSplitForLoad(shardId) && isWithinMergeLimit(status.approximateBytes, sizes.splitBytes);
  return isSpare ? 'it was split for load' : null;
}

/** Whether the keyspace has more than its minimum number of shards. Running merges count as complete. */
function hasSpareShards(context: PlanningContext, shard: ShardRecord): boolean {
  const { view, operators } = context;
  const { keyspaceId } = shard;
  const { state } = view;
  const initial = Math.max(state.keyspaces.get(keyspaceId)?.initialShards ?? Infinity, context.targetShardCount(shard));
  const count = state.shards.countShards(keyspaceId);
  if (count <= initial) return false;
  let merging = 0;
  for (const { plan } of operators.running()) {
    if (isMerge(plan) && state.shards.get(plan.shardId)?.keyspaceId === keyspaceId) merging++;
  }
  return count - merging > initial;
}

/** Whether the shard is settled and is not being merged. */
function isStable(context: PlanningContext, shard: ShardRecord): boolean {
  return isSettled(context, shard) && shard.merge?.into === undefined;
}

/** Whether a combined value stays within the allowed fraction of a split threshold. 0 means no threshold. */
function isWithinMergeLimit(combined: number, limit: number): boolean {
  return limit === 0 || combined <= limit * mergedShareMax;
}

/** Returns why the shard cannot be merged into the neighbour, or null if it can. */
function findRejection(
  context: PlanningContext,
  shard: ShardRecord,
  neighbour: ShardRecord,
): NeighbourRejectionKind | null {
  const { view, sizes, operators } = context;
  if (view.areSeparated(shard, neighbour)) return 'separated';
  const [ours, theirs] = [view.status(shard.shardId), view.status(neighbour.shardId)];
  if (ours === undefined || theirs?.sizeKnown !== true || !isStable(context, neighbour)) return 'unsound';
  const blocker = operators.reshapeBlocker(neighbour.shardId, view.nowMs);
  if (blocker !== null) return blocker.kind === 'resting' ? 'resting' : 'busy';
  const staysWhole =
    isWithinMergeLimit(ours.approximateBytes + theirs.approximateBytes, sizes.splitBytes) &&
    isWithinMergeLimit(ours.approximateKeys + theirs.approximateKeys, sizes.splitKeys) &&
    isWithinMergeLimit(
      view.shardOpsPerSecond(shard.shardId) + view.shardOpsPerSecond(neighbour.shardId),
      sizes.splitWork,
    );
  if (!staysWhole) return 'tooLarge';
  const storeId = view.findLeader(shard.shardId)?.leaderStoreId ?? 0;
  // The merged shard's leader also takes the load of the other half.
  const load = Math.max(view.usage.on(storeId).work / busyStoreWork(sizes), 2 * (findSaturation(view, storeId) ?? 0));
  const isBusy = sizes.splitWork > 0 && load > mergedShareMax;
  return isBusy && view.isHot(shard.shardId) ? 'hot' : locationRejection(context, shard, neighbour);
}

/** Returns why the shard's replicas cannot move to the neighbour's stores, or null if they can. */
function locationRejection(
  context: PlanningContext,
  shard: ShardRecord,
  neighbour: ShardRecord,
): NeighbourRejectionKind | null {
  const layout = new ShardLayout(context, shard);
  const [ours, theirs] = [layout.current, readLayout(context.view.state, neighbour)];
  if (ours.voters.length !== theirs.voters.length || ours.learners.length !== theirs.learners.length) return 'replicas';
  const voters = theirs.voters.filter((store) => !ours.voters.includes(store));
  const added = [...voters, ...theirs.learners.filter((store) => !ours.learners.includes(store))];
  const fit = layout.rate(theirs);
  if (fit.fillingDisks > 0 || added.some(({ storeId }) => !hasSpace(context.loads.get(storeId)))) return 'noRoom';
  return findRegression(layout.fit, fit) === null && voters.every((store) => layout.mayVoteOn(store))
    ? null
    : 'misplaced';
}

/** Returns the right and left neighbours, if they exist. */
function findNeighbours(view: ClusterView, shard: ShardRecord): ShardRecord[] {
  const { state } = view;
  const neighbours: ShardRecord[] = [];
  const right = shard.endKey.length === 0 ? undefined : state.shards.at(shard.keyspaceId, shard.endKey);
  if (right !== undefined) neighbours.push(right);
  const left = state.shards.before(shard.keyspaceId, shard.startKey);
  if (left !== undefined && left.endKey.equals(shard.startKey)) neighbours.push(left);
  return neighbours;
}
