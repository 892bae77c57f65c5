import { must } from '../../../src/base/assert.js';
import { type DiskSpace, Partitioning, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { StoreReport } from '../../../src/gen/skerry/v1/placement.js';
import { ClusterView } from '../../../placement/view/cluster_view.js';
import { LeaderTable } from '../../../placement/view/leader_table.js';
import { OperatorTable } from '../../../placement/operators/operator_table.js';
import {
  type MoveLimits,
  moveLimitsDefault,
  type ShardSizes,
  shardSizesDefault,
} from '../../../placement/planning/planning_settings.js';
import { PlanningContext } from '../../../placement/planning/planning_context.js';
import type { PlacementRules } from '../../../placement/planning/rules/placement_rules.js';
import { slowAfterMs, slowDiskSyncMs, slowSamplesMin } from '../../../placement/limits.js';
import { StoreActivity } from '../../../src/gen/skerry/v1/activity.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import type { ShardRecord, StoredStoreState } from '../../../placement/state/state_records.js';
import { storeLoads } from '../../../placement/view/store_loads.js';
import type { StoreLoad } from '../../../placement/view/store_loads.js';
import { toHexSpan } from '../../../placement/state/hex_spans.js';

/**
 * The replicas by store id. Each has a role (v voter, l learner, i incoming, o outgoing), optionally followed
 * by `!` if it is pending or `x` if it lost data.
 */
export type ReplicaSpec = Readonly<Record<number, string>>;

export interface StoreSpec {
  /**
   * Besides the stored states, four values describe a store that is `up` but unreachable: `lost` (its session
   * just closed), `mute` (it has missed reports), `silent` (disconnected) and `down`.
   */
  readonly state?: StoredStoreState | 'lost' | 'mute' | 'silent' | 'down';
  readonly labels?: Readonly<Record<string, string>>;
  readonly capacity?: number;
  readonly used?: number;
  readonly space?: DiskSpace | undefined;
  readonly utilization?: number;
  readonly diskFull?: boolean;
  readonly diskStalled?: boolean;
  readonly clockAheadMs?: number;
  /** Its syncs have been slow for a while. */
  readonly slow?: boolean;
}

export interface ShardSpec {
  readonly replicas: ReplicaSpec;
  /** The leader's store, or 0 for no leader. The default is the store of the first voter. */
  readonly leader?: number;
  readonly target?: { readonly voters: number; readonly learners?: readonly number[] };
  /** Default: 1. */
  readonly keyspace?: number;
  readonly bytes?: number;
  readonly keys?: number;
  readonly reads?: number;
  readonly writes?: number;
}

export interface ViewSpec {
  /** Stores 1, 2, 3, ... */
  readonly stores: readonly StoreSpec[];
  /** Shards 1, 2, 3, ..., in key order within each keyspace. */
  readonly shards: readonly ShardSpec[];
  readonly replicaCount?: number;
  readonly rules?: PlacementRules;
  /** The default is the number of shards. */
  readonly initialShards?: number;
}

const roles: Readonly<Record<string, ReplicaRole>> = {
  v: ReplicaRole.VOTER,
  l: ReplicaRole.LEARNER,
  i: ReplicaRole.INCOMING_VOTER,
  o: ReplicaRole.OUTGOING_VOTER,
};
const reportIntervalMs = 200;
const times = { storeDisconnectMs: 1_000, storeDownMs: 10_000 };
/** Late enough that all cooldowns have expired in a view that started at 0. */
export const nowMs = 10_000_000;
const silenceMs: Readonly<Record<string, number>> = { mute: 500, silent: 5_000, down: 50_000 };
const storedStates: readonly StoredStoreState[] = ['up', 'maintenance', 'draining', 'tombstone'];

export interface FixedView {
  readonly view: ClusterView;
  readonly state: ClusterState;
  readonly operators: OperatorTable;
  readonly shards: readonly ShardRecord[];
  readonly loads: () => Map<number, StoreLoad>;
  readonly context: (changed?: Partial<MoveLimits & ShardSizes>) => PlanningContext;
}

/** Builds a static cluster from a specification. Replica ids are 100 × shard id + store id. */
export function fixedView(spec: ViewSpec): FixedView {
  const state = new ClusterState();
  state.restoreMeta({
    ...state.metaRecord,
    clusterVersion: { active: supportedVersions.max, required: supportedVersions.max },
  });
  const view = new ClusterView({ state: () => state, leaders: new LeaderTable(), times, sinceMs: 0 });
  spec.stores.forEach((store, i) => restoreStore(state, i + 1, store));
  const heard = spec.stores.map((store, i) => ({
    atMs: nowMs - (silenceMs[store.state ?? 'up'] ?? 0),
    storeId: i + 1,
    store,
  }));
  // The view's clock cannot go backwards.
  heard.sort((a, b) => a.atMs - b.atMs);
  for (const { atMs, storeId, store } of heard) {
    view.setTime(atMs);
    heartbeat(view, storeId, store);
  }
  view.setTime(nowMs);
  view.judgeSlowStores();
  const keyspaceIds = new Set([1, ...spec.shards.map((shard) => shard.keyspace ?? 1)]);
  for (const keyspaceId of keyspaceIds) {
    state.keyspaces.put({
      keyspaceId,
      name: `ks${keyspaceId}`,
      partitioning: Partitioning.RANGE,
      replicaCount: spec.rules?.voters ?? spec.replicaCount ?? 3,
      initialShards: spec.initialShards ?? spec.shards.length,
      phase: 'ready',
      ...(spec.rules === undefined ? {} : { rules: spec.rules }),
    });
  }
  spec.shards.forEach((shard, i) => addShard(state, view, i + 1, shard, nextOf(spec.shards, i)));
  const operators = new OperatorTable();
  return {
    view,
    state,
    operators,
    shards: [...state.shards.all()],
    loads: () => storeLoads(view, operators),
    context: (changed) => {
      const settings = { limits: { ...moveLimitsDefault, ...changed }, sizes: { ...shardSizesDefault, ...changed } };
      return new PlanningContext(view, operators, settings);
    },
  };
}

/** Returns the position of the next shard in the same keyspace, or -1 if there is none. */
function nextOf(shards: readonly ShardSpec[], at: number): number {
  return shards.findIndex((shard, i) => i > at && (shard.keyspace ?? 1) === (shards[at]?.keyspace ?? 1));
}

function restoreStore(state: ClusterState, storeId: number, spec: StoreSpec): void {
  const { state: given = 'up', labels = {} } = spec;
  state.stores.put({
    storeId,
    address: `s${storeId}`,
    labels: Object.entries(labels).map(([key, value]) => ({ key, value })),
    state: storedStates.find((state) => state === given) ?? 'up',
    version: '',
    engine: '',
    directoryId: `d${storeId}`,
  });
}

function heartbeat(view: ClusterView, storeId: number, spec: StoreSpec): void {
  view.storeHeartbeat(storeId, {
    ...StoreReport.create(),
    capacityBytes: spec.capacity ?? 1_000,
    usedBytes: spec.used ?? 0,
    space: spec.space,
    load: StoreReport.create({ load: spec.utilization === undefined ? undefined : { utilization: spec.utilization } })
      .load,
    diskFull: spec.diskFull ?? false,
    diskStalled: spec.diskStalled ?? false,
    wallMs: view.nowMs + (spec.clockAheadMs ?? 0),
    reportIntervalMs,
    address: `s${storeId}`,
  });
  const syncUs = (spec.slow === true ? slowDiskSyncMs : 1) * 1_000;
  const activity = StoreActivity.create({ intervalMs: slowAfterMs, syncUs, delays: {} });
  for (let i = 0; i < slowSamplesMin; i++) view.slowStores.delays.record(storeId, activity, undefined, view.nowMs);
  if (spec.state === 'lost') view.sessionEnded(storeId);
}

function keyOf(shardId: number): Buffer {
  const key = Buffer.alloc(4);
  key.writeUInt32BE(shardId);
  return key;
}

function addShard(state: ClusterState, view: ClusterView, shardId: number, spec: ShardSpec, next: number): void {
  const { keyspace = 1 } = spec;
  const entries = Object.entries(spec.replicas).map(([id, mark]) => ({ storeId: Number(id), mark }));
  const replicas = entries.map(({ storeId, mark }) => ({
    replicaId: shardId * 100 + storeId,
    storeId,
    role: must(roles[mark.charAt(0)], 'a role'),
  }));
  const epoch = { confVer: 1, version: 1 };
  const shard = {
    shardId,
    keyspaceId: keyspace,
    partitioning: Partitioning.RANGE,
    startKey: state.shards.countShards(keyspace) === 0 ? Buffer.alloc(0) : keyOf(shardId),
    endKey: next === -1 ? Buffer.alloc(0) : keyOf(next + 1),
    epoch,
    replicas,
    merge: undefined,
  };
  state.shards.put(shard);
  if (spec.target !== undefined) {
    const span = { keyspaceId: keyspace, ...toHexSpan(shard) };
    const override = { ...span, voters: spec.target.voters, learnerStoreIds: spec.target.learners ?? [] };
    state.overrides.replace(span, [override], () => shardId);
  }
  for (const { storeId, mark } of entries) {
    const report = view.report(storeId);
    if (report === undefined || !mark.endsWith('x')) continue;
    const lost = { shardId, replicaId: shardId * 100 + storeId, epoch, keyspaceId: 0 };
    view.storeHeartbeat(storeId, { ...report, quarantined: [...report.quarantined, lost] });
  }
  const leader = spec.leader ?? replicas.find((r) => r.role === ReplicaRole.VOTER)?.storeId ?? 0;
  if (leader === 0) return;
  view.shardReport(leader, {
    shard,
    leaderReplicaId: shardId * 100 + leader,
    term: 6,
    progress: entries.map(({ storeId, mark }) => ({
      replicaId: shardId * 100 + storeId,
      down: false,
      pending: mark.endsWith('!'),
      matchIndex: 0,
    })),
    approximateBytes: spec.bytes ?? 0,
    approximateKeys: spec.keys ?? 0,
    sizeKnown: spec.bytes !== undefined || spec.keys !== undefined,
    readsPerS: spec.reads ?? 0,
    writesPerS: spec.writes ?? 0,
  });
}
