import { plural } from '../../src/base/plural.js';
import { keyspaceNotFound } from '../../src/model/wire_errors.js';
import type {
  AdminServer,
  CreateKeyspaceRequest,
  ListShardsRequest,
  ShardStatus,
} from '../../src/gen/skerry/v1/admin.js';
import type { Keyspace } from '../../src/gen/skerry/v1/meta.js';
import { findDrainError } from '../planning/drain_check.js';
import {
  withRanges,
  createKeyspace,
  checkKeyspaceRequest,
  describePlan,
  planKeyspace,
} from '../leader/keyspace_creation.js';
import { removeKeyspace } from '../leader/keyspace_drops.js';
import { recountWaitMs, shardsPerPageDefault, shardsPerPageMax, sliceWorkMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import { lockedShards } from '../operators/operator.js';
import { findQuorumLoss } from '../operators/quorum_check.js';
import { chooseReplicaCount } from '../leader/growth.js';
import type { PlacementMember } from '../group/placement_member.js';
import { storeLoads } from '../view/store_loads.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';
import {
  addReplica,
  cancelOperator,
  moveReplica,
  planReplicaChange,
  promoteLearner,
  releaseShard,
  removeReplica,
  runOperator,
  mergeShards,
  splitShard,
  transferLeader,
  waitForHeartbeat,
} from './admin_operators.js';
import { getActivity, listSlowRequests } from './activity_service.js';
import { clusterStatus, examineCluster, examineWithoutLeader } from './cluster_status.js';
import { keyspaceToWire, operatorToWire, shardStatusToWire, storeToWire } from './convert.js';
import { catchUp, type UnaryContext, atLeader, type LeaderContext, local } from './unary.js';
import { getLimits, setLimits } from './limits_service.js';
import { checkPolicy, checkPolicyFits, checkRangeRules } from './rule_checks.js';
import { getPolicy } from './policy_service.js';
import { checkRevisionVersion, removeRange, setPolicy, setRange } from './policy_edits.js';
import { getPolicyStatus, locateKey } from './policy_status.js';
import { decisionsToWire, drainStatus, verifyShard } from './admin_responses.js';
import { explainShard, explainStore } from '../planning/explain.js';
import { setSettings } from './settings_service.js';
import { repairTime } from './time_service.js';
import { findDrainWarnings } from './zone_warnings.js';
import { rangePolicyVersion } from '../../src/model/cluster_version.js';
import { rangePolicyName } from '../../src/model/range_policy.js';
import { getOverrides, removeOverrides } from './override_service.js';
import { checkOverrides, checkRanges } from './range_checks.js';
import { requireClusterVersion } from './version_check.js';
import { adminMethods, hasRanges, readRanges } from './encoded_ranges.js';

/**
 * The service for administrators and tools. The leader serves most calls, because only it has store reports.
 */
export function adminService(member: PlacementMember): AdminServer {
  const methods = adminMethods;
  return {
    createKeyspace: atLeader(
      member,
      methods.createKeyspace,
      (request, ctx) => makeKeyspace(ctx, request),
      'repeatable',
      checkRangeVersion,
    ),
    dropKeyspace: atLeader(member, methods.dropKeyspace, async ({ name }, { work, caller }) => {
      const keyspace = member.state.keyspaces.named(name);
      // A repeated request waits for the drop that it began.
      if (keyspace === undefined || (keyspace.phase === 'planning' && keyspace.isDropped !== true)) {
        const message = `no keyspace ${JSON.stringify(name)} to drop: see skerry keyspace list`;
        throw new TypedFailure({ ...keyspaceNotFound(name, 0), message });
      }
      await work.eventWatch.onBehalfOf(caller.author.user, [`keyspace ${name}`], () =>
        removeKeyspace(member, { kind: 'dropKeyspace', keyspaceId: keyspace.keyspaceId }),
      );
      return { keyspace: keyspaceToWire(keyspace) };
    }),
    listKeyspaces: local(member, methods.listKeyspaces, () => ({
      keyspaces: [...member.state.keyspaces.all()].filter((k) => k.phase !== 'planning').map(keyspaceToWire),
    })),
    listShards: atLeader(member, methods.listShards, (request, ctx) => member.paced.run(listShards(request, ctx))),
    getShard: atLeader(member, methods.getShard, ({ shardId }, ctx) => ({
      shard: shardStatusToWire(
        member.state.shards.find(shardId),
        ctx.work.view,
        ctx.work.planner.table.onShard(shardId),
      ),
    })),
    ...operatorCalls(member),
    listStores: atLeader(member, methods.listStores, (_request, { work }) => ({
      stores: [...member.state.stores.all()].map((store) => storeToWire(store, member.state, work.view)),
    })),
    drainStore: atLeader(member, methods.drainStore, async ({ storeId, cancel, leadersOnly }, ctx) => {
      if (!cancel && !leadersOnly) checkDrain(ctx, storeId);
      const state = cancel ? 'up' : leadersOnly ? 'maintenance' : 'draining';
      // Maintenance, as requested before a restart, must not cancel a drain, which moves leaders too.
      const keepsDraining = leadersOnly && member.state.stores.find(storeId).state === 'draining';
      if (!keepsDraining) {
        await ctx.work.eventWatch.onBehalfOf(ctx.caller.author.user, [`store ${storeId}`], () =>
          member.proposer.propose({ kind: 'setStoreState', storeId, state }),
        );
      }
      return { store: storeToWire(member.state.stores.find(storeId), member.state, ctx.work.view) };
    }),
    planDrain: atLeader(member, methods.planDrain, ({ storeId }, ctx) => planDrain(ctx, storeId)),
    removeStore: atLeader(member, methods.removeStore, ({ storeId }, ctx) => removeStore(ctx, storeId)),
    getDrain: atLeader(member, methods.getDrain, ({ storeId }, ctx) => drainStatus(ctx, storeId)),
    listSchedules: atLeader(member, methods.listSchedules, () => {
      const { runtime, settings } = member.options;
      return { schedules: settings.schedules?.(runtime.wallMs()) ?? [] };
    }),
    listOperators: atLeader(member, methods.listOperators, ({ history, shardId }, { work }) => {
      const { table } = work.planner;
      const all = [...(history ? table.history() : []), ...table.running()];
      const operators = shardId === 0 ? all : all.filter(({ plan }) => lockedShards(plan).includes(shardId));
      return { operators: operators.map((operator) => operatorToWire(operator, work.view.nowMs)) };
    }),
    cancelOperator: atLeader(member, methods.cancelOperator, ({ operatorId, wait }, ctx) =>
      cancelOperator(ctx, operatorId, wait),
    ),
    verifyShard: atLeader(member, methods.verifyShard, ({ shardId }, ctx) => verifyShard(ctx, shardId)),
    whyShard: atLeader(member, methods.whyShard, ({ shardId }, ctx) =>
      decisionsToWire(ctx, explainShard(ctx.work.planner.explainContext(), member.state.shards.find(shardId))),
    ),
    whyStore: atLeader(member, methods.whyStore, ({ storeId }, ctx) =>
      decisionsToWire(ctx, explainStore(ctx.work.planner.explainContext(), member.state.stores.find(storeId))),
    ),
    ...policyCalls(member),
    setKeyspaceLimits: atLeader(member, methods.setKeyspaceLimits, (request, ctx) => setLimits(ctx, request)),
    getKeyspaceLimits: atLeader(member, methods.getKeyspaceLimits, ({ keyspace }, ctx) => getLimits(ctx, keyspace)),
    getSettings: atLeader(member, methods.getSettings, (_request, { work }) => ({ settings: work.settings.list() })),
    setSettings: atLeader(member, methods.setSettings, (request, ctx) => setSettings(ctx, request)),
    listEvents: atLeader(member, methods.listEvents, (request, { work }) => work.events.list(request)),
    getClusterStatus: getClusterStatus(member),
    getActivity: atLeader(member, methods.getActivity, (request, ctx) => getActivity(ctx, request)),
    listSlowRequests: atLeader(member, methods.listSlowRequests, (request, ctx) => listSlowRequests(ctx, request)),
    repairTime: atLeader(member, methods.repairTime, ({ acceptClocks }, ctx) => repairTime(ctx, acceptClocks)),
  };
}

type PolicyCall =
  | 'setKeyspacePolicy'
  | 'setKeyspaceRange'
  | 'removeKeyspaceRange'
  | 'getPolicyStatus'
  | 'locateKey'
  | 'getKeyspacePolicy'
  | 'listReplicaOverrides'
  | 'removeReplicaOverrides';

function policyCalls(member: PlacementMember): Pick<AdminServer, PolicyCall> {
  const methods = adminMethods;
  return {
    setKeyspacePolicy: atLeader(
      member,
      methods.setKeyspacePolicy,
      (request, ctx) => setPolicy(ctx, request),
      'repeatable',
      async (request, ctx) => {
        await checkRangeVersion(request, ctx);
        await checkRevisionVersion(request, ctx);
      },
    ),
    setKeyspaceRange: atLeader(member, methods.setKeyspaceRange, (request, ctx) => setRange(ctx, request)),
    removeKeyspaceRange: atLeader(member, methods.removeKeyspaceRange, (request, ctx) => removeRange(ctx, request)),
    getPolicyStatus: atLeader(member, methods.getPolicyStatus, (request, ctx) =>
      member.paced.run(getPolicyStatus(ctx, request)),
    ),
    locateKey: atLeader(member, methods.locateKey, (request, ctx) => locateKey(ctx, request)),
    getKeyspacePolicy: atLeader(member, methods.getKeyspacePolicy, ({ keyspace }) =>
      member.paced.run(getPolicy(member, keyspace)),
    ),
    listReplicaOverrides: atLeader(member, methods.listReplicaOverrides, ({ keyspace }) =>
      getOverrides(member.state, keyspace),
    ),
    removeReplicaOverrides: atLeader(member, methods.removeReplicaOverrides, (request, ctx) =>
      removeOverrides(ctx, request),
    ),
  };
}

type OperatorCall =
  | 'mergeShards'
  | 'splitShard'
  | 'addReplica'
  | 'moveReplica'
  | 'removeReplica'
  | 'planReplicaChange'
  | 'promoteLearner'
  | 'transferLeader'
  | 'releaseShard';

/** The calls that change one shard with an operator. */
function operatorCalls(member: PlacementMember): Pick<AdminServer, OperatorCall> {
  const methods = adminMethods;
  return {
    mergeShards: atLeader(member, methods.mergeShards, ({ shardId, targetShardId, wait }, ctx) =>
      runOperator(ctx, shardId, wait, mergeShards(ctx, targetShardId), { partnerShardId: targetShardId }),
    ),
    splitShard: atLeader(member, methods.splitShard, ({ shardId, splitKey, wait }, ctx) =>
      runOperator(ctx, shardId, wait, splitShard(ctx, Buffer.from(splitKey))),
    ),
    addReplica: atLeader(member, methods.addReplica, async ({ shardId, storeId, learner, wait }, ctx) => {
      await waitForHeartbeat(ctx, storeId);
      return runOperator(ctx, shardId, wait, addReplica(ctx, storeId, learner), {
        voters: { promote: learner ? [] : [storeId], remove: [] },
      });
    }),
    moveReplica: atLeader(member, methods.moveReplica, async ({ shardId, fromStoreId, toStoreId, wait }, ctx) => {
      await waitForHeartbeat(ctx, toStoreId);
      return runOperator(ctx, shardId, wait, moveReplica(ctx, fromStoreId, toStoreId), {
        voters: { promote: [toStoreId], remove: [fromStoreId] },
      });
    }),
    removeReplica: atLeader(member, methods.removeReplica, ({ shardId, storeId, wait }, ctx) =>
      runOperator(ctx, shardId, wait, removeReplica(ctx, storeId), { voters: { promote: [], remove: [storeId] } }),
    ),
    planReplicaChange: atLeader(member, methods.planReplicaChange, (request, ctx) => planReplicaChange(ctx, request)),
    promoteLearner: atLeader(member, methods.promoteLearner, ({ shardId, storeId, wait }, ctx) =>
      runOperator(ctx, shardId, wait, promoteLearner(ctx, storeId), { voters: { promote: [storeId], remove: [] } }),
    ),
    transferLeader: atLeader(member, methods.transferLeader, ({ shardId, storeId, wait }, ctx) =>
      runOperator(ctx, shardId, wait, transferLeader(ctx, storeId)),
    ),
    releaseShard: atLeader(member, methods.releaseShard, ({ shardId, wait }, ctx) =>
      runOperator(ctx, shardId, wait, releaseShard),
    ),
  };
}

/** This call works even without a leader, by falling back to this member's state. */
function getClusterStatus(member: PlacementMember): AdminServer['getClusterStatus'] {
  const method = adminMethods.getClusterStatus;
  const fromLeader = atLeader(member, method, async (_request, { work, until }) => {
    work.monitor.refresh();
    await until(() => work.view.census.isComplete || !work.view.hasShardReports(), recountWaitMs);
    return clusterStatus(member, work, examineCluster(member, work));
  });
  const fromState = local(member, method, async () =>
    clusterStatus(member, null, await member.paced.run(examineWithoutLeader(member))),
  );
  return (call, callback) => {
    fromLeader(call, (error, response, ...rest) => {
      const leaderless = response?.error?.detail?.$case === 'placementUnavailable';
      if (leaderless) fromState(call, callback);
      else callback(error, response, ...rest);
    });
  };
}

/** The leader may be of an earlier release, and would ignore the ranges of a request that is forwarded. */
async function checkRangeVersion(
  { ranges, overrides }: Pick<CreateKeyspaceRequest, 'ranges' | 'overrides'>,
  ctx: UnaryContext,
): Promise<void> {
  const needsVersion = hasRanges(ranges) || (overrides?.overrides.length ?? 0) > 0;
  if (!needsVersion || ctx.member.state.usesOverrides) return;
  await catchUp(ctx);
  requireClusterVersion(ctx.member.state, rangePolicyVersion, rangePolicyName);
}

async function makeKeyspace(
  ctx: LeaderContext,
  request: CreateKeyspaceRequest,
): Promise<{ keyspace: Keyspace | undefined; changes: string[] }> {
  const { member, work, caller, until } = ctx;
  const policy = request.policy === undefined ? null : checkPolicy(request.policy);
  const basic = checkKeyspaceRequest(request, policy, chooseReplicaCount(member.state));
  const { name, rules, partitioning } = basic;
  checkPolicyFits(member, rules);
  const ranges = await member.paced.run(checkRanges(readRanges(request.ranges), partitioning));
  const resolved = await member.paced.run(checkRangeRules(member, name, rules, ranges));
  const overrides = checkOverrides(member.state, request.overrides?.overrides ?? [], partitioning);
  if (overrides.length > 0) requireClusterVersion(member.state, rangePolicyVersion, 'a keyspace with overrides');
  const spec = withRanges(basic, resolved, overrides);
  if (request.plan) return { keyspace: undefined, changes: describePlan(await planKeyspace(ctx, spec)) };
  const keyspaceId = await work.eventWatch.onBehalfOf(caller.author.user, [`keyspace ${spec.name}`], () =>
    createKeyspace(ctx, spec),
  );
  if (request.wait) await until(() => member.state.keyspaces.get(keyspaceId)?.phase === 'ready');
  const keyspace = member.state.keyspaces.get(keyspaceId);
  if (keyspace === undefined) throw new TypedFailure(keyspaceNotFound(spec.name, keyspaceId));
  return { keyspace: keyspaceToWire(keyspace), changes: [] };
}

/** Describing a shard costs about as much as this many visits to one. */
const workPerStatus = 2;

function* listShards(
  request: ListShardsRequest,
  { member, work }: LeaderContext,
): Steps<{ shards: ShardStatus[]; more: boolean }> {
  const { state } = member;
  const keyspace = request.keyspace === '' ? undefined : member.state.keyspaces.findNamed(request.keyspace);
  if (request.storeId !== 0) member.state.stores.find(request.storeId);
  const limit = request.limit === 0 ? shardsPerPageDefault : Math.min(request.limit, shardsPerPageMax);
  const onStore = request.storeId === 0 ? null : state.shards.idsOn(request.storeId);
  const isSmall = keyspace !== undefined && state.shards.countShards(keyspace.keyspaceId) <= sliceWorkMax;
  // Sorting a small keyspace is cheaper than searching all shards for it.
  const ids = isSmall
    ? Array.from(state.shards.in(keyspace.keyspaceId), ({ shardId }) => shardId)
        .filter((shardId) => shardId > request.afterShardId)
        .sort((a, b) => a - b)
    : state.shards.idsAfter(request.afterShardId);
  const shards: ShardStatus[] = [];
  for (const shardId of ids) {
    yield 1;
    const shard = onStore?.has(shardId) === false ? undefined : state.shards.get(shardId);
    if (shard === undefined || (keyspace !== undefined && shard.keyspaceId !== keyspace.keyspaceId)) continue;
    if (shards.length === limit) return { shards, more: true };
    shards.push(shardStatusToWire(shard, work.view, work.planner.table.onShard(shardId)));
    yield workPerStatus;
  }
  return { shards, more: false };
}

/** Rejects a drain that could never finish. */
function checkDrain({ member, work }: LeaderContext, storeId: number): void {
  member.state.stores.find(storeId);
  const rejection = findDrainError(work.view, storeLoads(work.view, work.planner.table), storeId);
  if (rejection !== null) throw new TypedFailure(rejection);
}

/** Returns what a drain would move and its risks, or rejects it as the drain itself would be rejected. */
function planDrain(ctx: LeaderContext, storeId: number): { replicas: number; warnings: string[] } {
  checkDrain(ctx, storeId);
  const { view } = ctx.work;
  const shards = [...view.state.shards.idsOn(storeId)].map((shardId) => view.state.shards.find(shardId));
  const warnings = findDrainWarnings(view, storeId);
  // The replacement is not chosen yet, so 0 stands for its store.
  const waiting = shards.filter((shard) => findQuorumLoss(view, shard, { promote: [0], remove: [storeId] }) !== null);
  if (waiting.length > 0)
    warnings.push(`${plural(waiting.length, 'shard')} would wait for voters that are down or behind`);
  return { replicas: shards.length, warnings };
}

/** Removes a stopped store. The state machine checks that it holds no replicas. */
async function removeStore({ member, work, caller }: LeaderContext, storeId: number): Promise<object> {
  member.state.stores.find(storeId);
  if (!work.view.isWarmedUp()) {
    const message = 'not all stores have reported to this placement leader yet: try again in a few seconds';
    rejectPrecondition('NOT_KNOWN_YET', message);
  }
  if (work.sessions.has(storeId)) {
    const message = `store ${storeId} is connected: drain it (skerry store drain ${storeId}), then stop it`;
    rejectPrecondition('STORE_CONNECTED', message);
  }
  await work.eventWatch.onBehalfOf(caller.author.user, [`store ${storeId}`], () =>
    member.proposer.propose({ kind: 'removeStore', storeId }),
  );
  return {};
}
