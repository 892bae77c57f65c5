import t from 'tap';
import { must } from '../../src/base/assert.js';
import { ConfChangeContext, Consistency } from '../../src/gen/skerry/v1/kv.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { encodeScanOp, OpKind } from '../../src/net/wire/kv_codec.js';
import { ConfChangeTransition, ConfChangeType } from '../../src/raft/confchange/conf_change.js';
import { dataKey, dataRange, sessionRange } from '../../src/storage/keys.js';
import { proposeAdmin } from '../../store/shard/own_proposals.js';
import { assertMatch } from '../support/assertions.js';
import { set, swap, write } from './support/machine_driver.js';
import { StoreWorld } from './support/store_world.js';
import { anyKeys } from './support/watching_client.js';

/** Two range shards on three stores; 'a' lies in the first one, and 'n' in the second. */
async function twoShards(): Promise<StoreWorld> {
  const world = await StoreWorld.start();
  const border = Buffer.from('m');
  await world.create(world.shard(1, [1, 2, 3], { endKey: border }), world.shard(2, [1, 2, 3], { startKey: border }));
  await world.write(await world.leaderOf(1), [set('a', '1')]);
  await world.write(await world.leaderOf(2), [set('n', '2')], {}, { shardId: 2 });
  return world;
}

/** Corrupts the row of 'a' on a freshly restarted store, so that it is not cached. */
async function corruptRowsOn(world: StoreWorld, storeId: number): Promise<void> {
  await world.clock.advance(1_000);
  await world.stopStore(storeId);
  await world.startStore(storeId);
  await world.clock.advance(1_000);
  const { engine, store } = world.store(storeId);
  engine.corrupt(must(store.replicas.machine(1), 'a replica').shardKeys.engineKey(Buffer.from('a')));
}

const stale = { consistency: Consistency.STALE };
const ways: Record<string, (world: StoreWorld, storeId: number) => Promise<unknown>> = {
  'a read': (world, storeId) => world.get(storeId, 'a', stale),
  'a scan': (world, storeId) => world.op(storeId, OpKind.scan, encodeScanOp(anyKeys), stale),
  'a compareAndSwap that is applied': async (world) => {
    const swapped = await world.write(await world.leaderOf(1), [swap('a', '1', '3'), set('b', '1')]);
    t.strictSame(swapped, { applied: true, current: null });
    await world.clock.advance(1_000);
  },
};

for (const [name, access] of Object.entries(ways)) {
  t.test(`${name} that hits a corrupt row quarantines only its own replica`, async (t) => {
    const world = await twoShards();
    await corruptRowsOn(world, 3);
    const besides = world.submit(3, OpKind.get, Buffer.from('n'), { ...stale, shardId: 2 });
    await access(world, 3);
    t.strictSame(world.quarantinedOn(3), [13]);
    t.strictSame(world.store(3).fatals, [], 'the store keeps running');
    t.strictSame(await world.clock.resolve(besides), { value: '2' }, 'the other reads of the same fetch succeed');
    assertMatch(t, await world.get(3, 'a', stale), { error: 'shardNotFound' });
    assertMatch(t, await world.get(await world.leaderOf(1), 'a'), { value: /1|3/ }, 'the others serve it');
    await world.close();
  });
}

t.test('replicas that lost rows while the store was down stay quarantined across restarts', async (t) => {
  const world = await twoShards();
  // Wait until the writes have reached the engine.
  await world.clock.advance(2_000);
  const keys = must(world.store(3).store.replicas.machine(1), 'a replica').shardKeys;
  await world.stopStore(3);
  await world.startStore(3, { start: keys.engineKey(Buffer.from('a')), end: keys.engineKey(Buffer.from('b')) });
  t.strictSame(world.quarantinedOn(3), [13]);
  await world.stopStore(3);
  await world.startStore(3);
  t.strictSame(world.quarantinedOn(3), [13], 'at the next start, too');
  t.strictSame(await world.get(3, 'n', { ...stale, shardId: 2 }), { value: '2' }, 'the other shard is served');
  await world.close();
});

t.test('a leader with corrupt rows steps down', async (t) => {
  const world = await twoShards();
  const leader = await world.leaderOf(1);
  await world.clock.advance(1_000);
  const { engine, store } = world.store(leader);
  engine.corrupt(must(store.replicas.machine(1), 'a replica').shardKeys.engineKey(Buffer.from('absent')));
  assertMatch(t, await world.get(leader, 'absent'), { error: 'shardNotFound' });
  t.strictSame(world.quarantinedOn(leader), [10 + leader]);
  t.not(await world.leaderOf(1), leader);
  t.strictSame(await world.get(await world.leaderOf(1), 'a'), { value: '1' });
  await world.close();
});

t.test('corruption found while choosing a split key quarantines the replica without stopping the store', async (t) => {
  const world = await twoShards();
  const leader = await world.leaderOf(1);
  await world.clock.advance(1_000);
  const { engine, store, fatals } = world.store(leader);
  const machine = must(store.replicas.machine(1), 'a replica');
  engine.corrupt(machine.shardKeys.engineKey(Buffer.from('a')));
  const into = { shardId: 3, replicaIds: [31, 32, 33] };
  const value = { shardId: 1, epoch: machine.shard.epoch, splitKey: Buffer.alloc(0), into };
  const commandId = world.placement.command(leader, { $case: 'splitShard', value });
  await world.clock.advance(1_000);
  t.strictSame(fatals, []);
  t.equal(world.placement.failures.get(commandId), 'failedPrecondition');
  t.strictSame(world.quarantinedOn(leader), [10 + leader]);
  await world.close();
});

for (const storeIds of [[1], [1, 2, 3]]) {
  t.test(`a corrupt row that expires on 1 of ${storeIds.length} stores does not stop the sweeper`, async (t) => {
    const world = await StoreWorld.start(storeIds.length);
    const border = Buffer.from('m');
    await world.create(world.shard(1, storeIds, { endKey: border }), world.shard(2, storeIds, { startKey: border }));
    const expiring = { kind: 'set', value: border, expireInMs: 10_000 } as const;
    await world.write(await world.leaderOf(1), [{ ...expiring, key: Buffer.from('a') }]);
    await world.write(await world.leaderOf(2), [{ ...expiring, key: Buffer.from('n') }], {}, { shardId: 2 });
    await corruptRowsOn(world, 1);
    await world.clock.advance(13_000);
    const { replicas } = world.store(1).store;
    t.equal(replicas.quarantinedCount, 1, 'the damage is reported');
    t.strictSame(await world.clock.resolve(replicas.engine.getMany([dataKey(1, Buffer.from('n'))])), [null]);
    await world.close();
  });
}

t.test('a replica between two ranges of lost rows keeps serving', async (t) => {
  const world = await twoShards();
  await world.clock.advance(2_000);
  await world.stopStore(3);
  const [a, b] = [Buffer.from('a'), Buffer.from('b')];
  const [first, last] = [dataRange(1, a, b), dataRange(2, a, b)];
  await world.startStore(3, { start: first.start, end: last.end, parts: [first, last] });
  t.strictSame(world.quarantinedOn(3), [13]);
  t.strictSame(await world.get(3, 'n', { ...stale, shardId: 2 }), { value: '2' });
  await world.close();
});

for (const isRebuilt of [false, true]) {
  t.test(`an only copy serves its intact rows ${isRebuilt ? 'after' : 'before'} a rebuild`, async (t) => {
    const world = await StoreWorld.start(1);
    await world.create(world.shard(1, [1]));
    await world.write(await world.leaderOf(1), [set('a', '1'), set('n', '2')]);
    if (isRebuilt) {
      const lost = dataRange(1, Buffer.from('a'), Buffer.from('b'));
      await world.clock.advance(2_000);
      await world.stopStore(1);
      await world.startStore(1, lost);
      t.strictSame(world.store(1).store.holes, [lost]);
    } else await corruptRowsOn(world, 1);
    await world.leaderOf(1);
    const refused = { error: 'failedPrecondition' };
    const scan = (change: object): Promise<unknown> =>
      world.op(1, OpKind.scan, encodeScanOp({ ...anyKeys, ...change }));
    assertMatch(t, await world.get(1, 'a'), refused);
    assertMatch(t, await scan({}), refused);
    assertMatch(t, await scan({ reverse: true }), refused);
    assertMatch(t, await world.write(1, [swap('a', '1', '3')]), refused);
    assertMatch(t, await scan({ startKey: Buffer.from('b') }), { rows: [['n', '2']] });
    t.strictSame(await world.get(1, 'n'), { value: '2' });
    t.equal(world.store(1).store.replicas.quarantinedCount, 1, 'the damage is reported');
    await world.close();
  });
}

t.test('an only copy that has lost its sessions stops, and names the damage', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(world.shard(1, [1]));
  await world.stopStore(1);
  await world.startStore(1, sessionRange(1));
  assertMatch(t, await world.get(1, 'a'), { error: 'failedPrecondition' });
  t.match(world.store(1).store.replicas.findDamageError(1)?.message, /corrupt.*has stopped.*skerry store salvage/);
  await world.close();
});

t.test('an only copy rejects the write that finds its damage, and serves its intact rows', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(world.shard(1, [1]));
  await world.write(await world.leaderOf(1), [set('a', '1'), set('n', '2')]);
  await corruptRowsOn(world, 1);
  const outcome = await world.write(await world.leaderOf(1), [swap('a', '1', '3'), set('n', '4')]);
  assertMatch(t, outcome, { error: 'failedPrecondition' });
  t.strictSame(await world.get(1, 'n'), { value: '2' });
  t.equal(world.store(1).store.replicas.quarantinedCount, 1, 'the damage is reported');
  await world.stopStore(1);
  await world.startStore(1, dataRange(1, Buffer.from('a'), Buffer.from('b')));
  t.strictSame(await world.get(await world.leaderOf(1), 'n'), { value: '2' }, 'the write is not replayed');
  await world.close();
});

t.test('an only copy never rejects an acknowledged write that it replays', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(world.shard(1, [1]));
  await world.write(await world.leaderOf(1), [set('a', '1'), set('n', '2')]);
  await world.clock.resolve(world.store(1).store.replicas.engine.sync());
  assertMatch(t, await world.write(1, [swap('a', '1', '3'), set('n', '4')]), { applied: true });
  await world.crashStore(1);
  await world.startStore(1, dataRange(1, Buffer.from('a'), Buffer.from('b')));
  await world.clock.advance(2_000);
  assertMatch(t, await world.get(1, 'n'), { error: 'failedPrecondition' });
  await world.close();
});

t.test('a sole voter does not reject a write that its learner applies', async (t) => {
  const world = await StoreWorld.start(2);
  const shard = world.shard(1, [1, 2]);
  must(shard.replicas[1], 'a replica').role = ReplicaRole.LEARNER;
  await world.create(shard);
  await world.write(await world.leaderOf(1), [set('a', '1'), set('n', '2')]);
  await corruptRowsOn(world, 1);
  const outcome = await world.write(await world.leaderOf(1), [swap('a', '1', '3')]);
  assertMatch(t, outcome, { error: 'undetermined' });
  await world.close();
});

t.test('an only copy rejects the write that finds its damage beside any change of the shard', async (t) => {
  for (const change of ['split', 'checksum', 'learner'] as const) {
    for (const isWriteFirst of [true, false]) {
      const world = await StoreWorld.start(2);
      const shard = world.shard(1, [1]);
      await world.create(shard);
      await world.write(await world.leaderOf(1), [set('a', '1'), set('n', '2')]);
      await corruptRowsOn(world, 1);
      await world.leaderOf(1);
      const group = must(world.store(1).store.replicas.group(1), 'the leader');
      const { epoch } = shard;
      const propose = (): void => {
        if (change === 'learner') {
          const replicas = [{ replicaId: 12, storeId: 2, role: ReplicaRole.LEARNER }];
          const context = Buffer.from(ConfChangeContext.encode({ epoch, replicas }).finish());
          const changes = [{ replicaId: 12, type: ConfChangeType.AddLearnerNode }];
          group.proposeConfChange({ transition: ConfChangeTransition.Auto, changes, context }, () => undefined);
        } else if (change === 'split') {
          const value = { epoch, splitKey: Buffer.from('x'), newShard: world.shard(2, [1]) };
          proposeAdmin(group, { $case: 'split', value }, () => undefined);
        } else {
          proposeAdmin(group, { $case: 'checksum', value: { checkId: 1, bytesPerSecond: 0 } }, () => undefined);
        }
      };
      if (!isWriteFirst) propose();
      // Within one turn, commands would precede the membership change.
      if (!isWriteFirst && change === 'learner')
        await world.clock.until(() => group.status().progress.length > 1, 'the learner is added');
      const outcome = world.submit(1, OpKind.write, write([swap('a', '1', '3')], {}).bytes);
      if (isWriteFirst) propose();
      // The learner would apply a write that follows its addition.
      const isRejected = isWriteFirst || change !== 'learner';
      const title = `${change}, write ${isWriteFirst ? 'first' : 'last'}`;
      t.strictSame(
        await world.clock.resolve(outcome),
        { error: isRejected ? 'failedPrecondition' : 'undetermined' },
        title,
      );
      if (isRejected) t.strictSame(await world.get(1, 'n'), { value: '2' }, title);
      await world.close();
    }
  }
});
