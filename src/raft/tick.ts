import { markReached } from '../base/coverage_marks.js';
import type { Core, Leadership } from './core.js';
import { maybeCampaign } from './election.js';
import { electionPriorityMax } from './limits.js';
import { none } from './message.js';
import { failForwardedReads } from './reads/reads.js';
import { broadcastHeartbeat } from './replication.js';
import { abortTransfer } from './roles/leader.js';
import { becomeFollower } from './roles/transitions.js';

/*
 * Election and heartbeat timers. Most ticks only increment counters. This path determines the cost of
 * thousands of idle groups.
 */

/** Returns true if a timer fired, in which case there may be a Ready. */
export function tick(core: Core): boolean {
  core.ticks++;
  core.electionElapsed++;
  return core.leadership === null ? tickOthers(core) : tickLeader(core, core.leadership);
}

function tickOthers(core: Core): boolean {
  // A request or its response may be lost, so forwarded reads fail after an election timeout.
  const failed = core.forwardedReads !== null && failForwardedReads(core, core.ticks - core.config.electionTick);
  if (core.electionElapsed < core.electionTimeout || !core.isPromotable()) return failed;
  const delayTicks = Math.min(core.candidacy?.delayTicks() ?? 0, electionPriorityMax * core.config.electionTick);
  if (core.electionElapsed < core.electionTimeout + delayTicks) return failed;
  core.electionElapsed = 0;
  maybeCampaign(core, false);
  return true;
}

function tickLeader(core: Core, leadership: Leadership): boolean {
  const { electionTick, heartbeatTick, checkQuorum } = core.config;
  core.heartbeatElapsed++;
  let fired = false;
  if (core.electionElapsed >= electionTick) {
    fired = true;
    core.electionElapsed = 0;
    if (checkQuorum && !leadership.peers.quorumActive()) {
      markReached('leader-loses-quorum');
      // A leader steps down if no quorum has responded to it (thesis §6.2).
      becomeFollower(core, core.term, none);
      return true;
    }
    if (checkQuorum) leadership.peers.forgetActivity(core.id);
    if (leadership.transferee !== none) abortTransfer(core, leadership);
  }
  if (core.heartbeatElapsed >= heartbeatTick) {
    fired = true;
    core.heartbeatElapsed = 0;
    broadcastHeartbeat(core, leadership);
  }
  return fired;
}
