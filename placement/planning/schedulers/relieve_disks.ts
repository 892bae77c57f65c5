import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import { replicaScore } from '../choose_target.js';
import { clusterMovesReached, limitReached } from '../move_limits.js';
import type { PlanningContext } from '../planning_context.js';
import { locationRejection } from './balance_replicas.js';
import { planRound } from './scheduler.js';
import { isJointShard } from '../../../src/model/shard_rules.js';
import { ShardLayout } from '../shard_layout.js';

/**
 * Moves replicas off disks that are too full, to stores that still have space afterwards. It is a repair, so
 * it also runs while balancing is paused. It never weakens the placement rules of a shard.
 */
export function relieveDisks(context: PlanningContext): Iterable<OperatorPlan> {
  return planRound(context, (plannedShardIds) => nextMove(context, plannedShardIds));
}

function nextMove(context: PlanningContext, plannedShardIds: ReadonlySet<number>): OperatorPlan | null {
  const { view, loads, limits, cursors } = context;
  const sources = [...loads.values()].filter(
    ({ store, bytes, outgoing }) =>
      store.state === 'up' && outgoing < limits.movesPerStore && view.needsDiskRelief(store.storeId, bytes),
  );
  if (sources.length === 0 || clusterMovesReached(loads, limits) !== null) return null;
  const targets = [...loads.values()].filter(hasSpace).sort((a, b) => replicaScore(a) - replicaScore(b));
  if (targets.length === 0) return null;
  for (const source of cursors.takeTurns('relieve', sources)) {
    const from = source.store.storeId;
    for (const shardId of cursors.iterate(`relieve ${from}`, view.state.shards.idsOn(from))) {
      const shard = view.state.shards.get(shardId);
      if (shard === undefined || plannedShardIds.has(shardId) || !isMovable(context, shard, from)) continue;
      const plan = planMove(context, shard, source, targets);
      if (plan !== null) return plan;
    }
  }
  return null;
}

/** The replica on the full store may lag, because that store can reject log entries. */
function isMovable({ view, operators }: PlanningContext, shard: ShardRecord, fromStoreId: number): boolean {
  const { shardId, replicas } = shard;
  if (operators.moveBlocker(shardId, view.nowMs) !== null || view.findLiveLeader(shardId) === undefined) return false;
  if (view.findContradicted(shard) !== undefined || isJointShard(shard)) return false;
  return replicas.every(
    ({ replicaId, storeId, role }) =>
      storeId === fromStoreId ||
      role === ReplicaRole.LEARNER ||
      (view.isConnected(storeId) && view.isCaughtUp(shardId, replicaId)),
  );
}

function planMove(
  context: PlanningContext,
  shard: ShardRecord,
  source: StoreLoad,
  targets: readonly StoreLoad[],
): OperatorPlan | null {
  const { view, loads, limits } = context;
  const { shardId } = shard;
  const bytes = view.status(shardId)?.approximateBytes ?? 0;
  const from = source.store.storeId;
  const layout = new ShardLayout(context, shard);
  for (const target of targets) {
    if (target.spareBytes <= bytes || locationRejection(layout, source, target) !== null) continue;
    const steps = moveSteps(view, shard, from, target.store.storeId, loads);
    const reason = `the disk of store ${from} is too full`;
    const plan: OperatorPlan = { shardId, kind: 'relieve-disk', source: 'scheduler', steps, reason };
    if (limitReached(plan, loads, limits) === null) return plan;
  }
  return null;
}
