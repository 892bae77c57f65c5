import { assert } from '../../../base/assert.js';
import type { Runtime } from '../../../base/runtime.js';
import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import type { Keyspace, ShardRoute } from '../../../gen/skerry/v1/meta.js';
import { decodeErrorResult, ResultKind, WireError } from '../../../net/wire/kv_codec.js';
import { backoffMs } from '../../../base/backoff.js';
import { consistencyLinearizable } from './consistency.js';
import { SkerryError, withKeyspaceName } from '../../errors.js';
import { redirectsMax, replicaStallMs, retryDelays, serviceIntervalMs } from '../../limits.js';
import { FlowControl } from '../load/flow_control.js';
import type { FlowHost } from '../load/flow_host.js';
import type { OverloadRejection } from '../load/overload_budget.js';
import { RouteEviction } from './route_eviction.js';
import { RouteLookups } from './route_lookups.js';
import { type Operation, WriteOperation } from './operation.js';
import {
  busyError,
  type CloseCode,
  finalError,
  abandonedError,
  isUncertain,
  tooLateError,
} from './operation_errors.js';
import { idempotentPolicy, type OperationPolicy } from './operation_policy.js';
import { type FailureKind, classifyFailure, retryTable } from './retry_table.js';
import { learnRoutes, canRetryImmediately, namesUnknownLeader, settleDisputes } from './route_updates.js';
import type { RouterLimits, RouterPort, RouterStats } from './router_port.js';
import type { Session } from './session.js';
import { SessionWrites } from './session_writes.js';
import { type CachedShard, ShardCache } from './shard_cache.js';
import { ShardHealth } from './shard_health.js';
import { isReplicaRead, StoreChoice } from './store_choice.js';
import { StrandedOperations } from './stranded_operations.js';
import type { SuspendableWrite, SuspendingRouter } from './suspendable_write.js';
import { UnresponsiveShards } from './unresponsive_shards.js';
import { WriteOrder } from './write_order.js';
import { WritePolicy } from './write_policy.js';
import { TimingWheel } from '../../../base/timing_wheel.js';

/** At these limits, a store still serves all operations that do not depend on its clock. */
const clockLimits: ReadonlySet<string> = new Set(['clock_unverified', 'clock_step']);

/**
 * The router manages an operation from submission to completion: it chooses the store, handles failures,
 * schedules retries and enforces the deadline. It is a state machine without I/O, promises or timers. Events
 * arrive as method calls, and it acts through a RouterPort, which client_core.ts or a simulator implements.
 *
 *     submit ─▶ key queue ─▶ admission ─▶ dispatch ─▶ port.send ─▶ response / failure ─▶ update routes
 *                                            │           ─▶ retry table ─▶ dispatch, back off or fail
 *                                            └ no route: port.lookUp ─▶ lookUpDone
 *
 * It sends only operations that fit into one shard. Any other is divided, or returned to its owner
 * (suspendable_write.ts). What only writes need is in write_policy.ts.
 */
export class Router implements SuspendingRouter {
  readonly cache: ShardCache;
  /** Connections report here whether their store is reachable. */
  readonly stores: StoreChoice;
  readonly health = new ShardHealth();
  /** True while placement does not push the changes of routes. */
  isOnDemand = false;
  readonly #keyspace: Keyspace;
  readonly #port: RouterPort;
  readonly #runtime: Pick<Runtime, 'nowMs' | 'random'>;
  readonly #flow: FlowControl<Operation>;
  readonly #order = new WriteOrder();
  readonly #writes: SessionWrites;
  readonly #wheel: TimingWheel<Operation>;
  readonly #idempotentPolicy: OperationPolicy;
  readonly #writePolicy: WritePolicy;
  readonly #routeLookups: RouteLookups;
  readonly #eviction: RouteEviction;
  readonly #stranded: StrandedOperations;
  #unresponsive: UnresponsiveShards | null = null;
  /** Creates the error for new operations. It is null while the router is open. */
  #closedError: (() => SkerryError) | null = null;
  #isStarting = false;
  #retries = 0;
  #nextSweepMs = 0;
  readonly #failures: Partial<Record<FailureKind, number>> = {};

  constructor(keyspace: Keyspace, runtime: Pick<Runtime, 'nowMs' | 'random'>, port: RouterPort, limits: RouterLimits) {
    this.cache = new ShardCache(keyspace.keyspaceId);
    this.#keyspace = keyspace;
    this.#port = port;
    this.#runtime = runtime;
    const clock = { nowMs: () => runtime.nowMs(), nextTurn: (fn: () => void) => port.nextTurn(fn) };
    this.#flow = new FlowControl(this.#createFlowHost(), this.cache, this.health, limits, clock);
    this.stores = new StoreChoice(port);
    this.#stranded = new StrandedOperations(this.cache, this.stores, port);
    this.#wheel = new TimingWheel(runtime.nowMs());
    this.#writes = new SessionWrites(
      this.cache,
      () => port.openSession(),
      (write) => {
        this.#order.leave(write);
        this.#flow.finish(write, 'ended');
        write.owner?.abandonedPartFinished();
      },
    );
    this.#idempotentPolicy = idempotentPolicy((operation) => this.#flow.finish(operation, 'ended'));
    this.#writePolicy = new WritePolicy({
      router: this,
      order: this.#order,
      writes: this.#writes,
      flow: this.#flow,
      // Abandoned writes have no slots, so their memory needs a bound of its own.
      abandonedMax: Math.ceil(limits.inFlightOps / 2),
      finish: (write) => this.#finish(write),
      mayChain: (write, shard) => write.locate(this.cache) === shard && write.fitsInto(shard, this.cache),
    });
    this.#routeLookups = new RouteLookups(this.cache, (keys) => port.lookUp(keys));
    this.#eviction = new RouteEviction(this.cache, limits.cachedRoutes ?? Infinity, () => this.#wheel.list());
  }

  #createFlowHost(): FlowHost<Operation> {
    return {
      lacksSequence: (operation, shardId) => this.#writes.lacksSequence(operation, shardId),
      waitsForRange: (operation) => this.#order.waitsForRange(operation),
      waitsBehindMany: (operation) => this.#order.waitsBehindMany(operation),
      mayDrop: (operation) => operation.state !== 'suspended' && !operation.skipsQueues && !isUncertain(operation),
      nextUnblocked: () => this.#order.next(),
      drop: (operation) => this.#release(operation, false),
      expire: (operation, leftMs, neededMs) => this.#fail(operation, tooLateError(operation, leftMs, neededMs)),
    };
  }

  /** The number of unfinished operations. While there are any, advance() must be called on every tick. */
  get pending(): number {
    return this.#wheel.size;
  }

  stats(): RouterStats {
    const { inFlight, waiting } = this.#flow;
    return {
      inFlight,
      waiting,
      retries: this.#retries,
      lookUps: this.#routeLookups.count,
      failures: { ...this.#failures },
    };
  }

  /**
   * Returns the ids of the shards that do not respond, and since when. The router begins to probe them at
   * the first call, because most clients have no use for this.
   */
  unresponsiveShards(): ReadonlyMap<number, number> {
    this.#unresponsive ??= new UnresponsiveShards(
      {
        listOperations: () => this.#wheel.list(),
        findShard: (shardId) => this.cache.byId(shardId),
        submit: (operation) => this.submit(operation),
        fail: (operation, error) => this.#fail(operation, error),
      },
      this.health,
    );
    return this.health.silentSinceMs;
  }

  /** Whether a new call may submit its operations. If not, it must be refused. */
  admits(timeoutMs: number): boolean {
    return this.#closedError !== null || this.#flow.admitCall(timeoutMs);
  }

  /** Fails a call with CLIENT_OVERLOADED on the next tick. */
  refuse(reject: Operation['reject']): void {
    this.#flow.refuseCall(reject);
  }

  /**
   * Submits an operation. It is settled exactly once, at its deadline at the latest. `isRefusable` means that
   * it begins a call, which is refused if the operation's queue is overloaded.
   */
  submit(operation: Operation, isRefusable = false): void {
    if (this.#closedError !== null) {
      const error = this.#closedError();
      operation.markDone();
      operation.detach?.();
      this.#port.nextTurn(() => operation.reject(error));
      return;
    }
    operation.isRefusable = (isRefusable || operation.call !== operation) && !mayHaveSiblings(operation);
    this.#enforceDeadline(operation);
    const isBlocked = !operation.skipsQueues && operation instanceof WriteOperation && !this.#order.enter(operation);
    if (isBlocked) this.#awaitKey(operation);
    else this.#dispatch(operation);
  }

  #enforceDeadline(operation: Operation): void {
    operation.queuedMs = this.#runtime.nowMs();
    this.#wheel.add(operation, operation.deadlineMs);
  }

  /** Counts an operation as waiting for an earlier write or a lock, which holds up no other key. */
  #awaitKey(operation: Operation): void {
    if (this.#flow.admit(operation, 'key', operation.locate(this.cache)?.shardId ?? 0) === 'refuse')
      this.#startQueued();
  }

  /** Returns false if the operation must wait for a slot, or was refused. `shard` is null without a route. */
  #takeSlot(operation: Operation, shard: CachedShard | null): boolean {
    const shardId = shard?.shardId ?? 0;
    // A write that a busy store has rejected may need a new sequence number (write_policy.ts).
    const wasBusy = operation.lastFailure?.kind === 'serverIsBusy';
    if (wasBusy && this.#writes.lacksSequence(operation, shardId)) this.#flow.finish(operation, 'ended');
    const otherIds = operation.moreKeys.length === 0 ? undefined : operation.findOtherShardIds(this.cache, shardId);
    const verdict = this.#flow.admit(operation, isReplicaRead(operation) ? 'replica' : 'leader', shardId, otherIds);
    if (verdict === 'refuse') this.#startQueued();
    else if (verdict === 'wait') {
      operation.awaitSlot();
      this.#policyFor(operation).onQueued(operation);
    }
    return verdict === 'start';
  }

  /** Starts the queued operations that can run now. Slots that are freed meanwhile are filled by the same loop. */
  #startQueued(): void {
    if (this.#isStarting || this.#closedError !== null) return;
    this.#isStarting = true;
    for (let next = this.#flow.next(); next !== null; next = this.#flow.next()) this.#dispatch(next);
    this.#isStarting = false;
  }

  #policyFor(operation: Operation): OperationPolicy {
    return operation instanceof WriteOperation ? this.#writePolicy : this.#idempotentPolicy;
  }

  hasWriteOlderThan(ageMs: number): boolean {
    return this.#order.hasWriteBefore(this.#runtime.nowMs() - ageMs);
  }

  get session(): Session {
    return this.#writes.session;
  }

  /** Requests a session id, unless a request is already in flight. */
  openSession(): void {
    this.#writes.open();
  }

  sessionOpened(sessionId: number): void {
    for (const operation of this.#writes.completeOpen(sessionId)) if (!operation.done) this.#dispatch(operation);
  }

  /** Fails the writes that are waiting for a session that could not be opened. The next write tries again. */
  sessionFailed(error: SkerryError): void {
    for (const operation of this.#writes.completeOpen(null)) if (!operation.done) this.#fail(operation, error);
  }

  /** Sends the operation to the store that should serve it, or looks up its route first. */
  #dispatch(operation: Operation): void {
    const shard = operation.locate(this.cache);
    if (!this.#takeSlot(operation, shard)) return;
    if (this.#policyFor(operation).hold(operation)) return;
    if (shard === null) {
      this.#lookUp(operation);
      return;
    }
    if (!operation.fitsInto(shard, this.cache)) {
      this.#divide(operation);
      return;
    }
    const error = this.#policyFor(operation).onRouted(operation, shard.shardId);
    if (error !== null) {
      this.#rejectRetryable(operation, error);
      return;
    }
    const storeId = operation.pinnedStoreId || this.stores.choose(shard, operation, this.#runtime.nowMs());
    if (storeId === 0) {
      this.#lookUp(operation);
      return;
    }
    const rejection = this.#flow.admitAttempt(operation, storeId, this.#runtime.nowMs());
    if (rejection !== null) {
      if (isReplicaRead(operation)) this.stores.recordFailure(operation, storeId);
      this.#waitForStore(operation, rejection);
      return;
    }
    this.cache.recordUse(shard);
    if (operation.attempts > 0) this.#retries++;
    operation.beginAttempt(shard, storeId);
    if (isReplicaRead(operation)) this.#wakeAt(operation, this.#runtime.nowMs() + replicaStallMs);
    this.#port.send(storeId, operation);
  }

  /** Lets advance() visit the operation at this time, or at its deadline if that is earlier. */
  #wakeAt(operation: Operation, dueMs: number): void {
    this.#wheel.remove(operation);
    this.#wheel.add(operation, Math.min(dueMs, operation.deadlineMs));
  }

  /** Replaces an operation that does not fit into one shard by one part per shard, if it allows that. */
  #divide(operation: Operation): void {
    const groups = operation.groupKeys(this.cache);
    if (groups === null) {
      this.#lookUp(operation);
      return;
    }
    const indexes = [...groups.values()];
    if (operation.divide === null) {
      const verdict = this.#policyFor(operation).onIndivisible(operation, indexes);
      if (verdict === 'resend') this.#dispatch(operation);
      else if (verdict !== 'suspended') this.#fail(operation, verdict);
      return;
    }
    const parts = operation.divide(indexes, [...groups.keys()]);
    this.#flow.finishAttempt(operation, 'divided', this.#runtime.nowMs());
    this.#policyFor(operation).onDivided(operation, indexes, parts);
    for (const part of parts) {
      part.isPart = true;
      this.#enforceDeadline(part);
      // If one signal aborts several batches, this one can start before its abort is processed. Its parts are
      // then already done.
      if (part.done) this.#finish(part);
      else this.#dispatch(part);
    }
    // This must come last: until the parts are registered in the session, the original operation holds back
    // the shards' low watermarks.
    this.#finish(operation);
  }

  narrow(write: SuspendableWrite): void {
    this.#order.narrowRange(write);
    this.#startQueued();
  }

  successors(write: SuspendableWrite): Iterable<WriteOperation> {
    return this.#order.successors(write);
  }

  resume(write: SuspendableWrite): void {
    if (write.done) this.finishSuspended(write);
    else {
      write.endSuspension();
      this.#dispatch(write);
    }
  }

  finishSuspended(write: SuspendableWrite, error?: SkerryError): void {
    write.endSuspension();
    if (write.done) {
      this.#order.leave(write);
      this.#startQueued();
      return;
    }
    if (error === undefined) this.#flow.finish(write, 'completed');
    else write.reject(error);
    this.#finish(write);
  }

  /**
   * Sets the wire fields when a connection is about to write the operation. Returns false if it must not be
   * written, because it has finished or because its route changed and it was dispatched again.
   */
  prepare(operation: Operation, id: number, nowMs: number): boolean {
    if (operation.state !== 'sent') return false;
    const shard = operation.shard;
    assert(shard !== null, 'an operation that is sent has a route');
    if (this.cache.byId(shard.shardId) !== shard) {
      this.#dispatch(operation);
      return false;
    }
    if (this.#flow.expireIfLate(operation, nowMs)) return false;
    operation.id = id;
    operation.shardId = shard.shardId;
    operation.confVer = shard.confVer;
    operation.version = shard.version;
    operation.timeoutMs = Math.max(1, Math.ceil(operation.deadlineMs - nowMs));
    this.#policyFor(operation).beginAttempt(operation, nowMs);
    operation.encode(this.session);
    operation.markWritten(nowMs);
    return true;
  }

  /** Handles a store's response to the current attempt. */
  handleResponse(operation: Operation, kind: ResultKind, body: Buffer): void {
    if (operation.state !== 'sent') return;
    operation.endAttempt();
    let reply: ErrorReply | null = null;
    let problem = 'the client cannot decode the response';
    try {
      if (kind === ResultKind.run) {
        const own = this.#policyFor(operation).unpackRun(operation, body);
        if (own !== null) ({ kind, body } = own);
      }
      if (kind === ResultKind.error) reply = withKeyspaceName(decodeErrorResult(body), this.#keyspace);
      else if (operation.accept(kind, body)) {
        this.#flow.finishAttempt(operation, 'served', this.#runtime.nowMs());
        this.#learnFromSuccess(operation);
        const verdict = this.#policyFor(operation).attemptSucceeded(operation);
        if (verdict === 'finish') this.#finish(operation);
        else if (verdict === 'resend') this.#dispatch(operation);
        else this.#fail(operation, verdict);
        return;
      }
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      problem += `: ${error.message}`;
    }
    if (reply === null) this.#handle(operation, 'unknown', null, problem);
    else this.#handle(operation, classifyFailure(reply), reply, reply.message);
  }

  /** Handles an attempt that gets no response because the connection was lost or could not be opened. */
  handleFailure(operation: Operation, kind: 'connectionLost' | 'unreachable', message: string): void {
    if (operation.state !== 'sent') return;
    operation.endAttempt();
    this.#handle(operation, kind, null, message);
  }

  #recordResponse({ shardId, storeId, consistency }: Operation): void {
    if (consistency <= consistencyLinearizable) this.health.recordResponse(shardId, storeId);
  }

  #learnFromSuccess(operation: Operation): void {
    this.#recordResponse(operation);
    const shard = operation.shard;
    if (shard !== null && operation.consistency <= consistencyLinearizable && shard.leaderStoreId === 0) {
      this.cache.applyLeader(shard.shardId, operation.storeId, shard.term);
    }
  }

  #handle(operation: Operation, kind: FailureKind, reply: ErrorReply | null, message: string): void {
    const { action, certain, code } = retryTable[kind];
    this.#failures[kind] = (this.#failures[kind] ?? 0) + 1;
    operation.lastFailure = { kind, storeId: operation.storeId, message };
    if (kind === 'serverIsBusy' || kind === 'keyLocked') this.#recordResponse(operation);
    const verdict = this.#policyFor(operation).attemptFailed(operation, kind);
    if (verdict !== 'useRetryTable') {
      if (verdict === 'resend') this.#backOff(operation, 0, false);
      else this.#fail(operation, verdict);
      return;
    }
    if (!certain) operation.markMaybeApplied();
    learnRoutes(this.cache, this.#writes, operation, kind, reply);
    if (isReplicaRead(operation)) this.stores.learnFromFailure(operation, reply, this.cache, this.#runtime.nowMs());
    switch (action) {
      case 'fail':
        this.#fail(operation, finalError(operation, code, reply, message));
        return;
      case 'redirect':
        if (canRetryImmediately(this.cache, this.stores, operation, kind)) this.#dispatch(operation);
        else this.#awaitLeader(operation, namesUnknownLeader(operation, reply));
        return;
      case 'refresh':
        if (operation.pinnedStoreId !== 0) this.#fail(operation, finalError(operation, code, reply, message));
        else if (canRetryImmediately(this.cache, this.stores, operation, kind)) this.#dispatch(operation);
        else if (operation.attemptsSinceBackoff <= redirectsMax && reply !== null) this.#lookUp(operation);
        else this.#awaitLeader(operation, true);
        return;
      case 'backOff':
      case 'rotate':
        if (reply?.detail?.$case === 'keyLocked' && !waitsForLocks(operation)) {
          this.#fail(operation, finalError(operation, code, reply, message));
          return;
        }
        if (kind === 'keyLocked' || kind === 'diskFull') this.#backOffWithoutSlot(operation);
        else if (reply?.detail?.$case !== 'serverIsBusy') this.#backOff(operation, 0, false);
        else {
          this.#flow.finishAttempt(operation, reply.detail.value, this.#runtime.nowMs());
          this.#waitForStore(operation, reply.detail.value);
        }
    }
  }

  /** Backs off, but only until another leader of the operation's shard becomes known. */
  #awaitLeader(operation: Operation, needsRouteLookup: boolean): void {
    this.#stranded.backoffStarted(operation);
    this.#backOff(operation, 0, needsRouteLookup);
  }

  /**
   * Backs off before the next attempt. With `needsRouteLookup`, the route is looked up again before the
   * retry.
   */
  #backOff(operation: Operation, atLeastMs: number, needsRouteLookup: boolean): void {
    const pauseMs = Math.max(atLeastMs, backoffMs(operation.backoffs, retryDelays, this.#runtime.random()));
    operation.backOff(needsRouteLookup);
    this.#wakeAt(operation, this.#runtime.nowMs() + pauseMs);
  }

  /** For a rejection that does not affect the shard's other operations, which must not wait for this one. */
  #backOffWithoutSlot(operation: Operation, atLeastMs = 0): void {
    this.#backOff(operation, atLeastMs, false);
    if (!operation.isBackground) this.#awaitKey(operation);
    this.#startQueued();
  }

  /** Retries after the overloaded store's retry delay, or fails the operation if there is no time for that. */
  #waitForStore(operation: Operation, rejection: OverloadRejection): void {
    if (operation.maybeApplied || this.#runtime.nowMs() + rejection.retryAfterMs < operation.deadlineMs) {
      if (clockLimits.has(rejection.limit)) this.#backOffWithoutSlot(operation, rejection.retryAfterMs);
      else this.#backOff(operation, rejection.retryAfterMs, false);
      return;
    }
    this.#rejectRetryable(operation, busyError(operation, rejection));
  }

  /** Fails an operation that had no effect and that the caller may retry. */
  #rejectRetryable(operation: Operation, error: SkerryError): void {
    // Deferred, so that a caller that retries immediately cannot starve the reading of responses.
    this.#port.nextTurn(() => operation.reject(error));
    this.#finish(operation);
  }

  #lookUp(operation: Operation): void {
    operation.awaitRoute();
    this.#policyFor(operation).onRouteLost(operation);
    this.#routeLookups.enqueue(operation);
  }

  /**
   * Completes a lookup. Operations that still have no route back off and retry, with `problem` as the
   * recorded reason. If the lookup failed, the cached routes are still used, because they may be correct.
   */
  lookUpDone(routes: readonly ShardRoute[], problem = 'the placement service knows no shard for the key yet'): void {
    this.applyRoutes(routes);
    settleDisputes(this.cache, this.#writes, routes, this.#runtime.nowMs());
    for (const operation of this.#routeLookups.finishLookup()) {
      if (operation.state !== 'routing') continue;
      const hasMoreRoutes = operation.moreKeys.every((key) => this.cache.find(key) !== null);
      if (hasMoreRoutes && operation.locate(this.cache) !== null) this.#dispatch(operation);
      else {
        operation.lastFailure = { kind: 'placementUnavailable', storeId: 0, message: problem };
        this.#backOff(operation, 0, false);
      }
    }
    this.#routeLookups.startNext();
    this.#startQueued();
  }

  /** Completes a lookup by failing its operations. A new keyspace with the same name is a different keyspace. */
  keyspaceDropped(message: string): void {
    const text = `${message}; the keyspace was dropped`;
    for (const operation of this.#routeLookups.finishLookup()) {
      if (operation.state === 'routing') this.#fail(operation, finalError(operation, 'KEYSPACE_NOT_FOUND', null, text));
    }
    this.#routeLookups.startNext();
  }

  /** Looks up cached routes again in the background, unless placement pushes their changes. */
  refreshRoutes(shards: readonly CachedShard[]): void {
    if (this.isOnDemand && this.#closedError === null) this.#routeLookups.refresh(shards);
  }

  /** Adds routes from a lookup or a push to the cache. It evicts first, so that the caller finds them. */
  applyRoutes(routes: readonly ShardRoute[]): void {
    this.#writes.unassign(this.#eviction.evict());
    for (const route of routes) this.#writes.unassign(this.cache.applyRoute(route));
  }

  /**
   * Advances the time, which resumes operations after their backoff and fails those past their deadline. Call
   * it only after all responses that arrived by `nowMs` have been passed to handleResponse(). Otherwise an
   * operation could time out although its response has arrived.
   */
  advance(nowMs: number): void {
    this.#wheel.advance(nowMs, (operation) => {
      if (nowMs >= operation.deadlineMs) {
        this.#flow.finishAttempt(operation, operation.written ? 'unanswered' : 'unsent', nowMs);
        if (operation.written && isReplicaRead(operation)) this.stores.learnFromTimeout(operation, nowMs);
        this.#fail(operation, this.#policyFor(operation).timeoutError(operation));
        return;
      }
      this.#wheel.add(operation, operation.deadlineMs);
      if (operation.state === 'sent' && isReplicaRead(operation)) this.#leaveStalledReplica(operation, nowMs);
      else if (operation.state === 'backoff') this.#endBackoff(operation);
    });
    for (const operation of this.#stranded.find(nowMs)) this.#retryAtNewLeader(operation);
    if (nowMs >= this.#nextSweepMs) {
      this.#nextSweepMs = nowMs + serviceIntervalMs;
      this.health.beginSweep(nowMs);
      this.#flow.tick(nowMs);
      this.#unresponsive?.sweep(nowMs);
    }
    if (this.isOnDemand) this.refreshRoutes(this.#stranded.findStalledShards(nowMs));
    this.#writes.unassign(this.#eviction.evict());
    // New routes may have released an abandoned write, which unblocks the next write to its key.
    this.#startQueued();
  }

  #endBackoff(operation: Operation): void {
    this.#stranded.backoffEnded(operation);
    if (operation.needsRouteLookup) this.#lookUp(operation);
    else this.#dispatch(operation);
  }

  /** Moves a read away from a replica that is frozen, far behind, or waiting for a leader in vain. */
  #leaveStalledReplica(operation: Operation, nowMs: number): void {
    const dueMs = operation.written ? operation.writtenMs + replicaStallMs : nowMs;
    if (dueMs > nowMs) {
      this.#wakeAt(operation, dueMs);
      return;
    }
    this.stores.avoidReplica(operation, nowMs);
    // If all replicas are slow or little time is left, the current attempt is the most promising one.
    const shard = operation.locate(this.cache);
    const hasTime = operation.deadlineMs - nowMs >= replicaStallMs / 2;
    if (!hasTime || shard === null || !this.stores.hasHealthyReplica(shard, operation, nowMs)) return;
    this.#port.withdraw(operation.storeId, operation);
    this.handleFailure(operation, 'unreachable', `no response within ${replicaStallMs} ms`);
  }

  #retryAtNewLeader(operation: Operation): void {
    if (operation.state === 'backoff') {
      this.#stranded.backoffEnded(operation);
      this.#wakeAt(operation, operation.deadlineMs);
      this.#dispatch(operation);
    } else if (operation.state === 'sent' && operation.written) {
      // The old leader's attempt may still commit. A retried write has the same sequence number.
      this.#port.withdraw(operation.storeId, operation);
      operation.endAttempt();
      this.#handle(operation, 'undetermined', null, 'the store lost the leadership before it responded');
    } else if (operation.state === 'sent') this.#dispatch(operation);
  }

  abort(operation: Operation, reason: unknown): void {
    if (!operation.done) this.#fail(operation, abandonedError(operation, 'ABORTED', 'aborted by the caller', reason));
  }

  /** Fails all unfinished operations and accepts no new ones. */
  close(code: CloseCode = 'CLIENT_CLOSED', message = 'the client was closed'): void {
    this.#closedError = () => new SkerryError(code, message);
    for (const operation of this.#wheel.clear()) {
      operation.reject(abandonedError(operation, code, message, undefined));
      operation.markDone();
      operation.detach?.();
    }
  }

  #fail(operation: Operation, error: SkerryError): void {
    const isAbandoned = isUncertain(operation);
    operation.reject(error);
    this.#finish(operation, isAbandoned);
  }

  /** `isAbandoned` means that the operation is a write that may still reach a store. */
  #finish(operation: Operation, isAbandoned = false): void {
    this.#release(operation, isAbandoned);
    this.#startQueued();
  }

  #release(operation: Operation, isAbandoned: boolean): void {
    if (operation.written) this.#port.withdraw(operation.storeId, operation);
    operation.markDone();
    operation.detach?.();
    this.#wheel.remove(operation);
    this.#routeLookups.forget(operation);
    this.#stranded.backoffEnded(operation);
    this.#policyFor(operation).release(operation, isAbandoned);
  }
}

/** Whether its call may have other writes, so that refusing this one could leave the call half applied. */
function mayHaveSiblings(operation: Operation): boolean {
  return operation instanceof WriteOperation && (operation.divide !== null || !operation.usesKeyQueues);
}

/** A waiting commit keeps its own locks, but only until their deadline, which ends any deadlock. */
function waitsForLocks({ lane, maybeApplied, onLockedKey }: Operation): boolean {
  return lane === 'commit' ? maybeApplied : lane !== 'noWait' && onLockedKey === 'wait';
}
