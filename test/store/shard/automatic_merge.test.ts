import t from 'tap';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { shardSizesDefault } from '../../../placement/planning/planning_settings.js';
import { set } from '../support/machine_driver.js';
import { PlannerDriver } from '../support/planner_driver.js';
import { StoreWorld } from '../support/store_world.js';
import { furtherTest } from '../../support/rounds.js';

const applied = { applied: true, current: null };
const bounds = ['', 'b', 'c', 'd', 'e'].map((key) => Buffer.from(key));
/** The stores of each shard. Neighbours differ by zero, one or two stores. */
const stores = [
  [1, 2, 3],
  [1, 2, 3],
  [2, 3, 4],
  [4, 5, 6],
  [3, 1, 6],
];

/** Five shards of a keyspace that began with one, a row in each. */
async function fiveShards(t: Test): Promise<StoreWorld> {
  const world = await StoreWorld.start(6);
  const shards = stores.map((storeIds, at) =>
    world.shard(at + 1, storeIds, {
      startKey: must(bounds[at], 'a bound'),
      endKey: bounds[at + 1] ?? Buffer.alloc(0),
    }),
  );
  await world.create(...shards);
  for (const [at, key] of ['a', 'b', 'c', 'd', 'e'].entries()) {
    const shardId = at + 1;
    t.strictSame(await world.write(await world.leaderOf(shardId), [set(key, key)], {}, { shardId }), applied);
  }
  return world;
}

t.test(
  'small shards are merged down to the initial count of their keyspace, wherever their replicas are',
  async (t) => {
    const world = await fiveShards(t);
    const driver = new PlannerDriver(world, 3, undefined, { ...shardSizesDefault, perStore: 0, restMs: 0 });
    await driver.until(() => driver.state.shards.size === 5, 'all shards are reported');
    await driver.until(() => driver.state.shards.size === 1, 'one shard is left', 600_000);
    const left = must([...driver.state.shards.all()][0], 'a shard');
    t.strictSame([left.startKey.length, left.endKey.length], [0, 0], 'it has the whole keyspace');
    const { shardId } = left;
    const leader = await world.leaderOf(shardId);
    for (const key of ['a', 'b', 'c', 'd', 'e']) {
      t.strictSame(await world.get(leader, key, { shardId }), { value: key });
      t.strictSame(await world.write(leader, [set(key, '2')], {}, { shardId }), applied);
    }
    t.ok(
      driver.finished.filter((o) => o.plan.kind === 'merge-shards' && o.state === 'success').length >= 4,
      'it was operators that did it',
    );
    t.strictSame(
      [...world.stores.values()].flatMap((s) => s.fatals),
      [],
    );
    await world.close();
  },
);

furtherTest(t, 'no shards are merged during the cooldown or when merging is disabled', async (t) => {
  for (const change of [{ restMs: 3_600_000 }, { restMs: 0, mergeBytes: 0 }]) {
    const world = await fiveShards(t);
    const driver = new PlannerDriver(world, 3, undefined, { ...shardSizesDefault, perStore: 0, ...change });
    const endMs = world.clock.nowMs + 60_000;
    await driver.until(() => world.clock.nowMs >= endMs, 'a minute', 70_000);
    t.equal(driver.state.shards.size, 5);
    await world.close();
  }
});
