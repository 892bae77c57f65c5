import t from 'tap';
import type { HostLimits } from '../../../src/consensus/host/limits.js';
import { Cluster } from './cluster.js';
import { readRecords } from './toy_state_machine.js';

/** Long enough to include a tick of the host. */
const ticksMs = 250;

async function loneGroups(limits: Partial<HostLimits>): Promise<Cluster> {
  const cluster = await Cluster.start({ hosts: 1, cached: true, options: { limits: { heldTicks: 1, ...limits } } });
  for (const groupId of [1, 2]) {
    await cluster.addGroup(groupId, [1], 1);
    await cluster.waitForLeader(groupId);
  }
  await nextTick(cluster);
  return cluster;
}

/** Waits for a tick, which writes any held batch. */
async function nextTick(cluster: Cluster): Promise<void> {
  const { runtime } = cluster.host(1);
  await cluster.clock.resolve(new Promise<void>((resolve) => runtime.after(ticksMs, () => resolve())));
}

async function setOne(cluster: Cluster, groupId: number, key: string): Promise<void> {
  const outcome = await cluster.clock.resolve(cluster.set(cluster.group(1, groupId), key, 'v'));
  if (outcome.status !== 'applied') throw new Error(outcome.status);
}

/** Returns the applied indexes stored in the underlying engine. */
async function positions(cluster: Cluster): Promise<number[]> {
  const records = await cluster.clock.resolve(readRecords(cluster.host(1).engine));
  return records.map((record) => record.index);
}

t.test('apply passes share a held batch that a tick writes, with one applied index per group', async (t) => {
  const cluster = await loneGroups({});
  const machine = cluster.host(1).machines.get(1);
  const [before = 0] = await positions(cluster);
  const batchesBefore = machine?.batches ?? 0;
  for (const key of ['a', 'b', 'c']) await setOne(cluster, 1, key);
  t.strictSame(await positions(cluster), [before, before], 'applied, and not in the engine');
  t.equal(machine?.record.index, before + 3);
  await nextTick(cluster);
  t.strictSame(await positions(cluster), [before + 3, before]);
  t.equal((machine?.batches ?? 0) - batchesBefore, 1);
  await cluster.close();
});

t.test('a held batch that is lost in a power failure is applied again from the log', async (t) => {
  const cluster = await loneGroups({});
  for (const key of ['a', 'b', 'c']) await setOne(cluster, 1, key);
  await cluster.crashHost(1);
  await cluster.startHost(1);
  await cluster.waitForLeader(1);
  await setOne(cluster, 1, 'd');
  const values = await Promise.all(['a', 'b', 'c', 'd'].map((key) => cluster.clock.resolve(cluster.read(1, 1, key))));
  t.strictSame(values, ['v', 'v', 'v', 'v']);
  await cluster.close();
});

// A store's replica behaves like this between its removal and the stop of its group.
t.test('a held batch that a destroyed group left empty is still written when the engine asks', async (t) => {
  const cluster = await loneGroups({});
  const { store, fatals } = cluster.host(1);
  const machine = cluster.machine(1, 1);
  machine.isDestroyed = true;
  await setOne(cluster, 1, 'a');
  await cluster.clock.resolve(store.sync());
  await setOne(cluster, 2, 'a');
  await cluster.clock.resolve(store.sync());
  t.equal(await cluster.clock.resolve(cluster.read(1, 2, 'a')), 'v');
  t.strictSame(fatals, []);
  await cluster.close();
});
