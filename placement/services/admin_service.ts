import { keyspaceNotFound } from '../../src/model/wire_errors.js';
import type {
  AdminServer,
  CreateKeyspaceRequest,
  CreateKeyspaceResponse,
  ListShardsRequest,
  ShardStatus,
} from '../../src/gen/skerry/v1/admin.js';
import { withRanges, createKeyspace, checkKeyspaceRequest, previewKeyspace } from '../leader/keyspace_creation.js';
import { serveDrop } from './drop_service.js';
import { recountWaitMs, shardsPerPageDefault, shardsPerPageMax, sliceWorkMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import { lockedShards } from '../operators/operator.js';
import { chooseReplicaCount } from '../leader/growth.js';
import type { PlacementMember } from '../group/placement_member.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';
import {
  addReplica,
  cancelOperator,
  moveReplica,
  planReplicaChange,
  promoteLearner,
  releaseShard,
  startOperator,
  mergeShards,
  splitShard,
  transferLeader,
  waitForHeartbeat,
} from './admin_operators.js';
import { getActivity, listSlowRequests } from './activity_service.js';
import { clusterStatus, examineCluster, examineWithoutLeader } from '../reports/cluster_status.js';
import { keyspaceToWire, operatorToWire, shardStatusToWire, storeToWire } from '../calls/convert.js';
import { timeoutError } from '../leader/leader_call.js';
import { atLeader, type LeaderContext, local, type ResponseBody } from '../calls/unary.js';
import { type ChangeContext, type CommittedChange, hasRequestId, newRequestId, serveChange } from '../calls/changes.js';
import { awaitOutcome, waitOperator } from '../calls/operator_waits.js';
import { getLimits, setLimits } from './limits_service.js';
import { replicaRemoval } from './replica_removal.js';
import { checkPolicy, checkPolicyFits, checkRangeRules, findNewContradiction } from '../policies/rule_checks.js';
import { getPolicy } from '../policies/policy_service.js';
import { removeRange, setPolicy, setRange } from '../policies/policy_edits.js';
import { getPolicyStatus, locateKey } from '../reports/policy_status.js';
import { balanceStatus, decisionsToWire, verifyShard } from './admin_responses.js';
import { explainShard, explainStore } from '../planning/explain.js';
import { setSettings } from './settings_service.js';
import { repairTime } from './time_service.js';
import { getOverrides, removeOverrides } from '../policies/override_service.js';
import { checkOverrides, checkRanges } from '../policies/range_checks.js';
import { adminMethods, readRanges } from '../policies/encoded_ranges.js';
import { checkStoreRemoval } from './store_removal.js';
import { drainCalls } from './drain_service.js';

/** The service for administrators and tools. The leader serves most calls, because only it has store reports. */
export function adminService(member: PlacementMember): AdminServer {
  const methods = adminMethods;
  return {
    newRequestId: atLeader(member, methods.newRequestId, (_request, ctx) => newRequestId(ctx)),
    createKeyspace: serveChange(member, methods.createKeyspace, {
      apply: (request, ctx) => makeKeyspace(ctx, request),
      finish: awaitKeyspace,
    }),
    dropKeyspace: serveDrop(member),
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
      servesCheckStop: true,
    })),
    ...drainCalls(member),
    removeStore: serveChange(member, methods.removeStore, { apply: ({ storeId }, ctx) => removeStore(ctx, storeId) }),
    listSchedules: atLeader(member, methods.listSchedules, () => {
      const { runtime, settings } = member.options;
      return { schedules: settings.schedules?.(runtime.wallMs()) ?? [] };
    }),
    listOperators: atLeader(member, methods.listOperators, ({ history, shardId }, { work }) => {
      const { table } = work.planner;
      const all = [...(history ? table.history() : []), ...table.running()];
      const operators = shardId === 0 ? all : all.filter(({ plan }) => lockedShards(plan).includes(shardId));
      return { operators: operators.map((operator) => operatorToWire(operator, work.view)) };
    }),
    waitOperator: atLeader(member, methods.waitOperator, (request, ctx) => waitOperator(ctx, request)),
    cancelOperator: serveChange(member, methods.cancelOperator, {
      apply: ({ operatorId }, ctx) => cancelOperator(ctx, operatorId),
      finish: (request, ctx, committed) => awaitOutcome(request, ctx, committed, 'canceled'),
    }),
    verifyShard: atLeader(member, methods.verifyShard, ({ shardId }, ctx) => verifyShard(ctx, shardId)),
    whyShard: atLeader(member, methods.whyShard, ({ shardId }, ctx) =>
      decisionsToWire(ctx, explainShard(ctx.work.planner.explainContext(), member.state.shards.find(shardId))),
    ),
    whyStore: atLeader(member, methods.whyStore, async ({ storeId }, ctx) => {
      const store = member.state.stores.find(storeId);
      return decisionsToWire(ctx, await member.paced.run(explainStore(ctx.work.planner.explainContext(), store)));
    }),
    getBalance: atLeader(member, methods.getBalance, (_request, ctx) => balanceStatus(ctx)),
    ...policyCalls(member),
    setKeyspaceLimits: serveChange(member, methods.setKeyspaceLimits, {
      apply: (request, ctx) => setLimits(ctx, request),
    }),
    getKeyspaceLimits: atLeader(member, methods.getKeyspaceLimits, ({ keyspace }, ctx) => getLimits(ctx, keyspace)),
    getSettings: atLeader(member, methods.getSettings, (_request, { work }) => ({ settings: work.settings.list() })),
    setSettings: serveChange(member, methods.setSettings, {
      apply: (request, ctx) => setSettings(ctx, request),
      finish: (_request, { work }) => ({ settings: work.settings.list() }),
    }),
    listEvents: atLeader(member, methods.listEvents, (request, { work }) => work.events.list(request)),
    getClusterStatus: getClusterStatus(member),
    getActivity: atLeader(member, methods.getActivity, (request, ctx) => getActivity(ctx, request)),
    listSlowRequests: atLeader(member, methods.listSlowRequests, (request, ctx) => listSlowRequests(ctx, request)),
    repairTime: serveChange(member, methods.repairTime, {
      apply: ({ acceptClocks }, ctx) => repairTime(ctx, acceptClocks),
    }),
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
    setKeyspacePolicy: serveChange(member, methods.setKeyspacePolicy, {
      apply: (request, ctx) => setPolicy(ctx, request),
    }),
    setKeyspaceRange: serveChange(member, methods.setKeyspaceRange, {
      apply: (request, ctx) => setRange(ctx, request),
    }),
    removeKeyspaceRange: serveChange(member, methods.removeKeyspaceRange, {
      apply: (request, ctx) => removeRange(ctx, request),
    }),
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
    removeReplicaOverrides: serveChange(member, methods.removeReplicaOverrides, {
      apply: (request, ctx) => removeOverrides(ctx, request),
      finish: (_request, _ctx, { result }) => ({ removed: result }),
    }),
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
    mergeShards: serveChange(member, methods.mergeShards, {
      apply: ({ shardId, targetShardId }, ctx) =>
        startOperator(ctx, shardId, mergeShards(ctx, targetShardId), {
          partnerShardId: targetShardId,
          toleratesStops: true,
        }),
      finish: awaitOutcome,
    }),
    splitShard: serveChange(member, methods.splitShard, {
      apply: ({ shardId, splitKey }, ctx) => startOperator(ctx, shardId, splitShard(ctx, Buffer.from(splitKey))),
      finish: awaitOutcome,
    }),
    addReplica: serveChange(member, methods.addReplica, {
      apply: async ({ shardId, storeId, learner, force }, ctx) => {
        await waitForHeartbeat(ctx, storeId);
        return startOperator(ctx, shardId, addReplica(ctx, storeId, learner), {
          force,
          voters: { promote: learner ? [] : [storeId], remove: [] },
        });
      },
      finish: awaitOutcome,
    }),
    moveReplica: serveChange(member, methods.moveReplica, {
      apply: async ({ shardId, fromStoreId, toStoreId, force }, ctx) => {
        await waitForHeartbeat(ctx, toStoreId);
        return startOperator(ctx, shardId, moveReplica(ctx, fromStoreId, toStoreId), {
          force,
          voters: { promote: [toStoreId], remove: [fromStoreId] },
        });
      },
      finish: awaitOutcome,
    }),
    removeReplica: serveChange(member, methods.removeReplica, replicaRemoval),
    planReplicaChange: atLeader(member, methods.planReplicaChange, (request, ctx) => planReplicaChange(ctx, request)),
    promoteLearner: serveChange(member, methods.promoteLearner, {
      apply: ({ shardId, storeId, force }, ctx) =>
        startOperator(ctx, shardId, promoteLearner(ctx, storeId), {
          force,
          voters: { promote: [storeId], remove: [] },
        }),
      finish: awaitOutcome,
    }),
    transferLeader: serveChange(member, methods.transferLeader, {
      apply: ({ shardId, storeId, force }, ctx) => startOperator(ctx, shardId, transferLeader(ctx, storeId), { force }),
      finish: awaitOutcome,
    }),
    releaseShard: serveChange(member, methods.releaseShard, {
      apply: ({ shardId }, ctx) => startOperator(ctx, shardId, releaseShard),
      finish: awaitOutcome,
    }),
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

type NewKeyspace = ResponseBody<CreateKeyspaceResponse>;

async function makeKeyspace(ctx: ChangeContext<NewKeyspace>, request: CreateKeyspaceRequest): Promise<NewKeyspace> {
  const { member, work, caller, until } = ctx;
  const policy = request.policy === undefined ? null : checkPolicy(request.policy);
  const basic = checkKeyspaceRequest(request, policy, chooseReplicaCount(member.state));
  const { name, rules, partitioning } = basic;
  checkPolicyFits(member, rules);
  const ranges = await member.paced.run(checkRanges(readRanges(request.ranges), partitioning));
  const resolved = await member.paced.run(checkRangeRules(member, name, rules, ranges, basic.limits));
  const contradiction = await member.paced.run(findNewContradiction(name, resolved));
  if (contradiction !== null) rejectPrecondition('RULES_CONFLICT', contradiction);
  const overrides = checkOverrides(member.state, request.overrides?.overrides ?? [], partitioning);
  const spec = withRanges(basic, resolved, overrides);
  if (request.plan) return { keyspace: undefined, changes: await previewKeyspace(ctx, spec) };
  // A new leader may still be removing what an earlier attempt had begun.
  await until(() => member.state.keyspaces.named(name)?.phase !== 'planning');
  const toResponse = (keyspaceId: number): NewKeyspace => ({
    keyspace: keyspaceToWire({ ...member.state.keyspaces.find(keyspaceId), phase: 'creating' }),
    changes: [],
  });
  const keyspaceId = await work.eventWatch.onBehalfOf(caller.author.user, [`keyspace ${spec.name}`], () =>
    createKeyspace(ctx, spec, (last) => ctx.commit(last, toResponse(last.keyspaceId))),
  );
  return toResponse(keyspaceId);
}

async function awaitKeyspace(
  { wait }: CreateKeyspaceRequest,
  ctx: LeaderContext,
  { response }: CommittedChange<NewKeyspace>,
): Promise<NewKeyspace> {
  if (!wait || response.keyspace === undefined) return response;
  const { member, work, until } = ctx;
  const { name, keyspaceId } = response.keyspace;
  await until(() => member.state.keyspaces.get(keyspaceId)?.phase !== 'creating');
  if (member.leading !== work && hasRequestId(ctx)) throw timeoutError(ctx);
  const keyspace = member.state.keyspaces.get(keyspaceId);
  if (keyspace === undefined || keyspace.isDropped === true) throw new TypedFailure(keyspaceNotFound(name, keyspaceId));
  return { ...response, keyspace: keyspaceToWire(keyspace) };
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

/** Removes a stopped store. The state machine checks that it holds no replicas. */
async function removeStore({ member, work, caller, commit }: ChangeContext<object>, storeId: number): Promise<object> {
  member.state.stores.find(storeId);
  if (!work.view.isWarmedUp()) {
    const message = 'not all stores have reported to this placement leader yet: try again in a few seconds';
    rejectPrecondition('NOT_KNOWN_YET', message);
  }
  checkStoreRemoval(work, storeId);
  await work.eventWatch.onBehalfOf(caller.author.user, [`store ${storeId}`], () =>
    commit({ kind: 'removeStore', storeId }, {}),
  );
  return {};
}
