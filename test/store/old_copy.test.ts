import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { inspectRaftLog } from '../../src/consensus/log/opening/inspect_log.js';
import { ancestryRunsMax } from '../../src/model/ancestry.js';
import { logDirectory, type Machine, type Storage } from '../../src/testing/machines/machine.js';
import { startWholeCluster } from '../placement/support/whole_cluster.js';
import { cloneStore } from '../sim/directory_copies.js';
import { furtherTest, variants } from '../support/rounds.js';

/** Long enough for a log to advance, and for its witnesses to save that. */
const witnessedMs = 7_000;

async function start(t: Test, placements = 1) {
  const whole = await startWholeCluster(t, { stores: 3, placements }, { shards: 1 });
  const { clock, cluster } = whole;
  const client = await whole.connect();
  await clock.resolve(client.set('a', '1'));
  await clock.advance(2_000);
  const follower = must(
    cluster.stores.find(({ store }) => store?.multi.leaderCount === 0),
    'a follower',
  );
  const write = async (): Promise<void> => {
    await clock.resolve(client.set('b', '2'));
    await clock.advance(witnessedMs);
  };
  /** Boots a machine, and waits until it is refused. */
  const untilRefused = async (machine: Machine): Promise<void> => {
    let isRefused = false;
    machine.onRefused = () => (isRefused = true);
    machine.boot();
    await clock.until(() => {
      if ((machine.ancestry?.present().acceptedSequence ?? 0) > 0) throw new Error('a peer accepts the copy');
      return isRefused;
    }, `${machine.name} is refused`);
    machine.onRefused = null;
  };
  const untilHealthy = async (): Promise<void> => {
    for (const machine of cluster.machines) machine.boot();
    await clock.advance(witnessedMs);
    await clock.until(() => cluster.convergenceProblem() === null, 'the cluster is healthy');
    const excluded = cluster.stores.filter(({ ancestry }) => (ancestry?.present().acceptedSequence ?? 0) === 0);
    t.equal(excluded.length, 0, 'every store is accepted');
  };
  const replica = () => [...(follower.store?.replicas.machines() ?? [])][0];
  return { ...whole, client, follower, replica, write, untilRefused, untilHealthy };
}

function restore(machine: Machine, storage: Storage): void {
  machine.powerCut();
  machine.restoreStorage(storage);
}

for (const witness of ['a peer', 'placement'] as const) {
  t.test(`${witness} refuses an old copy of a store, even after a power cut of its own`, async (t) => {
    const { cluster, member, follower, write, untilRefused, untilHealthy } = await start(t);
    const old = follower.copyStorage();
    await write();
    for (const machine of cluster.machines) machine.powerCut();
    const latest = follower.copyStorage();
    const machine = witness === 'placement' ? member(0) : cluster.stores.find((one) => one !== follower);
    machine?.boot();
    restore(follower, old);
    await untilRefused(follower);
    machine?.powerCut();
    // The directory remembers the refusal, so no witness is needed.
    await untilRefused(follower);
    restore(follower, latest);
    await untilHealthy();
  });
}

for (const hasLed of variants([true, false])) {
  const leader = hasLed ? 'has heard from it' : 'has never heard from it';
  t.test(`an image from before a store registered joins as a new store, if the leader ${leader}`, async (t) => {
    const { clock, cluster, follower, write } = await start(t, hasLed ? 1 : 3);
    const { storeId } = follower;
    await write();
    follower.takeFirstImage()();
    if (!hasLed) cluster.placements.find(({ member }) => member === cluster.placementLeader())?.kill();
    await clock.advance(witnessedMs);
    t.equal(cluster.placementLeader()?.options.ancestry.stores.recall(storeId) !== undefined, hasLed);
    follower.boot();
    await clock.until(() => follower.state === 'running', 'the store runs');
    t.equal(follower.storeId, 4);
  });
}

for (const witness of ['a peer', 'placement'] as const) {
  furtherTest(t, `${witness} refuses a store that has its id, but a new log`, async (t) => {
    const { cluster, member, follower, write, untilRefused, untilHealthy } = await start(t);
    await write();
    for (const machine of cluster.machines) machine.powerCut();
    const latest = follower.copyStorage();
    const { disk } = cluster.newStore('empty:1').copyStorage();
    (witness === 'placement' ? member(0) : cluster.stores.find((one) => one !== follower))?.boot();
    restore(follower, { ...latest, disk });
    await untilRefused(follower);
    restore(follower, latest);
    await untilHealthy();
  });
}

t.test('an inspection knows the ancestry files, and shows that a directory was refused', async (t) => {
  const { clock, follower, write, untilRefused } = await start(t);
  const inspect = async () => {
    const inspection = await clock.resolve(inspectRaftLog(follower.disk.mount(), logDirectory));
    await clock.resolve(inspection.close());
    return inspection.report;
  };
  const old = follower.copyStorage();
  await write();
  restore(follower, old);
  const before = await inspect();
  t.strictSame(
    before.segments.filter(({ state }) => state === 'unknown'),
    [],
  );
  t.equal(before.refusal, null);
  await untilRefused(follower);
  t.match((await inspect()).refusal, /has seen this server in a state that the directory lacks/);
});

furtherTest(t, 'an old copy of a placement member is refused, also by a follower', async (t) => {
  const { cluster, member, write, untilRefused } = await start(t, 3);
  const [restored] = cluster.placements.filter((one) => one.member?.leading === null);
  const old = must(restored, 'a follower').copyStorage();
  await write();
  [member(0), member(1), member(2)].find((one) => one.member?.leading !== null)?.powerCut();
  restore(must(restored, 'a follower'), old);
  await untilRefused(must(restored, 'a follower'));
  t.equal(restored?.state, 'down');
});

furtherTest(
  t,
  'an old copy that an administrator accepts has its replica replaced, and the name applies once',
  async (t) => {
    const { clock, follower, replica, write, untilRefused } = await start(t);
    const old = follower.copyStorage();
    await write();
    const { replicaId, applied } = must(replica(), 'a replica');
    const { index } = applied;
    restore(follower, old);
    await untilRefused(follower);
    follower.acceptRestore = 'monday';
    follower.boot();
    await clock.advance(20_000);
    t.ok((replica()?.applied.index ?? 0) >= index, 'it has the acknowledged write');
    t.not(replica()?.replicaId, replicaId);
    const later = follower.copyStorage();
    await write();
    restore(follower, later);
    await untilRefused(follower);
  },
);

furtherTest(t, 'all machines can be restored from snapshots of different times', async (t) => {
  const { clock, cluster, client, write, untilHealthy } = await start(t, 3);
  const snapshots = new Map<Machine, Storage>();
  for (const machine of cluster.machines) {
    snapshots.set(machine, machine.copyStorage());
    await clock.advance(witnessedMs);
  }
  await write();
  for (const [machine, storage] of snapshots) {
    restore(machine, storage);
    machine.acceptRestore = 'monday';
  }
  await untilHealthy();
  t.equal(String(await clock.resolve(client.get('a'))), '1');
});

t.test('a restored placement member does not allocate the sessions that newer stores remember', async (t) => {
  const { clock, cluster, member, connect, untilHealthy } = await start(t);
  const writeAsNewClient = async (value: string): Promise<string> => {
    const client = await connect();
    await clock.resolve(client.set('c', value));
    return String(await clock.resolve(client.get('c')));
  };
  const old = member(0).copyStorage();
  await writeAsNewClient('before');
  for (const machine of cluster.machines) {
    restore(machine, machine === member(0) ? old : machine.copyStorage());
    machine.acceptRestore = 'monday';
  }
  await untilHealthy();
  t.equal(await writeAsNewClient('after'), 'after');
});

furtherTest(t, 'a follower is kept after a power cut, and after more crashes than its ancestry has runs', async (t) => {
  const { clock, follower, replica, write, untilHealthy } = await start(t);
  await write();
  const { replicaId, applied } = must(replica(), 'a replica');
  const { index } = applied;
  // The crashes hit every step of a start.
  for (let crashes = 0; crashes < 30; crashes++) {
    follower.powerCut();
    follower.boot();
    await clock.advance(crashes / 4);
  }
  for (let runs = 0; runs <= ancestryRunsMax; runs++) {
    follower.powerCut();
    follower.boot();
    while (follower.ancestry === null) await clock.advance(0.1);
  }
  await untilHealthy();
  t.ok((replica()?.applied.index ?? 0) >= index, 'it has the acknowledged write');
  t.equal(replica()?.replicaId, replicaId);
});

t.test('a store whose last batch is corrupt after a crash is not taken for a copy', async (t) => {
  const { clock, follower, untilHealthy } = await start(t);
  const synced = (): number => follower.raftLog?.syncedSequence ?? 0;
  const before = synced();
  await clock.until(() => synced() > before, 'the log advances');
  // The peers receive the new position with the next heartbeat.
  await clock.advance(500);
  const last = synced();
  follower.powerCut();
  const inspection = await clock.resolve(inspectRaftLog(follower.disk.mount(), logDirectory));
  await clock.resolve(inspection.close());
  const segment = must(
    inspection.report.segments.findLast(({ batches }) => batches > 0),
    'a segment with batches',
  );
  const end = must(inspection.report.tail, 'the end of the log').offset;
  follower.disk.contents(`${logDirectory}/${segment.name}`).fill(0xff, end - 32, end);
  await untilHealthy();
  t.equal(follower.ancestry?.present().runs.at(-1)?.startSequence, last - 1, 'the log was cut');
});

for (const name of ['runs', 'witnessed']) {
  t.test(`a corrupt file ${name} gets no server refused`, async (t) => {
    const { follower, write, untilHealthy } = await start(t);
    await write();
    follower.powerCut();
    follower.disk.contents(`${logDirectory}/${name}`).fill(0x7f, 8, 12);
    await untilHealthy();
  });
}

t.test('a store returns after only placement has followed its clone to another address', async (t) => {
  const { clock, cluster, member, write, untilHealthy } = await start(t);
  // The store with the highest id dials no peer.
  const original = must(cluster.stores.toSorted((a, b) => b.storeId - a.storeId)[0], 'a store');
  member(0).kill();
  const clone = cloneStore(cluster, original, 1);
  await write();
  original.powerCut();
  member(0).boot();
  await clock.until(() => cluster.placementLeader() !== null, 'placement has a leader');
  clone.onRefused = () => undefined;
  clone.boot();
  await clock.until(() => member(0).member?.state.stores.get(original.storeId)?.address === clone.name, 'it moves');
  clone.kill();
  await untilHealthy();
});
