import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { mergedShardsMax } from '../../store/limits.js';
import { variants } from '../support/rounds.js';
import { startWholeCluster } from './support/whole_cluster.js';

/** Starts the shards of a keyspace on the same three stores, led by the first. Other stores are spare. */
async function start(t: Test, splitKeys: string[], stores = 3) {
  const whole = await startWholeCluster(t, { stores, placements: 1 }, { splitKeys: [], replicas: 3 });
  const { clock, cluster, admin, connect } = whole;
  await admin((one) => one.setSettings({ 'pause.balancing': true, store_down_ms: 1_800_000 }));
  const machine = (storeId: number) =>
    must(
      cluster.stores.find((one) => one.storeId === storeId),
      'a store',
    );
  const shardAt = (at: number): number => must(cluster.shards()[at], 'a shard').shardId;
  const [first = 0, second = 0, third = 0] = must(cluster.shards()[0], 'a shard').replicas.map((r) => r.storeId);
  const lead = async (storeId: number, shardId: number): Promise<void> => {
    if (machine(storeId).store?.multi.group(shardId)?.isLeader() === true) return;
    await admin((one) => one.transferLeader({ shardId, storeId, wait: true }));
  };
  const split = async (shardId: number, splitKey: string): Promise<void> => {
    await admin((one) => one.splitShard({ shardId, splitKey, wait: true }));
    await clock.advance(1_000);
  };
  const merge = (shardId: number, targetShardId: number, wait = true) =>
    admin((one) => one.mergeShards({ shardId, targetShardId, wait }));
  const boot = async (storeId: number): Promise<void> => {
    machine(storeId).boot();
    await clock.resolve(machine(storeId).booted());
  };
  const read = async (key: string): Promise<string | undefined> =>
    (await clock.resolve((await connect()).get(key)))?.toString();
  const client = await connect();
  for (const key of ['a', 'z']) await clock.resolve(client.set(key, key));
  await lead(first, shardAt(0));
  for (const [at, key] of splitKeys.entries()) await split(shardAt(at), key);
  const replica = (storeId: number, shardId: number) => machine(storeId).store?.replicas.machine(shardId);
  return { ...whole, first, second, third, client, machine, replica, shardAt, lead, split, merge, boot, read };
}

t.test('a store that missed a split gives the new half its majority', async (t) => {
  const { clock, client, first, third, machine, shardAt, split, boot, read } = await start(t, []);
  machine(third).kill();
  await clock.advance(5_000);
  await split(shardAt(0), 'm');
  for (let count = 0; count < 40; count++) await clock.resolve(client.set('a', 'a'));
  // The log with the split is compacted.
  await clock.advance(360_000);
  machine(first).kill();
  await boot(third);
  await clock.advance(10_000);
  t.strictSame([await read('a'), await read('z')], ['a', 'z']);
});

for (const side of variants(['left', 'right'])) {
  t.test(`a source rolls back after its ${side} target has merged often and left its stores`, async (t) => {
    const world = await start(t, ['m'], 6);
    const { clock, cluster, admin, first, second, third, machine, shardAt, split, merge } = world;
    const at = side === 'left' ? 0 : 1;
    const [source, home] = [shardAt(1 - at), [first, second, third]];
    machine(third).pause();
    await merge(source, shardAt(at), false);
    await clock.until(() => world.replica(second, source)?.isMerging === true, 'the merge is prepared');
    machine(third).resume();
    for (const storeId of home) void machine(storeId).store?.multi.stopGroup(source);
    await clock.advance(70_000);
    // Each round replaces the target's id, and doubles its list of merges.
    for (let merges = 1; merges <= mergedShardsMax; merges *= 2) {
      await split(shardAt(at), side === 'left' ? 'f' : 's');
      await merge(shardAt(at), shardAt(at + 1));
    }
    const spare = cluster.stores.map(({ storeId }) => storeId).filter((storeId) => !home.includes(storeId));
    for (const fromStoreId of home) {
      const toStoreId = must(spare.pop(), 'a spare store');
      await admin((one) => one.moveReplica({ shardId: shardAt(at), fromStoreId, toStoreId, wait: true }));
    }
    await clock.advance(15_000);
    for (const storeId of home) machine(storeId).kill();
    for (const storeId of [first, second]) await world.boot(storeId);
    await clock.advance(10_000);
    t.strictSame([await world.read('a'), await world.read('z')], ['a', 'z']);
  });
}

t.test('a merged replica stays until its lagging target has absorbed it', async (t) => {
  const world = await start(t, ['m']);
  const { clock, cluster, first, second, third, machine, shardAt } = world;
  const [target, source] = [shardAt(0), shardAt(1)];
  await world.merge(source, target, false);
  await clock.until(() => {
    const index = world.replica(first, source)?.shard.merge?.into?.index ?? Infinity;
    const progress = machine(first).store?.multi.group(source)?.status().progress;
    return progress?.every(({ match }) => match >= index) === true;
  }, 'all replicas have the prepared merge');
  machine(third).kill();
  await clock.advance(2_000);
  await world.split(target, 'm');
  await world.lead(second, shardAt(1));
  // The store hears only from the new half, whose snapshot overlaps the merged replica.
  cluster.net.cut(machine(first).name, machine(third).name);
  cluster.net.cut(machine(third).name, machine(first).name);
  await world.boot(third);
  await clock.advance(20_000);
  t.ok(world.replica(third, source), 'the source is kept');
  machine(first).kill();
  await clock.advance(20_000);
  t.strictSame([await world.read('a'), await world.read('z')], ['a', 'z']);
  t.strictSame([machine(third).store?.replicas.quarantinedCount, world.replica(third, source)], [0, undefined]);
});

for (const roundTripMs of [20, 100]) {
  t.test(`the new half of a split applies a write within five round trips of ${roundTripMs} ms`, async (t) => {
    const { clock, cluster, admin, client, first, machine, replica, shardAt } = await start(t, []);
    const { replicas } = must(machine(first).store, 'the store');
    // A store grants no vote until the leases from before its start have expired.
    await clock.advance(3_000);
    cluster.net.setConditions(0, 0, roundTripMs / 2);
    const shardId = shardAt(0);
    for (const splitKey of ['x', 'p', 'g']) {
      await admin((one) => one.splitShard({ shardId, splitKey, wait: false }));
      await clock.until(() => replica(first, shardId)?.shard.endKey.toString() === splitKey, 'the split is applied');
      const startMs = clock.nowMs;
      const written = client.set(splitKey, 'value');
      const right = must(replicas.ranges.find(1, Buffer.from(splitKey)), 'the new half').shardId;
      await clock.until(() => replica(first, right)?.writeCount === 1, 'the write is applied');
      const roundTrips = (clock.nowMs - startMs) / roundTripMs;
      t.ok(roundTrips <= 5, `${roundTrips} round trips`);
      await clock.resolve(written);
      await clock.advance(2_030);
    }
  });
}
