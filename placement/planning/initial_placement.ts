import HashRing from 'hashring';
import { must } from '../../src/base/assert.js';
import { hasRefinedRules } from '../../src/model/placement_policy.js';
import { countOnSameMachine, distinctHosts, distinctValues, isOnSeparateHost } from './isolation.js';
import { computeZoneExcess } from './rules/fit.js';
import { hasLeaderRules, leaderRank, selectBestRanked } from './rules/leader_rank.js';
import type { PlacementRules } from './rules/placement_rules.js';
import { computePenalty, locationClass } from './rules/refinements.js';
import type { Steps } from '../paced_work.js';
import type { StoreRecord } from '../state/state_records.js';
import type { StoreLoad } from '../view/store_loads.js';

/**
 * The input for placing the replicas of a new keyspace's shards. The algorithm has three parts:
 *
 * - A consistent-hash ring, weighted by capacity, gives each shard its own preference order of the stores.
 *   The order does not depend on the other shards.
 * - Host and zone constraints keep a shard's replicas apart.
 * - A cap per store makes the distribution even from the start, not only on average.
 */
export interface InitialPlacement {
  /** A different seed for each keyspace gives them different preference orders. */
  readonly seed: string;
  readonly shards: number;
  /** `rules.voters` is the number of replicas of each shard. */
  readonly rules: PlacementRules;
  /** The stores that accept replicas and have the labels that the rules require for voters. */
  readonly loads: readonly StoreLoad[];
}

/** The stores that a shard takes from the ring, at a quadratic cost. The others follow in order. */
const ringStoresMax = 64;
/** The virtual nodes of a store. A cluster with more stores uses fewer, which bounds the cost of the ring. */
const vnodesPerStore = 40;

interface Bin {
  readonly store: StoreRecord;
  readonly load: StoreLoad;
  /** See locationClass(). */
  readonly location: string;
  /** The maximum number of this keyspace's replicas that the store should have. */
  readonly cap: number;
  replicas: number;
  leaders: number;
}

/**
 * Returns the store ids of each shard, leader first, or null if there are fewer hosts than replicas. The cost
 * is the number of shards times the number of stores.
 */
export function* placeInSteps(options: InitialPlacement): Steps<number[][] | null> {
  const { loads, shards, rules } = options;
  const replicaCount = rules.voters;
  if (distinctHosts(loads.map((l) => l.store)) < replicaCount) return null;
  const caps = fairCaps(loads, shards, replicaCount);
  const bins = new Map<number, Bin>();
  loads.forEach((load, i) =>
    bins.set(load.store.storeId, {
      store: load.store,
      load,
      location: locationClass(rules, load.store),
      cap: caps[i] ?? 0,
      replicas: 0,
      leaders: 0,
    }),
  );
  const ring = buildRing(loads);
  const onePerLocation = [...new Map([...bins.values()].map((bin) => [bin.location, bin])).values()];
  const placed: Bin[][] = [];
  for (let i = 0; i < shards; i++) {
    const names = ring.range(`${options.seed}/${i}`, Math.min(loads.length, ringStoresMax));
    const preferred = names.map((name) => must(bins.get(parseNodeName(name)), 'a store of the ring'));
    const chosen = chooseStores([...new Set([...preferred, ...bins.values()])], rules, onePerLocation);
    for (const bin of chosen) bin.replicas++;
    placed.push(chosen);
    yield bins.size;
  }
  yield* balanceBins(placed, [...bins.values()], rules);
  const leaders = yield* chooseFirstLeaders(placed, rules);
  return placed.map((chosen, i) => {
    const first = must(leaders[i], 'a first leader');
    return [first, ...chosen.filter((bin) => bin !== first)].map((bin) => bin.store.storeId);
  });
}

function buildRing(loads: readonly StoreLoad[]): HashRing {
  const servers: Record<string, { weight: number }> = {};
  for (const load of loads) servers[toNodeName(load.store.storeId)] = { weight: Math.round(load.weight * 16) };
  const vnodes = Math.ceil(vnodesPerStore * Math.min(1, ringStoresMax / loads.length));
  return new HashRing(servers, 'md5', { 'max cache size': 1, 'vnode count': vnodes });
}

function toNodeName(storeId: number): string {
  return `store-${storeId}`;
}

function parseNodeName(name: string): number {
  return Number(name.slice('store-'.length));
}

/**
 * Computes each store's cap from its weight. A store holds at most one replica per shard, and any excess is
 * shared among the others.
 */
function fairCaps(loads: readonly StoreLoad[], shards: number, replicaCount: number): number[] {
  const caps = loads.map(() => 0);
  let open = loads.map((_, i) => i);
  let replicas = shards * replicaCount;
  for (;;) {
    const weight = open.reduce((sum, i) => sum + (loads[i]?.weight ?? 0), 0);
    const full = open.filter((i) => (replicas * (loads[i]?.weight ?? 0)) / weight >= shards);
    if (full.length === 0) {
      for (const i of open) caps[i] = Math.ceil((replicas * (loads[i]?.weight ?? 0)) / weight);
      return caps;
    }
    for (const i of full) caps[i] = shards;
    replicas -= full.length * shards;
    open = open.filter((i) => !full.includes(i));
    if (open.length === 0) return caps;
  }
}

/**
 * Chooses stores in preference order: first one of the first leader rank, then stores in different zones so
 * that no zone has a majority, on different machines, and below their cap where possible. The hosts are
 * always distinct.
 */
function chooseStores(order: readonly Bin[], rules: PlacementRules, onePerLocation: readonly Bin[]): Bin[] {
  const { voters: count, spread } = rules;
  const chosen: Bin[] = [];
  const take = (inZone: (bin: Bin) => boolean, allowed: (bin: Bin) => boolean): void => {
    // If no zone qualifies, the search would examine every store in vain.
    if (!onePerLocation.some(inZone)) return;
    for (const bin of order) {
      if (chosen.length === count) return;
      if (chosen.includes(bin) || !inZone(bin) || !allowed(bin) || !isOnSeparateHost(bin.store, toStores(chosen)))
        continue;
      chosen.push(bin);
      if (!onePerLocation.some(inZone)) return;
    }
  };
  /** Fills the machines evenly, and on each of them prefers stores below their cap. */
  const takeByMachine = (inZone: (bin: Bin) => boolean): void => {
    for (let sharing = 0; sharing < count; sharing++) {
      const fits = (bin: Bin): boolean => countOnSameMachine(bin.store, toStores(chosen)) <= sharing;
      take(inZone, (bin) => belowCap(bin) && fits(bin));
      take(inZone, fits);
    }
  };
  /** Takes one store at a time, from the locations with the lowest penalty that have one. */
  const takeByPenalty = (inZone: (bin: Bin) => boolean): void => {
    for (let before = -1; before < chosen.length && chosen.length < count;) {
      const taken = (before = chosen.length);
      const stores = toStores(chosen);
      const penalties = new Map(
        onePerLocation.filter(inZone).map((bin) => [bin.location, computePenalty(rules, [...stores, bin.store])]),
      );
      for (const penalty of [...new Set(penalties.values())].sort((a, b) => a - b)) {
        takeByMachine((bin) => chosen.length === taken && penalties.get(bin.location) === penalty);
      }
    }
  };
  const addsZone = (bin: Bin): boolean => {
    const stores = toStores(chosen);
    return distinctValues([...stores, bin.store], spread) > distinctValues(stores, spread);
  };
  const addsZoneExcess = (bin: Bin): boolean => {
    const stores = toStores(chosen);
    return computeZoneExcess(rules, [...stores, bin.store]) > computeZoneExcess(rules, stores);
  };
  const belowCap = (bin: Bin): boolean => bin.replicas < bin.cap;
  if (hasLeaderRules(rules)) {
    const leaderBins = order.filter((bin) => leaderRank(rules, bin.store) === 0);
    const leaderBin = leaderBins.find(belowCap) ?? leaderBins[0];
    if (leaderBin !== undefined) chosen.push(leaderBin);
  }
  const takeBest = hasRefinedRules(rules) ? takeByPenalty : takeByMachine;
  takeBest(addsZone);
  takeBest((bin) => !addsZoneExcess(bin));
  takeBest(() => true);
  return chosen;
}

function toStores(bins: readonly Bin[]): StoreRecord[] {
  return bins.map((bin) => bin.store);
}

/**
 * Maximum passes of the two balancing steps below. Each pass reduces the imbalance, and a few usually
 * suffice.
 */
const balancingPassesMax = 16;

/** Moves single replicas from stores above their share to stores below it, where hosts and zones allow. */
function* balanceBins(placed: Bin[][], bins: readonly Bin[], rules: PlacementRules): Steps {
  let moved = true;
  for (let pass = 0; moved && pass < balancingPassesMax; pass++) {
    moved = false;
    for (const chosen of placed) {
      yield Math.ceil(bins.length / 8);
      for (const [i, from] of chosen.entries()) {
        const to = lessLoaded(chosen, from, bins, rules);
        if (to === null) continue;
        chosen[i] = to;
        from.replicas--;
        to.replicas++;
        moved = true;
      }
    }
  }
}

function lessLoaded(chosen: readonly Bin[], from: Bin, bins: readonly Bin[], rules: PlacementRules): Bin | null {
  const { spread } = rules;
  const others = toStores(chosen.filter((other) => other !== from));
  const before = [...others, from.store];
  const zones = distinctValues(before, spread);
  const zoneExcess = computeZoneExcess(rules, before);
  const penalty = computePenalty(rules, before);
  const isPreferred = (store: StoreRecord): boolean => leaderRank(rules, store) === 0;
  // The only replica on a store of the first leader rank may move only to another such store.
  const isOnlyLeaderLocation = isPreferred(from.store) && !others.some(isPreferred);
  let best: Bin | null = null;
  for (const bin of bins) {
    const share = (bin.replicas + 1) / bin.load.weight;
    if (share > (from.replicas - 1) / from.load.weight || chosen.includes(bin)) continue;
    if (best !== null && share >= (best.replicas + 1) / best.load.weight) continue;
    if (isOnlyLeaderLocation && !isPreferred(bin.store)) continue;
    const after = [...others, bin.store];
    if (!isOnSeparateHost(bin.store, others) || distinctValues(after, spread) < zones) continue;
    if (countOnSameMachine(bin.store, others) > countOnSameMachine(from.store, others)) continue;
    if (computeZoneExcess(rules, after) <= zoneExcess && computePenalty(rules, after) <= penalty) best = bin;
  }
  return best;
}

/** Assigns each shard's leader to the store with the smallest share of leaders, then evens out the shares. */
function* chooseFirstLeaders(placed: readonly (readonly Bin[])[], rules: PlacementRules): Steps<Bin[]> {
  const successors = placed.map((chosen) => selectBestRanked(rules, chosen));
  const leaders = successors.map((chosen) => {
    const first = smallestShare(chosen);
    first.leaders++;
    return first;
  });
  let moved = true;
  for (let pass = 0; moved && pass < balancingPassesMax; pass++) {
    yield placed.length;
    moved = false;
    for (const [i, chosen] of successors.entries()) {
      const from = must(leaders[i], 'a first leader');
      const to = smallestShare(chosen);
      if (to.leaders + 1 > from.leaders - 1) continue;
      from.leaders--;
      to.leaders++;
      leaders[i] = to;
      moved = true;
    }
  }
  return leaders;
}

/** Compares the share of leaders in this keyspace first, then the number of leaders in all keyspaces. */
function smallestShare(chosen: readonly Bin[]): Bin {
  let smallest = must(chosen[0], 'a replica');
  for (const bin of chosen) {
    const share = bin.leaders - smallest.leaders;
    if (share < 0 || (share === 0 && bin.load.leaders < smallest.load.leaders)) smallest = bin;
  }
  return smallest;
}
