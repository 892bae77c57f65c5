import { failedPrecondition, storeNotFound, type TypedError, withRemedy } from '../../../src/model/wire_errors.js';
import { storesMax } from '../../limits.js';
import { rejectPrecondition, TypedFailure } from '../../typed_failure.js';
import { RecordTable } from './record_table.js';
import type { StoreRecord } from '../state_records.js';

/** The registered stores, including tombstones, indexed by id, data directory and address. */
export class StoreTable extends RecordTable<StoreRecord> {
  readonly #idByDirectory = new Map<string, number>();
  readonly #idByAddress = new Map<string, number>();

  /** @throws TypedFailure StoreNotFound */
  find(storeId: number): StoreRecord {
    const store = this.byId.get(storeId);
    if (store === undefined) throw new TypedFailure(withRemedy(storeNotFound(storeId), 'see `skerry store list`'));
    return store;
  }

  /** Returns the stores that have not been removed, whether or not they are running. */
  withoutTombstones(): StoreRecord[] {
    return [...this.all()].filter(({ state }) => state !== 'tombstone');
  }

  /** Returns the known addresses of the stores that have not been removed. */
  addresses(): string[] {
    return this.withoutTombstones().flatMap(({ address }) => (address === '' ? [] : [address]));
  }

  atAddress(address: string): StoreRecord | undefined {
    return this.byId.get(this.#idByAddress.get(address) ?? 0);
  }

  withDirectory(directoryId: string): StoreRecord | undefined {
    return this.byId.get(this.#idByDirectory.get(directoryId) ?? 0);
  }

  /**
   * Finds a registering store by its id, or by its directory if the id is 0. Returns undefined for a new
   * store.
   * @throws TypedFailure if the store may not register
   */
  registrant(storeId: number, directoryId: string): StoreRecord | undefined {
    const store = storeId === 0 ? this.withDirectory(directoryId) : this.find(storeId);
    if (store === undefined) {
      if (this.byId.size >= storesMax)
        rejectPrecondition('TOO_MANY_STORES', `a cluster can have at most ${storesMax} stores: remove one first`);
      return undefined;
    }
    if (store.state === 'tombstone') throw new TypedFailure(storeRemoved(store.storeId));
    if (store.directoryId === directoryId) return store;
    const message = `store ${store.storeId} is registered with another data directory`;
    rejectPrecondition('DIRECTORY_MISMATCH', message);
  }

  delete({ storeId, address, directoryId }: StoreRecord): void {
    if (this.#idByAddress.get(address) === storeId) this.#idByAddress.delete(address);
    this.#idByDirectory.delete(directoryId);
    this.byId.delete(storeId);
  }

  put(store: StoreRecord): void {
    const before = this.byId.get(store.storeId);
    if (before !== undefined && this.#idByAddress.get(before.address) === store.storeId) {
      this.#idByAddress.delete(before.address);
    }
    if (store.address !== '') this.#idByAddress.set(store.address, store.storeId);
    this.byId.set(store.storeId, store);
    this.#idByDirectory.set(store.directoryId, store.storeId);
  }
}

export function storeRemoved(storeId: number): TypedError {
  const remedy = 'with an empty data directory it can join as a new one';
  return failedPrecondition('STORE_TOMBSTONE', `store ${storeId} was removed from the cluster; ${remedy}`);
}
