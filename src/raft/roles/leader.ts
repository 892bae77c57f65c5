import { assert } from '../../base/assert.js';
import { markReached } from '../../base/coverage_marks.js';
import { stepDropped, stepOk, type Core, type Handler, type Leadership } from '../core.js';
import { isVoter } from '../confchange/conf_state.js';
import { onApplied } from '../confchange/apply_conf_change.js';
import { MsgType, none, type Message } from '../message.js';
import { proposeAsLeader } from '../propose.js';
import { recordRoundAck, acceptRead } from '../reads/reads.js';
import { fillWindow, maybeCommit, maybeSendAppend } from '../replication.js';
import type { Progress } from '../tracker/progress.js';
import { handleSnapshotRequest, isSnapshotRequest } from './lost_state.js';

/* The message handlers of a leader. */

/** Handles a proposal that a follower forwarded. */
export const handleProposal: Handler = (core, m) => {
  if (m.entries.length === 0) return stepDropped;
  return proposeAsLeader(core, core.leading(), m.entries) === null ? stepOk : stepDropped;
};

/** Handles MsgAppResp. Only responses from the current replication session count (INV-12). */
export const handleAppendResponse: Handler = (core, m) => {
  const leadership = core.leading();
  const peer = leadership.peers.find(m.from);
  if (peer === null) return stepOk;
  if (isSnapshotRequest(m)) return handleSnapshotRequest(core, peer);
  // Ignore responses from an earlier member with the same id, whose log may have been deleted.
  if (m.from !== core.id && m.context !== peer.session) return stepOk;
  peer.recentActive = true;
  if (m.reject) handleRejection(core, peer, m);
  else handleAcknowledgement(core, leadership, peer, m.index);
  // The logs match up to the acknowledged index, so what is committed there is committed here.
  if (!m.reject) core.log.commitTo(Math.min(m.commit, m.index));
  return stepOk;
};

/**
 * Moves `next` back to where the logs may match, skipping whole terms (Raft §5.3). For example:
 *
 *     index          1 2 3 4 5 6 7 8 9
 *     leader term    1 3 3 3 5 5 5 5 5
 *     follower term  1 1 1 1 2 2
 *
 * 1. The leader sends an append that follows (index 9, term 5).
 * 2. The follower rejects it. Its hint is its last entry at or before index 9 with a term of at most 5, which
 *    is (index 6, term 2).
 * 3. Terms never decrease along a log, so the follower's entries up to index 6 have terms of at most 2. The
 *    leader's entries 2 to 6 have higher terms and cannot match, so it skips back to index 1.
 * 4. The leader sends an append that follows (index 1, term 1), and the follower accepts it.
 *
 * Without step 3, the probes at indexes 6, 5, 4, 3 and 2 would each cost a round trip.
 */
function handleRejection(core: Core, peer: Progress, m: Message): void {
  const hint = m.logTerm > 0 ? core.log.findConflictByTerm(m.rejectHint, m.logTerm).index : m.rejectHint;
  if (!peer.reject(m.index, hint)) return;
  if (peer.state === 'replicate') peer.becomeProbe();
  maybeSendAppend(core, peer, true);
}

function handleAcknowledgement(core: Core, leadership: Leadership, peer: Progress, index: number): void {
  assert(index <= core.log.lastIndex(), () => `raft: ${String(peer.id)} has an entry that its leader lacks`);
  const isNew = peer.acknowledge(index);
  // An accepted probe has found where the logs match, even if `match` did not advance.
  if (!isNew && !(peer.state === 'probe' && peer.match === index)) return;
  if (peer.state === 'replicate') peer.inflights.freeTo(index);
  // After a snapshot, replication resumes only if the leader still has the entries that follow `match`,
  // regardless of which snapshot the follower installed.
  else if (peer.state === 'probe' || peer.match + 1 >= core.log.firstIndex()) peer.becomeReplicate();
  const committed = maybeCommit(core, leadership);
  if (peer.id === core.id) return;
  if (core.config.eager) {
    if (!committed && peer.needsCommitUpdate(core.log.commit)) maybeSendAppend(core, peer, true);
    fillWindow(core, peer);
  } else if (peer.next <= core.log.lastIndex()) leadership.appendsDue = true;
  if (peer.id === leadership.transferee && peer.match === core.log.lastIndex()) sendTimeoutNow(core, leadership);
}

export const handleHeartbeatResponse: Handler = (core, m) => {
  const leadership = core.leading();
  const peer = leadership.peers.find(m.from);
  if (peer === null) return stepOk;
  peer.recentActive = true;
  // An append may have been lost, so send one even if the window is full. Its response reveals any gap.
  peer.flowPaused = false;
  if (peer.state === 'probe' || mayLackAppend(core, peer)) maybeSendAppend(core, peer, true);
  if (m.context !== 0) recordRoundAck(core, leadership, m.from, m.context);
  return stepOk;
};

function mayLackAppend({ config, log }: Core, peer: Progress): boolean {
  if (peer.match >= log.lastIndex()) return false;
  return peer.next <= log.lastIndex() || ++peer.vainHeartbeats >= (config.heartbeatsBeforeProbe ?? 1);
}

export function snapshotFinished(leadership: Leadership, id: number, ok: boolean): void {
  const peer = leadership.peers.find(id);
  if (peer?.state !== 'snapshot') return;
  if (!ok) peer.pendingSnapshot = 0;
  peer.becomeProbe();
  // Whether or not the snapshot was delivered, wait for a response from the follower before sending more.
  peer.flowPaused = true;
}

/** Assumes that the appends in flight to this member are lost, and aborts a leadership transfer to it. */
export function memberUnreachable(core: Core, leadership: Leadership, id: number): void {
  const peer = leadership.peers.find(id);
  if (peer?.state === 'replicate') peer.becomeProbe();
  if (id === leadership.transferee) abortTransfer(core, leadership);
}

/**
 * Starts a leadership transfer (thesis §3.10): brings the target up to date, then tells it to campaign.
 * Proposals are rejected during the transfer.
 */
export const handleTransfer: Handler = (core, m) => {
  const leadership = core.leading();
  const target = m.from;
  const peer = leadership.peers.find(target);
  if (peer === null || !isVoter(core.conf, target) || target === leadership.transferee) return stepOk;
  leadership.transferee = none;
  if (target === core.id) return stepOk;
  // The transfer has one election timeout to succeed; see tickLeader.
  core.electionElapsed = 0;
  leadership.transferee = target;
  if (peer.match === core.log.lastIndex()) sendTimeoutNow(core, leadership);
  else maybeSendAppend(core, peer, true);
  return stepOk;
};

function sendTimeoutNow(core: Core, leadership: Leadership): void {
  leadership.timeoutNowSent = true;
  core.send(core.message(MsgType.MsgTimeoutNow, leadership.transferee));
}

/** Aborts a leadership transfer, so that this leader accepts proposals again. */
export function abortTransfer(core: Core, leadership: Leadership): void {
  markReached('transfer-aborted');
  leadership.transferee = none;
  // Retry leaving a joint configuration: the proposal may have been dropped during the transfer.
  onApplied(core);
}

export const handleReadRequest: Handler = (core, m) => {
  acceptRead(core, core.leading(), m.from, m.context);
  return stepOk;
};

/** Two leaders in one term violate election safety (Raft §5.2), which stops the replica (INV-1, INV-2). */
export const twoLeaders: Handler = (core, m) => {
  assert(false, `raft: ${String(m.from)} and ${String(core.id)} both lead term ${String(core.term)}`);
};
