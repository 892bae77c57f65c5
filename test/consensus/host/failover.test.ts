import t from 'tap';
import { chooseTransferTarget } from '../../../src/consensus/host/host.js';
import { defaultOptions } from '../../../src/consensus/host/options.js';
import { healthyLink } from '../../../src/testing/simulated/memory_network/memory_network.js';
import { rounds } from '../../support/rounds.js';
import { Cluster, type ClusterOptions } from './cluster.js';

/* How soon the groups of a failed host get new leaders, and what must not look like a failure, in virtual time. */

const { tickMs, electionTicks, hibernateAfterTicks } = defaultOptions;
const groupIds = [1, 2, 3, 4, 5, 6];

/** Host 1 leads all groups. */
async function start(settings: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start(settings);
  for (const groupId of groupIds) await cluster.addGroup(groupId, [1, 2, 3], 1);
  for (const groupId of groupIds) await cluster.waitForCaughtUp(groupId);
  return cluster;
}

async function measureFailoverMs(cluster: Cluster, fail: () => unknown): Promise<number> {
  const startMs = cluster.clock.nowMs;
  await fail();
  while (groupIds.some((groupId) => cluster.leaderHost(groupId) <= 1) && cluster.clock.nowMs < startMs + 10_000)
    await cluster.clock.advance(5);
  return cluster.clock.nowMs - startMs;
}

function countElections(cluster: Cluster): number {
  return [...cluster.hosts.values()].reduce((sum, { multiRaft }) => sum + multiRaft.stats().electionsStarted, 0);
}

const faults = [
  { name: 'crashes', busyMs: 30, idleMs: 30, fail: (cluster: Cluster) => cluster.crashHost(1) },
  { name: 'freezes', busyMs: 330, idleMs: 430, fail: (cluster: Cluster) => cluster.host(1).runtime.pause() },
  {
    name: 'is cut off',
    busyMs: 330,
    idleMs: 430,
    fail: (cluster: Cluster) => [2, 3].forEach((other) => cluster.network.partition(1, other)),
  },
];
for (const { name, busyMs, idleMs, fail } of faults) {
  t.test(`when a host ${name}, it is replaced within ${busyMs} ms, or ${idleMs} ms if it hibernates`, async (t) => {
    for (const phaseMs of [10, 70, 130, 190]) {
      for (const isIdle of [false, true]) {
        const cluster = await start();
        await cluster.clock.resolve(cluster.read(1, 1, 'a'));
        await cluster.clock.advance((isIdle ? 2 * hibernateAfterTicks : 4) * tickMs + phaseMs);
        const tookMs = await measureFailoverMs(cluster, () => fail(cluster));
        t.ok(tookMs <= (isIdle ? idleMs : busyMs), `${tookMs} ms in phase ${phaseMs}, idle: ${isIdle}`);
        cluster.hosts.get(1)?.runtime.resume();
        await cluster.close();
      }
    }
  });
}

t.test('a follower with more entries does not wait for the one that campaigns first', async (t) => {
  const cluster = await start();
  cluster.network.partition(1, 2);
  for (const groupId of groupIds) await cluster.clock.resolve(cluster.set(cluster.leaderGroup(groupId), 'a', 'x'));
  const tookMs = await measureFailoverMs(cluster, () => cluster.crashHost(1));
  t.ok(tookMs <= 30, `${tookMs} ms`);
  await cluster.close();
});

t.test('a leader refuses a transfer to a silent host, which would block its writes', async (t) => {
  const cluster = await start();
  cluster.host(2).runtime.pause();
  await cluster.clock.advance(500);
  t.equal(cluster.leaderGroup(1).transferLeader(12), false);
  t.equal(chooseTransferTarget(cluster.leaderGroup(1).status()), 13);
  cluster.host(2).runtime.resume();
  await cluster.clock.advance(tickMs);
  t.equal(cluster.leaderGroup(1).transferLeader(12), true);
  await cluster.close();
});

t.test('a short silence that only one host observes wakes no group', async (t) => {
  const cluster = await start();
  await cluster.clock.advance(2 * hibernateAfterTicks * tickMs);
  const before = countElections(cluster);
  cluster.network.partition(1, 2);
  await cluster.clock.advance((electionTicks - 3) * tickMs);
  cluster.network.healAll();
  await cluster.clock.advance(5_000);
  t.equal(countElections(cluster), before);
  t.equal(cluster.host(2).multiRaft.stats().wakes, 0);
  await cluster.close();
});

t.test('stalls that grow gradually cause no election, whether they hit the leader or all hosts', async (t) => {
  for (const hostIds of [[1], [1, 2, 3]]) {
    const cluster = await start();
    const before = countElections(cluster);
    for (const stallMs of [60, 90, 120, 150, 180, 270, 400, 600]) {
      for (let time = 0; time < 5; time++) {
        for (const hostId of hostIds) cluster.host(hostId).runtime.pause();
        await cluster.clock.advance(stallMs);
        for (const hostId of hostIds) cluster.host(hostId).runtime.resume();
        await cluster.clock.advance(337);
      }
    }
    t.equal(countElections(cluster), before, `stalls of hosts ${hostIds.join()}`);
    await cluster.clock.advance(300_000);
    const tookMs = await measureFailoverMs(cluster, () => cluster.host(1).runtime.pause());
    t.ok(tookMs <= 430, `after five calm minutes, a failover takes ${tookMs} ms again`);
    cluster.host(1).runtime.resume();
    await cluster.close();
  }
});

t.test('a long stall of both observers accuses no other host', async (t) => {
  const cluster = await start();
  await cluster.clock.advance(2 * hibernateAfterTicks * tickMs);
  const before = countElections(cluster);
  for (const hostId of [2, 3]) cluster.host(hostId).runtime.pause();
  await cluster.clock.advance(800);
  for (const hostId of [2, 3]) cluster.host(hostId).runtime.resume();
  await cluster.clock.advance(5_000);
  t.equal(countElections(cluster), before);
  await cluster.close();
});

t.test('links with 100 ms of delay, jitter and 1% loss cause no election', async (t) => {
  const link = { ...healthyLink, delayMinMs: 100, delayMaxMs: 130 };
  const cluster = await start({ network: { policy: link, packetLoss: () => 0.01 } });
  await cluster.clock.advance(5_000);
  const before = countElections(cluster);
  for (let second = 0; second < rounds(600); second++) {
    // The other groups hibernate.
    void cluster.set(cluster.group(1, 1), 'a', `${second}`);
    await cluster.clock.advance(1_000);
  }
  t.equal(countElections(cluster), before);
  await cluster.close();
});

t.test('hosts without leases keep their promise to a leader that uses them, and only to that one', async (t) => {
  const promiseMs = (electionTicks - 1) * tickMs;
  const cluster = await start({ leaseHosts: [1] });
  await cluster.clock.advance(1_000);
  t.ok(cluster.group(1, 1).readsNow());
  const leasedMs = await measureFailoverMs(cluster, () => cluster.crashHost(1));
  t.ok(leasedMs >= promiseMs - 2 * tickMs, `${leasedMs} ms`);

  cluster.leaseHosts.clear();
  await cluster.startHost(1);
  await cluster.clock.advance(2_000);
  for (const groupId of groupIds) cluster.leaderGroup(groupId).transferLeader(groupId * 10 + 1);
  await cluster.clock.advance(1_000);
  t.strictSame(new Set(groupIds.map((groupId) => cluster.leaderHost(groupId))), new Set([1]));
  const unleasedMs = await measureFailoverMs(cluster, () => cluster.crashHost(1));
  t.ok(unleasedMs <= 30, `${unleasedMs} ms`);
  await cluster.close();
});
