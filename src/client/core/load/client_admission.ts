import { heldPerFreeMax, waitingOpBytes } from '../../limits.js';
import type { Operation, OperationQueue } from '../router/operation.js';
import type { RouterLimits } from '../router/router_port.js';
import { Rotation } from './rotation.js';
import type { ShardQueues } from './shard_queues.js';
import type { StoreWindow } from './store_window.js';

/** The queues that wait for one window. `continued` has those with a transaction that has begun. */
interface Turns {
  readonly store: StoreWindow;
  readonly continued: Rotation<OperationQueue>;
  readonly all: Rotation<OperationQueue>;
}

/**
 * Gives slots to the queues of the shards, and bounds the memory of all of them together.
 *
 * - The shards of a store take turns while its window has capacity.
 * - A shard below an equal share of that window need not wait for it, because others may never free it.
 * - No shard or store takes all of `inFlightOps` or `inFlightBytes` (heldPerFreeMax).
 * - One queue may fill `waitingBytes`, but loses its newest operations when another one needs memory.
 */
export class ClientAdmission {
  readonly #queues: ShardQueues;
  readonly #limits: RouterLimits;
  /** Whether a write must wait until an older one of the shard has finished. */
  readonly lacksSequence: (operation: Operation, shardId: number) => boolean;
  readonly #turns = new Map<StoreWindow, Turns>();
  readonly #backlogged = new Rotation<Turns>();
  /** The queues that may have fallen below their share. */
  readonly #changed: OperationQueue[] = [];
  #longest: OperationQueue;
  #inFlight = 0;
  /**
   * The part of `inFlightOps` that is free. The steps of a commit use the slot of their write. They cannot
   * wait, so counting them would let those for a dead shard take every slot.
   */
  #freeSlots: number;
  #inFlightBytes = 0;
  #continued = 0;
  #waiting = 0;
  #waitingBytes = 0;

  constructor(
    queues: ShardQueues,
    limits: RouterLimits,
    lacksSequence: (operation: Operation, shardId: number) => boolean,
  ) {
    this.#queues = queues;
    this.#limits = limits;
    this.#freeSlots = limits.inFlightOps;
    this.lacksSequence = lacksSequence;
    this.#longest = queues.unrouted;
  }

  get inFlight(): number {
    return this.#inFlight;
  }

  /** The operations in flight of transactions that have had their first response, or are committing. */
  get continued(): number {
    return this.#continued;
  }

  get waiting(): number {
    return this.#waiting;
  }

  /** True if no shard can get a slot. */
  get isExhausted(): boolean {
    return this.#freeSlots <= 0 || this.#inFlightBytes >= this.#limits.inFlightBytes;
  }

  /** Whether the operation could take a slot of this queue, if it were the first to wait there. */
  hasCapacity(queue: OperationQueue, operation: Operation): boolean {
    if (this.isExhausted) return false;
    const { store } = queue;
    const opsMax = this.#findOpsMax(store);
    const shards = store.activeShards + (queue.isActive ? 0 : 1);
    // Only an attempt can tell whether a shard without a known leader is available.
    const isProbe = store === this.#queues.unavailable && queue.inFlight === 0 && store.window.ops < this.#heldOpsMax;
    if (store.window.ops >= opsMax && (queue.inFlight + 1) * shards > opsMax && !isProbe) return false;
    return this.#hasBytes(queue, operation) && !this.lacksSequence(operation, queue.shardId);
  }

  get #heldOpsMax(): number {
    return heldPerFreeMax * this.#freeSlots;
  }

  #findOpsMax({ window }: StoreWindow): number {
    return Math.min(window.opsMax, this.#heldOpsMax);
  }

  /** The first operation of a shard may exceed the free bytes, or a large one would wait for other shards. */
  #hasBytes(queue: OperationQueue, { bytes }: Operation): boolean {
    const leftBytes = this.#limits.inFlightBytes - this.#inFlightBytes - bytes;
    return queue.inFlight === 0 || queue.inFlightBytes + bytes <= heldPerFreeMax * leftBytes;
  }

  /** Moves the operation into a slot of this queue, even if there is no capacity. */
  occupy(operation: Operation, queue: OperationQueue): void {
    this.leave(operation);
    queue.occupy(operation);
    this.#countSlot(operation, 1);
  }

  /** Frees any slot or position of the operation, and makes it wait in this queue. */
  wait(operation: Operation, queue: OperationQueue): void {
    this.leave(operation);
    queue.push(operation);
    this.#countWaiter(operation, 1);
    this.#schedule(queue);
  }

  /** Frees the operation's slot or position. The call is idempotent. */
  leave(operation: Operation): void {
    const { queue } = operation;
    if (queue === null) return;
    if (operation.hasSlot) this.#countSlot(operation, -1);
    else this.#countWaiter(operation, -1);
    queue.remove(operation);
    this.#markChanged(queue);
  }

  /**
   * Returns the limit that the waiting operations exceed, or null. A single one may have any size.
   *
   * With `mayBorrow`, they also get the memory of the free slots. Programs count on the sum of the limits,
   * although a single shard or key cannot use all slots.
   */
  findExceededLimit(mayBorrow: boolean): 'waitingOpsMax' | 'waitingBytesMax' | null {
    const { waitingOps = Infinity, waitingBytes, inFlightBytes } = this.#limits;
    const meanBytes = this.#waitingBytes / this.#waiting;
    const fitting = Math.floor((inFlightBytes - this.#inFlightBytes) / Math.max(1, meanBytes - waitingOpBytes));
    const waiting = this.#waiting - (mayBorrow ? Math.max(0, Math.min(this.#freeSlots, fitting)) : 0);
    if (waiting > waitingOps) return 'waitingOpsMax';
    return waiting > 1 && Math.round(waiting * meanBytes) > waitingBytes ? 'waitingBytesMax' : null;
  }

  /** Returns the newest operation of the longest queue, if that is much longer than this one. */
  findVictim(queue: OperationQueue): Operation | null {
    return this.#longest.waitingBytes > 2 * queue.waitingBytes ? this.#longest.last : null;
  }

  /** Returns a waiting operation that can take a slot, or null. The caller must remove it from its queue. */
  next(): Operation | null {
    if (this.isExhausted) return null;
    const operation = this.#nextInTurn('continued') ?? this.#nextInTurn('all');
    if (operation !== null) return operation;
    for (let queue = this.#changed.pop(); queue !== undefined; queue = this.#changed.pop()) {
      if (queue.first === null) continue;
      if (this.hasCapacity(queue, queue.first)) return queue.first;
      this.#schedule(queue);
    }
    return null;
  }

  /** Must be called at intervals of serviceIntervalMs while there are operations. */
  sweep(): void {
    this.#changed.length = 0;
    this.#queues.sweep((queue) => {
      this.#schedule(queue);
      this.#markChanged(queue);
    });
  }

  #nextInTurn(kind: 'continued' | 'all'): Operation | null {
    for (let left = this.#backlogged.size; left > 0; left--) {
      const turns = this.#backlogged.current;
      if (turns === undefined) break;
      const operation = this.#nextOfStore(turns, kind);
      if (turns.all.size + turns.continued.size === 0) this.#backlogged.dropCurrent();
      else this.#backlogged.rotate();
      if (operation !== null) return operation;
    }
    return null;
  }

  /** A queue that cannot use its turn is scheduled again when it changes, or by the next sweep. */
  #nextOfStore({ store, continued, all }: Turns, kind: 'continued' | 'all'): Operation | null {
    if (store.window.ops >= this.#findOpsMax(store)) return null;
    const queues = kind === 'all' ? all : continued;
    for (let queue = queues.current; queue !== undefined; queue = queues.current) {
      const { first } = queue;
      const isDue = first !== null && queue.store === store && (kind === 'all' || first.lane === 'continued');
      if (isDue && this.hasCapacity(queue, first)) {
        queues.rotate();
        return first;
      }
      queues.dropCurrent();
    }
    return null;
  }

  #schedule(queue: OperationQueue): void {
    if (queue.waitingBytes > this.#longest.waitingBytes) this.#longest = queue;
    if (queue.keyShedder !== null) return;
    let turns = this.#turns.get(queue.store);
    if (turns === undefined) {
      turns = { store: queue.store, continued: new Rotation(), all: new Rotation() };
      this.#turns.set(queue.store, turns);
    }
    turns.all.add(queue);
    if (queue.first?.lane === 'continued') turns.continued.add(queue);
    this.#backlogged.add(turns);
  }

  #markChanged(queue: OperationQueue): void {
    if (queue.waiting > 0 && queue.keyShedder === null && this.#changed.at(-1) !== queue) this.#changed.push(queue);
  }

  #countSlot({ lane, bytes }: Operation, change: 1 | -1): void {
    this.#inFlight += change;
    if (lane === 'queued' || lane === 'continued') this.#freeSlots -= change;
    this.#inFlightBytes += change * bytes;
    if (lane === 'continued' || lane === 'noWait' || lane === 'commit') this.#continued += change;
  }

  #countWaiter({ bytes }: Operation, change: 1 | -1): void {
    this.#waiting += change;
    this.#waitingBytes += change * (bytes + waitingOpBytes);
  }
}
