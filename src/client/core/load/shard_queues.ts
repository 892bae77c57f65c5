import type { Runtime } from '../../../base/runtime.js';
import { inFlightOpsInitial, waitingOpsMin } from '../../limits.js';
import type { ShardLeaders } from './flow_request.js';
import { LoadShedder } from './load_shedder.js';
import { type Queued, ShardQueue } from './shard_queue.js';
import { StoreWindow } from './store_window.js';

/** An idle queue is kept for this many sweeps, so that a shard with occasional calls needs no new ones. */
const idleSweepsMax = 50;

/**
 * Creates the queues of the active shards, and assigns each to a window. A shard has up to three, because
 * its leader, its other replicas and a key can each hold up requests that the others do not.
 */
export class ShardQueues<T extends Queued<T>> {
  readonly unrouted: ShardQueue<T>;
  /** The writes in two-phase commit. Their steps count for the windows instead. */
  readonly suspended: ShardQueue<T>;
  /** The window of the shards that have no known leader or have stalled. */
  readonly unavailable: StoreWindow<ShardQueue<T>>;
  /** The window of follower and stale reads. */
  readonly replicas: StoreWindow<ShardQueue<T>>;
  /** Holds the totals of the queues that no window limits. */
  readonly #unlimited: StoreWindow<ShardQueue<T>>;
  /** The windows of the leader stores. */
  readonly stores: StoreWindow<ShardQueue<T>>[] = [];
  readonly #storesById = new Map<number, StoreWindow<ShardQueue<T>>>();
  readonly #forLeader = new Map<number, ShardQueue<T>>();
  readonly #forReplicas = new Map<number, ShardQueue<T>>();
  readonly #forKeys = new Map<number, ShardQueue<T>>();
  /** As of the last sweep, the queues for keys whose shard does not respond, and their total length. */
  readonly #stalledForKeys = new Set<ShardQueue<T>>();
  #stalledKeyWaiters = 0;
  readonly #leaders: ShardLeaders;
  readonly #runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>;
  readonly #opsMax: number;

  constructor(leaders: ShardLeaders, runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>, opsMax: number) {
    this.#leaders = leaders;
    this.#runtime = runtime;
    this.#opsMax = opsMax;
    this.unavailable = new StoreWindow(inFlightOpsInitial, opsMax, this.#createShedder());
    this.replicas = new StoreWindow(inFlightOpsInitial, opsMax, this.#createShedder());
    this.#unlimited = new StoreWindow(opsMax, opsMax, null);
    this.unrouted = new ShardQueue(0, new StoreWindow(opsMax, opsMax, null));
    this.suspended = new ShardQueue(0, this.#unlimited);
  }

  /** The requests that wait for a key of a shard that responds. */
  get keyWaiters(): number {
    return Math.max(0, this.#unlimited.waiting - this.#stalledKeyWaiters);
  }

  get shardsWithKeyWaiters(): number {
    return this.#unlimited.backloggedShards - this.#stalledForKeys.size;
  }

  isStalled(queue: ShardQueue<T>): boolean {
    const { keyShedder, store } = queue;
    return keyShedder === null ? store.isStalled || store === this.unavailable : this.#stalledForKeys.has(queue);
  }

  find(shardId: number, isReplicaRead: boolean): ShardQueue<T> {
    const queues = isReplicaRead ? this.#forReplicas : this.#forLeader;
    let queue = queues.get(shardId);
    if (queue === undefined) {
      queue = new ShardQueue(shardId, isReplicaRead ? this.replicas : this.#findLeader(shardId));
      queues.set(shardId, queue);
    }
    return queue;
  }

  /** Returns the queue of the requests that wait for an earlier write or a lock. */
  findForKeys(shardId: number): ShardQueue<T> {
    let queue = this.#forKeys.get(shardId);
    if (queue === undefined) {
      queue = new ShardQueue(shardId, this.#unlimited, this.#createShedder());
      this.#forKeys.set(shardId, queue);
    }
    return queue;
  }

  /** Follows changes of leaders, finds stalled shards, drops idle queues, and visits those with waiters. */
  sweep(visit: (queue: ShardQueue<T>) => void): void {
    for (const store of this.stores) store.sweep();
    for (const queues of [this.#forLeader, this.#forReplicas, this.#forKeys]) {
      for (const queue of queues.values()) {
        queue.sweep();
        if (queue.idleSweeps > idleSweepsMax) queues.delete(queue.shardId);
        else if (queues === this.#forLeader && queue.idleSweeps <= 1) this.#assign(queue);
        if (queue.waiting > 0) visit(queue);
      }
    }
    if (this.unrouted.waiting > 0) visit(this.unrouted);
    this.#stalledForKeys.clear();
    this.#stalledKeyWaiters = 0;
    for (const queue of this.#forKeys.values()) {
      const leader = this.#forLeader.get(queue.shardId);
      if (queue.waiting === 0 || (leader !== undefined && !this.isStalled(leader))) continue;
      this.#stalledForKeys.add(queue);
      this.#stalledKeyWaiters += queue.waiting;
    }
  }

  /**
   * A stalled shard leaves the window of a store that serves others. The shards of a silent store stay, or
   * each would make room for more requests that get no response.
   */
  #assign(queue: ShardQueue<T>): void {
    const leader = this.#findLeader(queue.shardId);
    const isStalled = leader.isStall(queue.silentSweeps) && !leader.isStalled;
    const store = isStalled ? this.unavailable : leader;
    if (store !== queue.store) queue.moveTo(store);
  }

  #findLeader(shardId: number): StoreWindow<ShardQueue<T>> {
    const storeId = this.#leaders.findLeaderStore(shardId);
    if (storeId === 0) return this.unavailable;
    let store = this.#storesById.get(storeId);
    if (store === undefined) {
      store = new StoreWindow(inFlightOpsInitial, this.#opsMax, this.#createShedder());
      this.#storesById.set(storeId, store);
      this.stores.push(store);
    }
    return store;
  }

  #createShedder(): LoadShedder {
    return new LoadShedder(this.#runtime, waitingOpsMin);
  }
}
