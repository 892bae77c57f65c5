import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { plainStamp } from '../../../src/net/wire/entry_codec.js';
import { type Mutation, OpKind } from '../../../src/net/wire/kv_codec.js';
import { proposeAdmin } from '../../../store/shard/own_proposals.js';
import { mergeClocks, ShardClock } from '../../../store/shard/shard_clock.js';
import { assertMatch } from '../../support/assertions.js';
import { set, write } from '../support/machine_driver.js';
import { rulesOf } from '../support/old_rules.js';
import { StoreWorld } from '../support/store_world.js';
import { furtherTest } from '../../support/rounds.js';

const hourMs = 3_600_000;
const stale = { consistency: 3 };

const setFor = (key: string, expireInMs: number): Mutation => ({
  kind: 'set',
  key: Buffer.from(key),
  value: Buffer.from('v'),
  expireInMs,
});

t.test('the revision is the time until the first entry of cluster version 2', async (t) => {
  const clock = new ShardClock();
  rulesOf(1).tick(clock, plainStamp(1_000));
  clock.advancePast(5_000_000);
  assertMatch(t, clock, { revision: 5_000_001, timeUs: 5_000_001 });
  clock.tick({ ...plainStamp(2_000), clusterVersion: 2 });
  clock.advancePast(9_000_000);
  assertMatch(t, clock, { revision: 9_000_001, timeUs: 5_000_000 });
  rulesOf(1).tick(clock, plainStamp(3_000));
  t.equal(clock.timeUs, 5_000_000, 'a leader that is still at version 1 does not join time and revision again');
  const legacy = { clock: 7_000_000, timeMs: 0, timeEpoch: 0 };
  t.strictSame(mergeClocks(clock.toRecord(), legacy), { clock: 9_000_002, timeMs: 7_000, timeEpoch: 0 });
  t.strictSame(mergeClocks(legacy, legacy), legacy);
});

t.test('a stamp from before a repair does not undo it', async (t) => {
  const clock = new ShardClock({ clock: 9_000_000, timeMs: 9_000, timeEpoch: 0 });
  clock.setBack(1_000);
  clock.tick({ timeMs: 1_100, clusterVersion: 2, shardTimeMs: 9_100, timeEpoch: 0 });
  assertMatch(t, clock, { timeMs: 1_100, revision: 9_000_002 });
});

/**
 * A shard of cluster version 1 whose clock is 50 s ahead, with 3,000 entries that expired because of it. No
 * replica has removed their rows.
 */
async function shardAhead(t: Test): Promise<StoreWorld> {
  const world = await StoreWorld.withShard(3, 1, { clusterVersion: 1 });
  for (const { store } of world.stores.values()) await world.clock.resolve(store.expiry.stop());
  await world.write(
    1,
    Array.from({ length: 3_000 }, (_, at) => setFor(`gone-${at}`, 40_000)),
  );
  await world.write(1, [setFor('kept', hourMs), set('plain', 'v')]);
  const { store, runtime } = world.store(1);
  await world.write(1, [setFor('late', 10_000)], { after: (runtime.wallMs() + 50_000) * 1000 });
  assertMatch(t, store.timeRepair.report(), { shardsAhead: 1 });
  for (const storeId of world.stores.keys()) world.placement.raiseVersion(storeId, supportedVersions.max);
  return world;
}

async function verifyRepaired(t: Test, world: StoreWorld): Promise<void> {
  await world.write(await world.leaderOf(1), [set('next', 'v')]);
  await world.clock.advance(1_000);
  for (const { storeId, store, fatals } of world.stores.values()) {
    assertMatch(t, store.replicas.machine(1), { timeEpoch: 1 });
    t.equal(store.replicas.machine(1)?.aheadMs(), 0);
    const values = [];
    for (const key of ['gone-0', 'gone-2999', 'kept', 'plain', 'late'])
      values.push(await world.get(storeId, key, stale));
    t.strictSame(
      values,
      [null, null, 'v', 'v', 'v'].map((value) => ({ value })),
    );
    t.strictSame(fatals, []);
  }
}

furtherTest(
  t,
  'a time that cluster version 1 wrote is repaired, and no replica shows an expired entry again',
  async (t) => {
    const world = await shardAhead(t);
    world.placement.command(1, { $case: 'repairTime', value: { repairId: 7, acceptClock: false } });
    await world.clock.until(() => world.store(1).store.timeRepair.report().repairId === 7, 'the repair is complete');
    await verifyRepaired(t, world);
    await world.clock.advance(10_000);
    t.strictSame(await world.get(1, 'late'), { value: null });
    await world.close();
  },
);

t.test(
  'a repair that shares its entry with writes, and a replica that crashes during it, produce the same state',
  async (t) => {
    const world = await shardAhead(t);
    const { store } = world.store(1);
    const group = must(store.multi.group(1), 'the group');
    const written = world.submit(1, OpKind.write, write([setFor('same-entry', 5_000)]).bytes);
    const repair = { $case: 'repairTime', value: { timeMs: store.clock.nowMs(), timeEpoch: 0 } } as const;
    for (let repeat = 0; repeat < 2; repeat++) proposeAdmin(group, repair, () => undefined);
    await world.clock.resolve(written);
    await world.crashStore(3);
    await world.startStore(3);
    await verifyRepaired(t, world);
    await world.clock.advance(5_000);
    t.strictSame(await world.get(1, 'same-entry'), { value: null });
    await world.close();
  },
);

furtherTest(t, 'a repair does not shorten an absolute expiry that was written while the shard was ahead', async (t) => {
  const world = await shardAhead(t);
  const expiresAtMs = world.store(1).runtime.wallMs() + 220_000;
  await world.write(1, [{ kind: 'set', key: Buffer.from('absolute'), value: Buffer.from('v'), expiresAtMs }]);
  world.placement.command(1, { $case: 'repairTime', value: { repairId: 7, acceptClock: false } });
  await world.clock.advance(210_000);
  assertMatch(t, world.store(1).store.replicas.machine(1), { timeEpoch: 1 });
  t.strictSame(await world.get(1, 'absolute'), { value: 'v' });
  await world.close();
});
