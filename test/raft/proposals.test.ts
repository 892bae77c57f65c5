import t from 'tap';
import { MsgType } from '../../src/raft/message.js';
import { assertMatch, assertThrows } from '../support/assertions.js';
import { LetteredNode } from './support/lettered_node.js';
import { Group, heartbeatTick, message, normal, testConfig, voters } from './support/group.js';
import { MemoryRaftStorage } from './support/memory_storage.js';

/* Which proposals are accepted or rejected, and when their messages are sent. */

void t.test('a leader returns the index and term of a proposal', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  const result = leader.node.propose(Buffer.from('x'));
  t.strictSame(result, { ok: true, index: 2, term: 1 });
  group.settle();
  t.equal(leader.storage.entry(2).data.toString(), 'x');
  t.end();
});

void t.test('a payload is never copied', (t) => {
  const group = new Group(1);
  group.elect(1);
  const data = Buffer.from('x');
  group.peer(1).node.propose(data);
  group.settle();
  t.equal(group.peer(1).applied.at(-1)?.data, data);
  t.end();
});

void t.test('a follower forwards a proposal unless forwarding is disabled or it has no leader', (t) => {
  const group = new Group(3, { disableProposalForwarding: false, eager: true });
  t.strictSame(group.peer(2).node.propose(Buffer.from('x')), { ok: false, reason: 'notLeader' });
  group.elect(1);
  t.strictSame(group.peer(2).node.propose(Buffer.from('x')), { ok: true, index: 0, term: 0 });
  group.settle();
  t.strictSame(group.peer(3).values, ['x']);
  const strict = new Group(3, { eager: true, disableProposalForwarding: true });
  strict.elect(1);
  t.strictSame(strict.peer(2).node.propose(Buffer.from('x')), { ok: false, reason: 'notLeader' });
  t.end();
});

void t.test('a candidate rejects proposals', (t) => {
  const group = new Group(3);
  group.peer(1).node.campaign();
  t.strictSame(group.peer(1).node.propose(Buffer.from('x')), { ok: false, reason: 'notLeader' });
  t.strictSame(group.peer(1).node.step(message(MsgType.MsgProp, 2, 1)), { ok: false, reason: 'dropped' });
  t.end();
});

void t.test('uncommitted bytes are limited, but a single large proposal is accepted', (t) => {
  const group = new Group(3, { maxUncommittedEntriesSize: 100 });
  const leader = group.elect(1);
  t.ok(leader.node.propose(Buffer.alloc(500)).ok, 'nothing else was uncommitted');
  t.strictSame(leader.node.propose(Buffer.alloc(1)), { ok: false, reason: 'busy' });
  t.ok(leader.node.propose(Buffer.alloc(0)).ok, 'empty entries always pass');
  group.settle();
  t.ok(leader.node.propose(Buffer.alloc(60)).ok);
  t.ok(leader.node.propose(Buffer.alloc(40)).ok);
  t.strictSame(leader.node.propose(Buffer.alloc(1)), { ok: false, reason: 'busy' });
  group.settle();
  t.ok(leader.node.propose(Buffer.alloc(1)).ok);
  t.end();
});

void t.test('entries of earlier leaders do not count against the limit, nor are they deducted from it', (t) => {
  const group = new Group(3, { checkQuorum: false, maxUncommittedEntriesSize: 100 });
  group.elect(1);
  group.peer(1).node.propose(Buffer.alloc(90));
  group.settle((m) => m.type !== MsgType.MsgAppResp);
  group.peer(2).node.campaign();
  group.settle((m) => m.type !== MsgType.MsgApp);
  const leader = group.peer(2);
  t.ok(leader.node.propose(Buffer.alloc(90)).ok);
  leader.tick(heartbeatTick);
  group.settle();
  t.ok(leader.node.propose(Buffer.alloc(90)).ok);
  t.strictSame(leader.node.propose(Buffer.alloc(90)), { ok: false, reason: 'busy' });
  t.end();
});

function appendsAfter(eager: boolean, proposals: number): number {
  const group = new Group(3, { eager });
  const leader = group.elect(1);
  for (let i = 0; i < proposals; i++) leader.node.propose(Buffer.from('x'));
  leader.handleReady();
  return leader.outgoing.filter((m) => m.type === MsgType.MsgApp && m.to === 2).length;
}

void t.test('eager mode sends an append per proposal, and batching sends one per Ready', (t) => {
  t.equal(appendsAfter(true, 5), 5);
  t.equal(appendsAfter(false, 5), 1);
  t.end();
});

void t.test('eager mode sends a commit immediately, and batching with the next append or heartbeat', (t) => {
  const commitsAfter = (eager: boolean): [number, number, number] => {
    const group = new Group(3, { eager });
    group.elect(1);
    group.propose(1, 'x');
    const { commit } = group.peer(1).node;
    const first = commit - group.peer(2).node.commit;
    group.propose(1, 'y');
    const second = commit - group.peer(2).node.commit;
    group.peer(1).tick(heartbeatTick);
    group.settle();
    return [first, second, group.peer(1).node.commit - group.peer(2).node.commit];
  };
  t.strictSame(commitsAfter(true), [0, -1, 0]);
  t.strictSame(commitsAfter(false), [1, 0, 0]);
  t.end();
});

void t.test('eager mode acknowledges every append, and batching only the last one', (t) => {
  const acksOf = (eager: boolean): number[] => {
    const group = new Group(3, { eager });
    group.elect(1);
    for (let i = 0; i < 4; i++) {
      group.peer(1).node.propose(Buffer.from('x'));
      group.peer(1).handleReady();
    }
    const peer = group.peer(2);
    for (const m of group.peer(1).outgoing) if (m.to === 2) peer.node.step(m);
    peer.work();
    return peer.outgoing.filter((m) => m.type === MsgType.MsgAppResp).map((m) => m.index);
  };
  t.strictSame(acksOf(true), [2, 3, 4, 5]);
  t.strictSame(acksOf(false), [5]);
  t.end();
});

void t.test('eager mode and batching apply the same entries', (t) => {
  for (const eager of [true, false]) {
    const group = new Group(3, { eager, maxInflightMsgs: 2, maxSizePerMsg: 40 });
    const leader = group.elect(1);
    for (let i = 0; i < 20; i++) leader.node.propose(Buffer.from(String(i)));
    group.settle();
    leader.tick(heartbeatTick);
    group.settle();
    for (const peer of group.peers) t.equal(peer.values.length, 20);
  }
  t.end();
});

void t.test('local message types and responses from non-members are rejected', (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  const local = ['MsgHup', 'MsgBeat', 'MsgUnreachable', 'MsgSnapStatus', 'MsgCheckQuorum', 'MsgForgetLeader'] as const;
  for (const name of [...local, 'MsgStorageAppend', 'MsgStorageApplyResp'] as const) {
    t.strictSame(leader.node.step(message(MsgType[name], 2, 1)), { ok: false, reason: 'localMessage' }, name);
  }
  for (const name of ['MsgAppResp', 'MsgVoteResp', 'MsgHeartbeatResp', 'MsgPreVoteResp'] as const) {
    const answer = message(MsgType[name], 9, 1, { term: 99 });
    t.strictSame(leader.node.step(answer), { ok: false, reason: 'peerNotFound' }, name);
  }
  t.equal(leader.node.term, 1);
  t.end();
});

void t.test('ready() delivers work only once, and hasReady() is exact', (t) => {
  const group = new Group(1, { asyncStorageWrites: false });
  const { node } = group.peer(1);
  t.notOk(node.hasReady());
  node.campaign();
  t.ok(node.hasReady());
  node.ready();
  t.throws(() => node.ready(), /advance/);
  node.advance();
  t.throws(() => node.advance(), /follows/);
  t.ok(node.hasReady(), 'its own vote made it leader');
  t.end();
});

void t.test('contradictory settings are rejected', (t) => {
  const storage = new MemoryRaftStorage(voters(1));
  const bad = [
    { id: 0 },
    { electionTick: 2 },
    { heartbeatTick: 0 },
    { maxInflightMsgs: 0 },
    { maxSizePerMsg: 10, maxInflightBytes: 9 },
    { maxCommittedSizePerReady: 0 },
    { readOnlyOption: 'leaseBased' as const },
  ];
  for (const overrides of bad) {
    assertThrows(
      t,
      () => new LetteredNode({ ...testConfig(1, { checkQuorum: false }), ...overrides }, storage),
      { name: 'AssertionError', message: /^raft: / },
      JSON.stringify(overrides),
    );
  }
  t.end();
});

void t.test('with batching, entries that exceed one append are sent in several, up to the window size', (t) => {
  const group = new Group(2, { eager: false, maxSizePerMsg: 20, maxInflightMsgs: 3 });
  const leader = group.elect(1);
  leader.tick(heartbeatTick);
  group.settle();
  for (let i = 0; i < 4; i++) leader.node.propose(Buffer.from('x'));
  leader.handleReady();
  const appends = leader.outgoing.filter((m) => m.type === MsgType.MsgApp);
  t.strictSame(
    appends.map((m) => m.entries.length),
    [1, 1, 1],
  );
  t.end();
});

void t.test('acknowledgements for different sessions, leaders or terms are never merged', (t) => {
  const group = new Group(3, { eager: false, asyncStorageWrites: true });
  const peer = group.peer(3);
  const append = (from: number, term: number, context: number): void => {
    const fields = { term, context, index: 0, logTerm: 0, entries: [normal(term, 1)] };
    peer.node.step(message(MsgType.MsgApp, from, 3, fields));
  };
  append(1, 1, 0);
  append(1, 1, 0);
  append(1, 1, 4);
  append(2, 2, 4);
  peer.handleReady();
  peer.sync();
  assertMatch(t, peer.outgoing, [
    { to: 1, term: 1, context: 0 },
    { to: 1, term: 1, context: 4 },
    { to: 2, term: 2, context: 4 },
  ]);
  t.equal(peer.outgoing.length, 3);
  t.end();
});
