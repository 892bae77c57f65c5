import t from 'tap';
import { assert } from '../../../src/base/assert.js';
import { HostLeaseClock, leaseMarginPercent } from '../../../src/consensus/host/liveness/lease_clock.js';
import { defaultOptions } from '../../../src/consensus/host/options.js';
import { Peer } from '../../../src/consensus/host/replica/peer.js';
import { healthyLink } from '../../../src/testing/simulated/memory_network/memory_network.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster, type ClusterOptions } from './cluster.js';
import { rounds } from '../../support/rounds.js';

const { tickMs, electionTicks, heartbeatTicks } = defaultOptions;
const promiseMs = (electionTicks - 1) * tickMs;
const leaseMs = (promiseMs * (100 - leaseMarginPercent)) / 100;

/** Group 1, led by host 1, with a lease; its key `a` holds "old". */
async function leased(settings: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ ...settings, options: { leases: true, ...settings.options } });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', 'old'));
  await cluster.waitForCaughtUp(1);
  await cluster.clock.advance(2 * heartbeatTicks * tickMs);
  return cluster;
}

function reads(cluster: Cluster, hostId = 1): { byLease: number; byRound: number; rounds: number } {
  const { readsByLease, readsByRound, readRounds } = cluster.host(hostId).multiRaft.stats();
  return { byLease: readsByLease, byRound: readsByRound, rounds: readRounds };
}

/** Waits for a leader other than host 1, and writes "new" there. */
async function writeNew(cluster: Cluster): Promise<void> {
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader');
  const outcome = await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', 'new'));
  t.equal(outcome.status, 'applied');
}

t.test('a leader with a lease serves reads without a message', async (t) => {
  const cluster = await leased();
  const { transport } = cluster.host(1);
  const frames = (): number => transport.stats().reduce((sum, peer) => sum + peer.framesSent, 0);
  const before = { reads: reads(cluster), frames: frames() };
  for (let i = 0; i < 100; i++) t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'old');
  t.strictSame(reads(cluster), { ...before.reads, byLease: before.reads.byLease + 100 });
  t.equal(frames(), before.frames, 'no time passed, so there was no heartbeat either');
  await cluster.close();
});

t.test('the regular coalesced heartbeats keep renewing the lease', async (t) => {
  const cluster = await leased();
  const before = { beats: cluster.host(1).multiRaft.stats().beatsSent, reads: reads(cluster) };
  for (let i = 0; i < 300; i++) {
    await cluster.clock.advance(10);
    await cluster.clock.resolve(cluster.read(1, 1, 'a'));
  }
  t.strictSame(reads(cluster), { ...before.reads, byLease: before.reads.byLease + 300 });
  const beats = cluster.host(1).multiRaft.stats().beatsSent - before.beats;
  t.equal(beats, (2 * 3_000) / (heartbeatTicks * tickMs), 'one host heartbeat per interval and host');
  await cluster.close();
});

t.test('reads of followers are served by the lease of their leader', async (t) => {
  const cluster = await leased();
  const before = cluster.host(1).multiRaft.stats().beatsSent;
  t.equal(await cluster.clock.resolve(cluster.read(2, 1, 'a')), 'old');
  t.equal(cluster.host(1).multiRaft.stats().beatsSent, before, 'no round');
  t.equal(reads(cluster, 2).byRound, 1);
  await cluster.close();
});

t.test('with leases off every read takes a round', async (t) => {
  const cluster = await leased({ options: { leases: false } });
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'old');
  t.strictSame(reads(cluster), { byLease: 0, byRound: 1, rounds: 1 });
  await cluster.close();
});

t.test('a partitioned leader’s lease expires before another leader can be elected', async (t) => {
  const cluster = await leased();
  const cutMs = cluster.clock.nowMs;
  for (const other of [2, 3]) cluster.network.partition(1, other);
  let lastServedMs = 0;
  let electedMs = 0;
  while (electedMs === 0 && cluster.clock.nowMs - cutMs < 10_000) {
    const before = reads(cluster).byLease;
    void cluster.read(1, 1, 'a');
    await cluster.clock.advance(5);
    if (reads(cluster).byLease > before) lastServedMs = cluster.clock.nowMs - cutMs;
    if ([2, 3].includes(cluster.leaderHost(1))) electedMs = cluster.clock.nowMs - cutMs;
  }
  t.ok(lastServedMs > 0 && lastServedMs <= leaseMs, `served for ${String(lastServedMs)} ms`);
  t.ok(electedMs > lastServedMs, `elected after ${String(electedMs)} ms`);
  await cluster.close();
});

t.test('voters keep their promise after losing the connection to the leader', async (t) => {
  const cluster = await leased();
  const cutMs = cluster.clock.nowMs;
  for (const other of [2, 3]) {
    cluster.network.partition(1, other);
    cluster.network.disconnect(1, other);
  }
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader');
  const afterMs = cluster.clock.nowMs - cutMs;
  t.ok(afterMs >= leaseMs, `elected after ${String(afterMs)} ms`);
  t.ok(
    afterMs <= promiseMs + 6 * tickMs,
    `elected after ${String(afterMs)} ms, without waiting for the election timers`,
  );
  await cluster.close();
});

t.test('a leader serves no stale read after an event loop stall longer than its lease', async (t) => {
  const cluster = await leased();
  const old = cluster.host(1);
  old.runtime.pause();
  for (const other of [2, 3]) cluster.network.disconnect(1, other);
  await writeNew(cluster);
  // The read is the first event that the old leader sees, before any tick or message.
  for (const other of [2, 3]) cluster.network.partition(1, other);
  const answer = cluster.read(1, 1, 'a');
  old.runtime.resume();
  assertMatch(t, await cluster.clock.resolve(answer), { reason: 'notLeader' });
  t.equal(reads(cluster).byLease, 0);
  await cluster.close();
});

/**
 * Suspends the machine of host 1 while another host takes over and writes "new". Then resumes host 1 and
 * reads there before anything else happens.
 */
async function readAfterSleep(hidden: (runtime: VirtualRuntime) => void): Promise<unknown> {
  const cluster = await leased();
  const old = cluster.host(1);
  old.runtime.sleep();
  for (const other of [2, 3]) cluster.network.disconnect(1, other);
  await writeNew(cluster);
  for (const other of [2, 3]) cluster.network.partition(1, other);
  hidden(old.runtime);
  old.runtime.resume();
  const answer = await cluster.clock.resolve(cluster.read(1, 1, 'a'));
  await cluster.close();
  return answer;
}

t.test('a leader serves no stale read after its machine was suspended', async (t) => {
  assertMatch(t, await readAfterSleep(() => undefined), { reason: 'notLeader' });
  assertMatch(
    t,
    await readAfterSleep((runtime) => runtime.stepWall(-60_000)),
    { reason: 'notLeader' },
    'its wall clock was set back, too',
  );
});

t.test('only a stall longer than the margin invalidates existing leases', async (t) => {
  const cluster = await leased();
  const old = cluster.host(1);
  const marginMs = promiseMs - leaseMs;
  const pause = async (ms: number): Promise<void> => {
    old.runtime.pause();
    await cluster.clock.advance(ms);
    old.runtime.resume();
  };
  await pause(marginMs);
  const kept = reads(cluster);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'old');
  t.strictSame(reads(cluster), { ...kept, byLease: kept.byLease + 1 });
  t.equal(old.multiRaft.stats().leaseStalls, 0);
  await cluster.clock.advance(1_000);
  await pause(marginMs + 2 * tickMs);
  const voided = reads(cluster);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'old');
  t.strictSame(reads(cluster), { ...voided, byRound: voided.byRound + 1, rounds: voided.rounds + 1 });
  t.equal(old.multiRaft.stats().leaseStalls, 1);
  await cluster.clock.advance(1_000);
  await cluster.clock.resolve(cluster.read(1, 1, 'a'));
  t.equal(reads(cluster).byLease, voided.byLease + 1, 'the next rounds give a lease again');
  await cluster.close();
});

/**
 * Partitions the leader and keeps reading from it. Returns the values read after another leader acknowledged
 * "new".
 */
async function readsAfterChange(seed: number, clockRates: Readonly<Record<number, number>>): Promise<unknown[]> {
  const cluster = await leased({ seed, clockRates });
  // The leader's heartbeats still reach one voter, but the responses are lost.
  cluster.network.cut(2, 1);
  cluster.network.partition(1, 3);
  await cluster.clock.advance(seed * 13);
  cluster.network.partition(1, 2);
  const written = { isNew: false };
  const after: unknown[] = [];
  for (let i = 0; i < 800; i++) {
    const asked = written.isNew;
    const answer = cluster.read(1, 1, 'a').then((value) => {
      if (asked && (value === 'old' || value === 'new')) after.push(value);
    });
    void answer;
    const leader = cluster.leaderHost(1);
    if (!written.isNew && leader !== 1 && leader !== 0) {
      void cluster
        .set(cluster.leaderGroup(1), 'a', 'new')
        .then(({ status }) => (written.isNew ||= status === 'applied'));
    }
    await cluster.clock.advance(5);
  }
  t.ok(written.isNew, 'another leader took over');
  await cluster.close();
  return after;
}

t.test('clock drift of 2 percent causes no stale read', async (t) => {
  for (let seed = 1; seed <= rounds(8); seed++) {
    t.strictSame(await readsAfterChange(seed, { 1: 0.98, 2: 1.02, 3: 1.02 }), [], `seed ${String(seed)}, slow leader`);
    t.strictSame(await readsAfterChange(seed, { 1: 1.02, 2: 0.98, 3: 0.98 }), [], `seed ${String(seed)}, fast leader`);
  }
});

t.test('the same test finds stale reads where clocks differ by far more than the margin', async (t) => {
  const stale: unknown[] = [];
  for (let seed = 1; seed <= rounds(8); seed++)
    stale.push(...(await readsAfterChange(seed, { 1: 0.6, 2: 1.6, 3: 1.6 })));
  t.ok(stale.includes('old'));
});

t.test('a restarted voter keeps the promise of its previous process', async (t) => {
  const cluster = await leased();
  // Partition host 3, so that the lease depends only on host 2.
  cluster.network.partition(1, 3);
  await cluster.clock.advance(3_000);
  t.equal(cluster.leaderHost(1), 1);
  await cluster.crashHost(2);
  cluster.network.partition(1, 2);
  const cutMs = cluster.clock.nowMs;
  await cluster.startHost(2);
  cluster.group(3, 1).campaign();
  await cluster.clock.until(() => [2, 3].includes(cluster.leaderHost(1)), 'another leader');
  t.ok(cluster.clock.nowMs - cutMs >= promiseMs, `elected after ${String(cluster.clock.nowMs - cutMs)} ms`);
  await cluster.close();
});

t.test('a transfer voids the lease', async (t) => {
  const cluster = await leased();
  cluster.network.cut(1, 2);
  cluster.leaderGroup(1).transferLeader(12);
  await cluster.clock.settle();
  const before = reads(cluster);
  t.equal(await cluster.clock.resolve(cluster.read(1, 1, 'a')), 'old');
  t.strictSame(reads(cluster), { ...before, byRound: before.byRound + 1, rounds: before.rounds + 1 });
  await cluster.close();
});

t.test('after invalidateLease(), the next read needs a round of heartbeats', async (t) => {
  const cluster = await leased();
  cluster.group(1, 1).invalidateLease();
  const before = reads(cluster);
  await cluster.clock.resolve(cluster.read(1, 1, 'a'));
  t.strictSame(reads(cluster), { ...before, byRound: before.byRound + 1, rounds: before.rounds + 1 });
  await cluster.close();
});

t.test('a voter’s promise starts when the heartbeat arrives, not at its last turn or tick', async (t) => {
  const cluster = await leased();
  const latencyMs = 37;
  cluster.network.setPolicy(1, 2, { ...healthyLink, delayMinMs: latencyMs, delayMaxMs: latencyMs });
  const sentAtMs = new Set<number>();
  const { transport } = cluster.host(1);
  const send = transport.sendHeartbeats.bind(transport);
  transport.sendHeartbeats = (to, beat) => {
    if (to === 2 && beat.heartbeats.length > 0) sentAtMs.add(cluster.clock.nowMs);
    return send(to, beat);
  };
  await cluster.clock.advance(5 * tickMs);
  const voter = cluster.group(2, 1);
  assert(voter instanceof Peer, 'groups are peers');
  const heardAtMs: number[] = [];
  for (let at = 0, leftMs = 0; at < 20 * tickMs; at++) {
    const beforeMs = leftMs;
    await cluster.clock.advance(1);
    leftMs = voter.core.leaderLeaseLeft;
    if (leftMs === promiseMs && beforeMs !== promiseMs) heardAtMs.push(cluster.clock.nowMs);
  }
  t.ok(heardAtMs.length >= 8, 'a promise lasts for its full duration');
  t.ok(
    heardAtMs.every((ms) => sentAtMs.has(ms - latencyMs)),
    'each begins when a heartbeat arrives',
  );
  await cluster.close();
});

t.test('the lease clock expires leases and detects stalls', async (t) => {
  const clock = new VirtualClock();
  const lease = new HostLeaseClock(new VirtualRuntime(clock, 1), { tickMs, electionTicks, isAlone: false });
  t.equal(lease.promiseMs, promiseMs);
  t.equal(lease.leaseMs, leaseMs);
  const passes = async (ms: number): Promise<void> => {
    for (let rest = ms; rest > 0; rest -= tickMs) {
      await clock.advance(Math.min(rest, tickMs));
      lease.tickBegins();
    }
  };
  await passes(leaseMs - 1);
  t.ok(lease.covers(0));
  await passes(1);
  t.notOk(lease.covers(0), 'it ends');
  const sentMs = clock.nowMs;
  await clock.advance(tickMs + promiseMs - leaseMs + 1);
  t.notOk(lease.covers(sentMs), 'the clock check detects it before any tick');
  lease.tickBegins();
  t.equal(lease.stalls, 1, 'one stall is counted once');
  await clock.advance(1);
  t.ok(lease.covers(clock.nowMs), 'a later round grants a lease');
});

t.test('a jump between the monotonic and wall clocks invalidates existing leases', async (t) => {
  const clock = new VirtualClock();
  const runtime = new VirtualRuntime(clock, 1);
  const lease = new HostLeaseClock(runtime, { tickMs, electionTicks, isAlone: false });
  const marginMs = promiseMs - leaseMs;
  const survives = async (what: () => Promise<void> | void): Promise<boolean> => {
    await clock.advance(1);
    lease.tickBegins();
    const sentMs = runtime.nowMs();
    await what();
    return lease.covers(sentMs);
  };
  const sleep = async (ms: number): Promise<void> => {
    runtime.sleep();
    await clock.advance(ms);
    runtime.resume();
  };
  t.notOk(await survives(() => sleep(marginMs)), 'the machine slept');
  t.notOk(await survives(() => runtime.stepWall(marginMs)), 'the time was set forwards');
  t.notOk(await survives(() => runtime.stepWall(-marginMs)), 'the time was set backwards');
  t.equal(lease.stalls, 3);
  t.ok(await survives(() => clock.advance(marginMs)), 'time that passes on both clocks invalidates no lease');
  const suspensions = async (): Promise<void> => {
    for (let slept = 0; slept < marginMs; slept += marginMs / 10) {
      await sleep(marginMs / 10);
      lease.stampNow();
    }
  };
  t.notOk(await survives(suspensions), 'many short sleeps are as bad as a long one');
});
