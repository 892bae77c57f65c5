import type { ConfState } from '../../raft/message.js';
import { majorityIndex } from '../../raft/quorum/majority.js';
import type { ReplicaLog } from './stopped_log.js';

/**
 * Decides how much of a Raft group's log was committed, from the logs of its stopped replicas.
 *
 * The recorded commit indexes are not enough. A leader acknowledges a write as soon as a majority has synced
 * it, and may be killed before any replica has recorded that. An entry therefore counts as committed unless
 * the logs prove that no majority had it. A replica whose log is absent or corrupt may have had any entry.
 *
 * The entries come from the most up-to-date log (Raft §5.4.1). If a majority of the logs is present, that log
 * has every committed entry, and the group could have committed the chosen ones after a restart.
 */
export interface CommitPoint {
  /** The last entry to apply. */
  readonly index: number;
  /** True if the absent replicas are a majority, and so may have committed entries that no log here has. */
  readonly mayBeBehind: boolean;
  /** Returns the last index that a replica can apply from its own log. */
  indexIn(log: ReplicaLog): number;
}

/**
 * `logs` are keyed by replica id, and there is at least one. `conf` is the latest applied configuration.
 * `neverRan` tells whether a replica without a log is known not to have been created.
 */
export function findCommitPoint(
  logs: ReadonlyMap<number, ReplicaLog>,
  conf: ConfState,
  neverRan: (replicaId: number) => boolean = () => false,
): CommitPoint {
  const all = [...logs.values()];
  const best = all.reduce((a, b) => ((a.last.term - b.last.term || a.last.index - b.last.index) >= 0 ? a : b));
  const mayHaveUpTo = (replicaId: number): number => {
    const log = logs.get(replicaId);
    return log?.isIntact === true ? lastCommonIndex(log, best) : Infinity;
  };
  const mayHaveAcknowledged = (replicaId: number): number =>
    !logs.has(replicaId) && neverRan(replicaId) ? 0 : mayHaveUpTo(replicaId);
  const halves = [conf.voters, conf.votersOutgoing].filter((voters) => voters.length > 0);
  const onMajority = Math.min(...halves.map((voters) => majorityIndex(voters.map(mayHaveUpTo))));
  const index = Math.max(Math.min(onMajority, best.last.index), ...all.map(({ commit }) => commit));
  return {
    index,
    mayBeBehind: halves.some((voters) => majorityIndex(voters.map(mayHaveAcknowledged)) === Infinity),
    indexIn: (log) => Math.min(index, lastCommonIndex(log, best)),
  };
}

/** Two logs that agree on an entry's term agree on everything before it (Raft §5.3). */
function lastCommonIndex(log: ReplicaLog, best: ReplicaLog): number {
  for (let index = Math.min(log.last.index, best.last.index); index > log.commit; index--) {
    if (log.termAt(index) === best.termAt(index)) return index;
  }
  return log.commit;
}
