import { partitioningHash, toMapKey } from '../base/encoded_key.js';
import { scanRowsMax } from '../base/limits.js';
import {
  anyRevision,
  type CopyOp,
  type CopyPage,
  type KeyRow,
  type Mutation,
  type WriteResult,
} from '../wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../wire/row_codec.js';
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
} from './arguments.js';
import * as check from './arguments.js';
import { Signals } from './abort_signals.js';
import { atomicWrite, type BatchContext, batchGet, batchWrite, toBatchItem } from './router/batch.js';
import type { ClientCore, ClientStats, KnownShard } from './client_core.js';
import { KeyspaceBinding } from './keyspace_binding.js';
import { invalidArgument } from './errors.js';
import { KeyspaceHistory } from './history/keyspace_history.js';
import * as limits from './limits.js';
import { noKeys, type OperationInit, WriteOperation } from './router/operation.js';
import { copyOperation, existsOperation, getOperation } from './router/repeatable_operations.js';
import { deleteRange } from './delete_range.js';
import { mutationBytes, readsValue, toWireMutation, type ClientMutation } from './mutations.js';
import { countRows } from './router/range_count.js';
import { scanPages } from './router/range_scan.js';
import { parseSubject, Watch } from './watch/watch.js';
import type { KeyChange } from './watch/watch_part.js';
import { type ConnectOptions, toCoreOptions } from './connect_options.js';
import {
  type KeyEntry,
  type RawTransactionOptions,
  type SwapResult,
  transactionOptionNames,
  type WriteAnswer,
  type WriteRequest,
} from './raw_types.js';
import { listKeys, nameWrite, shouldTrace, trace } from './tracing.js';
import { bypassQueues, commitAtomically } from './transactions/commit.js';
import type { RawTransaction } from './transactions/raw_transaction.js';
import { type Committed, TransactionRunner } from './transactions/runner.js';

const { noOptions } = check;
type Reject = OperationInit['reject'];

/** The byte-level client. See index.ts for its guarantees. Methods throw or reject only with SkerryError. */
export class SkerryClient {
  /** The closed revisions and the change log of the keyspace. */
  readonly history: KeyspaceHistory;
  readonly #binding: KeyspaceBinding;
  /** Created for the first transaction, and again after the keyspace was replaced. */
  #runner: TransactionRunner | null = null;
  readonly #watches = new Signals<Watch>((watch, reason) => watch.abort(reason));

  private constructor(binding: KeyspaceBinding) {
    this.#binding = binding;
    this.history = new KeyspaceHistory(binding);
  }

  get #core(): ClientCore {
    return this.#binding.core;
  }

  /**
   * Connects to the cluster and finds the keyspace. It then waits up to a second for the routes and a
   * session, so that operations do not depend on the placement service.
   * @throws SkerryError PLACEMENT_UNAVAILABLE, KEYSPACE_NOT_FOUND, FAILED_PRECONDITION (not bootstrapped),
   * INVALID_ARGUMENT
   */
  static async connect(options: ConnectOptions): Promise<SkerryClient> {
    const coreOptions = toCoreOptions(options);
    return new SkerryClient(await KeyspaceBinding.connect(coreOptions, options.pinKeyspace === true));
  }

  get clusterId(): number {
    return this.#core.clusterId;
  }

  /** The keyspace's id. A keyspace that is dropped and recreated gets a new id. */
  get keyspaceId(): number {
    return this.#core.keyspace.keyspaceId;
  }

  /** Whether the keyspace is ordered. A hash keyspace is not, and does not support `start` or `end`. */
  get isOrdered(): boolean {
    return this.#core.keyspace.partitioning !== partitioningHash;
  }

  /** Returns counters since connect(), for benchmarks and tests. */
  stats(): ClientStats {
    return this.#core.stats();
  }

  /** Writes a value, and resolves with its revision once it is durable on a majority of the replicas. */
  set(key: KeyLike, value: ValueLike, options: SetOptions = noOptions): Promise<number> {
    if (shouldTrace()) return trace(this.#core, 'set', [key], () => this.set(key, value, options));
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.setOptionNames);
      const { tag = 0, expireInMs = 0 } = options;
      const mutation = toWireMutation({ type: 'set', key, value, tag, expireInMs });
      this.#write(mutation, options, ({ revision }) => resolve(revision), reject);
    });
  }

  /** Deletes a key, whether or not it exists. Resolves with the revision of the write. */
  delete(key: KeyLike, options: OperationOptions = noOptions): Promise<number> {
    if (shouldTrace()) return trace(this.#core, 'delete', [key], () => this.delete(key, options));
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.writeOptionNames);
      this.#write(
        { kind: 'delete', key: check.validateKey(key) },
        options,
        ({ revision }) => resolve(revision),
        reject,
      );
    });
  }

  /** Replaces a value if it equals `expected`. In both `expected` and `value`, null means "no value". */
  compareAndSwap(
    key: KeyLike,
    expected: ValueLike | null,
    value: ValueLike | null,
    options: OperationOptions = noOptions,
  ): Promise<SwapResult> {
    if (shouldTrace())
      return trace(this.#core, 'compareAndSwap', [key], () => this.compareAndSwap(key, expected, value, options));
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.writeOptionNames);
      const mutation = toWireMutation({ type: 'compareAndSwap', key, expected, value });
      this.#write(mutation, options, ({ applied, current }) => resolve({ swapped: applied, current }), reject);
    });
  }

  // Called within a promise's executor, so that an exception becomes a rejection.
  #write(mutation: Mutation, options: OperationOptions, resolve: (result: WriteResult) => void, reject: Reject): void {
    this.#runner?.checkWrite([mutation], keyOf);
    if (!this.#binding.isStale) this.#submitWrite(mutation, options, resolve, reject);
    else this.#afterRebind(() => this.#submitWrite(mutation, options, resolve, reject), reject);
  }

  #afterRebind(submit: () => void, reject: Reject): void {
    this.#binding.rebind().then(submit).catch(reject);
  }

  #submitWrite(
    mutation: Mutation,
    options: OperationOptions,
    resolve: (result: WriteResult) => void,
    reject: Reject,
  ): void {
    const init = this.#init(mutation.key, mutationBytes(mutation), options, reject);
    this.#core.submit(new WriteOperation(init, noKeys, [mutation], resolve), options.signal);
  }

  /** Returns the value of a key, or null if the key does not exist. */
  get(key: KeyLike, options: ReadOptions = noOptions): Promise<Buffer | null> {
    if (shouldTrace()) return trace(this.#core, 'get', [key], () => this.get(key, options));
    return new Promise((resolve, reject) => {
      this.#getRow(key, options, (row) => resolve(row === null ? null : decodeRow(row).value), reject);
    });
  }

  /** Returns the value of a key with its revision and expiry, or null if the key does not exist. */
  getEntry(key: KeyLike, options: ReadOptions = noOptions): Promise<DecodedRow | null> {
    if (shouldTrace()) return trace(this.#core, 'get', [key], () => this.getEntry(key, options));
    return new Promise((resolve, reject) => {
      this.#getRow(key, options, (row) => resolve(row === null ? null : decodeRow(row)), reject);
    });
  }

  /**
   * Reads synchronously from the local store (`ownStore`). Returns undefined if that store cannot serve the
   * read immediately. The result is valid only until other work runs, so use or copy it right away.
   */
  getEntryNow(key: Buffer): DecodedRow | null | undefined {
    const row = this.#core.getNow(key);
    return row === null || row === undefined ? row : decodeRow(row);
  }

  #getRow(key: KeyLike, options: ReadOptions, resolve: (row: Buffer | null) => void, reject: Reject): void {
    if (!this.#binding.isStale) this.#submitGet(key, options, resolve, reject);
    else this.#afterRebind(() => this.#submitGet(key, options, resolve, reject), reject);
  }

  #submitGet(key: KeyLike, options: ReadOptions, resolve: (row: Buffer | null) => void, reject: Reject): void {
    check.checkOptionNames(options, check.readOptionNames);
    const userKey = check.validateKey(key);
    const init = this.#init(userKey, userKey.length, options, reject);
    this.#core.submit(getOperation(init, userKey, resolve), options.signal);
  }

  /** Returns whether a key exists. */
  async exists(key: KeyLike, options: ReadOptions = noOptions): Promise<boolean> {
    if (shouldTrace()) return trace(this.#core, 'exists', [key], () => this.exists(key, options));
    if (this.#binding.isStale) await this.#binding.rebind();
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.readOptionNames);
      const userKey = check.validateKey(key);
      const init = this.#init(userKey, userKey.length, options, reject);
      this.#core.submit(existsOperation(init, userKey, resolve), options.signal);
    });
  }

  #init(userKey: Buffer, bytes: number, options: ReadOptions, reject: Reject): OperationInit {
    return {
      key: this.#core.encodedKey(userKey),
      consistency: check.parseConsistency(options.consistency),
      deadlineMs: this.#deadlineMs(options),
      bytes,
      reject,
    };
  }

  #deadlineMs(options: OperationOptions): number {
    return check.computeDeadlineMs(this.#timeLimits(options), this.#core.runtime);
  }

  #timeLimits(options: OperationOptions): check.TimeLimits {
    return check.resolveTimeLimits(options, this.#core.timeoutMs, this.#core.runtime);
  }

  /**
   * Returns the values in the order of `keys`, with null for missing keys. The keys of one shard are read
   * from a consistent snapshot, up to 16 MiB.
   */
  async batchGet(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(Buffer | null)[]> {
    return (await this.getEntries(keys, options)).map((entry) => entry?.value ?? null);
  }

  /** Like batchGet(), but includes revisions and expiry times. */
  async getEntries(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(DecodedRow | null)[]> {
    if (shouldTrace()) return trace(this.#core, 'getMany', keys, () => this.getEntries(keys, options));
    if (this.#binding.isStale) await this.#binding.rebind();
    check.checkOptionNames(options, check.readOptionNames);
    checkBatchSize(keys.length, 'keys');
    const userKeys = keys.map((key) => check.validateKey(key));
    const context = this.#batchContext(options);
    const distinct = new Map(userKeys.map((userKey) => [toMapKey(userKey), userKey]));
    const items = [...distinct.values()].map((userKey) => toBatchItem(this.#core, userKey, userKey));
    const found = new Map<string, DecodedRow>();
    for (const { key, row } of await batchGet(context, items)) found.set(toMapKey(key), decodeRow(Buffer.from(row)));
    return userKeys.map((userKey) => found.get(toMapKey(userKey)) ?? null);
  }

  /**
   * Like getEntries(), but reads a consistent snapshot across shards. It locks the keys, which blocks writers
   * for three round trips.
   */
  async getLocked(keys: readonly KeyLike[], options: OperationOptions = noOptions): Promise<(DecodedRow | null)[]> {
    if (this.#binding.isStale) await this.#binding.rebind();
    check.checkOptionNames(options, check.writeOptionNames);
    checkBatchSize(keys.length, 'keys', true);
    const userKeys = keys.map((key) => check.validateKey(key));
    const items = userKeys.map((key) => toBatchItem(this.#core, key, null));
    const checks = userKeys.map((key) => ({ key, revision: anyRevision }));
    const context = this.#batchContext(options);
    const areInOneShard = (): boolean => this.#core.areInOneShard(items.map(({ encodedKey }) => encodedKey));
    for (;;) {
      const found: (DecodedRow | null)[][] = [];
      const read = async (): Promise<void> => void found.push(await this.getEntries(keys, options));
      await atomicWrite(context, items, { checks }, { whileLocked: read });
      const last = found.at(-1);
      if (last !== undefined && !areInOneShard()) return last;
      // Keys in one shard are read atomically, unless the shard has just split.
      const entries = await this.getEntries(keys, options);
      if (areInOneShard()) return entries;
    }
  }

  /**
   * Writes several keys. Without `atomic`, the batch is atomic only within each shard, and the last write to
   * a key wins. With `atomic`, either all mutations are applied or none, and `applied` is false if a
   * compareAndSwap failed.
   */
  async batchWrite(
    mutations: readonly ClientMutation[],
    options: BatchWriteOptions = noOptions,
  ): Promise<{ applied: boolean }> {
    if (shouldTrace())
      return trace(this.#core, 'batchWrite', listKeys(mutations), () => this.batchWrite(mutations, options));
    check.checkOptionNames(options, check.batchWriteOptionNames);
    const atomic = options.atomic ?? false;
    checkBatchSize(mutations.length, 'mutations', atomic);
    const contents = mutations.map((mutation) => toBatchMutation(mutation, atomic));
    this.#runner?.checkWrite(contents, keyOf);
    if (this.#binding.isStale) await this.#binding.rebind();
    const all = contents.map((content) => toBatchItem(this.#core, content.key, content, mutationBytes(content)));
    if (atomic) check.checkCommandBytes(all);
    const items = atomic ? all : [...new Map(all.map((item) => [toMapKey(item.encodedKey), item])).values()];
    if (items.length === 0) return { applied: true };
    const context = this.#batchContext(options);
    const { applied } = await (atomic ? atomicWrite(context, items, {}) : batchWrite(context, items));
    return { applied };
  }

  /**
   * Applies the mutations atomically and at most once, if all checks pass. It takes one round trip if the
   * keys are in one shard, and two (two-phase commit) otherwise.
   *
   * A write without mutations verifies that all checked revisions were current at one point in time. After
   * getEntries(), this gives a consistent read. With `report`, `findings` has one result per mutation.
   * @throws SkerryError FAILED_PRECONDITION NOT_A_COUNTER or COUNTER_OVERFLOW, in which case nothing was
   * applied
   */
  write(request: WriteRequest, options: OperationOptions = noOptions): Promise<WriteAnswer> {
    return this.#writeAtomically(request, options, false);
  }

  /**
   * @internal Like write(), but the write does not wait in the queues of this client, where an overloaded
   * application would lose its locks and claims. It can overtake earlier writes, so it must check its keys.
   */
  writeUrgently(request: WriteRequest, options: OperationOptions = noOptions): Promise<WriteAnswer> {
    return this.#writeAtomically(request, options, true);
  }

  async #writeAtomically(request: WriteRequest, options: OperationOptions, isUrgent: boolean): Promise<WriteAnswer> {
    if (shouldTrace())
      return trace(this.#core, nameWrite(request.mutations), listKeys(request.mutations), () =>
        this.#writeAtomically(request, options, isUrgent),
      );
    check.checkOptionNames(options, check.writeOptionNames);
    const { report = false } = request;
    const after = check.validateRevision(request.after ?? 0);
    const mutations = (request.mutations ?? []).map(toWireMutation);
    const checks = (request.checks ?? []).map(({ key, revision }) => ({
      key: check.validateKey(key),
      revision: check.validateRevision(revision),
    }));
    if (mutations.length + checks.length === 0) {
      throw invalidArgument('mutations', 'BATCH_EMPTY', 'a write needs a mutation or a check');
    }
    this.#runner?.checkWrite(mutations, keyOf);
    if (this.#binding.isStale) await this.#binding.rebind();
    const commit = { mutations, checks, report, after };
    const context = this.#batchContext(options);
    const core = isUrgent ? bypassQueues(context.core) : context.core;
    const { applied, revision, findings, failedChecks } = await commitAtomically({ ...context, core }, commit);
    if (applied) return { ok: true, revision, findings };
    return { ok: false, conflicts: failedChecks.flatMap((at) => checks[at]?.key ?? []) };
  }

  /**
   * Runs `body` as a strictly serializable transaction, and commits its writes. After a conflict, `body` runs
   * again, until the timeout. If it throws, nothing is written. See docs/transactions.md.
   */
  async transaction<T>(
    body: (transaction: RawTransaction) => T | Promise<T>,
    options: RawTransactionOptions = noOptions,
  ): Promise<Committed<T>> {
    if (shouldTrace()) return trace(this.#core, 'transaction', [], () => this.transaction(body, options));
    check.checkOptionNames(options, transactionOptionNames);
    const { report, allowUnlockedRanges } = options;
    const keys = options.keys?.map((key) => check.validateKey(key)) ?? [];
    const after = check.validateRevision(options.after ?? 0);
    if (this.#binding.isStale) await this.#binding.rebind();
    if (this.#runner?.core !== this.#core) this.#runner = new TransactionRunner(this.#core);
    return this.#runner.run({
      body,
      keys,
      context: this.#batchContext(options),
      report,
      after,
      allowUnlockedRanges,
      requestTimeoutMs: options.requestTimeoutMs,
      isIndependent: options.isIndependent,
    });
  }

  #batchContext(options: ReadOptions): BatchContext {
    return {
      core: this.#core,
      consistency: check.parseConsistency(options.consistency),
      deadlineMs: this.#deadlineMs(options),
      signal: options.signal,
    };
  }

  /**
   * Scans all rows, or those with a prefix or between bounds. Rows come in key order in an ordered keyspace,
   * and in hash order in a hash keyspace. In a hash keyspace, a prefix without a {hash tag} scans the whole
   * keyspace, unless `fullScan: false` forbids that.
   *
   * `timeoutMs` applies to each page, and `deadline` to the whole scan.
   */
  async *scan(options: ScanOptions = noOptions): AsyncGenerator<KeyEntry, void, undefined> {
    for await (const rows of this.scanPages(options)) {
      // Rows are copied, because a view would keep the whole page in memory while any row is in use.
      for (const { key, row } of rows) yield { key: Buffer.from(key), ...decodeRow(Buffer.from(row)) };
    }
  }

  /** @internal Like scan(), but yields whole pages, whose rows are views of the response. */
  async *scanPages(options: ScanOptions): AsyncGenerator<readonly KeyRow[], void, undefined> {
    if (this.#binding.isStale) await this.#binding.rebind();
    check.checkOptionNames(options, check.scanOptionNames);
    yield* scanPages(this.#core, {
      ...check.parseBounds(options),
      fullScan: options.fullScan ?? true,
      after: options.after === undefined ? undefined : check.toKeyBytes(options.after, 'after'),
      limit: options.limit === undefined ? Infinity : check.validatePositiveInteger(options.limit, 'limit'),
      reverse: options.reverse ?? false,
      keysOnly: options.keysOnly ?? false,
      pageSize: check.validatePositiveInteger(options.pageSize ?? limits.scanPageRowsDefault, 'pageSize', scanRowsMax),
      consistency: check.parseConsistency(options.consistency),
      time: this.#timeLimits(options),
      signal: options.signal,
    });
  }

  /**
   * Counts the keys that scan() would return. The stores count them, in pages of bounded size. `timeoutMs`
   * applies to each page, and `deadline` to the whole count.
   */
  async count(options: CountOptions = noOptions): Promise<number> {
    if (shouldTrace()) return trace(this.#core, 'count', [], () => this.count(options));
    if (this.#binding.isStale) await this.#binding.rebind();
    check.checkOptionNames(options, check.countOptionNames);
    return countRows(this.#core, {
      ...check.parseBounds(options),
      fullScan: options.fullScan ?? true,
      below: check.toKeyBytes(options.below ?? '', 'below'),
      consistency: check.parseConsistency(options.consistency),
      time: this.#timeLimits(options),
      signal: options.signal,
    });
  }

  /** Returns the cached shards of the keyspace, in key order. */
  shards(): readonly KnownShard[] {
    return this.#core.shards();
  }

  /** Returns the id of a key's shard from the route cache, or 0 if it is unknown. */
  shardOf(key: KeyLike): number {
    return this.#core.findShard(check.validateKey(key))?.shardId ?? 0;
  }

  /** Returns the store that leads a key's shard from the route cache, or 0 if it is unknown. */
  leaderOf(key: KeyLike): number {
    return this.#core.findShard(check.validateKey(key))?.leaderStoreId ?? 0;
  }

  /**
   * Reads one page of a consistent snapshot of a shard, for backups (src/backup). The bounds are encoded
   * keys, and the start key selects the shard.
   * @throws SkerryError FAILED_PRECONDITION VIEW_GONE if the snapshot is no longer available. Restart the
   * shard from its beginning.
   */
  copyPage(request: CopyOp, options: OperationOptions = noOptions): Promise<CopyPage> {
    return new Promise((resolve, reject) => {
      check.checkOptionNames(options, check.writeOptionNames);
      const init = {
        key: request.startKey,
        consistency: check.parseConsistency(undefined),
        deadlineMs: this.#deadlineMs(options),
        bytes: 0,
        reject,
      };
      this.#core.submit(copyOperation(init, request, resolve), options.signal);
    });
  }

  /**
   * Watches a key, several keys or a range. It delivers the current state and then the changes (see
   * docs/client.md). The watch starts with the first next().
   * @throws SkerryError INVALID_ARGUMENT. The iteration fails with ABORTED, CLIENT_CLOSED or
   * KEYSPACE_NOT_FOUND, or with the last failure once `timeoutMs` has passed.
   */
  watch(
    what: KeyLike | readonly KeyLike[] | UserKeyRange,
    options: WatchOptions = noOptions,
  ): AsyncIterableIterator<readonly KeyChange[], undefined, undefined> {
    check.checkOptionNames(options, check.watchOptionNames);
    const waitTimeoutMs = options.timeoutMs === undefined ? Infinity : check.validateTimeoutMs(options.timeoutMs);
    const subject = parseSubject(what, options.sinceRevision, this.#core.keyspace.partitioning);
    const watch = new Watch(this.#core, subject, waitTimeoutMs);
    if (options.signal !== undefined) watch.follow(options.signal, this.#watches);
    return watch;
  }

  /**
   * Deletes all keys with a prefix or between bounds. `timeoutMs` applies to the whole call.
   *
   * - The cost does not depend on the number of keys. Shards are processed one at a time, each atomically and
   *   at most once. After an error, some keys may have been deleted, so call it again.
   * - The call is not ordered with other writes to these keys. Await earlier writes before it, and await it
   *   before later writes.
   * - In a hash keyspace, only a prefix with a complete {hash tag} is a range. Other prefixes need
   *   `fullScan`, which scans the whole keyspace and deletes the keys individually.
   */
  async deleteRange(range: UserKeyRange, options: OperationOptions = noOptions): Promise<void> {
    if (shouldTrace()) return trace(this.#core, 'deleteRange', [], () => this.deleteRange(range, options));
    const bounds = check.parseDeletionBounds(range);
    if (this.#binding.isStale) await this.#binding.rebind();
    check.checkOptionNames(options, check.writeOptionNames);
    await deleteRange(this.#batchContext(options), bounds);
  }

  /**
   * Waits up to a second for cross-shard writes to finish and release their locks. Call it before close(), or
   * other clients may have to wait for those keys.
   */
  settled(): Promise<void> {
    return this.#core.locks.waitUntilResolved();
  }

  /** Makes settled() also wait for `work`. */
  track<T>(work: Promise<T>): Promise<T> {
    return this.#core.locks.track(work);
  }

  /** Closes all connections. Outstanding operations fail with CLIENT_CLOSED. The call is idempotent. */
  close(): void {
    void this.history.closeSnapshots();
    this.#runner?.close();
    this.#binding.close();
  }
}

function keyOf({ key }: Mutation): Buffer {
  return key;
}

function toBatchMutation(mutation: ClientMutation, atomic: boolean): Mutation {
  if (!atomic && readsValue(mutation)) {
    throw invalidArgument('mutations', 'NEEDS_ATOMIC', `${mutation.type} in a batch needs { atomic: true }`);
  }
  return toWireMutation(mutation);
}

function checkBatchSize(size: number, field: string, atomic = false): void {
  const max = atomic ? limits.atomicBatchKeysMax : limits.batchKeysMax;
  if (size > max) throw invalidArgument(field, 'BATCH_TOO_LARGE', `${size} ${field}; at most ${max} are allowed`);
}
