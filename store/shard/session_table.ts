import { isHashedSession } from '../../src/access/session_owner.js';
import { assert, must } from '../../src/base/assert.js';
import { markReached } from '../../src/base/coverage_marks.js';
import { countLeading } from '../../src/base/first_index.js';
import { appendCompact } from '../../src/base/short_list.js';
import type { EvictionBound, Finding as StoredFinding, KeptRejection } from '../../src/gen/skerry/v1/kv.js';
import { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import {
  boundedEvictionVersion,
  hashedSessionVersion,
  sessionArchiveVersion,
} from '../../src/model/cluster_version.js';
import type { MutationResult, WriteCommand } from '../../src/net/wire/kv_codec.js';
import { sessionResultsMax, sessionSequencesMax, shardSessionsMax } from '../limits.js';
import { copyBound, isWithinBound, nothingEvicted, raiseBound } from './eviction_bounds.js';
import { findSequenceEnd, findWatermark, type ShardSpan, type WriteKeys } from './key_watermarks.js';
import type { ShardStateRow } from './replica_records.js';
import { addArchives, compactArchives, findCopies, findCopyWatermark, noArchives } from './session_archive.js';
import { noCopies, SessionArchive, type SessionCopy, supersedes } from './session_archive.js';
import { SessionOwners } from './session_owners.js';
import type { ClockRecord } from './shard_clock.js';

/**
 * Request deduplication for one shard. The table records which writes of each client session were applied, so
 * that a retried write is applied only once (INV-44; Raft thesis §6.3). It is part of the replicated state
 * (shard_state.ts). It therefore uses no clock, and the age of a session is the log index of its last use.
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
 * A session ends only by age. The table has a bounded number of active sessions, and archives the least
 * recently used ones (session_archive.ts). Leaders keep the archives within a quota (../kv/session_quota.ts).
 *
 * Below cluster version 13, it instead evicts the least recently used session of the user who has the most,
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
 *
 * A retry gets the response of the first attempt. The table therefore keeps the revision of each applied
 * write, its mutation results if the client requested them, and the reason of a rejection (kept_rejections.ts).
 *
 * The table assumes that an attempt without `retry` is the first to arrive. To violate this, the network
 * would have to delay a first attempt until its retry has been applied and the session has been evicted or
 * has expired. The write would then be applied twice.
 */
type WriteVerdict = 'apply' | 'duplicate' | 'refused' | 'expired';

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

/** A session's row without the fields that only other rows use, to save memory across many sessions. */
interface Session extends Omit<
  SessionRecord,
  keyof ClockRecord | 'droppedUpTo' | 'expiredUpTo' | 'mayExpire' | 'history' | 'rollbacks' | 'timelines'
> {
  reports: { readonly sequence: number; readonly findings: MutationResult[] }[];
  /** No archived copy affects a sequence from this one on. It is not stored, and Infinity until it is needed. */
  archivedBelow: number;
}

type SessionUse = readonly [sessionId: number, use: Pick<SessionRecord, 'lastIndex' | 'idleRank'>];

/** What an active session and an archived copy have in common. */
type Outcomes = Pick<SessionRecord, 'applied' | 'revisions' | 'refused' | 'reports' | 'rejections'>;

/** The fields of a write that deduplication uses. */
export type SessionWrite = Omit<WriteCommand, 'mutations' | 'checks'>;

export type { ShardStateRow };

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
const noSequences: readonly number[] = [];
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
  /** The highest expired id that ends in a hash. Such ids are above all others, and have no owner tag. */
  #expiredHashedUpTo: number | undefined;
  /** In the order of their rows. The list is replaced whenever it changes. */
  #archives = noArchives;
  /** The list as of the last takeChanges(). */
  #storedArchives = noArchives;

  constructor(limits: SessionLimits = defaultLimits) {
    this.#limits = limits;
  }

  /** A table from the rows of its sessions and archives, in any order, and from archives that are in memory. */
  static load(
    rows: Iterable<ShardStateRow>,
    forgotten: ForgottenIds,
    limits?: SessionLimits,
    archives = noArchives,
  ): SessionTable {
    const table = new SessionTable(limits);
    if (forgotten.droppedUpTo.length > 0) table.#owners = new SessionOwners(forgotten.droppedUpTo);
    if (forgotten.expiredUpTo.length > 0) table.#expired = new SessionOwners(forgotten.expiredUpTo);
    table.#droppedIndex = forgotten.droppedIndex;
    table.#droppedBound = copyBound(forgotten.droppedBound);
    table.#expiredHashedUpTo = forgotten.expiredHashedUpTo;
    const all = [...archives];
    for (const [rowId, record] of [...rows].sort(compareUse)) {
      if (record.archive === undefined) table.#begin(rowId, record);
      else all.push(SessionArchive.load(rowId, record.lastIndex, record.archive));
    }
    if (all.length > 0) table.#archives = table.#storedArchives = all.sort((a, b) => a.rowId - b.rowId);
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
    const archives = this.#archives.map((archive) => archive.move({ lastIndex: firstIndex }));
    return SessionTable.load(rows, { ...this.forgottenIds(), ...undated }, this.#limits, archives);
  }

  get archives(): readonly SessionArchive[] {
    return this.#archives;
  }

  isActive(sessionId: number): boolean {
    return this.#sessions.has(sessionId);
  }

  /** Whether the table is so small that new sessions, including those being proposed, displace no others. */
  get hasRoom(): boolean {
    return this.#sessions.size < this.#keptCount;
  }

  /** The sessions that stay active when others are archived. */
  get #keptCount(): number {
    return this.#limits.sessions - Math.floor(this.#limits.sessions / 4);
  }

  /** Returns the active sessions for another log, in which their ranks keep the order of use. */
  exportRows(clusterVersion: number): ShardStateRow[] {
    const rows = this.#listActiveRows();
    if (clusterVersion < boundedEvictionVersion) return rows;
    return rows.sort(compareUse).map(([id, row], at) => [id, { ...row, idleRank: rows.length - at }]);
  }

  /** Decides whether to apply a write. Session id 0 means no session, and such writes are always applied. */
  deduplicate({ sessionId, sequence, retry, isRecent = false, partOf }: SessionWrite, keys?: WriteKeys): WriteVerdict {
    if (sessionId === 0) return 'apply';
    const session = this.#sessions.get(sessionId);
    const copies = this.#findCopies(sessionId, session, sequence, partOf);
    if (session === undefined && copies.length === 0) {
      const isInDoubt = (one: number): boolean => this.#mayHaveLost(sessionId, one, isRecent, keys);
      return retry && [sequence, ...partOf].some(isInDoubt) ? 'expired' : 'apply';
    }
    let watermark = session === undefined ? 0 : findWatermark(session, keys);
    for (const copy of copies) watermark = Math.max(watermark, findCopyWatermark(copy, keys));
    // The wholes of a part come first. Their refusal only says that another part has been applied.
    for (let at = 0; at <= partOf.length; at++) {
      const one = partOf[at] ?? sequence;
      const isWhole = at < partOf.length;
      if (one < watermark) return 'expired';
      if (findOutcome(session, copies, 'applied', one) !== undefined) {
        markReached('write-deduplicated');
        return 'duplicate';
      }
      if (findOutcome(session, copies, 'refused', one) !== undefined) {
        if (isWhole) continue;
        return 'refused';
      }
      if (!isWhole && !retry) continue;
      const isInDoubt =
        session === undefined
          ? this.#mayHaveLost(sessionId, one, isRecent || isComplete(copies), keys)
          : mayHaveForgotten(session, one, isRecent, keys);
      if (isInDoubt) return 'expired';
    }
    return 'apply';
  }

  /** Returns the archived copies of a session, or none if they cannot affect these sequences. */
  #findCopies(
    sessionId: number,
    session: Session | undefined,
    sequence: number,
    partOf = noSequences,
  ): readonly SessionCopy[] {
    if (this.#archives.length === 0) return noCopies;
    if (session !== undefined && partOf.length === 0 && sequence >= session.archivedBelow) return noCopies;
    const copies = findCopies(this.#archives, sessionId);
    if (session !== undefined)
      session.archivedBelow = copies.reduce((end, { record }) => Math.max(end, findSequenceEnd(record)), 0);
    return copies;
  }

  /** Whether the outcome of a write may have been lost with a session that is not active. */
  #mayHaveLost(sessionId: number, sequence: number, isSafeFromExpiry: boolean, keys?: WriteKeys): boolean {
    if (!isSafeFromExpiry && this.mayHaveExpired(sessionId)) return true;
    return this.#mayHaveDropped(sessionId) && isWithinBound(this.#droppedBound, sequence, keys);
  }

  #findOutcome(list: 'applied' | 'refused', sessionId: number, sequence: number): Outcomes | undefined {
    const session = this.#sessions.get(sessionId);
    return findOutcome(session, this.#findCopies(sessionId, session, sequence), list, sequence);
  }

  /** Whether the table has recorded that a write was applied or refused. */
  hasOutcome(sessionId: number, sequence: number): boolean {
    return (
      (this.#findOutcome('applied', sessionId, sequence) ?? this.#findOutcome('refused', sessionId, sequence)) !==
      undefined
    );
  }

  /** Returns the result of the first attempt of a write that deduplicate() found to be a duplicate. */
  toAppliedWrite({ sessionId, sequence, partOf }: SessionWrite): AppliedWrite {
    for (const one of [sequence, ...partOf]) {
      const outcomes = this.#findOutcome('applied', sessionId, one);
      if (outcomes === undefined) continue;
      const findings = outcomes.reports.find((report) => report.sequence === one)?.findings;
      const revision = outcomes.revisions[findIndex(outcomes.applied, one)] ?? 0;
      return { revision, findings: findings === undefined ? noMutationResults : copyResults(findings) };
    }
    throw new Error('the session table has no result for a duplicate write');
  }

  /** Returns the reason for which a write was refused, if that was kept. */
  findRejection({ sessionId, sequence }: SessionWrite): KeptRejection | undefined {
    const session = this.#sessions.get(sessionId);
    const copies = this.#findCopies(sessionId, session, sequence);
    const isOwn = (rejection: KeptRejection): boolean => rejection.sequence === sequence;
    return session?.rejections.find(isOwn) ?? copies.flatMap(({ record }) => record.rejections).find(isOwn);
  }

  /** Adds the reason of the refusal that record() has just recorded. */
  keepRejection(sessionId: number, rejection: KeptRejection): void {
    const session = this.#sessions.get(sessionId);
    if (session === undefined || rejection.sequence < session.ackedBelow) return;
    session.rejections = appendCompact(session.rejections, rejection);
  }

  /** Records the result of a write at a log index. `outcome` is null if one of its conditions failed. */
  record(write: SessionWrite, index: number, outcome: AppliedWrite | null, clusterVersion = 0): void {
    const { sessionId } = write;
    if (sessionId === 0) return;
    let session = this.#sessions.get(sessionId);
    if (session === undefined) {
      const droppedBefore = this.#mayHaveDropped(sessionId);
      const expiredBefore =
        (this.mayHaveExpired(sessionId) && !isComplete(findCopies(this.#archives, sessionId))) || undefined;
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
    if (this.#sessions.size > this.#limits.sessions && clusterVersion < sessionArchiveVersion)
      this.#evict(clusterVersion);
  }

  /** If there are too many active sessions, archives enough to free a quarter of the table. `span` is the shard's. */
  archiveSurplus(span: ShardSpan, index: number): void {
    if (this.#sessions.size <= this.#limits.sessions) return;
    markReached('sessions-archived');
    const count = this.#sessions.size - this.#keptCount;
    const oldest = [...this.#sessions].sort(compareUse).slice(0, count);
    const rows = oldest.map(([sessionId, session]): ShardStateRow => {
      const record = toRecord(session);
      // The new copy may outlive one that it does not supersede.
      const copies = this.#findCopies(sessionId, session, session.ackedBelow);
      if (copies.some((copy) => !supersedes(session, copy.record))) record.expiredBefore = true;
      this.#remove(sessionId);
      return [sessionId, record];
    });
    const { lastIndex } = must(oldest.at(-1), 'a surplus session')[1];
    const archives = addArchives(this.#archives, rows, span, { lastIndex, predatesMerge: false });
    this.#archives = compactArchives(archives, count, index);
  }

  /** The log index at which the least recently used session was last used, or null if there is none. */
  get oldestUse(): number | null {
    const [oldest] = this.#sessions.values();
    const index = this.#archives.reduce((low, one) => Math.min(low, one.lastIndex), oldest?.lastIndex ?? Infinity);
    return index === Infinity ? null : index;
  }

  /** Drops the sessions and archives that have not been used after a log index. */
  expire(lastIndex: number, clusterVersion = 0): void {
    for (const archive of this.#archives) if (archive.lastIndex <= lastIndex) this.#expireArchive(archive);
    if (this.#archives.length > 0) this.#archives = this.#archives.filter((one) => one.lastIndex > lastIndex);
    for (const [sessionId, session] of this.#sessions) {
      if (session.lastIndex > lastIndex) return;
      this.#remove(sessionId);
      this.#noteExpired(sessionId, clusterVersion);
    }
    this.#sessions = noSessions;
  }

  #expireArchive(archive: SessionArchive): void {
    markReached('session-archive-expired');
    for (let at = 0; at < archive.count; at++) {
      const sessionId = archive.idAt(at);
      this.#noteExpired(sessionId, sessionArchiveVersion);
      const session = this.#sessions.get(sessionId);
      if (session === undefined || supersedes(session, archive.recordAt(at))) continue;
      session.expiredBefore = true;
      this.#changed(sessionId);
    }
  }

  #noteExpired(sessionId: number, clusterVersion: number): void {
    if (clusterVersion >= hashedSessionVersion && isHashedSession(sessionId))
      this.#expiredHashedUpTo = Math.max(this.#expiredHashedUpTo ?? 0, sessionId);
    else (this.#expired ??= new SessionOwners()).noteDropped(sessionId);
  }

  #remove(sessionId: number): void {
    this.#sessions.delete(sessionId);
    if (sessionId === this.#newest) this.#newest = 0;
    this.#owners?.remove(sessionId);
    this.#changed(sessionId);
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

  mayHaveExpired(sessionId: number): boolean {
    if (sessionId <= (this.#expiredHashedUpTo ?? 0) && isHashedSession(sessionId)) return true;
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
      rejections:
        record.rejections.length === 0
          ? emptyRecord.rejections
          : record.rejections.map((one) => ({ ...one, failedChecks: Uint8Array.from(one.failedChecks) })),
      archivedBelow: Infinity,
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
    if (this.#archives === this.#storedArchives) return changes;
    const stored = new Map(this.#storedArchives.map((archive) => [archive.rowId, archive]));
    for (const archive of this.#archives) {
      if (stored.get(archive.rowId) !== archive) changes.push(toArchiveRow(archive));
      stored.delete(archive.rowId);
    }
    for (const rowId of stored.keys()) changes.push([rowId, null]);
    this.#storedArchives = this.#archives;
    return changes;
  }

  *rows(): IterableIterator<ShardStateRow> {
    yield* this.#listActiveRows();
    yield* this.#archives.map(toArchiveRow);
  }

  #listActiveRows(): ShardStateRow[] {
    return Array.from(this.#sessions, ([sessionId, session]) => [sessionId, toRecord(session)]);
  }

  forgottenIds(): ForgottenIds {
    return {
      droppedUpTo: this.#owners?.droppedIds() ?? emptyRecord.droppedUpTo,
      droppedIndex: this.#droppedIndex,
      droppedBound: this.#droppedBound,
      expiredUpTo: this.#expired?.droppedIds() ?? emptyRecord.expiredUpTo,
      expiredHashedUpTo: this.#expiredHashedUpTo,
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
    this.#remove(oldest);
    owners.noteDropped(oldest);
    this.#droppedIndex = undefined;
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
    rejections: session.rejections,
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
function compareUse([aId, a]: SessionUse, [bId, b]: SessionUse): number {
  return a.lastIndex - b.lastIndex || (b.idleRank ?? 0) - (a.idleRank ?? 0) || aId - bId;
}

function mayHaveForgotten(session: Session, sequence: number, isRecent: boolean, keys?: WriteKeys): boolean {
  if (!isRecent && session.expiredBefore === true) return true;
  return session.droppedBefore && isWithinBound(session.droppedBound, sequence, keys);
}

/** Whether the copies of a session have lost nothing to an expiry. Later copies outlive such a copy. */
function isComplete(copies: readonly SessionCopy[]): boolean {
  return copies.some(({ record, archive }) => !archive.predatesMerge && record.expiredBefore !== true);
}

/** Returns the record of a session that lists a sequence. */
function findOutcome(
  session: Session | undefined,
  copies: readonly SessionCopy[],
  list: 'applied' | 'refused',
  sequence: number,
): Outcomes | undefined {
  if (session !== undefined && has(list === 'applied' ? session.applied : session.refused, sequence)) return session;
  for (const { record } of copies) if (has(record[list], sequence)) return record;
  return undefined;
}

function toArchiveRow(archive: SessionArchive): ShardStateRow {
  return [archive.rowId, { ...emptyRecord, lastIndex: archive.lastIndex, archive: archive.toStored() }];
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
  const passed = findIndex(session.refused, watermark);
  if (passed === 0) return;
  dropFirst(session.refused, passed);
  if (session.rejections.length > 0)
    session.rejections = session.rejections.filter(({ sequence }) => sequence >= watermark);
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
