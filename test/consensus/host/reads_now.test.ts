import t from 'tap';
import { defaultOptions } from '../../../src/consensus/host/options.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster, type ClusterOptions } from './cluster.js';

/* Tests Group.readsNow(), the fast path for lease reads. Each test removes one of its preconditions. */

const { tickMs, electionTicks, heartbeatTicks, hibernateAfterTicks } = defaultOptions;

/** Group 1, led by host 1, with a lease; its key `a` holds "old". */
async function leased(settings: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ ...settings, options: { leases: true, ...settings.options } });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', 'old'));
  await cluster.waitForCaughtUp(1);
  await cluster.clock.advance(2 * heartbeatTicks * tickMs);
  return cluster;
}

t.test('a leader with a lease serves reads immediately, without a turn or a message', async (t) => {
  const cluster = await leased();
  const { multiRaft } = cluster.host(1);
  const { turns, reads, readsByLease } = multiRaft.stats();
  for (let i = 0; i < 10; i++) t.ok(cluster.group(1, 1).readsNow());
  await cluster.clock.settle();
  assertMatch(t, multiRaft.stats(), { turns, reads: reads + 10, readsByLease: readsByLease + 10 });
  await cluster.close();
});

t.test('readsNow() is false on a follower, with leases disabled, and on a stopped replica', async (t) => {
  const cluster = await leased();
  t.notOk(cluster.group(2, 1).readsNow());
  const stopped = cluster.group(1, 1);
  await cluster.clock.resolve(cluster.host(1).multiRaft.stopGroup(1));
  t.notOk(stopped.readsNow());
  await cluster.close();
  const unleased = await leased({ options: { leases: false } });
  t.notOk(unleased.group(1, 1).readsNow());
  await unleased.close();
});

t.test('a partitioned leader stops serving reads before another leader can be elected', async (t) => {
  const cluster = await leased();
  const old = cluster.group(1, 1);
  t.ok(old.readsNow());
  for (const other of [2, 3]) cluster.network.partition(1, other);
  let servedToMs = 0;
  while (![2, 3].includes(cluster.leaderHost(1))) {
    if (old.readsNow()) servedToMs = cluster.clock.nowMs;
    await cluster.clock.advance(5);
  }
  t.ok(servedToMs > 0 && servedToMs < cluster.clock.nowMs);
  t.ok(old.isLeader(), 'it does not know of the new leader');
  t.notOk(old.readsNow());
  await cluster.close();
});

t.test('an event loop stall invalidates the lease before any tick or turn runs', async (t) => {
  const cluster = await leased();
  const old = cluster.host(1);
  old.runtime.pause();
  for (const other of [2, 3]) cluster.network.partition(1, other);
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader');
  t.ok(cluster.group(1, 1).isLeader());
  t.notOk(cluster.group(1, 1).readsNow());
  old.runtime.resume();
  await cluster.close();
});

t.test('a clock jump invalidates the lease', async (t) => {
  const cluster = await leased();
  t.ok(cluster.group(1, 1).readsNow());
  cluster.host(1).runtime.stepWall(electionTicks * tickMs);
  t.notOk(cluster.group(1, 1).readsNow());
  await cluster.close();
});

t.test('readsNow() is false while a committed entry is not yet applied', async (t) => {
  const cluster = await leased();
  const { store } = cluster.host(1);
  const getMany = store.getMany.bind(store);
  const answers: boolean[] = [];
  store.getMany = (keys, bytesMax) => {
    answers.push(cluster.group(1, 1).readsNow());
    return getMany(keys, bytesMax);
  };
  const swapped = cluster.cas(cluster.group(1, 1), 'a', 'old', 'new');
  assertMatch(t, await cluster.clock.resolve(swapped), { status: 'applied', result: true });
  t.strictSame(answers, [false], 'it was called while the swap read its key');
  t.ok(cluster.group(1, 1).readsNow());
  await cluster.close();
});

t.test('readsNow() is false after invalidateLease() and during a leadership transfer', async (t) => {
  const cluster = await leased();
  const group = cluster.group(1, 1);
  group.invalidateLease();
  t.notOk(group.readsNow());
  await cluster.clock.advance(2 * heartbeatTicks * tickMs);
  t.ok(group.readsNow(), 'the next heartbeats give a lease again');
  cluster.network.cut(1, 2);
  group.transferLeader(12);
  t.notOk(group.readsNow());
  await cluster.close();
});

t.test('readsNow() is false until a new leader commits an entry of its own term', async (t) => {
  const cluster = await leased();
  cluster.group(1, 1).transferLeader(12);
  const next = cluster.group(2, 1);
  await cluster.clock.until(() => next.isLeader(), 'the target leads');
  t.notOk(next.readsNow());
  await cluster.clock.advance(3 * heartbeatTicks * tickMs);
  t.ok(next.readsNow());
  await cluster.close();
});

t.test('reads keep a group awake, and readsNow() is false while it hibernates', async (t) => {
  const cluster = await leased();
  const group = cluster.group(1, 1);
  for (let i = 0; i < 3 * hibernateAfterTicks; i++) {
    await cluster.clock.advance(tickMs);
    t.ok(group.readsNow(), { diagnostic: false });
  }
  t.notOk(group.status().hibernates);
  await cluster.clock.until(() => group.status().hibernates, 'it sleeps');
  t.notOk(group.readsNow());
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'old');
  await cluster.clock.advance(2 * heartbeatTicks * tickMs);
  t.ok(group.readsNow());
  await cluster.close();
});
