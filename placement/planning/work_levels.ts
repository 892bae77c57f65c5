import { hotStoreOpsMin, hotTolerance } from '../limits.js';
import { type ShardSizes, shardSizesDefault } from './planning_settings.js';

/** The levels of a store's work, in operations per second, at which the schedulers act. */
export interface WorkLevels {
  /** Two stores whose work differs by no more than this are balanced. */
  readonly tolerance: number;
  /** A store above this level gives away busy leaders, and no scheduler adds a busy shard to it. */
  readonly high: number;
  /** A store above this level is worth relieving by copying or splitting a shard. */
  readonly overloaded: number;
}

/** The work below which a store is far from saturation. A lower `shards.split_work` lowers it. */
export function busyStoreWork({ splitWork }: ShardSizes): number {
  return Math.min(splitWork || Infinity, shardSizesDefault.splitWork) / 2;
}

/** `mean` is the mean work of the stores that are compared. */
export function computeWorkLevels(mean: number, sizes: ShardSizes): WorkLevels {
  const busy = busyStoreWork(sizes);
  const tolerance = Math.max((hotStoreOpsMin * busy) / busyStoreWork(shardSizesDefault), mean * hotTolerance);
  return { tolerance, high: mean + tolerance / 2, overloaded: Math.max(busy, mean + tolerance) };
}
