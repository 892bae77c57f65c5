import { assert } from '../../base/assert.js';
import { markReached } from '../../base/coverage_marks.js';
import { checkAgainstCommitted } from '../committed_conflict.js';
import { stepDropped, stepOk, type Core, type Handler } from '../core.js';
import { maybeCampaign } from '../election.js';
import { isMember, normalConfState } from '../confchange/conf_state.js';
import { MsgType, none, type Message, type SnapshotMeta } from '../message.js';
import { readFailedIndex } from '../ready.js';
import { completeRead, failForwardedReads, handleForwardedResponse } from '../reads/reads.js';
import { requestSnapshot } from './lost_state.js';

/* The message handlers of a follower. Voting is in election.ts. */

/** Records a message from the current leader and restarts the election timer. */
export function recordLeaderContact(core: Core, from: number): void {
  core.electionElapsed = 0;
  core.leaderContactAt = core.leaseStamp();
  core.leaderId = from;
}

/** Asserts that this term has no other leader (INV-1). */
function assertOneLeader(core: Core, m: Message): void {
  assert(
    core.leaderId === none || core.leaderId === m.from,
    () => `raft: ${String(m.from)} and ${String(core.leaderId)} both lead term ${String(m.term)}`,
  );
}

/** Handles MsgApp (Raft §5.3). Every well-formed append gets a response (INV-5). */
export const handleAppend: Handler = (core, m) => {
  assertOneLeader(core, m);
  if (!isContiguous(m)) return stepDropped;
  recordLeaderContact(core, m.from);
  const { log } = core;
  if (log.needsSnapshot) return requestSnapshot(core, m.from);
  // A new leader may know less of the committed log, and must apply it to send a snapshot (lost_state.ts).
  const laterCommit = m.commit < log.commit && !core.config.eager ? log.commit : 0;
  if (m.index < log.commit) {
    markReached('append-below-commit-index');
    // If the last of these entries that is committed here matches, so do all before it (Raft §5.3).
    const overlap = Math.min(m.entries.length, log.commit - m.index);
    checkAgainstCommitted(log, m.index + overlap, m.entries[overlap - 1]?.term ?? m.logTerm);
    // Committed entries always match the leader's, so the leader can continue from the commit index.
    core.acknowledge(m.from, log.commit, m.context, laterCommit);
    return stepOk;
  }
  const last = log.appendFromLeader(m.index, m.logTerm, m.entries);
  if (last === null) {
    markReached('append-rejected');
    checkAgainstCommitted(log, m.index, m.logTerm);
    rejectAppend(core, m);
    return stepOk;
  }
  // Commit only entries that this message proves to match the leader's log.
  log.commitTo(Math.min(m.commit, last));
  core.acknowledge(m.from, last, m.context, laterCommit);
  return stepOk;
};

/** Checks that the entries follow the previous index without a gap (INV-3), as in any valid append. */
function isContiguous(m: Message): boolean {
  for (let i = 0; i < m.entries.length; i++) if (m.entries[i]?.index !== m.index + 1 + i) return false;
  return true;
}

/**
 * Rejects an append with a hint of where the logs may match, so that each round trip skips a whole term
 * instead of one entry. See handleRejection (leader.ts) for an example.
 */
function rejectAppend(core: Core, m: Message): void {
  const hint = core.log.findConflictByTerm(Math.min(m.index, core.log.lastIndex()), m.logTerm);
  const response = core.message(MsgType.MsgAppResp, m.from, m.context);
  response.index = m.index;
  response.reject = true;
  response.rejectHint = hint.index;
  response.logTerm = hint.term;
  core.sendWhenDurable(response);
}

export const handleHeartbeat: Handler = (core, m) => {
  assertOneLeader(core, m);
  recordLeaderContact(core, m.from);
  applyLeaderCommit(core, m.commit);
  // A leader that has an acknowledgement from this replica may have no append to send.
  if (core.log.needsSnapshot && m.commit > 0) requestSnapshot(core, m.from);
  core.send(core.message(MsgType.MsgHeartbeatResp, m.from, m.context));
  return stepOk;
};

/**
 * Accepts a commit index from a message that has no entries (INV-5). The leader assumes that this log matches
 * its own up to that index. The follower verifies this: if its last entry is from the current term, its whole
 * log matches the leader's (log matching, Raft §5.3). A message meant for an earlier replica with the same
 * id, whose log was deleted, therefore commits nothing.
 */
function applyLeaderCommit(core: Core, commit: number): void {
  const { log } = core;
  if (log.needsSnapshot) return;
  if (commit > log.commit && log.lastTerm() === core.term) log.commitTo(Math.min(commit, log.lastIndex()));
}

/** Handles MsgSnap (Raft §7). */
export const handleSnapshot: Handler = (core, m) => {
  if (m.snapshot === null) return stepDropped;
  recordLeaderContact(core, m.from);
  const restored = restore(core, m.snapshot);
  core.acknowledge(m.from, restored ? core.log.lastIndex() : core.log.commit, m.context);
  return stepOk;
};

/** Returns true if the snapshot replaced the log and the configuration. */
function restore(core: Core, snapshot: SnapshotMeta): boolean {
  const { log } = core;
  checkAgainstCommitted(log, snapshot.index, snapshot.term);
  if (snapshot.index <= log.commit) return false;
  if (log.matchesTerm(snapshot.index, snapshot.term)) {
    // The log already has everything that the snapshot has.
    log.commitTo(snapshot.index);
    return false;
  }
  const conf = normalConfState(snapshot.confState);
  if (!isMember(conf, core.id)) return false;
  markReached('snapshot-restored');
  log.restore(snapshot);
  core.supersededConf ??= core.conf;
  core.conf = conf;
  return true;
}

/** Forwards a request to the leader. */
export const forward: Handler = (core, m) => {
  if (core.leaderId === none) return stepDropped;
  m.to = core.leaderId;
  core.send(m);
  return stepOk;
};

export const forwardProposal: Handler = (core, m) =>
  core.config.disableProposalForwarding ? stepDropped : forward(core, m);

/** Accepts a leadership transfer by campaigning immediately, without PreVote (thesis §3.10). */
export const handleTimeoutNow: Handler = (core, m) => {
  // A forced election breaks the leader's lease, so only the current leader may request one.
  if (core.leaderId !== none && core.leaderId !== m.from) return stepDropped;
  maybeCampaign(core, true);
  return stepOk;
};

/**
 * Forgets a leader that the host knows to be down, before the election timeout. With a lease clock, the
 * promise not to vote remains in force.
 */
export function forgetLeader(core: Core): void {
  // Without a lease clock, a leader that may hold a lease cannot be forgotten.
  if (core.config.readOnlyOption === 'leaseBased' && core.config.leaseClock === undefined) return;
  failForwardedReads(core);
  core.leaderId = none;
}

/** Rejects a read that was forwarded to this replica although it is not the leader (INV-11). */
export const rejectRead: Handler = (core, m) => {
  completeRead(core, m, readFailedIndex);
  return stepOk;
};

export const handleReadResponse: Handler = (core, m) => {
  // Only a response from the current leader counts.
  if (m.from !== core.leaderId) return stepOk;
  if (!m.reject) applyLeaderCommit(core, m.commit);
  handleForwardedResponse(core, m.context, m.reject ? readFailedIndex : m.index);
  return stepOk;
};
