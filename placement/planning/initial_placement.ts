import HashRing from 'hashring';
import { must } from '../../src/base/assert.js';
import { countOnSameMachine, distinctHosts, isOnSeparateHost } from './isolation.js';
import { compareFits, computeFit, findRegression, findViolation, type Fit } from './rules/fit.js';
import { selectBestRanked } from './rules/leader_rank.js';
import type { PlacementRules } from './rules/placement_rules.js';
import type { Steps } from '../paced_work.js';
import type { StoreRecord } from '../state/state_records.js';
import type { StoreLoad } from '../view/store_loads.js';
import { searchLayout } from './rules/search.js';
import { classifyStore, compileSlots, mayHold, type Slots } from './rules/slots.js';

/**
 * The input for placing the replicas of a new keyspace's shards. The algorithm has three parts:
 *
 * - A consistent-hash ring, weighted by capacity, gives each shard its own preference order of the stores.
 *   The order does not depend on the other shards.
 * - The matcher (rules/fit.ts) chooses among them.
 * - A cap per store makes the distribution even from the start, not only on average.
 */
export interface InitialPlacement {
  /** A different seed for each keyspace gives them different preference orders. */
  readonly seed: string;
  readonly shards: number;
  /** `rules.voters` is the number of replicas of each shard. */
  readonly rules: PlacementRules;
  /** The stores that accept replicas. */
  readonly loads: readonly StoreLoad[];
}

/** The stores that a shard takes from the ring, at a quadratic cost. The others follow in order. */
const ringStoresMax = 64;
/** The virtual nodes of a store. A cluster with more stores uses fewer, which bounds the cost of the ring. */
const vnodesPerStore = 40;

interface Bin {
  readonly store: StoreRecord;
  readonly load: StoreLoad;
  /** See classifyStore(). */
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
  const { shards, rules } = options;
  const slots = compileSlots(rules);
  // Nothing has to be copied yet, so the voters take all zones, even if the policy requires fewer.
  const widest = compileSlots({ ...rules, spreadOver: 0 });
  const loads = options.loads.filter(({ store }) => mayHold(slots, 'voter', store));
  const stores = options.loads.map(({ store }) => store);
  const goal = [slots, compileSlots({ ...rules, learners: [] })].find(
    (one) => searchLayout(one, stores).kind === 'found',
  );
  const replicaCount = rules.voters;
  if (distinctHosts(loads.map((l) => l.store)) < replicaCount) return null;
  const caps = fairCaps(loads, shards, replicaCount);
  const bins = new Map<number, Bin>();
  loads.forEach((load, i) =>
    bins.set(load.store.storeId, {
      store: load.store,
      load,
      location: classifyStore(slots, load.store),
      cap: caps[i] ?? 0,
      replicas: 0,
      leaders: 0,
    }),
  );
  const ring = buildRing(loads);
  const placed: Bin[][] = [];
  const reserved: (readonly StoreRecord[])[] = [];
  const locations = new Set([...bins.values()].map(({ location }) => location)).size;
  for (let i = 0; i < shards; i++) {
    const names = ring.range(`${options.seed}/${i}`, Math.min(loads.length, ringStoresMax));
    const preferred = names.map((name) => must(bins.get(parseNodeName(name)), 'a store of the ring'));
    const order = [...new Set([...preferred, ...bins.values()])];
    const first = { voters: toStores(chooseStores(order, widest, locations)), learners: [] };
    // The checkers add the learners later, but the voters must leave their stores free.
    const isIncomplete = goal !== undefined && findViolation(computeFit(goal, first)) !== null;
    const result = isIncomplete ? searchLayout(goal, [...toStores(order), ...stores], first) : null;
    const layout = result?.kind === 'found' ? result.layout : first;
    const chosen = layout.voters.map(({ storeId }) => must(bins.get(storeId), 'a store for voters'));
    reserved.push(layout.learners);
    for (const bin of chosen) bin.replicas++;
    placed.push(chosen);
    yield bins.size;
  }
  yield* balanceBins(placed, reserved, [...bins.values()], widest);
  const leaders = yield* chooseFirstLeaders(placed, rules);
  return placed.map((chosen, i) => {
    const first = must(leaders[i], 'a first leader');
    return [first, ...chosen.filter((bin) => bin !== first)].map((bin) => bin.store.storeId);
  });
}

function buildRing(loads: readonly StoreLoad[]): HashRing {
  const servers: Record<string, { weight: number }> = {};
  // The ring takes whole numbers. It only orders the stores, and the caps then give each its share.
  for (const { store, weight } of loads)
    servers[toNodeName(store.storeId)] = { weight: Math.max(1, Math.round(weight * 16)) };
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
 * Adds one store at a time: the one with the best fit, below its cap if possible, and first in the order.
 * `locations` is the number of different locations among the bins.
 */
function chooseStores(order: readonly Bin[], slots: Slots, locations: number): Bin[] {
  const chosen: Bin[] = [];
  while (chosen.length < slots.rules.voters) {
    const stores = toStores(chosen);
    /** Stores of one location differ only in their machines and caps, so few of them need the matcher. */
    const penalties = new Map<string, number>();
    let open = locations;
    let best: { bin: Bin; fit: Fit; isFull: boolean } | undefined;
    for (const bin of order) {
      const isFull = bin.replicas >= bin.cap;
      const lowest = penalties.get(bin.location) ?? Infinity;
      if (Number(isFull) >= lowest) continue;
      const penalty = 2 * countOnSameMachine(bin.store, stores) + Number(isFull);
      if (penalty >= lowest || !isOnSeparateHost(bin.store, stores)) continue;
      penalties.set(bin.location, penalty);
      const fit = computeFit(slots, { voters: [...stores, bin.store], learners: [] });
      if (best === undefined || (compareFits(fit, best.fit) || Number(isFull) - Number(best.isFull)) < 0)
        best = { bin, fit, isFull };
      if (penalty === 0 && --open === 0) break;
    }
    chosen.push(must(best, 'a free host').bin);
  }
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

/** Moves single replicas from stores above their share to stores below it, where the fit stays as good. */
function* balanceBins(
  placed: Bin[][],
  reserved: readonly (readonly StoreRecord[])[],
  bins: readonly Bin[],
  slots: Slots,
): Steps {
  let moved = true;
  for (let pass = 0; moved && pass < balancingPassesMax; pass++) {
    moved = false;
    for (const [at, chosen] of placed.entries()) {
      yield Math.ceil(bins.length / 8);
      for (const [i, from] of chosen.entries()) {
        const to = lessLoaded(chosen, reserved[at] ?? [], from, bins, slots);
        if (to === null) continue;
        chosen[i] = to;
        from.replicas--;
        to.replicas++;
        moved = true;
      }
    }
  }
}

function lessLoaded(
  chosen: readonly Bin[],
  learners: readonly StoreRecord[],
  from: Bin,
  bins: readonly Bin[],
  slots: Slots,
): Bin | null {
  const others = toStores(chosen.filter((other) => other !== from));
  const rate = ({ store }: Bin): Fit => computeFit(slots, { voters: [...others, store], learners });
  let before: Fit | undefined;
  let best: Bin | null = null;
  for (const bin of bins) {
    const share = (bin.replicas + 1) / bin.load.weight;
    if (share > (from.replicas - 1) / from.load.weight || chosen.includes(bin)) continue;
    if (best !== null && share >= (best.replicas + 1) / best.load.weight) continue;
    before ??= rate(from);
    if (findRegression(before, rate(bin)) === null) best = bin;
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
