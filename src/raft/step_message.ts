import { isMember } from './confchange/conf_state.js';
import { stepDropped, stepOk, type Core, type Handler } from './core.js';
import {
  handlePreVoteResponse,
  handleVoteResponse,
  handleVoteRequest,
  isInLeaderLease,
  leaderLeaseLeft,
} from './election.js';
import { campaignTransfer, isVoteRequest, MsgType, none } from './message.js';
import type { LocalTypeName, Message, MsgTypeName } from './message.js';
import type { Role, StepResult } from './ready.js';
import * as follower from './roles/follower.js';
import * as leader from './roles/leader.js';
import { becomeFollower } from './roles/transitions.js';

/* Checks the sender and term of each message, then dispatches it by role and message type. */

const notFound: StepResult = Object.freeze({ ok: false, reason: 'peerNotFound' });
const local: StepResult = Object.freeze({ ok: false, reason: 'localMessage' });

/** Processes a message from another replica, or a self-addressed message. */
export function receive(core: Core, m: Message): StepResult {
  if (table.follower[m.type] === undefined) return local;
  if (isResponse(m.type) && !isMember(core.conf, m.from)) return notFound;
  return step(core, m);
}

/** Returns true for the response types that are accepted only from members. */
function isResponse(type: MsgType): boolean {
  const { MsgAppResp, MsgVoteResp, MsgHeartbeatResp, MsgPreVoteResp } = MsgType;
  return type === MsgAppResp || type === MsgVoteResp || type === MsgHeartbeatResp || type === MsgPreVoteResp;
}

/** Applies the term rules of Raft §5.1. Term 0 marks a local message, or one for a leader of any term. */
export function step(core: Core, m: Message): StepResult {
  if (isVoteRequest(m) && ignoresCandidate(core, m)) return stepOk;
  if (m.term > core.term) adoptHigherTerm(core, m);
  else if (m.term !== 0 && m.term < core.term) return handleLowerTerm(core, m);
  return (table[core.role][m.type] ?? ignored)(core, m);
}

/**
 * A voter that recently heard from a leader ignores candidates (INV-15), except in a leadership transfer. In
 * that case the leader has given up its lease (reads.ts), so the vote is safe.
 */
function ignoresCandidate(core: Core, m: Message): boolean {
  if (m.context === campaignTransfer) return false;
  if (m.term > core.term) return isInLeaderLease(core);
  return m.term === core.term && leaderLeaseLeft(core) > 0;
}

function adoptHigherTerm(core: Core, { type, term, from, reject }: Message): void {
  // A pre-vote does not change the term. A granted pre-vote carries a future term, whereas a rejection
  // carries the voter's actual term.
  if (type === MsgType.MsgPreVote || (type === MsgType.MsgPreVoteResp && !reject)) return;
  const isFromLeader = type === MsgType.MsgApp || type === MsgType.MsgHeartbeat || type === MsgType.MsgSnap;
  becomeFollower(core, term, isFromLeader ? from : none);
}

function handleLowerTerm(core: Core, m: Message): StepResult {
  const { checkQuorum, preVote } = core.config;
  if (m.type === MsgType.MsgApp || m.type === MsgType.MsgHeartbeat) {
    // The sender may lead a quorum that has not seen this term. With CheckQuorum or PreVote, this replica
    // cannot depose it by campaigning, so only this response tells it about the higher term.
    if (checkQuorum || preVote) core.sendWhenDurable(core.message(MsgType.MsgAppResp, m.from));
  } else if (m.type === MsgType.MsgPreVote) {
    // Lets a candidate with an old term catch up.
    const response = core.message(MsgType.MsgPreVoteResp, m.from);
    response.reject = true;
    core.sendWhenDurable(response);
  }
  return stepOk;
}

/** Deliberately ignores the message in this role. */
const ignored: Handler = () => stepOk;
/** Ignores the message, and makes step() report it as dropped. */
const dropped: Handler = () => stepDropped;

/** Wraps a follower's handler for a candidate, which first steps down because the term has a leader. */
function stepDownThen(handler: Handler): Handler {
  return (core, m) => {
    becomeFollower(core, m.term, m.from);
    return handler(core, m);
  };
}

/** Local types have no handler, because they are function calls here (tick.ts, raw_node.ts). */
type DispatchRow = Readonly<Record<Exclude<MsgTypeName, LocalTypeName>, Handler>>;

/** Messages that are handled alike in every role. */
const everyRole = { MsgVote: handleVoteRequest, MsgPreVote: handleVoteRequest };

/** Messages meant for a leader. They are stale if they arrive at a replica in another role. */
const notLeading = { MsgAppResp: ignored, MsgHeartbeatResp: ignored, MsgReadIndex: follower.rejectRead };

const campaigning = {
  ...everyRole,
  ...notLeading,
  MsgProp: dropped,
  MsgApp: stepDownThen(follower.handleAppend),
  MsgHeartbeat: stepDownThen(follower.handleHeartbeat),
  MsgSnap: stepDownThen(follower.handleSnapshot),
  MsgTransferLeader: dropped,
  // This replica is already campaigning.
  MsgTimeoutNow: ignored,
  // Its forwarded reads already failed when it stopped being a follower.
  MsgReadIndexResp: ignored,
};

const table: Readonly<Record<Role, readonly Handler[]>> = Object.freeze({
  follower: byNumber({
    ...everyRole,
    ...notLeading,
    MsgProp: follower.forwardProposal,
    MsgApp: follower.handleAppend,
    MsgHeartbeat: follower.handleHeartbeat,
    MsgSnap: follower.handleSnapshot,
    // These votes are for an election that has ended.
    MsgVoteResp: ignored,
    MsgPreVoteResp: ignored,
    MsgTransferLeader: follower.forward,
    MsgTimeoutNow: follower.handleTimeoutNow,
    MsgReadIndexResp: follower.handleReadResponse,
  }),
  preCandidate: byNumber({ ...campaigning, MsgVoteResp: ignored, MsgPreVoteResp: handlePreVoteResponse }),
  candidate: byNumber({ ...campaigning, MsgVoteResp: handleVoteResponse, MsgPreVoteResp: ignored }),
  leader: byNumber({
    ...everyRole,
    MsgProp: leader.handleProposal,
    MsgApp: leader.twoLeaders,
    MsgHeartbeat: leader.twoLeaders,
    // A snapshot may have been sent manually, but a leader never needs one.
    MsgSnap: ignored,
    MsgAppResp: leader.handleAppendResponse,
    MsgHeartbeatResp: leader.handleHeartbeatResponse,
    // The election is already won.
    MsgVoteResp: ignored,
    MsgPreVoteResp: ignored,
    MsgTransferLeader: leader.handleTransfer,
    // Only the leader of the term sends this message, and this replica is that leader.
    MsgTimeoutNow: ignored,
    MsgReadIndex: leader.handleReadRequest,
    MsgReadIndexResp: ignored,
  }),
});

function byNumber(row: DispatchRow): readonly Handler[] {
  const list: Handler[] = new Array<Handler>(Object.keys(MsgType).length);
  for (const name of Object.keys(row) as (keyof DispatchRow)[]) list[MsgType[name]] = row[name];
  return list;
}
