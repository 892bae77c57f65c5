import { isHashedSession } from '../../src/access/session_owner.js';
import type { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { SessionOwners } from './session_owners.js';
import { copyBound, emptyRecord } from './session_record.js';

/** What a stored table says about its evictions. Only src/migration/shards/evictions.ts interprets it. */
export type EvictedIds = Pick<SessionRecord, 'droppedUpTo' | 'droppedIndex' | 'droppedBound'>;

export type ForgottenIds = EvictedIds & Pick<SessionRecord, 'expiredUpTo' | 'expiredHashedUpTo'>;

/**
 * What a session table (session_table.ts) may have forgotten, so that it applies no retry a second time.
 *
 * The sessions of idle clients expire through the log (session_sweeper.ts), and the table remembers the highest
 * expired id of each user (session_owners.ts). An unknown session whose id is not above that id may have expired:
 *
 * - A late retry in such a session is `expired`, because the first attempt may have been applied.
 * - A first attempt is applied and recreates the session. The earlier history is lost, so any late retry
 *   that is not recorded is also `expired` (`expiredBefore`).
 *
 * The first attempt of a retry with `isRecent` is too young to have been in an expired session. A client that writes
 * rarely thus keeps its safe retries. Placement assigns increasing ids, so a new session is never mistaken for an
 * expired one.
 */
export class ForgottenSessions {
  /** Null unless old rules have evicted sessions. */
  evicted: EvictedIds | null = null;
  /** The highest expired id of each user. Null until a session has expired. */
  #expired: SessionOwners | null = null;
  /** The highest expired id that ends in a hash. Such ids are above all others, and have no owner tag. */
  #expiredHashedUpTo: number | undefined;

  load({ droppedUpTo, droppedIndex, droppedBound, expiredUpTo, expiredHashedUpTo }: ForgottenIds): void {
    if (droppedUpTo.length > 0) {
      const highest = new SessionOwners(droppedUpTo).droppedIds();
      this.evicted = { droppedUpTo: highest, droppedIndex, droppedBound: copyBound(droppedBound) };
    }
    if (expiredUpTo.length > 0) this.#expired = new SessionOwners(expiredUpTo);
    this.#expiredHashedUpTo = expiredHashedUpTo;
  }

  toIds(): ForgottenIds {
    const { droppedUpTo, droppedIndex, droppedBound } = this.evicted ?? emptyRecord;
    return {
      droppedUpTo,
      droppedIndex,
      droppedBound,
      expiredUpTo: this.#expired?.droppedIds() ?? emptyRecord.expiredUpTo,
      expiredHashedUpTo: this.#expiredHashedUpTo,
    };
  }

  noteExpired(sessionId: number, isHashed = isHashedSession(sessionId)): void {
    if (isHashed) this.#expiredHashedUpTo = Math.max(this.#expiredHashedUpTo ?? 0, sessionId);
    else (this.#expired ??= new SessionOwners()).noteDropped(sessionId);
  }

  mayHaveExpired(sessionId: number): boolean {
    if (sessionId <= (this.#expiredHashedUpTo ?? 0) && isHashedSession(sessionId)) return true;
    return this.#expired?.mayHaveDropped(sessionId) ?? false;
  }
}
