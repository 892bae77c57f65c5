import t from 'tap';
import { must } from '../../src/base/assert.js';
import { findLongestPhase, noPhases } from '../../src/model/request_phases.js';
import { formatKey } from '../../src/model/text_form/keys.js';
import type { AdminClient } from '../../src/client/index.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { ActivityOrder, type SlowRequest } from '../../src/gen/skerry/v1/activity.js';
import { GuardedWorld } from '../access/support/guarded_world.js';
import { SimWorld } from '../client/support/sim_world.js';
import { keyspaceName } from '../sim/workload.js';
import { assertMatch } from '../support/assertions.js';
import { startWholeCluster } from './support/whole_cluster.js';
import { furtherTest } from '../support/rounds.js';

/** Repeats `step` with a pause, for a span of virtual time. */
async function repeat(world: SimWorld, forMs: number, pauseMs: number, step: (n: number) => Promise<unknown>) {
  let isDue = true;
  void world.pass(forMs).then(() => (isDue = false));
  for (let n = 0; isDue as boolean; n++) await Promise.all([step(n), world.pass(pauseMs)]);
}

async function newestSlowRequest(world: SimWorld, admin: AdminClient): Promise<SlowRequest> {
  await world.pass(1_500);
  return must((await admin.listSlowRequests()).requests[0], 'a slow request');
}

furtherTest(t, 'ranks shards and keys, and shows a key only to a user who may read it', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const kv = await guarded.connect('app', guarded.adminToken);
  const { token } = await guarded.user('ops', [Permission.CLUSTER_READ], [Permission.READ, 'big']);
  const asOps = await world.resolve(world.cluster.admin(token));
  await world.resolve(kv.set(['user', 7], 'Ada'));
  const load = Promise.all([
    repeat(world, 6_000, 5, () => kv.get(['user', 7])),
    repeat(world, 6_000, 20, (n) => kv.set(`cold/${n}`, n)),
    repeat(world, 6_000, 200, () => kv.set('big', 'x'.repeat(20_000))),
  ]);
  await world.resolve(load);
  const { stores, shards, keys, findings } = await world.resolve(admin.getActivity());
  const hot = must(keys[0], 'a key');
  t.equal(formatKey(hot.key), '["user", 7]');
  assertMatch(t, hot, { keyspace: keyspaceName, shardId: world.shardIds().at(-1), keyHidden: false });
  t.ok(Math.abs((hot.rates?.readsPerS ?? 0) - 200) < 20, `${hot.rates?.readsPerS} reads/s`);
  assertMatch(t, shards[0], { shardId: hot.shardId, leaderStoreId: world.leaderOf(hot.shardId).storeId });
  const writesPerS = stores.reduce((sum, { rates }) => sum + (rates?.writesPerS ?? 0), 0);
  t.ok(Math.abs(writesPerS - 55) < 6, `${writesPerS} writes/s`);
  assertMatch(t, findings, [/^the key \["user", 7\] in keyspace \S+ is hot: it gets \d\d% of all requests/]);
  const byBytes = await world.resolve(admin.getActivity({ order: ActivityOrder.BYTES, limit: 1 }));
  t.strictSame(
    byBytes.keys.map(({ key }) => formatKey(key)),
    ['big'],
  );
  const inFirst = await world.resolve(admin.getActivity({ shardId: must(world.shardIds()[0], 'a shard') }));
  t.strictSame([inFirst.shards.length, formatKey(must(inFirst.keys[0], 'a key').key)], [1, 'big']);
  t.equal(await guarded.outcome(() => admin.getActivity({ keyspace: 'none' })), 'KEYSPACE_NOT_FOUND');

  const seen = await world.resolve(asOps.getActivity());
  assertMatch(t, seen.keys.slice(0, 2), [
    { key: { length: 0 }, keyHidden: true, shardId: hot.shardId },
    { key: Buffer.from('big'), keyHidden: false },
  ]);
  assertMatch(t, seen.findings, [/^a key in keyspace/]);
  for (const machine of world.cluster.stores) machine.slowSyncMs = 150;
  await world.resolve(kv.set('secret', 1));
  assertMatch(t, await world.resolve(newestSlowRequest(world, asOps)), { key: { length: 0 }, keyHidden: true });
  assertMatch(t, await world.resolve(newestSlowRequest(world, admin)), {
    key: Buffer.from('secret'),
    keyHidden: false,
  });
  const reader = await world.resolve(world.cluster.admin((await guarded.user('reader', [Permission.READ])).token));
  t.equal(await guarded.outcome(() => reader.getActivity()), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => reader.listSlowRequests()), 'PERMISSION_DENIED');
});

furtherTest(t, 'a slow request names its phase and its cause', async (t) => {
  const world = await SimWorld.start({});
  const admin = await world.resolve(world.cluster.admin());
  const shardId = must(world.shardIds()[0], 'a shard');
  const leader = world.leaderOf(shardId);
  const followers = world.cluster.stores.filter((machine) => machine !== leader);
  await world.resolve(admin.setSettings({ 'pause.evictions': 'true' }));

  await world.test(t, 'none in a healthy cluster', async (t, kv) => {
    await repeat(world, 3_000, 50, (n) => kv.set('key', n));
    assertMatch(t, await admin.listSlowRequests(), { requests: { length: 0 }, thresholdMs: 100 });
  });

  await world.test(t, 'the disk of the leader, once the majority needs it', async (t, kv) => {
    leader.slowSyncMs = 300;
    await repeat(world, 5_000, 700, (n) => kv.set('key', n));
    assertMatch(t, await admin.listSlowRequests(), { requests: { length: 0 } });
    const absent = must(followers[0], 'a follower');
    absent.pause();
    await kv.set('key', 0);
    absent.resume();
    const request = await newestSlowRequest(world, admin);
    assertMatch(t, request, { operation: 'write', shardId, storeId: leader.storeId, outcome: 'ok' });
    t.equal(request.cause, `slow disk on store ${leader.storeId}`);
    t.ok((request.phases?.syncUs ?? 0) >= 300_000);
    assertMatch(t, (await admin.getActivity()).findings, [/has a slow disk: a sync takes 30\d ms/]);
    leader.slowSyncMs = 0;
  });

  await world.test(t, 'the disks of the followers', async (t, kv) => {
    for (const machine of followers) machine.slowSyncMs = 300;
    await repeat(world, 7_000, 400, (n) => kv.set('key', n));
    const { cause } = await newestSlowRequest(world, admin);
    t.strictSame(cause.split(', ').sort(), followers.map(({ storeId }) => `slow disk on store ${storeId}`).sort());
    for (const machine of followers) machine.slowSyncMs = 0;
  });

  await world.test(t, 'the engine, for a read and for a conditional write', async (t, kv) => {
    const { engine } = leader;
    const getMany = engine.getMany.bind(engine);
    engine.getMany = (...args) => world.pass(200).then(() => getMany(...args));
    for (const [operation, request] of [
      ['get', () => kv.get('uncached/1')],
      ['write', () => kv.increment('uncached/2')],
    ] as const) {
      await request();
      const slow = await newestSlowRequest(world, admin);
      assertMatch(t, slow, { operation, cause: `storage engine on store ${leader.storeId}` });
      t.equal(Math.round((slow.phases?.engineUs ?? 0) / 1_000), 200);
    }
    engine.getMany = getMany;
  });

  await world.test(t, 'transactions that queue for a key', async (t, kv) => {
    const transfer = (): Promise<unknown> =>
      kv.transaction(async (tx) => {
        const { value } = await tx.get<number>('balance');
        await world.pass(150);
        tx.set('balance', (value ?? 0) + 1);
      });
    const other = await world.connect();
    await Promise.all([
      repeat(world, 6_000, 0, transfer),
      repeat(world, 6_000, 10, (n) => other.set('balance', `${n}`).then(() => kv.set('balance', n))),
    ]);
    const { keys, findings } = await admin.getActivity({ order: ActivityOrder.CONTENTION });
    const { key, rates } = must(keys[0], 'a key');
    t.equal(formatKey(key), 'balance');
    t.ok((rates?.lockWaitsPerS ?? 0) > 0 && (rates?.conflictsPerS ?? 0) > 0);
    t.match(findings.join('\n'), /the key balance in keyspace \S+ is contended/);
    const request = await newestSlowRequest(world, admin);
    assertMatch(t, request, { key: Buffer.from('balance'), cause: 'another transaction held the key' });
    t.equal(findLongestPhase(request.phases ?? noPhases), 'lockWait');
    other.close();
  });
});

t.test('the last load of a killed store is not added to that of its successors', async (t) => {
  const world = await SimWorld.start({});
  const admin = await world.resolve(world.cluster.admin());
  const leader = world.leaderOf(must(world.shardIds()[0], 'a shard'));
  await world.test(t, 'before placement counts it as disconnected', async (t, kv) => {
    await repeat(world, 2_000, 50, (n) => kv.set('key', n));
    leader.kill();
    await world.pass(300);
    const { stores } = await admin.getActivity({ storeId: leader.storeId });
    assertMatch(t, stores, [{ connected: false, rates: { writesPerS: 0 } }]);
  });
});

t.test('a new placement leader gets the slow requests again, each once', async (t) => {
  const { clock, cluster, connect, admin } = await startWholeCluster(t, { stores: 3, placements: 3 });
  const client = await connect();
  for (const machine of cluster.stores) machine.slowSyncMs = 200;
  for (const key of ['a', 'z']) await clock.resolve(client.set(key, 'value'));
  await clock.advance(2_000);
  const list = async (): Promise<string[]> =>
    (await admin((one) => one.listSlowRequests())).requests.map(({ key }) => formatKey(key));
  t.strictSame(await list(), ['z', 'a']);
  const leader = cluster.placements.find(({ member }) => (member?.leading ?? null) !== null);
  must(leader, 'the placement leader').kill();
  await clock.advance(15_000);
  t.strictSame(await list(), ['z', 'a']);
});

furtherTest(t, 'shards report a light load, and no load once it has stopped', async (t) => {
  const world = await SimWorld.start({});
  const admin = await world.resolve(world.cluster.admin());
  const shardId = must(world.shardIds()[0], 'a shard');
  const writesPerS = async (): Promise<number | undefined> => (await admin.getShard(shardId)).writesPerS;
  await world.test(t, 'a light load', async (t, kv) => {
    await repeat(world, 15_000, 125, (n) => kv.set('key', n));
    t.ok(((await writesPerS()) ?? 0) > 4);
  });
  await world.test(t, 'after a heavy load', async (t, kv) => {
    await repeat(world, 4_000, 10, (n) => kv.set('key', n));
    await world.pass(13_000);
    t.equal(await writesPerS(), 0);
  });
  await world.test(t, 'after the leader has changed', async (t, kv) => {
    await repeat(world, 4_000, 10, (n) => kv.set('key', n));
    const { storeId } = must(
      world.cluster.stores.find((machine) => machine !== world.leaderOf(shardId)),
      'a follower',
    );
    await admin.transferLeader({ shardId, storeId, wait: true });
    await world.pass(35_000);
    t.equal(await writesPerS(), 0);
  });
});
