import { Fifo } from '../../../base/fifo.js';
import type { DelayWindow } from '../../../model/delay_window.js';
import { waitingOpBytes } from '../../limits.js';
import type { Operation } from '../router/operation.js';

/** The fields that admission uses. `parked` marks an operation that is admitted but is not at any store. */
type Admitted = Pick<Operation, 'bytes' | 'admitted' | 'parked' | 'deferred' | 'done'> &
  Partial<Pick<Operation, 'lane'>>;

/**
 * Limits the operations that a client has in flight, by count (an adaptive window that follows latency) and
 * by bytes. Further operations wait in a FIFO queue, and are rejected when the queue exceeds its byte limit.
 * An operation larger than the whole byte limit is admitted when nothing else is in flight.
 *
 * The window counts only operations that are waiting for a store's response. Operations that are waiting for
 * a leader or a route are counted separately, so that they do not block operations on healthy shards. The
 * maximum window size bounds them.
 *
 * An operation that must wait for something slow is deferred: it returns its slot and counts as queued, but
 * does not hold up the queue. When it can run, it is admitted ahead of the queue.
 */
export class ClientAdmission<T extends Admitted> {
  readonly #window: DelayWindow;
  readonly #bytesMax: number;
  readonly #waitingBytesMax: number;
  readonly #waitingOpsMax: number;
  #bytes = 0;
  #parked = 0;
  #continued = 0;
  readonly #queue = new Fifo<T>();
  /** The items of the `continued` lane, which are admitted first. */
  readonly #ahead = new Fifo<T>();
  #waiting = 0;
  #waitingBytes = 0;
  #deferred = 0;
  /** The deferred items that can run now. */
  readonly #resumed: T[] = [];

  constructor(window: DelayWindow, bytesMax: number, waitingBytesMax: number, waitingOpsMax = Infinity) {
    this.#window = window;
    this.#bytesMax = bytesMax;
    this.#waitingBytesMax = waitingBytesMax;
    this.#waitingOpsMax = waitingOpsMax;
  }

  get inFlight(): number {
    return this.#window.ops + this.#parked;
  }

  /** The operations in flight of transactions that have had their first response, or are committing. */
  get continued(): number {
    return this.#continued;
  }

  get inFlightBytes(): number {
    return this.#bytes;
  }

  get waiting(): number {
    return this.#waiting;
  }

  get deferred(): number {
    return this.#deferred;
  }

  /** True if the number of waiting operations has reached its limit. */
  get isQueueFull(): boolean {
    return this.#waiting + this.#deferred >= this.#waitingOpsMax;
  }

  enter(item: T): 'admitted' | 'waiting' | 'refused' {
    if (this.#waiting === 0 && this.#hasCapacity(item)) {
      this.add(item);
      return 'admitted';
    }
    if (!this.#reserveQueueBytes(item)) return 'refused';
    (item.lane === 'continued' ? this.#ahead : this.#queue).push(item);
    this.#waiting++;
    return 'waiting';
  }

  /** Takes the slot from an admitted item until resume(). Returns false if the queue is full. */
  defer(item: T): boolean {
    if (!this.#reserveQueueBytes(item)) return false;
    this.leave(item);
    item.deferred = true;
    this.#deferred++;
    return true;
  }

  /** Lets nextResumed() return a deferred item. */
  resume(item: T): void {
    this.#resumed.push(item);
  }

  /**
   * Admits and returns a resumed item, or null if there is none or it does not fit. Parked items cannot keep
   * it out, because they may be waiting for it.
   */
  nextResumed(): T | null {
    while (this.#resumed.at(-1)?.done === true) this.#resumed.pop();
    const item = this.#resumed.at(-1);
    if (item === undefined || (this.#window.ops > 0 && !this.#fitsIntoWindow(item))) return null;
    this.#resumed.pop();
    this.#removeFromWaiting(item);
    this.add(item);
    return item;
  }

  #reserveQueueBytes(item: T): boolean {
    const bytes = this.#waitingBytes + item.bytes + waitingOpBytes;
    if (this.isQueueFull || (this.#waitingBytes > 0 && bytes > this.#waitingBytesMax)) return false;
    this.#waitingBytes = bytes;
    return true;
  }

  #removeFromWaiting(item: T): void {
    if (item.deferred) this.#deferred--;
    else this.#waiting--;
    item.deferred = false;
    this.#waitingBytes -= item.bytes + waitingOpBytes;
  }

  /** Admits an item unconditionally, because it is a part of one that was already admitted. */
  add(item: T): void {
    item.admitted = true;
    if (continuesTransaction(item)) this.#continued++;
    this.#window.enter();
    this.#bytes += item.bytes;
  }

  /**
   * Removes the item from the window while it is not at any store, for example while it waits for a route.
   */
  park(item: T): void {
    if (!item.admitted || item.parked) return;
    item.parked = true;
    this.#parked++;
    this.#window.leave();
  }

  /** Returns the item to the window when it is sent again, even if the window is full. */
  unpark(item: T): void {
    if (!item.parked) return;
    item.parked = false;
    this.#parked--;
    this.#window.enter();
  }

  /** Must be called once for each item that entered, when it has finished. */
  leave(item: T): void {
    if (item.admitted) {
      item.admitted = false;
      if (continuesTransaction(item)) this.#continued--;
      if (item.parked) this.#parked--;
      else this.#window.leave();
      item.parked = false;
      this.#bytes -= item.bytes;
    } else {
      // The item stays in the queue, marked as done, until next() skips it.
      this.#removeFromWaiting(item);
    }
  }

  /** Admits and returns the next queued item. Returns null if there is none or it does not fit. */
  next(): T | null {
    for (;;) {
      const queue = this.#ahead.length > 0 ? this.#ahead : this.#queue;
      const item = queue.first;
      if (item === undefined || (!item.done && !this.#hasCapacity(item))) return null;
      queue.shift();
      if (item.done) continue;
      this.#removeFromWaiting(item);
      this.add(item);
      return item;
    }
  }

  #hasCapacity(item: T): boolean {
    if (this.#resumed.length > 0) return false;
    return this.inFlight === 0 || (this.inFlight < this.#window.opsLimit && this.#fitsIntoWindow(item));
  }

  #fitsIntoWindow(item: T): boolean {
    return this.#window.hasCapacity && this.#bytes + item.bytes <= this.#bytesMax;
  }
}

function continuesTransaction({ lane }: Admitted): boolean {
  return lane === 'continued' || lane === 'noWait' || lane === 'commit';
}
