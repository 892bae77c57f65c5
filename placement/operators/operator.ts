import { assert } from '../../src/base/assert.js';
import { type Replica, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { ShardRecord } from '../state/state_records.js';
import { namesOldReplica, type Step, stepEffect } from './step.js';
import type { CopyProgress } from '../../src/gen/skerry/v1/admin.js';

/** The origin of an operator. Administrators have priority over repairs, and repairs over balancing. */
export type OperatorSource = 'admin' | 'checker' | 'scheduler';

/** The early end of an operator that has something to undo or to complete first. */
export interface Rollback {
  /** The operator's final state after the rollback. */
  readonly to: 'canceled' | 'timeout';
  readonly why: string;
}

/** A change of one shard, requested by a checker, a scheduler or an administrator. */
export interface OperatorPlan {
  readonly shardId: number;
  /** For example: move-replica, balance-leader, replace-down-replica. It names the reason (objections.ts). */
  readonly kind: string;
  readonly source: OperatorSource;
  readonly steps: readonly Step[];
  readonly reason: string;
  /** The administrator who requested the change, if the name is known. */
  readonly user?: string | undefined;
}

/**
 * The states of an operator:
 *
 *   created ──first command──▶ running ──last step done──▶ success
 *      │                         │
 *      └───────────┬─────────────┘
 *                  ├──▶ canceled   by an administrator, an objection, or a permanent error from a store
 *                  ├──▶ timeout    a step stopped advancing
 *                  └──▶ replaced   the shard changed, and the plan no longer applies
 *
 * A canceled operator keeps running while it rolls back: it removes the learners that it added, or waits for the
 * stores to abort its merge. A merge that times out does so too, because its shard is unavailable. If the change
 * turns out to have been made, the operator completes it and ends as a success.
 */
export type OperatorState = 'created' | 'running' | 'success' | 'canceled' | 'timeout' | 'replaced';

const legalTransitions: Readonly<Record<OperatorState, readonly OperatorState[]>> = {
  // No command is needed if the shard is already in the desired state.
  created: ['running', 'success', 'canceled', 'timeout', 'replaced'],
  running: ['success', 'canceled', 'timeout', 'replaced'],
  success: [],
  canceled: [],
  timeout: [],
  replaced: [],
};

/** The stores that an operator takes a replica from, and those that get one or the leadership. */
export function findEndpoints(plan: OperatorPlan): { fromStoreIds: readonly number[]; toStoreIds: readonly number[] } {
  const { adds, removes, leaderTo } = computePlanEffect(plan);
  return {
    fromStoreIds: removes,
    toStoreIds: adds.length + removes.length === 0 && leaderTo !== 0 ? [leaderTo] : adds,
  };
}

export function mayTransition(from: OperatorState, to: OperatorState): boolean {
  return legalTransitions[from].includes(to);
}

export interface Operator {
  readonly operatorId: number;
  /** The plan, with the ids that were assigned to its steps at admission. */
  readonly plan: OperatorPlan;
  readonly createdAtMs: number;
  /** The keyspace of the shard, which a merge removes, or 0 if the operator ended under an earlier leader. */
  keyspaceId: number;
  /** What the completed steps have copied, by their index. It is not recorded in the journal. */
  readonly copies: Map<number, CopyProgress>;
  /** What must happen before the first command: the operator is recorded, or stores report to a new leader. */
  hold: 'record' | 'stores' | null;
  state: OperatorState;
  /** The index of the current step, or the number of steps when all are complete. */
  currentStep: number;
  stepStartedAtMs: number;
  /** When the current step began or last made progress. Its timeout counts from here. */
  advancedAtMs: number;
  /**
   * The first known size of the shard during the current step, which determines the step's timeout. With the
   * latest size, a stuck step of a growing shard might never time out.
   */
  stepShardBytes: number | null;
  /** When the current step's command was last sent (-Infinity if never), and to which store. */
  sentAtMs: number;
  sentToStoreId: number;
  /** The id of that command, used to match its response. */
  commandId: number;
  /** True if a store may have received the command that completes the current step. */
  mayHaveSent: boolean;
  /** The rollback in progress, or null. */
  rollback: Rollback | null;
  /** The keys of the objections that existed when the operator was created (objections.ts). */
  waivers: readonly string[];
  /** Set if it was resumed from a record without waivers. Each leader then guesses them. */
  lacksWaivers: boolean;
  finishedAtMs: number;
  /** Why the operator was created or, once it has finished, why it finished. */
  reason: string;
}

/** Creates an operator in its initial state. */
export function newOperator(operatorId: number, plan: OperatorPlan, nowMs: number): Operator {
  return {
    operatorId,
    plan,
    createdAtMs: nowMs,
    keyspaceId: 0,
    copies: new Map(),
    hold: null,
    state: 'created',
    currentStep: 0,
    stepStartedAtMs: nowMs,
    advancedAtMs: nowMs,
    stepShardBytes: null,
    sentAtMs: -Infinity,
    sentToStoreId: 0,
    commandId: 0,
    mayHaveSent: false,
    rollback: null,
    waivers: [],
    lacksWaivers: false,
    finishedAtMs: 0,
    reason: plan.reason,
  };
}

/** The only place where an operator's state changes. */
export function transition(operator: Operator, to: OperatorState, reason: string, nowMs: number): void {
  assert(mayTransition(operator.state, to), () => `operator ${operator.operatorId}: ${operator.state} to ${to}`);
  operator.state = to;
  operator.reason = reason;
  if (isFinished(operator)) operator.finishedAtMs = nowMs;
}

export function isFinished(operator: Operator): boolean {
  return legalTransitions[operator.state].length === 0;
}

/** How the reason of an operator begins if a store's error canceled it. The journal keeps only the text. */
export const rejectedPrefix = 'rejected by store';

/** Whether the operator timed out or a store rejected it. */
export function hasFailed({ state, reason }: Operator): boolean {
  return state === 'timeout' || (state === 'canceled' && reason.startsWith(rejectedPrefix));
}

/** The shards that an operator locks against other operators: its own, and the target of a merge. */
export function lockedShards({ shardId, steps }: Pick<OperatorPlan, 'shardId' | 'steps'>): number[] {
  return [shardId, ...steps.flatMap((step) => (step.kind === 'mergeShards' ? [step.targetShardId] : []))];
}

/**
 * The learners that the operator has added and that nothing depends on yet. One that was added before the removal
 * of another replica may be its replacement.
 */
export function listOwnLearners({ operatorId, plan, currentStep }: Operator, shard: ShardRecord): Replica[] {
  const lastRemoval = plan.steps.findLastIndex(({ kind }, at) => at < currentStep && kind === 'removePeer');
  const replicaIds = plan.steps
    .slice(lastRemoval + 1)
    .flatMap((step) => (step.kind === 'addLearner' && !namesOldReplica(step, operatorId) ? step.replicaId : []));
  return shard.replicas.filter(({ replicaId, role }) => role === ReplicaRole.LEARNER && replicaIds.includes(replicaId));
}

/** True when the plan merges a shard into another one. */
export function isMerge({ steps }: Pick<OperatorPlan, 'steps'>): boolean {
  return steps.some((step) => step.kind === 'mergeShards');
}

/** The stores that a plan affects, used to account for changes in flight. */
export interface PlanEffect {
  /** Stores that get a replica. */
  readonly adds: readonly number[];
  /** Stores that lose one. */
  readonly removes: readonly number[];
  /** The store that will lead the shard, or 0 if the plan does not transfer leadership. */
  readonly leaderTo: number;
}

export function computePlanEffect({ steps }: Pick<OperatorPlan, 'steps'>): PlanEffect {
  let [adds, removes] = [noStores, noStores];
  let leaderTo = 0;
  for (const step of steps) {
    const effect = stepEffect(step);
    adds = join(adds, effect.adds);
    removes = join(removes, effect.removes);
    leaderTo = effect.leaderTo ?? leaderTo;
  }
  return { adds, removes, leaderTo };
}

const noStores: readonly number[] = [];

/** Every planning context computes the effects of all operators, so this avoids needless copies. */
function join(first: readonly number[], second = noStores): readonly number[] {
  if (second.length === 0) return first;
  return first.length === 0 ? second : [...first, ...second];
}
