import t from 'tap';
import { must } from '../../src/base/assert.js';
import { Partitioning, ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { MirrorRole } from '../../src/gen/skerry/v1/mirror.js';
import { StoreReport } from '../../src/gen/skerry/v1/placement.js';
import { firstReportsPauseMs, sliceWorkMax } from '../../placement/limits.js';
import { finish } from '../../placement/paced_work.js';
import { plainRules } from '../../placement/planning/rules/placement_rules.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import type { ShardRecord } from '../../placement/state/state_records.js';
import { ClusterView } from '../../placement/view/cluster_view.js';
import { dependsOnOneZone, findSharedMachine, findSpreadLabel } from '../../placement/view/failure_domains.js';
import { LeaderTable } from '../../placement/view/leader_table.js';
import { Prng } from '../../src/base/prng.js';
import { rounds } from '../support/rounds.js';
import { toHexSpan } from '../../placement/state/hex_spans.js';

const storeIds = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];
const keyspaceIds = [1, 2, 3];

/** Changes a state and its view at random, and notifies the view as the leader does. */
class RandomCluster {
  readonly state = new ClusterState();
  #overrideId = 0;
  readonly view = new ClusterView({
    state: () => this.state,
    leaders: new LeaderTable(),
    times: { storeDisconnectMs: 10_000, storeDownMs: 100_000 },
    sinceMs: 0,
  });
  readonly #prng: Prng;
  readonly #shards: number;

  constructor(seed: number, shards: number) {
    this.#prng = new Prng(seed);
    this.#shards = shards;
    for (const storeId of storeIds) this.putStore(storeId);
    for (const keyspaceId of keyspaceIds) this.putKeyspace(keyspaceId);
    for (let shardId = 1; shardId <= shards; shardId++) this.putShard(shardId);
  }

  below(count: number): number {
    return this.#prng.int(0, count - 1);
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)] as T;
  }

  putStore(storeId: number): void {
    const labels = ['zone', 'rack', 'machine'].map((key) => ({ key, value: `${key}${this.below(4)}` }));
    const state = this.pick(['up', 'up', 'up', 'draining', 'tombstone'] as const);
    this.state.stores.put({ storeId, address: '', labels, state, version: '', engine: '', directoryId: `${storeId}` });
  }

  putKeyspace(keyspaceId: number): void {
    const rules = { ...plainRules(this.pick([1, 3, 3, 4])), spread: this.pick(['zone', 'rack', 'unused']) };
    const shape = { partitioning: Partitioning.RANGE, replicaCount: rules.voters, initialShards: 1, rules };
    this.state.keyspaces.put({ keyspaceId, name: `${keyspaceId}`, phase: 'ready', ...shape });
  }

  putShard(shardId: number): void {
    const { VOTER, LEARNER, INCOMING_VOTER } = ReplicaRole;
    const replicas = [...new Set([0, 1, 2, 3].map(() => this.pick(storeIds)))].map((storeId) => ({
      replicaId: 100 * shardId + storeId,
      storeId,
      role: this.pick([VOTER, VOTER, VOTER, VOTER, LEARNER, INCOMING_VOTER]),
    }));
    const range = {
      startKey: Buffer.from(`${shardId}`),
      endKey: Buffer.from(`${shardId}!`),
      partitioning: Partitioning.RANGE,
    };
    const epoch = { confVer: 1, version: 1 };
    this.state.shards.put({ shardId, keyspaceId: 1 + (shardId % 3), ...range, epoch, replicas, merge: undefined });
    this.view.shardChanged(shardId);
  }

  report(shard: ShardRecord): void {
    const { replicaId, storeId } = this.pick(shard.replicas);
    const role = this.pick([null, null, MirrorRole.STANDBY, MirrorRole.FROZEN]);
    this.view.shardReport(this.below(10) === 0 ? this.pick(storeIds) : storeId, {
      shard,
      leaderReplicaId: replicaId,
      term: 1,
      progress: shard.replicas.map((one) => ({ ...one, down: this.below(8) === 0, pending: false, matchIndex: 1 })),
      approximateBytes: this.below(1_000),
      approximateKeys: this.below(10),
      sizeKnown: this.below(3) > 0,
      readsPerS: 0,
      writesPerS: 0,
      mirror: role === null ? undefined : { role, peer: undefined },
    });
  }

  heartbeat(storeId: number): void {
    const shardId = 1 + this.below(this.#shards);
    const quarantined = this.below(2) === 0 ? [] : [{ shardId, replicaId: 100 * shardId + storeId }];
    this.view.storeHeartbeat(storeId, StoreReport.fromPartial({ quarantined }));
  }

  change(): void {
    const { state, view } = this;
    const shardId = 1 + this.below(this.#shards);
    const storeId = this.pick(storeIds);
    const shard = state.shards.get(shardId);
    const report = (): void => shard && this.report(shard);
    const heartbeat = (): void => this.heartbeat(storeId);
    this.pick<() => unknown>([
      ...[report, report, report, heartbeat, heartbeat, heartbeat],
      () => this.putShard(shardId),
      () => this.putStore(storeId),
      () => this.putKeyspace(this.pick(keyspaceIds)),
      () => view.setTime(view.nowMs + this.below(4_000)),
      () => view.noLongerLed(view.findLeader(shardId)?.leaderStoreId ?? storeId, shardId),
      () => {
        if (shard === undefined) return;
        const span = { keyspaceId: shard.keyspaceId, ...toHexSpan(shard) };
        const override = { ...span, voters: 1 + this.below(4), learnerStoreIds: [] };
        state.overrides.replace(span, [override], () => ++this.#overrideId);
        view.shardChanged(shardId);
      },
      () => {
        if (shard !== undefined) state.shards.drop(shard);
        view.forgetShard(shardId);
      },
      () => {
        view.census.refresh();
        const steps = view.census.recount();
        for (let left = sliceWorkMax; left > 0 && steps.next().done !== true;) left--;
      },
    ])();
  }
}

function tally<T>(items: readonly T[]): [T, number][] {
  const counts = new Map<T, number>();
  for (const item of items) counts.set(item, (counts.get(item) ?? 0) + 1);
  return [...counts].sort();
}

/** Computes everything from the shards, without the census. */
function countAll(view: ClusterView): object {
  const { state } = view;
  const all = [...state.shards.all()];
  const healthyVoters = ({ shardId, replicas }: ShardRecord): number =>
    replicas
      .filter(({ role, storeId }) => role !== ReplicaRole.LEARNER && view.isConnected(storeId))
      .filter(({ replicaId }) => !view.isQuarantined(replicaId) && view.findProgress(shardId, replicaId)?.down !== true)
      .length;
  const dependents = all.flatMap((shard) => {
    const machines = shard.replicas
      .flatMap(({ role, storeId }) => (role === ReplicaRole.VOTER ? (view.state.stores.get(storeId) ?? []) : []))
      .map(findSharedMachine);
    return tally(machines).flatMap(([name, n]) => (name !== null && n > 1 && 2 * n >= machines.length ? [name] : []));
  });
  const keyspaces = keyspaceIds.map((keyspaceId) => {
    const shards = all.filter((shard) => shard.keyspaceId === keyspaceId);
    const statuses = shards.flatMap(({ shardId }) => view.status(shardId) ?? []);
    const label = findSpreadLabel(state, view.keyspacePolicy(keyspaceId).base);
    const exposed = shards.filter(
      (shard) =>
        label !== null &&
        dependsOnOneZone(
          shard.replicas.flatMap(({ role, storeId }) =>
            role === ReplicaRole.VOTER ? (view.state.stores.get(storeId) ?? []) : [],
          ),
          label,
        ),
    );
    return {
      bytes: statuses.reduce((sum, status) => sum + status.approximateBytes, 0),
      keys: statuses.reduce((sum, status) => sum + status.approximateKeys, 0),
      measured: statuses.filter(({ sizeKnown }) => sizeKnown).length,
      leaders: tally(shards.flatMap(({ shardId }) => view.findLeader(shardId)?.leaderStoreId ?? [])),
      mirrors: tally(statuses.flatMap(({ mirror }) => mirror?.role ?? [])),
      exposed: exposed.map(({ shardId }) => shardId).sort(),
    };
  });
  const learners = all.flatMap(({ replicas }) => replicas.filter(({ role }) => role === ReplicaRole.LEARNER));
  return {
    withoutLeader: all.filter(({ shardId }) => view.findLiveLeader(shardId) === undefined).length,
    underReplicated: all.filter((shard) => healthyVoters(shard) < view.effectiveRules(shard).voters).length,
    reported: all.filter(({ shardId }) => view.status(shardId) !== undefined).length,
    dependents: tally(dependents),
    keyspaces,
    learners: storeIds.map((id) => learners.filter(({ storeId }) => storeId === id).length),
    ids: all.map(({ shardId }) => shardId).sort((a, b) => a - b),
  };
}

function readTotals({ census, state }: ClusterView): object {
  census.refresh();
  finish(census.recount());
  const keyspaces = keyspaceIds.map((keyspaceId) => {
    const { bytes, keys, measured, leaders, mirrors, exposed } = census.keyspace(keyspaceId);
    const roles = [...mirrors].map(([role, { size }]) => [role, size]).sort();
    return { bytes, keys, measured, leaders: [...leaders].sort(), mirrors: roles, exposed: [...exposed].sort() };
  });
  return {
    ...census.unhealthy,
    reported: census.reported,
    dependents: [...census.dependents].sort(),
    keyspaces,
    learners: storeIds.map((storeId) => state.shards.countLearners(storeId)),
    ids: [...state.shards.idsAfter(0)],
  };
}

function findDifference(cluster: RandomCluster, comparisons: number, changes: number): string | null {
  for (let comparison = 0; comparison < comparisons; comparison++) {
    for (let left = 1 + cluster.below(changes); left > 0; left--) cluster.change();
    const [totals, recounted] = [readTotals(cluster.view), countAll(cluster.view)].map((one) => JSON.stringify(one));
    if (totals !== recounted) return `${totals} instead of ${recounted}`;
  }
  return null;
}

t.test('the running totals equal a full recount after random changes', async (t) => {
  for (let seed = 1; seed <= rounds(5); seed++) t.equal(findDifference(new RandomCluster(seed, 30), 200, 10), null);
});

t.test('the totals are also exact if the cluster changes during a recount', async (t) => {
  t.equal(findDifference(new RandomCluster(1, 1.25 * sliceWorkMax), rounds(5), 60), null);
});

t.test('a new leader does not know the health until the shards have reported and are counted', async (t) => {
  const cluster = new RandomCluster(1, 1.25 * sliceWorkMax);
  const { view, state } = cluster;
  const [silent, ...others] = state.shards.all();
  for (const storeId of storeIds) cluster.heartbeat(storeId);
  readTotals(view);
  t.ok(view.isWarmedUp());
  t.notOk(view.isHealthKnown(), 'the stores have reported, but their shards have not');
  view.setTime(firstReportsPauseMs - 1);
  for (const shard of others) cluster.report(shard);
  view.setTime(firstReportsPauseMs);
  t.notOk(view.isHealthKnown(), 'reports are still arriving');
  view.setTime(2 * firstReportsPauseMs);
  t.ok(view.isHealthKnown(), `shard ${must(silent, 'a shard').shardId} never reports`);

  view.setTime(view.times.storeDownMs);
  view.census.refresh();
  t.notOk(view.isHealthKnown(), 'all stores are disconnected, which one slice cannot count');
  finish(view.census.recount());
  t.ok(view.isHealthKnown());
  t.equal(view.census.unhealthy.withoutLeader, state.shards.size);
});
