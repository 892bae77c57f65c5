import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { Epoch } from '../../src/gen/skerry/v1/meta.js';
import { staleReplicaMs } from '../../store/limits.js';
import { assertMatch } from '../support/assertions.js';
import { set } from './support/machine_driver.js';
import { StoreWorld } from './support/store_world.js';

const applied = { applied: true, current: null };
const epoch: Epoch = { confVer: 1_000_000, version: 1 };
const term = 1_000_000;

/** A shard on three stores, led by the first, with a row that was acknowledged. */
async function threeReplicas(seed = 1): Promise<StoreWorld> {
  const world = await StoreWorld.withShard(3, seed);
  await world.write(1, [set('a', '1')], { sessionId: 5, sequence: 1 });
  return world;
}

function force(world: StoreWorld, storeId = 1): number {
  const value = { shardId: 1, replicaId: 10 + storeId, epoch, term };
  return world.placement.command(storeId, { $case: 'forceReplica', value });
}

async function untilLeaderless(world: StoreWorld, storeId = 1): Promise<void> {
  const group = () => world.store(storeId).store.replicas.group(1);
  await world.clock.until(() => group()?.leaderId() === 0, 'its leader is lost');
}

function isAlone(world: StoreWorld, storeId = 1): boolean {
  const { replicas } = world.store(storeId).store;
  const ids = replicas.machine(1)?.shard.replicas.map((r) => r.replicaId) ?? [];
  return ids.length === 1 && ids[0] === 10 + storeId && replicas.group(1)?.isLeader() === true;
}

t.test('a replica that lost its peers recovers alone with all its data', async (t) => {
  const world = await threeReplicas();
  await world.crashStore(2);
  await world.crashStore(3);
  await untilLeaderless(world);
  force(world);
  await world.clock.until(() => isAlone(world), 'it leads alone');
  t.strictSame(await world.get(1, 'a'), { value: '1' });
  t.strictSame(await world.write(1, [set('a', '2')]), applied);
  t.strictSame(await world.write(1, [set('a', '1')], { sessionId: 5, sequence: 1, retry: true }), applied);
  t.strictSame(await world.get(1, 'a'), { value: '2' }, 'a retry of before does nothing');
  force(world);
  await world.clock.advance(1_000);
  t.strictSame(await world.get(1, 'a'), { value: '2' }, 'a repeated command changes nothing');
  const report = world.placement.reports.get(1);
  assertMatch(
    t,
    report,
    { shard: { epoch, replicas: [{ replicaId: 11, storeId: 1 }] } },
    'placement receives the report',
  );
  t.ok((report?.term ?? 0) > term);
  t.strictSame([...world.placement.failures.values()], []);
  await world.close();
});

t.test('recovery commits the uncommitted suffix of the log', async (t) => {
  const world = await threeReplicas();
  await world.crashStore(2);
  await world.crashStore(3);
  // The write reaches the log of the leader, which has no followers left.
  t.strictSame(await world.write(1, [set('a', '2')]), { error: 'undetermined' });
  await untilLeaderless(world);
  force(world);
  await world.clock.until(() => isAlone(world), 'it leads alone');
  t.strictSame(await world.get(1, 'a'), { value: '2' });
  await world.close();
});

t.test('a power failure during recovery leaves the replica either unchanged or recovered', async (t) => {
  let alone = 0;
  for (let seed = 1; seed <= 10; seed++) {
    const world = await threeReplicas(seed);
    await world.crashStore(2);
    await world.crashStore(3);
    // Leave an entry to apply, so that the recovery lasts until the next poll.
    t.strictSame(await world.write(1, [set('a', '2')]), { error: 'undetermined' });
    await untilLeaderless(world);
    force(world);
    await world.clock.advance((seed - 1) * 20);
    await world.crashStore(1);
    await world.startStore(1);
    await world.clock.advance(5_000);
    if (isAlone(world)) alone++;
    await untilLeaderless(world).catch((error: unknown) => {
      if (!isAlone(world)) throw error;
    });
    force(world);
    await world.clock.until(() => isAlone(world), 'it leads alone');
    t.strictSame(await world.get(1, 'a'), { value: '2' }, `seed ${seed}: nothing is lost`);
    t.strictSame(await world.write(1, [set('a', '3')]), applied);
    t.strictSame(world.store(1).fatals, []);
    await world.close();
  }
  t.ok(alone > 0 && alone < 10, `${alone} of 10 had got there`);
});

t.test('a returning replica of the old group discovers its removal and destroys itself', async (t) => {
  const world = await threeReplicas();
  await world.crashStore(2);
  await world.crashStore(3);
  await untilLeaderless(world);
  force(world);
  await world.clock.until(() => isAlone(world), 'it leads alone');
  await world.write(1, [set('a', '2')]);
  await world.startStore(2);
  await world.clock.advance(2 * staleReplicaMs);
  t.equal(world.store(2).store.replicas.machine(1), undefined);
  t.equal(isAlone(world), true);
  t.strictSame(await world.get(1, 'a'), { value: '2' });
  await world.close();
});

t.test('recovery is rejected if the replica has a leader or a different id', async (t) => {
  const world = await threeReplicas();
  const first = force(world);
  await world.clock.advance(1_000);
  const value = { shardId: 1, replicaId: 12, epoch, term };
  const second = world.placement.command(1, { $case: 'forceReplica', value });
  await world.clock.advance(1_000);
  t.equal(world.placement.failures.get(first), 'failedPrecondition');
  t.equal(world.placement.failures.get(second), 'shardNotFound');
  t.equal(isAlone(world), false);
  await world.close();
});

t.test('a survey lists the replicas of shards that lost a store, with their log positions', async (t) => {
  const world = await threeReplicas();
  await world.crashStore(2);
  await world.crashStore(3);
  await world.write(1, [set('a', '2')]);
  await untilLeaderless(world);
  world.placement.command(1, { $case: 'surveyReplicas', value: { surveyId: 9, deadStoreIds: [2, 3] } });
  await world.clock.advance(1_000);
  const parts = world.placement.frames.flatMap((frame) => frame.surveys);
  assertMatch(t, parts, [
    { surveyId: 9, last: true, replicas: [{ replicaId: 11, unusable: false, shard: { shardId: 1 } }] },
  ]);
  const [found] = parts[0]?.replicas ?? [];
  t.equal(found?.lastIndex, (found?.commitIndex ?? 0) + 1, 'the last entry is not known to be committed');
  await world.close();
});

t.test('a leader applies the entries of earlier terms for a recovery only if its shard is fenced', async (t) => {
  for (const fenceShardIds of [[], [1]]) {
    const world = await threeReplicas();
    await world.crashStore(2);
    await world.crashStore(3);
    await world.write(1, [set('a', '2')]);
    await untilLeaderless(world);
    const group = must(world.store(1).store.replicas.group(1), 'the replica');
    const { commit } = group.status();
    await world.startStore(2);
    // The voter must stop before it acknowledges an entry of the new term.
    while (!group.isLeader()) await world.clock.advance(0.05);
    await world.crashStore(2);
    const full = { commitReplicaIds: [11], fenceShardIds };
    world.placement.command(1, { $case: 'surveyReplicas', value: { surveyId: 9, deadStoreIds: [2, 3], full } });
    await world.clock.advance(200);
    const [found] = world.placement.frames.flatMap((frame) => frame.surveys.flatMap((part) => part.replicas));
    assertMatch(t, found, { lastIndex: commit + 2, appliedIndex: commit + fenceShardIds.length, isServing: false });
    await world.close();
  }
});
