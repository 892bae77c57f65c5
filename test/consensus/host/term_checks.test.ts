import t from 'tap';
import { defaultOptions } from '../../../src/consensus/host/options.js';
import { healthyLink } from '../../../src/testing/simulated/memory_network/memory_network.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster, type ClusterOptions } from './cluster.js';

const { tickMs, hibernateAfterTicks } = defaultOptions;

/** Groups that host 1 leads, whose key `a` holds "old". */
async function start(groupIds: readonly number[], settings: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start(settings);
  for (const groupId of groupIds) {
    await cluster.addGroup(groupId, [...cluster.hosts.keys()], 1);
    await cluster.waitForLeader(groupId);
    await cluster.clock.resolve(cluster.set(cluster.leaderGroup(groupId), 'a', 'old'));
    await cluster.waitForCaughtUp(groupId);
  }
  return cluster;
}

t.test('one round confirms the reads of many groups, and wakes none of them', async (t) => {
  const groupIds = Array.from({ length: 20 }, (_, at) => at + 1);
  const cluster = await start(groupIds);
  await cluster.clock.advance(2 * hibernateAfterTicks * tickMs);
  const before = cluster.host(1).multiRaft.stats();
  const values = await cluster.clock.resolve(Promise.all(groupIds.map((groupId) => cluster.read(1, groupId, 'a'))));
  t.strictSame(new Set(values), new Set(['old']));
  assertMatch(t, cluster.host(1).multiRaft.stats(), { readRounds: before.readRounds + 1, readsByLease: 0 });
  for (const { multiRaft } of cluster.hosts.values()) assertMatch(t, multiRaft.stats(), { hibernating: 20, wakes: 0 });
  await cluster.close();
});

t.test('reads go to the nearest voter, and to another one if that stops responding', async (t) => {
  const cluster = await start([1]);
  cluster.network.setPolicy(1, 2, { ...healthyLink, delayMinMs: 30, delayMaxMs: 30 });
  await cluster.clock.advance(60_000);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a'), 20), 'old');
  cluster.host(3).runtime.pause();
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a'), 2 * tickMs), 'old');
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a'), 50), 'old', 'later reads avoid that voter');
  t.equal(cluster.host(1).multiRaft.stats().hibernating, 1);
  cluster.host(3).runtime.resume();
  await cluster.close();
});

t.test('a stream of reads over a long link takes one round trip each', async (t) => {
  const cluster = await start([1]);
  cluster.network.setDefaultPolicy({ ...healthyLink, delayMinMs: 50, delayMaxMs: 50 });
  await cluster.clock.advance(400_000);
  const durations: Promise<number>[] = [];
  for (let at = 0; at < 100; at++) {
    const startMs = cluster.clock.nowMs;
    durations.push(cluster.read(1, 1, 'a').then(() => cluster.clock.nowMs - startMs));
    await cluster.clock.advance(3);
  }
  const longestMs = Math.max(...(await cluster.clock.resolve(Promise.all(durations))));
  t.ok(longestMs < 105, `${longestMs} ms`);
  await cluster.close();
});

t.test('a leader of five that reaches only one voter serves no read', async (t) => {
  const cluster = await start([1], { hosts: 5 });
  cluster.host(1).runtime.halt();
  for (const minority of [1, 2]) for (const other of [3, 4, 5]) cluster.network.partition(minority, other);
  await cluster.clock.until(() => cluster.leaderHost(1) > 2, 'another leader');
  await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', 'new'));
  const reading = cluster.read(1, 1, 'a');
  cluster.host(1).runtime.resume();
  assertMatch(t, await cluster.clock.resolve(reading), { reason: 'notLeader' });
  await cluster.close();
});

t.test('a read that gives up fails as soon as its response is overdue', async (t) => {
  const cluster = await start([1]);
  for (const other of [2, 3]) cluster.network.partition(1, other);
  const group = cluster.group(1, 1);
  const failure = new Promise((resolve) => group.confirmRead(group.term(), resolve, true));
  assertMatch(t, await cluster.clock.resolve(failure, 2 * tickMs), { reason: 'timeout' });
  await cluster.close();
});

t.test('a read fails when its host closes', async (t) => {
  const cluster = await start([1]);
  const reading = cluster.read(1, 1, 'a');
  await cluster.close();
  assertMatch(t, await cluster.clock.resolve(reading), { reason: 'stopped' });
});
