import t from 'tap';
import { newOperator } from '../../../placement/operators/operator.js';
import { findQuorumLoss } from '../../../placement/operators/quorum_check.js';
import type { Step } from '../../../placement/operators/step.js';
import { finish } from '../../../placement/paced_work.js';
import { examineStop } from '../../../placement/planning/examine_stop.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { StopCheck } from '../../../src/gen/skerry/v1/admin.js';
import { stopObstaclesMax } from '../../../src/model/stop_check.js';
import { assertMatch } from '../../support/assertions.js';
import { listSeeds } from '../../support/seeds.js';
import { type FixedView, fixedView, nowMs, type ReplicaSpec, type StoreSpec } from '../support/fixed_view.js';

const three: ReplicaSpec = { 1: 'v', 2: 'v', 3: 'v' };

function oneShard(
  replicas: ReplicaSpec,
  stores: Readonly<Record<number, StoreSpec>> = {},
  replicaCount = 3,
): FixedView {
  return fixedView({ stores: [1, 2, 3, 4, 5].map((id) => stores[id] ?? {}), shards: [{ replicas }], replicaCount });
}

function check({ view, operators }: FixedView, ...storeIds: number[]): StopCheck {
  return finish(examineStop(view, operators, new Set(storeIds)));
}

function startOperator({ operators }: FixedView, ...steps: Step[]): void {
  operators.add(newOperator(7, { shardId: 1, kind: 'test', source: 'admin', steps, reason: '' }, nowMs));
}

t.test('stores are safe to stop exactly if the working voters are a majority in both halves', async (t) => {
  const faults: readonly StoreSpec[] = [
    ...(['lost', 'mute', 'silent', 'down', 'maintenance', 'draining', 'tombstone'] as const).map((state) => ({
      state,
    })),
    { diskStalled: true },
  ];
  const marks = ['v', 'v', 'v', 'v', 'v', 'v!', 'vx', 'l', 'i', 'i!', 'o', ''];
  const verdicts = { safe: 0, unsafe: 0 };
  const wrong: object[] = [];
  for (const seed of listSeeds(2)) {
    const prng = new Prng(seed);
    const pick = <T>(items: readonly T[]): T => must(items[prng.nextU32() % items.length], 'an item');
    for (let round = 0; round < 500; round++) {
      // Store 1 leads, so that the shard has a report.
      const replicas: Record<number, string> = { 1: 'v' };
      const stores: Record<number, StoreSpec> = {};
      for (const storeId of [2, 3, 4, 5]) {
        const mark = pick(marks);
        if (mark !== '') replicas[storeId] = mark;
        if (mark !== 'vx' && pick([true, false, false, false])) stores[storeId] = pick(faults);
      }
      const stopped = [...new Set([pick([1, 2, 3]), pick([1, 2, 3])].slice(pick([0, 1, 1])))];
      const works = (id: number): boolean => !stopped.includes(id) && !(id in stores) && replicas[id]?.length === 1;
      const halves = [/[vi]/, /[vo]/].map((roles) => [1, 2, 3, 4, 5].filter((id) => roles.test(replicas[id] ?? '')));
      const isVoter = halves.some((half) => half.some((id) => stopped.includes(id)));
      const isSafe = !isVoter || halves.every((half) => 2 * half.filter(works).length > half.length);
      verdicts[isSafe ? 'safe' : 'unsafe']++;
      const fixed = oneShard(replicas, stores);
      if (check(fixed, ...stopped).safe !== isSafe) wrong.push({ seed, replicas, stores, stopped, isSafe });
    }
  }
  t.strictSame(wrong.slice(0, 3), []);
  t.ok(Math.min(verdicts.safe, verdicts.unsafe) > 100, 'both verdicts are common');
});

t.test('a risk names its shard and its cause', async (t) => {
  const cases: [FixedView, string, RegExp][] = [
    [
      oneShard(three, { 3: { state: 'lost' } }),
      'NO_MAJORITY',
      /^shard 1 would keep 1 of 3 voters: store 3 is not conn/,
    ],
    [oneShard(three, { 3: { state: 'maintenance' } }), 'NO_MAJORITY', /store 3 is in maintenance/],
    [oneShard({ ...three, 3: 'v!' }), 'NO_MAJORITY', /the replica on store 3 is catching up/],
    [oneShard({ ...three, 3: 'vx' }), 'NO_MAJORITY', /the replica on store 3 is quarantined/],
    [oneShard({ ...three, 3: 'o!', 4: 'i' }), 'NO_MAJORITY', /in the old half/],
    [oneShard(three, { 1: { state: 'lost' } }), 'NOT_KNOWN_YET', /no known leader/],
    [oneShard({ 2: 'v' }, {}, 1), 'TOO_FEW_VOTERS', /has 1 voter, on store 2, and would keep 0/],
    [oneShard({ 1: 'v', 2: 'v', 3: 'l' }, {}, 2), 'TOO_FEW_VOTERS', /has 2 voters/],
    // Placement is about to add the third voter.
    [oneShard({ 1: 'v', 2: 'v' }), 'NO_MAJORITY', /would keep 1 of 2 voters$/],
  ];
  for (const [fixed, reason, message] of cases)
    assertMatch(t, check(fixed, 2), { safe: false, risks: [{ shardId: 1, reason, message }] }, String(message));
});

t.test('a shard is at risk until it has reported its present replicas and keys', async (t) => {
  const unreported = fixedView({ stores: [{}, {}, {}], shards: [{ replicas: three, leader: 0 }] });
  unreported.view.leaders.set(1, { leaderReplicaId: 101, leaderStoreId: 1, term: 6 });
  const expected = { safe: false, stuckLeaders: 0, risks: [{ reason: 'NOT_KNOWN_YET' }] };
  assertMatch(t, check(unreported, 1), expected, 'a new placement leader knows only the leader');
  const split = oneShard(three);
  split.state.shards.put({ ...must(split.shards[0], 'a shard'), epoch: { confVer: 1, version: 2 } });
  assertMatch(t, check(split, 2), expected);
});

t.test('the result of a running operator needs a majority too', async (t) => {
  const shrinking = oneShard(three);
  startOperator(shrinking, { kind: 'removePeer', storeId: 3, replicaId: 103 });
  assertMatch(t, check(shrinking, 2), { risks: [{ message: /1 of 2 voters after operator 7/ }] });
  const moving = oneShard({ ...three, 4: 'l!' });
  startOperator(moving, { kind: 'enterJoint', promote: [4], remove: [3] }, { kind: 'leaveJoint' });
  t.equal(check(moving, 2).safe, true);
  t.equal(check(moving, 2, 4).safe, false);
});

t.test('no change of voters makes a shard depend on a store in maintenance', async (t) => {
  const findLoss = (replicas: ReplicaSpec, promote: number[], remove: number[]): string | undefined => {
    const { view, shards } = oneShard(replicas, { 2: { state: 'maintenance' } });
    return findQuorumLoss(view, must(shards[0], 'a shard'), { promote, remove })?.reason;
  };
  t.match(findLoss(three, [], [3]), /store 2 are down, behind or in maintenance/);
  t.match(findLoss({ 1: 'v', 2: 'l' }, [2], []), /in maintenance/);
  t.equal(findLoss(three, [4], [3]), undefined);
  t.equal(findLoss({ 2: 'v', 3: 'l' }, [3], []), undefined, 'a shard that already depends on it can grow');
});

t.test('the lists are bounded, and begin with the risks that waiting does not end', async (t) => {
  const shards = [
    ...Array.from({ length: 30 }, () => ({ replicas: three })),
    { replicas: { 1: 'v' }, target: { voters: 1 } },
  ];
  const result = check(fixedView({ stores: [{}, { diskFull: true }, { state: 'down' }], shards }), 1);
  assertMatch(t, result, { shardsAtRisk: 31, leaders: 31, stuckLeaders: 31 });
  t.strictSame([result.risks.length, result.stuck.length], [stopObstaclesMax, stopObstaclesMax]);
  assertMatch(t, result.risks[0], { shardId: 31, reason: 'TOO_FEW_VOTERS' });
});
