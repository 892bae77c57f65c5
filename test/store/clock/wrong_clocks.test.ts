import t from 'tap';
import { variants } from '../../support/rounds.js';
import { must } from '../../../src/base/assert.js';
import { connect, type Kv, SkerryClient, SkerryError } from '../../../src/client/index.js';
import { RevisionBounds } from '../../../store/clock/revision_bounds.js';
import { SimWorld } from '../../client/support/sim_world.js';
import { assertMatch } from '../../support/assertions.js';

const hourMs = 3_600_000;
const yearMs = 365 * 24 * hourMs;

/** Two shards: the keys below 'm', and the others. */
function start(): Promise<SimWorld> {
  return SimWorld.start({ splitKeys: ['m'], replicas: 3 });
}

function restart(world: SimWorld, errorMs: number, machines = world.cluster.stores): void {
  for (const machine of machines) {
    machine.kill();
    machine.setClockError(errorMs);
    machine.boot();
  }
}

async function problems(world: SimWorld): Promise<string> {
  await world.pass(3_000);
  const admin = await world.cluster.admin();
  const { findings } = await admin.clusterStatus();
  admin.close();
  return findings.join('\n');
}

async function repair(world: SimWorld, acceptClocks = false): Promise<unknown> {
  const admin = await world.cluster.admin();
  const result = await admin.repairTime({ acceptClocks });
  admin.close();
  return result;
}

const repaired = { shardsAhead: 0, unfinishedStoreIds: [], unverifiedStoreIds: [] };
const has = async (kv: Kv, key: string): Promise<boolean> => (await kv.get(key)).value !== null;

for (const errorMs of [hourMs, -hourMs, 2 * yearMs]) {
  const world = await start();
  await world.test(t, `a leader whose clock is ${errorMs} ms off expires nothing early or late`, async (t, kv) => {
    await kv.set('z/session', 1, { expireIn: 30 * 60_000 });
    const lock = await kv.lock('job', { ttl: 60_000 });
    const leader = world.leaderOf(must(world.shardIds()[0], 'a shard'));
    leader.setClockError(errorMs);
    await kv.set('a/brief', 1, { expireIn: 1_000 });
    assertMatch(t, await kv.atomic().set('b', 1).set('y', 1).commit(), { ok: true });
    t.match(await problems(world), /the wall clock of store \d jumped \d+ s/);
    t.strictSame([await has(kv, 'a/brief'), await has(kv, 'z/session')], [false, true]);
    t.equal(await kv.lock('job', { wait: false }), null);
    t.notOk(lock.signal.aborted);
    leader.setClockError(0);
    t.equal(await problems(world), '');
  });
}

{
  const world = await start();
  await world.test(t, 'a revision from a client does not advance the time', async (t, kv) => {
    await kv.set('a/session', 1, { expireIn: 30_000 });
    const client = await SkerryClient.connect(world.options());
    const revision = await client.set('b', 'v');
    await client.write({ mutations: [{ type: 'set', key: 'b', value: 'v' }], after: revision + 59_000_000 });
    t.ok(await has(kv, 'a/session'));
    const updated = await kv.update('c', () => 1, { expireIn: 5_000 });
    t.equal(updated.expiresAt, (await kv.get('c')).expiresAt);
    client.close();
  });
}

for (const withRestart of variants([false, true])) {
  const world = await start();
  const title = `a lock has one holder after all clocks step back${withRestart ? ' and the stores restart' : ''}`;
  await world.test(t, title, async (t, kv) => {
    await kv.atomic().set('a', 1).set('z', 1).commit();
    await (await kv.lock('job')).release();
    if (withRestart) restart(world, -hourMs);
    else for (const machine of world.cluster.stores) machine.setClockError(-hourMs);
    const process = world.newProcess();
    const holder = await connect(world.options(process));
    const lock = await holder.lock('job', { ttl: 4_000 });
    for (let round = 0; round < 20; round++) {
      await kv.atomic().set('a', round).set('z', round).commit();
      t.equal(await kv.lock('job', { wait: false }), null);
      await world.pass(500);
    }
    t.notOk(lock.signal.aborted);
    process.kill();
    await kv.lock('job', { timeoutMs: 8_000 });
    t.ok(lock.signal.aborted, 'the lock of a dead holder still expires');
  });
}

{
  const world = await start();
  await world.test(t, 'health keeps reporting a shard that is ahead while its leadership moves', async (t, kv) => {
    restart(world, yearMs);
    await kv.set('a', 1, { expireIn: 25_000 });
    // The stores start, and therefore report, at different times of a second.
    for (const machine of world.cluster.stores) {
      restart(world, 0, [machine]);
      await world.pass(300);
    }
    await world.pass(6_000);
    const admin = await world.cluster.admin();
    const shardId = must(world.shardIds()[0], 'a shard');
    const healthyAfter: string[] = [];
    for (const { storeId } of [...world.cluster.stores, ...world.cluster.stores]) {
      await admin.transferLeader({ shardId, storeId, wait: false });
      for (let waitedMs = 0; waitedMs < 1_500; waitedMs += 20) {
        await world.pass(20);
        const { cures, shardsWithoutLeader } = await admin.clusterStatus();
        const isReported = shardsWithoutLeader > 0 || cures.includes('skerry cluster repair-time');
        if (!isReported) healthyAfter.push(`${waitedMs} ms after the move to store ${storeId}`);
      }
      t.equal(world.leaderOf(shardId).storeId, storeId);
    }
    admin.close();
    t.strictSame(healthyAfter, []);
  });
}

{
  const world = await start();
  await world.test(t, 'one command repairs a time that is two years ahead', async (t, kv) => {
    await kv.set('a/session', 1, { expireIn: hourMs });
    await kv.set('a/long', 1, { expireIn: 5 * yearMs });
    const { expiresAt } = await kv.get('a/long');
    restart(world, 2 * yearMs);
    const before = await kv.set('a/late', 1, { expireIn: 25_000 });
    restart(world, 0);
    await world.pass(3_000);
    t.match(await problems(world), /leads 1 shard whose time is up to \d+ s ahead/);

    const client = await SkerryClient.connect(world.options());
    const atPoint = {
      type: 'set',
      key: 'a/redis',
      value: 'v',
      expiresAtMs: world.newProcess().wallMs() + hourMs,
    } as const;
    await t.rejects(
      client.write({ mutations: [atPoint] }),
      /ahead of the cluster time: run `skerry cluster repair-time`/,
    );
    const admin = await world.cluster.admin();
    const [shardId = 0, targetShardId = 0] = world.shardIds();
    await admin.mergeShards({ shardId, targetShardId, wait: false });
    await world.pass(3_000);
    t.equal(world.shardIds().length, 2, 'a merge does not spread the wrong time');
    for (const { operatorId } of await admin.listOperators()) await admin.cancelOperator(operatorId, { wait: true });
    admin.close();

    // Transactions keep taking locks in the shard during the repair.
    const load = { isOver: false };
    const transfers = [1, 2, 3, 4].map(async (lane) => {
      while (!load.isOver) await kv.atomic().set(`b${lane}`, 1).set(`y${lane}`, 1).set(`z${lane}`, 1).commit();
    });
    assertMatch(t, await repair(world), repaired);
    load.isOver = true;
    await Promise.all(transfers);
    t.equal(await problems(world), '');
    t.notOk(await has(kv, 'a/session'), 'an expired entry stays expired');
    t.equal((await kv.get('a/long')).expiresAt, expiresAt, 'an entry from before keeps its expiry');
    t.ok(await has(kv, 'a/late'));
    t.ok((await kv.set('a/next', 1)) > before, 'revisions do not decrease');
    assertMatch(t, await client.write({ mutations: [atPoint] }), { ok: true });
    t.ok(await client.exists('a/redis'));
    client.close();
    await world.pass(25_000);
    t.notOk(await has(kv, 'a/late'), 'an entry from the wrong time keeps its remaining lifetime');
  });
  await t.test('users without the admin grant can still write across shards afterwards', async (t) => {
    const { store } = must(world.cluster.running()[0], 'a store');
    const bounds = new RevisionBounds(store.clock);
    const highest = store.clock.highestKnownRevision;
    t.ok(bounds.allows(highest + 5_000_000, 5_000));
    t.notOk(bounds.allows(highest + hourMs * 1000, 5_000));
  });
}

{
  const world = await start();
  await world.test(t, 'clocks that were wrong from the start and are corrected need one command too', async (t, kv) => {
    restart(world, yearMs);
    await kv.set('a', 1);
    for (const machine of world.cluster.stores) machine.setClockError(0);
    t.match(await problems(world), /jumped \d+ s back and is not trusted/);
    assertMatch(t, await repair(world, true), repaired);
    t.equal(await problems(world), '');
    await kv.set('b', 1, { expireIn: 10_000 });
    const ttlMs = must((await kv.get('b')).expiresAt, 'an expiry') - world.newProcess().wallMs();
    t.ok(ttlMs > 9_000 && ttlMs <= 10_000, `${ttlMs} ms`);
  });
}

{
  const world = await start();
  await world.test(t, 'without a majority for the time, only writes with an expiry are rejected', async (t, kv) => {
    await kv.set('a/session', 1, { expireIn: hourMs });
    const [right, wrong, down] = world.cluster.stores;
    for (const machine of world.cluster.stores) machine.kill();
    wrong?.setClockError(yearMs);
    for (const machine of [right, wrong]) machine?.boot();
    await kv.set('b', 1);
    await t.resolves(kv.enqueue('jobs', 1), 'the expiry of a notification does not count');
    t.ok(await has(kv, 'a/session'));
    const error: unknown = await kv.set('c', 1, { expireIn: 1_000 }).catch((error: unknown) => error);
    t.ok(error instanceof SkerryError && error.retryable);
    t.match(String(error), /majority of the stores agrees on the time/);
    t.match(await problems(world), /rejects writes with an expiry/);
    down?.boot();
    await kv.set('c', 1, { expireIn: 1_000 });
    t.ok(await has(kv, 'a/session'));
  });
}

{
  const world = await start();
  await world.test(t, 'a repair does not wait for a store that restarted during it', async (t) => {
    const machine = must(world.cluster.stores[0], 'a store');
    const result = repair(world, true);
    await world.pass(500);
    restart(world, 0, [machine]);
    assertMatch(t, await result, { unfinishedStoreIds: [machine.storeId] });
  });
}
