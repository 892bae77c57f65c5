import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { replicaKey } from '../../../src/storage/keys.js';
import { ReplicaState } from '../../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { mergedShardsMax, mergeRollbackAfterMs, staleReplicaMs } from '../../../store/limits.js';
import { isMergeAborted } from '../../../store/shard/merge_rules.js';
import { proposeAdmin } from '../../../store/shard/own_proposals.js';
import { decodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { assertMatch } from '../../support/assertions.js';
import { set } from '../support/machine_driver.js';
import { StoreWorld } from '../support/store_world.js';
import { rounds } from '../../support/rounds.js';

const applied = { applied: true, current: null };

/** Two shards whose boundary is 'm', with one row each. Shard 2 has its leader on store `rightLeader`. */
async function twoShards(rightLeader = 1, seed = 1): Promise<StoreWorld> {
  const world = await StoreWorld.start(3, seed);
  const stores = [rightLeader, ...[1, 2, 3].filter((id) => id !== rightLeader)];
  await world.create(
    world.shard(1, [1, 2, 3], { endKey: Buffer.from('m') }),
    world.shard(2, stores, { startKey: Buffer.from('m') }),
  );
  await world.write(await world.leaderOf(1), [set('a', '1')], { sessionId: 5, sequence: 1 });
  await world.write(await world.leaderOf(2), [set('x', '2')], {}, { shardId: 2 });
  return world;
}

/** Requests a merge of shard 2 into shard 1. */
async function ask(world: StoreWorld): Promise<void> {
  const leader = await world.leaderOf(2);
  const epoch = descriptor(world, leader, 2)?.epoch;
  world.placement.command(leader, { $case: 'mergeShard', value: { shardId: 2, epoch, targetShardId: 1 } });
}

function descriptor(world: StoreWorld, storeId: number, shardId: number): Shard | undefined {
  return world.store(storeId).store.replicas.machine(shardId)?.shard;
}

function isMerged(world: StoreWorld, storeId: number): boolean {
  const shard = world.stores.has(storeId) ? descriptor(world, storeId, 1) : undefined;
  return shard?.endKey.length === 0 && descriptor(world, storeId, 2) === undefined;
}

async function untilMerged(world: StoreWorld): Promise<void> {
  const stores = [1, 2, 3].filter((id) => world.stores.has(id));
  await world.clock.until(() => stores.every((id) => isMerged(world, id)), 'every store has merged');
}

/** Repeats the request as placement does, because a store rejects it while a replica lags. */
async function requestUntilMerged(world: StoreWorld): Promise<void> {
  for (let asked = 0; asked < 20 && ![1, 2, 3].every((id) => isMerged(world, id)); asked++) {
    await ask(world);
    await world.clock.advance(1_000);
    if (descriptor(world, 1, 2) === undefined) break;
  }
  await untilMerged(world);
}

/**
 * Leaves a merge prepared but stuck. A store crashes just after the check for lagging replicas, so the merge
 * cannot commit. It is rolled back only after a timeout or a cancellation.
 */
async function untilMergeWaits(world: StoreWorld, leader = 1): Promise<void> {
  await ask(world);
  await world.crashStore(3);
  await world.clock.until(() => descriptor(world, leader, 2)?.merge?.into !== undefined, 'the source waits');
}

t.test('a shard is merged into its neighbour on every store, wherever their leaders are', async (t) => {
  for (const rightLeader of [1, 2, 3]) {
    const world = await twoShards(rightLeader);
    await ask(world);
    await untilMerged(world);
    const leader = await world.leaderOf(1);
    t.strictSame(await world.get(leader, 'x'), { value: '2' });
    t.strictSame(await world.write(leader, [set('x', '3'), set('a', '3')]), applied);
    t.strictSame(await world.write(leader, [set('a', '1')], { sessionId: 5, sequence: 1, retry: true }), applied);
    t.strictSame(await world.get(leader, 'a'), { value: '3' }, 'a retry of before the merge does nothing');
    t.strictSame(await world.get(leader, 'x', { shardId: 2 }), { error: 'shardNotFound' });
    t.strictSame(await world.get(leader, 'a', { confVer: 1, version: 1 }), { error: 'epochNotMatch 1' });
    const bytes = world.store(leader).engine.contents.get(replicaKey(2));
    t.equal(decodeReplicaRecord(must(bytes, 'a record')).state, ReplicaState.TOMBSTONE);
    await world.clock.advance(1_000);
    assertMatch(t, world.placement.reports.get(1)?.shard?.merge?.merged, [{ shardId: 2 }]);
    await world.close();
  }
});

t.test('a prepared source serves nothing, and serves again after a missing replica aborts the merge', async (t) => {
  const world = await twoShards();
  await untilMergeWaits(world);
  t.strictSame(await world.get(1, 'x', { shardId: 2 }), { error: 'serverIsBusy shard_merging' });
  t.strictSame(await world.write(1, [set('x', '9')], {}, { shardId: 2 }), { error: 'serverIsBusy shard_merging' });
  t.strictSame(await world.get(1, 'a'), { value: '1' }, 'the target serves its own keys');
  await world.clock.advance(2 * mergeRollbackAfterMs);
  t.equal(descriptor(world, 1, 2)?.merge?.into, undefined);
  assertMatch(
    t,
    descriptor(world, 1, 1),
    { endKey: Buffer.from('m'), epoch: { version: 2 } },
    'the target ruled it out',
  );
  t.strictSame(await world.write(await world.leaderOf(2), [set('x', '9')], {}, { shardId: 2 }), applied);
  await world.startStore(3);
  await requestUntilMerged(world);
  t.strictSame(await world.get(await world.leaderOf(1), 'x'), { value: '9' });
  await world.close();
});

/** Cancels the merge of shard 2, as placement does. */
async function cancel(world: StoreWorld, epoch: Shard['epoch']): Promise<number> {
  return world.placement.command(await world.leaderOf(2), { $case: 'cancelMerge', value: { shardId: 2, epoch } });
}

t.test('a prepared merge is rolled back on request, wherever the leaders are', async (t) => {
  for (const rightLeader of [1, 2]) {
    const world = await twoShards(rightLeader);
    await untilMergeWaits(world, rightLeader);
    const beganAtMs = world.clock.nowMs;
    await cancel(world, descriptor(world, rightLeader, 2)?.epoch);
    await world.clock.until(() => descriptor(world, rightLeader, 2)?.merge?.into === undefined, 'it is rolled back');
    t.ok(world.clock.nowMs - beganAtMs < mergeRollbackAfterMs, 'before the timeout of the stores');
    const target = descriptor(world, rightLeader, 1);
    assertMatch(t, target, { endKey: Buffer.from('m'), epoch: { version: 2 } }, 'the target ruled it out');
    t.strictSame(await world.write(await world.leaderOf(2), [set('x', '9')], {}, { shardId: 2 }), applied);
    await world.startStore(3);
    await world.clock.advance(2 * mergeRollbackAfterMs);
    t.strictSame(
      await world.get(await world.leaderOf(2), 'x', { shardId: 2 }),
      { value: '9' },
      'and it is not begun again',
    );
    await requestUntilMerged(world);
    t.strictSame(await world.get(await world.leaderOf(1), 'x'), { value: '9' }, 'unless a merge is requested');
    await world.close();
  }
});

t.test('a merge that has not begun cannot begin after it was canceled', async (t) => {
  const world = await twoShards();
  const leader = await world.leaderOf(2);
  const epoch = descriptor(world, leader, 2)?.epoch;
  await cancel(world, epoch);
  await world.clock.until(() => descriptor(world, leader, 2)?.epoch?.version === 2, 'the version moves');
  const value = { shardId: 2, epoch, targetShardId: 1 };
  const late = world.placement.command(leader, { $case: 'mergeShard', value });
  await world.clock.until(() => world.placement.failures.has(late), 'the store responds');
  t.equal(world.placement.failures.get(late), 'epochNotMatch', 'the delayed command has no effect');
  await cancel(world, epoch);
  await world.clock.advance(1_000);
  assertMatch(t, descriptor(world, leader, 2), { epoch: { version: 2 } }, 'aborting is idempotent');
  await requestUntilMerged(world);
  await world.close();
});

t.test('a merge cannot be rolled back until the target has a quorum again', async (t) => {
  const world = await twoShards();
  await untilMergeWaits(world);
  // The source has two of its three replicas left, and the target has one.
  await world.clock.resolve(
    world.store(2).store.replicas.destroy([{ shardId: 1, replicaId: 12 }], { kind: 'discarded' }),
  );
  await cancel(world, descriptor(world, 1, 2)?.epoch);
  await world.clock.advance(4 * mergeRollbackAfterMs);
  t.not(descriptor(world, 1, 2)?.merge?.into, undefined, 'it waits');
  t.strictSame(await world.get(await world.leaderOf(2), 'x', { shardId: 2 }), { error: 'serverIsBusy shard_merging' });
  await world.startStore(3);
  await world.clock.until(() => descriptor(world, 1, 2)?.merge?.into === undefined, 'it is rolled back');
  t.strictSame(await world.get(await world.leaderOf(2), 'x', { shardId: 2 }), { value: '2' });
  assertMatch(t, descriptor(world, 1, 1), { endKey: Buffer.from('m') });
  await world.close();
});

t.test(
  'a merge that is cancelled at any point, even with a power failure, commits or aborts on all stores',
  async (t) => {
    const ends = { merged: 0, both: 0 };
    for (let seed = 1; seed <= rounds(16); seed++) {
      const world = await twoShards(1 + (seed % 3), seed);
      const epoch = descriptor(world, await world.leaderOf(2), 2)?.epoch;
      await ask(world);
      await world.clock.advance(seed * 11);
      const leader = [1, 2, 3].find((id) => world.store(id).store.replicas.group(2)?.isLeader() === true);
      if (leader !== undefined) {
        world.placement.command(leader, { $case: 'cancelMerge', value: { shardId: 2, epoch } });
      }
      const victims = seed % 2 === 0 ? [1 + (seed % 3)] : [];
      await world.clock.advance(seed);
      for (const id of victims) await world.crashStore(id);
      await world.clock.advance(seed * 80);
      for (const id of victims) await world.startStore(id);
      await world.clock.advance(3 * mergeRollbackAfterMs);
      const ended = [1, 2, 3].map((id) => isMerged(world, id));
      t.ok(
        ended.every((end) => end === ended[0]),
        `seed ${seed}: all stores agree`,
      );
      ends[ended[0] === true ? 'merged' : 'both']++;
      const right = ended[0] === true ? 1 : 2;
      t.strictSame(await world.write(await world.leaderOf(right), [set('x', '7')], {}, { shardId: right }), applied);
      t.strictSame(await world.get(await world.leaderOf(1), 'a'), { value: '1' });
      t.strictSame(
        [...world.stores.values()].flatMap((s) => s.fatals),
        [],
      );
      await world.close();
    }
    t.ok(ends.merged > 0 && ends.both > 0, `some came too late and some did not: ${JSON.stringify(ends)}`);
  },
);

t.test('a merge that is hit by a power failure at any point commits or aborts on all stores', async (t) => {
  let merged = 0;
  for (let seed = 1; seed <= rounds(12); seed++) {
    const world = await twoShards(1 + (seed % 3), seed);
    await ask(world);
    await world.clock.advance(seed * 23);
    const victims = seed % 4 === 0 ? [1, 2, 3] : [1 + (seed % 3)];
    for (const id of victims) await world.crashStore(id);
    await world.clock.advance(seed * 80);
    for (const id of victims) await world.startStore(id);
    await world.clock.advance(3 * mergeRollbackAfterMs);
    const ended = [1, 2, 3].map((id) => isMerged(world, id));
    t.ok(
      ended.every((end) => end === ended[0]),
      `seed ${seed}: all stores agree`,
    );
    if (ended[0] === true) merged++;
    const right = ended[0] === true ? 1 : 2;
    t.strictSame(await world.get(await world.leaderOf(right), 'x', { shardId: right }), { value: '2' });
    t.strictSame(await world.get(await world.leaderOf(1), 'a'), { value: '1' });
    t.strictSame(
      [...world.stores.values()].flatMap((s) => s.fatals),
      [],
    );
    await world.close();
  }
  t.ok(merged > 0, 'some of them were merged');
});

t.test('a store that was down during the merge absorbs the source when it returns', async (t) => {
  const world = await twoShards();
  await ask(world);
  await world.clock.until(() => isMerged(world, 1) || isMerged(world, 2), 'a store has merged');
  const late = [3, 2, 1].find((id) => !isMerged(world, id));
  if (late !== undefined) {
    await world.crashStore(late);
    await world.clock.advance(staleReplicaMs);
    await world.startStore(late);
  }
  await untilMerged(world);
  t.equal([1, 2, 3].filter((id) => world.store(id).store.replicas.quarantinedCount > 0).length, 0);
  await world.close();
});

t.test('a target replica whose local source was destroyed is quarantined, and the others merge', async (t) => {
  const world = await twoShards();
  await ask(world);
  await world.clock.until(() => descriptor(world, 1, 2)?.merge?.into !== undefined, 'the source waits');
  await world.clock.advance(20);
  t.equal(isMerged(world, 1), false, 'the target has not absorbed it yet');
  await world.clock.resolve(
    world.store(3).store.replicas.destroy([{ shardId: 2, replicaId: 23 }], { kind: 'discarded' }),
  );
  await world.clock.until(() => isMerged(world, 1) && isMerged(world, 2), 'the others have merged');
  await world.clock.advance(1_000);
  const { replicas } = world.store(3).store;
  t.strictSame(
    [...replicas.quarantined()].map((machine) => machine.shardId),
    [1],
  );
  t.strictSame(await world.get(await world.leaderOf(1), 'x'), { value: '2' });
  await world.close();
});

/** The shards 3, 1 and 2 in key order. The list of merges of shard 3 is full, and has later versions. */
async function besideFullList() {
  const world = await StoreWorld.start(1);
  const merged = Array.from({ length: mergedShardsMax }, (_, at) => ({ shardId: 100 + at, version: 10 + at }));
  const [c, m] = [Buffer.from('c'), Buffer.from('m')];
  await world.create(
    world.shard(3, [1], { endKey: c, epoch: { confVer: 1, version: 50 }, merge: { into: undefined, merged } }),
    world.shard(1, [1], { startKey: c, endKey: m }),
    world.shard(2, [1], { startKey: m }),
  );
  const merge = (shardId: number, targetShardId = 1): void => {
    const value = { shardId, epoch: descriptor(world, 1, shardId)?.epoch, targetShardId };
    world.placement.command(1, { $case: 'mergeShard', value });
  };
  return { world, merge };
}

t.test('a merge does not make its target forget the outcome for another waiting source', async (t) => {
  const { world, merge } = await besideFullList();
  for (const shardId of [3, 2]) merge(shardId);
  await world.clock.advance(3 * mergeRollbackAfterMs);
  t.equal(world.store(1).store.replicas.merges.sources().length, 0, 'no source still waits');
  // Whichever source lost the race can be merged afterwards.
  merge(descriptor(world, 1, 3) === undefined ? 2 : 3);
  await world.clock.advance(1_000);
  t.strictSame([descriptor(world, 1, 1)?.startKey.length, isMerged(world, 1)], [0, true]);
  await world.close();
});

for (const { sourceId, targetId } of [
  { sourceId: 3, targetId: 1 },
  { sourceId: 1, targetId: 3 },
]) {
  t.test(`a source of shard 1 rolls back if it is prepared after ${targetId} has absorbed ${sourceId}`, async (t) => {
    const { world, merge } = await besideFullList();
    const value = { epoch: descriptor(world, 1, 2)?.epoch, target: descriptor(world, 1, 1) };
    merge(sourceId, targetId);
    await world.clock.until(() => descriptor(world, 1, sourceId) === undefined, 'the other merge is complete');
    const group = must(world.store(1).store.replicas.group(2), 'a group');
    await world.clock.resolve(new Promise((done) => proposeAdmin(group, { $case: 'prepareMerge', value }, done)));
    await world.clock.advance(mergeRollbackAfterMs);
    t.equal(descriptor(world, 1, 2)?.epoch?.version, 3, 'it was prepared and rolled back');
    t.strictSame(await world.write(1, [set('x', '1')], {}, { shardId: 2 }), applied);
    await world.close();
  });
}

t.test('a committed merge is not taken for aborted after the list has forgotten it', async (t) => {
  const { world, merge } = await besideFullList();
  const source = must(world.store(1).store.replicas.machine(2), 'a replica');
  for (const shardId of [2, 3]) {
    merge(shardId);
    await world.clock.until(() => descriptor(world, 1, shardId) === undefined, 'the shard is merged');
  }
  const into = { shardId: 4, replicaIds: [41] };
  const value = { shardId: 1, epoch: descriptor(world, 1, 1)?.epoch, splitKey: Buffer.from('m'), into };
  world.placement.command(1, { $case: 'splitShard', value });
  await world.leaderOf(4);
  const target = must(descriptor(world, 1, 1), 'the target');
  t.strictSame([source.isMerging, target.endKey], [true, source.shard.startKey], 'the boundary exists again');
  t.notOk(target.merge?.merged.some(({ shardId }) => shardId === 2));
  t.equal(isMergeAborted(source.shard, target), false);
  await world.close();
});
