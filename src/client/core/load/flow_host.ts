import type { Runtime } from '../../../base/runtime.js';

export type Clock = Pick<Runtime, 'nowMs' | 'nextTurn'>;

/** What flow control knows about the cached shards. */
export interface ShardLeaders {
  countShards(): number;
  countLeaderStores(): number;
  /** Returns 0 if the leader is unknown. */
  findLeaderStore(shardId: number): number;
}

/** See router/shard_health.ts. */
export interface HealthRecord {
  recordShardWait(shardId: number, latencyMs: number): void;
  recordStoreWait(storeId: number, latencyMs: number): void;
  judgeShard(shardId: number): 'responsive' | 'suspected' | 'silent';
  judgeStore(storeId: number): 'responsive' | 'suspected' | 'silent';
}

/** The owner of the requests. Its methods must not call admit() or next(). */
export interface FlowHost<T> {
  /** Whether a write must wait until an older one of the shard has finished. */
  lacksSequence(request: T, shardId: number): boolean;
  waitsForRange(request: T): boolean;
  waitsBehindMany(request: T): boolean;
  /** Whether a waiting request has had no effect, so that it may still be refused. */
  mayDrop(request: T): boolean;
  /** Returns a write that no longer waits for its keys, or null. */
  nextUnblocked(): T | null;
  /** Finishes a request. Flow control rejects it on the next tick. */
  drop(request: T): void;
  /** Fails a request that has less time left than a response takes. */
  expire(request: T, leftMs: number, neededMs: number): void;
}

export interface FlowLimits {
  readonly inFlightOps: number;
  readonly inFlightBytes: number;
  readonly waitingBytes: number;
  /** See the option of SkerryClient.connect(). Default: true. */
  readonly shedLoad?: boolean;
}
