import type { StoreRecord } from '../state/state_records.js';

/**
 * Two labels keep the replicas of a shard in separate failure domains.
 *
 * - `host` is a hard constraint: no two replicas share a host, because all stores on a machine fail with it.
 *   A store without this label counts as its own host.
 * - `zone`, or the label that the keyspace's policy names, is a preference: the replicas should span as many
 *   values as possible, and no value should have a majority.
 */
export function hostLabel(store: Pick<StoreRecord, 'storeId' | 'labels'>): string {
  const label = store.labels.find((l) => l.key === 'host');
  // The NUL prefix keeps this generated name from colliding with a real label.
  return label === undefined ? `\u0000store ${store.storeId}` : label.value;
}

export function distinctHosts(stores: readonly StoreRecord[]): number {
  return new Set(stores.map(hostLabel)).size;
}

/** Counts the distinct values of a label. All stores without the label count as one value. */
export function distinctValues(stores: readonly StoreRecord[], label: string): number {
  return new Set(stores.map((store) => store.labels.find((l) => l.key === label)?.value ?? '')).size;
}

/** Returns the size of the largest group of stores that have the same value of a label. */
export function largestShare(stores: readonly StoreRecord[], label: string): number {
  const counts = new Map<string, number>();
  for (const store of stores) {
    const value = store.labels.find((l) => l.key === label)?.value ?? '';
    counts.set(value, (counts.get(value) ?? 0) + 1);
  }
  return Math.max(0, ...counts.values());
}

/** Whether none of the other stores is on the same host. */
export function isOnSeparateHost(store: StoreRecord, others: readonly StoreRecord[]): boolean {
  const host = hostLabel(store);
  return others.every((other) => hostLabel(other) !== host);
}
