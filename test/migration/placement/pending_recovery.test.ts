import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { RecoveryDriver } from '../../../placement/recovery/recovery_driver.js';
import { ReplicaSurveys } from '../../../placement/recovery/replica_surveys.js';
import { set } from '../../store/support/machine_driver.js';
import { PlannerDriver } from '../../store/support/planner_driver.js';
import { StoreWorld } from '../../store/support/store_world.js';
import type { RecoveryRecord } from '../../../placement/state/state_records.js';
import { recoveryTermIncrement } from '../../../src/base/limits.js';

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

/** Returns the records with which a leader below cluster version 12 began to recover the lost shards. */
async function plan(world: StoreWorld, driver: PlannerDriver, deadStoreIds: number[]): Promise<RecoveryRecord[]> {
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
  return survey.replicas.flatMap(({ storeId, replica: { replicaId, shard, term } }) => {
    if (shard?.epoch === undefined || !lost.includes(shard.shardId)) return [];
    const epoch = { ...shard.epoch, confVer: shard.epoch.confVer + recoveryTermIncrement };
    return { shardId: shard.shardId, replicaId, storeId, epoch, term: term + recoveryTermIncrement };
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

t.test('a pending recovery of whole shards is finished, and they are fully replicated again', async (t) => {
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

  const records = await plan(world, driver, [1, 2]);
  t.equal(records.length, lost.length);
  driver.state.apply({ kind: 'buryStores', storeIds: [1, 2] });
  driver.state.apply({ kind: 'recoverShards', shards: records });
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
});
