import { assert } from '../../base/assert.js';
import { isVoter } from '../confchange/conf_state.js';
import type { Core } from '../core.js';
import { acknowledgeToSelf, appendAsLeader } from '../propose.js';
import { none, EntryType, emptyBuffer } from '../message.js';
import { failForwardedReads, failLeaderReads } from '../reads/reads.js';
import { ReadRounds } from '../reads/read_rounds.js';
import { PeerTable } from '../tracker/peer_table.js';

/*
 * Role transitions (Raft figure 4). Only this file changes the role, the term and role-specific state.
 *
 *                 timeout               wins pre-vote                wins vote
 *     follower ──────────▶ preCandidate ──────────────▶ candidate ──────────────▶ leader
 *        ▲ ▲                    │                          │                        │
 *        │ └────────────────────┴──────────────────────────┘                        │
 *        │       loses, or hears from a leader of the term                          │
 *        └──────────────────────────────────────────────────────────────────────────┘
 *          higher term (from any role); no active quorum or removed (from leader)
 *
 * Without PreVote, or in a leadership transfer, a follower becomes a candidate directly.
 */

/** Clears the state of the current role and fails its pending reads. */
function leaveRole(core: Core): void {
  failForwardedReads(core);
  // Do this before the term changes, because followers accept responses only from their term's leader.
  if (core.leadership !== null) failLeaderReads(core, core.leadership);
  core.leadership = null;
  core.log.leadingTerm = 0;
  core.votes = null;
  core.leaderId = none;
}

/** Enters a term. The vote is cleared if the term is new (Raft §5.2). */
function enterTerm(core: Core, term: number): void {
  assert(term >= core.term, 'raft: the term never moves back');
  assert(Number.isSafeInteger(term), 'raft: the term fits a number');
  if (term === core.term) return;
  core.term = term;
  core.vote = none;
}

function restartTimers(core: Core): void {
  core.electionElapsed = 0;
  core.heartbeatElapsed = 0;
  core.drawElectionTimeout();
}

export function becomeFollower(core: Core, term: number, leaderId: number): void {
  leaveRole(core);
  enterTerm(core, term);
  restartTimers(core);
  core.role = 'follower';
  core.leaderId = leaderId;
}

/** Changes neither term nor vote, so a lost pre-vote has no effect (thesis §9.6). */
export function becomePreCandidate(core: Core): void {
  assert(core.role !== 'leader', 'raft: a leader does not become a pre-candidate');
  leaveRole(core);
  core.drawElectionTimeout();
  core.role = 'preCandidate';
  core.votes = new Map();
}

export function becomeCandidate(core: Core): void {
  assert(core.role !== 'leader', 'raft: a leader does not become a candidate');
  leaveRole(core);
  enterTerm(core, core.term + 1);
  restartTimers(core);
  core.role = 'candidate';
  core.vote = core.id;
  core.votes = new Map();
}

/**
 * Becomes leader (INV-1) and appends an empty entry, so that entries of earlier terms can commit (Raft
 * §5.4.2, §8).
 */
export function becomeLeader(core: Core): void {
  assert(core.role === 'candidate', 'raft: only a candidate becomes leader');
  assert(isVoter(core.conf, core.id), 'raft: only a voter becomes leader');
  const { log, config } = core;
  leaveRole(core);
  restartTimers(core);
  core.role = 'leader';
  core.leaderId = core.id;
  const last = log.lastIndex();
  const leadership = {
    peers: new PeerTable(config, core.conf, last + 1),
    reads: new ReadRounds(),
    firstOwnIndex: last + 1,
    ownTermCommitted: false,
    transferee: none,
    timeoutNowSent: false,
    // Any unapplied entry may be a membership change. Waiting until all are applied is cheaper than scanning
    // them.
    pendingConfIndex: last,
    uncommittedBytes: 0,
    appendsDue: false,
  };
  core.leadership = leadership;
  log.leadingTerm = core.term;
  const self = leadership.peers.find(core.id);
  if (self !== null) {
    self.match = log.stableIndex;
    self.becomeReplicate();
    self.next = last + 1;
    self.recentActive = true;
  }
  appendAsLeader(core, leadership, EntryType.EntryNormal, emptyBuffer);
  acknowledgeToSelf(core);
}
