import { OperatorState as WireOperatorState } from '../../src/gen/skerry/v1/admin.js';
import type { Operator as WireOperator, ShardStatus as WireShardStatus } from '../../src/gen/skerry/v1/admin.js';
import { type Keyspace, KeyspaceState, type ShardRoute, type Store } from '../../src/gen/skerry/v1/meta.js';
import { type ClusterView, storeStates } from '../view/cluster_view.js';
import type { LeaderTable } from '../view/leader_table.js';
import { measureOperator } from '../operators/copy_progress.js';
import { isFinished, type Operator, type OperatorState } from '../operators/operator.js';
import { describeStep } from '../operators/step.js';
import type { ClusterState } from '../state/cluster_state.js';
import { readSlowMarks } from '../state/slow_marks.js';
import type { KeyspaceRecord, ShardRecord, StoreRecord } from '../state/state_records.js';

/** Converts state records and observations to protobuf messages. */

export function keyspaceToWire(keyspace: KeyspaceRecord): Keyspace {
  const { keyspaceId, name, partitioning, replicaCount, initialShards, phase, limits, isRestoring } = keyspace;
  const state = phase === 'ready' ? KeyspaceState.READY : KeyspaceState.CREATING;
  const optional = { ...(limits && { limits }), ...(isRestoring && { isRestoring }) };
  return { keyspaceId, name, partitioning, replicaCount, initialShards, state, ...optional };
}

export function buildRoute(shard: ShardRecord, leaders: LeaderTable): ShardRoute {
  const leadership = leaders.get(shard.shardId);
  return {
    shard,
    leaderReplicaId: leadership?.leaderReplicaId ?? 0,
    leaderStoreId: leadership?.leaderStoreId ?? 0,
    term: leadership?.term ?? 0,
  };
}

/** Without a view, the fields that only the leader observes are left at their defaults. */
export function storeToWire(store: StoreRecord, state: ClusterState, view: ClusterView | null): Store {
  const report = view?.report(store.storeId);
  const marks = view?.slowStores.list() ?? readSlowMarks(state.metadata);
  const slowCause = marks.find(({ storeId }) => storeId === store.storeId)?.cause;
  return {
    storeId: store.storeId,
    address: store.address,
    labels: [...store.labels],
    state: view === null ? storeStates[store.state] : view.storeState(store),
    capacityBytes: report?.capacityBytes ?? 0,
    usedBytes: report?.usedBytes ?? 0,
    replicaCount: state.shards.idsOn(store.storeId).size,
    leaderCount: view?.countShownLeaders(store.storeId) ?? 0,
    version: store.version,
    engine: store.engine,
    lastHeartbeatAgeMs: Math.round(view?.heartbeatAgeMs(store.storeId) ?? -1),
    diskFull: report?.diskFull ?? false,
    ...(slowCause && { slowCause }),
    ...(view?.links.isUnreachable(store.storeId) === true && { unreachable: true }),
    ...(report?.accelerated !== undefined && { accelerated: report.accelerated }),
    ...(report?.space !== undefined && { space: report.space }),
  };
}

const operatorStates: Readonly<Record<OperatorState, WireOperatorState>> = {
  created: WireOperatorState.CREATED,
  running: WireOperatorState.RUNNING,
  success: WireOperatorState.SUCCESS,
  canceled: WireOperatorState.CANCELED,
  timeout: WireOperatorState.TIMEOUT,
  replaced: WireOperatorState.REPLACED,
};

export function findKeyspaceName({ keyspaceId, plan }: Operator, state: ClusterState): string | undefined {
  return state.keyspaces.get(state.shards.get(plan.shardId)?.keyspaceId ?? keyspaceId)?.name;
}

export function operatorToWire(operator: Operator, view: ClusterView): WireOperator {
  const { nowMs } = view;
  return {
    operatorId: operator.operatorId,
    shardId: operator.plan.shardId,
    kind: operator.plan.kind,
    state: operatorStates[operator.state],
    steps: operator.plan.steps.map((step) => describeStep(step, operator)),
    currentStep: operator.currentStep,
    ageMs: Math.round(nowMs - operator.createdAtMs),
    reason: operator.reason,
    source: operator.plan.source,
    endedAgeMs: isFinished(operator) ? Math.round(nowMs - operator.finishedAtMs) : undefined,
    progress: measureOperator(operator, view),
    keyspace: findKeyspaceName(operator, view.state),
  };
}

/**
 * The last report of a lost leader shows the replicas as they were before the outage, and can mark the only
 * survivor as down. Without a leader, the connection of each store therefore decides.
 */
function listProgress({ shardId, replicas }: ShardRecord, view: ClusterView): WireShardStatus['progress'] {
  const reported = view.status(shardId)?.progress ?? [];
  if (view.findLiveLeader(shardId) !== undefined || !view.isWarmedUp()) return [...reported];
  return reported.map((progress) => {
    const replica = replicas.find(({ replicaId }) => replicaId === progress.replicaId);
    const down = replica === undefined || !view.isConnected(replica.storeId);
    // A replica that has returned has had no leader to catch up with.
    return { ...progress, down, pending: progress.pending || (progress.down && !down) };
  });
}

export function shardStatusToWire(
  shard: ShardRecord,
  view: ClusterView,
  operator: Operator | undefined,
): WireShardStatus {
  const status = view.status(shard.shardId);
  const load = view.measuredLoad(shard.shardId);
  const route = buildRoute(shard, view.leaders);
  const hasLeader = view.findShownLeader(shard.shardId) !== undefined;
  return {
    route: hasLeader ? route : { ...route, leaderReplicaId: 0, leaderStoreId: 0 },
    keyspace: view.state.keyspaces.get(shard.keyspaceId)?.name ?? '',
    progress: listProgress(shard, view),
    approximateBytes: status?.approximateBytes ?? 0,
    approximateKeys: status?.approximateKeys ?? 0,
    readsPerS: load?.readsPerS ?? 0,
    writesPerS: load?.writesPerS ?? 0,
    operator: operator === undefined ? undefined : operatorToWire(operator, view),
  };
}
