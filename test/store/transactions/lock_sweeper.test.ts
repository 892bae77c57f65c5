import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { transactionMsMax } from '../../../src/base/limits.js';
import type { WriteRequest } from '../../../src/client/index.js';
import { SimWorld } from '../../client/support/sim_world.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { variants } from '../../support/rounds.js';

const set = (key: string) => ({ type: 'set', key, value: 'new' }) as const;
const write = { mutations: [set('a'), set('b'), set('c'), set('p'), set('z')] };

function lockCount(world: SimWorld): number {
  const machines = world.cluster.running().flatMap(({ store }) => [...store.replicas.machines()]);
  return machines.reduce((sum, { locks }) => sum + locks.size, 0);
}

/** Commits with a client that crashes before it resolves its locks. Returns the commit revision. */
async function commitAndCrash(world: SimWorld, request: WriteRequest): Promise<number> {
  const client = await world.connectSilent();
  const answer = await world.resolve(client.write(request).finally(() => client.close()));
  await world.clock.advance(200);
  if (!answer.ok || lockCount(world) === 0) throw new Error('the commit left no locks');
  return answer.revision;
}

const lastShard = (world: SimWorld): number => must(world.shardIds().at(-1), 'a shard');

const disturbances: Record<string, (world: SimWorld) => Promise<void> | void> = {
  'in an idle cluster': () => undefined,
  'after the leader has crashed': (world) => world.leaderOf(lastShard(world)).kill(),
  'after the leader of the hibernating shard has crashed': async (world) => {
    await world.clock.advance(4_500);
    world.leaderOf(lastShard(world)).kill();
  },
  'after all stores have restarted': (world) => {
    for (const store of world.cluster.stores) store.kill();
    for (const store of world.cluster.stores) store.boot();
  },
  'after a split': (world) =>
    world.admin((admin) => admin.splitShard({ shardId: lastShard(world), splitKey: Buffer.from('o'), wait: true })),
  'after a merge': (world) => {
    const [, targetShardId = 0, shardId = 0] = world.shardIds();
    return world.admin((admin) => admin.mergeShards({ shardId, targetShardId, wait: true }));
  },
  'after all clocks have stepped back': (world) => {
    for (const { runtime } of world.cluster.stores) runtime?.stepWall(-3_600_000);
  },
  'after a partition that outlasts several sweeps': async (world) => {
    const { stores, net } = world.cluster;
    for (const from of stores) for (const to of stores) if (from !== to) net.cut(from.name, to.name);
    await world.clock.advance(20_000);
    net.healAll();
  },
};

for (const [name, disturb] of variants(Object.entries(disturbances))) {
  await t.test(`stores complete the commit of a crashed client without any request ${name}`, async (t) => {
    const world = await SimWorld.start({ splitKeys: ['g', 'm'] });
    await commitAndCrash(world, write);
    await disturb(world);
    await world.clock.advance(20_000);
    t.equal(lockCount(world), 0);
    for (const { store } of world.cluster.running()) t.equal(store.lockSweeper.trackedShards, 0);
    const reader = await world.connect();
    const values = await world.resolve(reader.batchGet(['a', 'p', 'z'], { consistency: 'stale' }));
    t.strictSame(values.map(String), ['new', 'new', 'new']);
    reader.close();
  });
}

await t.test('a watcher receives the whole commit of a crashed client', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const reader = await world.connect();
  const watch = reader.watch('z');
  await world.resolve(watch.next());
  const revision = await commitAndCrash(world, write);
  assertMatch(t, (await world.resolve(watch.next())).value, [{ revision }]);
  reader.close();
});

await t.test('stores roll back the locks of a client that crashed before its commit', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const client = await world.connectSilent();
  const failed = assertRejects(t, client.write(write), { code: 'CLIENT_CLOSED' });
  while (lockCount(world) === 0) await world.clock.advance(0.1);
  client.close();
  await failed;
  await world.clock.advance(12_000);
  t.equal(lockCount(world), 0);
  const reader = await world.connect();
  t.strictSame(await world.resolve(reader.batchGet(['a', 'z'])), [null, null]);
  reader.close();
});

await t.test('a scan waits only once for all the locks that two crashed clients have left', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  await commitAndCrash(world, write);
  // The second client misses the checkpoint that the sweeper has taken for the first.
  await world.clock.advance(600);
  const client = await world.connectSilent();
  await world.resolve(client.batchGet(['d', 'y']));
  const before = lockCount(world);
  const writes = Promise.allSettled(
    Array.from({ length: 30 }, (_, at) => client.write({ mutations: [set(`d${at}`), set(`e${at}`), set(`y${at}`)] })),
  );
  while (lockCount(world) < before + 30) await world.clock.advance(0.1);
  client.close();
  await writes;
  const reader = await world.connect();
  const beganMs = world.clock.nowMs;
  await world.resolve(reader.count({ prefix: 'y', timeoutMs: 30_000 }));
  const waitedMs = world.clock.nowMs - beganMs;
  t.ok(waitedMs > 4_000 && waitedMs < transactionMsMax + 2_000, `it has waited for ${waitedMs} ms of virtual time`);
  reader.close();
});

for (const crashes of [false, true]) {
  const who = crashes ? 'the store' : 'the client';
  await t.test(`a write follows the commit that read its key when ${who} releases the read lock`, async (t) => {
    const world = await SimWorld.start({ splitKeys: ['m'] });
    const client = await world.connect();
    // The primary shard runs ahead of the checked one, whose wall clocks then stay behind.
    const before = await world.resolve(client.set('z', 'old'));
    await world.resolve(client.write({ mutations: [set('a')], after: before + 3_000_000 }));
    for (const { runtime } of world.cluster.stores) runtime?.stepWall(-3_600_000);
    const request = { checks: [{ key: 'z', revision: before }], mutations: [set('a')] };
    if (crashes) await commitAndCrash(world, request);
    else await world.resolve(client.write(request));
    await world.clock.advance(12_000);
    const committed = must(await world.resolve(client.getEntry('a')), 'the entry').revision;
    t.ok((await world.resolve(client.set('z', 'later'))) > committed);
    client.close();
  });
}
