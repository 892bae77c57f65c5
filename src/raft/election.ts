import { must } from '../base/assert.js';
import { markReached } from '../base/coverage_marks.js';
import { voterIds } from './confchange/conf_state.js';
import { stepOk, type Core, type Handler } from './core.js';
import { campaignTransfer, EntryType, MsgType, none } from './message.js';
import { jointVotes } from './quorum/majority.js';
import { broadcastAppend } from './replication.js';
import { becomeCandidate, becomeFollower, becomeLeader, becomePreCandidate } from './roles/transitions.js';

/* Campaigning and voting (Raft §5.2, §5.4.1; PreVote: thesis §9.6; CheckQuorum: thesis §6.2, §4.2.3). */

/** The page size, in bytes, for scanning the log for membership changes. */
const scanBytesMax = 1024 * 1024;

/** Starts an election if this replica may campaign. `transfer` is true if the leader requested it. */
export function maybeCampaign(core: Core, transfer: boolean, skipsPreVote: boolean = transfer): void {
  if (core.role === 'leader' || !core.isPromotable()) return;
  // A candidate votes for itself, which would break a promise to a leader.
  if (!transfer && leaderLeaseLeft(core) > 0) return;
  if (hasUnappliedConfChange(core)) return;
  if (core.config.preVote && !skipsPreVote) {
    becomePreCandidate(core);
    requestVotes(core, MsgType.MsgPreVote, 0);
  } else campaign(core, transfer);
}

/** A committed membership change determines the voters, so it must be applied first (thesis §4.1; INV-9). */
function hasUnappliedConfChange(core: Core): boolean {
  const { log } = core;
  // Its log has gained no change since it last had applied all committed entries (roles/lost_state.ts).
  if (log.needsSnapshot) return false;
  for (let next = log.applied + 1; next <= log.commit;) {
    const page = log.slice(next, log.commit + 1, scanBytesMax);
    // If the entries are not in memory, assume that they contain a change. The next timeout checks again.
    if (typeof page === 'string' || page.length === 0) return true;
    if (page.some((entry) => entry.type !== EntryType.EntryNormal)) return true;
    next += page.length;
  }
  return false;
}

/** Increments the term and requests votes. */
function campaign(core: Core, transfer: boolean): void {
  becomeCandidate(core);
  requestVotes(core, MsgType.MsgVote, transfer ? campaignTransfer : 0);
}

function requestVotes(core: Core, type: typeof MsgType.MsgVote | typeof MsgType.MsgPreVote, context: number): void {
  const term = type === MsgType.MsgPreVote ? core.term + 1 : core.term;
  const lastIndex = core.log.lastIndex();
  const lastTerm = core.log.lastTerm();
  for (const id of voterIds(core.conf)) {
    if (id === core.id) {
      // Like any other vote, the candidate's own vote counts only once it is durable.
      const vote = core.message(responseType(type), id);
      vote.term = term;
      core.sendWhenDurable(vote);
      continue;
    }
    const m = core.message(type, id, context);
    m.term = term;
    m.index = lastIndex;
    m.logTerm = lastTerm;
    if (type === MsgType.MsgVote && mustSyncBeforeVoteRequests(core)) core.sendWhenDurable(m);
    else core.send(m);
  }
}

/**
 * Returns true if vote requests must wait for the candidate's term and log to be durable (INV-8). Otherwise a
 * candidate could crash, campaign again in the same term with a shorter log, and collect votes that were
 * granted for the longer one. Without async storage writes, the host persists both before it sends any
 * message.
 */
function mustSyncBeforeVoteRequests(core: Core): boolean {
  return core.config.asyncStorageWrites && core.config.earlyVoteRequests !== true;
}

function responseType(type: MsgType): MsgType {
  return type === MsgType.MsgVote ? MsgType.MsgVoteResp : MsgType.MsgPreVoteResp;
}

/** Counts a response in the current election (INV-1). Only the first response of each voter counts. */
export const handleVoteResponse: Handler = (core, m) => {
  const votes = must(core.votes, 'votes');
  if (!votes.has(m.from)) votes.set(m.from, !m.reject);
  const outcome = jointVotes(core.conf.voters, core.conf.votersOutgoing, votes);
  if (outcome === 'lost') markReached('election-lost');
  if (outcome === 'lost') becomeFollower(core, core.term, none);
  else if (outcome === 'won' && core.role === 'preCandidate') campaign(core, false);
  else if (outcome === 'won') {
    becomeLeader(core);
    broadcastAppend(core, core.leading());
  }
  return stepOk;
};

export const handlePreVoteResponse: Handler = (core, m) => {
  // A granted pre-vote carries the next term. Grants from an earlier election are ignored.
  if (!m.reject && m.term !== core.term + 1) return stepOk;
  return handleVoteResponse(core, m);
};

/** Handles MsgVote and MsgPreVote of the current term, and MsgPreVote of a higher term (INV-1, INV-8). */
export const handleVoteRequest: Handler = (core, m) => {
  const preVote = m.type === MsgType.MsgPreVote;
  const free =
    core.vote === m.from || (core.vote === none && core.leaderId === none) || (preVote && m.term > core.term);
  const granted = free && core.log.isUpToDate(m.index, m.logTerm);
  const response = core.message(responseType(m.type), m.from);
  // A granted pre-vote carries the candidate's term, which the voter has not entered yet.
  if (granted) response.term = m.term;
  else response.reject = true;
  core.sendWhenDurable(response);
  if (granted && !preVote) {
    core.electionElapsed = 0;
    core.vote = m.from;
  }
  return stepOk;
};

/**
 * Returns true while this replica ignores candidates because it recently heard from a leader (INV-15). With
 * CheckQuorum, this prevents a partitioned replica from disrupting a healthy leader.
 */
export function isInLeaderLease(core: Core): boolean {
  const { checkQuorum, electionTick } = core.config;
  if (!checkQuorum) return false;
  if (core.leaderId !== none && core.electionElapsed < electionTick) return true;
  return leaderLeaseLeft(core) > 0;
}

/**
 * Returns the lease time for which this replica must still withhold its vote, or 0. With lease-based reads,
 * the last leader it heard from may still serve reads, even if this replica has since changed terms or
 * restarted (INV-15). The promise therefore applies to a leader of any term.
 */
export function leaderLeaseLeft(core: Core): number {
  const { readOnlyOption, leaseClock, electionTick } = core.config;
  if (leaseClock === undefined && readOnlyOption !== 'leaseBased') return 0;
  const promisedAt = Math.min(core.leaderContactAt, leaseClock?.promisedAtMs ?? Infinity);
  return Math.max(0, promisedAt + (leaseClock?.promiseMs ?? electionTick) - core.leaseStamp());
}
