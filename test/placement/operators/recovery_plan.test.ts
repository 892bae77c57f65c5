import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Replica, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { Partitioning, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type { SurveyedReplica } from '../../../src/gen/skerry/v1/placement.js';
import type { SurvivingReplica } from '../../../placement/recovery/shard_groups.js';
import type { RecoveryPlan } from '../../../placement/recovery/recovery_plan.js';
import { planRecovery } from '../../../placement/recovery/recovery_plan.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { decodeCommand, encodeCommand } from '../../../placement/state/command_codec.js';
import { changedRows, restoreRow } from '../../../placement/state/rows.js';
import { assertMatch } from '../../support/assertions.js';

interface Given {
  /** The stores of the replicas, each followed by its role: v voter, l learner, i incoming, o outgoing. */
  readonly replicas: string;
  readonly id?: number;
  readonly start?: string;
  readonly end?: string;
  readonly version?: number;
  readonly confVer?: number;
  readonly merging?: boolean;
}

const roles: Readonly<Record<string, ReplicaRole>> = {
  v: ReplicaRole.VOTER,
  l: ReplicaRole.LEARNER,
  i: ReplicaRole.INCOMING_VOTER,
  o: ReplicaRole.OUTGOING_VOTER,
};

function shardOf(given: Given) {
  const { id = 1, start = '', end = '', version = 1, confVer = 5, merging = false } = given;
  const replicas: Replica[] = given.replicas.split(' ').map((word) => {
    const storeId = Number(word.charAt(0));
    return { replicaId: id * 10 + storeId, storeId, role: must(roles[word.charAt(1) || 'v'], 'a role') };
  });
  const into = { shardId: 99, epoch: { confVer: 1, version: 1 }, index: 3, term: 3 };
  return {
    shardId: id,
    keyspaceId: 1,
    partitioning: Partitioning.RANGE,
    startKey: Buffer.from(start),
    endKey: Buffer.from(end),
    epoch: { confVer, version },
    replicas,
    merge: merging ? { into, merged: [] } : undefined,
  };
}

/** A store's report on its replica of the shard. */
function held(
  storeId: number,
  shard: Shard,
  [lastTerm, lastIndex]: [number, number],
  change: Partial<SurveyedReplica> = {},
): SurvivingReplica {
  const replicaId = shard.shardId * 10 + storeId;
  const at = { term: lastTerm + 1, lastTerm, lastIndex, commitIndex: lastIndex, appliedIndex: lastIndex };
  return { storeId, replica: { replicaId, shard, unusable: false, ...at, ...change } };
}

/** Stores 1 to 5; 4 and 5 are dead. */
function stateOf(...shards: ReturnType<typeof shardOf>[]): ClusterState {
  const state = new ClusterState();
  for (let storeId = 1; storeId <= 5; storeId++) {
    const plain = { labels: [], state: 'up' as const, version: '', engine: '' };
    state.stores.put({ storeId, address: `s${storeId}`, directoryId: `d${storeId}`, ...plain });
  }
  state.keyspaces.put({
    keyspaceId: 1,
    name: 'ks',
    partitioning: Partitioning.RANGE,
    replicaCount: 3,
    initialShards: 1,
    phase: 'ready',
  });
  for (const shard of shards) state.shards.put(shard);
  return state;
}

function planOf(
  state: ClusterState,
  replicas: readonly SurvivingReplica[],
  known = { term: 0, index: 0 },
): RecoveryPlan {
  return planRecovery({
    state,
    deadStoreIds: new Set([4, 5]),
    replicas,
    hasLiveLeader: () => false,
    lastKnown: () => known,
  });
}

function summarize({ recoveries, unrecoverable }: RecoveryPlan): string[] {
  return [
    ...recoveries.map((r) => `${r.record.shardId} from store ${r.record.storeId}`),
    ...unrecoverable.map((u) => `${u.shardId}: ${u.reason}`),
  ];
}

t.test('chooses the surviving replica with the most up-to-date log, comparing term before index', async (t) => {
  const shard = shardOf({ replicas: '1 2 3 4 5', confVer: 7 });
  const three = shardOf({ replicas: '1 2 4 5 3l', confVer: 7 });
  t.strictSame(
    summarize(planOf(stateOf(shard), [held(1, shard, [3, 10]), held(2, shard, [3, 9])])),
    [],
    'three of five are left',
  );
  const state = stateOf(three);
  const plan = planOf(state, [held(1, three, [3, 90]), held(2, three, [4, 10]), held(3, three, [4, 9])], {
    term: 9,
    index: 15,
  });
  t.strictSame(summarize(plan), ['1 from store 2']);
  assertMatch(t, plan.recoveries[0], { missingEntriesMin: 5, voters: 4, votersLeft: 2, lastTerm: 4, lastIndex: 10 });
  assertMatch(t, plan.recoveries[0]?.record, { epoch: { confVer: 1_000_007, version: 1 }, term: 1_000_009 });
});

t.test('a learner can be chosen if no voter is left, but a replica that lost data cannot', async (t) => {
  const shard = shardOf({ replicas: '4 5 1l' });
  t.strictSame(summarize(planOf(stateOf(shard), [held(1, shard, [3, 9])])), ['1 from store 1']);
  const reason = '1: no usable replica is left';
  t.strictSame(summarize(planOf(stateOf(shard), [held(1, shard, [3, 9], { unusable: true })])), [reason]);
  t.strictSame(summarize(planOf(stateOf(shardOf({ replicas: '4 5' })), [])), [reason]);
  const damaged = shardOf({ replicas: '1 2 4' });
  const replicas = [held(1, damaged, [3, 9], { unusable: true }), held(2, damaged, [3, 8])];
  t.strictSame(summarize(planOf(stateOf(damaged), replicas)), ['1 from store 2'], 'damage counts as loss');
});

t.test('in a joint configuration, both halves need a majority', async (t) => {
  const shard = shardOf({ replicas: '1 2 3i 4o' });
  t.strictSame(summarize(planOf(stateOf(shard), [held(1, shard, [3, 9])])), [], '2 of 3, and 3 of 3');
  const worse = shardOf({ replicas: '1 4o 5o 2i 3i' });
  t.strictSame(summarize(planOf(stateOf(worse), [held(1, worse, [3, 9]), held(2, worse, [3, 8])])), ['1 from store 1']);
});

t.test('the newest known configuration determines the voters', async (t) => {
  // Placement knows that the shard moved to the dead stores, but the surviving replica does not.
  const old = shardOf({ replicas: '1 2 3', confVer: 5 });
  const now = shardOf({ replicas: '1 4 5', confVer: 9 });
  const plan = planOf(stateOf(now), [held(1, old, [3, 9])]);
  t.strictSame(summarize(plan), ['1 from store 1']);
  t.equal(plan.recoveries[0]?.record.epoch.confVer, 1_000_009);
});

t.test('handles splits that only placement or only the replica knows about', async (t) => {
  const whole = shardOf({ replicas: '1 4 5', version: 1 });
  const left = shardOf({ replicas: '1 4 5', version: 2, end: 'm' });
  const right = shardOf({ id: 2, replicas: '1 4 5', version: 2, start: 'm' });
  t.strictSame(summarize(planOf(stateOf(left, right), [held(1, whole, [3, 9])])), [
    '1: the replica on store 1 missed a split or a merge of the shard',
    '2: no usable replica is left',
  ]);
  const both = [held(1, left, [3, 9]), held(1, right, [3, 9])];
  t.strictSame(
    summarize(planOf(stateOf(whole), both)),
    ['1 from store 1', '2 from store 1'],
    'placement receives the report',
  );
  const strange = [held(1, right, [3, 9])];
  t.strictSame(summarize(planOf(stateOf(whole), strange)), [
    '1: no usable replica is left',
    '2: its key range overlaps that of shard 1',
  ]);
});

t.test('does not recover a shard that is being merged or that has a leader', async (t) => {
  const merging = shardOf({ replicas: '1 4 5', merging: true });
  t.strictSame(summarize(planOf(stateOf(merging), [held(1, merging, [3, 9])])), [
    '1: a merge of the shard was in progress',
  ]);
  const shard = shardOf({ replicas: '1 4 5' });
  const facts = { state: stateOf(shard), deadStoreIds: new Set([4, 5]), replicas: [held(1, shard, [3, 9])] };
  const led = planRecovery({ ...facts, hasLiveLeader: () => true, lastKnown: () => ({ term: 0, index: 0 }) });
  t.strictSame(summarize(led), []);
});

t.test('a choice is kept while its store exists, survives a restart, and ends with the shard’s report', async (t) => {
  const shard = shardOf({ replicas: '1 2 4 5' });
  const state = stateOf(shard);
  const replicas = [held(1, shard, [3, 9]), held(2, shard, [3, 8])];
  const [first] = planOf(state, replicas).recoveries;
  const record = must(first, 'a recovery').record;
  const command = decodeCommand(encodeCommand({ kind: 'recoverShards', shards: [record] }));
  t.strictSame(state.apply(decodeCommand(encodeCommand({ kind: 'buryStores', storeIds: [4, 5] }))), {
    ok: true,
    value: 2,
  });
  t.strictSame(state.apply(command), { ok: true, value: 1 });
  t.equal(state.stores.get(4)?.state, 'tombstone');
  t.strictSame(summarize(planOf(state, replicas)), [], 'it is not planned again');
  const other = { ...record, storeId: 2, replicaId: 12 };
  t.strictSame(
    state.apply({ kind: 'recoverShards', shards: [other] }),
    { ok: true, value: 0 },
    'it is not reassigned to another replica',
  );
  const copy = new ClusterState();
  for (const { key, value } of changedRows(state, state.takeChanges()))
    if (value !== null) restoreRow(copy, key, value);
  t.strictSame(copy.recoveries.get(1), record);

  const alone = { ...shard, epoch: record.epoch, replicas: [{ replicaId: 11, storeId: 1, role: ReplicaRole.VOTER }] };
  state.apply({ kind: 'updateShards', shards: [alone] });
  t.equal(state.recoveries.size, 0);
  t.ok(
    changedRows(state, state.takeChanges()).some((row) => row.value === null),
    'its row is deleted',
  );
  t.strictSame(state.apply(command), { ok: true, value: 0 }, 'and a late command does not begin it again');
});

t.test('if the chosen store is lost too, chooses another replica with a higher epoch and term', async (t) => {
  const shard = shardOf({ replicas: '1 2 4 5' });
  const state = stateOf(shard);
  const record = { shardId: 1, replicaId: 11, storeId: 1, epoch: { confVer: 1_000_005, version: 1 }, term: 1_000_004 };
  state.apply({ kind: 'recoverShards', shards: [record] });
  const plan = planRecovery({
    state,
    deadStoreIds: new Set([1, 4, 5]),
    replicas: [held(2, shard, [3, 8])],
    hasLiveLeader: () => false,
    lastKnown: () => ({ term: 0, index: 0 }),
  });
  assertMatch(t, plan.recoveries[0]?.record, { storeId: 2, epoch: { confVer: 2_000_005 }, term: 2_000_004 });
  state.apply({ kind: 'buryStores', storeIds: [1, 4, 5] });
  t.strictSame(state.apply({ kind: 'recoverShards', shards: plan.recoveries.map((r) => r.record) }), {
    ok: true,
    value: 1,
  });
});

t.test('a chosen replica that found a split in the tail of its log is chosen again, as is the new half', async (t) => {
  const shard = shardOf({ replicas: '1 2 4 5' });
  const state = stateOf(shard);
  const replicas = [held(1, shard, [3, 9]), held(2, shard, [3, 8])];
  const [first] = planOf(state, replicas).recoveries;
  state.apply({ kind: 'buryStores', storeIds: [4, 5] });
  state.apply({ kind: 'recoverShards', shards: [must(first, 'a recovery').record] });

  const left = { ...shardOf({ replicas: '1 2 4 5', end: 'm', version: 2 }), shardId: 1 };
  const right = shardOf({ id: 2, replicas: '1 2 4 5', start: 'm', version: 2 });
  const after = [held(1, left, [3, 9]), held(2, shard, [3, 8]), held(1, right, [5, 5])];
  const second = planOf(state, after);
  t.strictSame(second.unrecoverable, []);
  assertMatch(
    t,
    second.recoveries.map((r) => r.record),
    [
      { shardId: 1, replicaId: 11, epoch: { confVer: 2_000_005, version: 2 } },
      { shardId: 2, replicaId: 21, epoch: { version: 2 } },
    ],
  );
  const shards = second.recoveries.map((r) => r.record);
  t.strictSame(state.apply({ kind: 'recoverShards', shards }), { ok: true, value: 2 });
  t.strictSame(summarize(planOf(state, after)), [], 'each is chosen once');
});

t.test('among equally up-to-date replicas, an outgoing voter is chosen last', async (t) => {
  const shard = shardOf({ replicas: '1o 2i 4 5' });
  const plan = planOf(stateOf(shard), [held(1, shard, [3, 9]), held(2, shard, [3, 9])]);
  assertMatch(t, plan.recoveries, [{ record: { storeId: 2 } }]);
});
