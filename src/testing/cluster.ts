import { AdminClient, connect, type ConnectOptions, type Kv, type KvOptions, SkerryClient } from '../client/index.js';

/** A store of a test cluster. */
export interface ClusterStore {
  /** The id of the store in the cluster. The first store has id 1. */
  readonly id: number;
  /** Kills the store's process immediately, as SIGKILL does. The data on its disk is kept. */
  kill(): Promise<void>;
  /** Pauses the store's process, as SIGSTOP does. Its connections stay open, but it does not respond. */
  stall(): Promise<void>;
  /** Restarts the store after `kill()` or resumes it after `stall()`. Resolves when it serves requests. */
  start(): Promise<void>;
}

/** Starts at the smallest possible key, a single zero byte. Keys cannot be empty. */
const allKeys = { start: Buffer.alloc(1) };

/** Deletes the keys one by one, because a hash keyspace does not support range deletes. */
async function deleteEach(client: SkerryClient): Promise<void> {
  const deletions: Promise<unknown>[] = [];
  for await (const { key } of client.scan({ fullScan: true })) deletions.push(client.delete(key));
  await Promise.all(deletions);
}

/** The common API of in-process and multi-process test clusters. */
export abstract class Cluster implements AsyncDisposable {
  readonly #clients = new Set<Kv>();

  /** The stores, ordered by id. */
  abstract readonly stores: readonly ClusterStore[];

  /**
   * The options that the code under test passes to its own `connect()`. `AdminClient` and `SkerryClient`
   * accept them too.
   */
  abstract get connection(): ConnectOptions;

  /**
   * Returns the time of the cluster in milliseconds since the Unix epoch. Compare `expiresAt` with this
   * instead of `Date.now()`, which does not follow `advance()`.
   */
  abstract now(): number;

  /** Stops the cluster and closes the clients that `connect()` created. `await using` calls this method. */
  abstract stop(): Promise<void>;

  /**
   * Connects a client. It uses the keyspace `default` unless the options name another one.
   * @throws SkerryError for the same reasons as the client's `connect()`
   */
  async connect<T = unknown>(options: Partial<KvOptions<T>> = {}): Promise<Kv<T>> {
    const kv = await connect<T>({ ...this.connection, ...options });
    this.#clients.add(kv);
    return kv;
  }

  /**
   * Resets the cluster for the next test: starts every store and empties all keyspaces. Clients stay
   * connected, but lose the locks that they still hold.
   * @throws SkerryError
   */
  async clear(): Promise<void> {
    await Promise.all(this.stores.map((store) => store.start()));
    const admin = await AdminClient.connect(this.connection);
    const keyspaces = await admin.listKeyspaces().finally(() => admin.close());
    await Promise.all(
      keyspaces.map(async ({ name, partitioning }) => {
        const client = await SkerryClient.connect({ ...this.connection, keyspace: name });
        const deleted = partitioning === 'hash' ? deleteEach(client) : client.deleteRange(allKeys);
        await deleted.finally(() => client.close());
      }),
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Closes the clients immediately. Their pending operations fail with CLIENT_CLOSED. */
  protected async closeClients(): Promise<void> {
    const clients = [...this.#clients];
    this.#clients.clear();
    for (const { raw } of clients) raw.close();
    await Promise.all(clients.map((kv) => kv.close()));
  }
}
