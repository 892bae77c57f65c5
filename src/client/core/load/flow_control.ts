import { must } from '../../../base/assert.js';
import { isOverloadLimit } from '../../../model/overload_limits.js';
import * as limits from '../../limits.js';
import type { Clock, FlowHost, FlowLimits, HealthRecord, ShardLeaders } from './flow_host.js';
import { LoadShedder } from './load_shedder.js';
import { OverloadBudgets, type OverloadRejection } from './overload_budget.js';
import { overloadedError } from './overloaded_error.js';
import { Rotation } from './rotation.js';
import { Saturation } from './saturation.js';
import { ServiceTime } from './service_time.js';
import type { FlowRequest, ShardQueue } from './shard_queue.js';
import { type QueueKind, ShardQueues } from './shard_queues.js';
import type { StoreWindow } from './store_window.js';

type Verdict = 'start' | 'wait' | 'refuse';
/** A `divided` request is replaced by its parts. One that times out is `unanswered` or `unsent`. */
type AttemptOutcome = 'served' | 'divided' | 'unanswered' | 'unsent' | OverloadRejection;

/**
 * Owns the slots, queues and retry budgets of a client, and keeps it doing useful work under overload.
 *
 *     admitCall() ─▶ admit() ── start ─────────────▶ admitAttempt() ⇄ finishAttempt() ─▶ finish()
 *          │           ├─ wait ─▶ next() ──────────▶
 *          └───────────┴─ refuse
 *
 * - A call is admitted when its first request starts. Its requests are never refused after that. It holds no
 *   slot between them, so a callback can await other calls.
 * - A request keeps its slot between attempts, so retries go first. It has none while it waits for a key.
 * - The shards of a store take turns while its window has capacity. A shard below an equal share of that window
 *   need not wait for it, because others may never free it.
 * - No shard or store takes all of `inFlightOps` or `inFlightBytes` (heldPerFreeMax).
 * - One queue may fill `waitingBytes`, but loses its newest requests when another one needs memory.
 * - A call is shed only for a backlog that it would wait behind: that of its shard's keys, of its store, or of a
 *   saturated client. The last is known before the call's keys are encoded, which makes a refusal much cheaper.
 */
export class FlowControl<T extends FlowRequest<T>> {
  inFlight = 0;
  waiting = 0;
  #inFlightBytes = 0;
  #waitingBytes = 0;
  /** The steps of a commit take no slot. They cannot wait, so those for a dead shard would take every slot. */
  #freeSlots: number;
  /** The requests in flight of transactions that have had their first response, or are committing. */
  #continued = 0;
  readonly #host: FlowHost<T>;
  readonly #options: FlowLimits;
  readonly #runtime: Clock;
  readonly #queues: ShardQueues<T>;
  readonly #saturation: Saturation<T>;
  /** Sheds for all stores together. */
  readonly #shedder: LoadShedder;
  /** Stores limit and serve reads and writes separately. */
  readonly #reads = { time: new ServiceTime(), budgets: new OverloadBudgets() };
  readonly #writes = { time: new ServiceTime(), budgets: new OverloadBudgets() };
  readonly #backlogged = new Rotation<StoreWindow<ShardQueue<T>>>();
  /** The queues that may have fallen below their share. */
  readonly #changed: ShardQueue<T>[] = [];
  #longest: ShardQueue<T>;

  constructor(host: FlowHost<T>, leaders: ShardLeaders, health: HealthRecord, options: FlowLimits, runtime: Clock) {
    this.#host = host;
    this.#options = options;
    this.#runtime = runtime;
    this.#freeSlots = options.inFlightOps;
    this.#queues = new ShardQueues(leaders, health, runtime, options.inFlightOps);
    this.#saturation = new Saturation(this.#queues, leaders);
    this.#shedder = new LoadShedder(runtime, limits.waitingOpsMin);
    this.#longest = this.#queues.unrouted;
  }

  /** Whether a new call may begin, whatever its keys are. If not, refuseCall() must follow. */
  admitCall(timeoutMs: number): boolean {
    if (this.#options.shedLoad === false || this.waiting === 0) return true;
    const saturation = this.#saturation;
    if (saturation.hasExcessiveRefusals) return false;
    saturation.recordArrival(this.#isExhausted, this.#runtime);
    // The shedder must see the growth that precedes the saturation.
    const countedMs = saturation.atMs === null ? Infinity : timeoutMs;
    return this.#shedder.admits(countedMs, saturation.countWaiting(), this.inFlight);
  }

  refuseCall(reject: T['reject']): void {
    this.#shedder.refuse(reject);
  }

  /**
   * Gives the request what it needs, queues it for next(), or drops it. `steps` is a slot outside the windows, for
   * a commit that sends requests of its own. `shardId` is 0 without a route.
   */
  admit(request: T, need: QueueKind | 'steps', shardId: number, otherShardIds?: readonly number[]): Verdict {
    const queues = this.#queues;
    const isNew = request.queue === null && !request.hasBegun;
    if (isNew) request.spansShards = otherShardIds !== undefined && otherShardIds.length > 0;
    if (need === 'key') return this.#wait(request, queues.find(shardId, need), isNew);
    if (need === 'steps') {
      if (request.lane === 'queued') request.queue?.store.shedder?.recordServed();
      return this.#occupy(request, queues.suspended);
    }
    if (request.isBackground || (shardId === 0 && request.hasSlot)) return 'start';
    let queue = shardId === 0 ? queues.unrouted : queues.find(shardId, need);
    if (shardId !== 0 && otherShardIds !== undefined && !request.skipsQueues) {
      queue = this.#chooseQueue(request, queue, otherShardIds, need);
    }
    if (!request.hasSlot || request.queue !== queue) {
      const isRetry = request.maybeApplied || (request.hasSlot && request.hasBegun);
      this.#leave(request);
      const mayStart = isRetry || request.skipsQueues || (queue.waiting === 0 && this.#hasCapacity(queue, request));
      if (!mayStart) return this.#wait(request, queue, isNew);
      this.#occupy(request, queue);
    }
    if (shardId !== 0) request.call.isAdmitted = true;
    return 'start';
  }

  /** Frees the request's slot or position. `completed` means that it has a result without an attempt of its own. */
  finish(request: T, outcome: 'completed' | 'ended'): void {
    if (outcome === 'completed') this.#recordCompleted(request, this.#runtime.nowMs());
    this.#leave(request);
  }

  /** Returns a request whose wait is over, or null. It drops those that have waited for too long. */
  next(): T | null {
    for (;;) {
      const request = this.#host.nextUnblocked() ?? this.#nextWithCapacity();
      if (request === null) return null;
      const nowMs = this.#runtime.nowMs();
      const queue = must(request.queue, 'the queue of a waiting request');
      if (this.expireIfLate(request, nowMs) || this.#dropIfStale(request, queue, nowMs)) continue;
      if (queue.keyShedder === null) this.#occupy(request, queue);
      else {
        queue.keyShedder.recordServed(nowMs);
        this.#saturation.recordKeyTurn();
      }
      return request;
    }
  }

  /** Must be called at intervals of serviceIntervalMs while there are requests. */
  tick(nowMs: number): void {
    this.#changed.length = 0;
    this.#queues.sweep((queue) => {
      this.#schedule(queue);
      this.#markChanged(queue);
    });
    this.#saturation.sweep(this.#isExhausted, nowMs);
  }

  /**
   * Returns the store's last rejection if its retry budget is exhausted, or null if the attempt may be sent. A
   * write that may have been applied is always sent, because only a response can resolve its outcome.
   */
  admitAttempt(request: T, storeId: number, nowMs: number): OverloadRejection | null {
    return (request.isWrite ? this.#writes : this.#reads).budgets.tryAttempt(storeId, request.maybeApplied, nowMs);
  }

  /** Fails the request and returns true if it has less time left than a response takes. */
  expireIfLate(request: T, nowMs: number): boolean {
    const leftMs = request.deadlineMs - nowMs;
    const { time } = request.isWrite ? this.#writes : this.#reads;
    const neededMs = Math.max(limits.sendTimeMsMin, time.fastestMs(nowMs));
    if (leftMs >= neededMs) return false;
    this.#findShedder(request.queue)?.recordDropped();
    this.#host.expire(request, leftMs, neededMs);
    return true;
  }

  /** The request keeps its slot. A missing response counts as a latency sample. */
  finishAttempt(request: T, outcome: AttemptOutcome, nowMs: number): void {
    const { queue, storeId, isWrite, writtenMs } = request;
    const { time, budgets } = isWrite ? this.#writes : this.#reads;
    if (typeof outcome === 'object') {
      if (isOverloadLimit(outcome.limit)) budgets.recordRejection(storeId, outcome, nowMs);
      return;
    }
    if (queue === null) return;
    const { window } = queue.store;
    if (outcome === 'served' || outcome === 'divided') this.#recordCompleted(request, nowMs);
    if (outcome === 'divided') return;
    if (outcome !== 'served') {
      this.#findShedder(queue)?.recordDropped();
      if (outcome === 'unanswered' && nowMs - writtenMs > limits.serviceTargetMs)
        window.observeTimeout(writtenMs, nowMs);
      return;
    }
    const hasTransactions = this.#continued > limits.inFlightOpsMin;
    // The quick reads with which transactions begin would hide the queue of their commits at the stores.
    const hidesCommits = hasTransactions && request.lane === 'queued' && !isWrite;
    if (!hidesCommits) window.observe(writtenMs, nowMs, hasTransactions);
    time.observe(nowMs - writtenMs, nowMs);
    budgets.recordServed(storeId);
  }

  /**
   * A request for several shards waits for the busiest one that is full, because its parts or steps will not
   * wait. Once it has had its turn, it waits again only for a much busier one.
   */
  #chooseQueue(request: T, own: ShardQueue<T>, otherShardIds: readonly number[], kind: QueueKind): ShardQueue<T> {
    const all = new Set([own]);
    for (const shardId of otherShardIds) all.add(this.#queues.find(shardId, kind));
    const held = request.hasSlot && request.queue !== null && all.has(request.queue) ? request.queue : null;
    let chosen = held ?? own;
    let inFlightMin = held === null ? 0 : 2 * held.inFlight;
    for (const queue of all) {
      if (queue.inFlight < inFlightMin || (queue.waiting === 0 && this.#hasCapacity(queue, request))) continue;
      chosen = queue;
      inFlightMin = queue.inFlight + 1;
    }
    return chosen;
  }

  get #isExhausted(): boolean {
    return this.#freeSlots <= 0 || this.#inFlightBytes >= this.#options.inFlightBytes;
  }

  /** Whether the request could take a slot of this queue, if it were the first to wait there. */
  #hasCapacity(queue: ShardQueue<T>, request: T): boolean {
    if (this.#isExhausted) return false;
    const { store } = queue;
    const heldOpsMax = limits.heldPerFreeMax * this.#freeSlots;
    const opsMax = Math.min(store.window.opsMax, heldOpsMax);
    const shards = store.activeShards + (queue.isActive ? 0 : 1);
    // Only an attempt can tell whether a shard without a known leader is available.
    const isProbe = store === this.#queues.unavailable && queue.inFlight === 0 && store.window.ops < heldOpsMax;
    if (store.window.ops >= opsMax && (queue.inFlight + 1) * shards > opsMax && !isProbe) return false;
    // The first request of a shard may exceed the free bytes, or a large one would wait for other shards.
    const leftBytes = this.#options.inFlightBytes - this.#inFlightBytes - request.bytes;
    const hasBytes = queue.inFlight === 0 || queue.inFlightBytes + request.bytes <= limits.heldPerFreeMax * leftBytes;
    return hasBytes && !this.#host.lacksSequence(request, queue.shardId);
  }

  #occupy(request: T, queue: ShardQueue<T>): 'start' {
    this.#leave(request);
    queue.occupy(request);
    this.#count(request, 1);
    return 'start';
  }

  #wait(request: T, queue: ShardQueue<T>, isNew: boolean): Verdict {
    this.#leave(request);
    queue.push(request);
    this.#count(request, 1);
    this.#schedule(queue);
    if (!isNew) return 'wait';
    const shedder = this.#findRefusing(request, queue);
    if (shedder === null) return this.#boundMemory(request, queue);
    shedder.refuse(request.reject);
    this.#host.drop(request);
    return 'refuse';
  }

  #leave(request: T): void {
    const { queue } = request;
    if (queue === null) return;
    this.#count(request, -1);
    queue.remove(request);
    this.#markChanged(queue);
  }

  #count({ lane, bytes, hasSlot }: T, change: 1 | -1): void {
    if (!hasSlot) {
      this.waiting += change;
      this.#waitingBytes += change * (bytes + limits.waitingOpBytes);
      return;
    }
    this.inFlight += change;
    this.#inFlightBytes += change * bytes;
    if (lane === 'queued' || lane === 'continued') this.#freeSlots -= change;
    if (lane !== 'queued' && lane !== 'direct') this.#continued += change;
  }

  #nextWithCapacity(): T | null {
    if (this.#isExhausted) return null;
    const request = this.#nextInTurn('continued') ?? this.#nextInTurn('all');
    if (request !== null) return request;
    for (let queue = this.#changed.pop(); queue !== undefined; queue = this.#changed.pop()) {
      if (queue.first === null) continue;
      if (this.#hasCapacity(queue, queue.first)) return queue.first;
      this.#schedule(queue);
    }
    return null;
  }

  #nextInTurn(kind: 'continued' | 'all'): T | null {
    for (let left = this.#backlogged.size; left > 0; left--) {
      const store = must(this.#backlogged.current, 'a store with a backlog');
      const request = this.#nextOfStore(store, kind);
      if (store.turns.all.size + store.turns.continued.size === 0) this.#backlogged.dropCurrent();
      else this.#backlogged.rotate();
      if (request !== null) return request;
    }
    return null;
  }

  /** A queue that cannot use its turn is scheduled again when it changes, or by the next tick. */
  #nextOfStore(store: StoreWindow<ShardQueue<T>>, kind: 'continued' | 'all'): T | null {
    if (!store.window.hasCapacity || store.window.ops >= limits.heldPerFreeMax * this.#freeSlots) return null;
    const queues = kind === 'all' ? store.turns.all : store.turns.continued;
    for (let queue = queues.current; queue !== undefined; queue = queues.current) {
      const { first } = queue;
      const isDue = first !== null && queue.store === store && (kind === 'all' || first.lane === 'continued');
      if (isDue && this.#hasCapacity(queue, first)) {
        queues.rotate();
        return first;
      }
      queues.dropCurrent();
    }
    return null;
  }

  #schedule(queue: ShardQueue<T>): void {
    if (queue.waitingBytes > this.#longest.waitingBytes) this.#longest = queue;
    if (queue.keyShedder !== null) return;
    queue.store.turns.all.add(queue);
    if (queue.first?.lane === 'continued') queue.store.turns.continued.add(queue);
    this.#backlogged.add(queue.store);
  }

  #markChanged(queue: ShardQueue<T>): void {
    if (queue.waiting > 0 && queue.keyShedder === null && this.#changed.at(-1) !== queue) this.#changed.push(queue);
  }

  /** Drops the newest requests of a backlog that is much larger than that of `newest`, or else `newest`. */
  #boundMemory(newest: T, queue: ShardQueue<T>): Verdict {
    for (;;) {
      const limit = this.#findExceededLimit(!this.#host.waitsForRange(newest));
      if (limit === null) return 'wait';
      // Requests for several shards may be waiting here only because another of their shards looks idle.
      const ownBytes = queue.waitingBytes - (newest.spansShards ? 0 : queue.spanningBytes);
      const other = this.#longest.waitingBytes > 2 * ownBytes ? this.#longest : null;
      const last = other === queue ? queue.findLastSpanning() : (other?.last ?? null);
      const victim = last !== null && isUnadmitted(last) && this.#host.mayDrop(last) ? last : newest;
      if (!isUnadmitted(victim)) return 'wait';
      this.#findShedder(victim.queue)?.recordDropped();
      this.#runtime.nextTurn(victim.reject.bind(null, overloadedError(limit)));
      this.#host.drop(victim);
      if (victim === newest) return 'refuse';
    }
  }

  /**
   * A single waiting request may have any size. With `mayBorrow`, the requests also get the memory of the free
   * slots. Programs count on the sum of the limits, although a single shard or key cannot use all slots.
   */
  #findExceededLimit(mayBorrow: boolean): 'waitingBytesMax' | null {
    const { waitingBytes, inFlightBytes } = this.#options;
    const meanBytes = this.#waitingBytes / this.waiting;
    const fitting = Math.floor((inFlightBytes - this.#inFlightBytes) / Math.max(1, meanBytes - limits.waitingOpBytes));
    const waiting = this.waiting - (mayBorrow ? Math.max(0, Math.min(this.#freeSlots, fitting)) : 0);
    return waiting > 1 && Math.round(waiting * meanBytes) > waitingBytes ? 'waitingBytesMax' : null;
  }

  /** Records that a new request has joined this queue. Returns the shedder that refuses it, or null. */
  #findRefusing(request: T, queue: ShardQueue<T>): LoadShedder | null {
    const mayRefuse = request.isRefusable && isUnadmitted(request) && this.#joinsBacklog(request, queue);
    const shedder = this.#findShedder(queue);
    if (shedder === null) return null;
    const { store, keyShedder, waiting } = queue;
    const timeoutMs = mayRefuse ? Math.round(request.deadlineMs - request.queuedMs) : Infinity;
    if (shedder === this.#shedder) {
      // Otherwise the slowest store would take the whole backlog, and set the pace for the others.
      const majority = Math.floor(this.#saturation.leaderStores / 2) + 1;
      const hasShare = keyShedder === null && majority > 1 && store !== this.#queues.replicas;
      return hasShare && shedder.isFull(timeoutMs, majority * store.waiting) ? shedder : null;
    }
    const isAdmitted =
      keyShedder === null
        ? isShort(queue) || shedder.admits(timeoutMs, store.waiting, store.window.ops)
        : shedder.admits(timeoutMs, waiting);
    if (isAdmitted) return null;
    this.#saturation.recordRefusal(request.queuedMs);
    return shedder;
  }

  /** The keys of a shard share a shedder, but the backlog of one key does not delay the writes of another. */
  #joinsBacklog(request: T, { keyShedder, shardId }: ShardQueue<T>): boolean {
    if (keyShedder === null || shardId === 0 || this.#queues.find(shardId, 'leader').waiting > 0) return true;
    return this.#host.waitsForRange(request) || this.#host.waitsBehindMany(request);
  }

  /** Returns true if an overloaded queue has dropped the request, because it has waited for too long. */
  #dropIfStale(request: T, queue: ShardQueue<T>, nowMs: number): boolean {
    const { queuedMs, deadlineMs } = request;
    const shedder = isUnadmitted(request) ? this.#findShedder(queue) : null;
    if (shedder === null || (shedder === queue.store.shedder && isShort(queue))) return false;
    const own = queue.keyShedder === null ? queue.store : queue;
    const waiting = shedder === this.#shedder ? this.#saturation.countWaiting() : own.waiting;
    if (!shedder.hasWaitedTooLong(deadlineMs - queuedMs, nowMs - queuedMs, waiting)) return false;
    // A write that has waited for its keys may have been sent with another one, or be a part of a batch.
    if (queue.keyShedder !== null && (request.isDivisible || !this.#host.mayDrop(request))) return false;
    shedder.refuse(request.reject);
    this.#host.drop(request);
    return true;
  }

  #findShedder(queue: ShardQueue<T> | null): LoadShedder | null {
    if (queue === null || this.#options.shedLoad === false) return null;
    const own = queue.keyShedder ?? queue.store.shedder;
    return own !== null && this.#saturation.covers(queue) ? this.#shedder : own;
  }

  /** The shedders measure how fast calls can begin, so parts and the later steps of a call do not count. */
  #recordCompleted({ lane, isBackground, skipsQueues, queue }: T, nowMs: number): void {
    if (lane !== 'queued' || isBackground || skipsQueues) return;
    this.#shedder.recordServed(nowMs);
    (queue?.keyShedder ?? queue?.store.shedder)?.recordServed(nowMs);
  }
}

function isUnadmitted<T extends FlowRequest<T>>({ lane, call }: T): boolean {
  return lane === 'queued' && !call.isAdmitted;
}

/** Shards take turns, so a queue below half the average length does not wait for its store's backlog. */
function isShort<T extends FlowRequest<T>>({ waiting, store }: ShardQueue<T>): boolean {
  return 2 * waiting * store.backloggedShards < store.waiting;
}
