import { assert } from '../../src/base/assert.js';
import type { Step } from './step.js';

/** Who asked for an operator. People go first, repairs go before balance. */
export type OperatorSource = 'admin' | 'checker' | 'scheduler';

/** A merge that the stores may have begun is being taken back. */
export interface MergeRollback {
  /** The state in which the operator ends after that. */
  readonly to: 'canceled' | 'timeout';
  readonly why: string;
}

/** A change of one shard that a checker, a scheduler or a person wants. */
export interface OperatorPlan {
  readonly shardId: number;
  /** For example: move-replica, balance-leader, replace-down-replica. */
  readonly kind: string;
  readonly source: OperatorSource;
  readonly steps: readonly Step[];
  readonly reason: string;
}

/**
 *  created ──first command──▶ running ──last step done──▶ success
 *     │                         │
 *     └───────────┬─────────────┘
 *                 ├──▶ canceled   by a person, or because a store refused it for good
 *                 ├──▶ timeout    a step took too long
 *                 └──▶ replaced   the shard changed under it
 *
 * An operator whose merge the stores may have begun does not end as canceled or timed out at once, because
 * its shard serves nothing. It runs until the stores have taken the merge back (takingBack), or have
 * completed it before that (success).
 */
export type OperatorState = 'created' | 'running' | 'success' | 'canceled' | 'timeout' | 'replaced';

const legalTransitions: Readonly<Record<OperatorState, readonly OperatorState[]>> = {
  // A shard that already is as wanted needs no command.
  created: ['running', 'success', 'canceled', 'timeout', 'replaced'],
  running: ['success', 'canceled', 'timeout', 'replaced'],
  success: [],
  canceled: [],
  timeout: [],
  replaced: [],
};

export function mayTransition(from: OperatorState, to: OperatorState): boolean {
  return legalTransitions[from].includes(to);
}

export interface Operator {
  readonly operatorId: number;
  /** Its steps have the ids that were given at admission. */
  readonly plan: OperatorPlan;
  readonly createdAtMs: number;
  /** What it waits for before its first command: its record in the log, or reports to a new leader. */
  hold: 'record' | 'stores' | null;
  state: OperatorState;
  /** Index into the plan's steps; their number when all are done. */
  currentStep: number;
  stepStartedAtMs: number;
  /** When the current step's command was last sent, and to which store; -Infinity: not yet. */
  sentAtMs: number;
  sentToStoreId: number;
  /** Id of that command, to recognise its answer. */
  commandId: number;
  /** True when a store may have been told to begin the merge of the current step. */
  mergeSent: boolean;
  /** null: no merge is being taken back. */
  takingBack: MergeRollback | null;
  finishedAtMs: number;
  /** Why it was made. After its end: why it ended. */
  reason: string;
}

/** An operator that has done nothing yet. */
export function newOperator(operatorId: number, plan: OperatorPlan, nowMs: number): Operator {
  return {
    operatorId,
    plan,
    createdAtMs: nowMs,
    hold: null,
    state: 'created',
    currentStep: 0,
    stepStartedAtMs: nowMs,
    sentAtMs: -Infinity,
    sentToStoreId: 0,
    commandId: 0,
    mergeSent: false,
    takingBack: null,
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

/** The shards that no other operator may change meanwhile: the plan's own, and the target of a merge. */
export function shardsOf({ shardId, steps }: Pick<OperatorPlan, 'shardId' | 'steps'>): number[] {
  return [shardId, ...steps.flatMap((step) => (step.kind === 'mergeShards' ? [step.targetShardId] : []))];
}

/** True when the plan merges a shard into another one. */
export function isMerge({ steps }: Pick<OperatorPlan, 'steps'>): boolean {
  return steps.some((step) => step.kind === 'mergeShards');
}

/** The stores that a plan affects, to count what is in flight. */
export interface PlanEffect {
  /** Stores that get a replica. */
  readonly adds: readonly number[];
  /** Stores that lose one. */
  readonly removes: readonly number[];
  /** The store that will lead; 0: the plan transfers no leader. */
  readonly leaderTo: number;
}

export function computePlanEffect({ steps }: Pick<OperatorPlan, 'steps'>): PlanEffect {
  const adds: number[] = [];
  const removes: number[] = [];
  let leaderTo = 0;
  for (const step of steps) {
    if (step.kind === 'addLearner') adds.push(step.storeId);
    else if (step.kind === 'removePeer') removes.push(step.storeId);
    else if (step.kind === 'enterJoint') removes.push(...step.remove);
    else if (step.kind === 'transferLeader') leaderTo = step.storeId;
  }
  return { adds, removes, leaderTo };
}
