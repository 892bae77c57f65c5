import { assert, must } from '../../base/assert.js';
import type { HardState } from '../../raft/message.js';
import type { RaftLog } from '../../raftlog/raft_log.js';
import type { GroupLog } from '../../raftlog/segmented_group.js';
import type { GroupSpec } from '../host.js';

/**
 * The log of a shard lacks entries that its engine state needs: acknowledged data of this replica is lost.
 * The replica must be removed and made again from the others.
 */
export class ReplicaDataLostError extends Error {
  override readonly name = 'ReplicaDataLostError';

  constructor(groupId: number, detail: string) {
    super(
      `shard ${String(groupId)} lost data on this store: ${detail}. Remove this replica and let the placement service create a new one, or restore the data directory`,
    );
  }
}

interface PreparedLog {
  readonly log: GroupLog;
  /** Resolves when the records written here are synced. Later writes wait for that (RaftLog.write). */
  readonly synced: Promise<void>;
}

const zero: HardState = Object.freeze({ term: 0, vote: 0, commit: 0 });

/**
 * Makes a group's log and its applied position agree before its peer is made (INV-23, INV-27):
 *
 *     the log marks the group as damaged    ReplicaDataLostError
 *     the log does not know the group       for a bootstrap or a new, empty replica: the log begins at the
 *                                           applied position
 *     applied is beyond the log's end,      a crash came after a snapshot was installed and before the log's
 *     or has another term there             reset: reset the log now. The dropped entries were below the
 *                                           snapshot, or in conflict with it and never committed
 *     applied is below the log's begin      entries in between are lost: ReplicaDataLostError
 *     otherwise                             nothing to do
 *
 * A reset keeps term and vote: they are promises to other replicas (Raft §5.2).
 */
export function prepareLog(raftLog: RaftLog, spec: GroupSpec): PreparedLog {
  const { groupId, applied, bootstrap } = spec;
  assert(applied.index >= (bootstrap?.index ?? 0), 'a group begins at its bootstrap position');
  // A reset would clear the mark. Then nobody would know that votes and acknowledged entries were lost (Raft
  // §5.2, §5.4).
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
    return reset(raftLog, groupId, applied, log.hardState ?? zero);
  }
  return { log, synced: Promise.resolve() };
}

function reset(raftLog: RaftLog, groupId: number, applied: GroupSpec['applied'], before: HardState): PreparedLog {
  const hardState: HardState = {
    term: Math.max(before.term, applied.term),
    vote: before.term >= applied.term ? before.vote : 0,
    // The log ends here now. What was committed beyond it is learned again from the leader.
    commit: applied.index,
  };
  const { index, term } = applied;
  const synced = raftLog.write([{ kind: 'reset', groupId, index, term, hardState }]);
  return { log: must(raftLog.group(groupId), 'the group that was just made'), synced };
}
