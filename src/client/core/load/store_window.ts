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
  /** Whether the store was silent at the last sweep. */
  isStalled = false;

  constructor(opsFirst: number, opsMax: number, shedder: LoadShedder | null) {
    this.shedder = shedder;
    this.window = new DelayWindow({
      targetMs: limits.serviceTargetMs,
      baseFactor: limits.serviceBaseFactor,
      // A transaction across shards reads, prepares and commits.
      stepQueueMs: limits.serviceTargetMs / 3,
      intervalMs: limits.serviceIntervalMs,
      opsMin: Math.min(limits.inFlightOpsMin, opsMax),
      opsFirst: Math.min(opsFirst, opsMax),
      opsMax,
      growthOps: limits.inFlightGrowthOps,
    });
  }

  /** Adds one shard's queue to the totals, or takes it out. */
  count({ inFlight, waiting }: { readonly inFlight: number; readonly waiting: number }, sign: 1 | -1): void {
    if (sign > 0) this.window.enter(inFlight);
    else this.window.leave(inFlight);
    this.waiting += sign * waiting;
    if (inFlight + waiting > 0) this.activeShards += sign;
    if (waiting > 0) this.backloggedShards += sign;
  }
}
