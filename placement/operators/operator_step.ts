import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { isJointShard } from '../../src/model/shard_rules.js';
import { chooseSuccessor } from '../planning/choose_target.js';
import type { ShardRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { storeLoads } from '../view/store_loads.js';
import { lapsedKey, listObjections } from './objections.js';
import { computePlanEffect, listOwnLearners, type Operator } from './operator.js';
import type { OperatorTable } from './operator_table.js';
import { describeStep, evaluateStep, type Step, type StepState } from './step.js';

/** Evaluates a step as a part of its operator, whose purpose decides what an obstacle means. */
export function evaluateOperatorStep(operator: Operator, step: Step, shard: ShardRecord, view: ClusterView): StepState {
  const { plan, rollback } = operator;
  const { adds, removes } = computePlanEffect(plan);
  // A transfer that only smooths a move is not worth failing for. The removal finds another successor.
  if (step.kind === 'transferLeader' && removes.length > 0 && !mayLead(view, step.storeId)) return { state: 'done' };
  const at = evaluateStep(step, shard, view);
  // The operator must not succeed with a learner whose removal is on its way.
  if (at.state === 'done' && step.kind === 'addLearner' && rollback !== null) {
    const isOwn = listOwnLearners(operator, shard).some(({ storeId }) => storeId === step.storeId);
    if (isOwn && operator.currentStep === plan.steps.length - 1)
      return { state: 'wait', reason: 'the learner is being removed' };
  }
  if (at.state !== 'broken' || at.absentStoreId === undefined) return at;
  // Placement can choose another store. An administrator has named this one, which may be restarting.
  // The wait must not hold back the repair of the shard.
  const isAwaited =
    plan.source === 'admin' &&
    adds.includes(at.absentStoreId) &&
    !view.isDown(at.absentStoreId) &&
    !shard.replicas.some(({ storeId, replicaId }) => view.isDown(storeId) || view.isQuarantined(replicaId));
  return isAwaited ? { state: 'wait', reason: at.reason } : at;
}

function mayLead(view: ClusterView, storeId: number): boolean {
  return view.state.stores.get(storeId)?.state === 'up' && view.isPresent(storeId);
}

/** Returns the removal of the next learner that a rollback must remove, or `done`. */
export function evaluateUndo(operator: Operator, shard: ShardRecord, view: ClusterView): StepState {
  const [learner] = listOwnLearners(operator, shard);
  if (learner === undefined) return { state: 'done' };
  return evaluateStep({ kind: 'removePeer', storeId: learner.storeId, replicaId: learner.replicaId }, shard, view);
}

/** Says what still changes although the operator ends early, as the end of its reason. It may be empty. */
export function describeRemains(operator: Operator, shard: ShardRecord | undefined, view: ClusterView): string {
  const { plan, currentStep, mayHaveSent } = operator;
  if (shard === undefined) return '';
  if (isJointShard(shard)) return '; too late to roll back: the replica still moves';
  const isLasting = ({ kind }: Step): boolean => kind !== 'addLearner' && kind !== 'transferLeader';
  const step = plan.steps[currentStep];
  const last = plan.steps.slice(0, currentStep).findLast((one) => isLasting(one) && one.kind !== 'leaveJoint');
  const remains = last === undefined ? [] : [`the step "${describeStep(last, operator)}" has taken effect`];
  if (
    step !== undefined &&
    mayHaveSent &&
    (isLasting(step) || plan.steps.every(({ kind }) => kind === 'transferLeader'))
  )
    remains.push(`the step "${describeStep(step, operator)}" was sent, and may still take effect`);
  const hasReason = listObjections(view, shard, operator).every(({ key }) => key !== lapsedKey);
  if (plan.source === 'checker' && hasReason) remains.push(`placement will try again (${plan.reason})`);
  return remains.map((text) => `; ${text}`).join('');
}

/**
 * Returns the transfer that takes the leadership off a store that is about to stop, or null. The scheduler that
 * evicts leaders skips shards with an operator, and a copy can take hours. The successor starts the copy again.
 */
export function findEviction(shard: ShardRecord, view: ClusterView, table: OperatorTable): StepState | null {
  const leaderStoreId = view.findLiveLeader(shard.shardId)?.leaderStoreId ?? 0;
  const state = view.state.stores.get(leaderStoreId)?.state;
  if (state !== 'draining' && state !== 'maintenance') return null;
  // The loads are costly, and a shard can lack a successor for the whole copy.
  if (!shard.replicas.some(({ storeId, role }) => role === ReplicaRole.VOTER && mayLead(view, storeId))) return null;
  const successor = chooseSuccessor(view, shard, leaderStoreId, storeLoads(view, table));
  return successor === null ? null : evaluateStep({ kind: 'transferLeader', storeId: successor.storeId }, shard, view);
}
