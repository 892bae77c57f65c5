import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { connect, type Kv } from '../../../../src/client/index.js';
import { startCluster } from '../../../../src/testing/index.js';
import { MachineCluster } from '../../../../src/testing/machines/machine_cluster.js';
import { VirtualClock, VirtualRuntime } from '../../../../src/testing/simulated/virtual_runtime.js';

/*
 * Runs the largest transactions while a neighbour writes to another shard. Real processes show that the
 * transactions fit all limits. Virtual time shows that they do not starve the neighbour, on any machine.
 */

const keyspace = { splitKeys: ['g', 'm', 't'] };
const timeoutMs = 120_000;
/** The default timeout of a client. */
const neighbourWaitMsMax = 10_000;
const neighbourPauseMs = 20;

interface Rig {
  readonly kv: Kv;
  readonly neighbour: Kv;
  nowMs(): number;
  sleep(ms: number): Promise<void>;
  killStore(): Promise<void> | void;
}

async function changeManyKeys(t: Test, { kv }: Rig): Promise<void> {
  await kv.transaction((tx) => {
    for (let at = 0; at < 100_000; at++) tx.set(`${at % 10 === 0 ? 'h' : 'a'}${at}`, at);
  });
  const revisions = new Map<string, number>();
  for await (const { revision } of kv.list({ end: 'm' })) revisions.set(revision, (revisions.get(revision) ?? 0) + 1);
  t.strictSame([...revisions.values()], [100_000]);
}

async function writeManyBytes(t: Test, rig: Rig): Promise<void> {
  const value = 'x'.repeat(1024 * 1024);
  await rig.killStore();
  await rig.kv.transaction((tx) => {
    for (let at = 0; at < 64; at++) tx.set(`n${at}`, value);
  });
  let whole = 0;
  for await (const entry of rig.kv.list({ prefix: 'n' })) if (entry.value === value) whole++;
  t.equal(whole, 64);
}

const transactions = [
  ['one transaction changes 100,000 keys', changeManyKeys],
  ['one transaction writes 64 MiB while a store is down', writeManyBytes],
] as const;

/** Returns the longest time that a write of the neighbour took during `work`. */
async function longestWriteDuring(rig: Rig, work: Promise<void>): Promise<number> {
  let isOver = false;
  let longestMs = 0;
  const writes = (async () => {
    while (!isOver) {
      const beganMs = rig.nowMs();
      await rig.neighbour.increment('z');
      longestMs = Math.max(longestMs, rig.nowMs() - beganMs);
      await rig.sleep(neighbourPauseMs);
    }
  })();
  await Promise.all([work.finally(() => (isOver = true)), writes]);
  return Math.round(longestMs);
}

void t.test('on real processes', async (t) => {
  const cluster = await startCluster({ processes: true, keyspace });
  t.teardown(() => cluster.stop());
  const rig: Rig = {
    kv: await cluster.connect({ timeoutMs }),
    neighbour: await cluster.connect({ timeoutMs }),
    nowMs: () => performance.now(),
    sleep,
    killStore: () => cluster.stores[0]?.kill(),
  };
  for (const [title, run] of transactions) {
    await t.test(title, async (t) => {
      t.comment(`the longest write to another shard took ${await longestWriteDuring(rig, run(t, rig))} ms`);
    });
  }
});

void t.test('on virtual time', async (t) => {
  const clock = new VirtualClock();
  const shape = { stores: 3, placements: 1, clockDrift: 0, syncMs: 5, diskBytes: 2 ** 32 };
  const cluster = new MachineCluster(clock, shape, 1, {
    log: () => undefined,
    unexpected: (error) => {
      throw error;
    },
  });
  for (const machine of [...cluster.placements, ...cluster.stores]) {
    machine.boot();
    await clock.resolve(machine.booted());
  }
  await cluster.createKeyspace('default', keyspace);
  const open = (seed: number): Promise<Kv> => {
    const runtime = new VirtualRuntime(clock, seed);
    const dial = cluster.net.rpc.dial(`client-${seed}`, runtime);
    return clock.resolve(connect({ placement: cluster.environment.placementAddresses, runtime, dial, timeoutMs }));
  };
  const rig: Rig = {
    kv: await open(1),
    neighbour: await open(2),
    nowMs: () => clock.nowMs,
    sleep: (ms) => new Promise((resolve) => clock.addTimer(ms, resolve)),
    killStore: () => cluster.stores[0]?.kill(),
  };
  for (const [title, run] of transactions) {
    await t.test(title, async (t) => {
      const longestMs = await clock.resolve(longestWriteDuring(rig, run(t, rig)));
      t.ok(longestMs < neighbourWaitMsMax, `the longest write to another shard took ${longestMs} ms`);
    });
  }
});
