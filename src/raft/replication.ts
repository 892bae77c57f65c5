import { assert } from '../base/assert.js';
import { isMember } from './confchange/conf_state.js';
import type { Core, Leadership } from './core.js';
import { entriesBytes, MsgType, type LogEntry } from './message.js';
import type { Progress } from './tracker/progress.js';

/* Log replication from the leader to its followers, and the commit rule (Raft §5.3, §5.4.2, §7). */

/** Sends the next append unless the peer is paused. An empty one is sent only if `evenIfEmpty` (INV-13). */
export function maybeSendAppend(core: Core, peer: Progress, evenIfEmpty: boolean): boolean {
  if (peer.isPaused() || peer.loading) return false;
  const { log, config } = core;
  const last = log.lastIndex();
  const open = peer.state !== 'replicate' || !peer.inflights.full();
  if (!evenIfEmpty && (!open || peer.next > last)) return false;
  const previous = peer.next - 1;
  const previousTerm = log.term(previous);
  if (previousTerm === null) return maybeSendSnapshot(core, peer);
  if (open && lacksCommitted(core, peer)) {
    // A probe without entries finds where the logs match just as well, and is cheap to repeat.
    if (peer.state === 'probe') peer.flowPaused = true;
    else {
      core.catchUp?.fellBehind(peer);
      if (!evenIfEmpty) return false;
    }
    sendAppend(core, peer, previousTerm, []);
    return true;
  }
  const entries = open ? log.slice(peer.next, last + 1, config.maxSizePerMsg) : [];
  if (entries === 'compacted') return maybeSendSnapshot(core, peer);
  if (entries === 'pending') {
    peer.loading = true;
    return false;
  }
  if (open && peer.state === 'replicate') peer.hadSnapshot = false;
  sendAppend(core, peer, previousTerm, entries);
  return true;
}

function sendAppend(core: Core, peer: Progress, previousTerm: number, entries: readonly LogEntry[]): void {
  const m = core.message(MsgType.MsgApp, peer.id, peer.session);
  m.index = peer.next - 1;
  m.logTerm = previousTerm;
  m.entries = entries;
  m.commit = core.log.commit;
  core.send(m);
  peer.sentEntries(entries.length, entriesBytes(entries));
  peer.sentCommit = core.log.commit;
}

/** The last entry that can be in a backlog, which the host sends from storage (ReplicaStart.catchUp). */
export function backlogEnd({ catchUp, log }: Core): number {
  return catchUp === undefined ? 0 : Math.min(log.commit, log.stableIndex);
}

function lacksCommitted(core: Core, peer: Progress): boolean {
  return peer.next <= backlogEnd(core);
}

/** Returns true if this leader's member can take a part of its backlog now. */
export function takesBacklog(core: Core, peer: Progress): boolean {
  if (core.leadership?.peers.find(peer.id) !== peer) return false;
  return peer.state === 'replicate' && !peer.inflights.full() && lacksCommitted(core, peer);
}

/** Sends committed entries if the member still lacks just these, and whatever may follow them. */
export function sendBacklog(core: Core, peer: Progress, entries: readonly LogEntry[]): void {
  if (!takesBacklog(core, peer)) return;
  const previousTerm = core.log.term(peer.next - 1);
  if (previousTerm !== null && entries[0]?.index === peer.next) sendAppend(core, peer, previousTerm, entries);
  fillWindow(core, peer);
}

/** Sends a snapshot to a follower that needs compacted entries (INV-13), if it was recently active. */
export function maybeSendSnapshot(core: Core, peer: Progress): boolean {
  if (!peer.recentActive) return false;
  const snapshot = core.log.snapshot();
  // A member would reject a snapshot taken before it was added, so wait for a newer one.
  if (snapshot === null || !isMember(snapshot.confState, peer.id)) return false;
  assert(snapshot.index > 0, 'raft: a snapshot has an index');
  peer.becomeSnapshot(snapshot.index);
  const m = core.message(MsgType.MsgSnap, peer.id, peer.session);
  m.snapshot = snapshot;
  core.send(m);
  return true;
}

/** Sends one append, perhaps an empty one, to every other member whose window is open. */
export function broadcastAppend(core: Core, leadership: Leadership): void {
  for (const peer of leadership.peers.all) if (peer.id !== core.id) maybeSendAppend(core, peer, true);
}

/** Sends appends to every other member until its in-flight window is full. */
export function fillWindows(core: Core, leadership: Leadership): void {
  for (const peer of leadership.peers.all) if (peer.id !== core.id) fillWindow(core, peer);
}

export function fillWindow(core: Core, peer: Progress): void {
  while (maybeSendAppend(core, peer, false));
}

/**
 * Sends a heartbeat to every other member, with the commit index capped at that member's match index. If
 * reads are waiting or the lease needs renewal, it also starts a read round. It never repeats an old round,
 * because members that joined since then count only for new rounds.
 */
export function broadcastHeartbeat(core: Core, leadership: Leadership): void {
  const { reads, peers } = leadership;
  const leaseBased = core.config.readOnlyOption === 'leaseBased';
  let context = 0;
  if (leaseBased || reads.hasWaiting) {
    reads.start(core.leaseStamp());
    if (leadership.ownTermCommitted) reads.assignRound(core.log.commit);
    context = reads.round;
  }
  for (const peer of peers.all) {
    if (peer.id === core.id) continue;
    const m = core.message(MsgType.MsgHeartbeat, peer.id, context);
    m.commit = Math.min(peer.match, core.log.commit);
    core.send(m);
    // Do not take the maximum with the old value, because earlier messages may have been lost.
    peer.sentCommit = m.commit;
  }
}

/**
 * Commits the highest entry that a quorum has on disk, if it is from the leader's term (INV-6). Returns true
 * if the commit index advanced.
 */
export function maybeCommit(core: Core, leadership: Leadership): boolean {
  const before = core.log.commit;
  if (!core.log.maybeCommit(leadership.peers.quorumMatch(), core.term)) return false;
  leadership.ownTermCommitted = true;
  const { pendingConfIndex } = leadership;
  const hasConfChange = pendingConfIndex > before && pendingConfIndex <= core.log.commit;
  // Otherwise the next append or heartbeat carries the commit index (see RaftSettings.eager).
  if (core.config.eager || hasConfChange) broadcastAppend(core, leadership);
  return true;
}
