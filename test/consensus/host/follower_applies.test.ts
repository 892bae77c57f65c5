import t from 'tap';
import type { HostLimits } from '../../../src/consensus/host/limits.js';
import { Cluster } from './cluster.js';

const tickMs = 100;

/** Host 1 leads, host 2 follows. */
async function pair(limits: Partial<HostLimits> = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ hosts: 2, options: { tickMs, limits } });
  await cluster.addGroup(1, [1, 2], 1);
  await cluster.waitForLeader(1);
  await cluster.clock.advance(10 * tickMs);
  return cluster;
}

/** Returns a function that counts the entries that the follower has applied since this call. */
function appliedSince(cluster: Cluster): () => number {
  const machine = cluster.machine(2, 1);
  const { index } = machine.record;
  return () => machine.record.index - index;
}

/** Each write tells the follower that the one before is committed. */
async function write(cluster: Cluster, keys: readonly string[]): Promise<void> {
  for (const key of keys) {
    const outcome = await cluster.clock.resolve(cluster.set(cluster.group(1, 1), key, 'v'));
    if (outcome.status !== 'applied') throw new Error(outcome.status);
  }
}

t.test('a follower defers applying client commands until its next tick', async (t) => {
  const cluster = await pair();
  const applied = appliedSince(cluster);
  await write(cluster, ['a', 'b', 'c']);
  t.equal(applied(), 0);
  await cluster.clock.advance(tickMs);
  t.equal(applied(), 2, 'all that it knows to be committed');
  await cluster.close();
});

t.test('a follower applies immediately when a read needs the entries', async (t) => {
  const cluster = await pair();
  await write(cluster, ['a', 'b']);
  const beganMs = cluster.clock.nowMs;
  t.equal(await cluster.clock.resolve(cluster.read(2, 1, 'b')), 'v');
  t.ok(cluster.clock.nowMs - beganMs < tickMs / 2);
  await cluster.close();
});

t.test('a follower defers at most one batch of entries', async (t) => {
  const cluster = await pair({ applyBatchBytes: 1 });
  const applied = appliedSince(cluster);
  await write(cluster, ['a', 'b', 'c']);
  t.equal(applied(), 2);
  await cluster.close();
});
