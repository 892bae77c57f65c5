import { isMember, normalConfState } from '../confchange/conf_state.js';
import { stepOk, type Core } from '../core.js';
import { MsgType, none, type Message, type SnapshotMeta } from '../message.js';
import type { StepResult } from '../ready.js';
import { maybeSendSnapshot } from '../replication.js';
import type { Progress } from '../tracker/progress.js';
import { becomeFollower } from './transitions.js';

/*
 * A replica whose state machine has given up its state, but which has kept its log and its vote. To Raft it is a
 * replica that applies nothing and loses every append, so no guarantee changes.
 *
 * - It votes, and it campaigns, because its log may have committed entries that the rest of a majority lacks. As
 *   the leader it replicates that log, and its host hands the leadership over.
 * - It takes no entries and no commit index from a leader. Its log therefore gains no membership change. The host
 *   gives up a state only when all committed entries are applied, so the log has at most one unapplied change. The
 *   replica may thus always campaign with its configuration, like one that never learns of that change's commit.
 * - It requests a snapshot. One that is ahead of its log replaces the log as usual. Otherwise the log stays,
 *   because the entries after the snapshot may have been acknowledged.
 */

export function requestSnapshot(core: Core, leaderId: number): StepResult {
  if (core.isRegainingState) return stepOk;
  const request = core.message(MsgType.MsgAppResp, leaderId);
  request.reject = true;
  core.send(request);
  return stepOk;
}

/** No other rejection has index 0, because every log matches there. */
export function isSnapshotRequest({ reject, index }: Message): boolean {
  return reject && index === 0;
}

/** A request needs no replication session, because an outdated one only costs a snapshot. */
export function handleSnapshotRequest(core: Core, peer: Progress): StepResult {
  peer.recentActive = true;
  if (peer.state === 'snapshot') return stepOk;
  peer.restart();
  maybeSendSnapshot(core, peer);
  return stepOk;
}

export function beginRegainingState(core: Core, { index, term, confState }: SnapshotMeta): boolean {
  const { log } = core;
  if (!log.needsSnapshot || index <= log.applied || !log.matchesTerm(index, term)) return false;
  if (!isMember(confState, core.id)) return false;
  // Only a follower can skip membership changes.
  if (core.role !== 'follower') becomeFollower(core, core.term, none);
  core.isRegainingState = true;
  return true;
}

export function finishRegainingState(core: Core, { index, confState }: SnapshotMeta): void {
  const { log } = core;
  log.commitTo(index);
  log.appliedTo(index, 0);
  log.needsSnapshot = false;
  core.isRegainingState = false;
  core.conf = normalConfState(confState);
}
