import { DelayWindow } from '../../../model/delay_window.js';
import * as limits from '../../limits.js';
import type { LoadShedder } from './load_shedder.js';
import { Rotation } from './rotation.js';

/**
 * The adaptive window that the shards with one leader store divide among themselves, and the totals of their
 * queues. Independent windows for thousands of shards would not bound the load on their store.
 */
export class StoreWindow<Queue> {
  readonly window: DelayWindow;
  /** It is null if the operations wait for a route or a key. */
  readonly shedder: LoadShedder | null;
  /** The queues that take turns: those with a transaction that has begun, and all that wait. */
  readonly turns = { continued: new Rotation<Queue>(), all: new Rotation<Queue>() };
  waiting = 0;
  /** The shards with any request, and those with one that waits. */
  activeShards = 0;
  backloggedShards = 0;
  #silentSweeps = 0;

  constructor(opsFirst: number, opsMax: number, shedder: LoadShedder | null) {
    this.shedder = shedder;
    this.window = new DelayWindow({
      targetMs: limits.serviceTargetMs,
      baseFactor: limits.serviceBaseFactor,
      intervalMs: limits.serviceIntervalMs,
      opsMin: Math.min(limits.inFlightOpsMin, opsMax),
      opsFirst: Math.min(opsFirst, opsMax),
      opsMax,
      growthOps: limits.inFlightGrowthOps,
    });
  }

  get isStalled(): boolean {
    return this.isStall(this.#silentSweeps);
  }

  /** Whether such a silence is too long for this store. Sweeps do not count a pause of this process. */
  isStall(silentSweeps: number): boolean {
    return silentSweeps * limits.serviceIntervalMs > limits.shardSilenceMs + 2 * this.window.delayMs;
  }

  recordResponse(): void {
    this.#silentSweeps = 0;
  }

  sweep(): void {
    if (this.window.ops > 0) this.#silentSweeps++;
  }

  /** Adds the changes of one shard's queue to the totals. */
  count(inFlight: number, waiting: number, activeShards: number, backloggedShards: number): void {
    if (inFlight > 0) this.window.enter(inFlight);
    else if (inFlight < 0) this.window.leave(-inFlight);
    this.waiting += waiting;
    this.activeShards += activeShards;
    this.backloggedShards += backloggedShards;
  }
}
