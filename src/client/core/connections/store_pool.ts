import type { Runtime } from '../../../base/runtime.js';
import type { Label, Store } from '../../../gen/skerry/v1/meta.js';
import type { ClusterTime } from '../cluster_time.js';
import type { Operation } from '../router/operation.js';
import type { Router } from '../router/router.js';
import type { StreamDial } from '../../../net/rpc/channel.js';
import { isInLocality, warnIfUnmatched } from './locality.js';
import { StoreConnection } from './store_connection.js';

export interface StoreTraffic extends Readonly<StoreConnection['stats']> {
  readonly storeId: number;
  readonly address: string;
}

interface PoolOptions {
  readonly runtime: Runtime;
  readonly dialStore: StreamDial;
  readonly token?: string | undefined;
  readonly locality: readonly Label[];
}

/** The connections to stores. They are opened on demand, at the latest addresses that placement reported. */
export class StorePool {
  /** How often a connection to a store has been established. */
  connectionsOpened = 0;
  readonly #cluster: { readonly clusterId: number; readonly time: ClusterTime };
  readonly #token: string | undefined;
  readonly #runtime: Runtime;
  readonly #dial: StreamDial;
  readonly #router: Router;
  readonly #locality: readonly Label[];
  readonly #labels = new Map<number, readonly Label[]>();
  readonly #addresses = new Map<number, string>();
  readonly #connections = new Map<number, StoreConnection>();

  constructor(
    cluster: { readonly clusterId: number; readonly time: ClusterTime },
    router: Router,
    { runtime, dialStore, token, locality }: PoolOptions,
  ) {
    this.#locality = locality;
    this.#token = token;
    this.#cluster = cluster;
    this.#runtime = runtime;
    this.#dial = dialStore;
    this.#router = router;
  }

  /** Records the stores' addresses, labels and health. A changed address closes the old connection. */
  learn(stores: readonly Store[]): void {
    for (const { storeId, address, labels, slowCause } of stores) {
      if (this.#locality.length > 0) this.#labels.set(storeId, labels);
      this.#router.stores.distances.setLocal(storeId, isInLocality(labels, this.#locality));
      this.#router.stores.setSlow(storeId, slowCause !== undefined);
      if (address === '') continue;
      this.#addresses.set(storeId, address);
      const connection = this.#connections.get(storeId);
      if (connection !== undefined && connection.address !== address) {
        this.#connections.delete(storeId);
        this.#router.stores.forgetStore(storeId);
        connection.close();
      }
    }
  }

  /** Warns if the client's locality matches none of the stores. Call it once they are all known. */
  checkLocality(): void {
    warnIfUnmatched(this.#locality, [...this.#labels.values()]);
  }

  send(storeId: number, operation: Operation): void {
    const connection = this.#connection(storeId);
    if (connection !== null) connection.send(operation);
    else {
      // Deferred to the next tick, because the router is not reentrant.
      this.#runtime.nextTurn(() => {
        this.#router.stores.markUnreachable(storeId, this.#runtime.nowMs());
        this.#router.handleFailure(operation, 'unreachable', `the address of store ${storeId} is not known`);
      });
    }
  }

  connect(storeId: number): void {
    this.#connection(storeId)?.connect();
  }

  probe(storeId: number): void {
    this.#connections.get(storeId)?.probe();
  }

  /** Probes one store per round, first those that the client has used. Returns false if it knows none. */
  probeAny(round: number): boolean {
    const storeIds = [...new Set([...this.#connections.keys(), ...this.#addresses.keys()])];
    const storeId = storeIds[round % storeIds.length];
    if (storeId !== undefined) this.#connection(storeId)?.probe();
    return storeId !== undefined;
  }

  withdraw(storeId: number, operation: Operation): void {
    this.#connections.get(storeId)?.withdraw(operation);
  }

  listOutstanding(): Operation[] {
    return [...this.#connections.values()].flatMap((connection) => connection.listOutstanding());
  }

  traffic(): StoreTraffic[] {
    return [...this.#connections.values()].map((c) => ({ storeId: c.storeId, address: c.address, ...c.stats }));
  }

  #connection(storeId: number): StoreConnection | null {
    const known = this.#connections.get(storeId);
    if (known !== undefined) return known;
    const address = this.#addresses.get(storeId);
    if (address === undefined) return null;
    const opened = (): void => {
      this.connectionsOpened++;
    };
    const { clusterId, time } = this.#cluster;
    const target = { clusterId, time, storeId, address, token: this.#token, opened };
    const connection = new StoreConnection(target, this.#dial(address), this.#runtime, this.#router);
    this.#connections.set(storeId, connection);
    return connection;
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }
}
