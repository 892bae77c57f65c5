import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { ProposalOutcome } from '../../../src/consensus/host/host.js';
import { ConfChangeTransition, ConfChangeType, type ConfChange } from '../../../src/raft/confchange/conf_change.js';
import { assertMatch } from '../../support/assertions.js';
import { Cluster } from './cluster.js';
import { toyContext } from './toy_state_machine.js';

const { AddNode, RemoveNode, AddLearnerNode } = ConfChangeType;

function change(
  changes: readonly (readonly [ConfChangeType, number])[],
  hosts: Record<number, number>,
  accept = true,
): ConfChange {
  return {
    transition: ConfChangeTransition.Auto,
    changes: changes.map(([type, replicaId]) => ({ type, replicaId })),
    context: toyContext(hosts, accept),
  };
}

function proposeChange(cluster: Cluster, groupId: number, cc: ConfChange): Promise<ProposalOutcome> {
  return new Promise((resolve) => cluster.leaderGroup(groupId).proposeConfChange(cc, resolve));
}

t.test('a replica moves from one host to another under writes', async (t) => {
  const cluster = await Cluster.start({ hosts: 4 });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  const outcomes: ProposalOutcome[] = [];
  const write = (i: number): void =>
    cluster
      .leaderGroup(1)
      .propose({ kind: 'write', bytes: Buffer.from(`{"op":"set","key":"k${i}","value":"${i}"}`) }, (o) =>
        outcomes.push(o),
      );
  write(0);
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[AddLearnerNode, 14]], { 14: 4 }))), {
    status: 'applied',
    result: 'changed',
  });
  write(1);
  await cluster.waitForCaughtUp(1);
  const swap = change(
    [
      [AddNode, 14],
      [RemoveNode, 13],
    ],
    { 14: 4 },
  );
  write(2);
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, swap)), { status: 'applied' });
  write(3);
  await cluster.clock.until(() => cluster.host(3).multiRaft.group(1) === undefined, 'the old replica is removed');
  t.equal(cluster.host(3).log.group(1), undefined, 'its log, too');
  const { confState } = cluster.leaderGroup(1).status();
  t.strictSame(confState.voters, [11, 12, 14]);
  t.strictSame(confState.votersOutgoing, [], 'the joint configuration was left');
  await cluster.waitForCaughtUp(1);
  t.ok(outcomes.length === 4 && outcomes.every(({ status }) => status === 'applied'));
  for (const hostId of [1, 2, 4]) t.equal(await cluster.machine(hostId, 1).get('k3'), '3');
  for (const host of cluster.hosts.values()) t.strictSame(host.fatals, []);
  await cluster.close();
});

t.test('a removed leader steps down and its replica is deleted', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  const outcome = await cluster.clock.resolve(proposeChange(cluster, 1, change([[RemoveNode, 11]], {})));
  assertMatch(t, outcome, { status: 'applied' });
  await cluster.clock.until(() => cluster.leaderHost(1) > 1, 'another leader');
  t.equal(cluster.host(1).multiRaft.group(1), undefined);
  t.equal((await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', '1'))).status, 'applied');
  await cluster.close();
});

t.test('a change that the state machine rejects has no effect on any replica', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  const refused = change([[RemoveNode, 13]], {}, false);
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, refused)), {
    status: 'dropped',
    reason: 'rejected',
  });
  await cluster.waitForCaughtUp(1);
  for (const hostId of [1, 2, 3]) t.strictSame(cluster.group(hostId, 1).status().confState.voters, [11, 12, 13]);
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[RemoveNode, 13]], {}))), {
    status: 'applied',
  });
  await cluster.close();
});

t.test('a membership change is dropped while another is pending, and accepted afterwards', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  const first = proposeChange(cluster, 1, change([[RemoveNode, 13]], {}));
  const second = proposeChange(cluster, 1, change([[RemoveNode, 12]], {}));
  assertMatch(t, await cluster.clock.resolve(second), { status: 'dropped', reason: 'confChangePending' });
  assertMatch(t, await cluster.clock.resolve(first), { status: 'applied' });
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[RemoveNode, 12]], {}))), {
    status: 'applied',
  });
  t.strictSame(cluster.group(1, 1).status().confState.voters, [11]);
  await cluster.close();
});

t.test('leadership is transferred on request, and proposals are dropped during the transfer', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  const group = cluster.group(1, 1);
  const before = group.status().lastIndex;
  const set = cluster.set(group, 'a', '1');
  group.transferLeader(13);
  assertMatch(t, await cluster.clock.resolve(set), { status: 'dropped', reason: 'transferring' });
  await cluster.clock.until(() => cluster.group(3, 1).isLeader(), 'the target leads', 1_000);
  t.ok(cluster.group(3, 1).status().lastIndex > before);
  const changes = cluster.machine(3, 1).leaderChanges.at(-1);
  assertMatch(t, changes, { leaderId: 13, isLeader: true });
  t.equal(cluster.machine(1, 1).leaderChanges.filter((c) => c.isLeader).length, 1);
  await cluster.close();
});

t.test('a removed replica can be re-created with a new replica id', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[RemoveNode, 13]], {}))), {
    status: 'applied',
  });
  await cluster.clock.until(() => cluster.host(3).multiRaft.group(1) === undefined, 'removed');
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[AddNode, 103]], { 103: 3 }))), {
    status: 'applied',
  });
  await cluster.waitForCaughtUp(1);
  t.equal(cluster.group(3, 1).replicaId, 103);
  t.equal((await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', '1'))).status, 'applied');
  await cluster.waitForCaughtUp(1);
  t.equal(await cluster.machine(3, 1).get('a'), '1');
  await cluster.close();
});

t.test('a replica removed while it was down learns of that when it requests votes', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  await cluster.crashHost(3);
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[RemoveNode, 13]], {}))), {
    status: 'applied',
  });
  for (const hostId of [1, 2]) {
    cluster.host(hostId).callbacks = {
      onUnknownSender: (groupId, message) => {
        t.strictSame([groupId, message.from], [1, 13]);
        return { confVer: 2, version: 1 };
      },
    };
  }
  await cluster.startHost(3);
  await cluster.clock.until(() => cluster.host(3).gone.length > 0, 'the notice arrives');
  t.strictSame(cluster.host(3).gone[0], { groupId: 1, replicaId: 13 });
  t.ok(cluster.leaderHost(1) !== 3 && cluster.leaderHost(1) !== 0);
  await cluster.close();
});

t.test('bootstrapping a group replaces its uninitialized peer and keeps the term', async (t) => {
  const cluster = await Cluster.start();
  const host = cluster.host(3);
  const empty = { voters: [], votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
  const record = { groupId: 1, replicaId: 13, index: 0, term: 0, confState: empty, hosts: {} };
  // The store rejects snapshots that overlap the shard that it has not split yet.
  host.callbacks = { acceptSnapshot: () => false };
  const first = await cluster.clock.resolve(cluster.addReplica(host, record));
  const hosts = { 11: 1, 12: 2, 13: 3 };
  const confState = { ...empty, voters: [11, 12, 13] };
  const member = { groupId: 1, index: 5, term: 5, confState, hosts };
  const bootstrap = { index: 5, term: 5 };
  await cluster.clock.resolve(
    cluster.addReplica(cluster.host(1), { ...member, replicaId: 11 }, { bootstrap, campaign: true }),
  );
  await cluster.clock.resolve(cluster.addReplica(cluster.host(2), { ...member, replicaId: 12 }, { bootstrap }));
  await cluster.waitForLeader(1);
  await cluster.clock.advance(50);
  const second = await cluster.clock.resolve(cluster.addReplica(host, { ...member, replicaId: 13 }, { bootstrap }));
  host.callbacks = {};
  t.not(first, second);
  t.equal(second.term(), cluster.group(1, 1).term(), 'it keeps the term that it received from the leader');
  await cluster.waitForCaughtUp(1);
  t.equal(cluster.group(3, 1).status().applied, cluster.leaderGroup(1).status().applied);
  await cluster.close();
});

t.test('a change counts as durably committed only through an entry appended after it was applied', async (t) => {
  const cluster = await Cluster.start();
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  const group = cluster.leaderGroup(1);
  t.ok(group.isMembershipCommitted(), 'nothing changed yet');
  const removed = proposeChange(cluster, 1, change([[RemoveNode, 13]], {}));
  const { lastIndex, commit } = group.status();
  await cluster.clock.until(() => group.status().lastIndex > lastIndex, 'the change is appended');
  t.equal(group.status().commit, commit, 'and not committed');
  // This entry is sent before the change commits, so it does not tell followers about that commit.
  const behind = cluster.set(group, 'a', '1');
  assertMatch(t, await cluster.clock.resolve(removed), { status: 'applied' });
  assertMatch(t, await cluster.clock.resolve(behind), { status: 'applied' });
  t.notOk(group.isMembershipCommitted(), 'not by the entry that was on its way already');
  await cluster.clock.until(() => group.isMembershipCommitted(), 'settled');
  await cluster.close();
});

t.test('isMembershipCommitted() wakes a hibernating leader and has no effect on a stopped one', async (t) => {
  const cluster = await Cluster.start({ options: { hibernateAfterTicks: 20 } });
  await cluster.addGroup(1, [1, 2, 3], 1);
  await cluster.waitForLeader(1);
  await cluster.waitForCaughtUp(1);
  const group = cluster.leaderGroup(1);
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[RemoveNode, 13]], {}))), {
    status: 'applied',
  });
  await cluster.clock.until(() => group.status().hibernates, 'it sleeps');
  t.notOk(group.isMembershipCommitted());
  t.notOk(group.status().hibernates, 'the entry that it proposes needs ticks');
  await cluster.clock.until(() => group.isMembershipCommitted(), 'settled');
  assertMatch(t, await cluster.clock.resolve(proposeChange(cluster, 1, change([[RemoveNode, 12]], {}))), {
    status: 'applied',
  });
  const before = group.status().lastIndex;
  await cluster.clock.resolve(cluster.host(1).multiRaft.removeGroup(1));
  t.notOk(group.isMembershipCommitted());
  t.equal(group.status().lastIndex, before, 'it proposes nothing any more');
  await cluster.close();
});

t.test('a learner that restarts alone applies what its log says is committed', async (t) => {
  let behind = 0;
  for (let seed = 1; seed <= 8; seed++) {
    const cluster = await Cluster.start({ hosts: 4, seed });
    await cluster.addGroup(1, [1, 2, 3], 1);
    await cluster.waitForLeader(1);
    await cluster.clock.resolve(proposeChange(cluster, 1, change([[AddLearnerNode, 14]], { 14: 4 })));
    await cluster.waitForCaughtUp(1);
    await cluster.clock.resolve(cluster.host(4).engine.sync());
    for (const value of ['1', '2', '3']) await cluster.clock.resolve(cluster.set(cluster.leaderGroup(1), 'a', value));
    await cluster.waitForCaughtUp(1);
    for (const hostId of [1, 2, 3, 4]) await cluster.crashHost(hostId);
    const { multiRaft } = await cluster.startHost(4);
    const status = (): { applied: number; commit: number } => must(multiRaft.group(1), 'the learner').status();
    await cluster.clock.until(() => status().applied === status().commit, 'all that is committed is applied');
    if (multiRaft.stats().entriesApplied > 0) behind++;
    await cluster.close();
  }
  t.ok(behind > 0, 'some engines had lost applied entries');
});
