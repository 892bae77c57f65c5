import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { OperatorPlan } from '../../operators/operator.js';
import { moveSteps } from '../../operators/plans.js';
import type { ShardRecord } from '../../state/state_records.js';
import { hasSpace, type StoreLoad } from '../../view/store_loads.js';
import { findCommonBlocker } from '../balance_survey.js';
import type { BlockingReason, Rejection } from '../blocking_reason.js';
import { findRejection, replicaScore } from '../choose_target.js';
import { clusterMovesReached, limitReached } from '../move_limits.js';
import type { PlanningContext } from '../planning_context.js';
import { locationRejection } from './balance_replicas.js';
import { block, type ChangeVerdict } from './balancer.js';
import { planRound, type Scheduler } from './scheduler.js';
import { isJointShard } from '../../../src/model/shard_rules.js';
import { ShardLayout } from '../shard_layout.js';

export const reliefScheduler: Scheduler = {
  name: 'relieve-disks',
  plan: relieveDisks,
  explainShard: ({ planning }, shard) =>
    shard.replicas.flatMap(({ storeId }) => {
      const source = planning.loads.get(storeId);
      if (source === undefined || !needsRelief(planning, source)) return [];
      const verdict = decideRelief(planning, shard, source, listOthers(planning, source));
      const proposal = `move the replica off the full disk of store ${storeId}, if the scheduler selects this shard`;
      return { proposal, blocker: verdict.kind === 'plan' ? null : verdict.blocker };
    }),
  *explainStore({ planning }, source) {
    if (!needsRelief(planning, source)) return [];
    const targets = listOthers(planning, source);
    const held = planning.view.state.shards.idsOn(source.store.storeId);
    const decide = (shard: ShardRecord): ChangeVerdict => decideRelief(planning, shard, source, targets);
    const blocker = yield* findCommonBlocker(planning, held, targets.length, decide);
    return [{ proposal: 'move replicas off its full disk', blocker }];
  },
  // If all disks are full, they are balanced all the same. Health reports them.
  awaited: null,
};

function listOthers({ loads }: PlanningContext, source: StoreLoad): StoreLoad[] {
  return [...loads.values()].filter((load) => load !== source);
}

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
    (load) => needsRelief(context, load) && load.outgoing < limits.movesPerStore,
  );
  if (sources.length === 0 || clusterMovesReached(loads, limits) !== null) return null;
  const targets = [...loads.values()].filter(hasSpace).sort((a, b) => replicaScore(a) - replicaScore(b));
  if (targets.length === 0) return null;
  for (const source of cursors.takeTurns('relieve', sources)) {
    const from = source.store.storeId;
    for (const shardId of cursors.iterate(`relieve ${from}`, view.state.shards.idsOn(from))) {
      const shard = view.state.shards.get(shardId);
      if (shard === undefined || plannedShardIds.has(shardId)) continue;
      const verdict = decideRelief(context, shard, source, targets);
      if (verdict.kind === 'plan') return verdict.plan;
    }
  }
  return null;
}

function needsRelief({ view }: PlanningContext, { store, bytes }: StoreLoad): boolean {
  return store.state === 'up' && view.needsDiskRelief(store.storeId, bytes);
}

/** The replica on the full store may lag, because that store can reject log entries. */
function findShardBlocker(
  { view, operators }: PlanningContext,
  shard: ShardRecord,
  fromStoreId: number,
): BlockingReason | null {
  const { shardId, replicas } = shard;
  const blocker = operators.moveBlocker(shardId, view.nowMs);
  if (blocker !== null) return blocker;
  if (view.findLiveLeader(shardId) === undefined) return { kind: 'noLeader' };
  if (view.findContradicted(shard) !== undefined) return { kind: 'contradiction' };
  const areOthersReady = replicas.every(
    ({ replicaId, storeId, role }) =>
      storeId === fromStoreId ||
      role === ReplicaRole.LEARNER ||
      (view.isConnected(storeId) && view.isCaughtUp(shardId, replicaId)),
  );
  return areOthersReady && !isJointShard(shard) ? null : { kind: 'unhealthy' };
}

/** Decides on the move of one replica off a full disk, to the first of the targets that can take it. */
function decideRelief(
  context: PlanningContext,
  shard: ShardRecord,
  source: StoreLoad,
  targets: readonly StoreLoad[],
): ChangeVerdict {
  const { view, loads, limits } = context;
  const { shardId } = shard;
  const from = source.store.storeId;
  let blocker = findShardBlocker(context, shard, from);
  if (blocker !== null) return block(blocker);
  const bytes = view.status(shardId)?.approximateBytes ?? 0;
  const layout = new ShardLayout(context, shard);
  const rejected: Rejection[] = [];
  for (const target of targets) {
    const { storeId } = target.store;
    const kind =
      findRejection(view, target) ??
      (target.spareBytes <= bytes ? 'diskFilling' : locationRejection(layout, source, target));
    if (kind !== null) {
      rejected.push({ storeId, kind });
      continue;
    }
    const steps = moveSteps(view, shard, from, storeId, loads);
    const reason = `the disk of store ${from} is too full`;
    const plan: OperatorPlan = { shardId, kind: 'relieve-disk', source: 'scheduler', steps, reason };
    blocker = limitReached(plan, loads, limits);
    if (blocker === null) return { kind: 'plan', plan };
  }
  return block(blocker ?? { kind: 'noCandidate', rejected });
}
