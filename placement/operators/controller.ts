import { must } from '../../src/base/assert.js';
import { isJointShard } from '../../src/model/shard_rules.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import type { ClusterView } from '../view/cluster_view.js';
import { rollbackTimeoutMs, commandResendMs } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { ShardRecord } from '../state/state_records.js';
import { recordCopies } from './copy_progress.js';
import type { IdPool } from './id_pool.js';
import { findNewObjection, guessWaivers, listObjections } from './objections.js';
import type { Operator, OperatorPlan, OperatorState, Rollback } from './operator.js';
import { isFinished, listOwnLearners, newOperator, lockedShards, rejectedPrefix, transition } from './operator.js';
import { describeRemains, evaluateOperatorStep, evaluateUndo, findEviction } from './operator_step.js';
import type { OperatorTable } from './operator_table.js';
import {
  assignStepIds,
  describeAbsentStores,
  describeStep,
  evaluateRollback,
  findUnreportedShard,
  highestId,
  isFinalError,
  namesOldReplica,
  type Step,
  type StepOf,
  type StepState,
  stepTimeoutMs,
} from './step.js';
import { StepProgress } from './step_progress.js';

export type OperatorAdmission =
  | { readonly ok: true; readonly operator: Operator }
  | { readonly ok: false; readonly reason: 'OPERATOR_RUNNING' | 'NO_IDS' };

export interface ControllerOptions {
  readonly view: ClusterView;
  readonly table: OperatorTable;
  readonly ids: IdPool;
  /** If the store has no session, the command is dropped, and the controller resends it later. */
  readonly send: (storeId: number, command: StoreCommand) => void;
  /** Called when an operator is created or completes a step, so that it is recorded for the next leader. */
  readonly progressed?: (operator: Operator) => void;
  readonly finished: (operator: Operator) => void;
}

/**
 * Drives operators. The controller evaluates a shard's operator whenever the shard reports or its descriptor
 * changes. It skips completed steps and sends the command of the next step to the shard's leader. Each tick
 * evaluates all operators, to resend lost commands, detect timeouts, and end the operators that have met an
 * objection (objections.ts).
 */
export class OperatorController {
  readonly #options: ControllerOptions;
  readonly #byCommand = new Map<number, Operator>();
  /** The requested splits that wait for the first report of their new shard, by the id of that shard. */
  readonly #byNewShard = new Map<number, Operator>();
  /** The last temporary error of each operator's current step, which explains a timeout. */
  readonly #lastErrors = new WeakMap<Operator, string>();
  /** The failed operators, by shard, whose override the log has yet to restore. */
  readonly #restoring = new Map<number, number>();
  readonly #progress: StepProgress;
  #lastCommandId = 0;

  constructor(options: ControllerOptions) {
    this.#options = options;
    this.#progress = new StepProgress(options.view);
  }

  /** Creates an operator unless the shard has one. With `hold`, it reserves the shard and waits for release(). */
  admit(plan: OperatorPlan, hold: 'record' | null = null): OperatorAdmission {
    const { table, ids, view } = this.#options;
    const busy = lockedShards(plan).some((shardId) => table.onShard(shardId) !== undefined);
    if (busy || (plan.source !== 'admin' && this.#isRestoring(plan.shardId)))
      return { ok: false, reason: 'OPERATOR_RUNNING' };
    const allocatedIds = ids.take(1 + countIds(plan.steps), highestId(view.state.shards.get(plan.shardId)));
    if (allocatedIds === null) return { ok: false, reason: 'NO_IDS' };
    let used = 0;
    const nextId = (): number => must(allocatedIds[used++], 'an allocated id');
    const operatorId = nextId();
    const fullPlan = { ...plan, steps: plan.steps.map((step) => assignStepIds(step, nextId)) };
    const operator: Operator = { ...newOperator(operatorId, fullPlan, view.nowMs), hold };
    const shard = view.state.shards.get(plan.shardId);
    if (shard !== undefined) operator.waivers = listObjections(view, shard, operator).map(({ key }) => key);
    this.#add(operator);
    if (hold === null) this.#options.progressed?.(operator);
    this.#drive(operator);
    return { ok: true, operator };
  }

  /** Until the log has the end of a failed request, the checkers see the override that it asked for. */
  #isRestoring(shardId: number): boolean {
    return this.#options.view.state.operators.isRunning(this.#restoring.get(shardId) ?? 0);
  }

  /**
   * Resumes an operator of an earlier leader. It stays on hold until the stores have had time to report,
   * because until then a silent store may be healthy. Returns false if the shard has another operator.
   */
  resume(operator: Operator): boolean {
    const { table, view } = this.#options;
    if (lockedShards(operator.plan).some((shardId) => table.onShard(shardId) !== undefined)) return false;
    operator.hold = 'stores';
    const shard = view.state.shards.get(operator.plan.shardId);
    if (shard !== undefined && operator.lacksWaivers) operator.waivers = guessWaivers(view, shard, operator);
    this.#add(operator);
    return true;
  }

  #add(operator: Operator): void {
    const { table, view } = this.#options;
    operator.keyspaceId = view.state.shards.get(operator.plan.shardId)?.keyspaceId ?? 0;
    table.add(operator);
  }

  /** Starts an operator that was on hold, unless it has finished. */
  release(operator: Operator): void {
    operator.hold = null;
    this.#restartClock(operator);
    if (!isFinished(operator)) this.#drive(operator);
  }

  /** Evaluates the shard's operator after a possible change of the shard. */
  shardChanged(shardId: number): void {
    const operator = this.#options.table.onShard(shardId) ?? this.#byNewShard.get(shardId);
    if (operator !== undefined) this.#drive(operator);
  }

  *tick(): Steps {
    const { table, view } = this.#options;
    const isSettled = view.isWarmedUp();
    this.#progress.beginRound();
    for (const operator of [...table.running()]) {
      if (isFinished(operator)) continue;
      operator.advancedAtMs = this.#progress.visit(operator);
      if (isSettled && operator.hold === 'stores') this.release(operator);
      else this.#drive(operator);
      yield 1;
    }
    for (const shardId of this.#restoring.keys()) if (!this.#isRestoring(shardId)) this.#restoring.delete(shardId);
    table.prune(view.nowMs);
  }

  /** Handles a store's response to a command. Most errors are temporary, and the command is resent later. */
  commandResult(commandId: number, error: TypedError | undefined): void {
    const operator = this.#byCommand.get(commandId);
    if (operator === undefined || operator.commandId !== commandId || isFinished(operator)) return;
    // A rollback ignores errors and continues until the descriptor shows the result.
    if (error === undefined || operator.rollback !== null) return;
    this.#lastErrors.set(operator, error.message);
    if (isFinalError(operator.plan.steps[operator.currentStep], error))
      this.#finish(operator, 'canceled', `${rejectedPrefix} ${operator.sentToStoreId}: ${error.message}`);
  }

  /**
   * Cancels an operator. It keeps running if it has something to roll back. Returns null if there is no such
   * operator.
   */
  cancel(operatorId: number, reason: string): Operator | null {
    const { table, view } = this.#options;
    const operator = table.byOperatorId(operatorId);
    if (operator === undefined) return null;
    const shard = view.state.shards.get(operator.plan.shardId);
    if (this.#mayHaveStartedMerge(operator) || (shard !== undefined && this.#needsRollback(operator, shard)))
      this.#rollBack(operator, { to: 'canceled', why: reason });
    else this.#finish(operator, 'canceled', reason + describeRemains(operator, shard, view));
    return operator;
  }

  #mayHaveStartedMerge({ plan, currentStep, mayHaveSent, hold }: Operator): boolean {
    // This operator has sent no command. If the shard is merging, another operator started the merge.
    if (hold === 'record') return false;
    const merging = this.#options.view.state.shards.get(plan.shardId)?.merge?.into !== undefined;
    return plan.steps[currentStep]?.kind === 'mergeShards' && (mayHaveSent || merging);
  }

  /** Without a rollback, the checkers remove a learner or leave a joint configuration later. */
  #needsRollback(operator: Operator, shard: ShardRecord): boolean {
    const { view } = this.#options;
    if (operator.hold === 'record') return false;
    if (operator.hold === null && view.findLiveLeader(shard.shardId) === undefined) return false;
    return isJointShard(shard) || listOwnLearners(operator, shard).length > 0;
  }

  /** Starts a rollback. Canceling a rollback that a timeout started changes the final state to canceled. */
  #rollBack(operator: Operator, rollback: Rollback): void {
    if (operator.rollback === null) this.#restartClock(operator);
    operator.rollback = rollback;
    operator.reason = `rolling back: ${rollback.why}`;
    this.#options.progressed?.(operator);
    this.#drive(operator);
  }

  #restartClock(operator: Operator): void {
    operator.stepStartedAtMs = this.#options.view.nowMs;
    operator.advancedAtMs = operator.stepStartedAtMs;
    operator.sentAtMs = -Infinity;
  }

  /** Drives a rollback until the shard serves requests again, or the merge turns out to have completed. */
  #driveMergeRollback(operator: Operator, step: StepOf<'mergeShards'>, { to, why: reason }: Rollback): void {
    const { view } = this.#options;
    const shard = view.state.shards.get(operator.plan.shardId);
    if (shard === undefined) {
      if (this.#hasMerged(step))
        this.#finish(operator, 'success', `${reason}; too late to roll back: the merge had completed`);
      else this.#finish(operator, to, `${reason}; the shard no longer exists`);
      return;
    }
    const at = evaluateRollback(step, shard);
    if (at.state === 'done') this.#finish(operator, to, `${reason}; rolled back`);
    else if (view.nowMs - operator.stepStartedAtMs > rollbackTimeoutMs) {
      const rest = 'the stores will complete or roll back the merge when the target shard responds';
      this.#finish(operator, 'timeout', `${reason}; not rolled back within ${rollbackTimeoutMs} ms: ${rest}`);
    } else if (at.state === 'send') this.#send(operator, at.command);
  }

  /**
   * Removes the operator's learners. The removal has the same epoch as a promotion that may be on its way, so only
   * one of them takes effect, and the descriptor shows which.
   */
  #driveUndo(operator: Operator, shard: ShardRecord, { to, why }: Rollback): void {
    const { view } = this.#options;
    const at = evaluateUndo(operator, shard, view);
    if (at.state === 'done') operator.mayHaveSent = false;
    if (at.state === 'done' || view.nowMs - operator.stepStartedAtMs > rollbackTimeoutMs)
      this.#finish(operator, to, why + describeRemains(operator, shard, view));
    else if (at.state === 'send') this.#send(operator, at.command);
  }

  #drive(operator: Operator): void {
    const { view } = this.#options;
    if (operator.hold !== null) return;
    for (;;) {
      const { rollback, plan } = operator;
      const shard = view.state.shards.get(plan.shardId);
      const step = plan.steps[operator.currentStep];
      if (rollback !== null && step?.kind === 'mergeShards' && this.#mayHaveStartedMerge(operator)) {
        this.#driveMergeRollback(operator, step, rollback);
        return;
      }
      if (shard === undefined) {
        if (step?.kind === 'mergeShards' && this.#hasMerged(step)) this.#finish(operator, 'success', operator.reason);
        else this.#finish(operator, 'replaced', 'the shard no longer exists');
        return;
      }
      if (step === undefined) {
        const tooLate = rollback && `${rollback.why}; too late to roll back: the replicas have changed as planned`;
        this.#finish(operator, 'success', tooLate ?? operator.reason);
        return;
      }
      const at = evaluateOperatorStep(operator, step, shard, view);
      if (at.state !== 'done') {
        this.#driveStep(operator, step, shard, at);
        return;
      }
      if (this.#awaitsNewShard(operator, step, shard)) return;
      this.#lastErrors.delete(operator);
      operator.currentStep++;
      recordCopies(operator, view);
      this.#restartClock(operator);
      operator.stepShardBytes = null;
      operator.mayHaveSent = false;
      this.#options.progressed?.(operator);
    }
  }

  #driveStep(operator: Operator, step: Step, shard: ShardRecord, at: Exclude<StepState, { state: 'done' }>): void {
    const { view, table } = this.#options;
    // A joint configuration can only be completed.
    if (operator.rollback !== null && !isJointShard(shard)) {
      this.#driveUndo(operator, shard, operator.rollback);
      return;
    }
    if (at.state === 'broken') {
      this.#finish(operator, 'replaced', at.reason);
      return;
    }
    const objection = findNewObjection(view, shard, operator);
    if (objection !== null) {
      this.cancel(operator.operatorId, objection.text);
      return;
    }
    if (this.#progress.hasAdvanced(operator, shard)) operator.advancedAtMs = view.nowMs;
    if (at.state === 'wait') {
      const eviction = step.kind === 'mergeShards' ? null : findEviction(shard, view, table);
      if (eviction?.state === 'send') this.#send(operator, eviction.command);
      this.#checkTime(operator, step, at.reason);
    } else if (namesOldReplica(step, operator.operatorId)) {
      this.#finish(operator, 'replaced', 'the learner that the operator was going to use has been removed');
    } else {
      const isSent = this.#send(operator, at.command);
      // A step can begin with a transfer that only prepares it.
      const isPreparation = at.command.$case === 'transferLeader' && step.kind !== 'transferLeader';
      if (isSent && !isPreparation) operator.mayHaveSent = true;
      this.#checkTime(operator, step, this.#explainDelay(operator, shard));
    }
  }

  /**
   * Whether a deleted shard was merged, which is the case if its target exists. Otherwise its keyspace was
   * dropped.
   */
  #hasMerged({ targetShardId }: StepOf<'mergeShards'>): boolean {
    const { state } = this.#options.view;
    return (state.shards.get(targetShardId) ?? state.shards.findMergeTarget(targetShardId)) !== undefined;
  }

  /** An administrator's next call may need the new shard of a split, which reports separately. */
  #awaitsNewShard(operator: Operator, step: Step, shard: ShardRecord): boolean {
    const newShardId = operator.plan.source === 'admin' ? findUnreportedShard(step, shard, this.#options.view) : null;
    if (newShardId === null) return false;
    this.#byNewShard.set(newShardId, operator);
    this.#checkTime(operator, step, `the shard was split, but the new shard ${newShardId} has not reported`);
    return true;
  }

  #explainDelay(operator: Operator, shard: ShardRecord): string {
    const cause = this.#lastErrors.get(operator) ?? 'the shard does not respond';
    const absent = describeAbsentStores(shard, this.#options.view);
    return absent === null ? cause : `${cause} (${absent})`;
  }

  #checkTime(operator: Operator, step: Step, reason: string): void {
    const { view } = this.#options;
    const status = view.status(operator.plan.shardId);
    if (status?.sizeKnown === true) operator.stepShardBytes ??= status.approximateBytes;
    const timeoutMs = stepTimeoutMs(step, operator.stepShardBytes ?? 0);
    if (view.nowMs - operator.advancedAtMs <= timeoutMs) return;
    const late = `${describeStep(step, operator)} made no progress for ${timeoutMs} ms: ${reason}`;
    if (this.#mayHaveStartedMerge(operator)) this.#rollBack(operator, { to: 'timeout', why: late });
    else this.#finish(operator, 'timeout', late);
  }

  /**
   * Sends the step's command to the shard's leader. Resends it to a new leader, or if there is no progress. Returns
   * whether it was sent now.
   */
  #send(operator: Operator, command: NonNullable<StoreCommand['command']>): boolean {
    const { view } = this.#options;
    const leader = view.findLiveLeader(operator.plan.shardId);
    if (leader === undefined) return false;
    const sameLeader = operator.sentToStoreId === leader.leaderStoreId;
    if (sameLeader && view.nowMs - operator.sentAtMs < commandResendMs) return false;
    if (operator.state === 'created') {
      transition(operator, 'running', operator.reason, view.nowMs);
      this.#options.progressed?.(operator);
    }
    this.#byCommand.delete(operator.commandId);
    operator.commandId = ++this.#lastCommandId;
    operator.sentAtMs = view.nowMs;
    operator.sentToStoreId = leader.leaderStoreId;
    this.#byCommand.set(operator.commandId, operator);
    this.#options.send(leader.leaderStoreId, { commandId: operator.commandId, command });
    return true;
  }

  #finish(operator: Operator, to: OperatorState, reason: string): void {
    const { view, table } = this.#options;
    transition(operator, to, reason, view.nowMs);
    this.#byCommand.delete(operator.commandId);
    for (const step of operator.plan.steps) if (step.kind === 'splitShard') this.#byNewShard.delete(step.newShardId);
    if (operator.plan.source === 'admin' && to !== 'success')
      this.#restoring.set(operator.plan.shardId, operator.operatorId);
    table.finish(operator, view.nowMs);
    this.#options.finished(operator);
  }
}

/** The number of ids that planned steps need. */
function countIds(steps: readonly Step[]): number {
  let count = 0;
  for (const step of steps) assignStepIds(step, () => ++count);
  return count;
}
