import { inRange } from '../../src/model/encoded_key.js';
import { keyBytesMax } from '../../src/base/limits.js';
import { alreadyExists, failedPrecondition, operatorNotFound, withRemedy } from '../../src/model/wire_errors.js';
import { isJointShard, replicaOn } from '../../src/model/shard_rules.js';
import { nameStores } from '../list_text.js';
import type { PlanReplicaChangeRequest } from '../../src/gen/skerry/v1/admin.js';
import { Partitioning, type Replica, ReplicaRole, StoreState } from '../../src/gen/skerry/v1/meta.js';
import { rejectionTexts } from '../planning/blocking_reason.js';
import { findRejection } from '../planning/choose_target.js';
import { isOnSeparateHost } from '../planning/isolation.js';
import { commandResendMs, leaderWaitMs, operatorWaitMs, replicaCountMax } from '../limits.js';
import { computePlanEffect, isFinished, type OperatorPlan, type Operator } from '../operators/operator.js';
import { toRecord } from '../operators/operator_record.js';
import { releaseKind } from '../operators/operator_table.js';
import { addSteps, moveSteps, previewSteps, removeSteps } from '../operators/plans.js';
import { findQuorumLoss, findStopConflict, type QuorumLoss, type VoterChange } from '../operators/quorum_check.js';
import {
  describeAbsentStores,
  describePlannedSteps,
  ignoreMaintenance,
  mergeBlocker,
  type Step,
  stepEffect,
} from '../operators/step.js';
import { toHexSpan } from '../state/hex_spans.js';
import type { OverrideChange, ReplicaRequest, ShardRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { storeLoads } from '../view/store_loads.js';
import { findNeverRule } from '../planning/rules/leader_rank.js';
import { labelsText } from '../planning/rules/placement_rules.js';
import { rejectPrecondition, rejectArgument, TypedFailure } from '../typed_failure.js';
import { operatorToWire } from '../calls/convert.js';
import type { ChangeContext } from '../calls/changes.js';
import { waitForShardLeader } from './first_reports.js';
import type { OperatorResponse } from '../calls/operator_waits.js';
import type { LeaderContext } from '../calls/unary.js';
import { judgeManualChange } from '../planning/manual_change.js';
import { readLayout } from '../planning/rules/fit.js';
import { ShardLayout } from '../planning/shard_layout.js';

/**
 * Operators that administrators request.
 *
 * Adding or removing a replica also changes the override of the shard's keys, because the replica checker
 * would otherwise undo it immediately. One command records the operator and the override before the operator
 * starts, so that the next placement leader can resume it. If the operator fails, the command that records
 * its end restores the previous override.
 */
interface RequestedChange extends Pick<OperatorPlan, 'kind' | 'steps'> {
  readonly request?: ReplicaRequest;
}

/** The most ids that an operator needs: its own, and those of a split's new shard and its replicas. */
const operatorIdsMax = 2 + replicaCountMax;

type ChangeFor = (shard: ShardRecord) => RequestedChange;

interface CheckedChange extends RequestedChange {
  readonly warnings: string[];
  readonly isUndone?: true;
  /** Set if the shard will depend on a store that may have been declared safe to stop. */
  readonly stopConflict?: QuorumLoss;
}

interface StartOptions {
  readonly partnerShardId?: number;
  readonly voters?: VoterChange;
  readonly force?: boolean | undefined;
  /** For a request without `force`, whose caller could not insist: a conflict with a stop is only a warning. */
  readonly toleratesStops?: true;
}

/** Starts a requested operator. */
export async function startOperator(
  ctx: ChangeContext<OperatorResponse>,
  shardId: number,
  changeFor: ChangeFor,
  { partnerShardId = shardId, voters, force = false, toleratesStops }: StartOptions = {},
): Promise<OperatorResponse> {
  const { member } = ctx;
  member.state.shards.find(shardId);
  await waitForShardLeader(ctx, shardId);
  if (voters !== undefined) await waitForFollowers(ctx, shardId, voters);
  await waitUntilFree(ctx, shardId);
  if (partnerShardId !== shardId) await waitUntilFree(ctx, partnerShardId);
  // Read the shard after waiting, because the previous operator may have changed it.
  const shard = member.state.shards.find(shardId);
  const change = checkChange(ctx, shard, changeFor, force);
  if (change.stopConflict !== undefined && !force && toleratesStops !== true)
    throw stopConflictError(shardId, change.stopConflict);
  return begin(ctx, shard, change);
}

/** Gives connected followers time to catch up. They are behind for a moment after an election. */
async function waitForFollowers({ work, until }: LeaderContext, shardId: number, voters: VoterChange): Promise<void> {
  const { view } = work;
  const isDecided = (): boolean => {
    const shard = view.state.shards.get(shardId);
    const loss = shard === undefined ? null : findQuorumLoss(view, shard, voters, { ignoresMaintenance: true });
    return loss === null || !loss.storeIds.some((storeId) => view.isConnected(storeId));
  };
  if (!isDecided()) await until(isDecided, operatorWaitMs);
}

/** @throws TypedFailure if the change is impossible or would do harm */
function checkChange(
  { work: { view, planner } }: LeaderContext,
  shard: ShardRecord,
  changeFor: ChangeFor,
  force: boolean,
): CheckedChange {
  const { shardId } = shard;
  if (view.findLiveLeader(shardId) === undefined) {
    rejectPrecondition('NO_LEADER', `no reachable store leads shard ${shardId}`);
  }
  if (isJointShard(shard)) rejectPrecondition('JOINT', `shard ${shardId} is in a joint configuration`);
  const change = checkVoters(view, shard, changeFor(shard));
  const { undoneBecause, warnings: ruleWarnings } = judgeManualChange(planner.context(), shard, change);
  const warnings = [...ruleWarnings, ...change.warnings];
  if (undoneBecause === null) return { ...change, warnings };
  const problem = `placement would undo this change of shard ${shardId} at once (${undoneBecause})`;
  if (!force)
    rejectPrecondition('WOULD_BE_UNDONE', `${problem}: choose another store, change the policy, or use --force`);
  return { ...change, warnings: [...warnings, problem], isUndone: true };
}

/** @throws TypedFailure if the change would take the shard's quorum even while all running stores keep running */
function checkVoters(view: ClusterView, shard: ShardRecord, change: RequestedChange): CheckedChange {
  const voters = toVoterChange(change);
  const loss = findQuorumLoss(view, shard, voters, { ignoresMaintenance: true });
  if (loss !== null) throw quorumAtRisk(shard.shardId, loss);
  const stopConflict = findStopConflict(view, shard, voters);
  if (stopConflict === null) return { ...change, warnings: [] };
  const warnings = [describeStopConflict(shard.shardId, stopConflict)];
  return { ...change, steps: change.steps.map(ignoreMaintenance), warnings, stopConflict };
}

function describeStopConflict(shardId: number, { reason }: QuorumLoss): string {
  return `shard ${shardId} would depend on a store that may be stopped at any time: ${reason}`;
}

function stopConflictError(shardId: number, conflict: QuorumLoss): TypedFailure {
  const message = `${describeStopConflict(shardId, conflict)}; end the maintenance or drain first, or use --force`;
  return new TypedFailure(failedPrecondition('QUORUM_AT_RISK', message, conflict.storeIds));
}

function quorumAtRisk(shardId: number, { reason, storeIds }: QuorumLoss): TypedFailure {
  const message = `shard ${shardId} would stop serving: ${reason}; start or replace those first`;
  return new TypedFailure(failedPrecondition('QUORUM_AT_RISK', message, storeIds));
}

function toVoterChange({ steps }: RequestedChange): VoterChange {
  const promote = steps.flatMap((step) => stepEffect(step).promotes ?? []);
  return { promote, remove: computePlanEffect({ steps }).removes };
}

/** Returns the steps and the risks of a change, or rejects it as a forced change would be rejected. */
export async function planReplicaChange(
  ctx: LeaderContext,
  { shardId, addStoreId, removeStoreId, learner, force = false }: PlanReplicaChangeRequest,
): Promise<{ steps: string[]; warnings: string[] }> {
  const { view } = ctx.work;
  const added = addStoreId === 0 || learner ? [] : [addStoreId];
  await waitForShardLeader(ctx, shardId);
  await waitForHeartbeat(ctx, addStoreId, leaderWaitMs);
  await waitForFollowers(ctx, shardId, { promote: added, remove: [removeStoreId] });
  const shard = view.state.shards.find(shardId);
  if (addStoreId === 0 && removeStoreId === 0)
    rejectArgument('add_store_id', 'STORE_MISSING', 'name a store to add or to remove');
  let changeFor = moveReplica(ctx, removeStoreId, addStoreId);
  if (removeStoreId === 0) changeFor = addReplica(ctx, addStoreId, learner);
  else if (addStoreId === 0) changeFor = removeReplica(ctx, removeStoreId);
  const plan = checkChange(ctx, shard, changeFor, true);
  const needsForce = plan.isUndone === true || plan.stopConflict !== undefined;
  const rejection = needsForce && !force ? ['the change will be rejected without --force'] : [];
  return { steps: describePlannedSteps(plan.steps), warnings: [...plan.warnings, ...rejection] };
}

/** The operator reserves the shard immediately, but sends no command until it is recorded in the log. */
async function begin(
  ctx: ChangeContext<OperatorResponse>,
  shard: ShardRecord,
  change: CheckedChange,
): Promise<OperatorResponse> {
  const { member, work, caller } = ctx;
  const { controller } = work.planner;
  const { user } = caller.author;
  const admission = controller.admit({ ...buildAdminPlan(shard, change), ...(user !== '' && { user }) }, 'record');
  if (!admission.ok) rejectPrecondition(admission.reason, `no operator could be started on shard ${shard.shardId}`);
  const { operator } = admission;
  const override = change.request && toOverride(ctx, shard, change.request);
  const desired = { target: null, ...(override && { override }) };
  const warnings = change.warnings.length > 0 && { warnings: { values: change.warnings } };
  const toResponse = (): OperatorResponse => ({
    operator: { ...operatorToWire(operator, work.view), ...warnings },
  });
  try {
    await Promise.all([
      override && recordEndedOperators(ctx, shard.shardId),
      ctx.commit({ kind: 'startOperator', operator: toRecord(operator, work.clocks()), ...desired }, toResponse()),
    ]);
  } catch (error) {
    if (!isFinished(operator)) controller.cancel(operator.operatorId, 'it could not be recorded');
    throw error;
  }
  if (member.leading === work) controller.release(operator);
  return toResponse();
}

/** An earlier operator that has failed must restore its override before the next one changes it. */
async function recordEndedOperators({ member, work }: LeaderContext, shardId: number): Promise<void> {
  const operators = work.planner.table
    .history()
    .filter(({ plan, operatorId }) => plan.shardId === shardId && member.state.operators.isRunning(operatorId))
    .map((operator) => toRecord(operator, work.clocks()));
  if (operators.length > 0) await member.proposer.propose({ kind: 'recordOperators', operators });
}

/**
 * Cancels an operator. The response is sent once the log records its end or its rollback, so that the next
 * leader does not continue it.
 */
export async function cancelOperator(
  ctx: ChangeContext<OperatorResponse>,
  operatorId: number,
): Promise<OperatorResponse> {
  const { work } = ctx;
  const { user } = ctx.caller.author;
  const { controller } = work.planner;
  const operator = controller.cancel(operatorId, `canceled by ${user === '' ? 'request' : `user ${user}`}`);
  if (operator === null) throw explainNotRunning(work.planner.table.history(), operatorId);
  // The removal of a learner takes a moment, and only its result shows whether the replica moves.
  const isMerging = operator.plan.steps[operator.currentStep]?.kind === 'mergeShards';
  if (!isMerging && !isFinished(operator)) await ctx.until(() => isFinished(operator), commandResendMs);
  const response = { operator: operatorToWire(operator, work.view) };
  await ctx.commit({ kind: 'recordOperators', operators: [toRecord(operator, work.clocks())] }, response);
  return response;
}

/** An operator often ends between its listing and its cancellation, so the error says how it ended. */
function explainNotRunning(history: readonly Operator[], operatorId: number): TypedFailure {
  const error = operatorNotFound(operatorId);
  const ended = history.find((one) => one.operatorId === operatorId);
  const message =
    ended === undefined
      ? `${error.message}: see \`skerry operator list\``
      : `operator ${operatorId} has already ended as ${ended.state}: see \`skerry operator history\``;
  return new TypedFailure({ ...error, message });
}

/**
 * Waits for a report from the store. A new store registers shortly before its first report, and a busy store
 * reports late. Returns immediately if the store cannot accept replicas for another reason.
 */
export async function waitForHeartbeat(ctx: LeaderContext, storeId: number, timeoutMs = operatorWaitMs): Promise<void> {
  const { view } = ctx.work;
  const hasReported = (): boolean => {
    const store = view.state.stores.get(storeId);
    return store === undefined || view.storeState(store) !== StoreState.UP || view.isPresent(storeId);
  };
  await ctx.until(hasReported, timeoutMs);
}

async function waitUntilFree({ work, until }: LeaderContext, shardId: number): Promise<void> {
  const { table } = work.planner;
  const running = table.onShard(shardId);
  const passing = running === undefined || running.plan.source !== 'admin';
  // Wait only for operators of checkers and schedulers. Another administrator's operator may take long.
  const free = (): boolean => table.onShard(shardId) === undefined && work.hasIds(operatorIdsMax, shardId);
  if (passing) await until(free, operatorWaitMs);
  const holder = table.onShard(shardId);
  if (holder === undefined) return;
  const message = `operator ${holder.operatorId} (${holder.plan.kind}) is running on shard ${shardId}`;
  rejectPrecondition('OPERATOR_RUNNING', `${message}: wait for it, or cancel it with \`skerry operator cancel\``);
}

/** The override records no number of voters that equals the policy's. */
function toOverride({ work: { view } }: LeaderContext, shard: ShardRecord, request: ReplicaRequest): OverrideChange {
  const { policyVoters, boundary } = view.policyOf(shard);
  const usual = request.voters === policyVoters && boundary === undefined ? { voters: 0 } : {};
  return { keyspaceId: shard.keyspaceId, ...toHexSpan(shard), ...request, ...usual };
}

/** Checks that the store may get a replica of the shard. */
function checkNewHolder(ctx: LeaderContext, shard: ShardRecord, storeId: number, withoutStoreId: number): void {
  const store = ctx.member.state.stores.find(storeId);
  if (replicaOn(shard, storeId) !== undefined) {
    throw new TypedFailure(
      withRemedy(
        alreadyExists(`a replica of shard ${shard.shardId} on store ${storeId}`),
        `see \`skerry shard show ${shard.shardId}\``,
      ),
    );
  }
  const { view } = ctx.work;
  const leaderStoreId = view.findLeader(shard.shardId)?.leaderStoreId;
  const link = view.links.broken.get(storeId)?.find(({ fromStoreId }) => fromStoreId === leaderStoreId);
  if (link !== undefined) {
    const problem = `store ${link.fromStoreId} leads shard ${shard.shardId} and cannot reach store ${storeId}`;
    rejectPrecondition('STORE_NOT_UP', `${problem}: see skerry cluster health`);
  }
  const kind = findRejection(view, { store, acceptsReplicas: view.acceptsReplicas(store) });
  if (kind !== null) {
    const cause = store.state === 'tombstone' ? 'was removed' : rejectionTexts[kind];
    const problem = `store ${storeId} cannot accept replicas right now, because it ${cause}`;
    rejectPrecondition('STORE_NOT_UP', `${problem}; see skerry cluster health`);
  }
  const { voters, learners } = readLayout(view.state, shard);
  const others = [...voters, ...learners].filter((other) => other.storeId !== withoutStoreId);
  if (!isOnSeparateHost(store, others)) {
    const message = `store ${storeId} shares its host with another replica of shard ${shard.shardId}`;
    rejectPrecondition('HOST_TAKEN', message);
  }
}

function presentOn({ member }: LeaderContext, shard: ShardRecord, storeId: number): Replica {
  member.state.stores.find(storeId);
  const replica = replicaOn(shard, storeId);
  if (replica !== undefined) return replica;
  const remedy = `its replicas are on ${nameStores(shard.replicas.map((one) => one.storeId))}`;
  rejectPrecondition('NO_REPLICA', `shard ${shard.shardId} has no replica on store ${storeId}: ${remedy}`);
}

function countVoters(shard: ShardRecord): number {
  return shard.replicas.filter((r) => r.role === ReplicaRole.VOTER).length;
}

function buildAdminPlan(shard: ShardRecord, { kind, steps }: RequestedChange): OperatorPlan {
  return { shardId: shard.shardId, kind, source: 'admin', steps, reason: 'requested by an administrator' };
}

export function addReplica(ctx: LeaderContext, storeId: number, learner: boolean): ChangeFor {
  return (shard) => {
    const existing = replicaOn(shard, storeId);
    if (existing?.role === ReplicaRole.LEARNER && !learner) return promoteLearner(ctx, storeId)(shard);
    checkNewHolder(ctx, shard, storeId, 0);
    if (shard.replicas.length >= replicaCountMax) {
      rejectPrecondition('TOO_MANY_REPLICAS', `a shard can have at most ${replicaCountMax} replicas`);
    }
    if (learner) {
      return {
        kind: 'add-learner',
        steps: [{ kind: 'addLearner', storeId, replicaId: 0 }],
        request: { addLearnerOn: storeId },
      };
    }
    return { kind: 'add-replica', steps: addSteps(storeId), request: { voters: countVoters(shard) + 1 } };
  };
}

export function moveReplica(ctx: LeaderContext, fromStoreId: number, toStoreId: number): ChangeFor {
  return (shard) => {
    const replica = presentOn(ctx, shard, fromStoreId);
    checkNewHolder(ctx, shard, toStoreId, fromStoreId);
    const context = ctx.work.planner.context();
    const move = { kind: 'move-replica', steps: moveSteps(context.view, shard, fromStoreId, toStoreId, context.loads) };
    if (replica.role === ReplicaRole.VOTER) return move;
    // A learner that fills a slot of the policy needs no override, which would ask for a second one.
    const spare = new ShardLayout(context, previewSteps(shard, move.steps)).listSpareLearners();
    const isPinned = context.view.policyOf(shard).override?.learnerStoreIds.includes(fromStoreId) === true;
    if (!isPinned && spare.length === 0) return move;
    return { ...move, request: { addLearnerOn: toStoreId, removeLearnerOn: fromStoreId } };
  };
}

/** Whether the voter is dead, and the policy needs a replacement for it. */
function isLostVoter({ work: { view } }: LeaderContext, shard: ShardRecord, { storeId, replicaId }: Replica): boolean {
  const isDead = (view.isWarmedUp() && !view.isReachable(storeId)) || view.isQuarantined(replicaId);
  return isDead && countVoters(shard) <= view.policyOf(shard).policyVoters;
}

export function removeReplica(ctx: LeaderContext, storeId: number): ChangeFor {
  return (shard) => {
    const replica = presentOn(ctx, shard, storeId);
    const isVoter = replica.role === ReplicaRole.VOTER;
    if (isVoter && countVoters(shard) === 1)
      rejectPrecondition('LAST_REPLICA', `shard ${shard.shardId} has no other voter`);
    const loads = storeLoads(ctx.work.view, ctx.work.planner.table);
    return {
      kind: 'remove-replica',
      steps: removeSteps(ctx.work.view, shard, storeId, replica.replicaId, loads),
      request: {
        ...(isVoter && { voters: countVoters(shard) - 1 }),
        ...(isVoter && isLostVoter(ctx, shard, replica) && { lostVoter: true }),
        removeLearnerOn: storeId,
      },
    };
  };
}

export function promoteLearner(ctx: LeaderContext, storeId: number): ChangeFor {
  return (shard) => {
    const replica = presentOn(ctx, shard, storeId);
    if (replica.role !== ReplicaRole.LEARNER) {
      throw new TypedFailure(
        withRemedy(
          alreadyExists(`a voter of shard ${shard.shardId} on store ${storeId}`),
          `see \`skerry shard show ${shard.shardId}\``,
        ),
      );
    }
    return {
      kind: 'promote-learner',
      // The first step waits until the learner has caught up, because a lagging voter would slow down the
      // quorum.
      steps: addSteps(storeId, replica.replicaId),
      request: { voters: countVoters(shard) + 1, removeLearnerOn: storeId },
    };
  };
}

export function transferLeader(ctx: LeaderContext, storeId: number): ChangeFor {
  return (shard) => {
    const replica = presentOn(ctx, shard, storeId);
    if (replica.role !== ReplicaRole.VOTER)
      rejectPrecondition('NOT_A_VOTER', `the replica on store ${storeId} is a learner`);
    const { view } = ctx.work;
    const never = findNeverRule(view.effectiveRules(shard), view.state.stores.find(storeId));
    if (never !== undefined) {
      const problem = `store ${storeId} has ${labelsText(never)}, which the keyspace's policy lists in never_lead`;
      rejectPrecondition('NEVER_LEADS', `${problem}: choose another store, or change the policy`);
    }
    return { kind: 'transfer-leader', steps: [{ kind: 'transferLeader', storeId }] };
  };
}

export function releaseShard(): RequestedChange {
  return { kind: releaseKind, steps: [] };
}

export function mergeShards(ctx: LeaderContext, targetShardId: number): ChangeFor {
  return (shard) => {
    const target = ctx.member.state.shards.find(targetShardId);
    const blocker = mergeBlocker(shard, target);
    if (blocker !== null) rejectPrecondition('NOT_MERGEABLE', blocker);
    if (ctx.work.view.areSeparated(shard, target)) {
      const problem = `a boundary of a range or an override separates shards ${shard.shardId} and ${targetShardId}`;
      rejectPrecondition('NOT_MERGEABLE', `${problem}: change the policy, or remove the override`);
    }
    const absent = describeAbsentStores(shard, ctx.work.view);
    if (absent !== null && ctx.work.view.isWarmedUp())
      rejectPrecondition(
        'STORE_NOT_UP',
        `a merge needs every replica, but ${absent}: start or replace the store first`,
      );
    const step: Step = { kind: 'mergeShards', targetShardId, version: shard.epoch.version };
    return { kind: 'merge-shards', steps: [step] };
  };
}

const slotTokens = 4;

export function splitShard(ctx: LeaderContext, splitKey: Buffer): ChangeFor {
  return (shard) => {
    if (splitKey.length > 0) checkSplitKey(ctx, shard, splitKey);
    const step: Step = {
      kind: 'splitShard',
      splitKey: Buffer.from(splitKey),
      newShardId: 0,
      newReplicaIds: shard.replicas.map(() => 0),
      version: shard.epoch.version,
    };
    return { kind: 'split-shard', steps: [step] };
  };
}

function checkSplitKey({ member }: LeaderContext, shard: ShardRecord, splitKey: Buffer): void {
  // Stores do not accept a longer key as a range bound.
  if (splitKey.length > keyBytesMax)
    rejectArgument('split_key', 'KEY_TOO_LARGE', `a split key must not exceed ${keyBytesMax} bytes`);
  const holder = member.state.shards.at(shard.keyspaceId, splitKey);
  if (splitKey.equals(shard.startKey) || splitKey.equals(shard.endKey) || holder?.startKey.equals(splitKey) === true) {
    throw new TypedFailure(
      withRemedy(alreadyExists('a shard that begins at this key'), `see \`skerry shard show ${shard.shardId}\``),
    );
  }
  if (!inRange(splitKey, shard.startKey, shard.endKey)) {
    const remedy = holder === undefined ? '' : `: split shard ${holder.shardId} instead`;
    rejectArgument('split_key', 'KEY_NOT_IN_SHARD', `the key is outside the range of shard ${shard.shardId}${remedy}`);
  }
  const onSlot = splitKey.length === 2 && splitKey.readUInt16BE(0) % slotTokens === 0;
  if (shard.partitioning === Partitioning.HASH && !onSlot) {
    const message =
      'shards of a hash keyspace begin at a slot: the split key must be the slot number times four, as two bytes';
    rejectArgument('split_key', 'NOT_A_SLOT', message);
  }
}
