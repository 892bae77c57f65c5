import { assert } from '../../../base/assert.js';
import { waitingOpBytes } from '../../limits.js';
import type { LoadShedder } from './load_shedder.js';
import type { StoreWindow } from './store_window.js';

/** The fields of an operation that its queue uses. */
interface Queued<T extends Queued<T>> {
  readonly bytes: number;
  readonly lane: string;
  queue: ShardQueue<T> | null;
  hasSlot: boolean;
  queuePrevious: T | null;
  queueNext: T | null;
}

/**
 * The operations of one shard that have a slot, and a list of those that wait for one. Transactions that have
 * begun are at the front of the list. Only this class assigns the queue fields of an operation.
 */
export class ShardQueue<T extends Queued<T>> {
  /** It is 0 if the operations have no single shard. */
  readonly shardId: number;
  /** Only a queue whose operations wait for keys has a shedder of its own. It never has slots. */
  readonly keyShedder: LoadShedder | null;
  #store: StoreWindow;
  #inFlight = 0;
  #inFlightBytes = 0;
  #waiting = 0;
  #waitingBytes = 0;
  #first: T | null = null;
  #last: T | null = null;
  #lastContinued: T | null = null;
  #silentSweeps = 0;
  #idleSweeps = 0;

  constructor(shardId: number, store: StoreWindow, keyShedder: LoadShedder | null = null) {
    this.shardId = shardId;
    this.#store = store;
    this.keyShedder = keyShedder;
  }

  get store(): StoreWindow {
    return this.#store;
  }

  get inFlight(): number {
    return this.#inFlight;
  }

  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  get waiting(): number {
    return this.#waiting;
  }

  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  get first(): T | null {
    return this.#first;
  }

  get last(): T | null {
    return this.#last;
  }

  get isActive(): boolean {
    return this.#inFlight + this.#waiting > 0;
  }

  /** The sweeps since the last response that have found operations in flight. */
  get silentSweeps(): number {
    return this.#silentSweeps;
  }

  /** The sweeps since the queue was last active. */
  get idleSweeps(): number {
    return this.#idleSweeps;
  }

  recordResponse(): void {
    this.#silentSweeps = 0;
  }

  sweep(): void {
    if (this.#inFlight > 0) this.#silentSweeps++;
    else if (this.#waiting === 0) this.#idleSweeps++;
  }

  /** Makes its operations count for another window. */
  moveTo(store: StoreWindow): void {
    const [active, backlogged] = [Number(this.isActive), Number(this.#waiting > 0)];
    this.#store.count(-this.#inFlight, -this.#waiting, -active, -backlogged);
    store.count(this.#inFlight, this.#waiting, active, backlogged);
    this.#store = store;
  }

  occupy(operation: T): void {
    assert(operation.queue === null, 'an operation is in one queue at a time');
    operation.queue = this;
    operation.hasSlot = true;
    this.#inFlightBytes += operation.bytes;
    this.#count(1, 0);
  }

  push(operation: T): void {
    assert(operation.queue === null, 'an operation is in one queue at a time');
    operation.queue = this;
    const isContinued = operation.lane === 'continued';
    const previous = isContinued ? this.#lastContinued : this.#last;
    this.#link(operation, previous === null ? this.#first : previous.queueNext);
    this.#link(previous, operation);
    if (isContinued) this.#lastContinued = operation;
    this.#waitingBytes += operation.bytes + waitingOpBytes;
    this.#count(0, 1);
  }

  /** Frees the operation's slot, or its position in the list. */
  remove(operation: T): void {
    assert(operation.queue === this, 'an operation leaves the queue that it is in');
    operation.queue = null;
    if (operation.hasSlot) {
      operation.hasSlot = false;
      this.#inFlightBytes -= operation.bytes;
      this.#count(-1, 0);
      return;
    }
    if (this.#lastContinued === operation) this.#lastContinued = operation.queuePrevious;
    this.#link(operation.queuePrevious, operation.queueNext);
    operation.queuePrevious = operation.queueNext = null;
    this.#waitingBytes -= operation.bytes + waitingOpBytes;
    this.#count(0, -1);
  }

  #link(previous: T | null, next: T | null): void {
    if (previous === null) this.#first = next;
    else previous.queueNext = next;
    if (next === null) this.#last = previous;
    else next.queuePrevious = previous;
  }

  #count(inFlight: number, waiting: number): void {
    const wasActive = this.isActive ? 1 : 0;
    const wasBacklogged = this.#waiting > 0 ? 1 : 0;
    this.#inFlight += inFlight;
    this.#waiting += waiting;
    this.#idleSweeps = 0;
    const active = (this.isActive ? 1 : 0) - wasActive;
    this.#store.count(inFlight, waiting, active, (this.#waiting > 0 ? 1 : 0) - wasBacklogged);
  }
}
