import { assert } from '../../base/assert.js';
import { stepDropped, stepOk, type Core, type Handler, type Leadership } from '../core.js';
import { isVoter } from '../confchange/conf_state.js';
import { onApplied } from '../confchange/apply_conf_change.js';
import { MsgType, none, type Message } from '../message.js';
import { proposeAsLeader } from '../propose.js';
import { roundAnswered, takeRead } from '../reads/reads.js';
import { fillWindow, maybeCommit, maybeSendAppend } from '../replication.js';
import type { Progress } from '../tracker/progress.js';

/* Messages to a leader. */

/** A follower passed a proposal on. */
export const handleProposal: Handler = (core, m) => {
  if (m.entries.length === 0) return stepDropped;
  return proposeAsLeader(core, core.leading(), m.entries) === null ? stepOk : stepDropped;
};

/** Only answers of the present membership count (INV-12). */
export const handleAppendAnswer: Handler = (core, m) => {
  const leadership = core.leading();
  const peer = leadership.peers.find(m.from);
  if (peer === null) return stepOk;
  // This acknowledgement belongs to an earlier membership of the same id, whose disk may be gone.
  if (m.from !== core.id && m.context !== peer.session) return stepOk;
  peer.recentActive = true;
  if (m.reject) handleRejection(core, peer, m);
  else handleAcknowledgement(core, leadership, peer, m.index);
  return stepOk;
};

/** Raft §5.3: goes back to where the logs may agree, and skips terms that only one of them has. */
function handleRejection(core: Core, peer: Progress, m: Message): void {
  const hint = m.logTerm > 0 ? core.log.findConflictByTerm(m.rejectHint, m.logTerm).index : m.rejectHint;
  if (!peer.reject(m.index, hint)) return;
  if (peer.state === 'replicate') peer.becomeProbe();
  maybeSendAppend(core, peer, true);
}

function handleAcknowledgement(core: Core, leadership: Leadership, peer: Progress, index: number): void {
  assert(index <= core.log.lastIndex(), () => `raft: ${String(peer.id)} has an entry that its leader has not`);
  const news = peer.acknowledge(index);
  // An answered probe has found where the logs agree, even if `match` did not move.
  if (!news && !(peer.state === 'probe' && peer.match === index)) return;
  if (peer.state === 'replicate') peer.inflights.freeTo(index);
  // After a snapshot its log and this one have to meet again, whichever snapshot it installed.
  else if (peer.state === 'probe' || peer.match + 1 >= core.log.firstIndex()) peer.becomeReplicate();
  const committed = maybeCommit(core, leadership);
  if (peer.id === core.id) return;
  if (core.config.eager) {
    if (!committed && peer.wantsCommit(core.log.commit)) maybeSendAppend(core, peer, true);
    fillWindow(core, peer);
  } else if (peer.next <= core.log.lastIndex()) leadership.appendsDue = true;
  if (peer.id === leadership.transferee && peer.match === core.log.lastIndex()) sendTimeoutNow(core, leadership);
}

export const handleHeartbeatAnswer: Handler = (core, m) => {
  const leadership = core.leading();
  const peer = leadership.peers.find(m.from);
  if (peer === null) return stepOk;
  peer.recentActive = true;
  // An append may have been lost: send one even into a full window. The answer tells.
  peer.flowPaused = false;
  if (peer.match < core.log.lastIndex() || peer.state === 'probe') maybeSendAppend(core, peer, true);
  if (m.context !== 0) roundAnswered(core, leadership, m.from, m.context);
  return stepOk;
};

export function snapshotEnded(leadership: Leadership, id: number, ok: boolean): void {
  const peer = leadership.peers.find(id);
  if (peer?.state !== 'snapshot') return;
  if (!ok) peer.pendingSnapshot = 0;
  peer.becomeProbe();
  // Whether or not it was delivered: wait until the follower is heard before the next try.
  peer.flowPaused = true;
}

/** Appends in flight are probably lost, and a transfer of leadership to this member has failed. */
export function memberUnreachable(core: Core, leadership: Leadership, id: number): void {
  const peer = leadership.peers.find(id);
  if (peer?.state === 'replicate') peer.becomeProbe();
  if (id === leadership.transferee) abortTransfer(core, leadership);
}

/** Thesis §3.10: brings the target up to date, then makes it campaign. Proposals are refused meanwhile. */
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

/** The target did not take over in time: this leader accepts proposals again. */
export function abortTransfer(core: Core, leadership: Leadership): void {
  leadership.transferee = none;
  // Retry leaving a joint configuration: the proposal may have been dropped during the transfer.
  onApplied(core);
}

export const handleReadRequest: Handler = (core, m) => {
  takeRead(core, core.leading(), m.from, m.context);
  return stepOk;
};

/** Election safety (Raft §5.2) is broken: there is nothing right left to do (INV-1, INV-2). */
export const twoLeaders: Handler = (core, m) => {
  assert(false, `raft: ${String(m.from)} and ${String(core.id)} both lead term ${String(core.term)}`);
};
