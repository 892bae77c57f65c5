import { type KeySpan, partitioningHash } from '../../model/encoded_key.js';
import type { Runtime } from '../../base/runtime.js';
import { runSliced } from '../../base/slices.js';
import type { CopyOp, CopyPage, KeyRow, WriteResult } from '../../net/wire/kv_codec.js';
import { confirmReads, type UnconfirmedRead } from '../../net/rpc/own_store.js';
import { decodeRow, type DecodedRow } from '../../net/wire/row_codec.js';
import { Signals } from './abort_signals.js';
import type { SilentShardOptions } from './call.js';
import type {
  BatchWriteOptions,
  CountOptions,
  KeyLike,
  OperationOptions,
  ReadOptions,
  ScanOptions,
  SetOptions,
  UserKeyRange,
  ValueLike,
  WatchOptions,
} from './arguments.js';
import * as check from './arguments.js';
import type { ClientCore, ClientStats, KnownShard } from './client_core.js';
import { type ConnectOptions, toCoreOptions } from './connect_options.js';
import { addGuard, guardCopies } from './history/collection_guards.js';
import { KeyspaceHistory } from './history/keyspace_history.js';
import { MirrorAccess } from './history/mirror_access.js';
import type { InstantReader } from './instant/instant_range.js';
import type { ClientMutation } from './mutations.js';
import type { BufferMeter, KeyEntry, SwapResult, WriteAnswer, WriteRequest } from './raw_types.js';
import type { RawTransaction } from './transactions/raw_transaction.js';
import type { Committed, RunnerOptions } from './transactions/runner.js';
import type { AbsenceWatch } from './watch/absence_watch.js';
import { parseSubject, Watch } from './watch/watch.js';
import type { KeyChange } from './watch/watch_part.js';
import { Invoker } from './invoker.js';
import { wholeKeyspace } from './history/history_calls.js';
import { KeyspaceBinding } from './keyspace_binding.js';
import type { PendingCalls } from './pending_calls.js';
import * as reads from './read_calls.js';
import type { Ticket } from './router/ticket.js';
import { resolveTicketCall, type Ticketed, ticketWriteCall } from './ticket_calls.js';
import { isTracing } from './tracing.js';
import { transactionCall, type TransactionCallOptions } from './transaction_call.js';
import * as writes from './write_calls.js';
import { CallAbort } from './call_abort.js';

const { noOptions } = check;

/**
 * The internal byte-level interface to a keyspace, which Kv, the frontends and backups use. It is not
 * exported from the package, so it can change with their needs. SkerryClient publishes a part of it, and
 * documents those methods.
 *
 * A method names its kind of call (call.ts), and the invoker does the rest.
 */
export class KeyspaceClient {
  readonly history: KeyspaceHistory;
  readonly mirror: MirrorAccess;
  /** Releases what the client was opened on, such as an embedded database. It must not reject. */
  onClose: (() => Promise<void>) | null = null;
  /** The result of `onClose`, after close(). */
  released: Promise<void> | undefined;
  readonly #calls: Invoker;
  readonly #watches = new Signals<Watch>((watch, reason) => watch.abort(reason));

  private constructor(calls: Invoker) {
    this.#calls = calls;
    this.history = new KeyspaceHistory(calls);
    this.mirror = new MirrorAccess(calls);
  }

  static async connect(options: ConnectOptions, runnerOptions: RunnerOptions = {}): Promise<KeyspaceClient> {
    const checked = toCoreOptions(options);
    const binding = await KeyspaceBinding.connect(checked, options.pinKeyspace === true, new CallAbort(options.signal));
    return new KeyspaceClient(new Invoker(binding, runnerOptions));
  }

  get #core(): ClientCore {
    return this.#calls.core;
  }

  get pending(): PendingCalls {
    return this.#calls.pending;
  }

  get runtime(): Runtime {
    return this.#core.runtime;
  }

  /** The cluster time in milliseconds since the Unix epoch. Unless a call has just returned, confirm it first. */
  clusterTimeMs(): number {
    return this.#core.clusterTimeMs();
  }

  get isTimeConfirmed(): boolean {
    return this.#core.isTimeConfirmed;
  }

  /** @throws SkerryError DEADLINE_EXCEEDED or ABORTED */
  confirmTime({
    timeoutMs = this.timeoutMs,
    signal,
  }: { timeoutMs?: number; signal?: AbortSignal | undefined } = {}): Promise<void> {
    return this.pending.follow(this.#core.confirmTime({ time: { timeoutMs, endMs: Infinity }, signal }));
  }

  /** The default timeout of a call. */
  get timeoutMs(): number {
    return this.#core.timeoutMs;
  }

  get clusterId(): number {
    return this.#core.clusterId;
  }

  get keyspaceId(): number {
    return this.#core.keyspace.keyspaceId;
  }

  /** True if placement has reported that the keyspace no longer exists. */
  get isDropped(): boolean {
    return this.#core.isDropped;
  }

  get isOrdered(): boolean {
    return this.#core.keyspace.partitioning !== partitioningHash;
  }

  stats(): ClientStats {
    return this.#core.stats();
  }

  /**
   * Returns the outcome of a call that would be refused, so that its caller need not encode the arguments. A
   * traced call is refused later, inside its trace. Returning the result from an async function would triple
   * the cost of a refusal, which matters for the cheapest calls.
   */
  refuseIfOverloaded(options: OperationOptions | undefined): Promise<never> | null {
    return this.#core.admits(options) || isTracing() ? null : this.#core.refuse();
  }

  get(key: KeyLike, options: ReadOptions = noOptions): Promise<Buffer | null> {
    return this.#calls.invoke(reads.getCall, key, options);
  }

  getEntry(key: KeyLike, options: ReadOptions = noOptions): Promise<DecodedRow | null> {
    return this.#calls.invoke(reads.getEntryCall, key, options);
  }

  getEntryForFrontend(key: KeyLike, options: ReadOptions & SilentShardOptions): Promise<DecodedRow | null> {
    return this.#calls.invoke(reads.frontendGetEntryCall, key, options);
  }

  /**
   * Reads from the memory of the local store (`ownStore`). Returns undefined if that store cannot serve the read. A
   * row is valid only until other work runs, so use or copy it right away. If the store must confirm the read, the
   * result is a promise of a copy.
   */
  getEntryNow(key: Buffer): DecodedRow | null | undefined | Promise<DecodedRow | null | undefined> {
    const unconfirmed: UnconfirmedRead[] = [];
    const row = this.#core.getNow(key, unconfirmed);
    if (unconfirmed.length === 0) return row === null || row === undefined ? row : decodeRow(row);
    const copy = row === null || row === undefined ? row : decodeRow(Buffer.from(row));
    return confirmReads(unconfirmed).then((isConfirmed) => (isConfirmed ? copy : undefined));
  }

  exists(key: KeyLike, options: ReadOptions = noOptions): Promise<boolean> {
    return this.#calls.invoke(reads.existsCall, key, options);
  }

  getEntries(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(DecodedRow | null)[]> {
    return this.#calls.invoke(reads.getEntriesCall, keys, options);
  }

  /** Like getEntries(), but gives up with null once the responses exceed `bytesMax`. */
  getEntriesWithin(
    keys: readonly KeyLike[],
    options: ReadOptions & { readonly bytesMax: number },
  ): Promise<(DecodedRow | null)[] | null> {
    return this.#calls.invoke(reads.getEntriesWithinCall, keys, options);
  }

  /** Like getEntries(), but each shard is read at an instant of its own. */
  getEntriesByShard(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(DecodedRow | null)[]> {
    return this.#calls.invoke(reads.getEntriesByShardCall, keys, options);
  }

  /** Like getEntriesByShard(), for the reads of a renewal. See writeUrgently(). */
  getEntriesUrgently(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(DecodedRow | null)[]> {
    return this.#calls.invoke(reads.urgentGetEntriesCall, keys, options);
  }

  /** Like getEntriesByShard(), but fails with KEY_LOCKED once a store has waited briefly for a transaction. */
  getEntriesUnlessLocked(keys: readonly KeyLike[]): Promise<(DecodedRow | null)[]> {
    return this.#calls.invoke(reads.getEntriesUnlessLockedCall, keys, noOptions);
  }

  async batchGet(keys: readonly KeyLike[], options: ReadOptions = noOptions): Promise<(Buffer | null)[]> {
    return (await this.getEntries(keys, options)).map((entry) => entry?.value ?? null);
  }

  /** Reads the first of these keys, as many as it can prove to be in order (ordered_reads.ts). */
  getInOrder(keys: readonly Buffer[], options: OperationOptions): Promise<(DecodedRow | null)[]> {
    return this.#calls.invoke(reads.getInOrderCall, keys, options);
  }

  /** Begins to track whether keys stay missing. The caller must close the result. */
  watchAbsence(keys: readonly KeyLike[], options: OperationOptions): Promise<AbsenceWatch> {
    return this.#calls.invoke(reads.watchAbsenceCall, keys, options);
  }

  async *scan(options: ScanOptions = noOptions): AsyncGenerator<KeyEntry, void, undefined> {
    for await (const rows of this.scanPages(options)) {
      // Rows are copied, because a view would keep the whole page in memory while any row is in use.
      for (const { key, row } of rows) yield { key: Buffer.from(key), ...decodeRow(Buffer.from(row)) };
    }
  }

  /** Like scan(), but yields whole pages, whose rows are views of the response. */
  scanPages(
    options: ScanOptions,
    locks: reads.LockHandling = 'wait',
  ): AsyncGenerator<readonly KeyRow[], void, undefined> {
    return this.#calls.iterate(reads.scanCalls[locks], options, options);
  }

  count(options: CountOptions = noOptions): Promise<number> {
    return this.#calls.invoke(reads.countCall, options, options);
  }

  /** Returns what `read` makes of a range at one instant. It may be called twice (instant/instant_range.ts). */
  aggregate<T>(range: UserKeyRange, options: ReadOptions, read: (reader: InstantReader) => Promise<T>): Promise<T> {
    // A constant declaration cannot be generic.
    return this.#calls.invoke(reads.aggregateCall, { range, read }, options) as Promise<T>;
  }

  /**
   * Reads one page of a consistent snapshot of a shard, for backups. The bounds are encoded keys, and the
   * start key selects the shard.
   * @throws SkerryError FAILED_PRECONDITION VIEW_GONE if the snapshot is no longer available. Restart the
   * shard from its beginning.
   */
  copyPage(request: CopyOp, options: OperationOptions = noOptions): Promise<CopyPage> {
    return this.#calls.invoke(reads.copyPageCall, request, options);
  }

  /** A watch is not a call: it throws on invalid arguments, and ends with the keyspace that it began in. */
  watch(
    what: KeyLike | readonly KeyLike[] | UserKeyRange,
    options: WatchOptions = noOptions,
    meter?: BufferMeter,
  ): AsyncIterableIterator<readonly KeyChange[], undefined, undefined> & AsyncDisposable {
    check.checkOptionNames(options, check.watchOptionNames);
    const waitTimeoutMs = options.timeoutMs === undefined ? Infinity : check.validateTimeoutMs(options.timeoutMs);
    const subject = parseSubject(what, options.sinceRevision, this.#core.keyspace.partitioning);
    const watch = new Watch(this.#core, subject, waitTimeoutMs, meter);
    if (options.signal !== undefined) watch.follow(options.signal, this.#watches);
    return watch;
  }

  set(key: KeyLike, value: ValueLike, options: SetOptions = noOptions): Promise<number> {
    return this.#calls.invoke(writes.setCall, { key, value }, options);
  }

  delete(key: KeyLike, options: OperationOptions = noOptions): Promise<number> {
    return this.#calls.invoke(writes.deleteCall, { type: 'delete', key }, options);
  }

  compareAndSwap(
    key: KeyLike,
    expected: ValueLike | null,
    value: ValueLike | null,
    options: OperationOptions = noOptions,
  ): Promise<SwapResult> {
    return this.#calls.invoke(writes.compareAndSwapCall, { type: 'compareAndSwap', key, expected, value }, options);
  }

  batchWrite(
    mutations: readonly ClientMutation[],
    options: BatchWriteOptions = noOptions,
  ): Promise<{ applied: boolean }> {
    return this.#calls.invoke(writes.batchWriteCall, mutations, options);
  }

  write(request: WriteRequest, options: OperationOptions = noOptions): Promise<WriteAnswer> {
    return this.#calls.invoke(writes.writeCall, request, options);
  }

  /** Like write(), but the request names the user for which the frontend makes it. */
  writeForFrontend(
    request: writes.FrontendWrite,
    options: OperationOptions & SilentShardOptions,
  ): Promise<WriteAnswer> {
    return this.#calls.invoke(writes.frontendWriteCall, request, options);
  }

  /**
   * Like writeForFrontend(), but later calls may overtake the write, so a large one is prepared in slices. That
   * takes a part of the caller's time, so the options are computed afterwards.
   */
  async writeUnordered(request: writes.FrontendWrite, findOptions: () => OperationOptions): Promise<WriteAnswer> {
    const parsed = await runSliced(this.runtime, writes.parseUnorderedWrite(request));
    return this.#calls.invoke(writes.parsedWriteCall, parsed, findOptions());
  }

  writeWithTicket(request: writes.FrontendWrite & Ticketed, options: OperationOptions): Promise<WriteResult> {
    return this.#calls.invoke(ticketWriteCall, request, options);
  }

  /** Returns the result of the commit with this ticket. If it was not applied, it never will be. */
  resolveTicket(ticket: Ticket, options: OperationOptions): Promise<WriteResult> {
    return this.#calls.invoke(resolveTicketCall, ticket, options);
  }

  /** Like write(), but an overloaded client accepts it too, because others wait for what it releases. */
  release(request: WriteRequest, options: OperationOptions = noOptions): Promise<WriteAnswer> {
    return this.#calls.invoke(writes.releaseCall, request, options);
  }

  /**
   * Like write(), but the write does not wait in the queues of this client, where an overloaded application
   * would lose its locks and claims. It can overtake earlier writes, so it must check its keys.
   */
  writeUrgently(request: WriteRequest, options: OperationOptions = noOptions): Promise<WriteAnswer> {
    return this.#calls.invoke(writes.urgentWriteCall, request, options);
  }

  deleteRange(range: UserKeyRange, options: OperationOptions = noOptions): Promise<void> {
    return this.#calls.invoke(writes.deleteRangeCall, range, options);
  }

  /**
   * Like deleteRange(), for a client that many callers share. A write waits only while its own shard is being
   * deleted, so the deletion can overtake writes that were not awaited, and be overtaken by them.
   */
  deleteRangeByShard(range: UserKeyRange, options: OperationOptions = noOptions): Promise<void> {
    return this.#calls.invoke(writes.deleteRangeByShardCall, range, options);
  }

  transaction<T>(
    body: (transaction: RawTransaction) => T | Promise<T>,
    options: TransactionCallOptions<T> = noOptions,
  ): Promise<Committed<T>> {
    // A constant declaration cannot be generic. The committed value is the one that `body` returned.
    return this.#calls.invoke(transactionCall, body, options as TransactionCallOptions) as Promise<Committed<T>>;
  }

  /** See collection_guards.ts. */
  addGuard(prefix: Buffer, options: OperationOptions): Promise<boolean> {
    return this.pending.follow(addGuard(this.#core, prefix, options));
  }

  guardCopies(writes: Parameters<typeof guardCopies>[1], options: OperationOptions): Promise<void> {
    return guardCopies(this.#core, writes, options);
  }

  /** Returns the cached shards, between which there may be gaps. */
  shards(): readonly KnownShard[] {
    return this.#core.shards();
  }

  /** True if the cache has only the routes that the client has needed. */
  get isOnDemand(): boolean {
    return this.#core.isOnDemand;
  }

  /** Returns all shards of a span of encoded keys, in key order. @throws SkerryError */
  listShards(span: KeySpan = wholeKeyspace): Promise<readonly KnownShard[]> {
    return this.#core.listShards(span);
  }

  /** Whether a store that reaches these stores can use most of the keyspace, by the route cache. */
  reachesShards(isReachable: (storeId: number) => boolean): boolean {
    return this.#core.reachesShards(isReachable);
  }

  /** Returns the id of a key's shard from the route cache, or 0 if it is unknown. */
  shardOf(key: KeyLike): number {
    return this.#core.findShard(check.validateKey(key))?.shardId ?? 0;
  }

  /** Like shardOf(), for valid keys. It also returns 0 if they are in several shards. */
  commonShardOf(keys: readonly Buffer[]): number {
    return this.#core.findCommonShard(keys)?.shardId ?? 0;
  }

  /** Returns the ids of the shards that do not respond, and since when (router/unresponsive_shards.ts). */
  unresponsiveShards(): ReadonlyMap<number, number> {
    return this.#core.unresponsiveShards();
  }

  /** Returns the store that leads a key's shard from the route cache, or 0 if it is unknown. */
  leaderOf(key: KeyLike): number {
    return this.#core.findShard(check.validateKey(key))?.leaderStoreId ?? 0;
  }

  settled(): Promise<void> {
    return this.#core.locks.waitUntilResolved();
  }

  /** Makes settled() also wait for `work`. */
  track<T>(work: Promise<T>): Promise<T> {
    return this.#core.locks.track(work);
  }

  /** Unfinished and later calls fail with CLIENT_CLOSED, and with `message` if it is given. */
  close(message?: string): void {
    void this.history.closeSnapshots(message);
    this.#calls.close(message);
    this.released ??= this.onClose?.();
  }
}
