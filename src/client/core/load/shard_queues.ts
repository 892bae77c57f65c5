import { inFlightOpsInitial, waitingOpsMin } from '../../limits.js';
import type { Clock, HealthRecord, ShardLeaders } from './flow_host.js';
import { LoadShedder } from './load_shedder.js';
import { type FlowRequest, ShardQueue } from './shard_queue.js';
import { StoreWindow } from './store_window.js';

/** An idle queue is kept for this many sweeps, so that a shard with occasional calls needs no new ones. */
const idleSweepsMax = 50;

/** Requests wait for a slot at a shard's leader or at its replicas, or for an earlier write or lock of a key. */
export type QueueKind = 'leader' | 'replica' | 'key';

/**
 * Creates the queues of the active shards, and assigns each to a window. A shard has up to three, because
 * its leader, its other replicas and a key can each hold up requests that the others do not.
 */
export class ShardQueues<T extends FlowRequest<T>> {
  readonly unrouted: ShardQueue<T>;
  /** The writes in two-phase commit. Their steps count for the windows instead. */
  readonly suspended: ShardQueue<T>;
  /** The window of the shards that have no known leader or have stalled. */
  readonly unavailable: StoreWindow<ShardQueue<T>>;
  /** The window of follower and stale reads. */
  readonly replicas: StoreWindow<ShardQueue<T>>;
  /** Holds the totals of the queues that no window limits. */
  readonly unlimited: StoreWindow<ShardQueue<T>>;
  /** The windows of the leader stores. */
  readonly stores = new Map<number, StoreWindow<ShardQueue<T>>>();
  readonly #forLeader = new Map<number, ShardQueue<T>>();
  readonly #forReplicas = new Map<number, ShardQueue<T>>();
  readonly #forKeys = new Map<number, ShardQueue<T>>();
  /** As of the last sweep, the requests that wait for a key of a stalled shard, and the other shards with any. */
  stalledKeyWaiters = 0;
  shardsWithKeyWaiters = 0;
  readonly #leaders: ShardLeaders;
  readonly #health: HealthRecord;
  readonly #runtime: Clock;
  readonly #opsMax: number;

  constructor(leaders: ShardLeaders, health: HealthRecord, runtime: Clock, opsMax: number) {
    this.#leaders = leaders;
    this.#health = health;
    this.#runtime = runtime;
    this.#opsMax = opsMax;
    this.unavailable = new StoreWindow(inFlightOpsInitial, opsMax, this.#createShedder());
    this.replicas = new StoreWindow(inFlightOpsInitial, opsMax, this.#createShedder());
    this.unlimited = new StoreWindow(opsMax, opsMax, null);
    this.unrouted = new ShardQueue(0, new StoreWindow(opsMax, opsMax, null));
    this.suspended = new ShardQueue(0, this.unlimited);
  }

  /** Whether the requests of a queue, or the writes that they wait for, get no responses. */
  isStalled({ shardId, keyShedder, store: own }: ShardQueue<T>): boolean {
    const store = keyShedder === null ? own : this.#forLeader.get(shardId)?.store;
    return store === undefined || store.isStalled || store === this.unavailable;
  }

  find(shardId: number, kind: QueueKind): ShardQueue<T> {
    const queues = kind === 'leader' ? this.#forLeader : kind === 'key' ? this.#forKeys : this.#forReplicas;
    let queue = queues.get(shardId);
    if (queue === undefined) {
      if (kind === 'key') queue = new ShardQueue(shardId, this.unlimited, this.#createShedder());
      else queue = new ShardQueue(shardId, kind === 'replica' ? this.replicas : this.#findLeader(shardId));
      queues.set(shardId, queue);
    }
    return queue;
  }

  /** Follows changes of leaders and of health, drops idle queues, and visits those with waiters. */
  sweep(visit: (queue: ShardQueue<T>) => void): void {
    for (const [storeId, store] of this.stores) {
      if (store.window.ops > 0) this.#health.recordStoreWait(storeId, store.window.delayMs);
      store.isStalled = this.#health.judgeStore(storeId) === 'silent';
    }
    for (const queues of [this.#forLeader, this.#forReplicas, this.#forKeys]) {
      for (const queue of queues.values()) {
        if (!queue.isActive && ++queue.idleSweeps > idleSweepsMax) queues.delete(queue.shardId);
        else if (queues === this.#forLeader && queue.idleSweeps <= 1) this.#assign(queue);
        if (queue.waiting > 0) visit(queue);
      }
    }
    if (this.unrouted.waiting > 0) visit(this.unrouted);
    const stalled = [...this.#forKeys.values()].filter((queue) => queue.waiting > 0 && this.isStalled(queue));
    this.stalledKeyWaiters = stalled.reduce((sum, { waiting }) => sum + waiting, 0);
    this.shardsWithKeyWaiters = this.unlimited.backloggedShards - stalled.length;
  }

  /**
   * A stalled shard leaves the window of a store that serves others. The shards of a silent store stay, or
   * each would make room for more requests that get no response.
   */
  #assign(queue: ShardQueue<T>): void {
    const leader = this.#findLeader(queue.shardId);
    if (queue.inFlight > 0) this.#health.recordShardWait(queue.shardId, leader.window.delayMs);
    const store = this.#health.judgeShard(queue.shardId) === 'silent' && !leader.isStalled ? this.unavailable : leader;
    if (store !== queue.store) queue.moveTo(store);
  }

  #findLeader(shardId: number): StoreWindow<ShardQueue<T>> {
    const storeId = this.#leaders.findLeaderStore(shardId);
    if (storeId === 0) return this.unavailable;
    let store = this.stores.get(storeId);
    if (store === undefined) {
      store = new StoreWindow(inFlightOpsInitial, this.#opsMax, this.#createShedder());
      this.stores.set(storeId, store);
    }
    return store;
  }

  #createShedder(): LoadShedder {
    return new LoadShedder(this.#runtime, waitingOpsMin);
  }
}
