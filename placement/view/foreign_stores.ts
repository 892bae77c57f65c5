import { foreignStoreRetentionMs, foreignStoresMax } from '../limits.js';

export interface ForeignStore {
  readonly clusterId: number;
  readonly address: string;
}

/**
 * The stores of other clusters that have recently tried to open a session. They usually mean that this
 * placement service has lost its disks and has started a new cluster at the old addresses.
 */
export class ForeignStores {
  readonly #byAddress = new Map<string, ForeignStore & { readonly atMs: number }>();

  /** Records a call. Returns true if the store was not listed before. */
  recordCall(store: ForeignStore, nowMs: number): boolean {
    this.#expire(nowMs);
    const isKnown = this.#byAddress.has(store.address);
    if (!isKnown && this.#byAddress.size >= foreignStoresMax) return false;
    this.#byAddress.set(store.address, { ...store, atMs: nowMs });
    return !isKnown;
  }

  /** A member that did not know its cluster id yet has also recorded the stores of `ownClusterId`. */
  list(ownClusterId: number, nowMs: number, withinMs: number = foreignStoreRetentionMs): ForeignStore[] {
    this.#expire(nowMs);
    const stores = [...this.#byAddress.values()];
    return stores.filter(({ clusterId, atMs }) => clusterId !== ownClusterId && nowMs - atMs <= withinMs);
  }

  #expire(nowMs: number): void {
    for (const [address, { atMs }] of this.#byAddress) {
      if (nowMs - atMs > foreignStoreRetentionMs) this.#byAddress.delete(address);
    }
  }
}
