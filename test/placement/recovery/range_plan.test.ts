import t from 'tap';
import { finish } from '../../../placement/paced_work.js';
import { GapTable } from '../../../placement/state/tables/gap_table.js';
import { findUnconfirmed } from '../../../placement/recovery/confirmed_plan.js';
import { type RangePlan } from '../../../placement/recovery/range_plan.js';
import { listLeavingIds } from '../../../placement/recovery/range_records.js';
import { type SurvivingReplica } from '../../../placement/recovery/shard_groups.js';
import { type ShardRecord } from '../../../placement/state/state_records.js';
import { must } from '../../../src/base/assert.js';
import { Partitioning, ReplicaRole, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { initialPosition } from '../../../src/model/initial_position.js';
import { createShard, freeze, held, leftBehind, plan, serving, summarize } from './surveys.js';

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

t.test('a voter cannot be created on a store that keeps a contradicted replica of its shard', async (t) => {
  const shard = createShard(1, '-', 1, [1, 2, 3]);
  const former = held(3, shard, { replicaId: 9, unusable: true });
  const replicas = [held(1, shard), held(2, shard, { unusable: true }), former];
  t.strictSame(summarize(plan([shard], replicas)), [], 'a corrupt one makes way');
  const isContradicted = (replicaId: number): boolean => replicaId === 9;
  t.strictSame(summarize(plan([shard], replicas, { isContradicted })), ['restart 1@1 as 1:-']);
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
  const { recoveries } = plan([left, right], replicas, { liveStoreIds: new Set([1, 2, 3, 4, 5]) });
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
    plan([moved], replicas, { liveStoreIds: new Set([1, 2, 3, 4, 5]) });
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
