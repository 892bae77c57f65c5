import type { Core } from './core.js';
import { none } from './message.js';
import type { Progress } from './tracker/progress.js';

export type RaftStatus = Readonly<ReturnType<typeof buildStatus>>;
/** The leader's replication progress for one member. */
export type PeerStatus = Readonly<ReturnType<typeof buildPeerStatus>>;

/** Returns a copy of a peer's state for diagnostics and tests. It is too slow for the hot path. */
export function buildStatus(core: Core) {
  const { log, leadership } = core;
  return {
    term: core.term,
    vote: core.vote,
    commit: log.commit,
    applied: log.applied,
    firstIndex: log.firstIndex(),
    lastIndex: log.lastIndex(),
    /** The index of the last entry known to be durable on this replica. */
    stableIndex: log.stableIndex,
    role: core.role,
    leaderId: core.leaderId,
    /** On a leader, the target of the leadership transfer in progress. Otherwise 0. */
    leadTransferee: leadership?.transferee ?? none,
    /** On a leader, the progress of all members (including itself) by ascending id. Otherwise empty. */
    progress: new Map((leadership?.peers.all ?? []).map((peer) => [peer.id, buildPeerStatus(peer)])),
  };
}

export function buildPeerStatus(peer: Progress) {
  return {
    replicaId: peer.id,
    state: peer.state,
    match: peer.match,
    next: peer.next,
    learner: peer.learner,
    paused: peer.isPaused(),
    pendingSnapshot: peer.pendingSnapshot,
    recentActive: peer.recentActive,
    inflightMsgs: peer.inflights.count,
    inflightFull: peer.inflights.full(),
  };
}
