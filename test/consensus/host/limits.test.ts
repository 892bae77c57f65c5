import t from 'tap';
import type { ProposalOutcome, ReadFailure } from '../../../src/consensus/host/host.js';
import type { HostLimits } from '../../../src/consensus/host/limits.js';
import { completeOptions } from '../../../src/consensus/host/options.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster } from './cluster.js';
import { toyCommand } from './toy_state_machine.js';

async function loneGroup(limits: Partial<HostLimits>, groups = 1): Promise<Cluster> {
  const cluster = await Cluster.start({ hosts: 1, options: { limits } });
  for (let groupId = 1; groupId <= groups; groupId++) {
    await cluster.addGroup(groupId, [1], 1);
    await cluster.waitForLeader(groupId);
  }
  return cluster;
}

async function proposeMany(cluster: Cluster, groupIds: readonly number[], count: number): Promise<string[]> {
  const proposals: Promise<ProposalOutcome>[] = [];
  for (const groupId of groupIds) {
    for (let i = 0; i < count; i++) proposals.push(cluster.set(cluster.group(1, groupId), `k${i}`, 'v'));
  }
  const outcomes = await cluster.clock.resolve(Promise.all(proposals));
  return outcomes.map((outcome) => (outcome.status === 'dropped' ? outcome.reason : outcome.status));
}

function countOf(list: readonly string[], wanted: string): number {
  return list.filter((item) => item === wanted).length;
}

t.test('proposals above the group’s count limit are busy until others complete', async (t) => {
  const cluster = await loneGroup({ groupProposals: 10 });
  const first = await proposeMany(cluster, [1], 15);
  t.equal(countOf(first, 'applied'), 10);
  t.equal(countOf(first, 'busy'), 5);
  t.equal(countOf(await proposeMany(cluster, [1], 10), 'applied'), 10);
  await cluster.close();
});

t.test('proposals above the group’s byte limit are rejected as busy', async (t) => {
  const size = toyCommand({ op: 'set', key: 'k0', value: 'v' }).length;
  const cluster = await loneGroup({ groupProposalBytes: size * 4 });
  const outcomes = await proposeMany(cluster, [1], 6);
  t.equal(countOf(outcomes, 'applied'), 4);
  t.equal(countOf(outcomes, 'busy'), 2);
  await cluster.close();
});

t.test('the host’s proposal limits apply across all of its groups', async (t) => {
  const size = toyCommand({ op: 'set', key: 'k0', value: 'v' }).length;
  const limits = [
    { groupProposals: 8, hostProposals: 12 },
    { hostProposalBytes: size * 12, groupProposalBytes: size * 12 },
  ];
  for (const limit of limits) {
    const cluster = await loneGroup(limit, 2);
    const outcomes = await proposeMany(cluster, [1, 2], 8);
    t.equal(countOf(outcomes, 'applied'), 12);
    t.equal(countOf(outcomes, 'busy'), 4);
    t.equal(countOf(await proposeMany(cluster, [1, 2], 6), 'applied'), 12, 'all of it was given back');
    await cluster.close();
  }
});

t.test('the commands of one turn are split into entries of at most entryBytes', async (t) => {
  const size = toyCommand({ op: 'set', key: 'k0', value: 'v' }).length;
  const cluster = await loneGroup({ entryBytes: size * 4 });
  const before = cluster.group(1, 1).status().lastIndex;
  t.equal(countOf(await proposeMany(cluster, [1], 10), 'applied'), 10);
  t.equal(cluster.group(1, 1).status().lastIndex - before, 3);
  const large = await cluster.clock.resolve(cluster.set(cluster.group(1, 1), 'large', 'x'.repeat(1000)));
  t.equal(large.status, 'applied');
  const light = cluster.group(1, 1).status().lastIndex;
  const heavy = [1, 2, 3, 4, 5].map((at) => {
    const bytes = toyCommand({ op: 'set', key: `k${at}`, value: 'v' });
    const command = { kind: 'write', bytes, weight: size * 2 } as const;
    return new Promise<ProposalOutcome>((resolve) => cluster.group(1, 1).propose(command, resolve));
  });
  await cluster.clock.resolve(Promise.all(heavy));
  t.equal(cluster.group(1, 1).status().lastIndex - light, 3, 'a command may take more than its bytes');
  await cluster.close();
});

t.test('reads above the group’s limit fail as busy', async (t) => {
  const cluster = await loneGroup({ groupReads: 5 });
  const reads = Array.from({ length: 8 }, () => cluster.read(1, 1, 'a'));
  const results = await cluster.clock.resolve(Promise.all(reads));
  t.equal(results.filter((result) => result === null).length, 5);
  const busy = results.filter((result): result is ReadFailure => typeof result === 'object' && result !== null);
  t.strictSame(
    busy.map((failure) => failure.reason),
    ['busy', 'busy', 'busy'],
  );
  await cluster.close();
});

t.test('committed entries above the batch limit are applied in the next batch', async (t) => {
  const cluster = await loneGroup({ applyBatchEntries: 6, applyBatchesInFlight: 1 }, 8);
  const before = cluster.host(1).multiRaft.stats();
  const outcomes = await proposeMany(cluster, [1, 2, 3, 4, 5, 6, 7, 8], 2);
  t.equal(countOf(outcomes, 'applied'), 16);
  const after = cluster.host(1).multiRaft.stats();
  t.equal(after.entriesApplied - before.entriesApplied, 8);
  t.equal(after.applyBatches - before.applyBatches, 3, 'of three, three and two entries with two commands each');
  await cluster.close();
});

t.test('an apply pass that would read too many bytes is split, down to a single entry', async (t) => {
  const cluster = await loneGroup({ applyReadBytes: 1_000 }, 2);
  const value = 'x'.repeat(300);
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  for (const groupId of [1, 2])
    for (const key of keys) await cluster.clock.resolve(cluster.set(cluster.group(1, groupId), key, value));
  const { engine } = cluster.host(1);
  let most = 0;
  const getMany = engine.getMany.bind(engine);
  engine.getMany = async (wanted, bytesMax) => {
    const values = await getMany(wanted, bytesMax);
    // A read ends with the value that exceeds its limit, which the pass then does not use.
    most = Math.max(
      most,
      values.slice(0, values.length < wanted.length ? -1 : undefined).reduce((sum, one) => sum + (one?.length ?? 0), 0),
    );
    return values;
  };
  const swapAll = async (to: (key: string) => string, from: (key: string) => string): Promise<string[]> => {
    const swaps = keys.flatMap((key) => [1, 2].map((id) => cluster.cas(cluster.group(1, id), key, from(key), to(key))));
    const outcomes = await cluster.clock.resolve(Promise.all(swaps));
    return outcomes.map((outcome) => JSON.stringify('result' in outcome ? outcome.result : outcome.status));
  };
  t.strictSame(
    new Set(
      await swapAll(
        () => `${value}!`,
        () => value,
      ),
    ),
    new Set(['true']),
  );
  t.strictSame(
    new Set(
      await swapAll(
        (key) => key,
        () => value,
      ),
    ),
    new Set(['false']),
    'it has been changed',
  );
  t.strictSame(
    new Set(
      await swapAll(
        (key) => key,
        () => `${value}!`,
      ),
    ),
    new Set(['true']),
  );
  t.ok(most > 0 && most <= 1_000, `${most} bytes were read at once`);
  t.strictSame(cluster.host(1).fatals, []);
  await cluster.close();
});

t.test('a follower whose disk is behind drops appends, and catches up afterwards', async (t) => {
  const cluster = await Cluster.start({ options: { limits: { unsyncedBytes: 200 } } });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  let release = (): void => undefined;
  const gate = new Promise<void>((resolve) => (release = resolve));
  cluster.host(3).disk.intercept = (operation) => (operation === 'datasync' ? gate : undefined);
  for (let i = 0; i < 30; i++) {
    const outcome = await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), `k${i}`, 'v'));
    t.equal(outcome.status, 'applied');
  }
  t.ok(cluster.host(3).multiRaft.stats().messagesDropped > 0);
  cluster.host(3).disk.intercept = null;
  release();
  await cluster.waitForCaughtUp(1);
  t.equal(await cluster.machine(3, 1).get('k29'), 'v');
  await cluster.close();
});

t.test('early campaigns above the limit per tick wait for later ticks', async (t) => {
  const cluster = await Cluster.start({ options: { leases: false, limits: { earlyCampaignsPerTick: 1 } } });
  const groups = [1, 2, 3, 4, 5, 6];
  for (const groupId of groups) await cluster.addGroup(groupId, [1, 2, 3], 1);
  for (const groupId of groups) await cluster.waitForLeader(groupId);
  for (const groupId of groups) await cluster.waitForCaughtUp(groupId);
  // The crash comes just after a tick, so that each step below has the campaigns of one tick.
  await cluster.clock.advance(101 - (cluster.clock.nowMs % 100));
  let most = 0;
  let before = cluster.host(2).multiRaft.stats().electionsStarted;
  await cluster.crashHost(1);
  for (let tick = 0; tick < 8; tick++) {
    await cluster.clock.advance(tick === 0 ? 98 : 100);
    const now = cluster.host(2).multiRaft.stats().electionsStarted;
    most = Math.max(most, now - before);
    before = now;
  }
  t.equal(most, 1);
  await cluster.clock.until(() => groups.every((groupId) => cluster.leaderHost(groupId) > 1), 'all have leaders');
  await cluster.close();
});

t.test('forwarded requests above the limits are rejected or dropped', async (t) => {
  const cluster = await Cluster.start({
    hosts: 2,
    options: { limits: { forwardsOutstanding: 4, forwardsServing: 2 } },
  });
  let served = 0;
  const answers: (() => void)[] = [];
  cluster.host(2).callbacks = {
    forwarded: (_from, payload) => {
      served++;
      return new Promise((resolve) => answers.push(() => resolve(payload)));
    },
  };
  const { multiRaft } = cluster.host(1);
  const results: string[] = [];
  for (let i = 0; i < 6; i++) {
    multiRaft.forward(2, Buffer.from(`${i}`), 1_000).then(
      (answer) => results.push(`answer ${answer.toString()}`),
      (error: unknown) => results.push(`${i} ${(error as { reason: string }).reason}`),
    );
  }
  await cluster.clock.advance(100);
  t.strictSame(results, ['4 busy', '5 busy']);
  t.equal(served, 2);
  for (const answer of answers) answer();
  await cluster.clock.advance(1_500);
  t.strictSame(results.slice(2), ['answer 0', 'answer 1', '2 timeout', '3 timeout']);
  await cluster.close();
});

t.test('contradictory options are rejected', async (t) => {
  t.throws(() => completeOptions({ electionTicks: 3, heartbeatTicks: 2 }), /electionTicks/);
  t.throws(() => completeOptions({ tickMs: 0 }), /tick/);
  t.throws(() => completeOptions({ outcomeTimeoutTicks: 1 }), /outcomeTimeoutTicks/);
  t.equal(completeOptions({ electionTicks: 30 }).outcomeTimeoutTicks, 30, 'a long election timeout is none');
});

t.test('commands that are proposed together share one entry, or are all dropped', async (t) => {
  const cluster = await loneGroup({ groupProposals: 10, entryBytes: 64 });
  const group = cluster.group(1, 1);
  const together = (count: number): Promise<ProposalOutcome> => {
    const bytes = toyCommand({ op: 'set', key: 'key', value: 'value' });
    return new Promise((resolve) =>
      group.proposeAtomically(
        Array.from({ length: count }, () => ({ kind: 'write', bytes })),
        resolve,
      ),
    );
  };
  const outcomes = Promise.all([cluster.set(group, 'a', 'v'), together(6), together(4), cluster.set(group, 'b', 'v')]);
  const [before, accepted, dropped, after] = await cluster.clock.resolve(outcomes);
  const index = before.status === 'applied' ? before.index : 0;
  assertMatch(t, accepted, { status: 'applied', result: { length: 6 } });
  assertMatch(t, dropped, { status: 'dropped', reason: 'busy' });
  t.ok(accepted.status === 'applied' && after.status === 'applied' && after.index === accepted.index + 1);
  t.ok(accepted.status === 'applied' && accepted.index <= index + 1);
  await cluster.close();
});
