import { hotShardOpsMin, hotStoreOpsMin, hotTolerance } from '../limits.js';
import { computePlanEffect, type OperatorPlan } from '../operators/operator.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { StoreLoads } from '../view/store_loads.js';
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

export function computeWorkLevels(loads: StoreLoads, sizes: ShardSizes): WorkLevels {
  const stores = [...loads.values()].filter((load) => load.acceptsLeaders);
  const mean = stores.reduce((sum, load) => sum + load.work, 0) / Math.max(1, stores.length);
  const busy = busyStoreWork(sizes);
  const tolerance = Math.max((hotStoreOpsMin * busy) / busyStoreWork(shardSizesDefault), mean * hotTolerance);
  return { tolerance, high: mean + tolerance / 2, overloaded: Math.max(busy, mean + tolerance) };
}

/** Whether a plan would move a busy shard's work to a store from which hotShards would move it away again. */
export function wouldOverload(
  context: { readonly view: ClusterView; readonly loads: StoreLoads; readonly workLevels: WorkLevels },
  plan: Pick<OperatorPlan, 'shardId' | 'steps'>,
): boolean {
  const { view, loads } = context;
  const ops = view.shardOpsPerSecond(plan.shardId);
  if (ops < hotShardOpsMin) return false;
  const workOn = (storeId = 0): number => loads.get(storeId)?.work ?? 0;
  const overloads = (from: number | undefined, to: number | undefined, work: number): boolean =>
    work > 0 && workOn(to) + work > Math.max(context.workLevels.high, workOn(from) - work);
  const { adds, removes, leaderTo } = computePlanEffect(plan);
  if (adds.length > 0 && overloads(removes[0], adds[0], view.status(plan.shardId)?.writesPerS ?? 0)) return true;
  return leaderTo !== 0 && overloads(view.findLeader(plan.shardId)?.leaderStoreId, leaderTo, ops);
}
