import t from 'tap';
import { assert, must } from '../../src/base/assert.js';
import { ReplicaRole, Shard } from '../../src/gen/skerry/v1/meta.js';
import type { SnapshotHeadInfo } from '../../src/net/transport/transport.js';
import { MsgType, newMessage } from '../../src/raft/message.js';
import { assertMatch } from '../support/assertions.js';
import { set } from './support/machine_driver.js';
import { PlannerDriver } from './support/planner_driver.js';
import { type OpResult, StoreWorld } from './support/store_world.js';

const shardId = 1;

/** Flips a bit in each occurrence of a text in a store's Raft log on disk. Returns the number of occurrences. */
function damage(world: StoreWorld, storeId: number, text: string): number {
  const { disk } = world.store(storeId);
  let found = 0;
  for (const path of disk.paths().filter((p) => p.startsWith('/raftlog/'))) {
    const bytes = disk.contents(path);
    for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1)) {
      bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
      found++;
    }
  }
  return found;
}

async function write(world: StoreWorld, key: string, value: string): Promise<OpResult> {
  return world.write(await world.leaderOf(shardId), [set(key, value)]);
}

/** Restarts store 3 with a corrupt entry in the middle of its log. */
async function withDamagedReplica(stores = 3): Promise<StoreWorld> {
  const world = await StoreWorld.withShard(stores);
  await write(world, 'a', 'the damaged one');
  await write(world, 'b', 'an intact one');
  await world.clock.advance(1_000);
  assert(damage(world, 3, 'the damaged one') === 1, 'the entry is in the log once');
  await world.crashStore(3);
  await world.startStore(3);
  return world;
}

function rolesOf(world: StoreWorld, storeId: number): string[] {
  const shard = must(world.store(storeId).store.replicas.machine(shardId), 'a replica').shard;
  return shard.replicas.map((r) => `${r.storeId} ${r.role === ReplicaRole.VOTER ? 'voter' : 'other'}`).sort();
}

t.test('a replica with a corrupt log is not started and is reported to placement', async (t) => {
  const world = await withDamagedReplica();
  t.strictSame(world.quarantinedOn(3), [13]);
  const { store } = world.store(3);
  t.equal(store.multi.group(shardId), undefined, 'it has no peer');
  t.equal(store.replicas.machine(shardId), undefined, 'it serves nothing');
  await world.clock.advance(2_000);
  const report = world.placement.frames.filter((f) => f.storeId === 3 && f.store !== undefined).at(-1)?.store;
  assertMatch(t, report, {
    quarantined: [{ shardId, replicaId: 13, epoch: { confVer: 1, version: 1 } }],
    quarantinedCount: 1,
  });
  const held = world.placement.frames.find((f) => f.storeId === 3 && f.held.length > 0 && f.store?.incarnation === 2);
  assertMatch(t, held?.held, [{ shardId, replicaId: 13 }], 'it is still among the replicas on disk');
  assertMatch(t, await world.get(3, 'a'), { error: 'shardNotFound' });
  await world.close();
});

t.test('a quarantined replica neither votes nor acknowledges, however often its store restarts', async (t) => {
  const world = await withDamagedReplica();
  for (let restart = 0; restart < 3; restart++) {
    if (restart > 0) {
      await world.crashStore(3);
      await world.startStore(3);
    }
    t.strictSame(world.quarantinedOn(3), [13], `after ${restart} restarts`);
    t.strictSame(
      await write(world, 'c', String(restart)),
      { applied: true, current: null },
      'the other shards continue',
    );
  }
  await world.crashStore(2);
  const leader = world.store(1).store.multi.group(shardId);
  await world.clock.until(() => leader?.isLeader() === false, 'one of three does not lead');
  await world.clock.advance(10_000);
  t.equal(leader?.isLeader(), false, 'the corrupt replica does not vote for it');
  await world.startStore(2);
  t.strictSame(await world.get(await world.leaderOf(shardId), 'c'), { value: '2' });
  await world.close();
});

t.test('a leader that reads a corrupt log entry stops immediately, and another replica takes over', async (t) => {
  const world = await StoreWorld.withShard(3, 1, { raftLogCacheBytes: 4 * 1024 * 1024 });
  const first = await world.leaderOf(shardId);
  const behind = first === 3 ? 2 : 3;
  await world.crashStore(behind);
  await write(world, 'a', 'the damaged one');
  // Overflow the leader's log cache, so that catching up the follower requires a disk read.
  const filler = 'x'.repeat(256 * 1024);
  for (let i = 0; i < 24; i++) await write(world, `fill${i}`, filler);
  t.equal(damage(world, first, 'the damaged one'), 1);
  const { store } = world.store(first);
  const group = must(store.multi.group(shardId), 'the leader');
  await world.startStore(behind);
  await world.clock.until(() => world.quarantinedOn(first).length > 0, 'the damage is found');
  t.equal(store.multi.group(shardId), undefined);
  const outcome = await world.clock.resolve(
    new Promise((resolve) => group.propose({ kind: 'write', bytes: Buffer.from('x') }, resolve)),
  );
  assertMatch(
    t,
    outcome,
    { status: 'dropped', reason: 'stopped' },
    'a caller that still holds the peer learns that it has stopped',
  );
  t.not(await world.leaderOf(shardId), first);
  t.strictSame(await world.get(await world.leaderOf(shardId), 'a'), { value: 'the damaged one' });
  await world.crashStore(first);
  await world.startStore(first);
  t.strictSame(world.quarantinedOn(first), [first + 10], 'the mark is on disk');
  await world.close();
});

t.test('with three stores, a corrupt replica is rebuilt on its own store', async (t) => {
  const world = await withDamagedReplica();
  const placement = new PlannerDriver(world, 3);
  await placement.until(() => placement.finished.length > 0, 'the repair ends');
  assertMatch(t, placement.finished, [{ plan: { kind: 'renew-damaged-replica' }, state: 'success' }]);
  await world.clock.advance(2_000);
  t.strictSame(world.quarantinedOn(3), []);
  t.strictSame(rolesOf(world, 3), ['1 voter', '2 voter', '3 voter']);
  t.ok((world.store(3).store.replicas.machine(shardId)?.replicaId ?? 0) >= 10_000, 'it is another replica');
  await world.crashStore(await world.leaderOf(shardId));
  const leader = await world.leaderOf(shardId);
  t.strictSame(await world.get(leader, 'a'), { value: 'the damaged one' }, 'the shard tolerates a store failure again');
  t.strictSame(await write(world, 'd', '1'), { applied: true, current: null });
  await world.crashStore(3);
  await world.startStore(3);
  t.strictSame(world.quarantinedOn(3), [], 'the tombstone cleared the damaged mark');
  t.strictSame(await world.get(await world.leaderOf(shardId), 'd'), { value: '1' });
  await world.close();
});

t.test('with a fourth store, a corrupt replica is replaced there and dropped from its own store', async (t) => {
  const world = await withDamagedReplica(4);
  const placement = new PlannerDriver(world, 3);
  await placement.until(() => placement.finished.length > 0, 'the repair ends');
  assertMatch(t, placement.finished, [{ plan: { kind: 'replace-damaged-replica' }, state: 'success' }]);
  await world.clock.until(() => world.quarantinedOn(3).length === 0, 'store 3 queries placement and drops its replica');
  t.strictSame(rolesOf(world, 4), ['1 voter', '2 voter', '4 voter']);
  t.strictSame(await world.get(await world.leaderOf(shardId), 'a'), { value: 'the damaged one' });
  await world.close();
});

t.test('placement can tell a store to drop a quarantined replica, but not at an older epoch', async (t) => {
  const world = await withDamagedReplica();
  const destroy = (confVer: number): number => {
    const epoch = { confVer, version: 1 };
    return world.placement.command(3, { $case: 'destroyReplica', value: { shardId, replicaId: 13, epoch } });
  };
  await world.clock.advance(1_000);
  const refused = destroy(0);
  await world.clock.advance(1_000);
  t.equal(world.placement.failures.get(refused), 'epochNotMatch');
  t.strictSame(world.quarantinedOn(3), [13]);
  destroy(2);
  await world.clock.until(() => world.quarantinedOn(3).length === 0, 'it is dropped');
  await world.close();
});

t.test('a destroyed replica that a leader still writes to is reported, so that placement replaces it', async (t) => {
  const world = await StoreWorld.withShard(4);
  await world.changeReplicas([{ replicaId: 99, storeId: 4, role: ReplicaRole.LEARNER }]);
  const there = (): boolean => world.store(4).store.replicas.machine(shardId)?.phase === 'normal';
  await world.clock.until(there, 'the learner is there');
  // As placement does when it does not know of the membership change that added the learner.
  const destroy = { shardId, replicaId: 99, epoch: { confVer: 100, version: 100 } };
  world.placement.command(4, { $case: 'destroyReplica', value: destroy });
  const reported = (): boolean =>
    world.placement.frames.some(
      (f) => f.storeId === 4 && f.store?.quarantined.some((q) => q.replicaId === 99) === true,
    );
  await world.clock.until(reported, 'the store reports that the replica must be replaced');
  t.equal(world.store(4).store.replicas.machine(shardId), undefined);
  await world.close();
});

t.test('a replica that was removed during a partition asks placement and destroys itself', async (t) => {
  const world = await StoreWorld.withShard(4);
  await world.changeReplicas([{ replicaId: 99, storeId: 4, role: ReplicaRole.LEARNER }]);
  const there = (): boolean => world.store(4).store.replicas.machine(shardId)?.phase === 'normal';
  await world.clock.until(there, 'the learner is there');
  for (const other of [1, 2, 3]) world.network.partition(4, other);
  await world.changeReplicas([{ replicaId: 99, storeId: 4, role: ReplicaRole.UNSPECIFIED }]);
  const gone = (): boolean => world.store(4).store.replicas.machine(shardId) === undefined;
  await world.clock.until(gone, 'the learner removes itself');
  t.ok(world.placement.shardQueries.includes(shardId), 'it queried placement');
  await world.close();
});

t.test('a removed replica is destroyed only when no power failure can make its vote needed again', async (t) => {
  const world = await StoreWorld.withShard(4);
  await write(world, 'a', '1');
  const leader = await world.leaderOf(shardId);
  const epochOf = (storeId: number): NonNullable<ReturnType<StoreWorld['shard']>['epoch']> =>
    must(world.store(storeId).store.replicas.machine(shardId)?.shard.epoch, 'an epoch');
  const [disconnected = 0] = [1, 2, 3].filter((storeId) => storeId !== leader);
  const reportedBefore = world.placement.reports.get(shardId)?.shard?.epoch?.confVer;
  await world.changeReplicas([{ replicaId: 10 + disconnected, storeId: disconnected, role: ReplicaRole.UNSPECIFIED }]);
  await world.clock.until(() => epochOf(leader).confVer === 2, 'the leader has applied the change');
  t.equal(world.placement.reports.get(shardId)?.shard?.epoch?.confVer, reportedBefore, 'placement is not notified yet');
  const isReported = (): boolean => world.placement.reports.get(shardId)?.shard?.epoch?.confVer === 2;
  await world.clock.until(isReported, 'placement is notified');
  const gone = (): boolean => world.store(disconnected).store.replicas.machine(shardId) === undefined;
  await world.clock.until(gone, 'the removed replica is destroyed');
  // All stores lose their unsynced data, which may include the fact that the change is committed.
  for (const storeId of [1, 2, 3]) await world.crashStore(storeId);
  for (const storeId of [1, 2, 3]) await world.startStore(storeId);
  assertMatch(t, await write(world, 'b', '2'), { applied: true }, 'the two that are left elect a leader');
  await world.close();
});

t.test('a replica that is being destroyed rejects a snapshot', async (t) => {
  const world = await StoreWorld.withShard(3);
  const { replicas } = world.store(3).store;
  const { shard, replicaId } = must(replicas.machine(shardId), 'a replica');
  const head = {
    descriptor: Buffer.from(Shard.encode(shard).finish()),
    message: newMessage(MsgType.MsgSnap, 11, replicaId),
  } as SnapshotHeadInfo;
  t.equal(replicas.acceptSnapshot(shardId, head), true);
  const destroyed = replicas.destroy([{ shardId, replicaId }], { kind: 'discarded' });
  t.equal(replicas.acceptSnapshot(shardId, head), false);
  await world.clock.advance(100);
  t.equal(await destroyed, true);
  await world.close();
});

t.test('a destroyed replica that is still a member is reported before one that was replaced', async (t) => {
  const world = await StoreWorld.withShard(3);
  const { replicas } = world.store(1).store;
  const heartbeat = async (groupId: number): Promise<void> => {
    replicas.arrivals.unknownGroup(2, groupId, newMessage(MsgType.MsgHeartbeat, 1, 100 + groupId));
    await world.clock.advance(100);
  };
  for (const groupId of [7, 8]) {
    await heartbeat(groupId);
    await world.clock.resolve(
      replicas.destroy([{ shardId: groupId, replicaId: 100 + groupId }], { kind: 'discarded' }),
    );
  }
  const listReported = (): number[] => [...replicas.arrivals.destroyedTooEarly()].map((one) => one.shardId);
  for (const groupId of [7, 8]) await heartbeat(groupId);
  t.strictSame(listReported(), [8, 7]);
  await heartbeat(7);
  t.strictSame(listReported(), [7, 8]);
  await world.close();
});
