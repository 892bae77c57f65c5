import t from 'tap';
import { retryDelays } from '../../src/client/limits.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { slowing } from '../../src/storage/space/limits.js';
import { silentLogger } from '../../src/base/logger.js';
import { nearDiskWatchMs, waitLogMs } from '../../store/disk_watch.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { SimWorld } from '../client/support/sim_world.js';
import { del, set } from './support/machine_driver.js';
import { StoreWorld } from './support/store_world.js';

const diskReserveBytes = 1024 * 1024;
const plenty = 2 ** 40;

async function oneShard(stores = 3): Promise<StoreWorld> {
  const world = await StoreWorld.withShard(stores, 1, { diskReserveBytes });
  await world.write(await world.leaderOf(1), [set('a', '1')]);
  return world;
}

/** Sets the free space on these stores' disks and waits for them to notice. */
async function leave(world: StoreWorld, storeIds: number | readonly number[], freeBytes: number): Promise<void> {
  for (const storeId of [storeIds].flat()) {
    const { disk } = world.store(storeId);
    disk.totalBytes = disk.usedBytes() + freeBytes;
  }
  await world.clock.advance(2_500);
}

const all = [1, 2, 3];

function lastReport(world: StoreWorld, storeId: number): { readonly diskFull: boolean } | undefined {
  return world.placement.frames.filter((f) => f.storeId === storeId && f.store !== undefined).at(-1)?.store;
}

t.test('one full disk out of three moves the leadership and does not block writes', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(1);
  await leave(world, leader, diskReserveBytes * 0.8);
  const successor = await world.leaderOf(1);
  t.not(successor, leader);
  assertMatch(t, await world.write(successor, [set('b', '1')]), { applied: true });
  await world.clock.advance(10_000);
  t.equal(await world.leaderOf(1), successor, 'and stays');
  await world.close();
});

t.test(
  'with all disks full, writes fail with a typed error while reads, deletes and replica removals work',
  async (t) => {
    const world = await oneShard();
    await leave(world, all, diskReserveBytes * 0.8);
    const leader = await world.leaderOf(1);
    assertMatch(t, lastReport(world, leader), { diskFull: true }, 'placement is notified');
    t.strictSame(await world.write(leader, [set('b', '1')]), { error: 'diskFull' });
    t.strictSame(
      await world.write(leader, [del('a'), set('b', '1')]),
      { error: 'diskFull' },
      'no partial write is applied',
    );
    t.strictSame(await world.get(leader, 'a'), { value: '1' });
    assertMatch(t, await world.write(leader, [del('a')]), { applied: true });
    t.strictSame(await world.get(leader, 'a'), { value: null });
    const { store } = world.store(leader);
    const gone = leader === 3 ? 2 : 3;
    await world.changeReplicas([{ role: ReplicaRole.UNSPECIFIED, replicaId: 10 + gone, storeId: gone }]);
    await world.clock.until(() => store.replicas.machine(1)?.shard.replicas.length === 2, 'a replica is removed');
    await world.close();
  },
);

t.test('writes wait while the engine collects, and are rejected only once it rests', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(1);
  let rest = (): void => undefined;
  const collection = new Promise<void>((resolve) => (rest = resolve));
  const urgent: boolean[] = [];
  world.store(leader).store.replicas.engine.reclaimSpace = (isSpaceLow) => {
    urgent.push(isSpaceLow);
    return collection;
  };
  await leave(world, leader, diskReserveBytes * 0.8);
  await world.clock.advance(10_000);
  t.equal(urgent.at(-1), true);
  t.strictSame(await world.write(leader, [set('b', 'v'.repeat(2_000))]), { error: 'serverIsBusy disk_space' });
  assertMatch(t, await world.write(leader, [set('lease', '1')]), { applied: true }, 'a small write passes');
  assertMatch(t, await world.write(leader, [del('a')]), { applied: true });
  rest();
  await world.clock.until(() => world.store(leader).store.kv.diskFull, 'writes are rejected');
  await world.clock.advance(2_500);
  t.not(await world.leaderOf(1), leader, 'only now does the leadership move');
  await world.close();
});

t.test('while writes wait for space, the log says so, and a writer learns the cause before its timeout', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(1);
  const [warnings, notes] = [t.capture(silentLogger, 'warn'), t.capture(silentLogger, 'info')];
  const count = (calls: typeof warnings, text: string): number =>
    calls().filter(({ args }) => args[1].includes(text)).length;
  world.store(leader).store.replicas.engine.reclaimSpace = () => new Promise<void>(() => undefined);
  await leave(world, leader, diskReserveBytes * 0.8);
  t.equal(count(warnings, 'writes wait'), 1);
  await world.clock.advance(waitLogMs);
  t.equal(count(warnings, 'writes wait'), 1, 'and again later');
  const writeWithin = (timeoutMs: number): Promise<unknown> =>
    world.write(leader, [set('b', 'v'.repeat(2_000))], {}, { timeoutMs });
  t.strictSame(await writeWithin(1_000), { error: 'serverIsBusy disk_space' });
  t.strictSame(await writeWithin(nearDiskWatchMs + retryDelays.maxMs), { error: 'diskFull' });
  await leave(world, leader, plenty);
  t.equal(count(notes, 'free space again'), 1);
  await world.close();
});

t.test('a store that starts without a margin collects before it rejects a write', async (t) => {
  const world = await StoreWorld.start(1, 1, { diskReserveBytes });
  t.capture(MemoryEngine.prototype, 'reclaimSpace', () => new Promise<void>(() => undefined));
  await leave(world, 1, diskReserveBytes * 0.8);
  for (const end of ['crashStore', 'stopStore'] as const) {
    await world[end](1);
    await world.startStore(1);
    const rejectingMs: number[] = [];
    for (let elapsedMs = 0; elapsedMs < slowing.msMax / 2; elapsedMs += nearDiskWatchMs) {
      if (world.store(1).store.kv.diskFull) rejectingMs.push(elapsedMs);
      await world.clock.advance(nearDiskWatchMs);
    }
    t.equal(rejectingMs[0], undefined, `no rejection after ${end}`);
    t.notOk(world.store(1).store.diskWatch.reserveWrite(2_000), 'writes wait');
  }
  await world.close();
});

t.test('a burst between two measurements cannot use the reserve', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(1);
  await leave(world, leader, diskReserveBytes * 1.5);
  const value = 'v'.repeat(diskReserveBytes / 16);
  const results = await Promise.all(Array.from({ length: 32 }, (_, at) => world.write(leader, [set(`k${at}`, value)])));
  t.equal(results.filter((result) => 'applied' in result).length, 3);
  t.strictSame(world.store(leader).fatals, []);
  await world.close();
});

t.test('the account follows the disk while the engine cannot measure its files', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(1);
  await leave(world, leader, diskReserveBytes * 1.5);
  world.store(leader).store.replicas.engine.diskBytes = () => Promise.reject(new Error('too many open files'));
  await leave(world, leader, plenty);
  const value = 'v'.repeat(diskReserveBytes / 4);
  for (const key of ['b', 'c']) assertMatch(t, await world.write(leader, [set(key, value)]), { applied: true });
  await leave(world, leader, diskReserveBytes * 0.8);
  t.ok(world.store(leader).store.kv.diskFull);
  await world.close();
});

t.test('writes are accepted again once space is free', async (t) => {
  const world = await oneShard();
  await leave(world, all, diskReserveBytes - 1);
  const leader = await world.leaderOf(1);
  t.strictSame(await world.write(leader, [set('b', '1')]), { error: 'diskFull' });
  await leave(world, all, diskReserveBytes + 1);
  t.strictSame(
    await world.write(leader, [set('b', '1')]),
    { error: 'diskFull' },
    'one freed byte does not change the state',
  );
  await leave(world, all, plenty);
  assertMatch(t, await world.write(leader, [set('b', '1')]), { applied: true });
  assertMatch(t, lastReport(world, leader), { diskFull: false });
  await world.close();
});

t.test(
  'a follower with a full disk replicates until half of its reserve is used, and the others continue',
  async (t) => {
    const world = await oneShard();
    const leader = await world.leaderOf(1);
    const follower = leader === 3 ? 2 : 3;
    const indexOf = (storeId: number): number => world.store(storeId).store.multi.group(1)?.status().lastIndex ?? 0;
    await leave(world, follower, diskReserveBytes * 0.8);
    assertMatch(t, await world.write(leader, [set('b', '1')]), { applied: true });
    await world.clock.advance(500);
    t.equal(indexOf(follower), indexOf(leader), 'it accepts the entries of the leader');
    await leave(world, follower, diskReserveBytes * 0.3);
    const before = indexOf(follower);
    for (let i = 0; i < 5; i++) assertMatch(t, await world.write(leader, [set('c', String(i))]), { applied: true });
    await world.clock.advance(5_000);
    t.equal(indexOf(follower), before, 'it takes no more');
    t.equal(await world.leaderOf(1), leader, 'and does not disturb');
    t.strictSame(world.store(follower).fatals, []);
    await leave(world, follower, plenty);
    await world.clock.until(() => indexOf(follower) === indexOf(leader), 'it catches up by itself');
    await world.close();
  },
);

t.test('a store with a full disk accepts no snapshot until space is free', async (t) => {
  const world = await oneShard(4);
  await leave(world, 4, diskReserveBytes * 0.8);
  await world.changeReplicas([{ role: ReplicaRole.LEARNER, replicaId: 14, storeId: 4 }]);
  const phase = (): string | undefined => world.store(4).store.replicas.machine(1)?.phase;
  await world.clock.until(() => phase() !== undefined, 'the replica is there');
  await world.clock.advance(10_000);
  t.equal(phase(), 'uninitialized');
  await leave(world, 4, plenty);
  await world.clock.until(() => phase() === 'normal', 'it gets its snapshot');
  await world.close();
});

t.test('a snapshot is aborted if its rows and staged file together would use the reserve', async (t) => {
  const world = await oneShard(4);
  const leader = await world.leaderOf(1);
  const value = 'v'.repeat(64 * 1024);
  for (let i = 0; i < 16; i++) await world.write(leader, [set(`k${i}`, value)]);
  const { disk, store } = world.store(4);
  await leave(world, 4, diskReserveBytes * 2.5);
  await world.changeReplicas([{ role: ReplicaRole.LEARNER, replicaId: 14, storeId: 4 }]);
  const phase = (): string | undefined => store.replicas.machine(1)?.phase;
  await world.clock.until(() => phase() !== undefined, 'the replica is there');
  let staged = 0;
  disk.intercept = (operation, path) => {
    if (operation === 'write' && path.startsWith('/staging')) staged++;
  };
  await world.clock.advance(5_000);
  const begun = staged;
  t.ok(begun > 0, 'the disk is not full, so it begins');
  await world.clock.advance(5_000);
  t.equal(staged, begun, 'but not again and again');
  assertMatch(t, lastReport(world, 4), { diskFull: true }, 'placement looks for another store');
  t.equal(phase(), 'uninitialized');
  t.ok(disk.totalBytes - disk.usedBytes() > diskReserveBytes, 'and leaves nothing behind');
  await leave(world, 4, plenty);
  await world.clock.until(() => phase() === 'normal', 'it gets its snapshot');
  t.strictSame(world.store(4).fatals, []);
  await world.close();
});

t.test('deletes and reads work when most disks have under half of their reserve, also after an election', async (t) => {
  const world = await oneShard();
  await world.write(await world.leaderOf(1), [set('b', '1')]);
  await leave(world, all, diskReserveBytes * 0.3);
  const leader = await world.leaderOf(1);
  assertMatch(t, await world.write(leader, [del('a')]), { applied: true });
  await world.crashStore(leader);
  await world.clock.advance(5_000);
  const successor = await world.leaderOf(1);
  t.strictSame(await world.get(successor, 'a'), { value: null });
  assertMatch(t, await world.write(successor, [del('b')]), { applied: true });
  await world.close();
});

t.test('a leader with free space rejects writes that only full disks could commit, but not deletes', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(1);
  const followers = all.filter((id) => id !== leader);
  await leave(world, followers, diskReserveBytes * 0.3);
  t.strictSame(await world.write(leader, [set('b', '1')]), { error: 'diskFull' });
  assertMatch(t, await world.write(leader, [del('a')]), { applied: true });
  await leave(world, followers.slice(1), plenty);
  assertMatch(t, await world.write(leader, [set('b', '1')]), { applied: true });
  await world.close();
});

t.test('a full follower that has fallen behind catches up when a delete needs it', async (t) => {
  const world = await oneShard();
  const leader = await world.leaderOf(1);
  const [full = 0, other = 0] = all.filter((id) => id !== leader);
  await leave(world, full, diskReserveBytes * 0.3);
  for (let i = 0; i < 5; i++) await world.write(leader, [set('c', String(i))]);
  await world.crashStore(other);
  await world.clock.advance(5_000);
  assertMatch(t, await world.write(await world.leaderOf(1), [del('c')]), { applied: true });
  await world.close();
});

t.test('the errors of a single store name its full disk, and do not ask for more stores', async (t) => {
  const world = await SimWorld.startSingle();
  for (const { disk } of world.cluster.stores) disk.totalBytes = disk.usedBytes() + 0.75 * diskReserveBytes;
  await world.clock.advance(5_000);
  const client = await world.connect();
  await assertRejects(t, world.resolve(client.set('key', 'value')), {
    code: 'DEADLINE_EXCEEDED',
    message: /free other space/,
  });
  client.close();
  const message = /the disk of store 1 has less free space than its reserve/;
  await world.admin((admin) => assertRejects(t, admin.createKeyspace('other', { replicas: 1 }), { message }));
});
