import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { RejectionKind } from './blocking_reason.js';
import { replicaBaseBytes } from '../limits.js';
import { leaderRank, neverRank, selectBestRanked } from './rules/leader_rank.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import type { StoreLoad, StoreLoads } from '../view/store_loads.js';

/**
 * A store's usage per unit of weight, which balancing equalizes. A replica counts as 1 plus its size in units
 * of replicaBaseBytes, so shards of equal size are balanced by count, and others by bytes.
 */
export function replicaScore(load: StoreLoad): number {
  return storeUsage(load) / load.weight;
}

export function storeUsage(load: StoreLoad): number {
  return load.replicas + load.bytes / replicaBaseBytes;
}

/** What one replica of the shard adds to storeUsage(). */
export function shardUsage(view: ClusterView, shardId: number): number {
  return 1 + (view.status(shardId)?.approximateBytes ?? 0) / replicaBaseBytes;
}

/** Leaders cost CPU and no disk space, so their number is not weighted by capacity. */
export function leaderCount({ leaders }: StoreLoad): number {
  return leaders;
}

/** Returns why a store cannot accept a replica of any shard, or null if it can. */
export function findRejection(
  view: ClusterView,
  load: Pick<StoreLoad, 'store' | 'acceptsReplicas'>,
): RejectionKind | null {
  const { store } = load;
  if (load.acceptsReplicas) return null;
  if (store.state === 'draining') return 'draining';
  if (store.state === 'maintenance') return 'maintenance';
  if (!view.isPresent(store.storeId) || view.links.isUnreachable(store.storeId)) return 'unreachable';
  return 'diskFull';
}

/** Returns the first store with the lowest score, or null if the list is empty. */
export function findLowestScore(loads: readonly StoreLoad[], getScore: (load: StoreLoad) => number): StoreLoad | null {
  return loads.reduce<StoreLoad | null>((best, l) => (best === null || getScore(l) < getScore(best) ? l : best), null);
}

/** The stores that could take over leadership: their voter is caught up, and they accept leaders. */
function candidates(view: ClusterView, shard: ShardRecord, fromStoreId: number, loads: StoreLoads): StoreLoad[] {
  return shard.replicas.flatMap(({ storeId, role, replicaId }) => {
    const load = storeId === fromStoreId || role !== ReplicaRole.VOTER ? undefined : loads.get(storeId);
    return load?.acceptsLeaders === true && view.isCaughtUp(shard.shardId, replicaId) ? [load] : [];
  });
}

/**
 * The best-ranked candidates for a leader that may also stay, unless they should never lead, rank below the leader or
 * have just returned.
 */
export function eligibleSuccessors(
  { view, loads }: { readonly view: ClusterView; readonly loads: StoreLoads },
  shard: ShardRecord,
  fromStoreId: number,
): StoreLoad[] {
  const rules = view.effectiveRules(shard);
  const from = view.state.stores.get(fromStoreId);
  const fromRank = from === undefined ? neverRank : leaderRank(rules, from);
  return selectBestRanked(rules, candidates(view, shard, fromStoreId, loads)).filter(({ store }) => {
    const rank = leaderRank(rules, store);
    return rank !== neverRank && rank <= fromRank && !view.returning.has(store.storeId);
  });
}

/** Chooses a successor for a leader that has to go: by the policy's ranks, then by fewest leaders. */
export function chooseSuccessor(
  view: ClusterView,
  shard: ShardRecord,
  fromStoreId: number,
  loads: StoreLoads,
): StoreRecord | null {
  const successors = selectBestRanked(view.effectiveRules(shard), candidates(view, shard, fromStoreId, loads));
  return findLowestScore(successors, leaderCount)?.store ?? null;
}
