import type { GroupStatus } from '../../src/consensus/host/host.js';
import type { GroupLog } from '../../src/consensus/log/segmented_group.js';
import { SafetyError } from './verdict.js';

export interface ObservedGroup {
  readonly groupId: number;
  status(): Pick<
    GroupStatus,
    'groupId' | 'replicaId' | 'role' | 'term' | 'leaderId' | 'commit' | 'firstIndex' | 'stableIndex'
  >;
}
export type ObservedLog = Pick<GroupLog, 'firstIndex' | 'lastIndex' | 'term'>;

/** A process that runs Raft groups. */
export interface RaftHost {
  readonly name: string;
  readonly multi: { groups(): Iterable<ObservedGroup> };
  readonly raftLog: { group(groupId: number): ObservedLog | undefined };
}

interface CommittedEntry {
  /** The term of the entry itself. */
  readonly term: number;
  /**
   * The lowest term in which a replica was observed to know that the entry is committed. It is at least the
   * term of the commit.
   */
  knownInTerm: number;
}

/** How much of one replica's log has already been checked. */
interface Seen {
  /** The committed entries up to this index have been compared. */
  committed: number;
  /** The entries up to this index, whose term was `matchedTerm`, have been compared with other logs. */
  matched: number;
  matchedTerm: number;
}

/**
 * Checks Raft's safety properties (Raft paper, figure 3) on every replica of every group, across restarts:
 *
 *   election safety         there is at most one leader per term
 *   log matching            entries with the same index and term have the same predecessor in all logs
 *   leader completeness     a committed entry is in the log of every later leader
 *   state machine safety    all replicas commit the same entry at each index
 */
export class RaftOracle {
  readonly #leaders = new Map<string, number>();
  /** The entry committed at an index, by group. */
  readonly #committed = new Map<number, Map<number, CommittedEntry>>();
  /** Term of the entry before (index, term), by group. */
  readonly #predecessors = new Map<number, Map<string, number>>();
  readonly #seen = new Map<string, Seen>();
  readonly #leadersByTerm = new Set<string>();

  observe(host: RaftHost): void {
    for (const group of host.multi.groups()) {
      const log = host.raftLog.group(group.groupId);
      if (log !== undefined) this.#observeGroup(host.name, group, log);
    }
  }

  #observeGroup(name: string, group: ObservedGroup, log: ObservedLog): void {
    const { groupId, role, term, leaderId, commit, replicaId, firstIndex, stableIndex } = group.status();
    if (leaderId !== 0) this.#noteLeader(groupId, term, leaderId);
    const key = `${name}/${groupId}/${replicaId}`;
    const seen = this.#seen.get(key) ?? { committed: 0, matched: 0, matchedTerm: 0 };
    this.#seen.set(key, seen);
    // While a snapshot is installed, the stored log still has the entries that the snapshot replaces.
    seen.committed = Math.max(seen.committed, firstIndex - 1);
    this.#checkCommitted(name, { groupId, term, commit: Math.min(commit, stableIndex) }, log, seen);
    this.#checkMatching(name, groupId, log, seen);
    const groupTerm = `${groupId}/${term}`;
    if (role === 'leader' && !this.#leadersByTerm.has(groupTerm)) {
      this.#leadersByTerm.add(groupTerm);
      this.#checkCompleteness(name, groupId, log, term);
    }
  }

  #noteLeader(groupId: number, term: number, leaderId: number): void {
    const key = `${groupId}/${term}`;
    const known = this.#leaders.get(key);
    if (known === undefined) this.#leaders.set(key, leaderId);
    else if (known !== leaderId) {
      throw new SafetyError(`election safety: group ${groupId} has leaders ${known} and ${leaderId} in term ${term}`);
    }
  }

  #checkCommitted(
    name: string,
    { groupId, term: knownInTerm, commit }: Pick<GroupStatus, 'groupId' | 'term' | 'commit'>,
    log: ObservedLog,
    seen: Seen,
  ): void {
    const committed = this.#mapOf(this.#committed, groupId);
    const upTo = Math.min(commit, log.lastIndex());
    for (let index = Math.max(seen.committed + 1, log.firstIndex()); index <= upTo; index++) {
      const term = log.term(index);
      if (typeof term !== 'number') continue;
      const known = committed.get(index);
      if (known === undefined) committed.set(index, { term, knownInTerm });
      else if (known.term === term) known.knownInTerm = Math.min(known.knownInTerm, knownInTerm);
      else {
        throw new SafetyError(
          `state machine safety: ${name} committed term ${term} at index ${index} of group ${groupId}, another replica term ${known.term}`,
        );
      }
    }
    seen.committed = Math.max(seen.committed, upTo);
  }

  #checkMatching(name: string, groupId: number, log: ObservedLog, seen: Seen): void {
    const predecessors = this.#mapOf(this.#predecessors, groupId);
    const last = log.lastIndex();
    // A truncated log is checked again from its start.
    const unchanged = seen.matched <= last && log.term(seen.matched) === seen.matchedTerm;
    for (let index = Math.max(unchanged ? seen.matched + 1 : 0, log.firstIndex()); index <= last; index++) {
      const [term, before] = [log.term(index), log.term(index - 1)];
      if (typeof term !== 'number' || typeof before !== 'number') continue;
      const key = `${index}/${term}`;
      const known = predecessors.get(key);
      if (known === undefined) predecessors.set(key, before);
      else if (known !== before) {
        throw new SafetyError(
          `log matching: before index ${index}, term ${term} of group ${groupId}, ${name} has term ${before}, another log ${known}`,
        );
      }
    }
    const lastTerm = log.term(last);
    seen.matched = last;
    seen.matchedTerm = typeof lastTerm === 'number' ? lastTerm : 0;
  }

  #checkCompleteness(name: string, groupId: number, log: ObservedLog, leaderTerm: number): void {
    for (const [index, { term, knownInTerm }] of this.#mapOf(this.#committed, groupId)) {
      // This leader need not have an old entry that a later leader committed. Compacted entries are
      // committed.
      if (knownInTerm >= leaderTerm || index < log.firstIndex()) continue;
      const own = index > log.lastIndex() ? 'nothing' : log.term(index);
      if (own !== term) {
        throw new SafetyError(
          `leader completeness: ${name} leads group ${groupId} in term ${leaderTerm} with ${own} at index ${index}, where term ${term} was committed`,
        );
      }
    }
  }

  #mapOf<K, V>(maps: Map<number, Map<K, V>>, groupId: number): Map<K, V> {
    let map = maps.get(groupId);
    if (map === undefined) {
      map = new Map();
      maps.set(groupId, map);
    }
    return map;
  }
}
