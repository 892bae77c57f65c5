import { createHash } from 'node:crypto';
import { shardsPerCommandMax } from '../limits.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import type {
  RecoverServer,
  ShardRecovery as WireRecovery,
  ShardRecoveryStatus,
} from '../../src/gen/skerry/v1/recover.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import type { PlacementMember } from '../group/placement_member.js';
import { planRecovery, type RecoveryPlan, type ShardRecovery } from '../recovery/recovery_plan.js';
import { rejectPrecondition, rejectArgument, TypedFailure } from '../typed_failure.js';
import { atLeader, type LeaderContext, timeoutError } from './unary.js';

/** The confirmation that an administrator must type to apply a plan. */
const recoverConfirmation = 'I accept that acknowledged writes may be lost';

/**
 * Unsafe recovery of shards that lost a majority of their voters. recovery/recovery_plan.ts chooses the
 * replicas, and store/replicas/replica_recovery.ts restores the shards from them.
 *
 * Plans are not stored. To apply a plan, the service computes it again and continues only if its id is
 * unchanged. A shard without a leader cannot change, so the id differs only if stores have started or stopped
 * in between.
 */
export function recoverService(member: PlacementMember): RecoverServer {
  const methods = RecoverService;
  return {
    plan: atLeader(member, methods.plan, async ({ deadStoreIds }, ctx) => {
      const { plan, planId } = await makePlan(ctx, deadStoreIds);
      return {
        planId,
        shards: plan.recoveries.map(recoveryToWire),
        unrecoverable: plan.unrecoverable.map((u) => ({ ...u })),
        confirmation: recoverConfirmation,
      };
    }),
    apply: atLeader(member, methods.apply, async (request, ctx) => {
      if (request.confirmation !== recoverConfirmation) {
        rejectArgument('confirmation', 'NOT_CONFIRMED', `type: ${recoverConfirmation}`);
      }
      const { plan, planId } = await makePlan(ctx, request.deadStoreIds);
      if (planId !== request.planId) {
        rejectPrecondition('PLAN_CHANGED', `the recovery plan has changed and is now ${planId}: review it again`);
      }
      const subjects = [
        ...request.deadStoreIds.map((storeId) => `store ${storeId}` as const),
        ...plan.recoveries.map(({ record }) => `shard ${record.shardId}` as const),
      ];
      await ctx.work.eventWatch.onBehalfOf(ctx.caller.author.user, subjects, () =>
        applyPlan(ctx, request.deadStoreIds, plan),
      );
      const inProgress = (): number =>
        plan.recoveries.filter((r) => member.state.recoveries.get(r.record.shardId)).length;
      if (request.wait) await ctx.until(() => inProgress() === 0);
      return { shards: plan.recoveries.length, underWay: inProgress() };
    }),
    status: atLeader(member, methods.status, (_request, { work }) => {
      const shards = [...member.state.recoveries.all()].map(({ shardId, replicaId, storeId }): ShardRecoveryStatus => {
        return { shardId, replicaId, storeId, detail: work.recovery.getLastError(shardId) };
      });
      return { shards: shards.sort((a, b) => a.shardId - b.shardId) };
    }),
  };
}

async function makePlan(
  ctx: LeaderContext,
  requestedIds: readonly number[],
): Promise<{ plan: RecoveryPlan; planId: string }> {
  const { member, work } = ctx;
  const { view } = work;
  const deadStoreIds = [...new Set(requestedIds)].sort((a, b) => a - b);
  const liveStoreIds = liveStores(ctx, deadStoreIds);
  const survey = work.surveys.begin(liveStoreIds, deadStoreIds);
  if (survey === null) throw new TypedFailure(serverIsBusy('placement.surveys', 1_000));
  try {
    await ctx.until(() => survey.missing.size === 0);
    if (survey.missing.size > 0) throw timeoutError(ctx);
  } finally {
    work.surveys.end(survey);
  }
  const plan = planRecovery({
    state: member.state,
    deadStoreIds: new Set(deadStoreIds),
    replicas: survey.replicas,
    hasLiveLeader: (shardId) => view.findLiveLeader(shardId) !== undefined,
    lastKnown: (shardId) => ({
      term: view.leaders.get(shardId)?.term ?? 0,
      index: Math.max(0, ...(view.status(shardId)?.progress.map((p) => p.matchIndex) ?? [])),
    }),
  });
  return { plan, planId: computePlanId(deadStoreIds, plan) };
}

/**
 * Checks that the dead stores are disconnected and all others are connected, because any of them may hold the
 * newest data.
 */
function liveStores({ member, work }: LeaderContext, deadStoreIds: readonly number[]): number[] {
  if (deadStoreIds.length === 0) rejectArgument('dead_store_ids', 'NO_STORES', 'specify at least one dead store');
  for (const storeId of deadStoreIds) {
    if (
      member.state.stores.find(storeId).state !== 'tombstone' &&
      (work.view.isConnected(storeId) || work.sessions.has(storeId))
    ) {
      rejectPrecondition('STORE_ALIVE', `store ${storeId} is not down: stop it permanently first`);
    }
  }
  const liveStoreIds: number[] = [];
  for (const { storeId, state } of member.state.stores.all()) {
    if (state === 'tombstone' || deadStoreIds.includes(storeId)) continue;
    if (!work.view.isConnected(storeId) || !work.sessions.has(storeId)) {
      const message = `store ${storeId} is not reachable: start it again, or add it to the list of dead stores`;
      rejectPrecondition('STORE_SILENT', message);
    }
    liveStoreIds.push(storeId);
  }
  return liveStoreIds;
}

async function applyPlan(
  { member }: LeaderContext,
  deadStoreIds: readonly number[],
  plan: RecoveryPlan,
): Promise<void> {
  // Tombstone the stores first, so that a lost majority cannot return alongside the recovered shard.
  await member.proposer.propose({ kind: 'buryStores', storeIds: [...new Set(deadStoreIds)] });
  const records = plan.recoveries.map((r) => r.record);
  for (let at = 0; at < records.length; at += shardsPerCommandMax) {
    const shards = records.slice(at, at + shardsPerCommandMax);
    await member.proposer.propose({ kind: 'recoverShards', shards });
  }
}

function computePlanId(deadStoreIds: readonly number[], { recoveries, unrecoverable }: RecoveryPlan): string {
  const chosen = recoveries.map(({ record, shard, lastTerm, lastIndex }) => [
    ...[record.shardId, record.replicaId, record.storeId, lastTerm, lastIndex],
    ...[shard.epoch.confVer, shard.epoch.version],
  ]);
  const text = JSON.stringify([deadStoreIds, chosen, unrecoverable.map((u) => [u.shardId, u.reason])]);
  return createHash('sha256').update(text).digest('hex').slice(0, planIdDigits);
}

const planIdDigits = 16;

function recoveryToWire(recovery: ShardRecovery): WireRecovery {
  const { record, shard, lastTerm, lastIndex, appliedIndex, missingEntriesMin, voters, votersLeft } = recovery;
  const { shardId, replicaId, storeId } = record;
  const { keyspaceId, epoch } = shard;
  const logPosition = { lastTerm, lastIndex, appliedIndex, missingEntriesMin };
  return { shardId, keyspaceId, replicaId, storeId, ...logPosition, epoch, voters, votersLeft };
}
