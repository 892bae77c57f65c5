import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { connectionLockOwnersMax, rollbackRecordsMax } from '../../../store/limits.js';
import { ConnectionLocks } from '../../../store/transactions/connection_locks.js';
import { RollbackRecords } from '../../../store/transactions/rollback_records.js';
import { SimWorld } from '../../client/support/sim_world.js';
import { hasAllRounds, variants } from '../../support/rounds.js';

const keys = ['a', 'h', 'z'];

function lockCount(world: SimWorld): number {
  const machines = world.cluster.running().flatMap(({ store }) => [...store.replicas.machines()]);
  return machines.filter(({ locks }) => locks.hasLocks).length;
}

function rollbackCount(world: SimWorld): number {
  const machines = world.cluster.running().flatMap(({ store }) => [...store.replicas.machines()]);
  return Math.max(...machines.map(({ state, revision }) => state.rollbacks.list(revision).length));
}

for (const [size, extraKeys] of variants([
  ['small', 0],
  ['large', 2_000],
] as const)) {
  await t.test(`a ${size} commit of a client that dies at any point is atomic and frees its keys early`, async (t) => {
    const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
    const reader = await world.connect();
    const outcomes = new Set<boolean>();
    for (const delayMs of [0, 1, 2, 4, 8, 16, 200]) {
      const client = await world.connect();
      const value = `after ${delayMs} ms`;
      const all = [...keys, ...Array.from({ length: extraKeys }, (_, at) => `n${at}`)];
      const written = Promise.allSettled([
        client.write({ mutations: all.map((key) => ({ type: 'set', key, value })) }),
      ]);
      while (lockCount(world) === 0) await world.clock.advance(0.1);
      await world.clock.advance(delayMs);
      client.close();
      await written;
      await world.clock.advance(1_000);
      t.equal(lockCount(world), 0, 'the locks are resolved long before the deadline');
      const applied = (await world.resolve(reader.batchGet(keys))).map((one) => String(one) === value);
      t.equal(new Set(applied).size, 1, 'all keys or none');
      outcomes.add(must(applied[0], 'a result'));
    }
    t.equal(outcomes.size, 2, 'some commits were rolled back, and some completed');
    const { runtime } = must(world.cluster.stores[0], 'a store');
    for (const key of keys) {
      const revision = await world.resolve(reader.set(key, 'next'));
      t.ok(revision / 1_000 < must(runtime, 'a runtime').wallMs() + 1_000, 'the revisions stay near the clock');
    }
    reader.close();
  });
}

if (hasAllRounds) {
  await t.test('the commit of a live client that loses one connection at any point is applied once', async (t) => {
    const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
    const { rpc } = world.cluster.net;
    const runtime = world.newProcess();
    // Each connection has its own name on the network, so that it can be reset alone.
    const client = await world.connect({ runtime, dial: (address) => rpc.dial(`to-${address}`, runtime)(address) });
    const mutations = keys.map((key) => ({ type: 'fold', key, by: 'sum', operand: 1n }) as const);
    let commits = 0n;
    let rollbacks = 0;
    for (const shardId of world.shardIds()) {
      for (const delayMs of [0, 1, 2, 3, 4]) {
        const written = client.write({ mutations });
        while (lockCount(world) === 0) await world.clock.advance(0.1);
        await world.clock.advance(delayMs);
        rpc.drop(`to-${world.leaderOf(shardId).name}`);
        const result = await world.resolve(written);
        commits++;
        await world.clock.advance(1_000);
        t.equal(lockCount(world), 0);
        for (const key of keys) {
          const { value, revision } = must(await world.resolve(client.getEntry(key)), 'a counter');
          t.strictSame([value.readBigUInt64BE(), revision], [commits, result.ok && result.revision]);
        }
        rollbacks = Math.max(rollbacks, rollbackCount(world));
      }
    }
    t.ok(rollbacks > 0, 'some attempts were rolled back');
    client.close();
  });
}

await t.test('a primary rejects the commit of a transaction that a store has rolled back', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
  const [primaryId = 0] = world.shardIds();
  const primaryStore = world.leaderOf(primaryId);
  const shardId = must(
    world.shardIds().find((id) => world.leaderOf(id) !== primaryStore),
    'a shard',
  );
  const { net } = world.cluster;
  const runtime = world.newProcess();
  const client = await world.connect({ runtime, dial: (address) => net.rpc.dial(`to-${address}`, runtime)(address) });
  const key = must(keys[world.shardIds().indexOf(shardId)], 'a key');
  await world.resolve(client.batchGet(keys));
  // The commit step waits in the network while the lock is rolled back.
  net.cut(`to-${primaryStore.name}`, primaryStore.name);
  const written = client.write({ mutations: ['a', key].map((key) => ({ type: 'set', key, value: 'new' })) });
  await world.clock.advance(100);
  t.ok(lockCount(world) > 0, 'the other key is locked');
  net.rpc.drop(`to-${world.leaderOf(shardId).name}`);
  // Followers learn of the commit with the next heartbeat, and apply it at their next tick.
  await world.clock.advance(400);
  t.strictSame([lockCount(world), rollbackCount(world)], [0, 1]);
  net.healAll();
  const result = await world.resolve(written);
  for (const one of ['a', key]) {
    t.equal((await world.resolve(client.getEntry(one)))?.revision, result.ok && result.revision);
  }
  client.close();
});

await t.test('a commit that is retried after a lost connection outlasts a lock on its key', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
  const { net } = world.cluster;
  const [first = '', second = ''] = world.shardIds().map((shardId) => world.leaderOf(shardId).name);
  const addOne = (written: string[]) => written.map((key) => ({ type: 'fold', key, by: 'sum', operand: 1n }) as const);
  /** Connects a client whose frames to one store are lost while `isLosing` is set. */
  const connect = async (name: string, storeName: string) => {
    const runtime = world.newProcess();
    const link = { isLosing: false };
    const client = await world.connect({
      runtime,
      dial: (address) => {
        const channel = net.rpc.dial(`${name}-${address}`, runtime)(address);
        const duplex = channel.duplex.bind(channel);
        channel.duplex = (method, handlers) => {
          const stream = duplex(method, handlers);
          const write = stream.write.bind(stream);
          stream.write = (frame) => (link.isLosing && address.startsWith(storeName)) || write(frame);
          return stream;
        };
        return channel;
      },
    });
    t.teardown(() => client.close());
    await world.resolve(client.batchGet(keys));
    link.isLosing = true;
    return { client, link };
  };
  const retried = await connect('retried', second);
  const blocker = await connect('blocker', first);
  const written = retried.client.write({ mutations: addOne(['h', 'z']) });
  await world.clock.advance(100);
  const blocked = Promise.allSettled([blocker.client.write({ mutations: addOne(['a', 'h']) })]);
  await world.clock.advance(100);
  retried.link.isLosing = false;
  net.rpc.drop(`retried-${second}`);
  t.ok((await world.resolve(written)).ok);
  const counters = await world.resolve(retried.client.batchGet(['h', 'z']));
  t.strictSame(
    counters.map((value) => value?.readBigUInt64BE()),
    [1n, 1n],
  );
  blocker.client.close();
  await blocked;
});

await t.test('a rollback record survives a restart, a split and a merge until its deadline', async (t) => {
  const id = { sessionId: 5, number: 1 };
  const state = new ShardState();
  state.clock.advancePast(10);
  state.rollbacks.add({ id, deadline: 100 }, 11);
  const { right } = new ShardState(state.rows()).split(1, Buffer.from('m'));
  const merged = new ShardState();
  const boundary = { key: Buffer.of(1), isSourceLeft: false };
  merged.merge(3, right, 2, 20, boundary);
  merged.merge(3, state, 1, 21, boundary);
  t.equal(merged.rollbacks.list(11).length, 1);
  t.strictSame([merged.rollbacks.has(id, 100), merged.rollbacks.has(id, 101)], [true, false]);
});

await t.test('rollback records and the locks of a connection are bounded', async (t) => {
  const records = new RollbackRecords([]);
  const add = (number: number, revision: number): boolean =>
    records.add({ id: { sessionId: 5, number }, deadline: revision + 10 }, revision);
  for (let number = 0; number < rollbackRecordsMax; number++) add(number, 1);
  t.strictSame([add(rollbackRecordsMax, 11), add(rollbackRecordsMax, 12)], [false, true]);
  const abandoned: number[] = [];
  const locks = new ConnectionLocks((shardId) => abandoned.push(shardId));
  for (let shardId = 0; shardId <= connectionLockOwnersMax; shardId++) locks.add(shardId, 5);
  locks.connectionBroke();
  locks.add(7, 5);
  t.strictSame(abandoned, [connectionLockOwnersMax, 7]);
});
