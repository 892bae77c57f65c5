import type { ConnectOptions } from '../../client/core/connect_options.js';
import { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { closedError, SkerryError } from '../../client/errors.js';
import type { Scope } from '../../client/kv/entry.js';
import { createScope } from '../../client/kv/kv.js';
import { openKeyspacesMax } from './limits.js';

/** The client of one keyspace, and the number of calls that use it. */
export interface PooledKeyspace {
  readonly opened: Promise<Scope>;
  /** The result of `opened`, once it is known. */
  scope: Scope | null;
  users: number;
}

/**
 * Opens a client for each keyspace on its first use. Idle clients stay open, because they can serve calls
 * while placement is unavailable. Each is pinned to its keyspace, because permissions are granted by the
 * keyspace's id.
 */
export class KeyspacePool {
  readonly #cluster: () => ConnectOptions;
  readonly #keyspacesMax: number;
  /** In the order of their last use. */
  readonly #open = new Map<string, PooledKeyspace>();
  #isClosed = false;

  constructor(cluster: () => ConnectOptions, keyspacesMax = openKeyspacesMax) {
    this.#cluster = cluster;
    this.#keyspacesMax = keyspacesMax;
  }

  /**
   * Returns a keyspace's client, which stays open until the caller decrements `users`. With a token, the
   * client has the identity of that token.
   * @throws SkerryError
   */
  acquire(keyspace: string, token: string | undefined): PooledKeyspace {
    if (this.#isClosed) throw closedError();
    const name = `${token ?? ''} ${keyspace}`;
    let pooled = this.#open.get(name);
    if (pooled === undefined || pooled.scope?.client.isDropped === true) {
      this.#evict();
      pooled = this.#connect(name, { ...this.#cluster(), keyspace, token, pinKeyspace: true });
    }
    this.#open.delete(name);
    this.#open.set(name, pooled);
    pooled.users++;
    return pooled;
  }

  /** Waits until the locks of the last writes are resolved, and closes all clients. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#open].map(([name, pooled]) => this.#retire(name, pooled)));
  }

  #connect(name: string, options: ConnectOptions): PooledKeyspace {
    const opened = KeyspaceClient.connect(options).then((client) => {
      if (!this.#isClosed) return (pooled.scope = createScope(client));
      client.close();
      throw closedError();
    });
    const pooled: PooledKeyspace = { opened, scope: null, users: 0 };
    // The calls that wait for the client report the failure, and the next call tries again.
    opened.catch(() => this.#open.delete(name));
    return pooled;
  }

  /** Closes the clients of dropped keyspaces, and makes room for one more. */
  #evict(): void {
    for (const [name, pooled] of this.#open) {
      if (pooled.scope?.client.isDropped === true) void this.#retire(name, pooled);
    }
    if (this.#open.size < this.#keyspacesMax) return;
    const idle = [...this.#open].find(([, { scope, users }]) => scope !== null && users === 0);
    if (idle === undefined) {
      const message = `this store is serving calls for ${this.#open.size} other keyspaces: retry at another store`;
      throw new SkerryError('SERVER_BUSY', message, { retryable: true, details: { limit: 'gateway_keyspaces' } });
    }
    void this.#retire(...idle);
  }

  async #retire(name: string, { scope }: PooledKeyspace): Promise<void> {
    this.#open.delete(name);
    await scope?.client.settled();
    scope?.client.close();
  }
}
