import { encodeKey, keyAfter, type KeySpan, noKey } from '../../model/encoded_key.js';
import { type Runtime, sleep, type TimerHandle, within } from '../../base/runtime.js';
import { runSliced } from '../../base/slices.js';
import { errorMessage } from '../../base/thrown.js';
import type { Keyspace, Label, ShardRoute } from '../../gen/skerry/v1/meta.js';
import { abortedError, SkerryError } from '../errors.js';
import { backoffMs } from '../../base/backoff.js';
import { readyWaitMs, refusalErrorsMax, retryDelays, timeoutMsDefault, timeProbeMs } from '../limits.js';
import { wheelTickMs, placementCallTimeoutMs } from '../../base/limits.js';
import type { Operation, SubmitOptions, WaitOptions } from './router/operation.js';
import { LockReleaser } from './transactions/lock_releaser.js';
import { SharedReads } from './transactions/shared_reads.js';
import type { TransactionPort } from './transactions/steps.js';
import type { TransactionId } from '../../gen/skerry/v1/kv.js';
import type { StreamDial } from '../../net/rpc/channel.js';
import type { OwnStore, UnconfirmedRead } from '../../net/rpc/own_store.js';
import { PlacementClient, type PlacementOptions, type Routes } from './connections/placement_client.js';
import { Router } from './router/router.js';
import type { RouterLimits, RouterPort, RouterStats } from './router/router_port.js';
import type { CachedShard } from './router/shard_cache.js';
import type { Responsiveness } from './router/shard_health.js';
import { divideByCache, divideByFetching, hasAllRoutes, type SpanPart } from './router/span_parts.js';
import type { SuspendableWrite } from './router/suspendable_write.js';
import { computeDeadlineMs, type OperationOptions, type WaitLimits } from './arguments.js';
import { Signals, unlessAborted } from './abort_signals.js';
import { StorePool, type StoreTraffic } from './connections/store_pool.js';
import type { CloseCode } from './router/operation_errors.js';
import { readDurationMs, readEpochMs } from './time_values.js';
import { CallAbort } from './call_abort.js';

export interface CoreOptions extends PlacementOptions {
  readonly keyspace: string;
  readonly timeoutMs: number;
  readonly connectTimeoutMs: number;
  readonly limits: RouterLimits;
  /** In a keyspace with more shards, routes are fetched on demand. */
  readonly listedShards: number;
  readonly dialStore: StreamDial;
  readonly locality: readonly Label[];
  readonly ownStore?: OwnStore | undefined;
  readonly isRestore?: boolean | undefined;
}

/** A shard as recorded in the client's route cache, which may be slightly stale. */
export interface KnownShard {
  /** The encoded start key. */
  readonly startKey: Buffer;
  /** The exclusive encoded end key. An empty key means the end of the keyspace. */
  readonly endKey: Buffer;
  /** The leader's store, or 0 if it is unknown. */
  readonly leaderStoreId: number;
  /** The stores that have a replica. */
  readonly storeIds: readonly number[];
}

export interface ClientStats extends RouterStats {
  readonly stores: readonly StoreTraffic[];
}

/** Provides the router with I/O: connections and timers. An idle client has no timer running. */
export class ClientCore implements RouterPort, TransactionPort {
  readonly keyspace: Keyspace;
  /** The first configured address of placement. It names the cluster in traces. */
  readonly address: string;
  readonly timeoutMs: number;
  readonly shedsLoad: boolean;
  readonly runtime: Runtime;
  /** True if placement's last response said that the keyspace does not exist. */
  isDropped = false;
  /** True once the keyspace is known not to exist. Its id may return for another one, after a restore. */
  isRetired = false;
  /** True while a call that may be shed submits its first operations. Its later ones are not refused. */
  isStartingRefusableCall = false;
  /** Called each time placement reports that the keyspace does not exist. */
  onDropped: () => void = () => undefined;
  readonly #placement: PlacementClient;
  readonly #router: Router;
  /** The refusals that await their delivery: how many have a promise of their own, and the one of all others. */
  #ownRefusals = 0;
  #sharedRefusal: Promise<never> | null = null;
  readonly #pool: StorePool;
  readonly #ownStore: OwnStore | undefined;
  readonly locks = new LockReleaser(this);
  readonly sharedReads: SharedReads;
  /** The latest read stamp of each store process (instant/instant_keys.ts). It is replaced, never modified. */
  knownStamps: ReadonlyMap<number, number> = new Map();
  #lastTransactionNumber = 0;
  readonly #signals = new Signals<Operation>((operation, reason) => this.#router.abort(operation, reason));
  #timer: TimerHandle | null = null;
  #closed = false;
  #routesKnown = false;
  #checkReady: () => void = () => undefined;

  /** Finds the cluster and the keyspace, and subscribes to route changes. @throws SkerryError */
  static async connect(options: CoreOptions, abort = new CallAbort()): Promise<ClientCore> {
    const deadlineMs = options.runtime.nowMs() + options.connectTimeoutMs;
    const placement = await PlacementClient.connect(options, deadlineMs, abort);
    let core: ClientCore | undefined;
    try {
      const keyspace = await placement.keyspace(options.keyspace, deadlineMs, options.isRestore, abort);
      core = new ClientCore(options, placement, keyspace);
      await core.#ready(Math.min(readyWaitMs, deadlineMs - options.runtime.nowMs()), abort);
      return core;
    } catch (error) {
      (core ?? placement).close();
      throw error;
    }
  }

  private constructor(options: CoreOptions, placement: PlacementClient, keyspace: Keyspace) {
    this.keyspace = keyspace;
    this.address = options.addresses[0] ?? '';
    this.timeoutMs = options.timeoutMs;
    this.shedsLoad = options.limits.shedLoad ?? true;
    this.runtime = options.runtime;
    this.sharedReads = new SharedReads(this.runtime);
    this.#placement = placement;
    this.#ownStore = options.ownStore;
    this.#router = new Router(keyspace, options.runtime, this, options.limits);
    this.#router.session.trackAges(options.runtime);
    this.#pool = new StorePool(placement, this.#router, options);
    placement.watchRoutes(keyspace.keyspaceId, options.listedShards === Infinity ? undefined : options.listedShards, {
      changed: ({ routes, stores, initialDone, onDemand }) => {
        if (this.isRetired) return;
        this.#learn({ routes, stores });
        if (initialDone) this.#router.isOnDemand = onDemand === true;
        this.isDropped = false;
        if (initialDone && !this.#routesKnown) this.#pool.checkLocality();
        this.#routesKnown ||= initialDone;
        this.#checkReady();
      },
      rejected: () => {
        this.#router.isOnDemand = true;
        this.#checkReady();
      },
      dropped: () => this.#markDropped(),
    });
    this.#router.openSession();
  }

  #learn({ routes, stores }: Routes): void {
    if (this.#closed) return;
    this.#pool.learn(stores);
    this.#router.applyRoutes(routes);
  }

  #markDropped(): void {
    this.isDropped = true;
    this.onDropped();
  }

  /** Fails all unfinished and later operations, but keeps asking placement about the keyspace. */
  retire(): void {
    if (this.isRetired || this.#closed) return;
    this.isRetired = this.isDropped = true;
    this.#router.close(
      'KEYSPACE_NOT_FOUND',
      `no keyspace ${JSON.stringify(this.keyspace.name)}; the keyspace was dropped`,
    );
  }

  /** Returns the keyspace that now has the name of this one. @throws SkerryError KEYSPACE_NOT_FOUND */
  findKeyspaceByName(): Promise<Keyspace> {
    return this.#placement.keyspace(this.keyspace.name, this.runtime.nowMs() + placementCallTimeoutMs);
  }

  /** Waits up to `waitMs` for the routes and a session. Whatever is still missing is fetched on demand. */
  async #ready(waitMs: number, abort: CallAbort): Promise<void> {
    const ready = new Promise<void>((resolve) => {
      this.#checkReady = () => {
        if ((this.#routesKnown || this.isOnDemand) && this.sessionId !== 0) resolve();
      };
    });
    await within(
      this.runtime,
      waitMs,
      abort.run(() => ready),
    );
  }

  get clusterId(): number {
    return this.#placement.clusterId;
  }

  /** See ClusterTime. The runtime of a client within a store already has that time as its wall clock. */
  clusterTimeMs(): number {
    return this.#ownStore === undefined ? this.#placement.time.nowMs() : this.runtime.wallMs();
  }

  get isTimeConfirmed(): boolean {
    return this.#ownStore !== undefined || this.#placement.time.isConfirmed;
  }

  /**
   * Asks the stores for the time until it is confirmed. It also returns if the client can no longer write, so that
   * the write reports why. @throws SkerryError DEADLINE_EXCEEDED or ABORTED
   */
  async confirmTime(limits: WaitLimits): Promise<void> {
    const { runtime } = this;
    const { signal } = limits;
    const deadlineMs = computeDeadlineMs(limits.time, runtime);
    for (let round = 0; !this.isTimeConfirmed && !this.#closed && !this.isDropped; round++) {
      if (signal?.aborted === true) throw abortedError(signal.reason);
      if (runtime.nowMs() >= deadlineMs) {
        const message = 'no store has responded with the cluster time, so nothing was written';
        throw new SkerryError('DEADLINE_EXCEEDED', `${message}: see \`skerry cluster health\``, { retryable: true });
      }
      const response = unlessAborted(this.#placement.time.nextResponse(), signal);
      if (!this.#pool.probeAny(round)) await this.divideSpan({ startKey: noKey, endKey: keyAfter(noKey) }, limits);
      await within(runtime, Math.min(timeProbeMs, deadlineMs - runtime.nowMs()), response);
    }
  }

  /** True if the cache has only the routes that the client has needed. */
  get isOnDemand(): boolean {
    return this.#router.isOnDemand;
  }

  get connectionsOpened(): number {
    return this.#pool.connectionsOpened;
  }

  get sessionId(): number {
    return this.#router.session.id;
  }

  encodedKey(userKey: Buffer): Buffer {
    return encodeKey(this.keyspace.partitioning, userKey);
  }

  shards(): KnownShard[] {
    return this.#router.cache.shards.map(toKnownShard);
  }

  /** Whether at least half of the cached shards have a majority of their voters on reachable stores. */
  reachesShards(isReachable: (storeId: number) => boolean): boolean {
    const { shards } = this.#router.cache;
    const missed = shards.filter(({ replicas }) => {
      const voters = replicas.filter(({ voter }) => voter);
      return 2 * voters.filter(({ storeId }) => isReachable(storeId)).length <= voters.length;
    });
    if (2 * missed.length <= shards.length) return true;
    // Routes that were fetched long ago may name stores that have been replaced.
    this.#router.refreshRoutes(missed);
    return false;
  }

  /** Returns the cached shard that contains a key, or null if there is none. */
  findShard(userKey: Buffer): CachedShard | null {
    return this.#router.cache.find(this.encodedKey(userKey));
  }

  /** Returns the cached shard that contains all of these keys, or null if there is none. */
  findCommonShard(userKeys: readonly Buffer[]): CachedShard | null {
    const [first = null, ...others] = userKeys.map((key) => this.findShard(key));
    return others.every((shard) => shard === first) ? first : null;
  }

  findShardStart(key: Buffer): Buffer {
    return this.#router.cache.find(key)?.startKey ?? key;
  }

  /** Returns the encoded keys inside a span at which a cached shard begins or ends. */
  shardStarts(span: KeySpan): Buffer[] {
    return divideByCache(this.#router.cache, span)
      .slice(1)
      .map(({ startKey }) => startKey);
  }

  /** Settles like `work`, or with null as soon as shardStarts() may have a new result. */
  untilRangesChange<T>(work: Promise<T>): Promise<T | null> {
    const { rangeListeners } = this.#router.cache;
    return new Promise((resolve, reject) => {
      const listener = (): void => resolve(null);
      rangeListeners.add(listener);
      work.finally(() => rangeListeners.delete(listener)).then(resolve, reject);
    });
  }

  /**
   * Divides a span by shards, synchronously if all of its routes are cached. If missing routes cannot be
   * fetched, their parts have no shard. An operation on such a part looks for its route, and reports why it
   * finds none.
   */
  divideSpan(span: KeySpan, { time, signal }: WaitLimits): SpanPart[] | Promise<SpanPart[]> {
    const { cache } = this.#router;
    const cached = divideByCache(cache, span);
    if (hasAllRoutes(cached)) return cached;
    return divideByFetching(cache, span, async (rest) => {
      const deadlineMs = Math.min(computeDeadlineMs(time, this.runtime), this.runtime.nowMs() + placementCallTimeoutMs);
      try {
        const page = await unlessAborted(
          this.#placement.listRoutes(this.keyspace.keyspaceId, rest, deadlineMs),
          signal,
        );
        return page === null ? null : () => this.#learn(page);
      } catch (error) {
        if (error instanceof SkerryError) return null;
        throw error;
      }
    });
  }

  /** Returns all shards of a span, however few routes are cached. @throws SkerryError */
  async listShards(span: KeySpan): Promise<KnownShard[]> {
    const limits = { time: { timeoutMs: this.timeoutMs, endMs: Infinity }, signal: undefined };
    const deadlineMs = computeDeadlineMs(limits.time, this.runtime);
    for (let attempt = 0; ; attempt++) {
      const parts = await this.divideSpan(span, limits);
      const gap = parts.find(({ shard }) => shard === null);
      if (gap === undefined) return parts.flatMap(({ shard }) => (shard === null ? [] : [toKnownShard(shard)]));
      // This throws the reason for which the route is missing, unless placement has yet to learn of a split.
      this.#learn(await this.#placement.listRoutes(this.keyspace.keyspaceId, gap, deadlineMs));
      await sleep(this.runtime, backoffMs(attempt, retryDelays, this.runtime.random()));
    }
  }

  stats(): ClientStats {
    return { ...this.#router.stats(), stores: this.#pool.traffic() };
  }

  unresponsiveShards(): ReadonlyMap<number, number> {
    return this.#router.unresponsiveShards();
  }

  /** Returns the health of the cached shard of a key. */
  judgeShard(userKey: Buffer): Responsiveness {
    return this.#router.health.judgeShard(this.findShard(userKey)?.shardId ?? 0);
  }

  /** See OwnStore. */
  getNow(userKey: Buffer, unconfirmed: UnconfirmedRead[]): Buffer | null | undefined {
    return this.#ownStore?.getNow(this.keyspace.keyspaceId, userKey, unconfirmed);
  }

  /** Whether a new call may begin. If not, refuse() must follow. The options need not be valid. */
  admits(options: OperationOptions | null | undefined): boolean {
    const deadline = options?.deadline;
    const timeout = options?.timeoutMs;
    if (deadline === undefined && timeout === undefined) return this.#router.admits(this.timeoutMs);
    const leftMs = deadline === undefined ? Infinity : readEpochMs(deadline) - this.runtime.wallMs();
    const limitMs = Math.min(leftMs, timeout === undefined ? Infinity : readDurationMs(timeout));
    return this.#router.admits(Number.isNaN(limitMs) ? this.timeoutMs : limitMs);
  }

  /** Returns the outcome of a call that the client is too overloaded to begin. */
  refuse(): Promise<never> {
    if (this.#sharedRefusal !== null) {
      this.#router.refuse(ignoreRefusal);
      return this.#sharedRefusal;
    }
    const { promise, reject } = Promise.withResolvers<never>();
    this.#router.refuse((error) => {
      this.#ownRefusals = 0;
      this.#sharedRefusal = null;
      reject(error);
    });
    if (++this.#ownRefusals === refusalErrorsMax) this.#sharedRefusal = promise;
    return promise;
  }

  /** Submits an operation, which settles its own promise. */
  submit(operation: Operation, options: SubmitOptions): void {
    this.followCaller(operation, options);
    if (operation.done) return;
    operation.lane = options.lane ?? 'queued';
    operation.call = options.call ?? operation;
    this.#router.submit(operation, this.isStartingRefusableCall);
    this.#armTimer();
  }

  /** Like submit(), but it takes several turns, in which later writes may overtake this one. */
  async submitLarge(write: SuspendableWrite, options: SubmitOptions): Promise<void> {
    await runSliced(this.runtime, write.prepare(this.#router.cache));
    this.submit(write, options);
  }

  hasWriteOlderThan(ageMs: number): boolean {
    return this.#router.hasWriteOlderThan(ageMs);
  }

  newTransactionId(): TransactionId {
    return { sessionId: this.sessionId, number: ++this.#lastTransactionNumber };
  }

  /** Makes the operation wait as its caller wants, and aborts it when the signal fires. */
  followCaller(operation: Operation, { signal, onSilentShard = 'wait', onLockedKey = 'wait' }: WaitOptions): void {
    operation.onLockedKey = onLockedKey;
    operation.onSilentShard = onSilentShard;
    if (signal === undefined) return;
    if (signal.aborted) {
      operation.markDone();
      operation.reject(abortedError(signal.reason));
      return;
    }
    this.#signals.register(operation, signal);
  }

  #armTimer(): void {
    if (this.#timer !== null || this.#closed || this.#router.pending === 0) return;
    this.#timer = this.runtime.after(wheelTickMs, () => {
      // Responses that arrived while the event loop was blocked must be read before deadlines are checked.
      const nowMs = this.runtime.nowMs();
      this.runtime.nextTurn(() => {
        this.#timer = null;
        this.#router.advance(nowMs);
        this.#armTimer();
      });
    });
  }

  send(storeId: number, operation: Operation): void {
    this.#pool.send(storeId, operation);
  }

  connect(storeId: number): void {
    this.#pool.connect(storeId);
  }

  probe(storeId: number): void {
    this.#pool.probe(storeId);
  }

  nextTurn(fn: () => void): void {
    this.runtime.nextTurn(fn);
  }

  withdraw(storeId: number, operation: Operation): void {
    this.#pool.withdraw(storeId, operation);
  }

  listOutstanding(): Operation[] {
    return this.#pool.listOutstanding();
  }

  lookUp(keys: readonly Buffer[]): void {
    const routes: ShardRoute[] = [];
    const fetchPages = async (): Promise<void> => {
      for await (const page of this.#placement.findRoutes(this.keyspace.keyspaceId, keys)) {
        if (this.#closed) return;
        this.#pool.learn(page.stores);
        routes.push(...page.routes);
      }
    };
    fetchPages().then(
      () => {
        if (!this.#closed) this.#router.lookUpDone(routes);
      },
      (error: unknown) => {
        if (this.#closed) return;
        const isDropped = error instanceof SkerryError && error.code === 'KEYSPACE_NOT_FOUND';
        if (isDropped) {
          this.#router.keyspaceDropped(error.message);
          this.#markDropped();
        } else this.#router.lookUpDone(routes, errorMessage(error));
      },
    );
  }

  openSession(): void {
    this.#placement.newSessionId(this.runtime.nowMs() + timeoutMsDefault).then(
      (id) => {
        if (this.#closed) return;
        this.#router.sessionOpened(id);
        this.#checkReady();
      },
      (error: unknown) => {
        if (this.#closed) return;
        // The placement service may recover, so keep trying. Waiting writes still time out at their
        // deadlines.
        if (error instanceof SkerryError && error.retryable) this.openSession();
        else {
          const isKnown = error instanceof SkerryError && error.code !== 'INVALID_ARGUMENT';
          const unknown = new SkerryError('INTERNAL', 'could not open a session', { cause: error });
          this.#router.sessionFailed(isKnown ? error : unknown);
        }
      },
    );
  }

  /** Unfinished and later operations fail with this code and message. */
  close(code: CloseCode = 'CLIENT_CLOSED', message = 'the client was closed'): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#timer?.cancel();
    this.#router.close(code, message);
    this.#pool.close();
    this.#placement.close();
  }
}

function toKnownShard({ startKey, endKey, leaderStoreId, replicas }: CachedShard): KnownShard {
  return { startKey, endKey, leaderStoreId, storeIds: replicas.map(({ storeId }) => storeId) };
}

function ignoreRefusal(): void {
  // The promise that the call shares is rejected for an earlier one.
}
