import t from 'tap';
import type { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { transfersPerTickMax } from '../../../src/consensus/host/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster } from './cluster.js';

const groups = [1, 2, 3, 4, 5, 6];

/** Holds back all syncs of a disk until the returned function is called. */
function holdSyncs(disk: MemoryDisk): () => void {
  let release = (): void => undefined;
  const held = new Promise<void>((resolve) => (release = resolve));
  disk.intercept = (operation) => (operation === 'datasync' ? held : undefined);
  return () => {
    disk.intercept = null;
    release();
  };
}

/** All groups led by host 1. */
async function ledByFirst(options: Parameters<typeof Cluster.start>[0] = {}): Promise<Cluster> {
  const cluster = await Cluster.start(options);
  for (const groupId of groups) await cluster.addGroup(groupId, [1, 2, 3], 1);
  for (const groupId of groups) await cluster.waitForLeader(groupId);
  await cluster.clock.advance(1_000);
  t.strictSame(leaders(cluster), [1, 1, 1, 1, 1, 1]);
  return cluster;
}

function leaders(cluster: Cluster): number[] {
  return groups.map((groupId) => cluster.leaderHost(groupId));
}

t.test('a host with a stalled disk transfers its leaderships and does not campaign', async (t) => {
  const cluster = await ledByFirst();
  const release = holdSyncs(cluster.host(1).disk);
  const { multiRaft } = cluster.host(1);
  // The write stands for an entry that must wait for the local sync, such as a split.
  cluster.machine(1, 1).mayApplyUnsynced = () => false;
  const outcome = cluster.set(cluster.group(1, 1), 'a', '1');
  await cluster.clock.advance(1_800);
  t.equal(multiRaft.stats().diskStalled, false);
  t.equal(cluster.leaderHost(1), 1, 'not before the threshold');
  await cluster.clock.until(() => !leaders(cluster).includes(1), 'all leaderships are elsewhere', 1_500);
  assertMatch(t, multiRaft.stats(), { diskStalled: true, diskStalls: 1, handovers: 6 });
  t.equal(multiRaft.leaderCount, 0);
  t.ok(multiRaft.stats().syncAgeMs >= 2_000);
  const handedOverMs = cluster.clock.nowMs;
  assertMatch(
    t,
    await cluster.clock.resolve(outcome),
    { status: 'undetermined' },
    'it cannot apply entries that are not on its disk',
  );
  t.ok(cluster.clock.nowMs - handedOverMs <= 200, 'it reports that immediately, so the caller can ask the new leader');
  const leader = cluster.leaderHost(1);
  t.equal(await cluster.clock.resolve(cluster.read(leader, 1, 'a')), '1', 'the others have it');
  const elections = multiRaft.stats().electionsStarted;
  for (const hostId of [2, 3]) cluster.network.partition(1, hostId);
  await cluster.clock.advance(10_000);
  t.equal(multiRaft.stats().electionsStarted, elections, 'without a leader it does not campaign');
  cluster.network.healAll();
  release();
  await cluster.clock.until(() => !multiRaft.stats().diskStalled, 'it is over');
  t.equal(multiRaft.stats().diskStalls, 1);
  await cluster.waitForCaughtUp(1);
  await cluster.close();
});

t.test('no leader blocks its writes for a transfer to a host whose disk hangs', async (t) => {
  const cluster = await ledByFirst();
  const release = holdSyncs(cluster.host(2).disk);
  const group = cluster.group(1, 1);
  const target = cluster.group(2, 1).replicaId;
  void cluster.set(group, 'a', '1');
  await cluster.clock.advance(900);
  t.ok(group.transferLeader(target), 'nothing is known yet');
  await cluster.clock.advance(600);
  t.equal(group.status().leadTransferee, 0, 'the transfer is aborted before its timeout');
  t.notOk(group.transferLeader(target));
  assertMatch(t, await cluster.clock.resolve(cluster.set(group, 'b', '2')), { status: 'applied' });
  release();
  await cluster.clock.advance(500);
  t.ok(group.transferLeader(target));
  await cluster.clock.until(() => cluster.leaderHost(1) === 2, 'the recovered host leads');
  await cluster.close();
});

t.test('a host that recovered from a stall campaigns again when there is no leader', async (t) => {
  const cluster = await ledByFirst();
  const release = holdSyncs(cluster.host(1).disk);
  void cluster.set(cluster.group(1, 1), 'a', '1');
  await cluster.clock.until(() => !leaders(cluster).includes(1), 'all leaderships are elsewhere');
  release();
  await cluster.clock.until(() => !cluster.host(1).multiRaft.stats().diskStalled, 'it is over');
  await cluster.waitForCaughtUp(1);
  await cluster.crashHost(2);
  for (const groupId of groups) await cluster.clock.until(() => cluster.leaderHost(groupId) !== 0, 'a leader');
  const started = cluster.host(1).multiRaft.stats().electionsStarted;
  await cluster.startHost(2);
  await cluster.crashHost(3);
  await cluster.clock.until(() => cluster.host(1).multiRaft.stats().electionsStarted > started, 'it campaigns');
  for (const groupId of groups) t.not(await cluster.waitForLeader(groupId), 3);
  await cluster.close();
});

t.test('an idle disk does not count as stalled, however old its last sync is', async (t) => {
  const cluster = await ledByFirst();
  await cluster.clock.advance(600_000);
  assertMatch(t, cluster.host(1).multiRaft.stats(), { diskStalls: 0, syncAgeMs: 0 });
  t.strictSame(leaders(cluster), [1, 1, 1, 1, 1, 1]);
  await cluster.close();
});

t.test('a pause of the whole host does not count as a disk stall', async (t) => {
  const cluster = await ledByFirst();
  const { disk, runtime, multiRaft } = cluster.host(1);
  const release = holdSyncs(disk);
  void cluster.set(cluster.group(1, 1), 'a', '1');
  await cluster.clock.advance(300);
  // The clock jumps between two ticks, as it does during an event loop stall.
  const nowMs = runtime.nowMs.bind(runtime);
  runtime.nowMs = () => nowMs() + 60_000;
  await cluster.clock.advance(300);
  assertMatch(t, multiRaft.stats(), { diskStalled: false });
  t.ok(multiRaft.stats().syncAgeMs <= 700);
  release();
  await cluster.clock.advance(300);
  assertMatch(t, multiRaft.stats(), { diskStalls: 0, syncAgeMs: 0 });
  await cluster.close();
});

t.test('if transfers fail, followers ignore the stalled host and elect new leaders', async (t) => {
  const cluster = await ledByFirst();
  const release = holdSyncs(cluster.host(1).disk);
  // Drop every MsgTimeoutNow.
  const { transport } = cluster.host(1);
  const send = transport.sendMessage.bind(transport);
  const timeoutNow = 14;
  let offers = 0;
  transport.sendMessage = (hostId, groupId, message) => {
    if (message.type !== timeoutNow) return send(hostId, groupId, message);
    offers++;
    return true;
  };
  void cluster.set(cluster.group(1, 1), 'a', '1');
  await cluster.clock.until(() => leaders(cluster).every((id) => id > 1), 'others lead', 8_000);
  t.ok(offers >= groups.length, 'it was tried');
  t.strictSame(await cluster.clock.resolve(cluster.read(cluster.leaderHost(1), 1, 'a')), '1');
  release();
  await cluster.close();
});

t.test('if all disks stall, leaders stay in place and resume when the disks recover', async (t) => {
  const cluster = await ledByFirst();
  const releases = [1, 2, 3].map((hostId) => holdSyncs(cluster.host(hostId).disk));
  const outcome = cluster.set(cluster.group(1, 1), 'a', '1');
  await cluster.clock.advance(5_000);
  for (const hostId of [1, 2, 3]) t.equal(cluster.host(hostId).multiRaft.stats().diskStalled, true);
  t.strictSame(leaders(cluster), [1, 1, 1, 1, 1, 1], 'there is no better leader');
  for (const release of releases) release();
  assertMatch(t, await cluster.clock.resolve(outcome), { status: 'applied' });
  await cluster.clock.advance(5_000);
  for (const groupId of groups) await cluster.waitForLeader(groupId);
  const next = await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'b', '2'));
  assertMatch(t, next, { status: 'applied' });
  await cluster.close();
});

t.test('the stall threshold is configurable', async (t) => {
  const cluster = await ledByFirst({ options: { diskStallMs: 500 } });
  const release = holdSyncs(cluster.host(1).disk);
  void cluster.set(cluster.group(1, 1), 'a', '1');
  await cluster.clock.until(() => cluster.host(1).multiRaft.stats().diskStalled, 'it is stalled', 700);
  assertMatch(t, cluster.host(1).multiRaft.stats(), { diskStalls: 1 });
  release();
  await cluster.close();
});

t.test('a host with a full disk transfers its leaderships to hosts with space', async (t) => {
  const cluster = await ledByFirst();
  cluster.host(2).multiRaft.setDiskSpaceLevel('full');
  // Wait until its host heartbeats have reported this.
  await cluster.clock.advance(500);
  cluster.host(1).multiRaft.setDiskSpaceLevel('full');
  await cluster.clock.until(
    () => leaders(cluster).every((id) => id === 3),
    'all leaders are on hosts with free space',
    1_500,
  );
  const { handovers, diskStalls } = cluster.host(1).multiRaft.stats();
  t.strictSame({ handovers, diskStalls }, { handovers: groups.length, diskStalls: 0 });
  assertMatch(t, await cluster.clock.resolve(cluster.set(cluster.group(3, 1), 'a', '1')), { status: 'applied' });
  await cluster.close();
});

t.test('if all disks are full, leaders stay in place and failover still works', async (t) => {
  const cluster = await ledByFirst();
  for (const hostId of [2, 3, 1]) {
    cluster.host(hostId).multiRaft.setDiskSpaceLevel('full');
    await cluster.clock.advance(500);
  }
  await cluster.clock.advance(10_000);
  t.strictSame(leaders(cluster), [1, 1, 1, 1, 1, 1]);
  t.equal(cluster.host(1).multiRaft.stats().handovers, 0);
  await cluster.crashHost(1);
  for (const groupId of groups) t.ok((await cluster.waitForLeader(groupId)) > 1);
  await cluster.close();
});

t.test('groups without a transfer target do not starve the transfers of other groups', async (t) => {
  const cluster = await Cluster.start({ hosts: 4, options: { heartbeatTicks: 1 } });
  // Use more groups than can be checked before the first one is due again.
  const last = 2 * transfersPerTickMax + 1;
  for (let groupId = 1; groupId < last; groupId++) await cluster.addGroup(groupId, [1, 2, 3], 1);
  await cluster.addGroup(last, [1, 2, 4], 1);
  await cluster.clock.until(() => cluster.host(1).multiRaft.leaderCount === last, 'host 1 leads everything');
  for (const hostId of [2, 3]) cluster.host(hostId).multiRaft.setDiskSpaceLevel('full');
  await cluster.clock.advance(500);
  cluster.host(1).multiRaft.setDiskSpaceLevel('full');
  await cluster.clock.until(() => cluster.leaderHost(last) === 4, 'the leader is on a host with free space');
  t.equal(cluster.host(1).multiRaft.leaderCount, last - 1, 'the others have nowhere to go');
  await cluster.close();
});
