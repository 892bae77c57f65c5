import { isHashedSession } from '../../src/access/session_owner.js';
import { must } from '../../src/base/assert.js';
import type { EvictionBound, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { boundedEvictionVersion, hashedSessionVersion } from '../../src/model/cluster_version.js';
import { copyBound, isWithinBound, nothingEvicted, raiseBound } from './eviction_bounds.js';
import type { WriteKeys } from './key_watermarks.js';
import { SessionOwners } from './session_owners.js';
import { type ActiveSession, emptyRecord } from './session_record.js';

/** The highest id of each user's evicted sessions, and of each user's expired ones. */
export type ForgottenIds = Pick<
  SessionRecord,
  'droppedUpTo' | 'droppedIndex' | 'droppedBound' | 'expiredUpTo' | 'expiredHashedUpTo'
>;

/** The evictions that still affect recent retries. */
export interface EvictionDates {
  /** The lowest log index with which one is dated, or Infinity if none is. */
  readonly oldestIndex: number;
  readonly hasUndated: boolean;
}

type ActiveSessions = ReadonlyMap<number, ActiveSession>;

/**
 * What a session table (session_table.ts) may have forgotten, so that it applies no retry a second time.
 *
 * Below cluster version 13, a full table evicts the least recently used session of the user who has the most,
 * and remembers the highest evicted id of each user (session_owners.ts). An unknown session whose id is not
 * above that id may have been evicted:
 *
 * - A retry in such a session is `expired`, because the first attempt may have been applied.
 * - A first attempt is applied and recreates the session. The earlier history is lost, so any later retry
 *   that is not recorded is also `expired` (`droppedBefore`).
 *
 * Both rules apply only to the keys and sequences that an evicted session can have had (eviction_bounds.ts).
 *
 * Placement assigns increasing ids, so a new session is never mistaken for an evicted one. A client that
 * invents ids affects only the sessions of its own user.
 *
 * The sessions of idle clients expire through the log (session_sweeper.ts). Their highest ids are remembered
 * in the same way (`expiredBefore`), but separately, because they affect only late retries: the first attempt
 * of a retry with `isRecent` is too young to have been in an expired session. A client that writes rarely
 * thus keeps its safe retries.
 *
 * An eviction that is as old as an expiry cannot have lost a recent write either, so it then counts as one
 * (ageEvictions). Otherwise one burst of new sessions would cost all older ones their safe retries forever.
 * Clients need not change their session, which also orders their writes and names their transactions.
 */
export class ForgottenSessions {
  /** Null until the table has had a session. */
  #owners: SessionOwners | null = null;
  /** The highest expired id of each user. Null until a session has expired. */
  #expired: SessionOwners | null = null;
  /** A log index after the latest eviction, or undefined until ageEvictions() has dated it. */
  #droppedIndex: number | undefined;
  #droppedBound: EvictionBound | undefined;
  /** The highest expired id that ends in a hash. Such ids are above all others, and have no owner tag. */
  #expiredHashedUpTo: number | undefined;

  load(ids: ForgottenIds): void {
    if (ids.droppedUpTo.length > 0) this.#owners = new SessionOwners(ids.droppedUpTo);
    if (ids.expiredUpTo.length > 0) this.#expired = new SessionOwners(ids.expiredUpTo);
    this.#droppedIndex = ids.droppedIndex;
    this.#droppedBound = copyBound(ids.droppedBound);
    this.#expiredHashedUpTo = ids.expiredHashedUpTo;
  }

  toIds(): ForgottenIds {
    return {
      droppedUpTo: this.#owners?.droppedIds() ?? emptyRecord.droppedUpTo,
      droppedIndex: this.#droppedIndex,
      droppedBound: this.#droppedBound,
      expiredUpTo: this.#expired?.droppedIds() ?? emptyRecord.expiredUpTo,
      expiredHashedUpTo: this.#expiredHashedUpTo,
    };
  }

  /** Counts an active session for its user. */
  noteActive(sessionId: number): void {
    (this.#owners ??= new SessionOwners()).add(sessionId);
  }

  noteInactive(sessionId: number): void {
    this.#owners?.remove(sessionId);
  }

  noteExpired(sessionId: number, clusterVersion: number): void {
    if (clusterVersion >= hashedSessionVersion && isHashedSession(sessionId))
      this.#expiredHashedUpTo = Math.max(this.#expiredHashedUpTo ?? 0, sessionId);
    else (this.#expired ??= new SessionOwners()).noteDropped(sessionId);
  }

  mayHaveExpired(sessionId: number): boolean {
    if (sessionId <= (this.#expiredHashedUpTo ?? 0) && isHashedSession(sessionId)) return true;
    return this.#expired?.mayHaveDropped(sessionId) ?? false;
  }

  /** Whether the outcome of a write may have been lost with a session that is not active. */
  mayHaveLost(sessionId: number, sequence: number, isSafeFromExpiry: boolean, keys?: WriteKeys): boolean {
    if (!isSafeFromExpiry && this.mayHaveExpired(sessionId)) return true;
    return this.#mayHaveDropped(sessionId) && isWithinBound(this.#droppedBound, sequence, keys);
  }

  /** Tells a session that has just become active what evictions may have lost of it. */
  markEvicted(sessionId: number, session: ActiveSession): void {
    session.droppedBefore = this.#mayHaveDropped(sessionId);
    if (session.droppedBefore) session.droppedBound = this.#droppedBound;
  }

  /** Returns null if no eviction affects recent retries. */
  findEvictionDates(sessions: ActiveSessions): EvictionDates | null {
    // A session has `droppedBefore` only while the table has evicted ids.
    if (this.#owners?.hasDropped !== true) return null;
    let oldestIndex = this.#droppedIndex ?? Infinity;
    let hasUndated = this.#droppedIndex === undefined;
    for (const { droppedBefore, droppedIndex } of sessions.values()) {
      if (droppedIndex !== undefined) oldestIndex = Math.min(oldestIndex, droppedIndex);
      else hasUndated ||= droppedBefore;
    }
    return { oldestIndex, hasUndated };
  }

  /**
   * Turns the evictions that are dated up to `lastIndex` into expiries, and dates the undated ones with
   * `index`. A recreated session has its own date, so it recovers even if the shard never stops evicting.
   */
  ageEvictions(lastIndex: number, index: number, sessions: ActiveSessions, changed: (sessionId: number) => void): void {
    if (this.#owners?.hasDropped !== true) return;
    const areAllOld = (this.#droppedIndex ?? Infinity) <= lastIndex;
    for (const [sessionId, session] of sessions) {
      if (!session.droppedBefore) continue;
      if (areAllOld || (session.droppedIndex ?? Infinity) <= lastIndex) {
        session.droppedBefore = false;
        session.droppedIndex = undefined;
        session.droppedBound = undefined;
        session.expiredBefore = true;
      } else if (session.droppedIndex === undefined) session.droppedIndex = index;
      else continue;
      changed(sessionId);
    }
    this.#droppedIndex = areAllOld ? undefined : (this.#droppedIndex ?? index);
    if (!areAllOld) return;
    this.#droppedBound = undefined;
    for (const sessionId of this.#owners.takeDroppedIds())
      (this.#expired ??= new SessionOwners()).noteDropped(sessionId);
  }

  #mayHaveDropped(sessionId: number): boolean {
    return this.#owners?.mayHaveDropped(sessionId) ?? false;
  }

  /** Returns the least recently used session of the user with the most sessions, which the caller must remove. */
  evict(sessions: ActiveSessions, clusterVersion: number): number {
    const owners = must(this.#owners, 'the owner of a session');
    const evictionFilter = owners.evictionFilter();
    let oldest = 0;
    let oldestIndex = 0;
    for (const [sessionId, session] of sessions) {
      if (!evictionFilter(sessionId)) continue;
      if (oldest === 0) oldestIndex = session.lastIndex;
      if (session.lastIndex > oldestIndex) break;
      if (oldest === 0 || sessionId < oldest) oldest = sessionId;
      // Sessions with a rank are still in the order in which SessionTable.load() has put them.
      if (session.idleRank !== undefined) break;
    }
    const evicted = must(sessions.get(oldest), 'the evicted session');
    const bound = owners.hasDropped ? this.#droppedBound : nothingEvicted;
    this.#droppedBound = clusterVersion >= boundedEvictionVersion ? raiseBound(bound, evicted) : undefined;
    owners.noteDropped(oldest);
    this.#droppedIndex = undefined;
    return oldest;
  }
}
