import type { Runtime } from '../../../base/runtime.js';
import { isOverloadLimit } from '../../../model/overload_limits.js';
import { OpKind } from '../../../net/wire/kv_codec.js';
import type { SkerryError } from '../../errors.js';
import { inFlightOpsMin, overloadGapMs, sendTimeMsMin, serviceTargetMs, waitingOpsMin } from '../../limits.js';
import { type Operation, type OperationQueue, WriteOperation } from '../router/operation.js';
import { tooLateError } from '../router/operation_errors.js';
import type { RouterLimits } from '../router/router_port.js';
import type { ShardCache } from '../router/shard_cache.js';
import { ClientAdmission } from './client_admission.js';
import { LoadShedder } from './load_shedder.js';
import { OverloadBudgets, type OverloadRejection } from './overload_budget.js';
import { ServiceTime } from './service_time.js';
import { ShardQueues } from './shard_queues.js';

/** The client is saturated only if this share of the shards, or more than a window holds, have a backlog. */
const saturatedShardsShare = 0.75;
/** With this many ends of a wait for a key between two sweeps, the waits are not for a few hot keys. */
const spreadKeyTurnsMin = 256;
/** Between sweeps, saturation is checked after this many calls that find others waiting. */
const arrivalsPerCheck = 256;
/** An iteration of the event loop in which single queues refuse this much leaves no time for responses. */
const refusalsPerTurn = { count: 2_048, durationMs: 250 } as const;

/**
 * Keeps an overloaded client doing useful work:
 *
 *     call   ─▶ is its queue overloaded and full?          load_shedder
 *            ─▶ wait for a slot of its shard               client_admission
 *            ─▶ does it have enough time left?             service_time
 *            ─▶ send
 *     a store rejects it ─▶ is there retry budget left?    overload_budget
 *
 * A call is shed only for a backlog that it would wait behind: that of its shard's keys, or of its store.
 * When the process or the whole cluster is saturated, the backlogs of all stores count as one. Calls are then
 * refused before their keys are encoded, which is much cheaper. Stalled shards and a few hot keys count only
 * if refusing their calls saturates the process.
 */
export class LoadControl {
  readonly queues: ShardQueues;
  readonly admission: ClientAdmission;
  /** Sheds for all stores together. */
  readonly shedder: LoadShedder;
  readonly #reads = new ServiceTime();
  readonly #writes = new ServiceTime();
  readonly #budgets = new OverloadBudgets();
  readonly #cache: ShardCache;
  readonly #runtime: Pick<Runtime, 'nowMs'>;
  readonly #shedsLoad: boolean;
  /** When the client was last found saturated, or null if that was more than overloadGapMs ago. */
  #saturatedAtMs: number | null = null;
  /** When a backlog was last found at many keys. It forms there if the load has fewer keys than pending writes. */
  #keysSaturatedAtMs: number | null = null;
  #keyTurns = 0;
  #arrivals = 0;
  /** The refusals by single queues since the last sweep, which a long iteration of the event loop delays. */
  #refusals: { count: number; readonly beganMs: number; isExcessive: boolean } | null = null;
  /** The number of stores that lead a cached shard, as of this value of the cache's `leaderUpdates`. */
  #leaders = { count: 0, updates: -1 };

  constructor(
    cache: ShardCache,
    limits: RouterLimits,
    runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>,
    lacksSequence: (operation: Operation, shardId: number) => boolean,
  ) {
    this.#cache = cache;
    this.#runtime = runtime;
    this.#shedsLoad = limits.shedLoad ?? true;
    this.shedder = new LoadShedder(runtime, waitingOpsMin);
    this.queues = new ShardQueues(cache, runtime, limits.inFlightOps);
    this.admission = new ClientAdmission(this.queues, limits, lacksSequence);
  }

  /** Whether a new call may begin, whatever its keys are. */
  admits(timeoutMs: number): boolean {
    if (!this.#shedsLoad || this.admission.waiting === 0) return true;
    if (this.#refusals?.isExcessive === true) return false;
    // A busy process empties its queues whenever it reads responses, so a sweep may never see the backlog.
    if (++this.#arrivals % arrivalsPerCheck === 0 && this.#isSaturated()) this.#saturatedAtMs = this.#runtime.nowMs();
    // The shedder must see the growth that precedes the saturation.
    const countedMs = this.#saturatedAtMs === null ? Infinity : timeoutMs;
    return this.shedder.admits(countedMs, this.#countWaiting(), this.admission.inFlight);
  }

  /** Records that a new operation has joined this queue. Returns the shedder that refuses it, or null. */
  findRefusing({ queuedMs, deadlineMs }: Operation, queue: OperationQueue, mayRefuse: boolean): LoadShedder | null {
    const shedder = this.#findShedder(queue);
    if (shedder === null) return null;
    const { store, keyShedder, waiting } = queue;
    const timeoutMs = mayRefuse ? Math.round(deadlineMs - queuedMs) : Infinity;
    if (shedder === this.shedder) {
      // Otherwise the slowest store would take the whole backlog, and set the pace for the others.
      const majority = Math.floor(this.#leaders.count / 2) + 1;
      const hasShare = keyShedder === null && majority > 1 && store !== this.queues.replicas;
      return hasShare && shedder.isFull(timeoutMs, majority * store.waiting) ? shedder : null;
    }
    const isAdmitted =
      keyShedder === null
        ? isShort(queue) || shedder.admits(timeoutMs, store.waiting, store.window.ops)
        : shedder.admits(timeoutMs, waiting);
    if (isAdmitted) return null;
    this.#countRefusal(queuedMs);
    return shedder;
  }

  #countRefusal(nowMs: number): void {
    const refusals = (this.#refusals ??= { count: 0, beganMs: nowMs, isExcessive: false });
    refusals.isExcessive =
      ++refusals.count >= refusalsPerTurn.count && nowMs - refusals.beganMs >= refusalsPerTurn.durationMs;
  }

  /** Records that an operation of this queue no longer waits for its keys. */
  recordKeyTurn({ keyShedder }: OperationQueue, nowMs: number): void {
    keyShedder?.recordServed(nowMs);
    this.#keyTurns++;
  }

  /** Returns the shedder that drops an operation which has waited in this queue for too long, or null. */
  findDropping({ lane, queuedMs, deadlineMs }: Operation, queue: OperationQueue, nowMs: number): LoadShedder | null {
    const shedder = lane === 'queued' ? this.#findShedder(queue) : null;
    if (shedder === null || (shedder === queue.store.shedder && isShort(queue))) return null;
    const own = queue.keyShedder === null ? queue.store : queue;
    const waiting = shedder === this.shedder ? this.#countWaiting() : own.waiting;
    return shedder.hasWaitedTooLong(deadlineMs - queuedMs, nowMs - queuedMs, waiting) ? shedder : null;
  }

  #findShedder(queue: OperationQueue | null): LoadShedder | null {
    if (queue === null || !this.#shedsLoad) return null;
    const { keyShedder, store } = queue;
    const own = keyShedder ?? store.shedder;
    const saturatedAtMs = keyShedder === null ? this.#saturatedAtMs : this.#keysSaturatedAtMs;
    return own === null || saturatedAtMs === null || this.queues.isStalled(queue) ? own : this.shedder;
  }

  #countWaiting(): number {
    let waiting = this.queues.replicas.waiting + (this.#keysSaturatedAtMs === null ? 0 : this.queues.keyWaiters);
    for (const store of this.queues.stores) if (!store.isStalled) waiting += store.waiting;
    return waiting;
  }

  /** See ClientAdmission.sweep(). */
  sweep(nowMs: number): void {
    this.admission.sweep();
    const update = (atMs: number | null, holds: boolean): number | null =>
      holds ? nowMs : atMs !== null && nowMs - atMs <= overloadGapMs ? atMs : null;
    const areKeysSaturated =
      this.#keyTurns >= spreadKeyTurnsMin && this.#areManyShards(this.queues.shardsWithKeyWaiters);
    this.#keyTurns = 0;
    this.#refusals = null;
    this.#keysSaturatedAtMs = update(this.#keysSaturatedAtMs, areKeysSaturated);
    this.#saturatedAtMs = update(this.#saturatedAtMs, areKeysSaturated || this.#isSaturated());
  }

  #areManyShards(count: number): boolean {
    return count >= Math.min(saturatedShardsShare * this.#cache.shards.length, inFlightOpsMin);
  }

  /** Whether any call would wait, because no slot is free or most stores have a backlog. */
  #isSaturated(): boolean {
    const backlogged = this.queues.stores.filter((store) => store.waiting > 0 && !store.isStalled);
    if (backlogged.length === 0) return false;
    const { shards, leaderUpdates: updates } = this.#cache;
    // A few hot shards leave the others their shares of the windows.
    const busyShards = backlogged.reduce((sum, store) => sum + store.backloggedShards, 0);
    if (!this.#areManyShards(busyShards)) return this.admission.isExhausted;
    if (this.#leaders.updates !== updates) {
      this.#leaders = { count: new Set(shards.map(({ leaderStoreId }) => leaderStoreId)).size, updates };
    }
    return this.admission.isExhausted || 2 * backlogged.length > this.#leaders.count;
  }

  /** Returns an error if the operation has less time left than a response takes, or else null. */
  checkRemainingTime(operation: Operation, nowMs: number): SkerryError | null {
    const leftMs = operation.deadlineMs - nowMs;
    const neededMs = Math.max(sendTimeMsMin, this.#serviceTimeFor(operation).fastestMs(nowMs));
    if (leftMs >= neededMs) return null;
    this.recordDropped(operation);
    return tooLateError(operation, leftMs, neededMs);
  }

  /** Records an operation that has its result. The later requests of a call that has begun do not count. */
  recordCompleted({ lane, isBackground, queue }: Operation, nowMs = this.#runtime.nowMs()): void {
    if (lane !== 'queued' || isBackground) return;
    this.shedder.recordServed(nowMs);
    (queue?.keyShedder ?? queue?.store.shedder)?.recordServed(nowMs);
  }

  /** Records an operation that has timed out or was rejected for a limit. */
  recordDropped({ queue }: Operation): void {
    this.#findShedder(queue)?.recordDropped();
  }

  /** Records a successful response. */
  recordServed(operation: Operation, nowMs: number): void {
    const { queue } = operation;
    if (queue === null) return;
    queue.recordResponse();
    queue.store.recordResponse();
    this.recordCompleted(operation, nowMs);
    const hasTransactions = this.admission.continued > inFlightOpsMin;
    // The quick reads with which transactions begin would hide the queue of their commits at the stores.
    const hidesCommits = hasTransactions && operation.lane === 'queued' && operation.kind !== OpKind.write;
    if (!hidesCommits) queue.store.window.observe(operation.writtenMs, nowMs, hasTransactions);
    this.#serviceTimeFor(operation).observe(nowMs - operation.writtenMs, nowMs);
    this.#budgets.find(operation.storeId, operation instanceof WriteOperation, nowMs)?.recordServed();
  }

  /** Records a timeout, which counts as a latency sample of that length. */
  recordTimeout(operation: Operation, nowMs: number): void {
    if (operation.isBackground) return;
    this.recordDropped(operation);
    if (operation.written && nowMs - operation.writtenMs > serviceTargetMs) {
      operation.queue?.store.window.observeTimeout(operation.writtenMs, nowMs);
    }
  }

  /**
   * Must be called before each attempt. Returns the store's last rejection if its retry budget is exhausted,
   * or null if the attempt may be sent. A write that may have been applied is always sent, because only a
   * response can resolve its outcome.
   */
  checkOverload(storeId: number, operation: Operation, nowMs: number): OverloadRejection | null {
    const budget = this.#budgets.find(storeId, operation instanceof WriteOperation, nowMs);
    if (budget === undefined) return null;
    if (!operation.maybeApplied && !budget.mayTry(nowMs)) return budget.last;
    budget.recordAttempt();
    return null;
  }

  recordRejection(operation: Operation, rejection: OverloadRejection, nowMs: number): void {
    if (!isOverloadLimit(rejection.limit)) return;
    this.#budgets.recordRejection(operation.storeId, operation instanceof WriteOperation, rejection, nowMs);
  }

  #serviceTimeFor(operation: Operation): ServiceTime {
    return operation instanceof WriteOperation ? this.#writes : this.#reads;
  }
}

/** Shards take turns, so a queue below half the average length does not wait for its store's backlog. */
function isShort({ waiting, store }: OperationQueue): boolean {
  return 2 * waiting * store.backloggedShards < store.waiting;
}
