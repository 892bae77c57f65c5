import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { dataKey, sessionRange } from '../../../src/storage/keys.js';
import { encodeWriteCommand, OpKind } from '../../../src/net/wire/kv_codec.js';
import type { ScrubVerdict } from '../../../placement/scrub/verdict.js';
import { assertMatch } from '../../support/assertions.js';
import { del, set } from '../support/machine_driver.js';
import { PlannerDriver } from '../support/planner_driver.js';
import type { OpResult } from '../support/store_world.js';
import { StoreWorld } from '../support/store_world.js';
import { furtherTest } from '../../support/rounds.js';

const shardId = 1;

async function oneShard(stores: readonly number[] = [1, 2, 3]): Promise<StoreWorld> {
  const world = await StoreWorld.start(stores.length);
  await world.create(world.shard(shardId, stores));
  return world;
}

async function write(world: StoreWorld, key: string, value: string, shard = shardId): Promise<OpResult> {
  return world.write(await world.leaderOf(shard), [set(key, value)], {}, { shardId: shard });
}

/** Changes a row directly in a store's engine, as a bad disk or a bug would. A null value deletes it. */
async function alter(world: StoreWorld, storeId: number, key: Buffer, value: string | null): Promise<void> {
  // Let the store flush its buffered writes first, or they would overwrite the change.
  await world.clock.advance(2_000);
  const { engine } = world.store(storeId);
  const batch = engine.newBatch();
  if (value === null) batch.delete(key);
  else batch.put(key, Buffer.from(value));
  await world.clock.resolve(engine.write(batch));
}

const rowKey = (key: string): Buffer => dataKey(1, Buffer.from(key));

const statesOf = (verdict: ScrubVerdict): string[] => verdict.replicas.map((r) => `${r.storeId} ${r.state}`);

t.test('identical replicas are reported as consistent at one index, with their row counts', async (t) => {
  const world = await oneShard();
  for (let i = 0; i < 50; i++) await write(world, `k${i}`, `v${i}`);
  const placement = new PlannerDriver(world, 3);
  const verdict = await placement.verify(shardId);
  t.equal(verdict.outcome, 'consistent');
  t.strictSame(statesOf(verdict), ['1 agrees', '2 agrees', '3 agrees']);
  t.strictSame(
    verdict.replicas.map((r) => r.rows),
    // With the session table's own record.
    [51, 51, 51],
  );
  t.ok(verdict.index >= 55, `at index ${verdict.index}`);
  await world.close();
});

const corruptions: readonly (readonly [string, string, string | null])[] = [
  ['a value was altered', 'k7', 'v8'],
  ['a row is missing', 'k7', null],
  ['a row came from nowhere', 'k7x', 'v'],
];
for (const [what, key, value] of corruptions) {
  t.test(`when ${what} on one store, its replica is reported as inconsistent until it matches again`, async (t) => {
    const world = await oneShard();
    for (let i = 0; i < 20; i++) await write(world, `k${i}`, `v${i}`);
    await alter(world, 2, rowKey(key), value);
    const placement = new PlannerDriver(world, 3);
    const verdict = await placement.verify(shardId);
    t.equal(verdict.outcome, 'inconsistent');
    t.strictSame(statesOf(verdict), ['1 agrees', '2 odd', '3 agrees']);
    t.strictSame([...placement.scrubber.inconsistent.keys()], [shardId]);
    await world.crashStore(1);
    await placement.until(() => !placement.view.isConnected(1), 'store 1 counts as disconnected');
    t.strictSame(
      statesOf(await placement.verify(shardId)),
      ['1 unchecked', '2 differs', '3 differs'],
      'two replicas cannot identify the wrong one',
    );
    t.strictSame([...placement.scrubber.inconsistent.keys()], [shardId]);
    await world.startStore(1);
    await write(world, key, 'written again');
    t.equal((await placement.verify(shardId)).outcome, 'consistent');
    t.equal(placement.scrubber.inconsistent.size, 0);
    await world.close();
  });
}

t.test('a client session that differs between replicas is detected', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(shardId);
  await world.write(leader, [set('a', '1')], { sessionId: 9, sequence: 1 });
  const { start } = sessionRange(shardId);
  const placement = new PlannerDriver(world, 3);
  assertMatch(t, await placement.verify(shardId), { outcome: 'consistent', replicas: Array(3).fill({ rows: 3 }) });
  const session = Buffer.concat([start, Buffer.from([0, 0, 0, 0, 0, 0, 0, 9])]);
  await alter(world, 3, session, null);
  t.strictSame(statesOf(await placement.verify(shardId)), ['1 agrees', '2 agrees', '3 odd']);
  await world.close();
});

t.test('a replica whose store is down is unchecked, and the shard is not called consistent', async (t) => {
  const world = await oneShard();
  await write(world, 'a', '1');
  const placement = new PlannerDriver(world, 3);
  t.equal((await placement.verify(shardId)).outcome, 'consistent');
  const down = (await world.leaderOf(shardId)) === 3 ? 2 : 3;
  await world.crashStore(down);
  const verdict = await placement.verify(shardId);
  t.equal(verdict.outcome, 'unchecked');
  assertMatch(
    t,
    verdict.replicas.find((r) => r.storeId === down),
    { state: 'unchecked', reason: /cannot be reached|does not respond/ },
  );
  t.equal(statesOf(verdict).filter((s) => s.endsWith('agrees')).length, 2);
  await world.close();
});

t.test('a shard without a leader, and one with a single replica, are unchecked with the reason', async (t) => {
  const world = await oneShard();
  await world.create(world.shard(2, [1], { keyspaceId: 2 }));
  const placement = new PlannerDriver(world, 3);
  t.equal((await placement.verify(shardId)).outcome, 'consistent');
  assertMatch(t, await placement.verify(2), { outcome: 'unchecked', replicas: [{ reason: /no other replica/ }] });
  for (const storeId of [1, 2, 3]) await world.crashStore(storeId);
  await placement.until(() => !placement.view.isConnected(1), 'they count as disconnected');
  assertMatch(t, await placement.verify(shardId), { outcome: 'unchecked', index: 0 });
  await world.close();
});

furtherTest(t, 'replicas stay consistent during concurrent writes, a split and leader changes', async (t) => {
  const world = await oneShard();
  const placement = new PlannerDriver(world, 3);
  let stopped = false;
  let acked = 0;
  const writer = async (id: number): Promise<void> => {
    for (let i = 1; !stopped; i++) {
      for (const shard of [1, 2]) {
        const leader = [...world.stores.values()].find(({ store }) => store.multi.group(shard)?.isLeader() === true);
        const mutations = i % 5 === 0 ? [del(`k${i % 37}`)] : [set(`k${i % 37}`, `${id}/${i}`)];
        if (leader === undefined) continue;
        const body = encodeWriteCommand({
          sessionId: id,
          sequence: i,
          ackedBelow: i,
          retry: false,
          partOf: [],
          mutations,
        });
        const result = await world.submit(leader.storeId, OpKind.write, body, { shardId: shard });
        if ('applied' in result) acked++;
      }
      await new Promise<void>((resolve) => void world.store(1).runtime.after(3, resolve));
    }
  };
  const writers = [1, 2, 3, 4].map(writer);
  const outcomes: string[] = [];
  const look = async (shard: number): Promise<void> => {
    const { outcome, replicas } = await placement.verify(shard);
    outcomes.push(outcome);
    if (outcome !== 'consistent') t.fail(JSON.stringify(replicas));
  };
  for (let round = 0; round < 3; round++) await look(shardId);
  const { shard } = must(world.store(1).store.replicas.machine(shardId), 'the replica');
  const into = { shardId: 2, replicaIds: [21, 22, 23] };
  const split = { shardId, epoch: shard.epoch, splitKey: Buffer.from('k2'), into };
  world.placement.command(await world.leaderOf(shardId), { $case: 'splitShard', value: split });
  for (let round = 0; round < 3; round++) {
    await look(1);
    await look(2);
    const leader = await world.leaderOf(1);
    world.placement.command(leader, { $case: 'transferLeader', value: { shardId: 1, toReplicaId: 11 + (leader % 3) } });
  }
  stopped = true;
  await world.clock.resolve(Promise.all(writers));
  t.strictSame(new Set(outcomes), new Set(['consistent']));
  t.equal(outcomes.length, 9);
  t.ok(acked > 200, `${acked} writes meanwhile`);
  await world.close();
});

// A store computes the checksum again only if it has lost the effect of the command, and so applies it again.
for (const [unsynced, keptShare, agreeing] of [
  ['loses', 0, 3],
  ['keeps', 1 - Number.EPSILON, 2],
] as const) {
  t.test(`a store that restarts during a check and ${unsynced} its unsynced rows is not inconsistent`, async (t) => {
    const world = await oneShard();
    const value = 'x'.repeat(64 * 1024);
    for (let i = 0; i < 32; i++) await write(world, `k${i}`, value);
    const placement = new PlannerDriver(world, 3, 256 * 1024);
    await placement.until(() => placement.state.shards.get(shardId) !== undefined, 'the shard is reported');
    const check = must(placement.scrubber.request(shardId), 'a check');
    const behind = (await world.leaderOf(shardId)) === 3 ? 2 : 3;
    const { store, engine } = world.store(behind);
    await placement.until(() => store.checksums.stats.running === 1, 'the check is running');
    const crash = engine.crash.bind(engine);
    engine.crash = () => crash(() => keptShare);
    await world.crashStore(behind);
    await world.startStore(behind);
    await placement.until(() => check.verdict !== null, 'the verdict', 600_000);
    t.not(check.verdict?.outcome, 'inconsistent');
    t.equal(check.verdict?.replicas.filter((r) => r.state === 'agrees').length, agreeing);
    await world.close();
  });
}

furtherTest(t, 'checksums respect the rate limit', async (t) => {
  const world = await oneShard();
  const value = 'x'.repeat(64 * 1024);
  for (let i = 0; i < 32; i++) await write(world, `k${i}`, value);
  const placement = new PlannerDriver(world, 3, 128 * 1024);
  await placement.verify(shardId);
  const sinceMs = world.clock.nowMs;
  t.equal((await placement.verify(shardId)).outcome, 'consistent');
  const tookMs = world.clock.nowMs - sinceMs;
  // 2 MiB at 128 KiB a second; the last page is not waited for.
  t.ok(tookMs > 13_000 && tookMs < 18_000, `${tookMs} ms of virtual time`);
  await world.close();
});

furtherTest(t, 'a store reports a failure for checksums above its concurrency limit', async (t) => {
  const world = await oneShard();
  const value = 'x'.repeat(64 * 1024);
  for (let i = 0; i < 16; i++) await write(world, `k${i}`, value);
  const leader = await world.leaderOf(shardId);
  const ask = (checkId: number): void =>
    void world.placement.command(leader, {
      $case: 'verifyShard',
      value: { shardId, checkId, bytesPerSecond: 64 * 1024 },
    });
  for (let checkId = 1; checkId <= 5; checkId++) ask(checkId);
  const received = (): { checkId: number; failure: string }[] =>
    world.placement.frames.filter((f) => f.storeId === leader).flatMap((f) => f.checksums);
  await world.clock.until(() => received().length === 5, 'five checksum reports', 200_000);
  assertMatch(
    t,
    received().filter((c) => c.failure !== ''),
    [{ checkId: 5, failure: 'the store is already computing 4 checksums' }],
  );
  assertMatch(t, world.store(leader).store.checksums.stats, { running: 0, finished: 4, failed: 1 });
  ask(6);
  await world.clock.until(() => received().length === 6, 'the log has space again');
  await world.close();
});

t.test('a stopping store cancels its checksums', async (t) => {
  const world = await oneShard();
  for (let i = 0; i < 16; i++) await write(world, `k${i}`, 'x'.repeat(64 * 1024));
  const value = { shardId, checkId: 1, bytesPerSecond: 64 * 1024 };
  world.placement.command(await world.leaderOf(shardId), { $case: 'verifyShard', value });
  await world.clock.until(() => world.store(1).store.checksums.stats.running === 1, 'it runs');
  const sinceMs = world.clock.nowMs;
  await world.close();
  t.ok(world.clock.nowMs - sinceMs < 12_000, 'well before it would have been done');
});
