import type { RecoverServer, ShardRecoveryStatus } from '../../src/gen/skerry/v1/recover.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import type { PlacementMember } from '../group/placement_member.js';
import { rejectPrecondition, rejectArgument } from '../typed_failure.js';
import { applyPlan, makePlan } from './recovery_steps.js';
import { atLeader } from '../calls/unary.js';

/** The confirmation that an administrator must type to apply a plan. */
const recoverConfirmation = 'I accept that acknowledged writes may be lost';

/**
 * Unsafe recovery of shards that lost a majority of their voters. recovery/range_plan.ts chooses the
 * replicas, and store/replicas/replica_recovery.ts restores the shards from them.
 *
 * Plans are not stored. To apply a plan, the service computes it again and continues only if its id is
 * unchanged. The id covers every copy that the plan keeps or deletes. What the service finally records may
 * differ from that plan only as recovery/confirmed_plan.ts allows. A placement leader that fails before then
 * has restarted and deleted nothing, and its successor carries out only what was recorded.
 */
export function recoverService(member: PlacementMember): RecoverServer {
  const methods = RecoverService;
  return {
    plan: atLeader(member, methods.plan, async ({ deadStoreIds }, ctx) => {
      const { planId, shards, unrecoverable } = await makePlan(ctx, deadStoreIds);
      return { planId, shards, unrecoverable: [...unrecoverable], confirmation: recoverConfirmation };
    }),
    apply: atLeader(member, methods.apply, async (request, ctx) => {
      if (request.confirmation !== recoverConfirmation) {
        rejectArgument('confirmation', 'NOT_CONFIRMED', `the confirmation must be "${recoverConfirmation}"`);
      }
      const records = await ctx.work.recovery.runExclusively(async () => {
        const plan = await makePlan(ctx, request.deadStoreIds);
        if (plan.planId !== request.planId) {
          const isApplied =
            plan.shards.length === 0 &&
            plan.deadStoreIds.every((storeId) => member.state.stores.find(storeId).state === 'tombstone');
          const message = isApplied
            ? 'the recovery plan has changed, and nothing is left to apply: see skerry recover status'
            : `the recovery plan has changed and is now ${plan.planId}: review it again`;
          rejectPrecondition('PLAN_CHANGED', message);
        }
        const subjects = [
          ...request.deadStoreIds.map((storeId) => `store ${storeId}` as const),
          ...plan.shards.map(({ shardId }) => `shard ${shardId}` as const),
        ];
        return ctx.work.eventWatch.onBehalfOf(ctx.caller.author.user, subjects, () => applyPlan(ctx, plan));
      });
      const inProgress = (): number => records.filter(({ shardId }) => member.state.recoveries.get(shardId)).length;
      if (request.wait) await ctx.until(() => inProgress() === 0);
      return { shards: records.length, underWay: inProgress() };
    }),
    status: atLeader(member, methods.status, (_request, { work }) => {
      const shards = [...member.state.recoveries.all()].map(({ shardId, replicaId, storeId }): ShardRecoveryStatus => {
        return { shardId, replicaId, storeId, detail: work.recovery.getLastError(shardId) };
      });
      return { shards: shards.sort((a, b) => a.shardId - b.shardId) };
    }),
  };
}
