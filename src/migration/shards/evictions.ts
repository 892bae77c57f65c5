import { sessionIdleMs } from '../../../store/limits.js';
import type { AgingReplica } from '../../../store/shard/apply_rules.js';
import type { EvictedIds, ForgottenSessions } from '../../../store/shard/forgotten_sessions.js';
import { SessionOwners } from '../../../store/shard/session_owners.js';
import type { ActiveSessions, EvictionRules } from '../../../store/shard/session_rules.js';
import type { SessionTable } from '../../../store/shard/session_table.js';
import { ownerTag } from '../../access/session_owner.js';
import { must } from '../../base/assert.js';
import { isWithinBound, nothingEvicted, raiseBound } from './eviction_bounds.js';
import { firstVersions } from './first_versions.js';

/*
 * Below cluster version 13, a full session table evicts the least recently used session of the user who has the most,
 * and remembers the highest evicted id of each user. An unknown session whose id is not above that id may have been
 * evicted:
 *
 * - A retry in such a session is `expired`, because the first attempt may have been applied.
 * - A first attempt is applied and recreates the session. The earlier history is lost, so any later retry
 *   that is not recorded is also `expired` (`droppedBefore`).
 *
 * Both rules apply only to the keys and sequences that an evicted session can have had (eviction_bounds.ts).
 *
 * Evictions outlive the raise of the version. One that is as old as an expiry cannot have lost a recent write, so it
 * then counts as an expiry (store/shard/forgotten_sessions.ts). Converting it sooner could apply a retry twice.
 */

/** Returns the least recently used session of the user with the most sessions, which the caller must remove. */
export function evictSession(forgotten: ForgottenSessions, sessions: ActiveSessions, version: number): number {
  const counts = new Map<number, number>();
  for (const id of sessions.keys()) counts.set(ownerTag(id), (counts.get(ownerTag(id)) ?? 0) + 1);
  const most = Math.max(...counts.values());
  let oldest = 0;
  let oldestIndex = 0;
  for (const [sessionId, session] of sessions) {
    if (counts.get(ownerTag(sessionId)) !== most) continue;
    if (oldest === 0) oldestIndex = session.lastIndex;
    if (session.lastIndex > oldestIndex) break;
    if (oldest === 0 || sessionId < oldest) oldest = sessionId;
    // Sessions with a rank are still in the order in which SessionTable.load() has put them.
    if (session.idleRank !== undefined) break;
  }
  const session = must(sessions.get(oldest), 'the evicted session');
  const { droppedUpTo, droppedBound } = forgotten.evicted ?? { droppedUpTo: [], droppedBound: nothingEvicted };
  forgotten.evicted = {
    droppedUpTo: new SessionOwners([...droppedUpTo, oldest]).droppedIds(),
    droppedBound: version < firstVersions.evictionBounds ? undefined : raiseBound(droppedBound, session),
  };
  return oldest;
}

export function mayHaveEvicted({ droppedUpTo }: EvictedIds, sessionId: number): boolean {
  return droppedUpTo.some((highest) => sessionId <= highest && ownerTag(sessionId) === ownerTag(highest));
}

export const evictionRules: EvictionRules = {
  mayHaveLost: (evicted, sessionId, sequence, keys) =>
    mayHaveEvicted(evicted, sessionId) && isWithinBound(evicted.droppedBound, sequence, keys),
  isWithinBound,
  markSession(evicted, sessionId, session) {
    session.droppedBefore = mayHaveEvicted(evicted, sessionId);
    if (session.droppedBefore) session.droppedBound = evicted.droppedBound;
  },
  age: ageEvictions,
};

/**
 * Turns the evictions that are dated up to `lastIndex` into expiries, and dates the undated ones with
 * `index`. A recreated session has its own date, so it recovers even if the shard never stops evicting.
 */
function ageEvictions(
  forgotten: ForgottenSessions,
  sessions: ActiveSessions,
  lastIndex: number,
  index: number,
): number[] {
  const evicted = must(forgotten.evicted, 'the evictions of a table');
  const areAllOld = (evicted.droppedIndex ?? Infinity) <= lastIndex;
  const changed: number[] = [];
  for (const [sessionId, session] of sessions) {
    if (!session.droppedBefore) continue;
    if (areAllOld || (session.droppedIndex ?? Infinity) <= lastIndex) {
      session.droppedBefore = false;
      session.droppedIndex = undefined;
      session.droppedBound = undefined;
      session.expiredBefore = true;
    } else if (session.droppedIndex === undefined) session.droppedIndex = index;
    else continue;
    changed.push(sessionId);
  }
  forgotten.evicted = areAllOld ? null : { ...evicted, droppedIndex: evicted.droppedIndex ?? index };
  // An eviction counts every id by its tag, even a hashed one.
  if (areAllOld) for (const sessionId of evicted.droppedUpTo) forgotten.noteExpired(sessionId, false);
  return changed;
}

/** Returns the lowest log index with which an eviction is dated, or Infinity if none is. */
export function findEvictionDates(table: SessionTable): { oldestIndex: number; hasUndated: boolean } {
  const recreated = [...table.rows()].flatMap(([, session]) => (session.droppedBefore ? session : []));
  const dates = [table.forgottenIds(), ...recreated].map(({ droppedIndex }) => droppedIndex ?? Infinity);
  return { oldestIndex: Math.min(...dates), hasUndated: dates.includes(Infinity) };
}

/** The applied index of each replica with evictions, and the monotonic time at which it was observed. */
const checkpoints = new WeakMap<AgingReplica, { readonly index: number; readonly atMs: number }>();

/** An eviction that was dated before a checkpoint is at least as old as that (store/shard/session_sweeper.ts). */
export function planAging(replica: AgingReplica, nowMs: number): number | null {
  const { oldestIndex, hasUndated } = findEvictionDates(replica.state.sessions);
  const checkpoint = checkpoints.get(replica);
  if (checkpoint === undefined || checkpoint.index < oldestIndex) {
    checkpoints.set(replica, { index: replica.applied.index, atMs: nowMs });
  } else if (nowMs - checkpoint.atMs >= sessionIdleMs) return checkpoint.index;
  return hasUndated ? 0 : null;
}
