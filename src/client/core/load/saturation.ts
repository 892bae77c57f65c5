import { inFlightOpsMin, overloadGapMs } from '../../limits.js';
import type { Clock, ShardLeaders } from './flow_host.js';
import type { FlowRequest, ShardQueue } from './shard_queue.js';
import type { ShardQueues } from './shard_queues.js';

/** The client is saturated only if this share of the shards, or more than a window holds, have a backlog. */
const saturatedShardsShare = 0.75;
/** With this many ends of a wait for a key between two sweeps, the waits are not for a few hot keys. */
const spreadKeyTurnsMin = 256;
/** Between sweeps, saturation is checked after this many calls that find others waiting. */
const arrivalsPerCheck = 256;
/** An iteration of the event loop in which single queues refuse this much leaves no time for responses. */
const refusalsPerTurn = { count: 2_048, durationMs: 250 } as const;

/**
 * Tells when the process or the whole cluster is saturated, so that the backlogs of all stores count as one.
 * Stalled shards and a few hot keys count only if refusing their calls saturates the process.
 */
export class Saturation<T extends FlowRequest<T>> {
  readonly #queues: ShardQueues<T>;
  readonly #leaders: ShardLeaders;
  /** When the client was last found saturated, or null if that was more than overloadGapMs ago. */
  atMs: number | null = null;
  /** When a backlog was last found at many keys. It forms there if the load has fewer keys than pending writes. */
  #keysAtMs: number | null = null;
  #keyTurns = 0;
  #arrivals = 0;
  /** The refusals by single queues since the last sweep, which a long iteration of the event loop delays. */
  #refusals = 0;
  #firstRefusalMs = 0;
  hasExcessiveRefusals = false;
  /** The number of stores that led a shard when many shards last had a backlog. */
  leaderStores = 0;

  constructor(queues: ShardQueues<T>, leaders: ShardLeaders) {
    this.#queues = queues;
    this.#leaders = leaders;
  }

  /** Whether the backlog of this queue counts as a part of the client's. */
  covers(queue: ShardQueue<T>): boolean {
    return (queue.keyShedder === null ? this.atMs : this.#keysAtMs) !== null && !this.#queues.isStalled(queue);
  }

  countWaiting(): number {
    const { replicas, unlimited, stalledKeyWaiters, stores } = this.#queues;
    let waiting = replicas.waiting + (this.#keysAtMs === null ? 0 : Math.max(0, unlimited.waiting - stalledKeyWaiters));
    for (const store of stores.values()) if (!store.isStalled) waiting += store.waiting;
    return waiting;
  }

  /** A busy process empties its queues whenever it reads responses, so a sweep may never see the backlog. */
  recordArrival(isExhausted: boolean, clock: Clock): void {
    if (++this.#arrivals % arrivalsPerCheck === 0 && this.#wouldAllWait(isExhausted)) this.atMs = clock.nowMs();
  }

  recordRefusal(nowMs: number): void {
    if (this.#refusals++ === 0) this.#firstRefusalMs = nowMs;
    this.hasExcessiveRefusals =
      this.#refusals >= refusalsPerTurn.count && nowMs - this.#firstRefusalMs >= refusalsPerTurn.durationMs;
  }

  recordKeyTurn(): void {
    this.#keyTurns++;
  }

  sweep(isExhausted: boolean, nowMs: number): void {
    const update = (atMs: number | null, holds: boolean): number | null =>
      holds ? nowMs : atMs !== null && nowMs - atMs <= overloadGapMs ? atMs : null;
    const areKeysSaturated = this.#keyTurns >= spreadKeyTurnsMin && this.#areMany(this.#queues.shardsWithKeyWaiters);
    this.#keyTurns = this.#refusals = 0;
    this.hasExcessiveRefusals = false;
    this.#keysAtMs = update(this.#keysAtMs, areKeysSaturated);
    this.atMs = update(this.atMs, areKeysSaturated || this.#wouldAllWait(isExhausted));
  }

  #areMany(shards: number): boolean {
    return shards >= Math.min(saturatedShardsShare * this.#leaders.countShards(), inFlightOpsMin);
  }

  /** Whether any call would wait, because no slot is free or most stores have a backlog. */
  #wouldAllWait(isExhausted: boolean): boolean {
    const backlogged = [...this.#queues.stores.values()].filter((store) => store.waiting > 0 && !store.isStalled);
    if (backlogged.length === 0) return false;
    // A few hot shards leave the others their shares of the windows.
    const busyShards = backlogged.reduce((sum, store) => sum + store.backloggedShards, 0);
    if (!this.#areMany(busyShards)) return isExhausted;
    this.leaderStores = this.#leaders.countLeaderStores();
    return isExhausted || 2 * backlogged.length > this.leaderStores;
  }
}
