import { hostLabelKey, machineLabelKey } from '../../src/model/store_labels.js';
import type { StoreRecord } from '../state/state_records.js';
import { getOrInsert } from '../../src/base/maps.js';
import { replicaCountMax } from '../limits.js';
import { labelValue } from './rules/placement_rules.js';

/**
 * Three labels keep the replicas of a shard in separate failure domains.
 *
 * - `host` is a hard constraint: no two replicas share a host, because all stores on a machine fail with it.
 *   A store without this label counts as its own host.
 * - `machine` is a preference. A store without a `host` label sets it by itself. It is not a constraint,
 *   because a cluster for development has all of its stores on one machine.
 * - `zone`, or the label that the keyspace's policy names, is a preference: the replicas should span as many
 *   values as possible, and no value should have a majority. A policy may nest further labels in it
 *   (rules/refinements.ts).
 */
export function hostLabel(store: Pick<StoreRecord, 'storeId' | 'labels'>): string {
  return locate(store).host;
}

interface Site {
  readonly host: string;
  readonly machine: string;
}

/** The matcher compares these names for every replica, and building them each time would dominate it. */
const sites = new WeakMap<object, Site>();

function locate(store: Pick<StoreRecord, 'storeId' | 'labels'>): Site {
  return getOrInsert(sites, store, () => {
    const [host, machine] = [hostLabelKey, machineLabelKey].map(
      (key) => store.labels.find((l) => l.key === key)?.value,
    );
    // The NUL prefix keeps a generated name from colliding with a real label.
    const own = `\u0000store ${store.storeId}`;
    return { host: host ?? own, machine: host ?? (machine === undefined ? own : `\u0000machine ${machine}`) };
  });
}

export function distinctHosts(stores: readonly StoreRecord[]): number {
  return countDistinct(stores.map(hostLabel));
}

/** Counts the distinct values of a label. All stores without the label count as one value. */
export function distinctValues(stores: readonly StoreRecord[], label: string): number {
  return countDistinct(listValues(stores, label));
}

export function listValues(stores: readonly StoreRecord[], label: string): string[] {
  return stores.map((store) => labelValue(store, label) ?? '');
}

export function countDistinct(names: readonly string[]): number {
  // For the few replicas of a shard, a Set costs more than comparing all pairs.
  if (names.length > replicaCountMax) return new Set(names).size;
  return names.reduce((count, name, at) => count + Number(names.indexOf(name) === at), 0);
}

/** Returns the size of the largest group of stores that have the same value of a label. */
export function largestShare(stores: readonly StoreRecord[], label: string): number {
  return countMostFrequent(listValues(stores, label));
}

export function countMostFrequent(values: readonly string[]): number {
  let largest = 0;
  for (const value of values) {
    let count = 0;
    for (const other of values) if (other === value) count++;
    largest = Math.max(largest, count);
  }
  return largest;
}

/** Whether none of the other stores is on the same host. */
export function isOnSeparateHost(store: StoreRecord, others: readonly StoreRecord[]): boolean {
  const host = hostLabel(store);
  return others.every((other) => hostLabel(other) !== host);
}

/** Returns a name that is equal for the stores that are known to run on one machine. */
export function machineName(store: Pick<StoreRecord, 'storeId' | 'labels'>): string {
  return locate(store).machine;
}

/** Counts the other stores that run on the machine of `store`. */
export function countOnSameMachine(store: StoreRecord, others: readonly StoreRecord[]): number {
  const machine = machineName(store);
  return others.filter((other) => machineName(other) === machine).length;
}

/** Counts the pairs of stores that share a machine. An even spread over the machines has the fewest. */
export function countMachinePairs(stores: readonly StoreRecord[]): number {
  return countEqualPairs(stores.map(machineName));
}

export function countEqualPairs(names: readonly string[]): number {
  let pairs = 0;
  for (let at = 1; at < names.length; at++) {
    for (let earlier = 0; earlier < at; earlier++) if (names[earlier] === names[at]) pairs++;
  }
  return pairs;
}

/** The lowest possible result of countEqualPairs() for this many stores in this many locations. */
export function minEqualPairs(stores: number, locations: number): number {
  let pairs = 0;
  for (let at = 0; at < stores; at++) pairs += Math.floor(at / Math.max(1, locations));
  return pairs;
}
