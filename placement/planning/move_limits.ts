import type { BlockingReason } from './blocking_reason.js';
import type { MoveLimits } from './planning_settings.js';
import { computePlanEffect, isMerge, type OperatorPlan, type PlanEffect } from '../operators/operator.js';
import { isPolicyMove } from '../operators/policy_moves.js';
import { boundarySplitsMax, clusterMovesDefault, repairsPerSenderMax, repairsPerStoreDefault } from '../limits.js';
import type { PlanningContext } from './planning_context.js';
import type { StoreLoads } from '../view/store_loads.js';
import { boundarySplitKind } from './checkers/split_checker.js';

/** Returns the limit that a plan would exceed, or null if it may start. Admin requests are not limited. */
export function limitReached(plan: OperatorPlan, loads: StoreLoads, limits: MoveLimits): BlockingReason | null {
  if (plan.source === 'admin') return null;
  const effect = computePlanEffect(plan);
  const { adds, removes, leaderTo } = effect;
  if (adds.length > 0 || removes.length > 0) {
    const cluster = adds.length > 0 ? clusterMovesReached(loads, limits) : null;
    return cluster ?? storeMovesReached(plan, effect, loads, limits);
  }
  if (leaderTo === 0) return null;
  const cluster = clusterTransfersReached(loads, limits);
  if (cluster !== null) return cluster;
  const { transfers } = loads.get(leaderTo) ?? { transfers: 0 };
  return transfers >= limits.transfersPerStore ? limitBlocker('transfersPerStore', leaderTo, limits) : null;
}

/** Removals count too: they copy no data, but the shard's leader must drive them like any other change. */
function storeMovesReached(
  plan: OperatorPlan,
  { adds, removes }: PlanEffect,
  loads: StoreLoads,
  limits: MoveLimits,
): BlockingReason | null {
  const isRepair = plan.source === 'checker' && !isMerge(plan);
  const name = isRepair ? 'repairsPerStore' : 'movesPerStore';
  const max = limits[name] || repairsPerStoreDefault;
  for (const storeId of adds) {
    if ((loads.get(storeId)?.incoming ?? 0) >= max) return { kind: 'limit', limit: name, storeId, max };
  }
  if (replacesDeadReplica(plan, loads, limits)) return null;
  for (const storeId of removes) {
    if ((loads.get(storeId)?.outgoing ?? 0) >= max) return { kind: 'limit', limit: name, storeId, max };
  }
  return null;
}

/** A dead store sends nothing, so by default its repairs count against the stores that send the copies. */
function replacesDeadReplica(plan: OperatorPlan, loads: StoreLoads, limits: MoveLimits): boolean {
  if (limits.repairsPerStore !== 0 || plan.source !== 'checker' || isMerge(plan)) return false;
  const { adds, removes } = computePlanEffect(plan);
  return adds.length > 0 && removes.some((storeId) => loads.get(storeId)?.isDown === true);
}

/** Like limitReached(), but also applies the limits on merges, splits and senders, for the plans of checkers. */
export function checkLimitReached(
  plan: OperatorPlan,
  { view, loads, limits, operators, isPaused }: PlanningContext,
): BlockingReason | null {
  if (isPaused('policyMoves') && isPolicyMove(plan, view)) return { kind: 'paused', activity: 'policyMoves' };
  if (plan.source !== 'admin' && isMerge(plan)) {
    let merging = 0;
    for (const operator of operators.running())
      if (operator.plan.source !== 'admin' && isMerge(operator.plan)) merging++;
    if (merging >= limits.mergesInCluster) return limitBlocker('mergesInCluster', 0, limits);
  }
  if (plan.kind === boundarySplitKind) {
    let splitting = 0;
    for (const operator of operators.running()) if (operator.plan.kind === boundarySplitKind) splitting++;
    if (splitting >= boundarySplitsMax) return { kind: 'splitLimit' };
  }
  const storeId = view.findLeader(plan.shardId)?.leaderStoreId ?? 0;
  if ((loads.get(storeId)?.sending ?? 0) >= repairsPerSenderMax && replacesDeadReplica(plan, loads, limits))
    return { kind: 'limit', limit: 'repairsPerStore', storeId, max: repairsPerSenderMax };
  return limitReached(plan, loads, limits);
}

/** Returns the cluster-wide limit on replica moves if it is reached, and otherwise null. */
export function clusterMovesReached(loads: StoreLoads, limits: MoveLimits): BlockingReason | null {
  const scaled = Math.max(clusterMovesDefault.min, clusterMovesDefault.perStore * loads.size);
  const max = limits.movesInCluster || Math.min(clusterMovesDefault.max, scaled);
  return totalIncoming(loads) >= max ? { kind: 'limit', limit: 'movesInCluster', storeId: 0, max } : null;
}

/** Returns the cluster-wide limit on leader transfers if it is reached, and otherwise null. */
export function clusterTransfersReached(loads: StoreLoads, limits: MoveLimits): BlockingReason | null {
  return totalTransfers(loads) >= limits.transfersInCluster ? limitBlocker('transfersInCluster', 0, limits) : null;
}

export function limitBlocker(limit: keyof MoveLimits, storeId: number, limits: MoveLimits): BlockingReason {
  return { kind: 'limit', limit, storeId, max: limits[limit] };
}

function totalIncoming(loads: StoreLoads): number {
  let total = 0;
  for (const load of loads.values()) total += load.incoming;
  return total;
}

function totalTransfers(loads: StoreLoads): number {
  let total = 0;
  // Each transfer is counted at both of its stores.
  for (const load of loads.values()) total += load.transfers;
  return total / 2;
}
