import t from 'tap';
import { must } from '../../src/base/assert.js';
import { sleep } from '../../src/base/runtime.js';
import { cacheOf } from '../../src/storage/cached_engine.js';
import { dataKey, ttlIndexKey, ttlIndexRange, ttlIndexEndSecond } from '../../src/storage/keys.js';
import { TransactionStep } from '../../src/gen/skerry/v1/kv.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import type { Mutation } from '../../src/net/wire/kv_codec.js';
import { expiryPageRowsMax, expiryPauseMs } from '../../store/limits.js';
import { proposeWrite } from '../../store/shard/own_proposals.js';
import { del, set } from './support/machine_driver.js';
import { StoreWorld } from './support/store_world.js';
import { furtherTest } from '../support/rounds.js';

const setFor = (key: string, expireInMs: number): Mutation => ({
  kind: 'set',
  key: Buffer.from(key),
  value: Buffer.from('v'),
  expireInMs,
});
const touch = (key: string, expireInMs: number): Mutation => ({ kind: 'touch', key: Buffer.from(key), expireInMs });

function keysOn(world: StoreWorld, storeId: number, start: Buffer, end: Buffer): Buffer[] {
  const { store, engine } = world.store(storeId);
  cacheOf(store.replicas.engine).writeHeld();
  const page = engine.contents.page({ start, end, limit: 1e6, maxBytes: 1e9, reverse: false });
  return page.rows.map(({ key }) => key);
}

/** Keys of the rows that each store has on its disk, expired or not. */
function rows(world: StoreWorld): string[] {
  return [...world.stores.keys()].map((storeId) =>
    keysOn(world, storeId, Buffer.from('d'), Buffer.from('e'))
      .map((key) => key.subarray(5).toString())
      .join(''),
  );
}

/** The number of TTL index rows on each store. */
function indexRows(world: StoreWorld): number[] {
  const { start, end } = ttlIndexRange(0, ttlIndexEndSecond);
  return [...world.stores.keys()].map((storeId) => keysOn(world, storeId, start, end).length);
}

async function lead(world: StoreWorld, storeId: number): Promise<void> {
  const replicaId = world.store(storeId).store.replicas.machine(1)?.replicaId ?? 0;
  world
    .store(await world.leaderOf(1))
    .store.multi.group(1)
    ?.transferLeader(replicaId);
  const leads = (): boolean => world.store(storeId).store.multi.group(1)?.isLeader() === true;
  await world.clock.until(leads, `store ${storeId} leads`);
}

t.test('expired entries and their TTL index rows are removed from every replica, and live ones stay', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [setFor('a', 2_000), setFor('b', 9_000), set('c', 'v'), setFor('d', 2_000), setFor('e', 2_000)]);
  await world.write(1, [touch('d', 8_000), del('e'), touch('c', 2_500)]);
  await world.clock.advance(500);
  t.strictSame(indexRows(world), [5, 5, 5], 'a renewed entry keeps its TTL index row');
  await world.clock.advance(5_000);
  t.strictSame(rows(world), ['bd', 'bd', 'bd']);
  t.strictSame(indexRows(world), [2, 2, 2]);
  await world.clock.advance(6_000);
  t.strictSame(rows(world), ['', '', '']);
  t.strictSame(indexRows(world), [0, 0, 0]);
  await world.close();
});

t.test('an entry that is set repeatedly has few TTL index rows and expires on time', async (t) => {
  const world = await StoreWorld.withShard();
  const suspend = async (ms: number): Promise<void> => {
    for (const { runtime } of world.stores.values()) runtime.sleep();
    await world.clock.advance(ms);
    for (const { runtime } of world.stores.values()) runtime.resume();
  };
  const pass = async (ms: number): Promise<void> => {
    await suspend(ms);
    await world.clock.advance(2_000);
  };
  const expireInMs = 6_000_000;
  for (let set = 0; set < 400; set++) {
    await world.write(1, [setFor('a', expireInMs)]);
    await suspend(10_000);
  }
  t.ok(Math.max(...indexRows(world)) <= 32, `hints: ${indexRows(world).join()}`);
  await pass(expireInMs - 15_000);
  t.strictSame(rows(world), ['a', 'a', 'a']);
  t.strictSame(indexRows(world), [1, 1, 1]);
  await pass(5_000);
  t.strictSame(rows(world), ['', '', '']);
  t.strictSame(indexRows(world), [0, 0, 0]);
  await world.close();
});

t.test('entries expire in time although the wall clock of the leader was set back', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [setFor('a', 2_000)]);
  world.store(1).runtime.stepWall(-3_600_000);
  await world.clock.advance(5_000);
  t.strictSame(rows(world), ['', '', '']);
  t.strictSame(indexRows(world), [0, 0, 0]);
  await world.close();
});

t.test('TTL index rows move with a replica to another store and are removed from the old one', async (t) => {
  const world = await StoreWorld.withShard(4);
  await world.write(1, [setFor('a', 20_000), set('b', 'v'), setFor('c', 20_000)]);
  const change = async (role: ReplicaRole, replicaId: number, storeId: number): Promise<void> => {
    await world.changeReplicas([{ role, replicaId, storeId }]);
    await world.clock.advance(3_000);
  };
  await change(ReplicaRole.LEARNER, 14, 4);
  t.strictSame(indexRows(world), [2, 2, 2, 2]);
  await change(ReplicaRole.VOTER, 14, 4);
  await change(ReplicaRole.UNSPECIFIED, 13, 3);
  await lead(world, 4);
  await world.clock.advance(13_000);
  t.strictSame(rows(world), ['b', 'b', '', 'b']);
  t.strictSame(indexRows(world), [0, 0, 0, 0]);
  await world.close();
});

t.test('TTL index rows that only a follower has are processed while the shard is idle', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [setFor('a', 30_000), set('b', 'v')]);
  await world.clock.advance(500);
  const second = Math.floor(world.store(2).runtime.wallMs() / 1000);
  const { engine } = world.store(2).store.replicas;
  const batch = engine.newBatch();
  for (const key of ['a', 'b', 'x']) batch.put(ttlIndexKey(second, dataKey(1, Buffer.from(key))), Buffer.alloc(0));
  await world.clock.resolve(engine.write(batch));
  world.store(2).store.replicas.ttlIndex.scanFrom(second);
  t.strictSame(indexRows(world), [1, 4, 1]);
  await world.clock.advance(2_000);
  t.strictSame(indexRows(world), [1, 1, 1]);
  t.strictSame(rows(world), ['ab', 'ab', 'ab']);
  await world.close();
});

t.test('an entry that is written during its removal survives', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [setFor('a', 2_000), setFor('b', 2_000)]);
  const { store, runtime } = world.store(1);
  const { engine } = store.replicas;
  const getMany = engine.getMany.bind(engine);
  engine.getMany = async (keys, bytesMax) => {
    const found = await getMany(keys, bytesMax);
    engine.getMany = getMany;
    proposeWrite(must(store.multi.group(1), 'a group'), [set('a', 'new')], () => undefined);
    await sleep(runtime, 500);
    return found;
  };
  await world.clock.advance(5_000);
  t.strictSame(rows(world), ['a', 'a', 'a']);
  t.strictSame(indexRows(world), [0, 0, 0]);
  await world.close();
});

t.test('an entry that is locked is not removed, and its TTL index row is kept', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [setFor('a', 2_000)]);
  const id = { sessionId: 7, number: 1 };
  const key = Buffer.from('a');
  const take = (step: TransactionStep['step'], mutations: readonly Mutation[]): Promise<unknown> =>
    world.write(1, mutations, { transaction: Buffer.from(TransactionStep.encode({ step }).finish()) });
  await take({ $case: 'prepare', value: { id, primaryKey: key, clock: 0 } }, [set('a', 'new')]);
  await world.clock.advance(4_000);
  t.strictSame(rows(world), ['a', 'a', 'a']);
  t.strictSame(indexRows(world), [1, 1, 1]);
  await take({ $case: 'settle', value: { settlements: [{ id, key, revision: 0 }] } }, []);
  await world.clock.advance(2_000);
  t.strictSame(rows(world), ['', '', '']);
  t.strictSame(indexRows(world), [0, 0, 0]);
  await world.close();
});

t.test('mass expiry is swept in small pages with pauses, outside the Raft log', async (t) => {
  const world = await StoreWorld.withShard();
  const count = 4 * expiryPageRowsMax;
  for (let from = 0; from < count; from += expiryPageRowsMax) {
    const keys = Array.from({ length: expiryPageRowsMax }, (_, at) => `${from + at}`);
    await world.write(
      1,
      keys.map((key) => setFor(key, 2_000)),
    );
  }
  const entries = (): number =>
    [...world.stores.values()].reduce((sum, { store }) => sum + store.multi.stats().entriesProposed, 0);
  const before = entries();
  let left = count;
  let parts = 0;
  while (left > 0) {
    await world.clock.advance(expiryPauseMs);
    const [now = 0] = indexRows(world);
    if (now === left) continue;
    t.ok(left - now <= expiryPageRowsMax, `${left - now} at a time`);
    left = now;
    parts++;
  }
  t.equal(parts, 4);
  t.equal(entries() - before, 1, 'the shard rested, so its clock was moved');
  await world.close();
});

furtherTest(t, 'the removal keeps up with the writes on a store that is slow to serve it', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(world.shard(1, [1]));
  const { store, runtime } = world.store(1);
  const { engine } = store.replicas;
  const getMany = engine.getMany.bind(engine);
  engine.getMany = (keys, bytesMax) => getMany(keys, bytesMax).finally(() => sleep(runtime, 200));
  const perSecond = 10 * expiryPageRowsMax;
  let written = 0;
  while (written < 16 * perSecond) {
    await world.write(
      1,
      Array.from({ length: expiryPageRowsMax }, () => setFor(`${written++}`, 1_000)),
    );
    await world.clock.advance(100);
  }
  const left = written - store.expiry.removed;
  t.ok(left < 6 * perSecond, `${left} of ${written} entries are left`);
  await world.clock.until(() => store.expiry.removed === written, 'all entries are removed');
  await world.close();
});

furtherTest(
  t,
  'a store that cannot remove entries as fast as they arrive rejects only writes with a TTL',
  async (t) => {
    const world = await StoreWorld.start(1);
    await world.create(world.shard(1, [1]));
    const { store, runtime } = world.store(1);
    const { engine } = store.replicas;
    const getMany = engine.getMany.bind(engine);
    const [removedPerSecond, offeredPerSecond] = [100, 200];
    engine.getMany = (keys, bytesMax) =>
      getMany(keys, bytesMax).finally(() => sleep(runtime, (keys.length * 1_000) / removedPerSecond));
    const errors = new Set<unknown>();
    let [offered, written] = [0, 0];
    for (let second = 0; second < 120; second++) {
      const mutations = Array.from({ length: offeredPerSecond }, () => setFor(`${offered++}`, 1_000));
      const result = await world.write(1, mutations);
      if ('error' in result) {
        errors.add(result.error);
        errors.add('error' in (await world.write(1, [set('lasting', 'v')])));
      } else written += mutations.length;
      await world.clock.advance(1_000);
    }
    t.strictSame([...errors], ['serverIsBusy expiry_backlog', false]);
    const left = written - store.expiry.removed;
    t.ok(left < 25 * offeredPerSecond, `${left} of ${written} entries are left`);
    t.ok(written > 60 * removedPerSecond, 'the store goes on accepting entries');
    await world.clock.until(() => store.expiry.removed === written, 'all entries are removed', 120_000);
    t.notOk('error' in (await world.write(1, [setFor('last', 1_000)])));
    await world.close();
  },
);

t.test('entries expire while the TTL index is corrupt', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(world.shard(1, [1]));
  await world.write(await world.leaderOf(1), [setFor('a', 2_000), setFor('b', 6_000), set('c', 'v')]);
  const { start, end } = ttlIndexRange(0, ttlIndexEndSecond);
  world.store(1).engine.corrupt(must(keysOn(world, 1, start, end)[0], 'an index row'));
  for (const left of ['bc', 'c']) {
    await world.clock.advance(4_500);
    t.strictSame(rows(world), [left]);
  }
  await world.close();
});

t.test('a store that lost its TTL index to corruption rebuilds it', async (t) => {
  const world = await StoreWorld.withShard();
  await world.write(1, [setFor('a', 20_000), set('b', 'v')]);
  await world.clock.advance(500);
  const lost = ttlIndexRange(0, ttlIndexEndSecond);
  const { engine } = world.store(3).store.replicas;
  const batch = engine.newBatch();
  batch.deleteRange(lost.start, lost.end);
  await world.clock.resolve(engine.write(batch));
  t.strictSame(indexRows(world), [1, 1, 0]);
  await world.stopStore(3);
  await world.startStore(3, lost);
  t.strictSame(indexRows(world), [1, 1, 1]);
  t.equal(world.store(3).store.replicas.quarantinedCount, 0);
  await world.close();
});
