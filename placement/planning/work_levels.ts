import { hotStoreOpsMin, hotTolerance } from '../limits.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { ShardSizes } from './planning_settings.js';

const busyStoreWorkMax = 10_000;
/** The utilization of an event loop above which latencies rise steeply. */
const saturatedUtilization = 0.8;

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
  return Math.min(splitWork / 2 || Infinity, busyStoreWorkMax);
}

/** Returns a store's utilization relative to saturation, or undefined if the store does not measure it. */
export function findSaturation(view: ClusterView, storeId: number): number | undefined {
  const utilization = view.report(storeId)?.load?.utilization;
  return utilization === undefined ? undefined : utilization / saturatedUtilization;
}

/** `mean` is the mean work of the stores that are compared. */
export function computeWorkLevels(mean: number, sizes: ShardSizes): WorkLevels {
  const busy = busyStoreWork(sizes);
  const tolerance = Math.max((hotStoreOpsMin * busy) / busyStoreWorkMax, mean * hotTolerance);
  return { tolerance, high: mean + tolerance / 2, overloaded: Math.max(busy, mean + tolerance) };
}
