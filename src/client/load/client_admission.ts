import type { DelayWindow } from '../../base/delay_window.js';
import { waitingOpBytes } from '../limits.js';
import type { Operation } from '../router/operation.js';

/** What an Admission counts. `apart`: in flight, but no store has it. */
type Admitted = Pick<Operation, 'bytes' | 'admitted' | 'apart' | 'done'>;

/**
 * Bounds what a client has in flight, in operations (by a window that follows the time of answers) and in
 * bytes. Further operations wait in order, up to a limit in bytes; past that they are refused. An operation
 * larger than the whole limit is admitted when it is alone.
 *
 * The window counts only operations that a store has to answer. Operations that wait for a leader or for a
 * route are set apart, so that they do not hold up operations on sound shards. The largest possible window
 * bounds them.
 */
export class ClientAdmission<T extends Admitted> {
  readonly #window: DelayWindow;
  readonly #bytesMax: number;
  readonly #waitingBytesMax: number;
  readonly #waitingOpsMax: number;
  #bytes = 0;
  #apart = 0;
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
    return this.#window.ops + this.#apart;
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
    if (this.#waiting === 0 && this.#hasRoom(item)) {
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

  #waitsNoMore(item: T): void {
    this.#waiting--;
    this.#waitingBytes -= item.bytes + waitingOpBytes;
  }

  /** Counts an item without asking for room: it is a part of one that was admitted. */
  add(item: T): void {
    item.admitted = true;
    this.#window.enter();
    this.#bytes += item.bytes;
  }

  /** The item waits for a leader or a route; no store has it. */
  stepAside(item: T): void {
    if (!item.admitted || item.apart) return;
    item.apart = true;
    this.#apart++;
    this.#window.leave();
  }

  /** The item goes to a store again. It needs no new room. */
  stepBack(item: T): void {
    if (!item.apart) return;
    item.apart = false;
    this.#apart--;
    this.#window.enter();
  }

  /** To be called once for each item that entered, when it is over. */
  leave(item: T): void {
    if (item.admitted) {
      item.admitted = false;
      if (item.apart) this.#apart--;
      else this.#window.leave();
      item.apart = false;
      this.#bytes -= item.bytes;
    } else {
      // It stays in the queue, marked done, until its turn comes.
      this.#waitsNoMore(item);
    }
  }

  /** Admits the next waiting item if there is room for it. null: none. */
  next(): T | null {
    for (;;) {
      const item = this.#queue[this.#head];
      if (item === undefined) return null;
      if (!item.done && !this.#hasRoom(item)) return null;
      this.#head++;
      if (this.#head >= 1_024 && this.#head * 2 >= this.#queue.length) {
        this.#queue = this.#queue.slice(this.#head);
        this.#head = 0;
      }
      if (item.done) continue;
      this.#waitsNoMore(item);
      this.add(item);
      return item;
    }
  }

  #hasRoom(item: T): boolean {
    if (this.inFlight === 0) return true;
    return this.#window.hasRoom && this.inFlight < this.#window.opsLimit && this.#bytes + item.bytes <= this.#bytesMax;
  }
}
