import { assert } from '../../../base/assert.js';
import type { SkerryError } from '../../errors.js';
import { waitingOpBytes } from '../../limits.js';
import type { LoadShedder } from './load_shedder.js';
import type { StoreWindow } from './store_window.js';

/**
 * How a request passes the queues of its own client.
 *
 *     queued     it waits for an in-flight slot, and a write waits for the earlier writes to its keys
 *     continued  as `queued`, but it gets a slot first and is never shed, because its transaction has begun
 *     direct     it skips both, because it belongs to admitted work or the queued operations may wait for it
 *     noWait     as `direct`, and it fails on a locked key, because its submitter holds locks
 *     commit     as `noWait`, but it waits if an earlier attempt may have been applied, to learn the outcome
 */
export type Lane = 'queued' | 'continued' | 'direct' | 'noWait' | 'commit';

/** What flow control sees of an operation. router/operation.ts describes the fields. */
export interface FlowRequest<T extends FlowRequest<T>> {
  readonly call: { isAdmitted: boolean };
  readonly bytes: number;
  readonly lane: Lane;
  readonly isWrite: boolean;
  readonly isRefusable: boolean;
  readonly isDivisible: boolean;
  readonly isBackground: boolean;
  readonly skipsQueues: boolean;
  readonly hasBegun: boolean;
  readonly maybeApplied: boolean;
  readonly queuedMs: number;
  readonly deadlineMs: number;
  readonly storeId: number;
  readonly writtenMs: number;
  readonly reject: (error: SkerryError) => void;
  spansShards: boolean;
  queue: ShardQueue<T> | null;
  hasSlot: boolean;
  queuePrevious: T | null;
  queueNext: T | null;
}

/**
 * The requests of one shard that have a slot, and a list of those that wait for one. Transactions that have
 * begun are at the front of the list. Only this class links requests and changes its counts.
 */
export class ShardQueue<T extends FlowRequest<T>> {
  /** It is 0 if the requests have no single shard. */
  readonly shardId: number;
  /** Only a queue whose requests wait for keys has a shedder of its own. It never has slots. */
  readonly keyShedder: LoadShedder | null;
  store: StoreWindow<ShardQueue<T>>;
  inFlight = 0;
  inFlightBytes = 0;
  waiting = 0;
  waitingBytes = 0;
  /** The part of `waitingBytes` whose requests also need other shards. */
  spanningBytes = 0;
  first: T | null = null;
  last: T | null = null;
  /** The sweeps since the queue was last active. */
  idleSweeps = 0;
  #lastContinued: T | null = null;
  /** Where findLastSpanning() continues, so that it does not pass the same requests for each one. */
  #searchedTo: T | null = null;

  constructor(shardId: number, store: StoreWindow<ShardQueue<T>>, keyShedder: LoadShedder | null = null) {
    this.shardId = shardId;
    this.store = store;
    this.keyShedder = keyShedder;
  }

  get isActive(): boolean {
    return this.inFlight + this.waiting > 0;
  }

  /** Makes its requests count for another window. */
  moveTo(store: StoreWindow<ShardQueue<T>>): void {
    this.store.count(this, -1);
    store.count(this, 1);
    this.store = store;
  }

  /** Returns a recent request that also needs other shards, or null. */
  findLastSpanning(): T | null {
    let request = this.#searchedTo ?? this.last;
    while (request !== null && !request.spansShards) request = request.queuePrevious;
    this.#searchedTo = request;
    return request;
  }

  occupy(request: T): void {
    assert(request.queue === null, 'a request is in one queue at a time');
    request.queue = this;
    request.hasSlot = true;
    this.#count(request, 1);
  }

  push(request: T): void {
    assert(request.queue === null, 'a request is in one queue at a time');
    request.queue = this;
    const isContinued = request.lane === 'continued';
    const previous = isContinued ? this.#lastContinued : this.last;
    this.#link(request, previous === null ? this.first : previous.queueNext);
    this.#link(previous, request);
    if (isContinued) this.#lastContinued = request;
    this.#count(request, 1);
  }

  /** Frees the request's slot, or its position in the list. */
  remove(request: T): void {
    assert(request.queue === this, 'a request leaves the queue that it is in');
    this.#count(request, -1);
    if (this.#lastContinued === request) this.#lastContinued = request.queuePrevious;
    if (this.#searchedTo === request) this.#searchedTo = request.queuePrevious;
    if (!request.hasSlot) this.#link(request.queuePrevious, request.queueNext);
    request.queue = request.queuePrevious = request.queueNext = null;
    request.hasSlot = false;
  }

  #link(previous: T | null, next: T | null): void {
    if (previous === null) this.first = next;
    else previous.queueNext = next;
    if (next === null) this.last = previous;
    else next.queuePrevious = previous;
  }

  #count({ hasSlot, bytes, spansShards }: T, change: 1 | -1): void {
    this.store.count(this, -1);
    if (hasSlot) {
      this.inFlight += change;
      this.inFlightBytes += change * bytes;
    } else {
      this.waiting += change;
      this.waitingBytes += change * (bytes + waitingOpBytes);
      if (spansShards) this.spanningBytes += change * (bytes + waitingOpBytes);
    }
    this.store.count(this, 1);
    this.idleSweeps = 0;
  }
}
