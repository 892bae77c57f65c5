import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { type ChangeBatch, connect, type Feed, type Kv } from '../../../../src/client/index.js';
import { holdStoresAtVersion } from '../../../support/held_version.js';
import { SimWorld } from '../../support/sim_world.js';
import { dayMs, describe, logRows, split, take, until, withAdmin } from './support.js';

const world = await SimWorld.start({ splitKeys: ['m'] });

async function follow(kv: Kv, prefix: string): Promise<Feed<ChangeBatch<unknown>>> {
  const feed = kv.changes({ prefix });
  await take(feed, 0);
  return feed;
}

const takeTexts = async (feed: Feed<ChangeBatch<unknown>>, count: number): Promise<string[]> =>
  (await take(feed, count)).changes.map(describe);

const countRemoved = (): number => world.cluster.running().reduce((sum, { store }) => sum + store.expiry.removed, 0);

await world.test(t, 'without a history, expired entries take no Raft entries but one for the clock', async (t, kv) => {
  const [shardId = 0] = world.shardIds();
  const readIndex = (): number => world.leaderOf(shardId).store?.replicas.machine(shardId)?.applied.index ?? NaN;
  const expiresAtMs = Math.ceil(world.newProcess().wallMs()) + 2_000;
  for (let batch = 0; batch < 6; batch++) {
    const keys = Array.from({ length: 100 }, (_, at) => `a-${batch}-${at}`);
    await kv.raw.write({ mutations: keys.map((key) => ({ type: 'set', key, value: 'v', expiresAtMs })) });
  }
  const before = readIndex();
  await until(world, () => countRemoved() === 600);
  t.equal(readIndex() - before, 1);
});

await world.test(t, 'an entry from before the history expires in a shard that has long been idle', async (t, kv) => {
  await kv.set('old', 1, { expireIn: 45_000 });
  await kv.raw.history.setRetention(dayMs);
  const feed = await follow(kv, 'old');
  const watch = kv.watch({ prefix: 'old' });
  await watch.next();
  t.strictSame(await takeTexts(feed, 1), ['-old']);
  t.strictSame(
    (await watch.next()).value?.map(({ type }) => type),
    ['expire'],
    'a watch still tells an expiry from a deletion',
  );
  await world.pass(1_000);
  t.strictSame(logRows(world), [1, 1, 1]);
});

await world.test(t, 'only the last expiry of a key counts, and it is delivered once', async (t, kv) => {
  const feed = await follow(kv, 'b');
  await kv.set('b-renewed', 1, { expireIn: 1_000 });
  await kv.set('b-kept', 1, { expireIn: 1_000 });
  await kv.touch('b-renewed', 8_000);
  await kv.set('b-kept', 2);
  await take(feed, 4);
  await world.pass(5_000);
  await kv.set('b-first', 1);
  await world.pass(10_000);
  await kv.set('b-last', 1);
  t.strictSame(await takeTexts(feed, 3), ['b-first=1', '-b-renewed', 'b-last=1']);
});

await world.test(t, 'the entries of a lease whose holder is gone are delivered as deletions', async (t, kv) => {
  const feed = await follow(kv, 'worker');
  const runtime = world.newProcess();
  const holder = await connect(world.options(runtime));
  await holder.set('worker', 1, { lease: await holder.lease({ ttl: 3_000 }) });
  runtime.kill();
  t.strictSame(await takeTexts(feed, 2), ['worker=1', '-worker']);
});

await world.test(t, 'many expiries survive a split and the loss of a leader', async (t, kv) => {
  const keys = Array.from({ length: 1_000 }, (_, at) => `c-${String(at).padStart(3, '0')}`);
  await Promise.all(keys.map((key) => kv.set(key, 1, { expireIn: 3_000 })));
  const feed = await follow(kv, 'c-');
  await split(world, 'c-500');
  const removed = countRemoved();
  await until(world, () => countRemoved() > removed);
  const leader = world.leaderOf(must(world.shardIds()[1], 'a shard'));
  leader.kill();
  const deleted = new Set<string>();
  while (deleted.size < keys.length) for (const text of await takeTexts(feed, 1)) deleted.add(text);
  t.strictSame(
    [...deleted].sort(),
    keys.map((key) => `-${key}`),
  );
  leader.boot();
  await until(world, () => world.cluster.running().length === 3 && new Set(logRows(world)).size === 1);
});

await world.test(t, 'a time repair neither revives an expired entry nor hides its expiry', async (t, kv) => {
  const [shardId = 0] = world.shardIds();
  const feed = await follow(kv, 'a');
  await kv.set('a-early', 1, { expireIn: 40_000 });
  const { store, runtime } = world.leaderOf(shardId);
  const machine = must(store?.replicas.machine(shardId), 'a replica');
  const stamp = machine.stamp.bind(machine);
  machine.stamp = () => ({ ...stamp(), timeMs: Math.round(must(runtime, 'a process').wallMs()) + 50_000 });
  await kv.set('a-ahead', 1);
  machine.stamp = stamp;
  await withAdmin(world, (admin) => admin.repairTime());
  t.equal(machine.timeEpoch, 1);
  t.equal((await kv.get('a-early')).value, null);
  t.strictSame(await takeTexts(feed, 3), ['a-early=1', 'a-ahead=1', '-a-early']);
});

await world.test(t, 'at cluster version 13, the replicas remove expired entries by themselves', async (t, kv) => {
  holdStoresAtVersion(t, 13);
  const feed = await follow(kv, 'z');
  const removed = countRemoved();
  await kv.set('z-brief', 1, { expireIn: 1_000 });
  await until(world, () => countRemoved() > removed);
  await kv.set('z-last', 1);
  t.strictSame(await takeTexts(feed, 2), ['z-brief=1', 'z-last=1']);
});
