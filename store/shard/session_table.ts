import { assert, must } from '../../src/base/assert.js';
import { markReached } from '../../src/base/coverage_marks.js';
import { countLeading } from '../../src/base/first_index.js';
import { appendCompact } from '../../src/base/short_list.js';
import { type EvictionBound, type Finding as StoredFinding, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { boundedEvictionVersion } from '../../src/model/cluster_version.js';
import type { MutationResult, WriteCommand } from '../../src/net/wire/kv_codec.js';
import { sessionResultsMax, sessionSequencesMax, shardSessionsMax } from '../limits.js';
import { copyBound, isWithinBound, nothingEvicted, raiseBound } from './eviction_bounds.js';
import { findWatermark, type WriteKeys } from './key_watermarks.js';
import { SessionOwners } from './session_owners.js';
import type { ClockRecord } from './shard_clock.js';

/**
 * Request deduplication for one shard. The table records which writes of each client session were applied, so
 * that a retried write is applied only once (INV-44; Raft thesis §6.3). It is part of the replicated state
 * (shard_state.ts). Eviction therefore uses no clock, and the age of a session is the log
 * index of its last use.
 *
 *   ackedBelow   the low watermark: every sequence below it has been acknowledged or forgotten
 *                (after a merge, some keys may have a higher one: session_merge.ts)
 *   applied      sequences at or above the watermark that were applied
 *   refused      sequences at or above the watermark that were not applied and must never be
 *
 * - A write below the watermark is `expired`. Its client has received a response or given up, so this is a
 *   delayed attempt, which must not overwrite later writes.
 * - A compare-and-swap that failed once is always refused. Its client may have seen the failure, so a delayed
 *   attempt must not succeed.
 *
 * A sequence identifies one set of mutations, which is applied atomically. If a split separates the keys of a
 * write with an unknown outcome, each part gets its own sequence and lists the original one in `partOf`. A
 * part is a duplicate if the original was applied before the split. Otherwise, applying the part marks the
 * original as refused. A merge thus does not need to know which shard a sequence came from
 * (session_merge.ts).
 *
 * The table is bounded. It evicts the least recently used session of the user who has the most sessions, and
 * remembers the highest evicted id of each user (session_owners.ts). An unknown session whose id is not above
 * that id may have been evicted:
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
 *
 * A retry gets the response of the first attempt. The table therefore keeps the revision of each applied
 * write, and its mutation results if the client requested them.
 *
 * The table assumes that an attempt without `retry` is the first to arrive. To violate this, the network
 * would have to delay a first attempt until its retry has been applied and the session has been evicted or
 * has expired. The write would then be applied twice.
 */
type WriteVerdict = 'apply' | 'duplicate' | 'refused' | 'expired';

/** The highest id of each user's evicted sessions, and of each user's expired ones. */
export type ForgottenIds = Pick<SessionRecord, 'droppedUpTo' | 'droppedIndex' | 'droppedBound' | 'expiredUpTo'>;

/** The evictions that still affect recent retries. */
export interface EvictionDates {
  /** The lowest log index with which one is dated, or Infinity if none is. */
  readonly oldestIndex: number;
  readonly hasUndated: boolean;
}

/** A session's row without the fields that only other rows use, to save memory across many sessions. */
interface Session extends Omit<
  SessionRecord,
  keyof ClockRecord | 'droppedUpTo' | 'expiredUpTo' | 'mayExpire' | 'history' | 'rollbacks' | 'timelines'
> {
  reports: { readonly sequence: number; readonly findings: MutationResult[] }[];
}

/** The fields of a write that deduplication uses. */
export type SessionWrite = Omit<WriteCommand, 'mutations' | 'checks'>;

/** A row of a shard's state. The id of a session's row is the session id. */
export type ShardStateRow = readonly [rowId: number, record: SessionRecord];

/** A row to write, or to delete if the record is null. */
export type RowChange = readonly [rowId: number, record: SessionRecord | null];

export interface SessionLimits {
  readonly sessions: number;
  readonly sequences: number;
}

/** The result of an applied write. */
export interface AppliedWrite {
  readonly revision: number;
  /** One result per mutation, if the client requested them. */
  readonly findings: readonly MutationResult[];
}

const defaultLimits: SessionLimits = { sessions: shardSessionsMax, sequences: sessionSequencesMax };
/** Shared by all shards without sessions: ten thousand empty maps would waste heap. Never written to. */
const noSessions = new Map<number, Session>();
const noMutationResults: readonly MutationResult[] = [];
const undated = { droppedIndex: undefined } as const;
/** The default record. Its empty lists are shared too. */
export const emptyRecord = { ...SessionRecord.create(), reports: [] } satisfies SessionRecord;

/** The number of a client's full windows that a session holds. With two, a merge loses no outcome. */
export function countKeptWindows(clusterVersion: number): number {
  return clusterVersion >= boundedEvictionVersion ? 2 : 1;
}

export class SessionTable {
  /** The sessions are ordered by lastIndex, so the least recently used one is first. */
  #sessions = noSessions;
  /** The id of the most recently used session, or 0 if it is unknown. */
  #newest = 0;
  /** Sessions whose rows must be written, or null if there are none. */
  #dirty: Set<number> | null = null;
  readonly #limits: SessionLimits;
  /** Null until the table has had a session. */
  #owners: SessionOwners | null = null;
  /** The highest expired id of each user. Null until a session has expired. */
  #expired: SessionOwners | null = null;
  /** A log index after the latest eviction, or undefined until ageEvictions() has dated it. */
  #droppedIndex: number | undefined;
  #droppedBound: EvictionBound | undefined;

  constructor(limits: SessionLimits = defaultLimits) {
    this.#limits = limits;
  }

  /** A table from the rows of its sessions, in any order. */
  static load(rows: Iterable<ShardStateRow>, forgotten: ForgottenIds, limits?: SessionLimits): SessionTable {
    const table = new SessionTable(limits);
    if (forgotten.droppedUpTo.length > 0) table.#owners = new SessionOwners(forgotten.droppedUpTo);
    if (forgotten.expiredUpTo.length > 0) table.#expired = new SessionOwners(forgotten.expiredUpTo);
    table.#droppedIndex = forgotten.droppedIndex;
    table.#droppedBound = copyBound(forgotten.droppedBound);
    for (const [sessionId, record] of [...rows].sort(compareUse)) table.#begin(sessionId, record);
    return table;
  }

  /**
   * Copies the table for the new shard of a split. That shard has its own log, so all sessions get
   * `firstIndex` as their last use, and evictions lose their dates.
   */
  copyFor(firstIndex: number, clusterVersion = 0): SessionTable {
    const rows = this.exportRows(clusterVersion).map(
      ([id, row]) => [id, { ...row, ...undated, lastIndex: firstIndex }] as const,
    );
    return SessionTable.load(rows, { ...this.forgottenIds(), ...undated }, this.#limits);
  }

  /** Returns the rows for another log, in which their ranks keep the order of use. */
  exportRows(clusterVersion: number): ShardStateRow[] {
    const rows = [...this.rows()];
    if (clusterVersion < boundedEvictionVersion) return rows;
    return rows.sort(compareUse).map(([id, row], at) => [id, { ...row, idleRank: rows.length - at }]);
  }

  /** Decides whether to apply a write. Session id 0 means no session, and such writes are always applied. */
  deduplicate({ sessionId, sequence, retry, isRecent = false, partOf }: SessionWrite, keys?: WriteKeys): WriteVerdict {
    if (sessionId === 0) return 'apply';
    const session = this.#sessions.get(sessionId);
    if (session === undefined) {
      const mayBeDropped =
        this.#mayHaveDropped(sessionId) &&
        [sequence, ...partOf].some((one) => isWithinBound(this.#droppedBound, one, keys));
      const mayBeForgotten = retry && (mayBeDropped || (!isRecent && this.#mayHaveExpired(sessionId)));
      return mayBeForgotten ? 'expired' : 'apply';
    }
    const watermark = findWatermark(session, keys);
    for (const whole of partOf) {
      const verdict = deduplicateIn(session, watermark, whole, mayHaveForgotten(session, whole, isRecent, keys));
      if (verdict === 'duplicate' || verdict === 'expired') return verdict;
    }
    return deduplicateIn(session, watermark, sequence, retry && mayHaveForgotten(session, sequence, isRecent, keys));
  }

  /** Whether the table has recorded that a write was applied or refused. */
  hasOutcome(sessionId: number, sequence: number): boolean {
    const session = this.#sessions.get(sessionId);
    return session !== undefined && (has(session.applied, sequence) || has(session.refused, sequence));
  }

  /** Returns the result of the first attempt of a write that deduplicate() found to be a duplicate. */
  toAppliedWrite({ sessionId, sequence, partOf }: SessionWrite): AppliedWrite {
    const session = must(this.#sessions.get(sessionId), 'the session of a duplicate');
    for (const one of [sequence, ...partOf]) {
      const at = findIndex(session.applied, one);
      if (session.applied[at] !== one) continue;
      const findings = session.reports.find((report) => report.sequence === one)?.findings ?? noMutationResults;
      return { revision: session.revisions[at] ?? 0, findings };
    }
    throw new Error('the session table has no result for a duplicate write');
  }

  /** Records the result of a write at a log index. `outcome` is null if one of its conditions failed. */
  record(write: SessionWrite, index: number, outcome: AppliedWrite | null, clusterVersion = 0): void {
    const { sessionId } = write;
    if (sessionId === 0) return;
    let session = this.#sessions.get(sessionId);
    if (session === undefined) {
      const droppedBefore = this.#mayHaveDropped(sessionId);
      const expiredBefore = this.#mayHaveExpired(sessionId) || undefined;
      session = this.#begin(sessionId, { ...emptyRecord, lastIndex: index, droppedBefore, expiredBefore });
      if (droppedBefore) session.droppedBound = this.#droppedBound;
    } else {
      assert(index >= session.lastIndex, 'log indexes of one shard do not go back');
      if (sessionId !== this.#newest) {
        this.#sessions.delete(sessionId);
        this.#put(sessionId, session);
      }
    }
    session.lastIndex = index;
    session.idleRank = undefined;
    const sequencesMax = this.#limits.sequences * countKeptWindows(clusterVersion);
    raiseWatermark(session, write.ackedBelow);
    for (const whole of write.partOf) this.#note(session, session.refused, whole, sequencesMax);
    if (outcome === null) this.#note(session, session.refused, write.sequence, sequencesMax);
    else this.#noteApplied(session, write.sequence, outcome, sequencesMax);
    this.#changed(sessionId);
    if (this.#sessions.size > this.#limits.sessions) this.#evict(clusterVersion);
  }

  /** The log index at which the least recently used session was last used, or null if there is none. */
  get oldestUse(): number | null {
    const [oldest] = this.#sessions.values();
    return oldest?.lastIndex ?? null;
  }

  /** Drops the sessions that have not been used after a log index. */
  expire(lastIndex: number): void {
    for (const [sessionId, session] of this.#sessions) {
      if (session.lastIndex > lastIndex) return;
      this.#sessions.delete(sessionId);
      if (sessionId === this.#newest) this.#newest = 0;
      this.#owners?.remove(sessionId);
      (this.#expired ??= new SessionOwners()).noteDropped(sessionId);
      this.#changed(sessionId);
    }
    this.#sessions = noSessions;
  }

  /** Returns null if no eviction affects recent retries. */
  findEvictionDates(): EvictionDates | null {
    // A session has `droppedBefore` only while the table has evicted ids.
    if (this.#owners?.hasDropped !== true) return null;
    let oldestIndex = this.#droppedIndex ?? Infinity;
    let hasUndated = this.#droppedIndex === undefined;
    for (const { droppedBefore, droppedIndex } of this.#sessions.values()) {
      if (droppedIndex !== undefined) oldestIndex = Math.min(oldestIndex, droppedIndex);
      else hasUndated ||= droppedBefore;
    }
    return { oldestIndex, hasUndated };
  }

  /**
   * Turns the evictions that are dated up to `lastIndex` into expiries, and dates the undated ones with
   * `index`. A recreated session has its own date, so it recovers even if the shard never stops evicting.
   */
  ageEvictions(lastIndex: number, index: number): void {
    if (this.#owners?.hasDropped !== true) return;
    const areAllOld = (this.#droppedIndex ?? Infinity) <= lastIndex;
    for (const [sessionId, session] of this.#sessions) {
      if (!session.droppedBefore) continue;
      if (areAllOld || (session.droppedIndex ?? Infinity) <= lastIndex) {
        session.droppedBefore = false;
        session.droppedIndex = undefined;
        session.droppedBound = undefined;
        session.expiredBefore = true;
      } else if (session.droppedIndex === undefined) session.droppedIndex = index;
      else continue;
      this.#changed(sessionId);
    }
    this.#droppedIndex = areAllOld ? undefined : (this.#droppedIndex ?? index);
    if (!areAllOld) return;
    this.#droppedBound = undefined;
    for (const sessionId of this.#owners.takeDroppedIds())
      (this.#expired ??= new SessionOwners()).noteDropped(sessionId);
  }

  #mayHaveExpired(sessionId: number): boolean {
    return this.#expired?.mayHaveDropped(sessionId) ?? false;
  }

  #noteApplied(session: Session, sequence: number, { revision, findings }: AppliedWrite, sequencesMax: number): void {
    if (sequence < session.ackedBelow) return;
    insert(session.revisions, findIndex(session.applied, sequence), revision);
    if (findings.length > 0)
      session.reports = appendCompact(session.reports, { sequence, findings: copyResults(findings) });
    this.#note(session, session.applied, sequence, sequencesMax);
    if (findings.length > 0) boundReports(session);
  }

  #note(session: Session, list: number[], sequence: number, sequencesMax: number): void {
    if (sequence < session.ackedBelow) return;
    const at = findIndex(list, sequence);
    if (list[at] !== sequence) insert(list, at, sequence);
    const surplus = list.length - sequencesMax;
    if (surplus > 0) raiseWatermark(session, (list[surplus - 1] ?? 0) + 1);
  }

  /** Adds a session. It copies the lists of the record, because decoded arrays have spare capacity. */
  #begin(sessionId: number, record: SessionRecord): Session {
    const { ackedBelow, lastIndex, droppedBefore, reports, keyWatermarks } = record;
    const session: Session = {
      ackedBelow,
      applied: [...record.applied],
      revisions: [...record.revisions],
      refused: [...record.refused],
      reports:
        reports.length === 0 ? emptyRecord.reports : reports.map((r) => ({ ...r, findings: copyResults(r.findings) })),
      lastIndex,
      droppedBefore,
      droppedIndex: record.droppedIndex,
      droppedBound: copyBound(record.droppedBound),
      idleRank: record.idleRank,
      expiredBefore: record.expiredBefore,
      // The keys are copied, because they may be views of a row.
      keyWatermarks:
        keyWatermarks.length === 0
          ? emptyRecord.keyWatermarks
          : keyWatermarks.map((one) => ({ ...one, startKey: Buffer.from(one.startKey) })),
    };
    if (this.#sessions === noSessions) this.#sessions = new Map();
    (this.#owners ??= new SessionOwners()).add(sessionId);
    this.#put(sessionId, session);
    return session;
  }

  #put(sessionId: number, session: Session): void {
    this.#sessions.set(sessionId, session);
    this.#newest = sessionId;
  }

  #changed(sessionId: number): void {
    this.#dirty ??= new Set();
    this.#dirty.add(sessionId);
  }

  /** The rows that changed since the last call. Encode them before the table changes. */
  takeChanges(): RowChange[] {
    const changes: RowChange[] = [];
    for (const sessionId of this.#dirty ?? []) {
      const session = this.#sessions.get(sessionId);
      changes.push([sessionId, session === undefined ? null : toRecord(session)]);
    }
    this.#dirty = null;
    return changes;
  }

  *rows(): IterableIterator<ShardStateRow> {
    for (const [sessionId, session] of this.#sessions) yield [sessionId, toRecord(session)];
  }

  forgottenIds(): ForgottenIds {
    return {
      droppedUpTo: this.#owners?.droppedIds() ?? emptyRecord.droppedUpTo,
      droppedIndex: this.#droppedIndex,
      droppedBound: this.#droppedBound,
      expiredUpTo: this.#expired?.droppedIds() ?? emptyRecord.expiredUpTo,
    };
  }

  #mayHaveDropped(sessionId: number): boolean {
    return this.#owners?.mayHaveDropped(sessionId) ?? false;
  }

  /** Evicts the least recently used session of the user with the most sessions (compareUse). */
  #evict(clusterVersion: number): void {
    const owners = must(this.#owners, 'the owner of a session');
    const evictionFilter = owners.evictionFilter();
    let oldest = 0;
    let oldestIndex = 0;
    for (const [sessionId, session] of this.#sessions) {
      if (!evictionFilter(sessionId)) continue;
      if (oldest === 0) oldestIndex = session.lastIndex;
      if (session.lastIndex > oldestIndex) break;
      if (oldest === 0 || sessionId < oldest) oldest = sessionId;
      // Sessions with a rank are still in the order in which load() has put them.
      if (session.idleRank !== undefined) break;
    }
    const evicted = must(this.#sessions.get(oldest), 'the evicted session');
    const bound = owners.hasDropped ? this.#droppedBound : nothingEvicted;
    this.#droppedBound = clusterVersion >= boundedEvictionVersion ? raiseBound(bound, evicted) : undefined;
    this.#sessions.delete(oldest);
    if (oldest === this.#newest) this.#newest = 0;
    owners.remove(oldest);
    owners.noteDropped(oldest);
    this.#droppedIndex = undefined;
    this.#changed(oldest);
  }
}

/** The record shares the session's lists. Fields are listed because a spread costs microseconds per write. */
function toRecord(session: Session): SessionRecord {
  const { ackedBelow, applied, revisions, refused, reports, lastIndex, droppedBefore } = session;
  const { clock, timeMs, timeEpoch, mayExpire, droppedUpTo } = emptyRecord;
  return {
    ackedBelow,
    applied,
    revisions,
    refused,
    reports,
    lastIndex,
    droppedBefore,
    droppedIndex: session.droppedIndex,
    droppedBound: session.droppedBound,
    idleRank: session.idleRank,
    expiredBefore: session.expiredBefore,
    expiredUpTo: emptyRecord.expiredUpTo,
    clock,
    timeMs,
    timeEpoch,
    mayExpire,
    droppedUpTo,
    history: undefined,
    timelines: emptyRecord.timelines,
    rollbacks: emptyRecord.rollbacks,
    keyWatermarks: session.keyWatermarks,
  };
}

/** Copies, because a counter may be a view of its log entry or row and would keep that in memory. */
function copyResults(findings: readonly StoredFinding[]): MutationResult[] {
  return findings.map(({ found, counter, expiresAtMs }) => {
    const copy = { found, counter: Buffer.from(counter) };
    return expiresAtMs === undefined ? copy : { ...copy, expiresAtMs };
  });
}

/** Sorts the least recently used session first. */
function compareUse([aId, a]: ShardStateRow, [bId, b]: ShardStateRow): number {
  return a.lastIndex - b.lastIndex || (b.idleRank ?? 0) - (a.idleRank ?? 0) || aId - bId;
}

function mayHaveForgotten(session: Session, sequence: number, isRecent: boolean, keys?: WriteKeys): boolean {
  if (!isRecent && session.expiredBefore === true) return true;
  return session.droppedBefore && isWithinBound(session.droppedBound, sequence, keys);
}

function deduplicateIn(session: Session, watermark: number, sequence: number, mayBeForgotten: boolean): WriteVerdict {
  if (sequence < watermark) return 'expired';
  if (has(session.applied, sequence)) {
    markReached('write-deduplicated');
    return 'duplicate';
  }
  if (has(session.refused, sequence)) return 'refused';
  return mayBeForgotten ? 'expired' : 'apply';
}

function raiseWatermark(session: Session, watermark: number): void {
  if (watermark <= session.ackedBelow) return;
  session.ackedBelow = watermark;
  if (findWatermark(session) === watermark) session.keyWatermarks = emptyRecord.keyWatermarks;
  const forgotten = findIndex(session.applied, watermark);
  if (forgotten > 0) {
    dropFirst(session.applied, forgotten);
    dropFirst(session.revisions, forgotten);
    if (session.reports.length > 0) session.reports = session.reports.filter(({ sequence }) => sequence >= watermark);
  }
  dropFirst(session.refused, findIndex(session.refused, watermark));
}

/** Enforces the limit on stored results by raising the low watermark past the oldest ones. */
function boundReports(session: Session): void {
  const { reports } = session;
  let left = sessionResultsMax;
  let watermark = 0;
  for (let at = reports.length - 1; at >= 0; at--) {
    const { sequence, findings } = must(reports[at], 'a report');
    left -= findings.length;
    if (left < 0) watermark = Math.max(watermark, sequence + 1);
  }
  // Clients choose their sequences, and a watermark above the largest safe integer could not be encoded.
  watermark = Math.min(watermark, Number.MAX_SAFE_INTEGER);
  raiseWatermark(session, watermark);
}

/** Avoids splice() where possible, because it always allocates an array of the removed items. */
function dropFirst(list: number[], count: number): void {
  if (count === 1) list.shift();
  else if (count > 1) list.splice(0, count);
}

function insert(list: number[], at: number, value: number): void {
  if (at === list.length) list.push(value);
  else list.splice(at, 0, value);
}

function has(list: readonly number[], requested: number): boolean {
  return list[findIndex(list, requested)] === requested;
}

/** Returns the insertion index of a number in a sorted list. Appends are common, so the end is tried first. */
function findIndex(list: readonly number[], requested: number): number {
  const last = list.at(-1);
  if (last === undefined || last < requested) return list.length;
  return countLeading(list, (one) => one < requested);
}
