import type { SkerryError } from '../../errors.js';
import type { Queued } from './shard_queue.js';

/**
 * How a request passes the queues of its own client.
 *
 *     queued     it waits for an in-flight slot, and a write waits for the earlier writes to its keys
 *     continued  as `queued`, but it gets a slot first and is never shed, because its transaction has begun
 *     direct     it skips both, because it belongs to admitted work or the queued operations may wait for it
 *     noWait     as `direct`, and it fails on a locked key, because its submitter holds locks or skips it
 *     commit     as `noWait`, but it waits if an earlier attempt may have been applied, to learn the outcome
 */
export type Lane = 'queued' | 'continued' | 'direct' | 'noWait' | 'commit';

/** What flow control sees of an operation. router/operation.ts describes the fields. */
export interface FlowRequest<T extends FlowRequest<T>> extends Queued<T> {
  readonly lane: Lane;
  readonly isWrite: boolean;
  readonly isRefusable: boolean;
  readonly isDivisible: boolean;
  readonly isBackground: boolean;
  readonly skipsQueues: boolean;
  readonly hasBegun: boolean;
  readonly maybeApplied: boolean;
  readonly queuedMs: number;
  readonly deadlineMs: number;
  readonly storeId: number;
  readonly writtenMs: number;
  readonly reject: (error: SkerryError) => void;
}

/** What flow control knows about the cached shards. */
export interface ShardLeaders {
  countShards(): number;
  countLeaderStores(): number;
  /** Returns 0 if the leader is unknown. */
  findLeaderStore(shardId: number): number;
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
  /** By default, only `waitingBytes` limits the number of waiting operations. */
  readonly waitingOps?: number;
  /** See the option of SkerryClient.connect(). Default: true. */
  readonly shedLoad?: boolean;
}
