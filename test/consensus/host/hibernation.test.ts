import t from 'tap';
import { sleep } from '../../../src/base/runtime.js';
import { defaultOptions, type MultiRaftOptionsInput } from '../../../src/consensus/host/options.js';
import { ConfChangeTransition, ConfChangeType } from '../../../src/raft/confchange/conf_change.js';
import { Cluster, type ClusterOptions } from './cluster.js';
import { toyContext } from './toy_state_machine.js';

const { tickMs, electionTicks, heartbeatTicks } = defaultOptions;
const quietTicks = 5;
/** Enough for the idle time, the heartbeat rounds of the hibernation handshake, and a margin. */
const untilHibernatingMs = (quietTicks + 3 * heartbeatTicks + 2) * tickMs;
const options: MultiRaftOptionsInput = { hibernateAfterTicks: quietTicks };

function hibernatingHosts(cluster: Cluster, groupId: number): number[] {
  return [...cluster.hosts.keys()].sort().filter((id) => cluster.group(id, groupId).status().hibernates);
}

function hibernating(cluster: Cluster, hostId: number): number {
  return cluster.host(hostId).multiRaft.stats().hibernating;
}

/** Groups 1 to `count` on three hosts, led by host 1. */
async function grown(count = 1, settings: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ ...settings, options: { ...options, ...settings.options } });
  const groups = Array.from({ length: count }, (_, i) => i + 1);
  for (const groupId of groups) await cluster.addGroup(groupId, [1, 2, 3], 1);
  for (const groupId of groups) await cluster.waitForLeader(groupId);
  for (const groupId of groups) await cluster.waitForCaughtUp(groupId);
  return cluster;
}

/** Like grown(), but waits until all groups hibernate. */
async function hibernatingCluster(count = 1, settings: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await grown(count, settings);
  await cluster.clock.advance(untilHibernatingMs);
  for (const hostId of [1, 2, 3])
    t.equal(hibernating(cluster, hostId), count, `all replicas of host ${String(hostId)} hibernate`);
  return cluster;
}

function elections(cluster: Cluster): number {
  return [...cluster.hosts.values()].reduce((sum, host) => sum + host.multiRaft.stats().electionsStarted, 0);
}

async function write(cluster: Cluster, groupId: number, value: string): Promise<void> {
  const outcome = await cluster.clock.resolve(cluster.set(cluster.leaderGroup(groupId), 'a', value));
  t.equal(outcome.status, 'applied');
}

t.test('an idle group hibernates on every replica, keeps its leader, and sends nothing', async (t) => {
  const cluster = await hibernatingCluster(3);
  const before = elections(cluster);
  const term = cluster.leaderGroup(1).term();
  const rows: number[] = [];
  for (const { transport } of cluster.hosts.values()) {
    const send = transport.sendHeartbeats.bind(transport);
    transport.sendHeartbeats = (to, beat) => {
      rows.push(beat.heartbeats.length + beat.responses.length);
      return send(to, beat);
    };
  }
  await cluster.clock.advance(60_000);
  t.ok(rows.length > 1_000, 'host heartbeats continue');
  t.ok(
    rows.every((count) => count === 0),
    'without a row for any group',
  );
  for (const hostId of [1, 2, 3]) t.equal(hibernating(cluster, hostId), 3);
  t.equal(elections(cluster), before);
  t.equal(cluster.leaderHost(1), 1);
  t.equal(cluster.leaderGroup(1).term(), term);
  await cluster.close();
});

t.test('hibernateAfterTicks of 0 disables hibernation', async (t) => {
  const cluster = await grown(1, { options: { hibernateAfterTicks: 0 } });
  await cluster.clock.advance(10_000);
  t.strictSame(hibernatingHosts(cluster, 1), []);
  await cluster.close();
});

t.test('a group does not hibernate while a follower is behind, and does once it has caught up', async (t) => {
  const cluster = await grown();
  cluster.host(3).multiRaft.setDiskSpaceLevel('critical');
  await write(cluster, 1, '1');
  await cluster.clock.advance(10_000);
  t.strictSame(hibernatingHosts(cluster, 1), []);
  cluster.host(3).multiRaft.setDiskSpaceLevel('enough');
  await cluster.clock.advance(1_000 + untilHibernatingMs);
  t.strictSame(hibernatingHosts(cluster, 1), [1, 2, 3]);
  t.equal(await cluster.clock.resolve(cluster.read(3, 1, 'a')), '1');
  await cluster.close();
});

t.test('a group hibernates while a member’s host is down, and catches it up when it recovers', async (t) => {
  const cluster = await grown();
  await cluster.crashHost(3);
  await cluster.clock.advance(1_000);
  await write(cluster, 1, 'missed');
  await cluster.clock.advance(untilHibernatingMs);
  t.strictSame(hibernatingHosts(cluster, 1), [1, 2]);
  await cluster.startHost(3);
  await cluster.clock.until(() => cluster.group(3, 1).leaderId() === 11, 'it receives heartbeats from its leader');
  await cluster.clock.until(
    () => hibernatingHosts(cluster, 1).length === 3,
    'all replicas to hibernate',
    2_000 + untilHibernatingMs,
  );
  t.equal(cluster.group(3, 1).status().applied, cluster.group(1, 1).status().applied);
  t.equal(cluster.leaderHost(1), 1);
  t.equal(await cluster.clock.resolve(cluster.read(3, 1, 'a')), 'missed');
  await cluster.close();
});

t.test('a hibernating leader catches up a follower after a partition heals', async (t) => {
  const cluster = await hibernatingCluster();
  const term = cluster.leaderGroup(1).term();
  for (const other of [1, 2]) {
    cluster.network.cut(other, 3);
    cluster.network.cut(3, other);
  }
  await cluster.clock.advance(electionTicks * tickMs * 3);
  t.strictSame(hibernatingHosts(cluster, 1), [1, 2], 'the partitioned member campaigns');
  await write(cluster, 1, 'missed');
  await cluster.clock.advance(untilHibernatingMs);
  t.strictSame(hibernatingHosts(cluster, 1), [1, 2]);
  cluster.network.healAll();
  await cluster.clock.until(
    () => hibernatingHosts(cluster, 1).length === 3,
    'all replicas to hibernate',
    4_000 + untilHibernatingMs,
  );
  t.equal(cluster.group(3, 1).status().applied, cluster.group(1, 1).status().applied);
  t.equal(cluster.leaderGroup(1).term(), term, 'it did not depose the leader');
  await cluster.close();
});

t.test('a leader does not hibernate without a quorum of live hosts', async (t) => {
  const cluster = await hibernatingCluster();
  await cluster.crashHost(3);
  await cluster.clock.advance(2_000);
  t.strictSame(hibernatingHosts(cluster, 1), [1, 2]);
  await cluster.crashHost(2);
  await cluster.clock.advance(5_000);
  t.strictSame(hibernatingHosts(cluster, 1), []);
  t.notOk(cluster.group(1, 1).isLeader(), 'it woke and stepped down');
  await cluster.close();
});

t.test('when a host recovers, the leaders with a member there wake at a limited rate', async (t) => {
  const wakesPerTick = 2;
  const cluster = await hibernatingCluster(8, { options: { limits: { wakesPerTick } } });
  await cluster.crashHost(3);
  await cluster.clock.advance(2_000);
  t.equal(hibernating(cluster, 1), 8);
  const before = cluster.host(1).multiRaft.stats().wakes;
  await cluster.startHost(3);
  let last = before;
  let most = 0;
  await cluster.clock.until(
    () => {
      const { wakes } = cluster.host(1).multiRaft.stats();
      most = Math.max(most, wakes - last);
      last = wakes;
      return wakes - before >= 8;
      // The timeout below is shorter than the time until those members would campaign.
    },
    'all wake',
    electionTicks * tickMs,
  );
  t.ok(most <= wakesPerTick, `at most ${String(most)} at a time`);
  await cluster.clock.until(
    () => [1, 2, 3].every((host) => hibernating(cluster, host) === 8),
    'all replicas to hibernate',
  );
  await cluster.close();
});

t.test('a group in use does not hibernate', async (t) => {
  const cluster = await grown();
  for (let i = 0; i < 20; i++) {
    await cluster.clock.resolve(cluster.set(cluster.group(1, 1), 'a', 'x'));
    await cluster.clock.advance((quietTicks - 1) * tickMs);
    t.strictSame(hibernatingHosts(cluster, 1), []);
  }
  await cluster.close();
});

t.test('proposals, follower reads, transfers and membership changes wake a group temporarily', async (t) => {
  const cluster = await hibernatingCluster();
  const uses: (() => Promise<unknown>)[] = [
    () => cluster.set(cluster.group(1, 1), 'a', 'x'),
    // The third replica takes no part in this read, so only the next heartbeat wakes it.
    () => cluster.read(2, 1, 'a').then(() => sleep(cluster.host(2).runtime, heartbeatTicks * tickMs + 10)),
    async () => {
      cluster.group(1, 1).transferLeader(12);
      await cluster.clock.until(() => cluster.leaderHost(1) === 2, 'host 2 leads');
    },
    () =>
      new Promise((resolve) => {
        const changes = [{ type: ConfChangeType.AddLearnerNode, replicaId: 13 }];
        const context = toyContext({ 11: 1, 12: 2, 13: 3 }, true);
        cluster.leaderGroup(1).proposeConfChange({ transition: ConfChangeTransition.Auto, changes, context }, resolve);
      }),
  ];
  for (const use of uses) {
    await cluster.clock.resolve(use());
    t.strictSame(hibernatingHosts(cluster, 1), []);
    await cluster.clock.advance(untilHibernatingMs + tickMs);
    t.strictSame(hibernatingHosts(cluster, 1), [1, 2, 3]);
  }
  await cluster.close();
});

t.test('the first read after waking needs a round of heartbeats, despite any earlier lease', async (t) => {
  const cluster = await hibernatingCluster();
  await cluster.clock.advance(5_000);
  const before = cluster.host(1).multiRaft.stats();
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), null);
  const after = cluster.host(1).multiRaft.stats();
  t.equal(after.readsByLease, before.readsByLease);
  t.equal(after.readsByRound, before.readsByRound + 1);
  await cluster.close();
});

t.test('groups led by a failed host wake gradually, most recently used first, and elect', async (t) => {
  const wakesPerTick = 2;
  const cluster = await hibernatingCluster(8, { options: { limits: { wakesPerTick } } });
  // Use the groups in this order, then let all of them hibernate again.
  for (const groupId of [5, 3, 8]) {
    await write(cluster, groupId, 'x');
    await cluster.clock.advance(2 * tickMs);
  }
  await cluster.clock.advance(untilHibernatingMs);
  t.equal(hibernating(cluster, 2), 8);
  await cluster.crashHost(1);
  const woken: number[] = [];
  let most = 0;
  await cluster.clock.until(() => {
    const now = Array.from({ length: 8 }, (_, i) => i + 1).filter(
      (groupId) => !woken.includes(groupId) && !cluster.group(2, groupId).status().hibernates,
    );
    // Groups woken by the other host's candidates do not matter here.
    most = Math.max(most, now.length);
    woken.push(...now);
    return woken.length === 8;
  }, 'all wake');
  t.strictSame(woken.slice(0, 2).sort(), [3, 8]);
  t.ok(woken.slice(2, 4).includes(5), `woken in the order ${woken.join(', ')}`);
  t.ok(most <= wakesPerTick, `at most ${String(most)} at a time`);
  const leads = (groupId: number): boolean => [2, 3].includes(cluster.leaderHost(groupId));
  await cluster.clock.until(() => [1, 2, 3, 4, 5, 6, 7, 8].every(leads), 'all have leaders', 3_000);
  await cluster.close();
});

/** Counts the groups that host 2 or host 3 leads. */
function ledByOthers(cluster: Cluster, groups: readonly number[]): number {
  return groups.filter((groupId) => [2, 3].includes(cluster.leaderHost(groupId))).length;
}

/** Returns the sum of the groups' terms on host 2. */
function sumOfTerms(cluster: Cluster, groups: readonly number[]): number {
  return groups.reduce((sum, groupId) => sum + cluster.group(2, groupId).term(), 0);
}

// Failover takes long enough that the replicas' own election timers would fire unless they were postponed.
for (const [state, ticksMax] of [
  ['hibernating', 21],
  ['awake, with what they promised to their leader', electionTicks + 21],
] as const) {
  t.test(`each group of a failed host needs only one election, in any wake order; ${state}`, async (t) => {
    const perTick = 2;
    const count = 40;
    const groups = Array.from({ length: count }, (_, i) => i + 1);
    const limits = { wakesPerTick: perTick, earlyCampaignsPerTick: perTick };
    const hibernateAfterTicks = state === 'hibernating' ? quietTicks : 0;
    const cluster = await grown(count, { options: { limits, hibernateAfterTicks } });
    // Use the replicas on host 2 in reverse order, so that hosts 2 and 3 wake them in different orders.
    for (const groupId of groups.toReversed()) {
      await cluster.clock.resolve(cluster.read(2, groupId, 'a'));
      await cluster.clock.advance(tickMs);
    }
    if (state === 'hibernating') await cluster.clock.advance(untilHibernatingMs);
    t.equal(hibernating(cluster, 2), state === 'hibernating' ? count : 0);
    const terms = sumOfTerms(cluster, groups);
    await cluster.crashHost(1);
    const before = elections(cluster);
    await cluster.clock.until(() => ledByOthers(cluster, groups) === count, 'all are led', ticksMax * tickMs);
    t.equal(elections(cluster) - before, count);
    t.equal(sumOfTerms(cluster, groups) - terms, count);
    const second = groups.filter((groupId) => cluster.leaderHost(groupId) === 2).length;
    t.equal(second, count / 2, 'the first-ranked replica wins, and ranks rotate by group');
    await cluster.close();
  });
}

t.test('a hibernating group recovers without data loss when its leader’s host restarts', async (t) => {
  const cluster = await hibernatingCluster();
  await write(cluster, 1, 'kept');
  await cluster.clock.advance(untilHibernatingMs);
  await cluster.crashHost(1);
  await cluster.startHost(1);
  await cluster.clock.until(() => cluster.leaderHost(1) !== 0, 'a leader');
  await cluster.clock.advance(2_000 + untilHibernatingMs);
  t.strictSame(hibernatingHosts(cluster, 1), [1, 2, 3]);
  for (const host of [1, 2, 3]) t.equal(await cluster.clock.resolve(cluster.read(host, 1, 'a')), 'kept');
  await cluster.close();
});

t.test('hibernating followers elect a new leader when the old leader’s host cannot reach them', async (t) => {
  const cluster = await hibernatingCluster();
  // Host 1 receives from the others, but they do not receive from it.
  for (const other of [2, 3]) cluster.network.cut(1, other);
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader', 6_000);
  await write(cluster, 1, 'new');
  cluster.network.healAll();
  await cluster.clock.advance(3_000);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'new');
  await cluster.close();
});

t.test('a hibernating leader steps down when it stops hearing from the other hosts', async (t) => {
  const cluster = await hibernatingCluster();
  for (const other of [2, 3]) cluster.network.cut(other, 1);
  await cluster.clock.until(() => !cluster.group(1, 1).isLeader(), 'it steps down', 6_000);
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader', 6_000);
  t.notOk(cluster.group(1, 1).isLeader());
  await cluster.close();
});

t.test('a follower cut off from a hibernating leader wakes it but does not depose it', async (t) => {
  const cluster = await hibernatingCluster();
  const term = cluster.leaderGroup(1).term();
  cluster.network.cut(1, 3);
  const wokenMs = (electionTicks + 3) * tickMs;
  await cluster.clock.until(() => hibernatingHosts(cluster, 1).length === 0, 'the candidate wakes all', wokenMs);
  await cluster.clock.advance(10_000);
  cluster.network.healAll();
  await cluster.clock.advance(2_000 + untilHibernatingMs);
  t.equal(cluster.leaderHost(1), 1);
  t.equal(cluster.leaderGroup(1).term(), term);
  t.strictSame(hibernatingHosts(cluster, 1), [1, 2, 3]);
  await cluster.close();
});

t.test('a hibernating leader serves no stale read after a long event loop stall', async (t) => {
  const cluster = await hibernatingCluster();
  const old = cluster.host(1);
  old.runtime.pause();
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader', 6_000);
  await write(cluster, 1, 'new');
  const answer = cluster.read(1, 1, 'a');
  old.runtime.resume();
  const value = await cluster.clock.resolve(answer);
  t.not(value, null, 'not the state from before');
  await cluster.clock.advance(3_000);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'new');
  await cluster.close();
});

t.test('followers immediately notice a leader that is stopped on a live host', async (t) => {
  const cluster = await hibernatingCluster();
  cluster.host(1).callbacks.unknownGroup = () => null;
  void cluster.host(1).multiRaft.removeGroup(1);
  await cluster.clock.advance(20);
  for (const host of [2, 3]) {
    t.notOk(cluster.group(host, 1).status().hibernates);
    t.equal(cluster.group(host, 1).leaderId(), 0);
  }
  await cluster.clock.until(
    () => [2, 3].some((host) => cluster.group(host, 1).isLeader()),
    'another leader',
    2 * electionTicks * tickMs,
  );
  await cluster.close();
});

t.test('hibernating groups move their leadership away from a stalled disk', async (t) => {
  const cluster = await hibernatingCluster(2, { options: { diskStallMs: 500 } });
  const { disk } = cluster.host(1);
  let release = (): void => undefined;
  const held = new Promise<void>((resolve) => (release = resolve));
  disk.intercept = (operation) => (operation === 'datasync' ? held : undefined);
  void cluster.set(cluster.group(1, 1), 'a', 'x');
  await cluster.clock.until(
    () => [1, 2].every((groupId) => [2, 3].includes(cluster.leaderHost(groupId))),
    'both groups are led elsewhere',
    20_000,
  );
  disk.intercept = null;
  release();
  await cluster.clock.advance(untilHibernatingMs + 3_000);
  for (const groupId of [1, 2]) t.strictSame(hibernatingHosts(cluster, groupId), [1, 2, 3]);
  await cluster.close();
});

t.test('hibernation loses no write under lost, delayed and duplicated messages', async (t) => {
  let wakes = 0;
  let checkedReads = 0;
  for (let seed = 1; seed <= 6; seed++) {
    const cluster = await grown(2, { seed });
    const policy = { delayMinMs: 0, delayMaxMs: 120, dropRate: 0.15, duplicateRate: 0.1, reorderRate: 0.2 };
    cluster.network.setDefaultPolicy(policy);
    let acknowledged = '';
    for (let i = 0; i < 12; i++) {
      await cluster.clock.advance((i % 4) * 400);
      const leader = await cluster.waitForLeader(1);
      const value = String(i);
      const outcome = await cluster.clock.resolve(cluster.set(cluster.group(leader, 1), 'a', value));
      if (outcome.status !== 'applied') continue;
      acknowledged = value;
      const read = await cluster.clock.resolve(cluster.read(leader, 1, 'a'));
      // A failed read proves nothing, but null means that the value is missing.
      if (typeof read === 'object' && read !== null) continue;
      t.equal(read, acknowledged, `seed ${String(seed)}: a read returns the acknowledged value`);
      checkedReads++;
    }
    cluster.network.setDefaultPolicy({ ...policy, delayMaxMs: 1, dropRate: 0, duplicateRate: 0, reorderRate: 0 });
    await cluster.clock.until(
      () => [1, 2].every((groupId) => hibernatingHosts(cluster, groupId).length === 3),
      `seed ${String(seed)}: all replicas eventually hibernate`,
    );
    const values = await cluster.clock.resolve(Promise.all([1, 2, 3].map((host) => cluster.machine(host, 1).get('a'))));
    const [last = null] = values;
    t.strictSame(values, [last, last, last], `seed ${String(seed)}: all replicas are equal`);
    // A later write with an unknown outcome may have been applied too.
    t.ok(last !== null && Number(last) >= Number(acknowledged), `seed ${String(seed)}: the last write is kept`);
    for (const { multiRaft } of cluster.hosts.values()) wakes += multiRaft.stats().wakes;
    await cluster.close();
  }
  t.ok(checkedReads >= 48, `${String(checkedReads)} of 72 reads were checked`);
  t.ok(wakes > 20, `${String(wakes)} replicas woke`);
});

t.test('a follower that hibernates before its leader wakes even if it misses its own removal', async (t) => {
  const cluster = await grown();
  await cluster.clock.until(() => hibernating(cluster, 3) === 1, 'the follower hibernates');
  t.equal(hibernating(cluster, 1), 0);
  const { transport } = cluster.host(1);
  const sendMessage = transport.sendMessage.bind(transport);
  transport.sendMessage = (hostId, groupId, message) => hostId === 3 || sendMessage(hostId, groupId, message);
  const changes = [{ type: ConfChangeType.RemoveNode, replicaId: 13 }];
  const change = { transition: ConfChangeTransition.Auto, changes, context: toyContext({}) };
  await cluster.clock.resolve(new Promise((resolve) => cluster.group(1, 1).proposeConfChange(change, resolve)));
  await cluster.clock.advance(3 * electionTicks * tickMs);
  t.equal(cluster.group(3, 1).leaderId(), 0, 'so its store finds out that it is stale');
  await cluster.close();
});

t.test('repeated membership changes do not prolong a lost leadership transfer', async (t) => {
  const cluster = await grown();
  const { transport } = cluster.host(1);
  transport.sendMessage = () => true;
  const leader = cluster.group(1, 1);
  t.ok(leader.transferLeader(12));
  const changes = [{ type: ConfChangeType.RemoveNode, replicaId: 13 }];
  const change = { transition: ConfChangeTransition.Auto, changes, context: toyContext({}) };
  for (let round = 0; round < 4; round++) {
    await cluster.clock.advance((quietTicks + 1) * tickMs);
    leader.proposeConfChange(change, () => undefined);
  }
  t.equal(leader.status().leadTransferee, 0);
  await cluster.close();
});
