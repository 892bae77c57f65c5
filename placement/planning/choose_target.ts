import { getOrInsert } from '../../src/base/maps.js';
import { hasRefinedRules } from '../../src/model/placement_policy.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { Rejection, RejectionKind } from './blocking_reason.js';
import { countOnSameMachine, distinctValues, isOnSeparateHost } from './isolation.js';
import { replicaBaseBytes } from '../limits.js';
import { computeZoneExcess } from './rules/fit.js';
import { hasLeaderRules, leaderRank, neverRank, selectBestRanked } from './rules/leader_rank.js';
import { hasLabels, labelValue, type PlacementRules, spreadCounted } from './rules/placement_rules.js';
import { computePenalty, locationClass } from './rules/refinements.js';
import type { ShardRecord, StoreRecord } from '../state/state_records.js';
import { hasSpace, type StoreLoad, type StoreLoads } from '../view/store_loads.js';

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

/** The stores that hold the shard, except one that is about to lose its replica. */
export function holders(view: ClusterView, shard: ShardRecord, withoutStoreId: number): StoreRecord[] {
  return findStoreRecords(view, shard, (replica) => replica.storeId !== withoutStoreId);
}

/** The stores that hold a voter, or a replica that is becoming one. */
export function voterHolders(view: ClusterView, shard: ShardRecord, withoutStoreId: number): StoreRecord[] {
  return findStoreRecords(view, shard, (r) => r.role !== ReplicaRole.LEARNER && r.storeId !== withoutStoreId);
}

function findStoreRecords(
  view: ClusterView,
  shard: ShardRecord,
  requested: (replica: ShardRecord['replicas'][number]) => boolean,
): StoreRecord[] {
  const stores: StoreRecord[] = [];
  for (const replica of shard.replicas) {
    const store = requested(replica) ? view.state.stores.get(replica.storeId) : undefined;
    if (store !== undefined) stores.push(store);
  }
  return stores;
}

/** Returns why a store cannot accept a replica of any shard, or null if it can. */
export function findRejection(view: ClusterView, load: StoreLoad): RejectionKind | null {
  const { store } = load;
  if (load.acceptsReplicas) return null;
  if (store.state === 'draining') return 'draining';
  if (store.state === 'maintenance') return 'maintenance';
  if (!view.isPresent(store.storeId) || view.links.isUnreachable(store.storeId)) return 'unreachable';
  return 'diskFull';
}

/** The role of a new replica. */
export type TargetRole =
  { readonly for: 'voter' } | { readonly for: 'learner'; readonly on: PlacementRules['votersOn'] };

const asVoter: TargetRole = { for: 'voter' };

/** The store chosen for a new replica, or the reason why each store was rejected. */
export type TargetChoice =
  | { readonly store: StoreRecord; readonly rejected?: undefined }
  | { readonly store: null; readonly rejected: readonly Rejection[] };

/**
 * Chooses the best store for a new replica of the shard. The store must have the labels that the rules
 * require, and its host must not have another replica. Candidates are ranked by these criteria:
 *
 * 1. The store has the first leader rank, if no other voter has it.
 * 2. Its disk is not nearly full.
 * 3. The voters span as many zones as possible, and no zone has a majority.
 * 4. The voters are spread over the nested labels, and can succeed the leader (rules/refinements.ts).
 * 5. Its machine has the fewest voters.
 * 6. It has the lowest replica score.
 *
 * `withoutStoreId` is the store whose replica is being replaced, or 0.
 */
export function findTarget(
  view: ClusterView,
  shard: ShardRecord,
  withoutStoreId: number,
  loads: StoreLoads,
  role: TargetRole = asVoter,
): TargetChoice {
  const rules = view.effectiveRules(shard);
  const others = holders(view, shard, withoutStoreId);
  const voters = voterHolders(view, shard, withoutStoreId);
  const holderIds = new Set(shard.replicas.map((r) => r.storeId));
  const wantsLeaderLocation =
    role.for === 'voter' && hasLeaderRules(rules) && !voters.some((s) => leaderRank(rules, s) === 0);
  const labels = role.for === 'voter' ? rules.votersOn : role.on;
  const rejected: Rejection[] = [];
  const rankZone = zoneRanker(rules, voters);
  const findPenalty = role.for === 'voter' ? penaltyFinder(rules, voters) : () => 0;
  let best: StoreLoad | null = null;
  let bestRank = -1;
  let bestPenalty = 0;
  const isBetter = (load: StoreLoad, rank: number, penalty: number): boolean =>
    best === null || (rank - bestRank || bestPenalty - penalty || replicaScore(best) - replicaScore(load)) > 0;
  for (const load of loads.values()) {
    const { store } = load;
    const leaderLocation = wantsLeaderLocation && leaderRank(rules, store) === 0 ? leaderLocationRank : 0;
    const zones = rankZone(store);
    const space = hasSpace(load) ? 1 : 0;
    // If the policy requires a number of zones, zones take precedence over free space.
    const location = leaderLocation + (rules.spreadOver > 0 ? 2 * zones + space : zones + space * spaceRank);
    // In a large cluster this skips most stores before the costly checks. Once there is a candidate, their
    // rejections are not needed.
    const locationPenalty = findPenalty(store);
    if (!isBetter(load, location, locationPenalty)) continue;
    const kind =
      rejectionFor(view, load, holderIds, labels, others) ??
      (view.canCopyTo(shard.shardId, store.storeId) ? null : 'unreachable');
    if (kind !== null) {
      if (store.storeId !== withoutStoreId) rejected.push({ storeId: store.storeId, kind });
      continue;
    }
    // The fraction only decides between stores that are equal in all of the above.
    const penalty = locationPenalty + countOnSameMachine(store, voters) / (voters.length + 1);
    if (isBetter(load, location, penalty)) {
      best = load;
      bestRank = location;
      bestPenalty = penalty;
    }
  }
  return best === null ? { store: null, rejected } : { store: best.store };
}

/** Returns a function that rates the zones of the voters after adding a store, once per zone. */
function zoneRanker(rules: PlacementRules, voters: readonly StoreRecord[]): (store: StoreRecord) => number {
  const ranks = new Map<string | undefined, number>();
  return (store) => {
    const zone = labelValue(store, rules.spread);
    let rank = ranks.get(zone);
    if (rank === undefined) {
      const after = [...voters, store];
      rank = spreadCounted(rules, distinctValues(after, rules.spread)) - computeZoneExcess(rules, after);
      ranks.set(zone, rank);
    }
    return rank;
  };
}

/** Returns a function that computes the penalty of the voters after adding a store, once per location. */
function penaltyFinder(rules: PlacementRules, voters: readonly StoreRecord[]): (store: StoreRecord) => number {
  if (!hasRefinedRules(rules)) return () => 0;
  const penalties = new Map<string, number>();
  return (store) => {
    const name = locationClass(rules, store);
    return getOrInsert(penalties, name, () => computePenalty(rules, [...voters, store]));
  };
}

/** More than the number of zones that a shard's voters can be in. */
const spaceRank = 1_000;
const leaderLocationRank = 2 * spaceRank;

function rejectionFor(
  view: ClusterView,
  load: StoreLoad,
  holderIds: ReadonlySet<number>,
  labels: PlacementRules['votersOn'],
  others: readonly StoreRecord[],
): RejectionKind | null {
  if (holderIds.has(load.store.storeId)) return 'holdsReplica';
  if (!hasLabels(load.store, labels)) return 'labels';
  return findRejection(view, load) ?? (isOnSeparateHost(load.store, others) ? null : 'sharesHost');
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

/** The best-ranked candidates for leadership, unless they should never lead or rank below the leader. */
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
    return rank !== neverRank && rank <= fromRank;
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
