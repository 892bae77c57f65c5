import t from 'tap';
import { finish } from '../../../placement/paced_work.js';
import { GapTable } from '../../../placement/state/gap_table.js';
import { findUnconfirmed } from '../../../placement/recovery/confirmed_plan.js';
import { planRanges, type RangeFacts, type RangePlan } from '../../../placement/recovery/range_plan.js';
import { assignIds, listLeavingIds, listParts, mustWaitFor } from '../../../placement/recovery/range_records.js';
import { findGroups, type SurveyedGroup, type SurvivingReplica } from '../../../placement/recovery/shard_groups.js';
import { type ShardRecord, toShardRecord } from '../../../placement/state/state_records.js';
import { assert, must } from '../../../src/base/assert.js';
import type { Prng } from '../../../src/base/prng.js';
import { Partitioning, ReplicaRole, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { SurveyedReplica } from '../../../src/gen/skerry/v1/placement.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { initialPosition } from '../../../src/model/initial_position.js';
import { isPastEpoch, markMerge, markSplit, mergeVersion, provesAbort } from '../../../src/model/shard_lifecycle.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { printShard } from '../../support/print_shard.js';
import { createRandom } from '../../support/random.js';
import { rounds } from '../../support/rounds.js';

const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
const storeIds = [1, 2, 3, 4, 5];
const has = ({ startKey, endKey }: Shard, key: string): boolean => inRange(Buffer.from(key), startKey, endKey);
const shareKey = (a: Shard, b: Shard): boolean => keys.some((key) => has(a, key) && has(b, key));
const isFrozen = ({ merge }: Shard): boolean => merge?.into !== undefined;

/** `range` is written as `start-end`. */
function createShard(shardId: number, range: string, version: number, stores: readonly number[]): ShardRecord {
  const [startKey = Buffer.of(), endKey = Buffer.of()] = range.split('-').map((key) => Buffer.from(key));
  const replicas = stores.map((storeId) => ({ replicaId: 10 * shardId + storeId, storeId, role: ReplicaRole.VOTER }));
  const shard = Shard.fromPartial({
    shardId,
    keyspaceId: 1,
    startKey,
    endKey,
    replicas,
    epoch: { version, confVer: 1 },
  });
  return must(toShardRecord(shard), 'an epoch');
}

function freeze(source: ShardRecord, { shardId, epoch, startKey }: ShardRecord): ShardRecord {
  const into = { shardId, epoch, index: 1, term: 1, isTargetLeft: startKey.compare(source.startKey) < 0 };
  return { ...source, merge: { merged: [], ...source.merge, into } };
}

function held(storeId: number, shard: Shard, fields: Partial<SurveyedReplica> = {}): SurvivingReplica {
  const { replicaId } = must(replicaOn(shard, storeId), 'a member');
  return { storeId, replica: { ...SurveyedReplica.create(), replicaId, shard, ...fields } };
}

function serving(shard: Shard): SurvivingReplica[] {
  return shard.replicas.map(({ storeId }, at) => held(storeId, shard, { isServing: at === 0 }));
}

/** By default, stores 4 and 5 are dead. */
function plan(
  records: readonly ShardRecord[],
  replicas: readonly SurvivingReplica[],
  facts: Partial<RangeFacts> = {},
): RangePlan {
  return finish(
    planRanges({
      gaps: new GapTable(),
      keyspaces: [{ keyspaceId: 1, phase: 'ready', partitioning: Partitioning.RANGE }],
      records,
      replicas,
      pending: [],
      liveStoreIds: new Set([1, 2, 3]),
      isSuperseded: () => false,
      lastKnown: () => ({ term: 0, index: 0 }),
      ...facts,
    }),
  );
}

function summarize({ recoveries, unrecoverable }: RangePlan): string[] {
  const text = (hex: string): string => Buffer.from(hex, 'hex').toString();
  const steps = recoveries.map(({ record: { range, storeId } }) => {
    const { action, from, parts } = must(range, 'a range');
    const results = parts.map(({ shardId, start, end }) => `${shardId || 'new'}:${text(start)}-${text(end)}`);
    return `${action.kind} ${from.shardId}@${storeId} as ${results.join(' ')}`;
  });
  return [...steps, ...unrecoverable.map(({ shardId, reason }) => `${shardId}: ${reason}`)];
}

t.test('an old replica supplies the keys that no later one has, and goes first', async (t) => {
  const middle = createShard(7, 'c-d', 3, [1, 2, 3]);
  const old = [held(1, createShard(1, '-', 1, [1, 4, 5])), held(2, createShard(1, '-b', 4, [2, 4, 5]))];
  t.strictSame(summarize(plan([middle], [...old, ...serving(middle)])), [
    'restart 1@1 as new:b-c new:d-',
    'restart 1@2 as 1:-b',
  ]);
});

t.test('the best log is applied before the plan is final, even if another replica has applied more', async (t) => {
  const whole = createShard(1, '-', 1, [1, 2, 4, 5]);
  const left = createShard(1, '-c', 2, [1, 2, 4, 5]);
  const replicas = [
    held(1, whole, { appliedIndex: 6, lastIndex: 9 }),
    held(2, left, { appliedIndex: 7, lastIndex: 8 }),
  ];
  t.strictSame([...new Set(plan([whole], replicas).unappliedLogs.map(([first]) => first))], [11]);
});

t.test('leaves a shard alone while it can elect a leader, even with a voter that is not created yet', async (t) => {
  const shard = createShard(1, '-', 1, [1, 2, 4]);
  t.strictSame(summarize(plan([shard], [held(1, shard)])), []);
  t.strictSame(summarize(plan([shard], [held(1, shard), held(2, shard, { unusable: true })])), ['restart 1@1 as 1:-']);
});

t.test('a replica can win an election only in the configuration that it knows', async (t) => {
  const old = createShard(1, '-', 1, [1, 4, 5]);
  const moved = { ...createShard(1, '-', 1, [1, 2, 4]), epoch: { version: 1, confVer: 4 } };
  t.strictSame(summarize(plan([moved], [held(1, old)])), ['restart 1@1 as 1:-']);
});

t.test('restarts a shard whose majority needs a snapshot that a later shard blocks', async (t) => {
  const whole = createShard(1, '-', 1, [1, 2, 4]);
  const right = createShard(2, 'c-', 2, [2, 3, 4]);
  t.strictSame(summarize(plan([whole, right], [held(1, whole), ...serving(right).slice(0, 2)])), [
    'restart 1@1 as new:-c',
    'renew 2@2 as 2:c-',
  ]);
});

const atIndex = (index: number, lastIndex = index) => ({ lastIndex, commitIndex: index, appliedIndex: index });

t.test('restarts a shard only if older replicas that cannot leave block both of its empty voters', async (t) => {
  const parent = createShard(1, 'c-', 1, [1, 2, 4, 5]);
  const half = createShard(2, 'c-', 2, [1, 2, 3]);
  const displaced = { shard: Shard.fromPartial({ shardId: 1 }), unusable: true, isWaiting: true };
  const blockers: Record<string, (storeId: number) => SurvivingReplica[]> = {
    none: () => [],
    usable: (storeId) => [held(storeId, parent)],
    installing: (storeId) => [held(storeId, parent, { unusable: true, isWaiting: true })],
    remnant: (storeId) => [leftBehind(storeId, parent)],
    quarantined: (storeId) => [held(storeId, parent, { unusable: true })],
    displaced: (storeId) => [held(storeId, parent, displaced), leftBehind(storeId, parent)],
  };
  for (const index of [initialPosition.index, initialPosition.index + 1]) {
    const copy = held(3, half, atIndex(index));
    const lasting = ['quarantined', 'usable', 'installing', ...(index === initialPosition.index ? ['displaced'] : [])];
    for (const [first, onFirst] of Object.entries(blockers)) {
      for (const [second, onSecond] of Object.entries(blockers)) {
        const steps = summarize(plan([half], [copy, ...onFirst(1), ...onSecond(2)]));
        const isBlocked = lasting.includes(first) && lasting.includes(second);
        t.equal(steps.includes('restart 2@3 as new:c-'), isBlocked, `${first} and ${second} at index ${index}`);
      }
    }
  }
});

t.test('spares a blocked shard while a step or an election may still unblock it', async (t) => {
  const parent = createShard(1, '-', 1, [1, 2, 3]);
  const [left, half] = [createShard(1, '-c', 2, [1, 2, 3]), createShard(2, 'c-', 2, [1, 2, 3])];
  const replicas = [held(1, parent, { unusable: true }), held(3, left), held(3, half)];
  const facts = { liveStoreIds: new Set([1, 3]) };
  const first = plan([left, half], replicas, facts);
  t.strictSame(summarize(first), ['restart 1@3 as 1:-c']);
  const pending = first.recoveries.map(({ record }) => record);
  t.strictSame(summarize(plan([left, half], replicas, { ...facts, pending })), []);

  const older = createShard(1, '-', 1, [1, 6, 7]);
  const electing = [held(1, older, { unusable: true }), held(6, older), held(7, older), held(3, half)];
  t.strictSame(plan([half], electing, { liveStoreIds: new Set([1, 3, 6, 7]) }).displacedIds, []);
});

t.test('judges a blocked snapshot by the voter that sends it, and applies its log if that is longer', async (t) => {
  const wide = createShard(1, '-', 1, [1, 2, 3]);
  const learner = { replicaId: 14, storeId: 4, role: ReplicaRole.LEARNER };
  const narrow = { ...createShard(1, '-c', 2, []), replicas: [...wide.replicas, learner] };
  const right = createShard(2, 'c-', 2, [1, 2, 3]);
  for (const lastIndex of [6, 9, 10]) {
    const replicas = [held(3, wide, atIndex(6, lastIndex)), held(4, narrow, atIndex(9)), ...serving(right).slice(0, 2)];
    const found = plan([narrow, right], replicas, { liveStoreIds: new Set([1, 2, 3, 4]) });
    t.equal(summarize(found)[0], 'restart 1@4 as new:-c');
    t.strictSame(found.unappliedLogs, [lastIndex > 9 ? [13] : []]);
  }
  const superseded = [held(3, wide, atIndex(6, 20)), held(4, narrow, { ...atIndex(9), lastTerm: 7 })];
  const facts = { liveStoreIds: new Set([1, 2, 3, 4]) };
  const { unappliedLogs } = plan([narrow, right], [...superseded, ...serving(right).slice(0, 2)], facts);
  t.strictSame(unappliedLogs, [[]], 'a later leader may have replaced the end of a log with a lower term');
});

t.test('a fence stays while its shard is displaced or an older rival elects, but not for a later rival', async (t) => {
  const [whole, half] = [createShard(1, '-', 1, [1, 2, 3]), createShard(2, 'c-', 2, [4, 5, 6])];
  const liveStoreIds = new Set([1, 2, 3, 4, 5, 6]);
  const listIds = (replicas: SurvivingReplica[]): unknown => {
    const { displacedIds, contestedIds } = plan([whole, half], replicas, { liveStoreIds });
    return [displacedIds, contestedIds];
  };
  t.strictSame(listIds([...serving(whole), held(4, half)]), [[2], [2]]);
  t.strictSame(listIds([held(1, whole), held(4, half)]), [[], [2]]);
  t.strictSame(listIds([held(1, whole), ...serving(half)]), [[], []], 'the parent may need a snapshot to catch up');
  t.strictSame(listIds([held(4, half)]), [[], []]);
});

t.test('renews a serving shard that only the version of a gap contradicts', async (t) => {
  const gaps = new GapTable();
  gaps.put({ keyspaceId: 1, gaps: [{ start: '63', end: '', version: 2 }] });
  t.strictSame(summarize(plan([], serving(createShard(1, '-', 1, [1, 2, 3])), { gaps })), ['renew 1@1 as 1:-']);
});

t.test('tells a follower with a forked history from one that is ahead of its leader', async (t) => {
  const whole = createShard(1, '-', 1, [1, 2, 3]);
  const left = createShard(1, '-c', 2, [1, 2, 3]);
  const others = [...serving(whole).slice(0, 2), held(3, createShard(2, 'c-', 2, [1, 2, 3]))];
  t.strictSame(summarize(plan([whole], [...others, held(3, left, { appliedIndex: 1 })])), []);
  const ledByFork = [held(1, whole), held(2, whole), held(3, left, { isServing: true })];
  t.strictSame(summarize(plan([whole], ledByFork)), ['renew 1@1 as 1:-'], 'the majority wins against the leader');
  const found = plan([whole], [...others, held(3, left)]);
  t.strictSame(summarize(found), ['renew 1@1 as 1:-']);
  t.strictSame(
    found.recoveries[0]?.record.range?.discards.map(({ replicaId }) => replicaId),
    [13, 23],
  );
});

t.test('deletes the replicas that have other members than their serving shard', async (t) => {
  const shard = createShard(1, '-', 1, [1, 2, 3]);
  const other = createShard(1, '-', 1, [1, 2, 4]);
  const later = { ...other, epoch: { version: 1, confVer: 4 } };
  const facts = { liveStoreIds: new Set([1, 2, 3, 4]) };
  const listDiscards = (replicas: SurvivingReplica[]): number[] | undefined =>
    plan([shard], replicas, facts).recoveries[0]?.record.range?.discards.map(({ replicaId }) => replicaId);
  t.strictSame(listDiscards([held(1, shard, { isServing: true }), held(2, other), held(3, shard)]), [12]);
  for (const lost of [other, later]) t.strictSame(listDiscards([...serving(shard), held(4, lost)]), [14]);

  const forked = held(3, createShard(1, '-c', 2, [1, 2, 3]));
  const members = [held(1, shard, { isServing: true }), held(2, shard, { unusable: true }), forked];
  t.strictSame(summarize(plan([shard], [...members, held(4, later, { lastTerm: 9 })], facts)), ['restart 1@1 as 1:-']);
});

t.test('a leader whose other voters are empty or quarantined cannot be renewed', async (t) => {
  const [shard, rival] = [createShard(1, 'c-', 3, [1, 2, 3]), createShard(2, 'c-e', 2, [3, 4, 5])];
  const replicas = [held(1, shard, { isServing: true }), held(2, shard, { unusable: true }), ...serving(rival)];
  const found = plan([shard], replicas, { liveStoreIds: new Set([1, 2, 3, 4, 5]) });
  t.strictSame(summarize(found).slice(0, 2), ['restart 1@1 as new:e-', 'renew 2@3 as 2:c-e']);
});

t.test('a shard that a displaced one blocks is restarted, and stays fenced until then', async (t) => {
  const old = createShard(1, 'a-', 1, [1, 2, 3]);
  const [blocked, right] = [createShard(2, 'c-e', 3, [1, 2, 3]), createShard(3, 'e-', 3, [3, 4, 5])];
  const replicas = [...serving(old).slice(0, 2), held(3, old, { unusable: true }), held(3, blocked), ...serving(right)];
  const found = plan([blocked, right], replicas, { liveStoreIds: new Set([1, 2, 3, 4, 5]) });
  t.strictSame(summarize(found).slice(0, 3), ['restart 1@1 as new:a-c', 'restart 2@3 as new:c-e', 'renew 3@3 as 3:e-']);
  t.strictSame(found.displacedIds, [1, 2]);
  t.ok(listLeavingIds(must(found.recoveries[1], 'its step').record).includes(2));
});

t.test('the step that deletes a forked member also deletes the displaced shards that it blocks', async (t) => {
  const [left, right] = [createShard(1, '-c', 2, [1, 2, 3]), createShard(2, 'c-', 2, [1, 2, 4])];
  const obsolete = [held(3, createShard(1, '-', 1, [1, 2, 3])), held(5, createShard(3, 'd-', 3, [3, 4, 5]))];
  const replicas = [...serving(left).slice(0, 2), ...serving(right), ...obsolete];
  const { recoveries } = plan([left, right], replicas, { liveStoreIds: new Set(storeIds) });
  t.strictSame(
    recoveries.map(({ record }) => record.range?.discards.map(({ replicaId }) => replicaId).sort()),
    [
      [13, 35],
      [13, 35],
    ],
  );
});

t.test('deletes the former members of a shard only if they have a majority of their own', async (t) => {
  const old = createShard(1, '-', 1, [1, 2, 3]);
  const moved = { ...createShard(1, '-', 1, [3, 4, 5]), epoch: { version: 1, confVer: 7 } };
  const planWith = (...replicas: SurvivingReplica[]): RangePlan =>
    plan([moved], replicas, { liveStoreIds: new Set(storeIds) });
  t.strictSame(summarize(planWith(held(1, old, { isServing: true }), ...serving(moved))), [], 'a deposed leader');
  for (const isServing of [true, false]) {
    const found = planWith(held(1, old, { isServing }), held(2, old), ...serving(moved));
    t.strictSame(summarize(found), ['renew 1@3 as 1:-']);
    t.strictSame(
      found.recoveries[0]?.record.range?.discards.map(({ replicaId }) => replicaId),
      [11, 12],
    );
  }
  t.strictSame(summarize(planWith(held(1, old), held(2, old), held(4, moved), held(5, moved))), [
    '1: its former members have a majority of their own: plan again when it has a leader',
  ]);
});

t.test('names a shard if the step of its neighbour deletes only some of its former members', async (t) => {
  const target = createShard(2, 'c-', 2, [4, 5, 6]);
  const source = freeze(createShard(1, '-c', 3, [4, 5, 6]), target);
  const [whole, left] = [createShard(1, '-', 1, [1, 2, 3]), createShard(1, '-c', 2, [1, 2, 3])];
  const replicas = [held(1, whole), held(2, left), held(3, left), ...serving(source), ...serving(target)];
  t.strictSame(
    summarize(
      plan([source, createShard(2, 'c-', 3, [4, 5, 6])], replicas, { liveStoreIds: new Set([1, 2, 3, 4, 5, 6]) }),
    ),
    ['renew 2@4 as 2:c-', '1: its former members have a majority of their own: plan again when its merge has ended'],
  );
});

t.test('restarts a shard whose majority depends on a forked member', async (t) => {
  const whole = createShard(1, '-', 1, [1, 2, 3]);
  const forked = held(3, createShard(1, '-c', 2, [1, 2, 3]));
  const found = plan([whole], [held(1, whole, { isServing: true }), held(2, whole, { unusable: true }), forked]);
  t.strictSame(summarize(found), ['restart 1@1 as 1:-']);
  t.strictSame(found.recoveries[0]?.record.range?.discards, [{ storeId: 3, shardId: 1, replicaId: 13 }]);
});

t.test('does not thaw a source while its target may still absorb it', async (t) => {
  const target = createShard(1, '-c', 1, [1, 2, 4]);
  const source = freeze(createShard(2, 'c-', 2, [1, 2, 4]), target);
  const electing = [held(1, target), held(2, target)];
  t.strictSame(summarize(plan([target, source], [...electing, ...serving(source).slice(0, 2)])), []);
  t.strictSame(summarize(plan([target, source], [...electing, held(1, source), held(2, source, { unusable: true })])), [
    '2: shard 1 may still absorb it: plan again when that has a leader',
  ]);
});

function describeConflict(shardId: number, rivalId: number): string {
  return `${shardId}: shard ${rivalId} also has its keys: plan again when their elections and merges have ended`;
}

t.test('is not empty while a shard that only the source of an open merge displaces still serves', async (t) => {
  const [old, left] = [createShard(1, '-e', 2, [4, 5, 6]), createShard(2, '-c', 3, [1, 2, 3])];
  const target = createShard(4, 'e-', 2, [1, 2, 3]);
  const source = freeze(createShard(3, 'c-e', 4, [1, 2, 3]), target);
  const others = [...serving(old), held(1, left), held(2, left), ...serving(target)];
  const planWith = (shard: ShardRecord): RangePlan =>
    plan([left, shard, target], [...others, ...serving(shard)], { liveStoreIds: new Set([1, 2, 3, 4, 5, 6]) });
  t.strictSame(summarize(planWith(source)), [describeConflict(1, 2)]);
  const thawed = planWith(createShard(3, 'c-e', 5, [1, 2, 3]));
  t.strictSame(summarize(thawed), ['renew 3@1 as 3:c-e']);
  t.strictSame(
    thawed.recoveries[0]?.record.range?.discards.map(({ replicaId }) => replicaId),
    [14, 15, 16],
  );
});

t.test('is not empty while an electing shard has the keys of another shard with a majority', async (t) => {
  const [whole, half] = [createShard(1, '-', 1, [1, 2, 3]), createShard(2, 'c-', 2, [4, 5, 6])];
  const liveStoreIds = new Set([1, 2, 3, 4, 5, 6]);
  const summarizeWith = (...rival: SurvivingReplica[]): string[] =>
    summarize(plan([whole, half], [held(1, whole), ...rival], { liveStoreIds }));
  t.strictSame(summarizeWith(...serving(half)), [describeConflict(1, 2)]);
  t.strictSame(summarizeWith(held(4, half)), [describeConflict(1, 2), describeConflict(2, 1)]);
});

t.test('restarts a lost source and its target if each waits for the other', async (t) => {
  const target = createShard(2, 'c-', 2, [1, 2, 3]);
  const source = freeze(createShard(1, '-c', 3, [1, 2, 3]), target);
  const unsplit = [1, 2].map((storeId) => held(storeId, createShard(1, '-', 1, [1, 2, 3]), { unusable: true }));
  t.strictSame(summarize(plan([source, target], [...unsplit, held(3, source), held(3, target)])), [
    'restart 2@3 as new:c-',
    'restart 1@3 as 1:-c',
  ]);
});

t.test('keeps an earlier choice until its store is lost too', async (t) => {
  const shard = createShard(1, '-', 1, [1, 2, 4, 5]);
  const pending = plan([shard], [held(1, shard)]).recoveries.map(({ record }) => record);
  const better = held(2, shard, { lastIndex: 9 });
  t.strictSame(summarize(plan([shard], [held(1, shard), better], { pending })), []);
  const second = plan([shard], [better], { pending, liveStoreIds: new Set([2, 3]) });
  t.strictSame(summarize(second), ['restart 1@2 as 1:-']);
  t.strictSame(second.recoveries[0]?.record.epoch, { confVer: 2_000_001, version: 2_000_001 });
});

function leftBehind(storeId: number, shard: Shard, lastIndex = 0): SurvivingReplica {
  return held(storeId, shard, { lastIndex, appliedIndex: lastIndex, isRemnant: true, hasOwnPosition: true });
}

t.test('a remnant wins against a replica only if its position is known to be later', async (t) => {
  const shard = createShard(1, '-', 1, [1, 2, 4, 5]);
  const replica = held(1, shard, { lastIndex: 8, appliedIndex: 8 });
  t.strictSame(summarize(plan([shard], [replica, leftBehind(2, shard, 9)])), ['restart 1@2 as new:-']);
  t.strictSame(summarize(plan([shard], [replica, leftBehind(2, shard, 8)])), ['restart 1@1 as 1:-']);
  const ofOldRelease = held(2, shard, { lastIndex: 9, isRemnant: true });
  t.strictSame(summarize(plan([shard], [replica, ofOldRelease])), ['restart 1@1 as 1:-']);
});

t.test('a remnant of the merged shard displaces a frozen source that has a majority', async (t) => {
  const source = freeze(createShard(2, 'c-', 2, [1, 2, 4]), createShard(1, '-c', 1, [1, 2, 4]));
  const merged = createShard(1, '-', 3, [3, 4, 5]);
  const found = plan([merged], [...serving(source).slice(0, 2), leftBehind(3, merged)]);
  t.strictSame(summarize(found), ['restart 1@3 as new:-']);
  t.strictSame(
    found.recoveries[0]?.deletes.map(({ replica }) => replica.replicaId),
    [21, 22],
  );
});

t.test('waits for a lagging member of a healthy shard that has the newest copy of other keys', async (t) => {
  const whole = createShard(1, '-', 1, [1, 2, 3, 6]);
  const left = createShard(1, '-c', 2, [1, 2, 3]);
  const leaders = [1, 2].map((storeId) => held(storeId, left, { appliedIndex: 12, isServing: storeId === 1 }));
  const replicas = [...leaders, held(3, whole, { appliedIndex: 9, lastIndex: 9 }), leftBehind(6, whole, 7)];
  t.strictSame(summarize(plan([left], replicas)), [
    '1: its replica on store 3 has the newest copy of the range c to end: plan again when that has caught up',
  ]);
});

t.test('the half of a split that was never committed loses to the change that replaced it', async (t) => {
  const stores = [1, 2, 4, 5];
  const committed = held(1, createShard(1, '-d', 2, stores), { lastTerm: 7 });
  const forced = [held(2, createShard(1, '-b', 2, stores), { lastTerm: 6 }), held(2, createShard(2, 'b-', 2, stores))];
  t.strictSame(summarize(plan([], [committed, ...forced])), ['restart 2@2 as new:d-', 'restart 1@1 as 1:-d']);
});

/** Returns the shard whose step goes beyond the plan for the first survey. */
function findExcess(records: ShardRecord[], first: SurvivingReplica[], second: SurvivingReplica[]): number | undefined {
  return finish(findUnconfirmed(plan(records, first).recoveries, plan(records, second).recoveries))?.shard.shardId;
}

t.test('a later plan may give up only what the confirmed one names', async (t) => {
  const left = createShard(1, '-c', 1, [1, 2, 4, 5]);
  const right = createShard(2, 'c-', 1, [1, 2, 4]);
  const [best, older] = [held(1, left, { lastIndex: 9 }), held(2, left, { lastIndex: 7, appliedIndex: 7 })];
  const healthy = serving(right).slice(0, 2);
  const check = (...later: SurvivingReplica[]) => findExcess([left, right], [best, older, ...healthy], later);
  const corrupt = ({ storeId, replica }: SurvivingReplica) => ({ storeId, replica: { ...replica, unusable: true } });
  const halves = [createShard(1, '-b', 2, [1, 2, 4, 5]), createShard(3, 'b-c', 2, [1, 2, 4, 5])];
  t.equal(check(best, older, ...healthy), undefined, 'the same plan');
  t.equal(check(...halves.map((half) => held(1, half)), older, ...healthy), undefined, 'a split in a named log');
  t.equal(check(best, leftBehind(2, left, 7), ...healthy), undefined, 'a named replica became a remnant');
  t.equal(check(best, older, held(1, right), corrupt(held(2, right))), 2, 'another shard lost its majority');
  t.equal(check(corrupt(best), older, ...healthy), 1, 'the kept replica became corrupt');
  t.equal(check(best, older, leftBehind(3, createShard(1, '-c', 1, [3])), ...healthy), 1, 'another copy appeared');
  t.equal(check(best, ...halves.map((half) => held(2, half)), ...healthy), 3, 'no named log can have split this');
});

t.test('a confirmed renewal allows no restart, and a new timeline needs a confirmation', async (t) => {
  const shard = createShard(1, '-', 1, [1, 2, 4]);
  const later = createShard(1, '-', 2, [1, 2, 4]);
  const healthy = serving(shard).slice(0, 2);
  t.equal(findExcess([later], healthy, healthy), undefined);
  t.equal(findExcess([later], healthy, [held(1, shard), held(2, shard, { unusable: true })]), 1);
  t.equal(findExcess([later], [held(1, shard), held(2, shard)], healthy), 1);
});

t.test('names the keys of a hash keyspace by their slots', async (t) => {
  const left = { ...createShard(1, '-c', 1, [1, 2, 3]), endKey: Buffer.of(0x80, 0) };
  const keyspaces = [{ keyspaceId: 1, phase: 'ready', partitioning: Partitioning.HASH }] as const;
  t.strictSame(summarize(plan([left], serving(left), { keyspaces })), [
    '0: no usable replica is left of slots 8192-16383',
  ]);
});

t.test('says where a quarantined replica has the keys of which no usable one is left', async (t) => {
  const shard = createShard(1, '-', 1, [1, 2, 3]);
  const replicas = [1, 2, 3].map((storeId) => held(storeId, shard, { unusable: true }));
  t.strictSame(summarize(plan([shard], replicas)), [
    '1: no usable replica is left, but store 1 has a quarantined one: salvage it, or end its quarantine',
  ]);
});

t.test('names the keys of which nothing is left', async (t) => {
  const left = createShard(1, '-c', 1, [1, 2, 3]);
  t.strictSame(summarize(plan([left, createShard(2, 'c-', 1, [4, 5])], serving(left))), [
    '2: no usable replica is left',
  ]);
  t.strictSame(summarize(plan([left], serving(left))), ['0: no usable replica is left of the range c to end']);
});

/** Returns the shards after a random split, move or step of a merge. `newId` is above all ids so far. */
function evolve(shards: readonly ShardRecord[], random: Prng, newId: number): readonly ShardRecord[] {
  const pick = <T>(items: readonly T[]): T => must(items[random.int(0, items.length - 1)], 'a choice');
  const replace = (old: readonly ShardRecord[], ...next: ShardRecord[]): ShardRecord[] =>
    [...shards.filter((one) => !old.includes(one)), ...next].sort((a, b) => a.startKey.compare(b.startKey));
  const shard = pick(shards);
  const raised = { ...shard, epoch: { ...shard.epoch, version: shard.epoch.version + 1 } };
  const into = shard.merge?.into;
  if (into !== undefined) {
    const target = shards.find(({ shardId, epoch }) => shardId === into.shardId && epoch === into.epoch);
    if (target === undefined)
      return replace([shard], { ...raised, merge: { merged: [], ...shard.merge, into: undefined } });
    const [left, right] = into.isTargetLeft === true ? [target, shard] : [shard, target];
    const epoch = { ...target.epoch, version: mergeVersion(shard, into) };
    const merge = { into: undefined, merged: [], marks: markMerge(left, right, epoch.version) };
    return replace([left, right], { ...target, startKey: left.startKey, endKey: right.endKey, epoch, merge });
  }
  const inside = keys.filter((key) => has(shard, key)).slice(1);
  if (inside.length > 0 && random.chance(0.4)) {
    const key = Buffer.from(pick(inside));
    const replicas = shard.replicas.map((one) => ({ ...one, replicaId: 10 * newId + one.storeId }));
    const right = { ...raised, shardId: newId, startKey: key, replicas, merge: markSplit(shard, 'startMark') };
    return replace([shard], { ...raised, endKey: key, merge: markSplit(shard, 'endMark') }, right);
  }
  const target = shards[shards.indexOf(shard) + pick([-1, 1])];
  if (target !== undefined && !isFrozen(target) && random.chance(0.7)) return replace([shard], freeze(raised, target));
  const storeId = pick(storeIds.filter((id) => replicaOn(shard, id) === undefined));
  const replicas = [...shard.replicas.slice(1), { replicaId: 10 * newId, storeId, role: ReplicaRole.VOTER }];
  return replace([shard], { ...shard, replicas, epoch: { ...shard.epoch, confVer: shard.epoch.confVer + 1 } });
}

/** Leaves placement and each surviving store at a random moment of a random history. */
function createDisaster(random: Prng) {
  const history: (readonly ShardRecord[])[] = [[createShard(1, '-', 1, [1, 2, 3])]];
  for (let left = random.int(1, 20); left > 0; left--)
    history.push(evolve(history.at(-1) ?? [], random, history.length + 1));
  const pickMoment = (): readonly ShardRecord[] =>
    history.at(random.chance(0.3) ? -1 : random.int(0, history.length - 1)) ?? [];
  const live = storeIds.filter(() => random.chance(0.75));
  const copies = live.flatMap((storeId) =>
    pickMoment().flatMap((shard) =>
      replicaOn(shard, storeId) === undefined
        ? []
        : [{ ...held(storeId, shard, { appliedIndex: shard.epoch.version + shard.epoch.confVer }), shard }],
    ),
  );
  const isHeld = ({ replicaId }: { replicaId: number }): boolean =>
    copies.some(({ replica }) => replica.replicaId === replicaId);
  const leaders: ShardRecord[] = [];
  const tombstones: SurvivingReplica[] = [];
  for (const shardId of new Set(history.flat().map((shard) => shard.shardId))) {
    const own = copies.filter(({ shard }) => shard.shardId === shardId);
    const newest = history.flat().findLast((shard) => own.some((copy) => copy.shard === shard));
    if (newest !== undefined && newest.replicas.filter(isHeld).length >= 2) leaders.push(newest);
    for (const storeId of live.filter((id) => own.every((copy) => copy.storeId !== id)))
      tombstones.push({
        storeId,
        replica: SurveyedReplica.fromPartial({ replicaId: 999, shard: { shardId }, unusable: true }),
      });
  }
  for (const { replica, shard } of copies) replica.isServing = leaders.includes(shard);
  return {
    history,
    copies,
    leaders,
    records: pickMoment(),
    replicas: [...copies, ...tombstones],
    liveStoreIds: new Set(live),
  };
}

/** Checks the plan for a disaster, and returns the kinds of its steps. */
function checkPlan({
  history,
  copies,
  leaders,
  records,
  replicas,
  liveStoreIds,
}: ReturnType<typeof createDisaster>): string[] {
  const found = plan(records, replicas, { liveStoreIds });
  const reordered = plan(records.toReversed(), replicas.toReversed(), { liveStoreIds });
  assert(JSON.stringify(found) === JSON.stringify(reordered), 'the order of the responses does not matter');
  const steps = assignIds(
    found.recoveries.map(({ record }) => record),
    1_000,
  ).map((record) => {
    const range = must(record.range, 'a range');
    const source = must(
      copies.find(({ replica }) => replica.replicaId === range.from.replicaId),
      'a copy',
    ).shard;
    return { record, ...range, source, results: listParts(record, range, Partitioning.RANGE) };
  });
  const restarts = steps.filter(({ action }) => action.kind === 'restart');
  const discarded = steps.flatMap(({ discards }) => discards);
  const isFormer = ({ shardId, replicaId }: { shardId: number; replicaId: number }): boolean =>
    leaders.some((shard) => shard.shardId === shardId && shard.replicas.every((one) => one.replicaId !== replicaId));
  const ended = [...restarts.map(({ from }) => from), ...discarded.filter((one) => !isFormer(one))].map(
    ({ shardId }) => shardId,
  );
  const untouched = leaders.filter(
    ({ shardId }) => !ended.includes(shardId) && steps.every(({ from }) => from.shardId !== shardId),
  );
  const results = steps.flatMap((step) => step.results);
  const groups = finish(findGroups({ records, replicas, liveStoreIds, isSuperseded: () => false }));
  const isOpen = ({ merge }: Shard): boolean =>
    groups.some(
      ({ shard, status }) =>
        status !== 'lost' && shard.shardId === merge?.into?.shardId && !isPastEpoch(shard, merge.into.epoch),
    );
  const isNamed = ({ shardId }: Shard): boolean =>
    found.unrecoverable.some((one) => one.shardId === shardId && one.reason.includes('plan again'));
  // No step can delete a shard for the source of an open merge, so the plan must name it for the next one.
  const isLeftOver = (shard: ShardRecord): boolean =>
    isNamed(shard) &&
    untouched.some((other) => isOpen(other) && other.epoch.version > shard.epoch.version && shareKey(shard, other));
  const after = [...results, ...untouched.filter((shard) => !isFrozen(shard) && !isLeftOver(shard))];
  assert(new Set(after.map(({ shardId }) => shardId)).size === after.length, 'ids stay unique');
  for (const shard of leaders.filter((one) => history.at(-1)?.includes(one)))
    assert(!ended.includes(shard.shardId), 'a current shard with a majority is not harmed');

  const withStatus = (status: string): SurveyedGroup[] => groups.filter((group) => group.status === status);
  const waiting = [...untouched.filter(isFrozen), ...withStatus('electing').map(({ shard }) => shard)];
  const lostCopies = withStatus('lost').flatMap((group) => group.copies.map(({ shard }) => shard));
  const isPostponed = found.unrecoverable.some(({ reason }) => reason.includes('plan again'));
  const formerIds = copies
    .map(({ shard: { shardId }, replica: { replicaId } }) => ({ shardId, replicaId }))
    .filter(
      (one) =>
        isFormer(one) &&
        [...discarded, ...restarts.map(({ from }) => from)].every(({ replicaId }) => replicaId !== one.replicaId),
    )
    .map(({ replicaId }) => replicaId);
  for (const { shard } of copies.filter(({ replica }) => formerIds.includes(replica.replicaId)))
    assert(
      isNamed(shard) || shard.replicas.filter(({ replicaId }) => formerIds.includes(replicaId)).length < 2,
      'former members keep no majority of their own',
    );
  const electing = withStatus('electing').flatMap(({ shard }) => (ended.includes(shard.shardId) ? [] : shard));
  const mayServe = [...results, ...untouched, ...electing].filter((shard) => !isFrozen(shard) || isOpen(shard));
  const unnamed = mayServe.filter((shard) => !isNamed(shard));
  assert(
    unnamed.every((a) => unnamed.every((b) => a.shardId === b.shardId || !shareKey(a, b))),
    'the plan names one of any two shards that may serve a key afterwards',
  );
  for (const key of keys) {
    const [owner, ...others] = after.filter((shard) => has(shard, key));
    assert(others.length === 0, 'no key has two shards');
    // A merge that can still commit is decided within seconds, and the next plan covers its keys.
    if (untouched.some((shard) => has(shard, key) && isOpen(shard))) {
      assert(!restarts.some((step) => step.results.some((shard) => has(shard, key))), 'an open merge keeps its keys');
      continue;
    }
    if (owner === undefined) {
      if (waiting.some((shard) => has(shard, key))) continue;
      assert(isPostponed || ![...lostCopies, ...leaders].some((shard) => has(shard, key)), 'a surviving key is served');
      assert(found.unrecoverable.length > 0, 'a lost key is reported');
      continue;
    }
    const versions = (shards: readonly ShardRecord[]): number[] =>
      shards.filter((shard) => has(shard, key)).map(({ epoch }) => epoch.version);
    const known = versions([...records, ...copies.map(({ shard }) => shard)]);
    assert((owner.epoch?.version ?? 0) >= Math.max(...known), 'the owner has the last version of its keys');
    const restart = restarts.find((step) => step.results.includes(owner));
    if (restart !== undefined) {
      assert(has(restart.source, key), 'a replica supplies only its own keys');
      assert(restart.source.epoch.version >= Math.max(...versions(lostCopies)), 'the latest copy is chosen');
    }
    for (const frozen of leaders.filter((shard) => has(shard, key) && shard.shardId !== owner.shardId))
      assert(
        !results.some((shard) => provesAbort(shard, frozen)),
        'no mark thaws a source whose keys another shard has',
      );
    const step = steps.find((one) => one.results.includes(owner));
    for (const other of restarts.filter((one) => one !== step && has(one.source, key)))
      assert(
        step === undefined || mustWaitFor(step.record, other.record),
        'no step destroys a replica that another needs',
      );
  }
  return steps.flatMap(({ action, parts, discards }) => [
    action.kind,
    ...(parts.length > 1 ? ['divide'] : []),
    ...discards.map(() => 'discard'),
  ]);
}

t.test('after any history of splits, merges and moves, each surviving key gets exactly one shard', async (t) => {
  const random = createRandom();
  const kinds = new Set<string>();
  // A division is rare, so some seeds need further rounds to reach one.
  for (let round = 0; round < (kinds.has('divide') ? rounds(3_000) : 30_000); round++) {
    const disaster = createDisaster(random);
    try {
      for (const kind of checkPlan(disaster)) kinds.add(kind);
    } catch (error) {
      const { records, replicas, copies, liveStoreIds } = disaster;
      for (const shard of records) t.comment('record', printShard(shard));
      for (const { storeId, shard, replica } of copies)
        t.comment('store', storeId, printShard(shard), replica.isServing);
      t.comment(summarize(plan(records, replicas, { liveStoreIds })).join('; '));
      throw error;
    }
  }
  t.strictSame([...kinds].sort(), ['discard', 'divide', 'renew', 'restart']);
});
