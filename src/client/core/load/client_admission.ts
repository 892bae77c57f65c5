import type { DelayWindow } from '../../../model/delay_window.js';
import { waitingOpBytes } from '../../limits.js';
import type { Operation } from '../router/operation.js';

/** The fields that admission uses. `parked` marks an operation that is admitted but is not at any store. */
type Admitted = Pick<Operation, 'bytes' | 'admitted' | 'parked' | 'done'>;

/**
 * Limits the operations that a client has in flight, by count (an adaptive window that follows latency) and
 * by bytes. Further operations wait in a FIFO queue, and are rejected when the queue exceeds its byte limit.
 * An operation larger than the whole byte limit is admitted when nothing else is in flight.
 *
 * The window counts only operations that are waiting for a store's response. Operations that are waiting for
 * a leader or a route are counted separately, so that they do not block operations on healthy shards. The
 * maximum window size bounds them.
 */
export class ClientAdmission<T extends Admitted> {
  readonly #window: DelayWindow;
  readonly #bytesMax: number;
  readonly #waitingBytesMax: number;
  readonly #waitingOpsMax: number;
  #bytes = 0;
  #parked = 0;
  #queue: T[] = [];
  #head = 0;
  #waiting = 0;
  #waitingBytes = 0;

  constructor(window: DelayWindow, bytesMax: number, waitingBytesMax: number, waitingOpsMax = Infinity) {
    this.#window = window;
    this.#bytesMax = bytesMax;
    this.#waitingBytesMax = waitingBytesMax;
    this.#waitingOpsMax = waitingOpsMax;
  }

  get inFlight(): number {
    return this.#window.ops + this.#parked;
  }

  get inFlightBytes(): number {
    return this.#bytes;
  }

  get waiting(): number {
    return this.#waiting;
  }

  /** True if the number of waiting operations has reached its limit. */
  get isQueueFull(): boolean {
    return this.#waiting >= this.#waitingOpsMax;
  }

  enter(item: T): 'admitted' | 'waiting' | 'refused' {
    if (this.#waiting === 0 && this.#hasCapacity(item)) {
      this.add(item);
      return 'admitted';
    }
    if (this.isQueueFull) return 'refused';
    const bytes = item.bytes + waitingOpBytes;
    if (this.#waiting > 0 && this.#waitingBytes + bytes > this.#waitingBytesMax) return 'refused';
    this.#queue.push(item);
    this.#waiting++;
    this.#waitingBytes += bytes;
    return 'waiting';
  }

  #removeFromWaiting(item: T): void {
    this.#waiting--;
    this.#waitingBytes -= item.bytes + waitingOpBytes;
  }

  /** Admits an item unconditionally, because it is a part of one that was already admitted. */
  add(item: T): void {
    item.admitted = true;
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
      const item = this.#queue[this.#head];
      if (item === undefined) return null;
      if (!item.done && !this.#hasCapacity(item)) return null;
      this.#head++;
      if (this.#head >= 1_024 && this.#head * 2 >= this.#queue.length) {
        this.#queue = this.#queue.slice(this.#head);
        this.#head = 0;
      }
      if (item.done) continue;
      this.#removeFromWaiting(item);
      this.add(item);
      return item;
    }
  }

  #hasCapacity(item: T): boolean {
    if (this.inFlight === 0) return true;
    return (
      this.#window.hasCapacity && this.inFlight < this.#window.opsLimit && this.#bytes + item.bytes <= this.#bytesMax
    );
  }
}
