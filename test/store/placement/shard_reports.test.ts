import t from 'tap';
import type { GroupStatus } from '../../../src/consensus/host/host.js';
import { catchingUpShardsMax, partialSizeMin } from '../../../store/limits.js';
import type { Replicas } from '../../../store/replicas/replicas.js';
import { ShardReports } from '../../../store/placement/shard_reports.js';
import { assertMatch } from '../../support/assertions.js';
import { StoreWorld } from '../support/store_world.js';

type Progress = GroupStatus['progress'][number];

/**
 * A store that leads some shards. Each has a follower (replica 2) and a learner (replica 3) with the given
 * progress.
 */
class LedShards {
  readonly learnerMatch = new Map<number, number>();
  version = 1;
  appliedTerm = 1;
  isFollowerActive = true;
  learnerState: Progress['state'] = 'replicate';

  constructor(count: number) {
    for (let shardId = 1; shardId <= count; shardId++) this.learnerMatch.set(shardId, 0);
  }

  replicas(): Replicas {
    const machine = (shardId: number): unknown => ({
      shardId,
      replicaId: 1,
      phase: 'normal',
      applied: { index: 9, term: this.appliedTerm },
      state: { mirror: null },
      shard: { shardId, epoch: { confVer: 2, version: this.version } },
      readCount: 0,
      writeCount: 0,
    });
    const ids = [...this.learnerMatch.keys()];
    const group = (shardId: number): unknown => ({
      isLeader: () => true,
      isMembershipCommitted: () => true,
      status: () => ({
        groupId: shardId,
        replicaId: 1,
        term: 1,
        commit: 9,
        lastIndex: 9,
        progress: this.#progress(shardId),
      }),
    });
    return { machine, group, quarantined: () => [].values(), machines: () => ids.map(machine).values() } as never;
  }

  #progress(shardId: number): Progress[] {
    const of = (replicaId: number, match: number): Progress => ({
      replicaId,
      match,
      next: match + 1,
      state: match === 0 ? 'snapshot' : replicaId === 3 ? this.learnerState : 'replicate',
      recentActive: replicaId !== 2 || this.isFollowerActive,
      learner: replicaId === 3,
    });
    // The leader's own sync is behind the commit.
    return [of(1, 8), of(2, 9), of(3, this.learnerMatch.get(shardId) ?? 0)];
  }
}

const runtime = { nowMs: (): number => 0 };

function pendingOf(reports: ShardReports): [shardId: number, pending: boolean][] {
  return reports
    .take(10_000)
    .shards.map(({ shard, progress }) => [shard?.shardId ?? 0, progress.some((p) => p.pending)]);
}

t.test('a new leader reports a changed membership only after an entry of its own term', async (t) => {
  const led = new LedShards(1);
  const reports = new ShardReports(led.replicas(), runtime);
  reports.reset();
  led.appliedTerm = 0;
  t.strictSame(pendingOf(reports), []);
  led.appliedTerm = 1;
  t.strictSame(pendingOf(reports), [[1, true]]);
});

for (const state of ['replicate', 'probe'] as const) {
  t.test(`a replica that lacks committed entries is pending in the state ${state}, however few they are`, async (t) => {
    const led = new LedShards(2);
    led.learnerState = state;
    led.learnerMatch.set(1, 8).set(2, 9);
    const reports = new ShardReports(led.replicas(), runtime);
    reports.reset();
    t.strictSame(pendingOf(reports), [
      [1, true],
      [2, false],
    ]);
  });
}

t.test('a replica that caught up is reported once, at the next short interval', (t) => {
  const led = new LedShards(3);
  const reports = new ShardReports(led.replicas(), runtime);
  reports.reset();
  t.strictSame(pendingOf(reports).length, 3);
  reports.checkCatchingUp();
  t.notOk(reports.pending, 'nothing changed');
  led.learnerMatch.set(2, 9);
  reports.checkCatchingUp();
  t.strictSame(pendingOf(reports), [[2, false]]);
  led.learnerMatch.set(1, 9);
  led.learnerMatch.set(3, 9);
  reports.checkCatchingUp();
  t.strictSame(pendingOf(reports), [
    [1, false],
    [3, false],
  ]);
  reports.checkCatchingUp();
  t.notOk(reports.pending);
  t.end();
});

for (const responds of [true, false]) {
  t.test(
    `a replica that is inactive at every report ${responds ? 'but responds in between is up' : 'and in between is down'}`,
    (t) => {
      const led = new LedShards(1);
      led.learnerMatch.set(1, 9);
      let nowMs = 0;
      const reports = new ShardReports(led.replicas(), { nowMs: () => nowMs });
      reports.reset();
      let isDown = false;
      for (; nowMs <= 10_000; nowMs += 100) {
        led.isFollowerActive = responds && nowMs % 1_000 >= 200;
        if (nowMs % 1_000 === 0) reports.checkProgress();
        reports.checkCatchingUp();
        isDown ||= reports.take(10).shards.some(({ progress }) => progress.some(({ down }) => down));
      }
      t.equal(isDown, !responds);
      t.end();
    },
  );
}

t.test('each check covers a limited number of shards, and the next continues with the rest', (t) => {
  const led = new LedShards(catchingUpShardsMax + 10);
  const reports = new ShardReports(led.replicas(), runtime);
  reports.reset();
  pendingOf(reports);
  for (const shardId of led.learnerMatch.keys()) led.learnerMatch.set(shardId, 9);
  reports.checkCatchingUp();
  t.equal(pendingOf(reports).length, catchingUpShardsMax);
  reports.checkCatchingUp();
  t.equal(pendingOf(reports).length, 10);
  t.end();
});

t.test('a small shard whose keys were deleted is reported, so that placement does not split it', (t) => {
  const reports = new ShardReports(new LedShards(1).replicas(), runtime);
  reports.reset();
  reports.setSize(1, { bytes: 3_000, keys: 153 });
  pendingOf(reports);
  reports.setSize(1, { bytes: 2_900, keys: 150 });
  t.notOk(reports.pending, 'a few keys of many are none');
  reports.setSize(1, { bytes: 0, keys: 0 });
  t.equal(reports.take(10).shards[0]?.approximateKeys, 0);
  t.end();
});

t.test('a change of a few keys in a small shard is reported once the size is stable', (t) => {
  const reports = new ShardReports(new LedShards(1).replicas(), runtime);
  const reportedKeys = (keys: number): number[] => {
    reports.setSize(1, { bytes: 20 * keys, keys });
    return reports.take(10).shards.map((shard) => shard.approximateKeys);
  };
  t.strictSame([0, 3, 5, 5, 5].map(reportedKeys), [[0], [], [], [5], []], 'keys that were added');
  t.strictSame([0, 0, 0].map(reportedKeys), [[], [0], []], 'keys that were deleted');
  t.strictSame([1_000, 1_005, 1_005].map(reportedKeys), [[1_000], [], []], 'a large shard still ignores a few keys');
  t.end();
});

t.test('placement learns the size of a shard that received a single key', async (t) => {
  const world = await StoreWorld.start(1);
  t.teardown(() => world.close());
  const { engine } = world.store(1).store.replicas;
  let size = { bytes: 0, keys: 0, complete: true };
  engine.approximateSize = () => Promise.resolve(size);
  await world.create(world.shard(1, [1]));
  await world.leaderOf(1);
  await world.clock.advance(5_000);
  size = { bytes: 20, keys: 1, complete: true };
  await world.clock.advance(5_000);
  assertMatch(t, world.placement.reports.get(1), { approximateBytes: 20, approximateKeys: 1 });
});

t.test(
  'a small size is reported only when the count is complete, so that the shard is not merged by mistake',
  async (t) => {
    const world = await StoreWorld.start(1);
    const { engine } = world.store(1).store.replicas;
    let size = { bytes: 512 * 1024, keys: 64, complete: false };
    engine.approximateSize = () => Promise.resolve(size);
    await world.create(world.shard(1, [1]));
    await world.leaderOf(1);
    await world.clock.advance(5_000);
    t.equal(world.placement.reports.get(1)?.sizeKnown, false);
    size = { ...size, complete: true };
    await world.clock.advance(5_000);
    assertMatch(t, world.placement.reports.get(1), { sizeKnown: true, approximateKeys: 64 });
    // The shard grows faster than the store can count it.
    size = { bytes: 2 * partialSizeMin, keys: 70_000, complete: false };
    await world.clock.advance(5_000);
    assertMatch(
      t,
      world.placement.reports.get(1),
      { approximateKeys: 70_000 },
      'a shard that must be split waits for nothing',
    );
    await world.close();
  },
);

t.test('a size from before a split is not reported', async (t) => {
  const led = new LedShards(1);
  const reports = new ShardReports(led.replicas(), runtime);
  reports.setSize(1, { bytes: 1_000, keys: 10 });
  assertMatch(t, reports.take(1).shards, [{ sizeKnown: true }]);
  led.version++;
  reports.changed(1);
  assertMatch(t, reports.take(1).shards, [{ sizeKnown: false }]);
  reports.setSize(1, { bytes: 1_000, keys: 10 });
  assertMatch(t, reports.take(1).shards, [{ sizeKnown: true }], 'the next measurement is reported even if it is equal');
});
