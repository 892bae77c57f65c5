import t from 'tap';
import { must } from '../../src/base/assert.js';
import { RecoveryDriver } from '../../placement/recovery/recovery_driver.js';
import type { SurvivingReplica } from '../../placement/recovery/shard_groups.js';
import { planRecovery, type RecoveryPlan } from '../../placement/recovery/recovery_plan.js';
import { ReplicaSurveys } from '../../placement/recovery/replica_surveys.js';
import { set } from './support/machine_driver.js';
import { PlannerDriver } from './support/planner_driver.js';
import { StoreWorld } from './support/store_world.js';

const applied = { applied: true, current: null };
const places = [
  [1, 2, 3],
  [4, 1, 2],
  [2, 5, 1],
  [3, 4, 5],
  [1, 3, 4],
  [5, 2, 4],
];
const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
/** Shards with two of their three voters on stores 1 and 2. */
const lost = [1, 2, 3];

async function sixShards(): Promise<StoreWorld> {
  const world = await StoreWorld.start(5);
  const bounds = keys.map((key, at) => Buffer.from(at === 0 ? '' : key));
  const shards = places.map((storeIds, at) =>
    world.shard(at + 1, storeIds, {
      startKey: must(bounds[at], 'a bound'),
      endKey: bounds[at + 1] ?? Buffer.alloc(0),
    }),
  );
  await world.create(...shards);
  for (const [at, key] of keys.entries()) {
    const shardId = at + 1;
    await world.write(await world.leaderOf(shardId), [set(key, 'before')], {}, { shardId });
  }
  return world;
}

/** Surveys the stores and plans a recovery, as placement does. */
async function plan(world: StoreWorld, driver: PlannerDriver, deadStoreIds: readonly number[]): Promise<RecoveryPlan> {
  const surveys = new ReplicaSurveys({
    send: (storeId, { command }) => world.placement.command(storeId, must(command, 'a command')),
    newId: () => 1,
    onResponse: () => undefined,
  });
  let heard = world.placement.frames.length;
  const survey = must(surveys.begin([...world.stores.keys()], deadStoreIds), 'a survey');
  await driver.until(() => {
    for (; heard < world.placement.frames.length; heard++) {
      const frame = must(world.placement.frames[heard], 'a frame');
      for (const part of frame.surveys) surveys.onSurveyResult(frame.storeId, part);
    }
    return survey.missing.size === 0;
  }, 'all stores have responded');
  const replicas: readonly SurvivingReplica[] = survey.replicas;
  return planRecovery({
    state: driver.state,
    deadStoreIds: new Set(deadStoreIds),
    replicas,
    hasLiveLeader: (shardId) => driver.view.findLiveLeader(shardId) !== undefined,
    lastKnown: () => ({ term: 0, index: 0 }),
  });
}

function recoveryOf(world: StoreWorld, driver: PlannerDriver): RecoveryDriver {
  let nextId = 2 ** 51;
  return new RecoveryDriver({
    state: () => driver.state,
    nowMs: () => driver.view.nowMs,
    send: (storeId, { command }) => world.placement.command(storeId, must(command, 'a command')),
    newId: () => ++nextId,
    save: (command) => driver.state.apply(command),
  });
}

t.test(
  'after two of five stores are permanently lost, their shards are recovered and fully replicated again',
  async (t) => {
    const world = await sixShards();
    const driver = new PlannerDriver(world, 3);
    await driver.until(() => driver.state.shards.size === places.length, 'all shards are reported');
    // Wait until every replica knows the commit index.
    await world.clock.advance(5_000);
    await world.crashStore(1);
    await world.crashStore(2);
    await driver.until(() => !driver.view.isConnected(1) && !driver.view.isConnected(2), 'both are silent');
    await driver.until(
      () => lost.every((id) => driver.view.findLiveLeader(id) === undefined),
      'the shards have no leader',
    );

    const found = await plan(world, driver, [1, 2]);
    t.strictSame(
      found.recoveries.map((r) => [r.record.shardId, r.record.storeId, r.votersLeft]),
      [
        [1, 3, 1],
        [2, 4, 1],
        [3, 5, 1],
      ],
    );
    t.strictSame(found.unrecoverable, []);
    driver.state.apply({ kind: 'buryStores', storeIds: [1, 2] });
    driver.state.apply({ kind: 'recoverShards', shards: found.recoveries.map((r) => r.record) });
    const recovery = recoveryOf(world, driver);
    await driver.until(() => {
      recovery.tick();
      return driver.state.recoveries.size === 0;
    }, 'the chosen replicas serve again');
    const isWhole = (): boolean =>
      [...driver.state.shards.all()].every(
        (shard) => shard.replicas.length === 3 && shard.replicas.every((r) => [3, 4, 5].includes(r.storeId)),
      );
    await driver.until(isWhole, 'every shard has three replicas on the stores that are left', 600_000);
    for (const [at, key] of keys.entries()) {
      const shardId = at + 1;
      const leader = await world.leaderOf(shardId);
      t.strictSame(await world.get(leader, key, { shardId }), { value: 'before' }, `shard ${shardId} has its row`);
      t.strictSame(await world.write(leader, [set(key, 'after')], {}, { shardId }), applied, 'and takes writes');
    }
    t.strictSame((await plan(world, driver, [1, 2])).recoveries, [], 'nothing is left to recover');

    // A removed store that returns finds that none of its replicas is still a member.
    await world.startStore(1);
    const { replicas } = world.store(1).store;
    await driver.until(() => [...replicas.machines()].length === 0, 'its replicas removed themselves', 600_000);
    for (const [at, key] of keys.entries()) {
      const shardId = at + 1;
      t.strictSame(await world.get(await world.leaderOf(shardId), key, { shardId }), { value: 'after' });
    }
    t.strictSame(
      [...world.stores.values()].flatMap((s) => s.fatals),
      [],
    );
    await world.close();
  },
);

t.test('losing one store leaves every quorum intact, so nothing is planned', async (t) => {
  const world = await sixShards();
  const driver = new PlannerDriver(world, 3);
  await driver.until(() => driver.state.shards.size === places.length, 'all shards are reported');
  await world.crashStore(1);
  await driver.until(() => !driver.view.isConnected(1), 'it is silent');
  t.strictSame(await plan(world, driver, [1]), { recoveries: [], unrecoverable: [] });
  await world.close();
});

t.test('a shard whose split was not committed when the others were lost: both halves are recovered', async (t) => {
  const world = await StoreWorld.withShard(3, 1);
  const driver = new PlannerDriver(world, 3);
  await driver.until(() => driver.state.shards.size === 1, 'the shard is reported');
  for (const key of ['a', 'm']) await world.write(1, [set(key, 'before')]);
  const { epoch } = must(world.store(1).store.replicas.machine(1), 'its replica').shard;
  await world.crashStore(2);
  await world.crashStore(3);
  const into = { shardId: 2, replicaIds: [21, 22, 23] };
  const value = { shardId: 1, epoch, splitKey: Buffer.from('m'), into };
  world.placement.command(1, { $case: 'splitShard', value });
  await driver.until(() => driver.view.findLiveLeader(1) === undefined, 'the shard has no leader');

  const choose = async (): Promise<readonly number[]> => {
    const { recoveries } = await plan(world, driver, [2, 3]);
    driver.state.apply({ kind: 'recoverShards', shards: recoveries.map((r) => r.record) });
    return recoveries.map((r) => r.record.shardId);
  };
  t.strictSame(await choose(), [1]);
  driver.state.apply({ kind: 'buryStores', storeIds: [2, 3] });
  const recovery = recoveryOf(world, driver);
  await driver.until(() => {
    recovery.tick();
    return world.store(1).store.replicas.machine(2) !== undefined;
  }, 'the replica applies the end of its log');
  t.strictSame(await choose(), [1, 2]);
  await driver.until(() => {
    recovery.tick();
    return driver.state.recoveries.size === 0;
  }, 'both halves serve again');
  for (const [at, key] of ['a', 'm'].entries())
    t.strictSame(await world.get(1, key, { shardId: at + 1 }), { value: 'before' });
  await world.close();
});
