import type { Runtime } from '../../../base/runtime.js';
import { inFlightOpsInitial, waitingOpsMin } from '../../limits.js';
import type { OperationQueue } from '../router/operation.js';
import type { CachedShard, ShardCache } from '../router/shard_cache.js';
import { LoadShedder } from './load_shedder.js';
import { ShardQueue } from './shard_queue.js';
import { StoreWindow } from './store_window.js';

/** An idle queue is kept for this many sweeps, so that a shard with occasional calls needs no new ones. */
const idleSweepsMax = 50;

/**
 * Creates the queues of the active shards, and assigns each to a window. A shard has up to three, because
 * its leader, its other replicas and a key can each hold up operations that the others do not.
 */
export class ShardQueues {
  readonly unrouted: OperationQueue;
  /** The writes in two-phase commit. Their steps count for the windows instead. */
  readonly suspended: OperationQueue;
  /** The window of the shards that have no known leader or have stalled. */
  readonly unavailable: StoreWindow;
  /** The window of follower and stale reads. */
  readonly replicas: StoreWindow;
  /** Holds the totals of the queues that no window limits. */
  readonly #unlimited: StoreWindow;
  readonly #stores = new Map<number, StoreWindow>();
  readonly #storeList: StoreWindow[] = [];
  readonly #forLeader = new Map<number, OperationQueue>();
  readonly #forReplicas = new Map<number, OperationQueue>();
  readonly #forKeys = new Map<number, OperationQueue>();
  /** As of the last sweep, the queues for keys whose shard does not respond, and their total length. */
  readonly #stalledForKeys = new Set<OperationQueue>();
  #stalledKeyWaiters = 0;
  readonly #cache: ShardCache;
  readonly #runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>;
  readonly #opsMax: number;

  constructor(cache: ShardCache, runtime: Pick<Runtime, 'nowMs' | 'nextTurn'>, opsMax: number) {
    this.#cache = cache;
    this.#runtime = runtime;
    this.#opsMax = opsMax;
    this.unavailable = new StoreWindow(inFlightOpsInitial, opsMax, this.#createShedder());
    this.replicas = new StoreWindow(inFlightOpsInitial, opsMax, this.#createShedder());
    this.#unlimited = new StoreWindow(opsMax, opsMax, null);
    this.unrouted = new ShardQueue(0, new StoreWindow(opsMax, opsMax, null));
    this.suspended = new ShardQueue(0, this.#unlimited);
  }

  /** The windows of the leader stores. */
  get stores(): readonly StoreWindow[] {
    return this.#storeList;
  }

  /** The operations that wait for a key of a shard that responds. */
  get keyWaiters(): number {
    return Math.max(0, this.#unlimited.waiting - this.#stalledKeyWaiters);
  }

  get shardsWithKeyWaiters(): number {
    return this.#unlimited.backloggedShards - this.#stalledForKeys.size;
  }

  isStalled(queue: OperationQueue): boolean {
    const { keyShedder, store } = queue;
    return keyShedder === null ? store.isStalled || store === this.unavailable : this.#stalledForKeys.has(queue);
  }

  find(shard: CachedShard, isReplicaRead: boolean): OperationQueue {
    const queues = isReplicaRead ? this.#forReplicas : this.#forLeader;
    let queue = queues.get(shard.shardId);
    if (queue === undefined) {
      queue = new ShardQueue(shard.shardId, isReplicaRead ? this.replicas : this.#findStore(shard.leaderStoreId));
      queues.set(shard.shardId, queue);
    }
    return queue;
  }

  /** Returns the queue of the operations that wait for an earlier write or a lock. */
  findForKeys(shardId: number): OperationQueue {
    let queue = this.#forKeys.get(shardId);
    if (queue === undefined) {
      queue = new ShardQueue(shardId, this.#unlimited, this.#createShedder());
      this.#forKeys.set(shardId, queue);
    }
    return queue;
  }

  /** Follows changes of leaders, finds stalled shards, drops idle queues, and visits those with waiters. */
  sweep(visit: (queue: OperationQueue) => void): void {
    for (const store of this.#storeList) store.sweep();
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
   * each would make room for more operations that get no response.
   */
  #assign(queue: OperationQueue): void {
    const leader = this.#findStore(this.#cache.byId(queue.shardId)?.leaderStoreId ?? 0);
    const isStalled = leader.isStall(queue.silentSweeps) && !leader.isStalled;
    const store = isStalled ? this.unavailable : leader;
    if (store !== queue.store) queue.moveTo(store);
  }

  #findStore(storeId: number): StoreWindow {
    if (storeId === 0) return this.unavailable;
    let store = this.#stores.get(storeId);
    if (store === undefined) {
      store = new StoreWindow(inFlightOpsInitial, this.#opsMax, this.#createShedder());
      this.#stores.set(storeId, store);
      this.#storeList.push(store);
    }
    return store;
  }

  #createShedder(): LoadShedder {
    return new LoadShedder(this.#runtime, waitingOpsMin);
  }
}
