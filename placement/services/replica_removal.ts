import { Operator, OperatorState, type RemoveReplicaRequest } from '../../src/gen/skerry/v1/admin.js';
import type { HeldReplica } from '../../src/gen/skerry/v1/placement.js';
import { removeReplica, startOperator } from './admin_operators.js';
import type { ChangeContext, ChangeHandler } from '../calls/changes.js';
import { awaitOutcome, type OperatorResponse } from '../calls/operator_waits.js';
import { rejectPrecondition } from '../typed_failure.js';
import type { LeaderContext } from '../calls/unary.js';

/**
 * Serves `shard remove-replica`. A store keeps a contradicted replica even after its removal from the shard
 * (store/replicas/quarantines.ts), so this request also tells the store to discard it. If that command is
 * lost, the store keeps reporting the replica, and the request can be made again.
 */
export const replicaRemoval: ChangeHandler<RemoveReplicaRequest, OperatorResponse> = {
  apply: applyRemoval,
  finish: (request, ctx, committed) =>
    committed.response.operator?.operatorId === 0 ? committed.response : awaitOutcome(request, ctx, committed),
};

async function applyRemoval(
  { shardId, storeId, force }: RemoveReplicaRequest,
  ctx: ChangeContext<OperatorResponse>,
): Promise<OperatorResponse> {
  const { work, member } = ctx;
  const kept = findContradicted(ctx, shardId, storeId);
  const members = member.state.shards.get(shardId)?.replicas ?? [];
  if (kept !== undefined && members.every(({ replicaId }) => replicaId !== kept.replicaId))
    return discardFormerMember(ctx, storeId, kept);
  const voters = { promote: [], remove: [storeId] };
  const response = await startOperator(ctx, shardId, removeReplica(ctx, storeId), { force, voters });
  if (kept !== undefined) work.discardReplica(storeId, kept);
  return response;
}

/** The shard does not change and may no longer exist, so the response has a finished operator without id. */
async function discardFormerMember(ctx: LeaderContext, storeId: number, kept: HeldReplica): Promise<OperatorResponse> {
  const { shardId } = kept;
  const isGone = (): boolean => findContradicted(ctx, shardId, storeId) === undefined;
  ctx.work.discardReplica(storeId, kept);
  await ctx.until(() => isGone() || !ctx.work.view.isConnected(storeId));
  if (!isGone())
    rejectPrecondition('STORE_SILENT', `store ${storeId} has not confirmed the removal: repeat it when the store runs`);
  const reason = `deleted the contradicting replica on store ${storeId}, which was no longer a member`;
  const outcome = { kind: 'remove-replica', source: 'admin', state: OperatorState.SUCCESS, endedAgeMs: 0 };
  return { operator: Operator.create({ shardId, reason, ...outcome }) };
}

function findContradicted(
  { work: { view } }: LeaderContext,
  shardId: number,
  storeId: number,
): HeldReplica | undefined {
  return view.report(storeId)?.contradicted.find((replica) => replica.shardId === shardId);
}
