import t from 'tap';
import { leaseMarginTicks, pendingReadsMax, roundTimesKept } from '../../src/raft/limits.js';
import { MsgType } from '../../src/raft/message.js';
import type { Message } from '../../src/raft/message.js';
import { ReadRounds } from '../../src/raft/reads/read_rounds.js';
import { assertMatch } from '../support/assertions.js';
import { changeOf, electionTick, Group, heartbeatTick, message, voters, without } from './support/group.js';
import type { Peer } from './support/group.js';

/* Raft §8, thesis §6.4: linearizable reads, by rounds of heartbeats or by lease. */

const lease = { readOnlyOption: 'leaseBased' } as const;

/** Returns and clears the read results so far, as [context, index]. */
function answers(peer: Peer): [number, number][] {
  return peer.readStates.splice(0).map(({ context, index }) => [context, index]);
}

void t.test('a leader serves a read once a quorum has acknowledged a round that began after it', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  leader.node.readIndex(7);
  leader.work();
  t.strictSame(answers(leader), [], 'not before the round is confirmed');
  group.settle(without(3));
  t.strictSame(answers(leader), [[7, leader.node.commit]]);
  t.end();
});

void t.test('reads between two Readys share a round', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  for (const context of [1, 2, 3]) leader.node.readIndex(context);
  leader.work();
  t.equal(leader.outgoing.filter((m) => m.type === MsgType.MsgHeartbeat).length, 2);
  group.settle();
  const { commit } = leader.node;
  t.strictSame(
    answers(leader),
    [1, 2, 3].map((context) => [context, commit]),
  );
  t.end();
});

void t.test('responses to an earlier round do not confirm a later read', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  leader.node.readIndex(1);
  leader.work();
  const early = leader.outgoing.splice(0);
  group.propose(1, 'x');
  leader.node.readIndex(2);
  leader.work();
  leader.outgoing.length = 0;
  for (const m of early) group.peer(m.to).node.step(m);
  for (const id of [2, 3]) group.work(group.peer(id));
  for (const m of group.network.splice(0)) leader.node.step(m);
  leader.work();
  t.strictSame(
    answers(leader).map(([context]) => context),
    [1],
  );
  leader.tick(heartbeatTick);
  group.settle();
  t.strictSame(
    answers(leader).map(([context]) => context),
    [2],
    'the next heartbeat starts a new round',
  );
  t.end();
});

void t.test('the only voter serves reads by itself', (t) => {
  const group = new Group(1);
  const leader = group.elect(1);
  leader.node.readIndex(5);
  group.settle();
  t.strictSame(answers(leader), [[5, 1]]);
  t.end();
});

void t.test('only a sole voter may read immediately without a lease', (t) => {
  const mayRead = [1, 2, 3].map((voters) => new Group(voters).elect(1).node.canServeLeaseReads());
  t.strictSame(mayRead, [true, false, false]);
  t.end();
});

void t.test('no read is served before an entry of the leader’s own term is committed (Raft §8)', (t) => {
  for (const options of [{}, lease]) {
    const group = new Group(3, options);
    group.elect(1);
    group.propose(1, 'a');
    group.peer(2).tick(electionTick);
    group.peer(3).tick(electionTick);
    group.peer(2).node.campaign();
    group.settle((m) => m.type !== MsgType.MsgApp, [2, 3]);
    const leader = group.peer(2);
    t.equal(leader.node.role, 'leader');
    leader.node.readIndex(9);
    leader.tick(heartbeatTick);
    group.settle((m) => m.type !== MsgType.MsgApp, [2, 3]);
    leader.node.readIndex(10);
    leader.work();
    t.strictSame(answers(leader), [], 'its commit index may be behind, lease or not');
    leader.tick(heartbeatTick);
    group.settle(undefined, [2, 3]);
    leader.tick(heartbeatTick);
    group.settle(undefined, [2, 3]);
    const { commit } = leader.node;
    t.strictSame(answers(leader), [
      [9, commit],
      [10, commit],
    ]);
  }
  t.end();
});

void t.test('a follower’s read is confirmed by its leader', (t) => {
  for (const options of [{}, lease]) {
    const group = new Group(3, options);
    group.elect(1);
    group.peer(1).tick(heartbeatTick);
    group.settle();
    const follower = group.peer(2);
    follower.node.readIndex(4);
    group.settle();
    t.strictSame(answers(follower), [[4, group.peer(1).node.commit]]);
  }
  t.end();
});

void t.test('the response to a follower’s read includes the commit index', (t) => {
  const group = new Group(3, {
    eager: false,
    ...lease,
  });
  group.elect(1);
  group.peer(1).tick(heartbeatTick);
  group.settle();
  group.propose(1, 'x');
  const follower = group.peer(2);
  t.ok(follower.node.commit < group.peer(1).node.commit, 'the commit index waits for the next message');
  follower.node.readIndex(4);
  group.settle();
  t.strictSame(answers(follower), [[4, group.peer(1).node.commit]]);
  t.strictSame(follower.values, ['x']);
  t.end();
});

void t.test('a read without a known leader fails immediately', (t) => {
  const group = new Group(3);
  const peer = group.peer(1);
  peer.node.readIndex(1);
  peer.work();
  t.strictSame(answers(peer), [[1, -1]], 'no leader is known');
  peer.node.campaign();
  peer.node.readIndex(2);
  peer.work();
  t.strictSame(answers(peer), [[2, -1]], 'it is a candidate');
  t.end();
});

void t.test('a follower that is a quorum with its leader gets its read index without a round', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  group.peer(2).node.readIndex(1);
  group.settle((m) => m.type !== MsgType.MsgHeartbeat);
  t.strictSame(answers(group.peer(2)), [[1, leader.node.commit]]);
  t.end();
});

void t.test('a leader that steps down fails all reads, including those of its followers', (t) => {
  const group = new Group(5);
  const leader = group.elect(1);
  leader.node.readIndex(1);
  group.peer(2).node.readIndex(2);
  group.settle((m) => m.type !== MsgType.MsgHeartbeat);
  t.strictSame(answers(leader), []);
  leader.node.readIndex(3);
  leader.node.step(message(MsgType.MsgAppResp, 3, 1, { term: 9 }));
  group.settle();
  t.strictSame(answers(leader), [
    [1, -1],
    [3, -1],
  ]);
  t.strictSame(answers(group.peer(2)), [[2, -1]]);
  t.end();
});

void t.test('a follower fails its reads when its leader changes or is forgotten', (t) => {
  const lose = [
    (peer: Peer) => peer.node.step(message(MsgType.MsgHeartbeat, 3, 2, { term: 2 })),
    (peer: Peer) => peer.node.step(message(MsgType.MsgVote, 3, 2, { term: 2 })),
    (peer: Peer) => peer.node.forgetLeader(),
    (peer: Peer) => peer.node.campaign(),
  ];
  for (const f of lose) {
    const group = new Group(3, { checkQuorum: false });
    group.elect(1);
    const follower = group.peer(2);
    follower.node.readIndex(8);
    f(follower);
    follower.work();
    t.strictSame(answers(follower), [[8, -1]]);
    follower.node.step(message(MsgType.MsgReadIndexResp, 1, 2, { term: follower.node.term, context: 8, index: 1 }));
    follower.work();
    t.strictSame(answers(follower), [], 'a late response produces no second result');
  }
  t.end();
});

void t.test('a forwarded read whose response is lost fails after an election timeout', (t) => {
  const group = new Group(3);
  group.elect(1);
  const follower = group.peer(2);
  follower.node.readIndex(8);
  group.settle((m) => m.type !== MsgType.MsgReadIndexResp);
  for (let i = 0; i < electionTick; i++) {
    follower.work();
    t.strictSame(answers(follower), []);
    follower.node.step(message(MsgType.MsgHeartbeat, 1, 2, { term: 1 }));
    follower.tick();
  }
  follower.work();
  t.strictSame(answers(follower), [[8, -1]]);
  t.end();
});

void t.test('a replica that is not the leader rejects a forwarded read', (t) => {
  const group = new Group(3);
  group.elect(1);
  const follower = group.peer(2);
  follower.node.step(message(MsgType.MsgReadIndex, 3, 2, { context: 6 }));
  follower.work();
  assertMatch(t, follower.outgoing.pop(), { type: MsgType.MsgReadIndexResp, to: 3, context: 6, reject: true });
  t.end();
});

void t.test('reads with the same context from different replicas are kept apart', (t) => {
  const group = new Group(3);
  group.elect(1);
  for (const peer of group.peers) peer.node.readIndex(1);
  group.settle();
  for (const peer of group.peers) t.strictSame(answers(peer), [[1, group.peer(1).node.commit]]);
  t.end();
});

void t.test('reads beyond pendingReadsMax fail immediately', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  const follower = group.peer(2);
  for (let i = 1; i <= pendingReadsMax + 1; i++) {
    leader.node.readIndex(i);
    follower.node.readIndex(i);
  }
  leader.work();
  follower.work();
  t.strictSame(answers(leader), [[pendingReadsMax + 1, -1]]);
  t.strictSame(answers(follower), [[pendingReadsMax + 1, -1]]);
  t.end();
});

void t.test('a lease runs from the moment a round is sent', (t) => {
  const group = new Group(3, lease);
  const leader = group.elect(1);
  leader.tick(heartbeatTick);
  leader.work();
  const round = leader.outgoing.splice(0);
  // The responses arrive late. The voters may vote electionTick ticks after they received the round.
  const late = electionTick - leaseMarginTicks;
  leader.tick(late);
  leader.work();
  leader.outgoing.length = 0;
  for (const m of round) group.peer(m.to).node.step(m);
  for (const id of [2, 3]) group.work(group.peer(id));
  for (const m of group.network.splice(0)) leader.node.step(m);
  leader.node.readIndex(1);
  leader.work();
  t.strictSame(answers(leader), [[1, leader.node.commit]], 'on its last tick');
  leader.tick();
  leader.node.readIndex(2);
  leader.work();
  t.strictSame(answers(leader), [], 'after it a round is needed');
  t.end();
});

void t.test('an invalidated lease is not used until another round is confirmed', (t) => {
  const group = new Group(3, lease);
  const leader = group.elect(1);
  leader.tick(heartbeatTick);
  group.settle();
  leader.node.invalidateLease();
  leader.node.readIndex(1);
  leader.work();
  t.strictSame(answers(leader), []);
  group.settle();
  t.strictSame(answers(leader), [[1, leader.node.commit]]);
  leader.node.readIndex(2);
  leader.work();
  t.strictSame(answers(leader), [[2, leader.node.commit]]);
  t.end();
});

void t.test('a voter keeps its promise to a leader across terms and restarts, and when told to campaign', (t) => {
  const group = new Group(3, lease);
  const leader = group.elect(1);
  leader.tick(heartbeatTick);
  group.settle();
  const voter = group.peer(2);
  voter.node.campaign();
  t.equal(voter.node.role, 'follower', 'its own vote is promised as well');
  voter.node.step(message(MsgType.MsgAppResp, 3, 2, { term: 7 }));
  t.equal(voter.node.leaderId, 0);
  const ask = (): string => {
    voter.node.step(message(MsgType.MsgVote, 3, 2, { term: 7, index: 9, logTerm: 9 }));
    voter.node.step(message(MsgType.MsgVote, 3, 2, { term: 8, index: 9, logTerm: 9 }));
    voter.work();
    return voter.outgoing.splice(0).some((m) => m.type === MsgType.MsgVoteResp && !m.reject) ? 'voted' : 'silent';
  };
  t.equal(ask(), 'silent', 'the leader of term 1 may still have its lease');
  voter.restart();
  t.equal(ask(), 'silent', 'a restarted replica assumes that it made a promise');
  voter.tick(electionTick);
  t.equal(ask(), 'voted');
  t.end();
});

void t.test('without lease-based reads, a restarted voter votes immediately', (t) => {
  const group = new Group(3);
  group.elect(1);
  const voter = group.peer(2);
  voter.restart();
  voter.node.step(message(MsgType.MsgVote, 3, 2, { term: 7, index: 9, logTerm: 9 }));
  t.equal(voter.node.term, 7);
  t.end();
});

void t.test('a response to a round that was never sent is ignored', (t) => {
  const group = new Group(3, {}, voters(1, 2, 3));
  const leader = group.elect(1);
  leader.node.readIndex(1);
  leader.work();
  leader.outgoing.length = 0;
  leader.node.step(message(MsgType.MsgHeartbeatResp, 2, 1, { term: 1, context: Number.MAX_SAFE_INTEGER }));
  leader.work();
  t.strictSame(answers(leader), [], 'a round that was never sent');
  t.end();
});

void t.test('a response from an earlier replica with the same id does not confirm a round', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  leader.node.readIndex(1);
  leader.work();
  const sent = leader.outgoing.splice(0).find((m) => m.to === 3 && m.type === MsgType.MsgHeartbeat);
  const noHeartbeats = (m: Message): boolean => m.type !== MsgType.MsgHeartbeat;
  leader.node.proposeConfChange(changeOf([['remove', 3]]));
  group.settle(noHeartbeats);
  leader.node.proposeConfChange(changeOf([['add', 3]]));
  group.settle(noHeartbeats);
  t.strictSame(leader.node.confState.voters, [1, 2, 3]);
  leader.node.step(message(MsgType.MsgHeartbeatResp, 3, 1, { term: 1, context: sent?.context ?? 0 }));
  leader.work();
  t.strictSame(answers(leader), []);
  leader.outgoing.length = 0;
  leader.tick(heartbeatTick);
  group.settle(without(2));
  t.equal(answers(leader).length, 1, 'its response to the next round counts');
  t.end();
});

void t.test('ReadRounds keeps the send times of the latest rounds as lease start times', (t) => {
  const rounds = new ReadRounds();
  t.equal(rounds.leaseStart(rounds.round), null, 'none was sent');
  for (let sentAt = 1; sentAt <= roundTimesKept + 1; sentAt++) rounds.start(sentAt + 0.9);
  const { round } = rounds;
  t.equal(rounds.leaseStart(round), roundTimesKept + 1);
  t.equal(rounds.leaseStart(round - roundTimesKept + 1), 2);
  t.equal(rounds.leaseStart(round - roundTimesKept), null, 'its time was overwritten');
  rounds.invalidateLease();
  t.equal(rounds.leaseStart(round), null);
  t.end();
});
