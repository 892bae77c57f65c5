import { decodeConfChange, type ConfChange } from './confchange/conf_change.js';
import { isJoint, isMember } from './confchange/conf_state.js';
import type { Core, Leadership } from './core.js';
import { emptyBuffer, EntryType, none, type LogEntry } from './message.js';
import type { ProposalRejection } from './ready.js';
import { broadcastAppend } from './replication.js';

/* Validates proposals and appends them to the leader's log. */

/** An entry that has no index or term yet. */
type ProposedEntry = Pick<LogEntry, 'type' | 'data'>;

/** The reason why a membership change would be rejected. */
export type ConfChangeRejection = 'pending' | 'joint' | 'notJoint';

/** Appends the entries to the leader's log. Returns null on success, or the reason for rejecting them. */
export function proposeAsLeader(
  core: Core,
  leadership: Leadership,
  proposed: readonly ProposedEntry[],
): ProposalRejection | null {
  const bytes = proposed.reduce((sum, { data }) => sum + data.length, 0);
  const rejection = checkProposal(core, leadership, bytes);
  if (rejection !== null) return rejection;
  for (const { type, data } of screenConfChanges(core, leadership, proposed)) {
    appendAsLeader(core, leadership, type, data);
  }
  announceAppended(core, leadership);
  return null;
}

/** The fast path of proposeAsLeader() for a single normal entry. */
export function proposeDataAsLeader(core: Core, leadership: Leadership, data: Buffer): ProposalRejection | null {
  const rejection = checkProposal(core, leadership, data.length);
  if (rejection !== null) return rejection;
  appendAsLeader(core, leadership, EntryType.EntryNormal, data);
  announceAppended(core, leadership);
  return null;
}

/** The byte limit does not apply to empty entries, or when nothing else is uncommitted (INV-63). */
function checkProposal(core: Core, leadership: Leadership, bytes: number): ProposalRejection | null {
  if (!isMember(core.conf, core.id)) return 'notMember';
  if (leadership.transferee !== none) return 'transferring';
  const { uncommittedBytes } = leadership;
  const hasCapacity = bytes === 0 || uncommittedBytes === 0;
  return hasCapacity || uncommittedBytes + bytes <= core.config.maxUncommittedEntriesSize ? null : 'busy';
}

/** Appends one entry. The caller must then call acknowledgeToSelf(). */
export function appendAsLeader(core: Core, leadership: Leadership, type: EntryType, data: Buffer): void {
  core.log.append({ term: core.term, index: core.log.lastIndex() + 1, type, data });
  leadership.uncommittedBytes += data.length;
}

/** The leader counts toward the quorum only once its own entries are durable (thesis §10.2.1). */
export function acknowledgeToSelf(core: Core): void {
  core.acknowledge(core.id, core.log.lastIndex(), 0);
}

function announceAppended(core: Core, leadership: Leadership): void {
  acknowledgeToSelf(core);
  if (core.config.eager) broadcastAppend(core, leadership);
  else leadership.appendsDue = true;
}

/** Replaces each rejected membership change with an empty entry, so the other entries keep their indexes. */
function screenConfChanges(
  core: Core,
  leadership: Leadership,
  proposed: readonly ProposedEntry[],
): readonly ProposedEntry[] {
  if (proposed.every((entry) => entry.type === EntryType.EntryNormal)) return proposed;
  const first = core.log.lastIndex() + 1;
  return proposed.map((entry, i) => {
    if (entry.type === EntryType.EntryNormal) return entry;
    const change = decodeConfChange(entry.data);
    const isAccepted =
      change !== null &&
      (core.config.disableConfChangeValidation || checkConfChange(core, leadership, change) === null);
    if (!isAccepted) return { type: EntryType.EntryNormal, data: emptyBuffer };
    leadership.pendingConfIndex = first + i;
    return entry;
  });
}

/**
 * Only one change may be pending at a time (thesis §4.1; INV-9). In a joint configuration, the only valid
 * change is to leave it.
 */
export function checkConfChange(core: Core, leadership: Leadership, change: ConfChange): ConfChangeRejection | null {
  const leaves = change.changes.length === 0;
  if (leadership.pendingConfIndex > core.log.applied) return 'pending';
  if (isJoint(core.conf) && !leaves) return 'joint';
  if (!isJoint(core.conf) && leaves) return 'notJoint';
  return null;
}
