import { assert, must } from '../../../base/assert.js';
import { markReached } from '../../../base/coverage_marks.js';
import type { HardState } from '../../../raft/message.js';
import type { RaftLog } from '../../log/raft_log.js';
import type { GroupLog } from '../../log/segmented_group.js';
import type { GroupSpec } from '../host.js';

/**
 * A shard's log lacks entries that its engine state needs, so this replica has lost acknowledged data. It
 * must be removed and rebuilt from the other replicas.
 */
export class ReplicaDataLostError extends Error {
  override readonly name = 'ReplicaDataLostError';

  constructor(groupId: number, detail: string) {
    super(
      `shard ${String(groupId)} lost data on this store: ${detail}. ` +
        'Remove this replica and let the placement service create a new one, or restore the data directory',
    );
  }
}

interface PreparedLog {
  readonly log: GroupLog;
  /** Resolves when the records written here are durable. Later writes are ordered after them. */
  readonly synced: Promise<void>;
}

const zero: HardState = Object.freeze({ term: 0, vote: 0, commit: 0 });

/**
 * Reconciles a group's log with its applied position before its peer is created (INV-23, INV-27):
 *
 * - If the log marks the group as damaged, it throws ReplicaDataLostError.
 * - If the log has no record of the group, a bootstrapped or empty replica starts its log at the applied
 *   position. For any other replica, it throws ReplicaDataLostError.
 * - If the applied index is beyond the log or has a different term there, the process crashed between
 *   installing a snapshot and resetting the log, or as a leader that was ahead of its own sync (INV-28). The
 *   engine's state is committed in both cases, so it serves as a snapshot and the log is reset. The discarded
 *   entries are either covered by that state, or conflict with it and were never committed.
 * - If the applied index is before the start of the log, the entries in between are lost, and it throws
 *   ReplicaDataLostError.
 *
 * A reset preserves the term and vote, because other replicas rely on them (Raft §5.2).
 */
export function prepareLog(raftLog: RaftLog, spec: GroupSpec): PreparedLog {
  const { groupId, applied, bootstrap } = spec;
  assert(applied.index >= (bootstrap?.index ?? 0), 'a group begins at its bootstrap position');
  // A reset would clear the mark and hide the loss of votes and acknowledged entries (Raft §5.2, §5.4).
  if (raftLog.damaged.has(groupId)) throw new ReplicaDataLostError(groupId, 'its records in the Raft log are corrupt');
  const log = raftLog.group(groupId);
  if (log === undefined) {
    if (bootstrap === undefined ? applied.index > 0 : applied.index > bootstrap.index) {
      throw new ReplicaDataLostError(groupId, 'the Raft log has no record of it');
    }
    return reset(raftLog, groupId, applied, zero);
  }
  if (applied.index < log.firstIndex() - 1) {
    const from = String(applied.index + 1);
    const to = String(log.firstIndex() - 1);
    throw new ReplicaDataLostError(groupId, `entries ${from} to ${to} are neither applied nor in the Raft log`);
  }
  if (applied.index > log.lastIndex() || log.term(applied.index) !== applied.term) {
    markReached('log-restarts-at-engine');
    return reset(raftLog, groupId, applied, log.hardState ?? zero);
  }
  return { log, synced: Promise.resolve() };
}

function reset(raftLog: RaftLog, groupId: number, applied: GroupSpec['applied'], before: HardState): PreparedLog {
  const hardState: HardState = {
    term: Math.max(before.term, applied.term),
    vote: before.term >= applied.term ? before.vote : 0,
    // The log now ends here. The leader will resend any later commit index.
    commit: applied.index,
  };
  const { index, term } = applied;
  const synced = raftLog.write([{ kind: 'reset', groupId, index, term, hardState }]);
  return { log: must(raftLog.group(groupId), 'the newly created group'), synced };
}
