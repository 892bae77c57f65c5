import { must } from '../../../src/base/assert.js';
import type { AdminClient } from '../../../src/client/index.js';
import { type AdminService, PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { ClusterState } from '../../../placement/state/cluster_state.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';
import type { WholeCluster } from '../support/whole_cluster.js';

/** The calls that change nothing. Every other call of the service needs a row in `changes`. */
export const readOnlyCalls = /^(check|get|list|plan|why|locate|verify|wait)[A-Z]|^newRequestId$/;

export interface Scene {
  readonly whole: WholeCluster;
  readonly admin: AdminClient;
  readonly state: () => ClusterState;
}

export interface Change {
  /** Runs before the fault is armed. */
  readonly prepare?: (scene: Scene) => unknown;
  readonly call: (scene: Scene) => Promise<unknown>;
  /** It must be false before the call, and true afterwards. Null if the change is not in placement's log. */
  readonly isApplied: ((scene: Scene) => boolean) | null;
}

const name = 'orders';
const wait = true;
const keyspace = ({ state }: Scene) => state().keyspaces.findNamed(name);
const shards = (scene: Scene): ShardRecord[] => [...scene.state().shards.in(keyspace(scene).keyspaceId)];
const first = (scene: Scene): ShardRecord => must(shards(scene)[0], 'a shard');
const roleOn = (scene: Scene, id: number) => first(scene).replicas.find(({ storeId }) => storeId === id)?.role;
const target = (scene: Scene, storeId: number) => ({ shardId: first(scene).shardId, storeId, wait });
const machineOf = ({ whole }: Scene, id: number) =>
  must(
    whole.cluster.stores.find(({ storeId }) => storeId === id),
    'the store',
  );

/** The rows run in this order on three stores, of which only store 1 accepts replicas at first. */
export const changes: Partial<Record<keyof typeof AdminService, Change>> = {
  setSettings: {
    call: ({ admin }) => admin.setSettings({ 'pause.balancing': true, 'pause.splits': true }),
    isApplied: ({ whole }) => whole.cluster.placementLeader()?.leading?.settings.isPaused('balancing') === true,
  },
  createKeyspace: {
    prepare: ({ admin }) => Promise.all([2, 3].map((id) => admin.drainStore(id))),
    call: ({ admin }) => admin.createKeyspace(name, { replicas: 1, wait }),
    isApplied: ({ state }) => state().keyspaces.named(name)?.phase === 'ready',
  },
  splitShard: {
    call: (s) => s.admin.splitShard({ shardId: first(s).shardId, splitKey: 'm', wait }),
    isApplied: (s) => shards(s).length === 2,
  },
  mergeShards: {
    call: (s) =>
      s.admin.mergeShards({ shardId: must(shards(s)[1], 'a shard').shardId, targetShardId: first(s).shardId, wait }),
    isApplied: (s) => shards(s).length === 1,
  },
  moveReplica: {
    prepare: ({ admin }) => Promise.all([2, 3].map((id) => admin.drainStore(id, { cancel: true }))),
    call: (s) => s.admin.moveReplica({ shardId: first(s).shardId, fromStoreId: 1, toStoreId: 2, wait }),
    isApplied: (s) => roleOn(s, 1) === undefined && roleOn(s, 2) === ReplicaRole.VOTER,
  },
  addReplica: {
    call: (s) => s.admin.addReplica({ ...target(s, 1), learner: true }),
    isApplied: (s) => roleOn(s, 1) === ReplicaRole.LEARNER,
  },
  promoteLearner: {
    call: (s) => s.admin.promoteLearner(target(s, 1)),
    isApplied: (s) => roleOn(s, 1) === ReplicaRole.VOTER,
  },
  transferLeader: {
    call: (s) => s.admin.transferLeader(target(s, 1)),
    isApplied: (s) =>
      s.whole.cluster.placementLeader()?.leading?.view.findLeader(first(s).shardId)?.leaderStoreId === 1,
  },
  setKeyspacePolicy: {
    call: ({ admin }) => admin.setKeyspacePolicy(name, PlacementPolicy.create({ voters: 2 })),
    isApplied: (s) => keyspace(s).replicaCount === 2,
  },
  removeReplicaOverrides: {
    call: ({ admin }) => admin.removeReplicaOverrides(name, { all: true }),
    isApplied: ({ state }) => state().overrides.size === 0,
  },
  removeReplica: {
    call: (s) => s.admin.removeReplica(target(s, 2)),
    isApplied: (s) => roleOn(s, 2) === undefined,
  },
  releaseShard: {
    call: (s) => s.admin.releaseShard({ shardId: first(s).shardId, wait }),
    isApplied: ({ state }) =>
      state()
        .operators.ended()
        .filter(({ kind }) => kind === 'release-shard').length === 1,
  },
  cancelOperator: {
    prepare: (s) => {
      must(machineOf(s, 3).store, 'a running store').replicas.acceptSnapshot = () => false;
      return s.admin.addReplica({ ...target(s, 3), learner: true, wait: false });
    },
    call: ({ admin, state }) =>
      admin.cancelOperator(must(state().operators.running()[0], 'an operator').operatorId, { wait }),
    isApplied: ({ state }) =>
      state()
        .operators.ended()
        .some((one) => one.state === 'canceled'),
  },
  setKeyspaceRange: {
    call: ({ admin }) => admin.setKeyspaceRange(name, { prefix: 'eu/', voters: 1 }),
    isApplied: (s) => keyspace(s).ranges?.list.length === 1,
  },
  removeKeyspaceRange: {
    call: ({ admin }) => admin.removeKeyspaceRange(name, { prefix: 'eu/' }),
    isApplied: (s) => keyspace(s).ranges === undefined,
  },
  setKeyspaceLimits: {
    call: ({ admin }) => admin.setKeyspaceLimits(name, { requestsPerSecond: 500 }),
    isApplied: (s) => keyspace(s).limits?.requestsPerSecond === 500,
  },
  repairTime: { call: ({ admin }) => admin.repairTime(), isApplied: null },
  dropKeyspace: {
    call: ({ admin }) => admin.dropKeyspace(name),
    isApplied: ({ state }) => state().keyspaces.named(name) === undefined,
  },
  drainStore: {
    call: ({ admin }) => admin.drainStore(2),
    isApplied: ({ state }) => state().stores.find(2).state === 'draining',
  },
  removeStore: {
    prepare: (s) => machineOf(s, 3).kill(),
    call: ({ admin }) => admin.removeStore(3),
    isApplied: ({ state }) => state().stores.get(3) === undefined,
  },
};
