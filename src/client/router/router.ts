import { assert } from '../../base/assert.js';
import type { Runtime } from '../../base/runtime.js';
import type { Error as ErrorReply } from '../../gen/skerry/v1/error.js';
import type { Keyspace, ShardRoute } from '../../gen/skerry/v1/meta.js';
import { decodeErrorResult, ResultKind, WireError } from '../../wire/kv_codec.js';
import { backoffMs } from '../../base/backoff.js';
import { consistencyLinearizable } from './consistency.js';
import { type SkerryError, withKeyspaceName } from '../errors.js';
import { AdmissionControl } from './admission_control.js';
import { redirectsMax, retryDelays } from '../limits.js';
import { LoadControl } from '../load/load_control.js';
import type { OverloadRefusal } from '../load/overload_budget.js';
import { RouteLookups } from './route_lookups.js';
import { type AttemptRun, type Operation, WriteOperation } from './operation.js';
import {
  busyError,
  closedError,
  deadlineError,
  finalError,
  givenUpError,
  heldUpError,
  isUncertain,
  keysInSeveralShardsError,
} from './operation_errors.js';
import { type FailureKind, classifyFailure, retryTable } from './retry_table.js';
import { learnRoutes, mayGoOnAtOnce, namesStranger } from './route_updates.js';
import type { RouterLimits, RouterPort, RouterStats } from './router_port.js';
import type { SequencedWrite, Session } from './session.js';
import { SessionWrites } from './session_writes.js';
import { ShardCache } from './shard_cache.js';
import { StoreChoice } from './store_choice.js';
import { WriteRun } from './write_run.js';
import { TimingWheel } from '../../base/timing_wheel.js';

/**
 * The router decides everything about an operation between its submission and its answer: where it goes, what
 * follows a failure, when it is retried, when it ends. It is a state machine without I/O, promises or timers:
 * its methods are called, and it calls its port. The port is the shell (client_core.ts) or a simulator.
 *
 *   submit ─▶ admission ─▶ turn ─▶ dispatch ─▶ port.send ─▶ answered / failed ─▶ learn ─▶ retry table
 *                                     │                                            ─▶ dispatch, rest or fail
 *                                     └ no route: port.lookUp ─▶ routesArrived
 */
export class Router {
  readonly cache: ShardCache;
  /** Hears of each store whether it can be reached. */
  readonly stores: StoreChoice;
  readonly #keyspace: Keyspace;
  readonly #port: RouterPort;
  readonly #runtime: Pick<Runtime, 'nowMs' | 'random'>;
  readonly #load: LoadControl;
  readonly #admissionControl: AdmissionControl;
  readonly #writes: SessionWrites;
  readonly #wheel: TimingWheel<Operation>;
  /** Half of the places in flight: the rest is for shards that answer. */
  readonly #abandonedMax: number;
  readonly #routeLookups: RouteLookups;
  #closed = false;
  #retries = 0;
  readonly #failures: Partial<Record<FailureKind, number>> = {};

  constructor(keyspace: Keyspace, runtime: Pick<Runtime, 'nowMs' | 'random'>, port: RouterPort, limits: RouterLimits) {
    this.cache = new ShardCache(keyspace.keyspaceId);
    this.#keyspace = keyspace;
    this.#port = port;
    this.#runtime = runtime;
    this.#load = new LoadControl(limits.inFlightOps);
    this.stores = new StoreChoice((storeId) => port.connect(storeId));
    this.#wheel = new TimingWheel(runtime.nowMs());
    const inside = {
      start: (operation: Operation) => this.#start(operation),
      fail: (operation: Operation, error: SkerryError) => this.#fail(operation, error),
    };
    this.#admissionControl = new AdmissionControl(inside, runtime, this.#load, this.#wheel, limits);
    const over = (write: SequencedWrite): void => {
      if (write instanceof WriteOperation) this.#admissionControl.leave(write);
    };
    this.#writes = new SessionWrites(this.cache, () => port.openSession(), over);
    this.#abandonedMax = Math.ceil(limits.inFlightOps / 2);
    this.#routeLookups = new RouteLookups((startKey, endKey) => port.lookUp(startKey, endKey));
  }

  /** Operations that are not done. While there are any, advance() must be called every tick. */
  get pending(): number {
    return this.#wheel.size;
  }

  stats(): RouterStats {
    return {
      inFlight: this.#admissionControl.admission.inFlight,
      waiting: this.#admissionControl.admission.waiting,
      retries: this.#retries,
      lookUps: this.#routeLookups.count,
      failures: { ...this.#failures },
    };
  }

  /** Submits an operation. It is settled exactly once, at its deadline at the latest. */
  submit(operation: Operation): void {
    const refusal = this.#closed ? closedError() : this.#admissionControl.enter(operation);
    if (refusal === null) return;
    operation.state = 'done';
    operation.detach?.();
    this.#port.nextTurn(() => operation.reject(refusal));
  }

  #start(operation: Operation): void {
    if (!this.#writes.waits(operation)) this.#dispatch(operation);
  }

  get session(): Session {
    return this.#writes.session;
  }

  /** Requests the session's id, unless a request is running. */
  openSession(): void {
    this.#writes.open();
  }

  sessionOpened(sessionId: number): void {
    for (const operation of this.#writes.opened(sessionId)) if (!operation.done) this.#start(operation);
  }

  /** No session could be opened. The writes that wait for it fail; the next write requests one again. */
  sessionRefused(error: SkerryError): void {
    for (const operation of this.#writes.opened(null)) if (!operation.done) this.#fail(operation, error);
  }

  /** Sends the operation to the store that should serve it now, or looks its route up first. */
  #dispatch(operation: Operation): void {
    const shard = operation.locate(this.cache);
    if (shard === null) {
      this.#lookUp(operation);
      return;
    }
    if (operation.moreKeys.length > 0 && !operation.moreKeys.every((key) => this.cache.find(key) === shard)) {
      this.#divide(operation);
      return;
    }
    if (operation instanceof WriteOperation) {
      const isNew = operation.attempts === 0 && !operation.maybeApplied;
      if (isNew && this.session.isHeldUp(shard.shardId, this.#abandonedMax)) {
        this.#refuse(operation, heldUpError());
        return;
      }
      this.#writes.settleIn(operation, shard.shardId);
    }
    const storeId = this.stores.choose(shard, operation, this.#runtime.nowMs());
    if (storeId === 0) {
      this.#lookUp(operation);
      return;
    }
    const refusal = this.#load.refusedBy(storeId, operation, this.#runtime.nowMs());
    if (refusal !== null) {
      this.#waitForStore(operation, refusal);
      return;
    }
    this.#admissionControl.admission.stepBack(operation);
    operation.shard = shard;
    operation.storeId = storeId;
    operation.state = 'sent';
    operation.written = false;
    if (operation.attempts > 0) this.#retries++;
    operation.attempts++;
    operation.attemptsSincePause++;
    this.#port.send(storeId, operation);
  }

  /** The keys are in several shards: one part per shard replaces the operation. */
  #divide(operation: Operation): void {
    const groups = this.cache.group([operation.key, ...operation.moreKeys]);
    if (groups === null) {
      this.#lookUp(operation);
      return;
    }
    if (operation.divide === null) {
      if (operation instanceof WriteOperation && operation.coordinate !== null && !operation.maybeApplied) {
        this.#coordinate(operation, [...groups.values()]);
      } else this.#fail(operation, keysInSeveralShardsError(operation));
      return;
    }
    const parts = operation.divide([...groups.values()], [...groups.keys()]);
    if (operation instanceof WriteOperation) {
      const writes = parts.filter((part) => part instanceof WriteOperation);
      this.#admissionControl.divide(operation, [...groups.values()], writes);
    }
    for (const part of parts) {
      if (operation instanceof WriteOperation && part instanceof WriteOperation && operation.maybeApplied) {
        // Both shards of a split remember whether the whole took effect, so each can tell for its part.
        part.partOf = [...operation.partOf, operation.sequence];
        part.maybeApplied = true;
        this.session.number(part);
      }
      this.#admissionControl.add(part);
      // An abort that ends several batches may give this one its turn first: then its parts are over already.
      if (part.done) this.#finish(part);
      else this.#dispatch(part);
    }
    // This comes last: until the parts have their places, the whole operation keeps the shards' floors from
    // rising.
    this.#finish(operation);
  }

  /** Leaves a write to a transaction, which ends with goOn() or concluded(). */
  #coordinate(write: WriteOperation, groups: readonly (readonly number[])[]): void {
    this.#writes.renumber(write);
    write.state = 'coordinated';
    write.isCoordinated = true;
    // Its steps take the room at the stores.
    this.#admissionControl.admission.stepAside(write);
    write.coordinate?.(groups);
  }

  /** Submits a step of a transaction. It needs no room of its own: the write that it belongs to has some. */
  submitStep(step: Operation): void {
    if (this.#closed) {
      step.state = 'done';
      this.#port.nextTurn(() => step.reject(closedError()));
      return;
    }
    this.#admissionControl.add(step);
    this.#start(step);
  }

  /** A transaction ended without effect: its write tries again, if there is time. */
  goOn(write: WriteOperation): void {
    if (write.done) this.concluded(write);
    else {
      write.isCoordinated = false;
      this.#dispatch(write);
    }
  }

  /** A transaction is over, and its write makes room. `error`: for its caller, unless it was told before. */
  concluded(write: WriteOperation, error?: SkerryError): void {
    write.isCoordinated = false;
    if (write.done) {
      this.#admissionControl.endTurn(write);
      this.#admissionControl.letIn();
      return;
    }
    if (error !== undefined) write.reject(error);
    this.#finish(write);
  }

  /**
   * Fills in the wire's fields when a connection is about to write the operation. False: do not write it. It
   * is over, or its route has changed and it was sent elsewhere.
   */
  prepare(operation: Operation, id: number, nowMs: number): boolean {
    if (operation.state !== 'sent') return false;
    const shard = operation.shard;
    assert(shard !== null, 'an operation that is sent has a route');
    if (this.cache.byId(shard.shardId) !== shard) {
      this.#dispatch(operation);
      return false;
    }
    if (this.#admissionControl.endsTooLate(operation, nowMs)) return false;
    operation.id = id;
    operation.shardId = shard.shardId;
    operation.confVer = shard.confVer;
    operation.version = shard.version;
    operation.timeoutMs = Math.max(1, Math.ceil(operation.deadlineMs - nowMs));
    if (operation instanceof WriteOperation && operation.behind !== null) {
      operation.run = WriteRun.begin(operation, this.#admissionControl.behind(operation), this.#writes, nowMs);
    }
    operation.encode(this.session);
    operation.written = true;
    operation.writtenMs = nowMs;
    return true;
  }

  /** A store's answer to the present attempt. */
  answered(operation: Operation, kind: ResultKind, body: Buffer): void {
    if (operation.state !== 'sent') return;
    operation.written = false;
    let reply: ErrorReply | null = null;
    let problem = 'the client cannot decode the response';
    try {
      if (kind === ResultKind.error) reply = withKeyspaceName(decodeErrorResult(body), this.#keyspace);
      else if (operation.accept(kind, body)) {
        this.#load.served(operation, this.#runtime.nowMs());
        this.#learnFromSuccess(operation);
        this.#finishFollowers(operation);
        this.#finish(operation);
        return;
      }
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      problem += `: ${error.message}`;
    }
    if (reply === null) this.#handle(operation, 'unknown', null, problem);
    else this.#handle(operation, classifyFailure(reply), reply, reply.message);
  }

  /** Completes the writes that took effect in the run of a served operation. */
  #finishFollowers(operation: Operation): void {
    const run = takeRun(operation);
    if (run === null) return;
    const nowMs = this.#runtime.nowMs();
    for (const [at, revision] of run.revisions.entries()) {
      const follower = run.followers[at];
      if (follower === undefined || follower.done) continue;
      follower.settle({ applied: true, current: null, revision, failedChecks: [], findings: [] });
      this.#load.waiting.answered(nowMs);
      this.#finish(follower);
    }
    if (run.revisions.length === 0) run.separate();
    run.end(false);
  }

  /** The attempt has no answer: the connection broke or could not be opened. */
  failed(operation: Operation, kind: 'connectionLost' | 'unreachable', message: string): void {
    if (operation.state !== 'sent') return;
    operation.written = false;
    this.#handle(operation, kind, null, message);
  }

  #learnFromSuccess(operation: Operation): void {
    const shard = operation.shard;
    if (shard !== null && operation.consistency <= consistencyLinearizable && shard.leaderStoreId === 0) {
      this.cache.applyLeader(shard.shardId, operation.storeId, shard.term);
    }
  }

  #handle(operation: Operation, kind: FailureKind, reply: ErrorReply | null, message: string): void {
    const { action, certain, code } = retryTable[kind];
    this.#failures[kind] = (this.#failures[kind] ?? 0) + 1;
    operation.lastFailure = { kind, storeId: operation.storeId, message };
    const run = takeRun(operation);
    run?.end(!certain);
    if (kind === 'sessionExpired' && operation instanceof WriteOperation && !operation.maybeApplied) {
      // No attempt can have taken effect, but the shard has forgotten the sequence: too many later writes
      // took effect meanwhile. A new sequence helps.
      this.#writes.renumber(operation);
      this.#rest(operation, 0, false);
      return;
    }
    if (!certain) operation.maybeApplied = true;
    learnRoutes(this.cache, this.#writes, operation, kind, reply);
    switch (action) {
      case 'fail':
        run?.separate();
        this.#fail(operation, finalError(operation, code, reply, message));
        return;
      case 'redirect':
        if (mayGoOnAtOnce(this.cache, this.stores, operation, kind)) this.#dispatch(operation);
        else this.#rest(operation, 0, namesStranger(operation, reply));
        return;
      case 'refresh':
        if (mayGoOnAtOnce(this.cache, this.stores, operation, kind)) this.#dispatch(operation);
        else if (operation.attemptsSincePause <= redirectsMax && reply !== null) this.#lookUp(operation);
        else this.#rest(operation, 0, true);
        return;
      case 'backOff':
      case 'rotate':
        if (operation.givesWay && reply?.detail?.$case === 'keyLocked') {
          this.#fail(operation, finalError(operation, code, reply, message));
          return;
        }
        if (reply?.detail?.$case !== 'serverIsBusy') this.#rest(operation, 0, false);
        else {
          this.#load.refused(operation, reply.detail.value, this.#runtime.nowMs());
          this.#waitForStore(operation, reply.detail.value);
        }
    }
  }

  /** Pauses before another attempt. `wantsLookUp`: looks the route up again first. */
  #rest(operation: Operation, atLeastMs: number, wantsLookUp: boolean): void {
    const pauseMs = Math.max(atLeastMs, backoffMs(operation.pauses, retryDelays, this.#runtime.random()));
    operation.pauses++;
    operation.attemptsSincePause = 0;
    operation.wantsLookUp = wantsLookUp;
    operation.state = 'resting';
    this.#wheel.remove(operation);
    this.#wheel.add(operation, Math.min(this.#runtime.nowMs() + pauseMs, operation.deadlineMs));
    // An operation that a busy store asked to return still counts as that store's load. One that waits for a
    // leader or a route is no store's load.
    if (atLeastMs > 0) return;
    this.#admissionControl.admission.stepAside(operation);
    this.#admissionControl.letIn();
  }

  /** The store has too much to do: another attempt when it says, if there is time for that. */
  #waitForStore(operation: Operation, refusal: OverloadRefusal): void {
    if (operation.maybeApplied || this.#runtime.nowMs() + refusal.retryAfterMs < operation.deadlineMs) {
      this.#rest(operation, refusal.retryAfterMs, false);
      return;
    }
    this.#refuse(operation, busyError(operation, refusal));
  }

  /** Ends an operation that had no effect and can be tried again. */
  #refuse(operation: Operation, error: SkerryError): void {
    // A caller that tries again at once must not keep the answers from being read.
    this.#port.nextTurn(() => operation.reject(error));
    this.#finish(operation);
  }

  #lookUp(operation: Operation): void {
    operation.state = 'routing';
    operation.wantsLookUp = false;
    if (operation instanceof WriteOperation && operation.sequence > 0) this.#writes.place(operation);
    this.#admissionControl.admission.stepAside(operation);
    this.#routeLookups.want(operation);
    this.#admissionControl.letIn();
  }

  /**
   * Ends a look-up. Operations without a route try again after a pause. `problem`: why there is no answer.
   * The routes known before may still be right.
   */
  lookUpDone(routes: readonly ShardRoute[], problem = 'the placement service knows no shard for the key yet'): void {
    this.applyRoutes(routes);
    for (const operation of this.#routeLookups.done()) {
      if (operation.state !== 'routing') continue;
      if (operation.locate(this.cache) !== null) this.#dispatch(operation);
      else {
        operation.lastFailure = { kind: 'placementUnavailable', storeId: 0, message: problem };
        this.#rest(operation, 0, false);
      }
    }
    this.#routeLookups.goOn();
  }

  /** As lookUpDone, but final: a new keyspace of the same name is a different one. */
  keyspaceDropped(message: string): void {
    const text = `${message}; the keyspace was dropped: reconnect if it has been recreated`;
    for (const operation of this.#routeLookups.done()) {
      if (operation.state === 'routing') this.#fail(operation, finalError(operation, 'KEYSPACE_NOT_FOUND', null, text));
    }
    this.#routeLookups.goOn();
  }

  /** Takes routes that were looked up or pushed. */
  applyRoutes(routes: readonly ShardRoute[]): void {
    for (const route of routes) this.#writes.displaced(this.cache.applyRoute(route));
  }

  /**
   * Advances the time: resumes operations after their pause and ends those past their deadline. Call it only
   * after all answers that had arrived by `nowMs` were passed to answered(); otherwise an operation would
   * time out although it has an answer.
   */
  advance(nowMs: number): void {
    this.#wheel.advance(nowMs, (operation) => {
      if (nowMs >= operation.deadlineMs) {
        this.#load.expired(operation, nowMs);
        this.#fail(operation, deadlineError(operation));
        return;
      }
      this.#wheel.add(operation, operation.deadlineMs);
      if (operation.state !== 'resting') return;
      if (operation.wantsLookUp) this.#lookUp(operation);
      else this.#dispatch(operation);
    });
    // New routes may have ended an abandoned write, and with it the wait of the next one.
    this.#admissionControl.letIn();
  }

  abort(operation: Operation, reason: unknown): void {
    if (!operation.done) this.#fail(operation, givenUpError(operation, 'ABORTED', 'aborted by the caller', reason));
  }

  /** Fails all unfinished operations and accepts no new ones. */
  close(): void {
    this.#closed = true;
    this.#admissionControl.close();
    for (const operation of this.#wheel.clear()) {
      operation.reject(givenUpError(operation, 'CLIENT_CLOSED', 'the client was closed', undefined));
      operation.state = 'done';
      operation.detach?.();
    }
  }

  #fail(operation: Operation, error: SkerryError): void {
    const isOpen = isUncertain(operation);
    operation.reject(error);
    this.#finish(operation, isOpen);
  }

  /**
   * `isOpen`: the write was abandoned, but may still arrive at a store. It keeps its room and its turn until
   * it can no longer take effect.
   */
  #finish(operation: Operation, isOpen = false): void {
    if (operation.written) this.#port.withdraw(operation.storeId, operation);
    takeRun(operation)?.end(true);
    operation.state = 'done';
    operation.detach?.();
    this.#wheel.remove(operation);
    this.#routeLookups.forget(operation);
    this.#writes.forget(operation);
    if (operation instanceof WriteOperation && isOpen) {
      this.#admissionControl.admission.stepAside(operation);
      this.session.giveUp(operation);
    } else {
      if (operation instanceof WriteOperation) this.session.remove(operation);
      this.#admissionControl.leave(operation);
    }
    this.#admissionControl.letIn();
  }
}

/** Detaches the run of the attempt that has just ended. */
function takeRun(operation: Operation): AttemptRun | null {
  if (!(operation instanceof WriteOperation)) return null;
  const { run } = operation;
  operation.run = null;
  return run;
}
