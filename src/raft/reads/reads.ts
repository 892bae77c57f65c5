import type { Core, Leadership } from '../core.js';
import { leaseMarginTicks, pendingReadsMax } from '../limits.js';
import { MsgType, newMessage, none } from '../message.js';
import { readFailedIndex } from '../ready.js';
import type { WaitingRead } from './read_rounds.js';
import { broadcastHeartbeat } from '../replication.js';

/*
 * Linearizable reads without log entries (Raft §8, thesis §6.4). Every readIndex() call gets exactly one
 * result in Ready.readStates, with index -1 if the read failed (INV-11).
 *
 *     leader:   readIndex ─▶ fresh ─ own-term commit, ready() ─▶ waits for a round ─ quorum ─▶ readStates
 *     follower: readIndex ─ MsgReadIndex ─▶ leader as above ─ MsgReadIndexResp ─▶ readStates
 *
 * With `leaseBased`, no round is needed while a quorum's responses are recent, because those voters have
 * promised not to vote yet. isInLeaderLease() in election.ts enforces this. Lease time is the time of the
 * LeaseClock, or the replica's tick count if there is none.
 */

/** Starts a read on a replica in any role. Returns true if it was served immediately under a lease. */
export function readIndex(core: Core, context: number): boolean {
  if (core.leadership !== null) return acceptRead(core, core.leadership, core.id, context);
  const full = (core.forwardedReads?.length ?? 0) >= pendingReadsMax;
  if (core.role !== 'follower' || core.leaderId === none || full) {
    core.readStates.push({ index: readFailedIndex, context });
    return false;
  }
  (core.forwardedReads ??= []).push({ context, askedAt: core.ticks });
  // As with a proposal, the term is 0 so that a leader of any term may respond.
  const m = newMessage(MsgType.MsgReadIndex, core.id, core.leaderId);
  m.context = context;
  core.send(m);
  return false;
}

/** Records the commit index before checking the lease (INV-10). Returns true if the lease served the read. */
export function acceptRead(core: Core, leadership: Leadership, from: number, context: number): boolean {
  const read: WaitingRead = { from, context, index: core.log.commit, round: 0 };
  if (canServeFromLease(core, leadership)) {
    completeRead(core, read, read.index);
    return true;
  }
  if (isConfirmedByRequest(core, leadership, from)) completeRead(core, read, read.index);
  else if (!leadership.reads.add(read)) completeRead(core, read, readFailedIndex);
  return false;
}

/**
 * A follower accepts a response only in the leader's term. If the two are a quorum, that proves as much as a
 * round would (INV-10).
 */
function isConfirmedByRequest(core: Core, { ownTermCommitted, peers }: Leadership, from: number): boolean {
  if (core.config.eager || from === core.id || !ownTermCommitted) return false;
  return peers.hasQuorum(({ id }) => id === core.id || id === from);
}

/** Returns true if this leader's commit index is current and it holds a lease (INV-10, INV-15). */
export function canServeFromLease(core: Core, leadership: Leadership): boolean {
  return leadership.ownTermCommitted && hasLease(core, leadership);
}

/** Returns true if reads are waiting for ready() to start their round (INV-10). */
export function readsDue(leadership: Leadership): boolean {
  return leadership.ownTermCommitted && leadership.reads.hasFresh;
}

/** Starts one round for all reads that arrived since the previous round. */
export function startReadRound(core: Core, leadership: Leadership): void {
  leadership.reads.start(core.leaseStamp());
  leadership.reads.assignRound(core.log.commit);
  // If there are no other voters, the round is confirmed immediately.
  serveReads(core, leadership);
  if (leadership.reads.hasWaiting) broadcastHeartbeat(core, leadership);
}

/** Records a member's response to a heartbeat of this round (INV-10, INV-12). */
export function recordRoundAck(core: Core, leadership: Leadership, from: number, round: number): void {
  const peer = leadership.peers.find(from);
  // A response to a round that predates this member comes from an earlier member with the same id.
  if (peer === null || round <= peer.roundFloor || round > leadership.reads.round) return;
  if (round <= peer.ackedRound) return;
  peer.ackedRound = round;
  if (leadership.reads.hasWaiting) serveReads(core, leadership);
}

/** Serves the reads that a quorum has confirmed. The leader confirms its own rounds immediately. */
function serveReads(core: Core, leadership: Leadership): void {
  const round = confirmedRound(core, leadership);
  for (const read of leadership.reads.confirm(round)) completeRead(core, read, read.index);
}

function confirmedRound(core: Core, leadership: Leadership): number {
  const self = leadership.peers.find(core.id);
  if (self !== null) self.ackedRound = leadership.reads.round;
  const round = leadership.peers.quorumRound();
  return Number.isFinite(round) ? round : 0;
}

/**
 * The lease starts when a round is sent, not when the responses arrive (INV-15), and expires before any voter
 * that responded may vote. There is no lease during a leadership transfer or after MsgTimeoutNow was sent,
 * because a forced election ignores promises.
 */
function hasLease(core: Core, leadership: Leadership): boolean {
  const { readOnlyOption, electionTick, leaseClock } = core.config;
  if (readOnlyOption !== 'leaseBased' || leadership.transferee !== none || leadership.timeoutNowSent) return false;
  const sentAt = leadership.reads.leaseStart(confirmedRound(core, leadership));
  if (sentAt === null) return false;
  return leaseClock?.covers(sentAt) ?? core.ticks - sentAt <= electionTick - leaseMarginTicks;
}

/** Delivers the result of a read to its requester. `index` is readFailedIndex if the read failed. */
export function completeRead(core: Core, read: Pick<WaitingRead, 'from' | 'context'>, index: number): void {
  if (read.from === core.id) {
    core.readStates.push({ index, context: read.context });
    return;
  }
  const m = core.message(MsgType.MsgReadIndexResp, read.from, read.context);
  if (index === readFailedIndex) {
    m.reject = true;
  } else {
    m.index = index;
    // Include the commit index. Without `eager`, the follower might otherwise have to wait for the next
    // heartbeat before it can apply up to the read index.
    m.commit = Math.min(core.leadership?.peers.find(read.from)?.match ?? 0, core.log.commit);
  }
  core.send(m);
}

/** Fails all reads when the leader steps down, since it can no longer confirm its commit index (INV-11). */
export function failLeaderReads(core: Core, leadership: Leadership): void {
  for (const read of leadership.reads.drain()) completeRead(core, read, readFailedIndex);
}

/**
 * Fails the forwarded reads requested up to the given tick (INV-11). The default fails all of them, which is
 * needed when the leader changes or becomes unknown. Returns true if any read failed.
 */
export function failForwardedReads(core: Core, requestedUpTo = core.ticks): boolean {
  const { forwardedReads } = core;
  if (forwardedReads === null) return false;
  const failed = forwardedReads.filter((read) => read.askedAt <= requestedUpTo);
  for (const { context } of failed) core.readStates.push({ index: readFailedIndex, context });
  core.forwardedReads = failed.length < forwardedReads.length ? forwardedReads.slice(failed.length) : null;
  return failed.length > 0;
}

/** Handles the leader's response (INV-11). It is ignored if the read has already failed. */
export function handleForwardedResponse(core: Core, context: number, index: number): void {
  const { forwardedReads } = core;
  const at = forwardedReads?.findIndex((read) => read.context === context) ?? -1;
  if (forwardedReads === null || at === -1) return;
  forwardedReads.splice(at, 1);
  if (forwardedReads.length === 0) core.forwardedReads = null;
  core.readStates.push({ index, context });
}
