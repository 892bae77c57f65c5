import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { Cluster } from './cluster.js';

const segmentBytes = 32 * 1024;
const valueBytes = 4_000;
const groups = 12;
const compaction = { horizonBytesMin: segmentBytes, entriesMin: 8, tailEntries: 2, idleTailEntries: 1 };

async function start(seed: number, options: object): Promise<Cluster> {
  const cluster = await Cluster.start({ seed, segmentBytes, options: { compaction: options } });
  for (let groupId = 1; groupId <= groups; groupId++) await cluster.addGroup(groupId, [1, 2, 3], 1 + (groupId % 3));
  await cluster.clock.advance(5_000);
  return cluster;
}

/** Half of the writes go to one group, so the entries of the others grow old before there are many. */
async function write(cluster: Cluster, prng: Prng, count: number): Promise<void> {
  for (let at = 0; at < count; at++) {
    const group = cluster.leaderGroup(1 + prng.int(0, 1) * prng.int(0, groups - 1));
    const { status } = await cluster.clock.resolve(cluster.set(group, 'k', 'v'.repeat(valueBytes)));
    if (status !== 'applied') throw new Error(`a write ended as ${status}`);
    await cluster.clock.advance(50);
  }
}

t.test('the shared log stays small without copying its entries', async (t) => {
  const cluster = await start(1, { horizonBytesMin: segmentBytes });
  await write(cluster, new Prng(1), 300);
  for (const { log } of cluster.hosts.values()) {
    const { segments, bytesWritten } = log.stats();
    t.ok(segments <= 7, `${segments} segments`);
    t.ok(bytesWritten < 1.2 * 300 * valueBytes, `${bytesWritten} bytes were written`);
  }
  await cluster.close();
});

t.test('a host that restarts needs no snapshot, wherever the leaders have moved meanwhile', async (t) => {
  for (let seed = 1; seed <= 3; seed++) {
    const prng = new Prng(seed);
    const cluster = await start(seed, compaction);
    await write(cluster, prng, 20);
    await cluster.crashHost(3);
    for (let round = 0; round < 2; round++) {
      await cluster.clock.advance(6_000);
      await write(cluster, prng, 60);
      for (let id = 1; id <= groups; id++) cluster.leaderGroup(id).transferLeader(10 * id + 1 + prng.int(0, 1));
    }
    await cluster.clock.advance(40_000);
    await cluster.startHost(3);
    for (let groupId = 1; groupId <= groups; groupId++) await cluster.waitForCaughtUp(groupId);
    t.equal(cluster.host(3).multiRaft.stats().snapshotsReceived, 0, `seed ${seed}`);
    await write(cluster, prng, 60);
    for (const { log } of cluster.hosts.values()) t.ok(log.stats().segments <= 7, 'the log shrinks again');
    await cluster.close();
  }
});
