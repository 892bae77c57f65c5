import { assert } from '../../../base/assert.js';
import { waitingOpBytes } from '../../limits.js';
import type { LoadShedder } from './load_shedder.js';
import type { StoreWindow } from './store_window.js';

/** The fields of a request that its queue uses. */
export interface Queued<T extends Queued<T>> {
  readonly bytes: number;
  readonly lane: string;
  queue: ShardQueue<T> | null;
  hasSlot: boolean;
  queuePrevious: T | null;
  queueNext: T | null;
}

/**
 * The requests of one shard that have a slot, and a list of those that wait for one. Transactions that have
 * begun are at the front of the list. Only this class assigns its fields, and the queue fields of a request.
 */
export class ShardQueue<T extends Queued<T>> {
  /** It is 0 if the requests have no single shard. */
  readonly shardId: number;
  /** Only a queue whose requests wait for keys has a shedder of its own. It never has slots. */
  readonly keyShedder: LoadShedder | null;
  store: StoreWindow<ShardQueue<T>>;
  inFlight = 0;
  inFlightBytes = 0;
  waiting = 0;
  waitingBytes = 0;
  first: T | null = null;
  last: T | null = null;
  /** The sweeps since the last response that have found requests in flight. */
  silentSweeps = 0;
  /** The sweeps since the queue was last active. */
  idleSweeps = 0;
  #lastContinued: T | null = null;

  constructor(shardId: number, store: StoreWindow<ShardQueue<T>>, keyShedder: LoadShedder | null = null) {
    this.shardId = shardId;
    this.store = store;
    this.keyShedder = keyShedder;
  }

  get isActive(): boolean {
    return this.inFlight + this.waiting > 0;
  }

  recordResponse(): void {
    this.silentSweeps = 0;
  }

  sweep(): void {
    if (this.inFlight > 0) this.silentSweeps++;
    else if (this.waiting === 0) this.idleSweeps++;
  }

  /** Makes its requests count for another window. */
  moveTo(store: StoreWindow<ShardQueue<T>>): void {
    const [active, backlogged] = [Number(this.isActive), Number(this.waiting > 0)];
    this.store.count(-this.inFlight, -this.waiting, -active, -backlogged);
    store.count(this.inFlight, this.waiting, active, backlogged);
    this.store = store;
  }

  occupy(request: T): void {
    assert(request.queue === null, 'a request is in one queue at a time');
    request.queue = this;
    request.hasSlot = true;
    this.inFlightBytes += request.bytes;
    this.#count(1, 0);
  }

  push(request: T): void {
    assert(request.queue === null, 'a request is in one queue at a time');
    request.queue = this;
    const isContinued = request.lane === 'continued';
    const previous = isContinued ? this.#lastContinued : this.last;
    this.#link(request, previous === null ? this.first : previous.queueNext);
    this.#link(previous, request);
    if (isContinued) this.#lastContinued = request;
    this.waitingBytes += request.bytes + waitingOpBytes;
    this.#count(0, 1);
  }

  /** Frees the request's slot, or its position in the list. */
  remove(request: T): void {
    assert(request.queue === this, 'a request leaves the queue that it is in');
    request.queue = null;
    if (request.hasSlot) {
      request.hasSlot = false;
      this.inFlightBytes -= request.bytes;
      this.#count(-1, 0);
      return;
    }
    if (this.#lastContinued === request) this.#lastContinued = request.queuePrevious;
    this.#link(request.queuePrevious, request.queueNext);
    request.queuePrevious = request.queueNext = null;
    this.waitingBytes -= request.bytes + waitingOpBytes;
    this.#count(0, -1);
  }

  #link(previous: T | null, next: T | null): void {
    if (previous === null) this.first = next;
    else previous.queueNext = next;
    if (next === null) this.last = previous;
    else next.queuePrevious = previous;
  }

  #count(inFlight: number, waiting: number): void {
    const wasActive = this.isActive ? 1 : 0;
    const wasBacklogged = this.waiting > 0 ? 1 : 0;
    this.inFlight += inFlight;
    this.waiting += waiting;
    this.idleSweeps = 0;
    const active = (this.isActive ? 1 : 0) - wasActive;
    this.store.count(inFlight, waiting, active, (this.waiting > 0 ? 1 : 0) - wasBacklogged);
  }
}
