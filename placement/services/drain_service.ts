import type {
  AdminServer,
  DrainStoreRequest,
  DrainStoreResponse,
  PlanDrainRequest,
  PlanDrainResponse,
  StopCheck,
} from '../../src/gen/skerry/v1/admin.js';
import { stopStoresMax } from '../../src/model/stop_check.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { PlacementMember } from '../group/placement_member.js';
import { type DrainForecast, forecastDrains } from '../planning/drain_forecast.js';
import { examineStop } from '../planning/examine_stop.js';
import type { PlacementCommand } from '../state/commands.js';
import { storeRemoved } from '../state/tables/store_table.js';
import { rejectArgument, rejectPrecondition, TypedFailure } from '../typed_failure.js';
import { drainStatus } from './admin_responses.js';
import { ChangeQueues } from '../calls/change_queues.js';
import { type ChangeContext, serveChange } from '../calls/changes.js';
import { storeToWire } from '../calls/convert.js';
import { adminMethods } from '../policies/encoded_ranges.js';
import { waitForLeaderCount, waitForShardReports, waitForStoreReports } from './first_reports.js';
import { timeoutError } from '../leader/leader_call.js';
import { atLeader, catchUp, type LeaderContext, type ResponseBody } from '../calls/unary.js';
import { findDrainWarnings } from '../reports/zone_warnings.js';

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
      await Promise.all([waitForLeaderCount(ctx, storeId), waitForShardReports(ctx)]);
      return drainStatus(ctx, storeId);
    }),
    checkStop: atLeader(member, methods.checkStop, async ({ storeIds }, ctx) => ({
      check: await checkStop(ctx, storeIds),
    })),
  };
}

/** Whether a store may leave depends on the drains of all others. */
const drainQueues = new ChangeQueues('placement.drains');

type DrainResult = ResponseBody<DrainStoreResponse>;

async function drainStore(request: DrainStoreRequest, ctx: ChangeContext<DrainResult>): Promise<DrainResult> {
  const { storeId, storeIds, cancel, leadersOnly, ifSafe, stoppingWith } = request;
  if (!cancel && !leadersOnly) return startDrains(request, ctx);
  if (storeIds.length > 0)
    rejectArgument('store_ids', 'CONFLICTING_OPTIONS', 'with cancel or leaders_only, name one store in store_id');
  if (!cancel && ifSafe === true) await requireSafeStop(ctx, storeId, stoppingWith);
  const { member, work } = ctx;
  const store = member.state.stores.find(storeId);
  // Maintenance, as requested before a restart, must not cancel a drain, which moves leaders too.
  if (leadersOnly && store.state === 'draining')
    return { store: storeToWire(store, member.state, work.view), warnings: [] };
  return commitState(ctx, { kind: 'setStoreState', storeId, state: cancel ? 'up' : 'maintenance' }, []);
}

async function startDrains(request: DrainStoreRequest, ctx: ChangeContext<DrainResult>): Promise<DrainResult> {
  const [storeId, ...otherStoreIds] = readStoreIds(ctx, request);
  const { isForced, warnings } = await checkDrains(ctx, [storeId, ...otherStoreIds], request);
  const options = { ...(isForced && { isDrainForced: isForced }), ...(otherStoreIds.length > 0 && { otherStoreIds }) };
  return commitState(ctx, { kind: 'setStoreState', storeId, state: 'draining', ...options }, warnings);
}

async function commitState(
  { member, work, caller, commit }: ChangeContext<DrainResult>,
  command: Extract<PlacementCommand, { kind: 'setStoreState' }>,
  warnings: string[],
): Promise<DrainResult> {
  const { storeId, otherStoreIds = [], state } = command;
  const listing = member.state.migration.unlistDrains(member.state, [storeId, ...otherStoreIds]);
  if (listing !== null) await member.proposer.propose(listing);
  const store = storeToWire({ ...member.state.stores.find(storeId), state }, member.state, work.view);
  const subjects = [storeId, ...otherStoreIds].map((id) => `store ${id}` as const);
  await work.eventWatch.onBehalfOf(caller.author.user, subjects, () => commit(command, { store, warnings }));
  return { store, warnings };
}

function readStoreIds({ member }: LeaderContext, { storeId, storeIds }: PlanDrainRequest): [number, ...number[]] {
  if (storeIds.length > 0 && storeId !== 0)
    rejectArgument('store_ids', 'CONFLICTING_OPTIONS', 'set either store_id or store_ids');
  if (storeIds.length > stopStoresMax)
    rejectArgument('store_ids', 'OUT_OF_RANGE', `name 1 to ${stopStoresMax} stores, not ${storeIds.length}`);
  const [first = storeId, ...others] = new Set(storeIds);
  for (const id of [first, ...others])
    if (member.state.stores.find(id).state === 'tombstone') throw new TypedFailure(storeRemoved(id));
  return [first, ...others];
}

interface DrainPlan extends ResponseBody<PlanDrainResponse> {
  readonly isForced: boolean;
}

/** Rejects drains that could never finish, and otherwise returns their forecast. */
async function checkDrains(
  ctx: LeaderContext,
  storeIds: readonly number[],
  { force = false }: Pick<PlanDrainRequest, 'force'>,
): Promise<DrainPlan> {
  const { member, work } = ctx;
  await waitForShardReports(ctx);
  const runForecast = async (isForced: boolean): Promise<DrainForecast> => {
    const result = await member.paced.run(forecastDrains(work.planner.context(), { storeIds, isForced }));
    if (member.leading !== work) throw timeoutError(ctx);
    return result;
  };
  const wasForced = storeIds.every(
    (id) => member.state.migration.withListedForce(member.state, member.state.stores.find(id)).isDrainForced === true,
  );
  let forecast = await runForecast(false);
  const { rejection: breach } = forecast;
  if (breach !== null) {
    forecast = await runForecast(true);
    if (forecast.rejection !== null) throw new TypedFailure(breach);
    if (!force && !wasForced) throw suggestForce(breach);
  }
  const { conflict, replicas, blockedReplicas, barelyFits } = forecast;
  if (conflict !== null && !force) throw suggestForce(conflict);
  const warnings = [...findDrainWarnings(work.view, storeIds), ...forecast.warnings];
  for (const error of [conflict, breach]) if (error !== null) warnings.push(`without --force, ${error.message}`);
  return { isForced: breach !== null, replicas, blockedReplicas, barelyFits, warnings };
}

function suggestForce(rejection: TypedError): TypedFailure {
  return new TypedFailure({ ...rejection, message: `${rejection.message}, or pass --force` });
}

/** Returns what drains would move and their risks, or rejects them as the drains themselves would be rejected. */
async function planDrain(ctx: LeaderContext, request: PlanDrainRequest): Promise<ResponseBody<PlanDrainResponse>> {
  const { replicas, blockedReplicas, barelyFits, warnings } = await checkDrains(
    ctx,
    readStoreIds(ctx, request),
    request,
  );
  return { replicas, blockedReplicas, barelyFits, warnings };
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
