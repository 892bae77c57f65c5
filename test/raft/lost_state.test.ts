import t from 'tap';
import { MsgType, type SnapshotMeta } from '../../src/raft/message.js';
import { changeOf, Group, heartbeatTick, type Peer } from './support/group.js';

function loseState(peer: Peer): Peer {
  Object.assign(peer.storage, { needsSnapshot: () => true });
  peer.restart();
  return peer;
}

function offerSnapshot({ storage, applied }: Peer): SnapshotMeta {
  const { index = 0, term = 0 } = applied.at(-1) ?? {};
  return (storage.snapshotMeta = { index, term, confState: storage.confState });
}

function beat(group: Group, leader: Peer, alive?: readonly number[]): void {
  leader.tick(heartbeatTick);
  group.settle(undefined, alive);
}

t.test('a replica without state takes no entries, and continues from a snapshot', async (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  const peer = loseState(group.peer(3));
  const { lastIndex } = peer.node;
  group.propose(1, 'skipped');
  beat(group, leader);
  t.strictSame([peer.node.lastIndex, peer.values], [lastIndex, []]);
  offerSnapshot(leader);
  beat(group, leader);
  group.propose(1, 'applied');
  beat(group, leader);
  t.strictSame(peer.values, ['applied']);
});

t.test('it gets a snapshot even from a leader that has its acknowledgement of the whole log', async (t) => {
  const group = new Group(3);
  const leader = group.elect(1);
  group.propose(1, 'x');
  loseState(group.peer(3));
  offerSnapshot(leader);
  const sent: MsgType[] = [];
  leader.tick(heartbeatTick);
  group.settle(({ type }) => sent.push(type) > 0);
  t.ok(sent.includes(MsgType.MsgSnap));
  t.strictSame(group.peer(3).values, [], 'it does not apply the entry that it has');
});

t.test(
  'it passes on a committed entry that the rest of a majority lacks, and keeps it beside a snapshot',
  async (t) => {
    const group = new Group(3);
    group.elect(1);
    group.propose(1, 'in the snapshot');
    group.propose(1, 'only on 1 and 3', [1, 3]);
    const [other, peer] = [group.peer(2), loseState(group.peer(3))];
    const snapshot = { index: peer.node.lastIndex, term: 1, confState: peer.storage.confState };
    const before = [...peer.values];
    for (const one of [other, peer]) one.node.forgetLeader();
    t.not(group.elect(2, [2, 3]).node.role, 'leader');
    t.equal(group.elect(3, [2, 3]).node.role, 'leader');
    peer.node.transferLeader(2);
    group.settle(undefined, [2, 3]);
    t.equal(other.node.role, 'leader');
    t.strictSame(peer.values, before);

    const { lastIndex } = peer.node;
    t.ok(lastIndex > snapshot.index && peer.node.beginRegainingState(snapshot));
    peer.node.finishRegainingState(snapshot);
    t.equal(peer.node.lastIndex, lastIndex);
    beat(group, other, [2, 3]);
    group.propose(2, 'later', [2, 3]);
    beat(group, other, [2, 3]);
    t.strictSame(other.values, ['in the snapshot', 'only on 1 and 3', 'later']);
    t.strictSame(peer.values, [...before, 'later']);
  },
);

t.test('a leader that cannot commit without it learns from a follower what is committed', async (t) => {
  const group = new Group(5);
  const first = group.elect(1);
  group.propose(1, 'x', [1, 2, 3]);
  beat(group, first, [1, 2]);
  t.strictSame([group.peer(2).values, group.peer(3).values], [['x'], []]);
  loseState(group.peer(4));
  for (const id of [2, 3, 4]) group.peer(id).node.forgetLeader();
  t.strictSame(group.elect(3, [2, 3, 4]).values, ['x']);
});

t.test('it campaigns again after it has committed a membership change that it cannot apply', async (t) => {
  const group = new Group(3);
  const first = group.elect(1);
  first.node.proposeConfChange(changeOf([['learner', 4]]));
  group.settle(({ from, to }) => from === 1 && to === 3, [1, 3]);
  const [other, peer] = [group.peer(2), loseState(group.peer(3))];
  first.restart();
  group.elect(3, [1, 3]);
  t.equal(peer.node.commit, peer.node.lastIndex, 'it has committed the change as the leader');

  peer.restart();
  other.node.forgetLeader();
  t.not(group.elect(2, [2, 3]).node.role, 'leader');
  t.equal(group.elect(3, [2, 3]).node.role, 'leader');
  beat(group, peer, [2, 3]);
  t.strictSame(other.node.confState.learners, [4]);
});
