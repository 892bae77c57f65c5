import t, { type Test } from 'tap';
import type { MultiRaftOptionsInput } from '../../../src/consensus/host/options.js';
import { ConfChangeTransition, ConfChangeType } from '../../../src/raft/confchange/conf_change.js';
import { Cluster } from './cluster.js';
import { toyContext } from './toy_state_machine.js';

const receiver = 4;
const chunkPauseMs = 2_000;

/** Host 1 leads all groups, and `pacedHost` lets one yielding chunk pass every chunkPauseMs. */
async function start(t: Test, pacedHost: number, limits: MultiRaftOptionsInput['limits'] = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ hosts: 4, options: { limits } });
  t.teardown(() => cluster.close());
  for (const groupId of [1, 2, 3]) {
    await cluster.addGroup(groupId, [1, 2, 3], 1);
    await cluster.waitForLeader(groupId);
    const keys = Array.from({ length: 10 * cluster.machine(1, groupId).snapshotChunkRows }, (_, n) => `k${n}`);
    await cluster.clock.resolve(Promise.all(keys.map((key) => cluster.set(cluster.leaderGroup(groupId), key, 'v'))));
  }
  cluster.host(pacedHost).transport.snapshotPace.take = () => chunkPauseMs;
  return cluster;
}

async function addLearner(cluster: Cluster, groupId: number, purpose: 'move' | 'repair'): Promise<void> {
  const replicaId = groupId * 10 + receiver;
  const leader = cluster.leaderGroup(groupId);
  if (purpose === 'move') leader.allowYielding(replicaId);
  const changes = [{ type: ConfChangeType.AddLearnerNode, replicaId }];
  const change = { transition: ConfChangeTransition.Auto, changes, context: toyContext({ [replicaId]: receiver }) };
  await cluster.clock.resolve(new Promise((resolve) => leader.proposeConfChange(change, resolve)));
}

/** Returns the groups whose snapshots are installed after this time. */
async function listCopied(cluster: Cluster, afterMs: number): Promise<number[]> {
  await cluster.clock.advance(afterMs);
  return [1, 2, 3].filter((groupId) => (cluster.host(receiver).multiRaft.group(groupId)?.status().applied ?? 0) > 0);
}

const fewSlots = {
  sender: [1, { snapshotsSending: 1 }],
  receiver: [receiver, { snapshotsReceiving: 2, yieldingSnapshotsReceiving: 1 }],
} as const;

for (const [side, [hostId, limits]] of Object.entries(fewSlots)) {
  t.test(`moves follow the pace of the ${side}, and a repair passes them`, async (t) => {
    const cluster = await start(t, hostId, limits);
    await addLearner(cluster, 1, 'move');
    await addLearner(cluster, 2, 'move');
    t.strictSame(await listCopied(cluster, 1_000), []);
    await addLearner(cluster, 3, 'repair');
    t.strictSame(await listCopied(cluster, 1_000), [3]);
    t.strictSame(await listCopied(cluster, 100 * chunkPauseMs), [1, 2, 3]);
  });
}

t.test('running and queued moves become repairs when their groups lose a voter', async (t) => {
  const cluster = await start(t, 1, { snapshotsSending: 1 });
  await addLearner(cluster, 1, 'move');
  await addLearner(cluster, 2, 'move');
  t.strictSame(await listCopied(cluster, 1_000), []);
  await cluster.crashHost(3);
  t.strictSame(await listCopied(cluster, chunkPauseMs), [1, 2]);
});

t.test('a move that has taken too long stops yielding', async (t) => {
  const cluster = await start(t, 1, { yieldingMsMax: 2.5 * chunkPauseMs });
  await addLearner(cluster, 1, 'move');
  t.strictSame(await listCopied(cluster, 2 * chunkPauseMs), []);
  t.strictSame(await listCopied(cluster, 2 * chunkPauseMs), [1]);
});

t.test('an offer waits for a place at the receiver, but not for ever', async (t) => {
  const snapshotOfferWaitMs = 3_000;
  const cluster = await start(t, receiver, { yieldingSnapshotsReceiving: 1, snapshotOfferWaitMs });
  const machine = cluster.machine(1, 2);
  const openSnapshot = machine.openSnapshot.bind(machine);
  let attempts = 0;
  machine.openSnapshot = () => {
    attempts++;
    return openSnapshot();
  };
  await addLearner(cluster, 1, 'move');
  await cluster.clock.advance(1_000);
  await addLearner(cluster, 2, 'move');
  await cluster.clock.advance(snapshotOfferWaitMs);
  t.equal(attempts, 1);
  await cluster.clock.advance(snapshotOfferWaitMs);
  t.equal(attempts, 2);
});

t.test('running and queued snapshots end when their learners are removed', async (t) => {
  const cluster = await start(t, 1, { snapshotsSending: 1 });
  const listStaged = (): string[] => {
    const paths = cluster.host(receiver).disk.paths();
    return paths.filter((path) => path.startsWith('/staging'));
  };
  await addLearner(cluster, 1, 'move');
  await addLearner(cluster, 2, 'move');
  await cluster.clock.advance(1_000);
  t.equal(listStaged().length, 1);
  const queued = cluster.machine(1, 2);
  const opened = t.capture(queued, 'openSnapshot', queued.openSnapshot.bind(queued));
  for (const groupId of [2, 1]) {
    const changes = [{ type: ConfChangeType.RemoveNode, replicaId: groupId * 10 + receiver }];
    const change = { transition: ConfChangeTransition.Auto, changes, context: toyContext({}) };
    await cluster.clock.resolve(
      new Promise((resolve) => cluster.leaderGroup(groupId).proposeConfChange(change, resolve)),
    );
  }
  t.strictSame(await listCopied(cluster, 2 * chunkPauseMs), []);
  t.strictSame(listStaged(), []);
  t.equal(opened().length, 0, 'the queued snapshot has not started');
  await addLearner(cluster, 3, 'repair');
  t.strictSame(await listCopied(cluster, 100 * chunkPauseMs), [3]);
});
