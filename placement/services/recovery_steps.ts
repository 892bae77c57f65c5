import { createHash } from 'node:crypto';
import type { FullSurvey } from '../../src/gen/skerry/v1/placement.js';
import type { DeletedCopy, ShardRecovery as WireRecovery } from '../../src/gen/skerry/v1/recover.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import { type LeaderCall, timeoutError } from '../leader/leader_call.js';
import { shardsPerCommandMax } from '../limits.js';
import { findUnconfirmed, listKeys } from '../recovery/confirmed_plan.js';
import { isRemnant } from '../recovery/copy_order.js';
import { planRanges, type RangeFacts, type RangePlan } from '../recovery/range_plan.js';
import { assignIds, countNewIds, describeRecovery } from '../recovery/range_records.js';
import type { RecoveryPlan, ShardRecovery } from '../recovery/recovery_plan.js';
import { addRetentions } from '../recovery/retentions.js';
import type { Copy, SurvivingReplica } from '../recovery/shard_groups.js';
import { GapTable } from '../state/tables/gap_table.js';
import type { RecoveryRecord } from '../state/state_records.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';

/** The surveys for one application of a plan. Most need two, and each split in the tail of a log adds one. */
const surveyRoundsMax = 16;
const planIdDigits = 16;

interface SurveyedPlan extends RangePlan {
  readonly planId: string;
  readonly deadStoreIds: readonly number[];
  readonly shards: WireRecovery[];
}

/** Surveys the stores, and plans a recovery. Without `full`, it changes nothing. */
export async function makePlan(
  ctx: LeaderCall,
  requestedIds: readonly number[],
  full: FullSurvey = { commitReplicaIds: [], fenceShardIds: [] },
): Promise<SurveyedPlan> {
  const deadStoreIds = [...new Set(requestedIds)].sort((a, b) => a - b);
  const plan = await planByRange(ctx, deadStoreIds, full);
  return { ...plan, deadStoreIds, planId: computePlanId(deadStoreIds, plan), shards: plan.recoveries.map(toWire) };
}

/** Removes the dead stores, and commits the records that the recovery driver carries out. */
export async function applyPlan(ctx: LeaderCall, confirmed: SurveyedPlan): Promise<RecoveryRecord[]> {
  const { member, work } = ctx;
  // Tombstone the stores first, so that a lost majority cannot return alongside the recovered shard.
  await member.proposer.propose({ kind: 'buryStores', storeIds: confirmed.deadStoreIds });
  const plan = await planUntilStable(ctx, confirmed);
  let records = plan.recoveries.map(({ record }) => record);
  const count = countNewIds(records);
  if (count > 0) records = assignIds(records, await member.proposer.propose({ kind: 'allocateIds', count }));
  for (let at = 0; at < records.length; at += shardsPerCommandMax) {
    // Another leader may have applied another plan.
    if (member.leading !== work) throw timeoutError(ctx);
    await member.proposer.propose({ kind: 'recoverShards', shards: records.slice(at, at + shardsPerCommandMax) });
  }
  return records;
}

/**
 * Fences the displaced shards, lets the chosen replicas apply the tails of their logs, which can split and merge
 * them, and plans again.
 * The stores respond at different times, so a plan counts only if two successive surveys agree on it.
 * Nothing is done for such a plan unless it stays within the confirmed one.
 */
async function planUntilStable(ctx: LeaderCall, confirmed: SurveyedPlan): Promise<SurveyedPlan> {
  const committed = new Set<number>();
  const fenced = new Set<number>();
  const listPending = (plan: SurveyedPlan): number[] =>
    plan.unappliedLogs.flatMap((ids) => ids.find((id) => !committed.has(id)) ?? []);
  let previous = confirmed;
  for (let round = 0; round < surveyRoundsMax; round++) {
    const plan = await makePlan(ctx, confirmed.deadStoreIds);
    const isAgreed = plan.planId === previous.planId;
    previous = plan;
    if (!isAgreed) continue;
    await checkConfirmed(ctx, confirmed, plan);
    const commitReplicaIds = listPending(plan);
    const fenceShardIds = plan.displacedIds.filter((shardId) => !fenced.has(shardId));
    if (commitReplicaIds.length + fenceShardIds.length === 0) return plan;
    for (const replicaId of commitReplicaIds) committed.add(replicaId);
    for (const shardId of fenceShardIds) fenced.add(shardId);
    previous = await makePlan(ctx, confirmed.deadStoreIds, { commitReplicaIds, fenceShardIds });
  }
  return rejectChangedPlan(confirmed, 'the shards keep changing');
}

async function checkConfirmed(ctx: LeaderCall, confirmed: SurveyedPlan, plan: SurveyedPlan): Promise<void> {
  const step = await ctx.member.paced.run(findUnconfirmed(confirmed.recoveries, plan.recoveries));
  if (step !== undefined)
    rejectChangedPlan(confirmed, `shard ${step.shard.shardId} now needs more than the plan names`);
}

function rejectChangedPlan({ deadStoreIds }: SurveyedPlan, cause: string): never {
  const removal = deadStoreIds.length === 0 ? '' : 'the dead stores are removed, but ';
  const remedy = 'create a new plan with `skerry recover plan`, review it, and apply it';
  return rejectPrecondition('PLAN_CHANGED', `${cause}; ${removal}no replica was restarted or deleted: ${remedy}`);
}

async function planByRange(ctx: LeaderCall, deadStoreIds: readonly number[], full: FullSurvey): Promise<RangePlan> {
  const { state } = ctx.member;
  const liveStoreIds = liveStores(ctx, deadStoreIds);
  const records = [...state.shards.all()];
  // A recovery that ends during the survey may be missing from its store's response.
  const pending = [...state.recoveries.all()];
  const keyspaces = [...state.keyspaces.all()];
  const gaps = new GapTable();
  for (const row of state.gaps.all()) gaps.put(row);
  const replicas = await survey(ctx, liveStoreIds, deadStoreIds, full);
  const steps = planRanges({
    gaps,
    keyspaces,
    records,
    pending,
    replicas,
    liveStoreIds: new Set(liveStoreIds),
    isSuperseded: (shard) => state.wasMergedOrDropped(shard) || gaps.hasLaterGap(shard),
    isContradicted: (replicaId) => ctx.work.view.isContradicted(replicaId),
    lastKnown: (shardId) => findLastKnown(ctx, shardId),
  });
  const plan = await ctx.member.paced.run(steps);
  return { ...plan, recoveries: addRetentions(plan.recoveries, replicas) };
}

function findLastKnown({ work: { view } }: LeaderCall, shardId: number): ReturnType<RangeFacts['lastKnown']> {
  return {
    term: view.leaders.get(shardId)?.term ?? 0,
    index: Math.max(0, ...(view.status(shardId)?.progress.map((p) => p.matchIndex) ?? [])),
  };
}

async function survey(
  ctx: LeaderCall,
  liveStoreIds: readonly number[],
  deadStoreIds: readonly number[],
  full: FullSurvey,
): Promise<SurvivingReplica[]> {
  const { surveys } = ctx.work;
  const running = surveys.begin(liveStoreIds, deadStoreIds, full);
  if (running === null) throw new TypedFailure(serverIsBusy('placement.surveys', 1_000));
  try {
    await ctx.until(() => running.missing.size === 0);
    if (running.missing.size > 0) throw timeoutError(ctx);
    return running.replicas;
  } finally {
    surveys.end(running);
  }
}

/**
 * Checks that the dead stores are disconnected and all others are connected, because any of them may hold the
 * newest data.
 */
function liveStores({ member, work }: LeaderCall, deadStoreIds: readonly number[]): number[] {
  for (const storeId of deadStoreIds) {
    if (
      member.state.stores.find(storeId).state !== 'tombstone' &&
      (work.view.isConnected(storeId) || work.sessions.has(storeId))
    ) {
      // The id may be a mistake that names the only survivor, so the message must not advise stopping it.
      const seconds = Math.ceil(work.view.times.storeDisconnectMs / 1_000);
      const remedy = `check the id with skerry store list; if it is lost, try again ${seconds} s after it has stopped`;
      rejectPrecondition('STORE_ALIVE', `store ${storeId} still counts as connected: ${remedy}`);
    }
  }
  const liveStoreIds: number[] = [];
  for (const { storeId, state } of member.state.stores.all()) {
    if (state === 'tombstone' || deadStoreIds.includes(storeId)) continue;
    if (!work.view.isConnected(storeId) || !work.sessions.has(storeId)) {
      const remedy = 'start it, wait until it connects, or add it to the list of dead stores if it is lost';
      const message = `store ${storeId} is not reachable: ${remedy}`;
      rejectPrecondition('STORE_SILENT', message);
    }
    liveStoreIds.push(storeId);
  }
  return liveStoreIds;
}

function computePlanId(deadStoreIds: readonly number[], { recoveries, unrecoverable }: RecoveryPlan): string {
  const chosen = recoveries.map(({ record: { replicaId, storeId, range }, shard, deletes, lastTerm, lastIndex }) => {
    const keys = [
      shard.shardId,
      shard.epoch.version,
      range?.action.kind,
      range?.parts.map(({ start, end }) => [start, end]),
      // A stale replica can become a remnant at any time, which changes nothing for the plan.
      [...new Set(deletes.map(({ replica }) => replica.replicaId))].sort((a, b) => a - b),
    ];
    // The log of a shard with a majority keeps growing.
    const hasMajority = range !== undefined && (range.action.kind === 'renew' || range.action.isDisplaced);
    return hasMajority ? keys : [...keys, replicaId, storeId, lastTerm, lastIndex, shard.epoch.confVer];
  });
  const text = JSON.stringify([deadStoreIds, chosen, unrecoverable.map((u) => [u.shardId, u.reason])]);
  return createHash('sha256').update(text).digest('hex').slice(0, planIdDigits);
}

function toWire(step: ShardRecovery): WireRecovery {
  const { record, shard, kept, deletes, ...counts } = step;
  const { range } = record;
  const { keyspaceId, epoch, partitioning } = shard;
  const outcome = range && {
    detail: describeRecovery(range, partitioning),
    keepsReplicas: range.action.kind === 'renew',
  };
  const keys = listKeys(step).map(({ start, end }) => ({ startKey: start, endKey: end }));
  return { ...nameCopy(kept), keyspaceId, epoch, keys, deletes: deletes.map(nameCopy), ...counts, ...outcome };
}

function nameCopy(copy: Copy): DeletedCopy {
  const { storeId, shard, replica } = copy;
  return { shardId: shard.shardId, replicaId: replica.replicaId, storeId, isRemnant: isRemnant(copy) };
}
