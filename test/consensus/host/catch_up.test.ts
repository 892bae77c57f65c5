import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { entryCostBytes, shortSpaceGraceMs } from '../../../src/consensus/host/limits.js';
import type { MultiRaftOptionsInput } from '../../../src/consensus/host/options.js';
import { type LogEntry, MsgType } from '../../../src/raft/message.js';
import { healthyLink } from '../../../src/testing/simulated/memory_network/memory_network.js';
import { Cluster } from './cluster.js';

const away = 3;
const sliceBytes = 4 * entryCostBytes;
const limits = { catchUpSliceBytes: sliceBytes, catchUpSlices: 3, snapshotCostBytes: 0 };
/** The last entry of a turn may exceed the slice, and so may the last slice. */
const turnBytesMax = 2 * (sliceBytes + entryCostBytes + 2_000);

interface Setup {
  readonly groups?: number;
  readonly writes?: number;
  readonly options?: MultiRaftOptionsInput;
}

/** Host 1 leads all groups. Host 3 is down, and has missed small entries between larger ones, mostly on disk now. */
async function missWrites(t: Test, { groups = 6, writes = 40, options = {} }: Setup = {}) {
  const cluster = await Cluster.start({ logCacheBytes: 16_384, options: { limits, ...options } });
  t.teardown(() => cluster.close());
  const groupIds = Array.from({ length: groups }, (_, n) => n + 1);
  for (const groupId of groupIds) await cluster.addGroup(groupId, [1, 2, 3], 1);
  for (const groupId of groupIds) await cluster.waitForCaughtUp(groupId);
  await cluster.clock.advance(1_000);
  await cluster.stopHost(away);
  const write = (groupId: number, n: number) =>
    cluster.set(cluster.group(1, groupId), `k${n % 20}`, 'v'.repeat(groupId % 2 === 0 ? 1_500 : 1));
  for (let n = 0; n < writes; n++) await cluster.clock.resolve(Promise.all(groupIds.map((id) => write(id, n))));
  // A catch-up then takes long enough for a test to interrupt it.
  cluster.network.setPolicy(away, 1, { ...healthyLink, delayMinMs: 20, delayMaxMs: 20 });
  const waitForAll = async (): Promise<void> => {
    for (const groupId of groupIds) await cluster.waitForCaughtUp(groupId);
  };
  return { cluster, groupIds, write, waitForAll, sent: recordAppends(cluster) };
}

/** Records the entries that host 1 sends to host 3. */
function recordAppends(cluster: Cluster) {
  const { transport, multiRaft } = cluster.host(1);
  const sent: { groupId: number; turn: number; entry: LogEntry }[] = [];
  const sendMessage = transport.sendMessage.bind(transport);
  transport.sendMessage = (hostId, groupId, message) => {
    const isQueued = sendMessage(hostId, groupId, message);
    if (isQueued && hostId === away && message.type === MsgType.MsgApp)
      for (const entry of message.entries) sent.push({ groupId, turn: multiRaft.stats().turns, entry });
    return isQueued;
  };
  return sent;
}

const costOf = (sent: readonly { entry: LogEntry }[]): number =>
  sent.reduce((sum, { entry }) => sum + entryCostBytes + entry.data.length, 0);

const matchOf = (cluster: Cluster, groupId: number): number =>
  must(
    cluster
      .group(1, groupId)
      .status()
      .progress.find(({ replicaId }) => replicaId === 10 * groupId + away),
    'progress',
  ).match;

/** Starts host 3 with an engine that completes no write until the returned function is called. */
async function startWithHungEngine(cluster: Cluster): Promise<() => void> {
  const { engine } = await cluster.startHost(away);
  const gate = Promise.withResolvers<undefined>();
  const write = engine.write.bind(engine);
  engine.write = async (...args) => {
    await write(...args);
    await gate.promise;
  };
  return () => gate.resolve(undefined);
}

t.test('a backlog is sent once, in turns of a limited cost', async (t) => {
  const { cluster, groupIds, waitForAll, sent } = await missWrites(t);
  await cluster.startHost(away);
  await waitForAll();
  t.equal(sent.length, groupIds.length * 40);
  const turns = Map.groupBy(sent, ({ turn }) => turn);
  t.ok(Math.max(...turns.values().map(costOf)) <= turnBytesMax);
});

t.test('all groups share one window, whatever the number of heartbeats', async (t) => {
  const { cluster, waitForAll, sent } = await missWrites(t, { groups: 20 });
  await cluster.startHost(away);
  const release = cluster.holdSyncs(away);
  await cluster.clock.advance(1_500);
  const unacknowledged = sent.filter(({ groupId, entry }) => entry.index > matchOf(cluster, groupId));
  t.ok(unacknowledged.length > 0);
  t.ok(costOf(unacknowledged) <= limits.catchUpSlices * sliceBytes + turnBytesMax, `${costOf(unacknowledged)} bytes`);
  release();
  await waitForAll();
});

t.test('the next groups start as soon as the window opens', async (t) => {
  const { cluster, groupIds, sent } = await missWrites(t, { groups: 40, writes: 3 });
  await cluster.startHost(away);
  await cluster.clock.until(() => sent.length > 0, 'the first slice');
  await cluster.clock.advance(400);
  t.equal(sent.length, 3 * groupIds.length);
});

t.test('a follower that cannot apply its backlog does not look current', async (t) => {
  const { cluster, waitForAll } = await missWrites(t, { groups: 1, writes: 300 });
  const release = await startWithHungEngine(cluster);
  await cluster.clock.advance(3_000);
  const { lastIndex } = cluster.group(1, 1).status();
  const { applied } = cluster.group(away, 1).status();
  const match = matchOf(cluster, 1);
  t.ok(applied < lastIndex - 100, 'the engine holds it up');
  t.ok(match <= applied + 100, `${match} entries are acknowledged, and ${applied} applied`);
  release();
  await waitForAll();
});

t.test('a follower refers reads to its leader until it has its backlog', async (t) => {
  const { cluster, waitForAll, sent } = await missWrites(t, { groups: 1, writes: 200 });
  await cluster.startHost(away);
  await cluster.clock.until(() => sent.length > 0, 'the first slice');
  t.strictSame(await cluster.clock.resolve(cluster.read(away, 1, 'k0')), { reason: 'notLeader', leaderId: 11 });
  await waitForAll();
  t.equal(await cluster.clock.resolve(cluster.read(away, 1, 'k0')), 'v');
});

t.test('a group can commit with a follower that cannot apply its backlog', async (t) => {
  const { cluster, write } = await missWrites(t, { groups: 1, writes: 20, options: { inflightMessagesMax: 1 } });
  const release = await startWithHungEngine(cluster);
  await cluster.clock.advance(500);
  await cluster.stopHost(2);
  t.equal((await cluster.clock.resolve(write(1, 0))).status, 'applied');
  release();
});

t.test('a follower for which writes wait passes the others', async (t) => {
  const { cluster, sent } = await missWrites(t);
  await cluster.startHost(away);
  await cluster.clock.until(() => sent.length > 0, 'the first slice');
  const before = sent.length;
  t.ok(cluster.group(1, 6).transferLeader(63));
  await cluster.clock.until(() => cluster.leaderHost(6) === away, 'the transfer');
  const others = sent
    .slice(
      before,
      sent.findLastIndex(({ groupId }) => groupId === 6),
    )
    .filter((s) => s.groupId !== 6);
  t.ok(others.length < 40, `${others.length} entries of the other five groups went first`);
});

t.test('a backlog ends although more than a window is written in each round trip', async (t) => {
  const { cluster } = await missWrites(t, { groups: 1, writes: 100 });
  cluster.network.setPolicy(away, 1, { ...healthyLink, delayMinMs: 60, delayMaxMs: 60 });
  await cluster.startHost(away);
  const lag = (): number => cluster.group(1, 1).status().commit - cluster.group(away, 1).status().lastIndex;
  await cluster.clock.until(() => cluster.group(away, 1).leaderId() !== 0, 'the follower is connected');
  const writes = [];
  while (writes.length < 1_000 && lag() > 0) {
    writes.push(cluster.set(cluster.group(1, 1), 'k', 'v'));
    await cluster.clock.advance(2);
  }
  t.ok(lag() <= 0, `the follower lacks ${lag()} entries`);
  await cluster.clock.resolve(Promise.all(writes));
  t.equal(cluster.host(away).multiRaft.stats().snapshotsReceived, 0);
});

t.test('a follower gets whichever is cheaper, the log or a snapshot', async (t) => {
  const { cluster, waitForAll, sent } = await missWrites(t, { groups: 3 });
  cluster.machine(1, 1).snapshotBytes = 30 * entryCostBytes;
  cluster.machine(1, 2).snapshotBytes = 50 * entryCostBytes;
  cluster.machine(1, 3).snapshotBytes = 50 * entryCostBytes;
  await cluster.startHost(away);
  await waitForAll();
  t.strictSame(
    [1, 2, 3].map((groupId) => cluster.machine(away, groupId).installs),
    [1, 1, 0],
    'the entries of group 2 are larger',
  );
  t.strictSame(new Set(sent.map(({ groupId }) => groupId)), new Set([3]));
});

t.test('a snapshot that becomes cheaper during a catch-up ends the sending of the log', async (t) => {
  const { cluster, waitForAll, sent } = await missWrites(t, { groups: 1, writes: 100 });
  cluster.host(1).transport.snapshotPace.take = () => 100;
  await cluster.startHost(away);
  await cluster.clock.until(() => sent.length > 0, 'the first slice');
  cluster.machine(1, 1).snapshotBytes = 0;
  await waitForAll();
  t.equal(cluster.machine(away, 1).installs, 1);
  t.ok(sent.length < 50, `${sent.length} entries were sent`);
});

t.test('a snapshot stops yielding before the log can outgrow it', async (t) => {
  const options = { compaction: { groupBytesMax: 40 * entryCostBytes } };
  const { cluster, write } = await missWrites(t, { groups: 1, options });
  cluster.machine(1, 1).snapshotBytes = 0;
  cluster.host(1).transport.snapshotPace.take = () => 500;
  await cluster.startHost(away);
  await cluster.clock.advance(1_000);
  t.equal(cluster.machine(away, 1).installs, 0);
  for (let n = 0; n < 10; n++) await cluster.clock.resolve(write(1, n));
  await cluster.clock.advance(1_000);
  t.equal(cluster.machine(away, 1).installs, 1);
});

t.test('a snapshot stops yielding when the disk of the other follower hangs', async (t) => {
  const { cluster, write } = await missWrites(t, { groups: 1 });
  cluster.machine(1, 1).snapshotBytes = 0;
  cluster.host(1).transport.snapshotPace.take = () => 1_000;
  await cluster.startHost(away);
  await cluster.clock.advance(1_000);
  const release = cluster.holdSyncs(2);
  const written = write(1, 0);
  await cluster.clock.advance(3_000);
  t.equal(cluster.machine(away, 1).installs, 1);
  t.equal((await cluster.clock.resolve(written)).status, 'applied');
  release();
});

t.test('a host whose disk was nearly full retains entries only briefly', async (t) => {
  const { cluster } = await missWrites(t, { groups: 1, writes: 0 });
  cluster.host(2).multiRaft.setDiskSpaceLevel('full');
  await cluster.clock.advance(10_000);
  cluster.host(2).multiRaft.setDiskSpaceLevel('enough');
  for (let n = 0; n < 40; n++) await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'k', 'v'));
  await cluster.clock.advance(shortSpaceGraceMs);
  const retainsAll = (hostId: number): boolean => {
    const { firstIndex, lastIndex } = cluster.group(hostId, 1).status();
    return lastIndex - firstIndex + 1 >= 40;
  };
  t.strictSame([1, 2].map(retainsAll), [true, false]);
});

t.test('a follower that rejects the cheaper snapshot gets the log', async (t) => {
  const { cluster, waitForAll } = await missWrites(t, { groups: 1 });
  cluster.machine(1, 1).snapshotBytes = 0;
  let offers = 0;
  await cluster.startHost(away, (host) => (host.callbacks = { acceptSnapshot: () => ++offers === 0 }));
  await waitForAll();
  t.equal(offers, 1);
});

t.test('the snapshot for a lagging voter yields to callers until they need that voter', async (t) => {
  const { cluster, write } = await missWrites(t, { groups: 1 });
  cluster.machine(1, 1).snapshotBytes = 0;
  cluster.host(1).transport.snapshotPace.take = () => 500;
  await cluster.startHost(away);
  await cluster.clock.advance(2_000);
  t.equal(cluster.machine(away, 1).installs, 0);
  await cluster.stopHost(2);
  const written = write(1, 0);
  await cluster.clock.advance(1_000);
  t.equal(cluster.machine(away, 1).installs, 1);
  t.equal((await cluster.clock.resolve(written)).status, 'applied');
});

t.test('for ten minutes, only the entries that cost less than a snapshot are retained', async (t) => {
  const { cluster, waitForAll } = await missWrites(t, { groups: 2 });
  cluster.machine(1, 1).snapshotBytes = 0;
  await cluster.clock.advance(600_000);
  const isRetained = (groupId: number) =>
    cluster.group(1, groupId).status().firstIndex <= matchOf(cluster, groupId) + 1;
  t.strictSame([1, 2].map(isRetained), [false, true]);
  await cluster.startHost(away);
  await waitForAll();
  t.strictSame(
    [1, 2].map((groupId) => cluster.machine(away, groupId).installs),
    [1, 0],
  );
});
