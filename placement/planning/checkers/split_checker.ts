import { formatSize } from '../../../src/base/format_size.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import type { Step } from '../../operators/step.js';
import type { ShardStatus } from '../../view/cluster_view.js';
import type { ShardSizes } from '../planning_settings.js';
import type { ShardRecord } from '../../state/state_records.js';
import type { PlanningContext } from '../planning_context.js';
import { findSaturation } from '../work_levels.js';
import { type CheckResult, repair, healthy } from './check_result.js';

const kind = 'split-shard';
export const boundarySplitKind = 'split-at-boundary';
/** An empty split key makes the store choose a key near the middle. */
const automaticSplitKey = Buffer.alloc(0);
/** The number of encoded tokens per slot. A shard of a hash keyspace consists of whole slots. */
const tokensPerSlot = 4;
/** A store with one shard of this share of its work stays the busiest if its other leaders move away. */
const dominantShareMin = 0.5;
/** A store that is nearly saturated itself cannot take more load. */
const spareSaturationMax = 0.8;

/**
 * Splits a shard that has too many bytes or keys, or that saturates its leader's store. Each split makes commits
 * cross shards, so a keyspace otherwise keeps the shards that it has. With `shards.per_store`, the thresholds are
 * scaled down: with a quarter of its target number of shards, they are a quarter of their values.
 *
 * For load, the leader's store splits at a key that divides the requests, and refuses if there is none. A
 * shard that has grown waits only until it reports its new size: with ascending keys, the last shard receives
 * all writes and is soon full again.
 */
export function checkSplit(context: PlanningContext, shard: ShardRecord): CheckResult {
  const { view, sizes } = context;
  const status = view.status(shard.shardId);
  const share = Math.min(1, view.state.shards.countShards(shard.keyspaceId) / context.targetShardCount(shard));
  if (status === undefined) return healthy;
  const isSizeFresh = status.sizeKnown && status.version === shard.epoch.version;
  const excessSize = isSizeFresh ? describeExcessSize(status, sizes, share) : null;
  const reason = excessSize ?? describeExcessLoad(status, sizes, share) ?? describeSaturation(context, shard);
  if (reason === null || maxParts(shard) < 2) return healthy;
  const desired = { kind, reason };
  if (context.isPaused('splits')) return { kind: 'deferred', desired, blocker: { kind: 'paused', activity: 'splits' } };
  const byLoad = excessSize === null;
  const blocker = byLoad
    ? context.operators.loadSplitBlocker(shard.shardId, view.nowMs)
    : context.operators.retryBlocker(shard.shardId, view.nowMs);
  if (blocker !== null) return { kind: 'deferred', desired, blocker };
  if (!isReadyToSplit(context, shard)) return { kind: 'deferred', desired, blocker: { kind: 'unhealthy' } };
  const leader = replicaOn(shard, view.findLeader(shard.shardId)?.leaderStoreId ?? 0);
  if (leader === undefined) return { kind: 'deferred', desired, blocker: { kind: 'noLeader' } };
  return repair(shard, kind, reason, [splitStep(shard, byLoad)]);
}

/**
 * Splits a shard at a boundary of a range or an override, whatever its size. The split does not wait for a
 * replica that needs repair, because each part must be repaired by its own rules.
 */
export function checkBoundary(context: PlanningContext, shard: ShardRecord, boundary: string): CheckResult {
  const { view, operators } = context;
  const { shardId } = shard;
  const splitKey = Buffer.from(boundary, 'hex');
  // Reasons are logged, so they never name a key.
  const desired = { kind: boundarySplitKind, reason: 'other rules begin within the shard' };
  if (context.isPaused('splits')) return { kind: 'deferred', desired, blocker: { kind: 'paused', activity: 'splits' } };
  const isReady = isReadyToSplit(context, {
    ...shard,
    replicas: shard.replicas.filter(({ replicaId }) => !view.isQuarantined(replicaId)),
  });
  const blocker = operators.retryBlocker(shardId, view.nowMs) ?? (isReady ? null : { kind: 'unhealthy' });
  if (blocker !== null) return { kind: 'deferred', desired, blocker };
  return repair(shard, desired.kind, desired.reason, [splitStep(shard, false, splitKey)]);
}

/**
 * A replica that misses a split may need a snapshot of both halves, so a split waits for one that lags. It
 * does not wait for a store that is down, whose replica may have nowhere to go for days.
 */
function isReadyToSplit({ view }: PlanningContext, { shardId, replicas }: ShardRecord): boolean {
  return replicas.every(
    ({ storeId, replicaId }) =>
      view.isDown(storeId) || (view.isConnected(storeId) && view.isCaughtUp(shardId, replicaId)),
  );
}

export function splitStep(
  { replicas, epoch }: ShardRecord,
  byLoad: boolean,
  splitKey: Buffer = automaticSplitKey,
): Step {
  return {
    kind: 'splitShard',
    splitKey,
    ...(byLoad && { byLoad }),
    newShardId: 0,
    newReplicaIds: replicas.map(() => 0),
    version: epoch.version,
  };
}

/** Whether a scheduler may split the shard at a key that divides its load now. */
export function mayDivideLoad(context: PlanningContext, shard: ShardRecord): boolean {
  const { view, operators, sizes } = context;
  if (sizes.splitWork === 0 || context.isPaused('splits')) return false;
  if ((findSaturation(view, view.findLeader(shard.shardId)?.leaderStoreId ?? 0) ?? 1) < 1) return false;
  return (
    maxParts(shard) >= 2 && view.isHealthy(shard) && operators.loadSplitBlocker(shard.shardId, view.nowMs) === null
  );
}

/** Describes the size threshold that the shard exceeds, or returns null if there is none. */
function describeExcessSize(status: ShardStatus, sizes: ShardSizes, share: number): string | null {
  const splitBytes = Math.ceil(sizes.splitBytes * share);
  const splitKeys = Math.ceil(sizes.splitKeys * share);
  const { approximateBytes, approximateKeys } = status;
  if (splitBytes > 0 && approximateBytes > splitBytes)
    return `${formatSize(approximateBytes)}, above ${formatSize(splitBytes)}`;
  if (splitKeys > 0 && approximateKeys > splitKeys) return `${approximateKeys} keys, above ${splitKeys}`;
  return null;
}

/** Describes the shard's load if it exceeds the threshold, or else returns null. */
function describeExcessLoad(status: ShardStatus, sizes: ShardSizes, share: number): string | null {
  const splitWork = Math.ceil(sizes.splitWork * share);
  const work = status.readsPerS + status.writesPerS;
  return splitWork > 0 && work > splitWork ? `${Math.round(work)} operations per second, above ${splitWork}` : null;
}

/**
 * Describes a saturated store whose load is mostly this shard, if another store could take a half. A smaller
 * shard is cheaper to move than to split (hot_shards.ts).
 */
function describeSaturation({ view, sizes, loads }: PlanningContext, { shardId }: ShardRecord): string | null {
  if (sizes.splitWork === 0 || !view.isHot(shardId)) return null;
  const leaderStoreId = view.findLeader(shardId)?.leaderStoreId ?? 0;
  const saturation = findSaturation(view, leaderStoreId) ?? 0;
  const work = view.shardOpsPerSecond(shardId) + (view.status(shardId)?.writesPerS ?? 0);
  if (saturation < 1 || work < view.usage.on(leaderStoreId).work * dominantShareMin) return null;
  const isRelief = (storeId: number): boolean =>
    loads.get(storeId)?.acceptsLeaders === true && (findSaturation(view, storeId) ?? 1) < spareSaturationMax;
  const relief = [...loads.keys()].find(isRelief);
  return relief === undefined ? null : `store ${leaderStoreId} is saturated, and store ${relief} is not`;
}

/** The number of parts into which the shard could be split, which is Infinity in an ordered keyspace. */
function maxParts(shard: ShardRecord): number {
  if (shard.partitioning !== Partitioning.HASH) return Infinity;
  const token = (key: Buffer, open: number): number => (key.length === 0 ? open : ((key[0] ?? 0) << 8) | (key[1] ?? 0));
  return (token(shard.endKey, 1 << 16) - token(shard.startKey, 0)) / tokensPerSlot;
}
