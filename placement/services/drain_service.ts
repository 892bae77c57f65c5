import { plural } from '../../src/base/plural.js';
import type { AdminServer, DrainStoreRequest, PlanDrainRequest, StopCheck } from '../../src/gen/skerry/v1/admin.js';
import type { Store } from '../../src/gen/skerry/v1/meta.js';
import { forcedDrainVersion } from '../../src/model/cluster_version.js';
import { stopStoresMax } from '../../src/model/stop_check.js';
import type { PlacementMember } from '../group/placement_member.js';
import { findQuorumLoss } from '../operators/quorum_check.js';
import { findDrainError } from '../planning/drain_check.js';
import { examineStop } from '../planning/examine_stop.js';
import { rejectArgument, rejectPrecondition, TypedFailure } from '../typed_failure.js';
import { drainStatus } from './admin_responses.js';
import { ChangeQueues } from './change_queues.js';
import { type ChangeContext, hasRequestId, serveChange } from './changes.js';
import { storeToWire } from './convert.js';
import { adminMethods } from './encoded_ranges.js';
import { waitForLeaderCount, waitForStoreReports } from './first_reports.js';
import { atLeader, catchUp, type LeaderContext, timeoutError } from './unary.js';
import { findDrainWarnings } from './zone_warnings.js';

type DrainCall = 'drainStore' | 'planDrain' | 'getDrain' | 'checkStop';

/** The calls that prepare a store for being stopped, for maintenance or permanently. */
export function drainCalls(member: PlacementMember): Pick<AdminServer, DrainCall> {
  const methods = adminMethods;
  return {
    drainStore: serveChange(member, methods.drainStore, {
      apply: (request, ctx) => drainQueues.run(ctx, 'all stores', () => drainStore(request, ctx)),
    }),
    planDrain: atLeader(member, methods.planDrain, async (request, ctx) => {
      await waitForStoreReports(ctx);
      return planDrain(ctx, request);
    }),
    getDrain: atLeader(member, methods.getDrain, async ({ storeId }, ctx) => {
      await waitForLeaderCount(ctx, storeId);
      return drainStatus(ctx, storeId);
    }),
    checkStop: atLeader(member, methods.checkStop, async ({ storeIds }, ctx) => ({
      check: await checkStop(ctx, storeIds),
    })),
  };
}

/** Whether a store may leave depends on the drains of all others. */
const drainQueues = new ChangeQueues('placement.drains');

async function drainStore(
  { storeId, cancel, leadersOnly, ifSafe, stoppingWith, force }: DrainStoreRequest,
  ctx: ChangeContext<{ store: Store }>,
): Promise<{ store: Store }> {
  const { member, work, caller } = ctx;
  // A client that cannot force a drain must not lose it. Those of 0.6.0 and later send a request id.
  const isForced = !cancel && !leadersOnly && checkDrain(ctx, storeId, { force: force ?? !hasRequestId(ctx) }) !== null;
  if (!cancel && leadersOnly && ifSafe === true) await requireSafeStop(ctx, storeId, stoppingWith);
  const store = member.state.stores.find(storeId);
  // Maintenance, as requested before a restart, must not cancel a drain, which moves leaders too.
  if (leadersOnly && store.state === 'draining') return { store: storeToWire(store, member.state, work.view) };
  const state = cancel ? 'up' : leadersOnly ? 'maintenance' : 'draining';
  const response = { store: storeToWire({ ...store, state }, member.state, work.view) };
  await work.eventWatch.onBehalfOf(caller.author.user, [`store ${storeId}`], () =>
    ctx.commit({ kind: 'setStoreState', storeId, state, ...(isForced && { isDrainForced: true }) }, response),
  );
  return response;
}

/** Rejects a drain that could never finish. Returns the rule that a forced drain will break, or null. */
function checkDrain({ member, work }: LeaderContext, storeId: number, { force }: { force: boolean }): string | null {
  const { isDrainForced = false } = member.state.stores.find(storeId);
  const context = work.planner.context();
  const rejection = findDrainError(context, storeId);
  if (rejection === null) return null;
  const canForce =
    member.state.clusterVersion.active >= forcedDrainVersion && findDrainError(context, storeId, 'forced') === null;
  if (!canForce) throw new TypedFailure(rejection);
  if (force || isDrainForced) return rejection.message;
  throw new TypedFailure({ ...rejection, message: `${rejection.message}, or pass --force` });
}

/** Returns what a drain would move and its risks, or rejects it as the drain itself would be rejected. */
function planDrain(ctx: LeaderContext, { storeId, force }: PlanDrainRequest): { replicas: number; warnings: string[] } {
  // A dry run has no request id, so without `force` it does not show which release its client has.
  const breach = checkDrain(ctx, storeId, { force: force ?? true });
  const { view } = ctx.work;
  const shards = [...view.state.shards.idsOn(storeId)].map((shardId) => view.state.shards.find(shardId));
  const warnings = findDrainWarnings(view, storeId);
  const remark = force === undefined ? ' (a client older than 0.6.0 always forces a drain)' : '';
  if (breach !== null) warnings.push(`without --force, ${breach}${remark}`);
  // The replacement is not chosen yet, so 0 stands for its store.
  const waiting = shards.filter((shard) => findQuorumLoss(view, shard, { promote: [0], remove: [storeId] }) !== null);
  if (waiting.length > 0)
    warnings.push(`${plural(waiting.length, 'shard')} would wait for voters that are down or behind`);
  return { replicas: shards.length, warnings };
}

async function checkStop(ctx: LeaderContext, storeIds: readonly number[]): Promise<StopCheck> {
  const { member, work } = ctx;
  if (storeIds.length === 0 || storeIds.length > stopStoresMax) {
    rejectArgument('store_ids', 'OUT_OF_RANGE', `name 1 to ${stopStoresMax} stores, not ${storeIds.length}`);
  }
  // A deposed leader would not know of the maintenance that its successor has started.
  await catchUp(ctx);
  const distinct = new Set(storeIds);
  for (const storeId of distinct) member.state.stores.find(storeId);
  await waitForStoreReports(ctx);
  for (const storeId of distinct) await waitForLeaderCount(ctx, storeId);
  const check = await member.paced.run(examineStop(work.view, work.planner.table, distinct));
  if (member.leading !== work) throw timeoutError(ctx);
  return check;
}

/**
 * Callers that reserve several stores, one request at a time, cannot deadlock: the last one to succeed has had all
 * its stores checked against every reservation, so its remaining requests succeed too.
 */
async function requireSafeStop(ctx: LeaderContext, storeId: number, stoppingWith: readonly number[]): Promise<void> {
  const [risk] = (await checkStop(ctx, [...new Set([storeId, ...stoppingWith])])).risks;
  if (risk === undefined) return;
  rejectPrecondition('QUORUM_AT_RISK', `store ${storeId} is not safe to stop, so nothing was changed: ${risk.message}`);
}
