import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import type { ShardRoute } from '../../../gen/skerry/v1/meta.js';
import { redirectsMax } from '../../limits.js';
import type { Operation } from './operation.js';
import { retryTable, type FailureKind } from './retry_table.js';
import type { ShardCache } from './shard_cache.js';
import type { SessionWrites } from './session_writes.js';
import { isReplicaRead, type StoreChoice } from './store_choice.js';

/** Updates the route cache from a failed attempt. */
export function learnRoutes(
  cache: ShardCache,
  writes: SessionWrites,
  operation: Operation,
  kind: FailureKind,
  reply: ErrorReply | null,
): void {
  const shard = operation.shard;
  if (shard === null) return;
  const detail = reply?.detail;
  if (detail?.$case === 'notLeader' || detail?.$case === 'undetermined') {
    cache.invalidateLeader(shard.shardId, operation.storeId);
    const leader = detail.value.leaderStoreId;
    const term = detail.$case === 'notLeader' ? detail.value.term : shard.term;
    if (leader !== operation.storeId) cache.applyLeader(shard.shardId, leader, term);
  } else if (detail?.$case === 'epochNotMatch') {
    for (const current of detail.value.currentShards) writes.unassign(cache.applyShard(current));
  } else if (detail?.$case === 'keyNotInShard') {
    writes.unassign([cache.forget(shard.shardId)]);
  } else if (retryTable[kind].action === 'refresh') {
    cache.invalidateLeader(shard.shardId, operation.storeId);
  }
}

/** Replaces the cached routes that the results of a lookup keep contradicting. */
export function settleDisputes(
  cache: ShardCache,
  writes: SessionWrites,
  routes: readonly ShardRoute[],
  nowMs: number,
): void {
  for (const route of routes) {
    const evicted = route.shard === undefined ? [] : cache.evictDisputed(route.shard, nowMs);
    if (evicted.length === 0) continue;
    cache.applyRoute(route);
    writes.unassign(evicted);
  }
}

/** Whether the failure yielded a new route or leader, so that an immediate retry is worthwhile. */
export function canRetryImmediately(
  cache: ShardCache,
  stores: StoreChoice,
  operation: Operation,
  kind: FailureKind,
): boolean {
  if (operation.attemptsSinceBackoff > redirectsMax) return false;
  const contacted = operation.shard;
  const now = operation.locate(cache);
  if (now === null || contacted === null) return true;
  if (now.shardId !== contacted.shardId || now.version !== contacted.version || now.confVer !== contacted.confVer)
    return true;
  if (isReplicaRead(operation)) return stores.hasUntried(now, operation);
  if (kind === 'connectionLost' || kind === 'unreachable') return stores.hasOther(now, operation);
  const leader = now.leaderStoreId;
  return leader !== 0 && leader !== operation.storeId && !stores.isLost(leader);
}

/** Whether the response names a leader that is not a known replica, which means that the route is stale. */
export function namesUnknownLeader(operation: Operation, reply: ErrorReply | null): boolean {
  const named = reply?.detail?.$case === 'notLeader' ? reply.detail.value.leaderStoreId : 0;
  return named !== 0 && operation.shard?.replicas.some((r) => r.storeId === named) === false;
}
