import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import { MsgType, newMessage, type Message } from '../../src/raft/message.js';
import { Group, type Peer } from './support/group.js';

const settings = {
  preVote: true,
  checkQuorum: true,
  asyncStorageWrites: true,
  readOnlyOption: 'leaseBased',
  eager: false,
} as const;

/** Handles a heartbeat or response through the fast path, if it qualifies. */
function tryFastPath({ node, outgoing }: Peer, m: Message): boolean {
  if (m.type === MsgType.MsgHeartbeatResp) return node.tryHeartbeatResponseFastPath(m.from, m.term, m.context);
  if (m.type !== MsgType.MsgHeartbeat || !node.tryHeartbeatFastPath(m.from, m.term, m.commit)) return false;
  outgoing.push({ ...newMessage(MsgType.MsgHeartbeatResp, m.to, m.from), term: m.term, context: m.context });
  return true;
}

function stateOf({ node, readStates, values }: Peer): unknown {
  return { ...node.status(), leads: node.canServeLeaseReads(), readStates: [...readStates], values: values.length };
}

t.test('the heartbeat fast path has the same effect as step()', (t) => {
  const stepped = new Group(3, settings);
  const short = new Group(3, settings);
  const prng = new Prng(11);
  let taken = 0;
  for (let round = 0; round < 1_500; round++) {
    // Long partitions cause elections, quorum checks and lagging followers.
    const cut = round % 150 < 40 ? 1 + (Math.floor(round / 150) % 3) : 0;
    const arrives = (m: Message): boolean => m.from !== cut && m.to !== cut;
    const proposes = prng.chance(0.2);
    const reads = prng.chance(0.2);
    const who = prng.int(1, 3);
    for (const group of [stepped, short]) {
      for (const { node } of group.peers) node.tick();
      if (proposes) group.peer(who).node.propose(Buffer.from(String(round)));
      if (reads) group.peer(who).node.readIndex(round + 1);
    }
    stepped.settle(arrives);
    short.settle((m) => {
      const isTaken = arrives(m) && tryFastPath(short.peer(m.to), m);
      if (isTaken) taken++;
      return arrives(m) && !isTaken;
    });
    const [expected, found] = [stepped, short].map(({ peers }) => peers.map(stateOf));
    if (isDeepStrictEqual(found, expected)) continue;
    t.strictSame(found, expected, `round ${String(round)}`);
    break;
  }
  t.ok(taken > 1_000, 'most heartbeats are usual');
  t.ok(
    stepped.peers.some(({ node }) => node.term > 5),
    'there were elections',
  );
  t.end();
});
