import type { DecodedRow } from '../net/wire/row_codec.js';
import type {
  BatchWriteOptions,
  CountOptions,
  KeyLike,
  UserKeyRange,
  OperationOptions,
  ReadOptions,
  ScanOptions,
  SetOptions,
  ValueLike,
  WatchOptions,
} from './core/arguments.js';
import { checkOptionNames, noOptions, writeOptionNames } from './core/arguments.js';
import type { ClientStats, KnownShard } from './core/client_core.js';
import type { ConnectOptions } from './core/connect_options.js';
import { KeyspaceClient } from './core/keyspace_client.js';
import type { KeyspaceHistory } from './core/history/keyspace_history.js';
import type { ClientMutation } from './core/mutations.js';
import { guardTransaction, refuseIfNested, runCallback } from './core/nested_writes.js';
import type { KeyEntry, RawTransactionOptions, SwapResult, WriteAnswer, WriteRequest } from './core/raw_types.js';
import type { RawTransaction } from './core/transactions/raw_transaction.js';
import type { Committed } from './core/transactions/runner.js';
import type { KeyChange } from './core/watch/watch_part.js';

const transactionOptionNames: ReadonlySet<string> = new Set([...writeOptionNames, 'keys', 'report', 'after']);

// This class only decides what is public. Skerry's own modules use KeyspaceClient, and add their needs there.

/** The byte-level client. See index.ts for its guarantees. Methods throw or reject only with SkerryError. */
export class SkerryClient implements AsyncDisposable {
  /** The closed revisions and the change log of the keyspace. */
  readonly history: KeyspaceHistory;
  readonly #client: KeyspaceClient;
  #hasWarned = false;

  /** @internal Use connect(). */
  constructor(client: KeyspaceClient) {
    this.#client = client;
    this.history = client.history;
  }

  /**
   * Connects to the cluster and finds the keyspace. It then waits up to a second for the routes and a
   * session, so that operations do not depend on the placement service.
   * @throws SkerryError PLACEMENT_UNAVAILABLE, KEYSPACE_NOT_FOUND, FAILED_PRECONDITION (not bootstrapped),
   * INVALID_ARGUMENT
   */
  static async connect(options: ConnectOptions): Promise<SkerryClient> {
    return new SkerryClient(await KeyspaceClient.connect(options));
  }

  get clusterId(): number {
    return this.#client.clusterId;
  }

  /** The keyspace's id. A keyspace that is dropped and recreated gets a new id. */
  get keyspaceId(): number {
    return this.#client.keyspaceId;
  }

  /** Whether the keyspace is ordered. A hash keyspace is not, and does not support `start` or `end`. */
  get isOrdered(): boolean {
    return this.#client.isOrdered;
  }

  /** @internal The cluster time in milliseconds since the Unix epoch. */
  clusterTimeMs(): number {
    return Math.floor(this.#client.clusterTimeMs());
  }

  /** Returns counters since connect(), for benchmarks and tests. */
  stats(): ClientStats {
    return this.#client.stats();
  }

  /** Writes a value, and resolves with its revision once it is durable on a majority of the replicas. */
  set(key: KeyLike, value: ValueLike, options?: SetOptions): Promise<number> {
    return refuseIfNested(this.#client) ?? this.#client.set(key, value, options);
  }

  /** Deletes a key, whether or not it exists. Resolves with the revision of the write. */
  delete(key: KeyLike, options?: OperationOptions): Promise<number> {
    return refuseIfNested(this.#client) ?? this.#client.delete(key, options);
  }

  /** Replaces a value if it equals `expected`. In both `expected` and `value`, null means "no value". */
  compareAndSwap(
    key: KeyLike,
    expected: ValueLike | null,
    value: ValueLike | null,
    options?: OperationOptions,
  ): Promise<SwapResult> {
    return refuseIfNested(this.#client) ?? this.#client.compareAndSwap(key, expected, value, options);
  }

  /** Returns the value of a key, or null if the key does not exist. */
  get(key: KeyLike, options?: ReadOptions): Promise<Buffer | null> {
    return this.#client.get(key, options);
  }

  /** Returns the value of a key with its revision and expiry, or null if the key does not exist. */
  getEntry(key: KeyLike, options?: ReadOptions): Promise<DecodedRow | null> {
    return this.#client.getEntry(key, options);
  }

  /** Returns whether a key exists. */
  exists(key: KeyLike, options?: ReadOptions): Promise<boolean> {
    return this.#client.exists(key, options);
  }

  /** Returns the values of one instant in the order of `keys`, with null for missing keys. */
  batchGet(keys: readonly KeyLike[], options?: ReadOptions): Promise<(Buffer | null)[]> {
    return this.#client.batchGet(keys, options);
  }

  /** Like batchGet(), but includes revisions and expiry times. */
  getEntries(keys: readonly KeyLike[], options?: ReadOptions): Promise<(DecodedRow | null)[]> {
    return this.#client.getEntries(keys, options);
  }

  /**
   * Writes several keys. Without `atomic`, the batch is atomic only within each shard, and the last write to
   * a key wins. With `atomic`, either all mutations are applied or none, and `applied` is false if a
   * compareAndSwap failed.
   */
  batchWrite(mutations: readonly ClientMutation[], options?: BatchWriteOptions): Promise<{ applied: boolean }> {
    return refuseIfNested(this.#client) ?? this.#client.batchWrite(mutations, options);
  }

  /**
   * Applies the mutations atomically and at most once, if all checks pass. It takes one round trip if the
   * keys are in one shard, and two (two-phase commit) otherwise.
   *
   * A write without mutations verifies that all checked revisions were current at one point in time. With
   * `report`, `findings` has one result per mutation.
   * @throws SkerryError FAILED_PRECONDITION NOT_A_COUNTER or COUNTER_OVERFLOW, in which case nothing was
   * applied
   */
  write(request: WriteRequest, options?: OperationOptions): Promise<WriteAnswer> {
    // Invalid input must reach the call, which rejects it.
    const isCheck = !(request as WriteRequest | undefined)?.mutations?.length;
    return (isCheck ? null : refuseIfNested(this.#client)) ?? this.#client.write(request, options);
  }

  /**
   * Runs `body` as a strictly serializable transaction, and commits its writes. After a conflict, `body` runs
   * again, until the timeout. If it throws, nothing is written. See docs/transactions.md.
   */
  transaction<T>(
    body: (transaction: RawTransaction) => T | Promise<T>,
    options?: RawTransactionOptions,
  ): Promise<Committed<T>> {
    const client = this.#client;
    const attempt = (raw: RawTransaction): Promise<T> => runCallback(client, () => body(raw));
    return guardTransaction(client, async (guard) => {
      checkOptionNames(options ?? noOptions, transactionOptionNames);
      return await client.transaction(guard === undefined ? attempt : (raw) => guard(raw, () => attempt(raw)), options);
    });
  }

  /**
   * Scans all rows, or those with a prefix or between bounds. Rows come in key order in an ordered keyspace,
   * and in hash order in a hash keyspace. In a hash keyspace, a prefix without a {hash tag} scans the whole
   * keyspace, unless `fullScan: false` forbids that.
   *
   * `timeoutMs` applies to each page, and `deadline` to the whole scan.
   */
  scan(options?: ScanOptions): AsyncGenerator<KeyEntry, void, undefined> {
    return this.#client.scan(options);
  }

  /**
   * Counts the keys of a range at one instant. The stores count them, in pages of bounded size. `timeoutMs`
   * applies to each page, and `deadline` to the whole count.
   */
  count(options?: CountOptions): Promise<number> {
    return this.#client.count(options);
  }

  /**
   * Returns the cached shards of the keyspace, in key order. If the keyspace has more than `listedShards`
   * shards, these are only the ones that the client has used, and the first call emits a process warning.
   */
  shards(): readonly KnownShard[] {
    if (this.#client.isOnDemand && !this.#hasWarned) {
      this.#hasWarned = true;
      const remedy = 'use AdminClient.listShards(), or connect with listedShards: Infinity';
      process.emitWarning(`shards() returns only the shards that this client has used: ${remedy}`, {
        code: 'SKERRY_PARTIAL_SHARDS',
      });
    }
    return this.#client.shards();
  }

  /**
   * Watches a key, several keys or a range. It delivers the current state and then the changes (see
   * docs/client.md). The watch starts with the first next().
   * @throws SkerryError INVALID_ARGUMENT. The iteration fails with ABORTED, CLIENT_CLOSED or
   * KEYSPACE_NOT_FOUND, or with the last failure once `timeoutMs` has passed.
   */
  watch(
    what: KeyLike | readonly KeyLike[] | UserKeyRange,
    options?: WatchOptions,
  ): AsyncIterableIterator<readonly KeyChange[], undefined, undefined> & AsyncDisposable {
    return this.#client.watch(what, options);
  }

  /**
   * Deletes all keys with a prefix or between bounds. `timeoutMs` applies to the whole call.
   *
   * - A prefix or bound that is present but undefined is refused, and so is a range without any.
   * - The cost does not depend on the number of keys. Shards are processed one at a time, each atomically and
   *   at most once. After an error, some keys may have been deleted, so call it again.
   * - It is applied after this client's earlier writes to these keys, and its later ones wait for it.
   * - In a hash keyspace, only a prefix with a complete {hash tag} is a range. Other prefixes need
   *   `fullScan`, which scans the whole keyspace and deletes the keys individually.
   */
  deleteRange(range: UserKeyRange, options?: OperationOptions): Promise<void> {
    return refuseIfNested(this.#client) ?? this.#client.deleteRange(range, options);
  }

  /**
   * Waits up to a second for cross-shard writes to finish and release their locks. Call it before close(), or
   * other clients may have to wait for those keys.
   */
  settled(): Promise<void> {
    return this.#client.settled();
  }

  /** Closes all connections. Outstanding operations fail with CLIENT_CLOSED. The call is idempotent. */
  close(): void {
    this.#client.close();
  }

  /** Calls settled() and then close(). */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.settled();
    this.close();
    await this.#client.released;
  }
}
