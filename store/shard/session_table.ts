import { assert } from '../../src/base/assert.js';
import { markReached } from '../../src/base/coverage_marks.js';
import { appendCompact } from '../../src/base/short_list.js';
import type { KeptRejection, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { WriteCommand } from '../../src/net/wire/kv_codec.js';
import { sessionSequencesMax, shardSessionsMax } from '../limits.js';
import { type ForgottenIds, ForgottenSessions } from './forgotten_sessions.js';
import { findSequenceEnd, findWatermark, type ShardSpan, type WriteKeys } from './key_watermarks.js';
import type { ShardStateRow } from './replica_records.js';
import {
  type ArchiveReader,
  type ArchiveWriter,
  noArchiveReader,
  SessionArchive,
  toHexName,
} from './session_archive.js';
import {
  addCopies,
  closeArchives,
  findCopies,
  findCopyWatermark,
  findOpenArchive,
  listArchiveChanges,
  noArchives,
  noCopies,
  selectDroppable,
  type SessionCopy,
} from './session_archives.js';
import {
  type ActiveSession,
  type AppliedWrite,
  compareUse,
  emptyRecord,
  listsSequence,
  noteApplied,
  noteRefused,
  raiseWatermark,
  readAppliedWrite,
  type SessionOutcomes,
  toActiveSession,
  toSessionRecord,
} from './session_record.js';
import { presentSessionRules, type SessionRules } from './session_rules.js';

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
 * A session ends only by age (session_sweeper.ts, forgotten_sessions.ts). The table keeps a bounded number of
 * sessions active, and moves the least recently used ones to the engine (session_archives.ts). A command that
 * may need such rows declares them first (addKeysToRead), so no verdict depends on a cache.
 *
 * A retry gets the response of the first attempt. The table therefore keeps the revision of each applied
 * write, its mutation results if the client requested them, and the reason of a rejection (kept_rejections.ts).
 *
 * The table assumes that an attempt without `retry` is the first to arrive. To violate this, the network
 * would have to delay a first attempt until its retry has been applied and the session has
 * expired. The write would then be applied twice.
 */
type WriteVerdict = 'apply' | 'duplicate' | 'refused' | 'expired';

/** The fields of a write that deduplication uses. */
export type SessionWrite = Omit<WriteCommand, 'mutations' | 'checks'>;

export type { ShardStateRow };

/** A row to write, or to delete if the record is null. */
export type RowChange = readonly [rowId: number, record: SessionRecord | null];

export interface SessionLimits {
  readonly sessions: number;
  readonly sequences: number;
}

const defaultLimits: SessionLimits = { sessions: shardSessionsMax, sequences: sessionSequencesMax };
/** Shared by all shards without sessions: ten thousand empty maps would waste heap. Never written to. */
const noSessions = new Map<number, ActiveSession>();
const undated = { droppedIndex: undefined } as const;

export class SessionTable {
  /** The sessions are ordered by lastIndex, so the least recently used one is first. */
  #sessions = noSessions;
  /** The id of the most recently used session, or 0 if it is unknown. */
  #newest = 0;
  /** Sessions whose rows must be written, or null if there are none. */
  #dirty: Set<number> | null = null;
  readonly #limits: SessionLimits;
  readonly #forgotten = new ForgottenSessions();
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
    table.#forgotten.load(forgotten);
    const all = [...archives];
    for (const [rowId, record] of [...rows].sort(compareUse)) {
      if (record.archive === undefined) table.#begin(rowId, record);
      else all.push(new SessionArchive(rowId, record.lastIndex, record.archive));
    }
    if (all.length > 0) table.#archives = table.#storedArchives = all.sort((a, b) => a.rowId - b.rowId);
    return table;
  }

  /**
   * Copies the table for the new shard of a split. That shard has its own log, so all sessions get
   * `firstIndex` as their last use, and evictions lose their dates. Both tables share the archives from now on.
   */
  copyFor(firstIndex: number, { ranksSessions } = presentSessionRules): SessionTable {
    const rows = (ranksSessions ? this.exportRows() : this.#listActiveRows()).map(
      ([id, row]) => [id, { ...row, ...undated, lastIndex: firstIndex }] as const,
    );
    this.#archives = closeArchives(this.#archives);
    const archives = this.#archives.map((archive) => archive.with({ lastIndex: firstIndex }));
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

  get hasSurplus(): boolean {
    return this.#sessions.size > this.#limits.sessions;
  }

  /** The sessions that stay active when others are archived. */
  get #keptCount(): number {
    return this.#limits.sessions - Math.floor(this.#limits.sessions / 4);
  }

  /** Returns the active sessions for another log, in which their ranks keep the order of use. */
  exportRows(): ShardStateRow[] {
    const rows = this.#listActiveRows();
    return rows.sort(compareUse).map(([id, row], at) => [id, { ...row, idleRank: rows.length - at }]);
  }

  /** Adds the engine keys that are read to judge and record the sequences of a session from `sequence` on. */
  addKeysToRead(sessionId: number, sequence: number, keys: Buffer[]): void {
    const session = this.#sessions.get(sessionId);
    if (session !== undefined && sequence >= session.archivedBelow) return;
    for (const archive of this.#selectArchives(sessionId, session)) keys.push(archive.keyOf(sessionId));
  }

  /** An active session began with its latest copy, so only the archives from before a merge can add to it. */
  #selectArchives(sessionId: number, session: ActiveSession | undefined): readonly SessionArchive[] {
    return this.#archives.filter((one) => (session === undefined || one.predatesMerge) && one.mayContain(sessionId));
  }

  /** Returns the archived copies of a session, or none if they cannot affect the sequences from this one on. */
  #findCopies(
    sessionId: number,
    session: ActiveSession | undefined,
    sequence: number,
    stored: ArchiveReader,
  ): readonly SessionCopy[] {
    if (this.#archives.length === 0) return noCopies;
    if (session !== undefined && sequence >= session.archivedBelow) return noCopies;
    const copies = findCopies(this.#selectArchives(sessionId, session), sessionId, stored);
    if (session !== undefined) session.archivedBelow = findMergedEnd(copies);
    return copies;
  }

  /** Decides whether to apply a write. Session id 0 means no session, and such writes are always applied. */
  deduplicate(
    write: SessionWrite,
    keys?: WriteKeys,
    stored = noArchiveReader,
    rules = presentSessionRules,
  ): WriteVerdict {
    const { sessionId, sequence, retry, isRecent = false, partOf } = write;
    if (sessionId === 0) return 'apply';
    const session = this.#sessions.get(sessionId);
    const copies = this.#findCopies(sessionId, session, findLowestSequence(write), stored);
    if (session === undefined && copies.length === 0) {
      const isInDoubt = (one: number): boolean => this.#mayHaveLost(sessionId, one, isRecent, keys, rules);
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
          ? this.#mayHaveLost(sessionId, one, isRecent || isComplete(copies), keys, rules)
          : mayHaveForgotten(session, one, isRecent, keys, rules);
      if (isInDoubt) return 'expired';
    }
    return 'apply';
  }

  /** Whether the outcome of a write may have been lost with a session that is not active. */
  #mayHaveLost(
    sessionId: number,
    sequence: number,
    isSafeFromExpiry: boolean,
    keys: WriteKeys | undefined,
    rules: SessionRules,
  ): boolean {
    if (!isSafeFromExpiry && this.mayHaveExpired(sessionId)) return true;
    const { evicted } = this.#forgotten;
    return evicted !== null && rules.getEvictionRules().mayHaveLost(evicted, sessionId, sequence, keys);
  }

  #findOutcome(
    list: 'applied' | 'refused',
    sessionId: number,
    sequence: number,
    stored: ArchiveReader,
  ): SessionOutcomes | undefined {
    const session = this.#sessions.get(sessionId);
    return findOutcome(session, this.#findCopies(sessionId, session, sequence, stored), list, sequence);
  }

  /** Whether the table has recorded that a write was applied or refused. */
  hasOutcome(sessionId: number, sequence: number, stored = noArchiveReader): boolean {
    return (
      this.#findOutcome('applied', sessionId, sequence, stored) !== undefined ||
      this.#findOutcome('refused', sessionId, sequence, stored) !== undefined
    );
  }

  /** Returns the result of the first attempt of a write that deduplicate() found to be a duplicate. */
  toAppliedWrite({ sessionId, sequence, partOf }: SessionWrite, stored = noArchiveReader): AppliedWrite {
    for (const one of [sequence, ...partOf]) {
      const outcomes = this.#findOutcome('applied', sessionId, one, stored);
      if (outcomes !== undefined) return readAppliedWrite(outcomes, one);
    }
    throw new Error('the session table has no result for a duplicate write');
  }

  /** Returns the reason for which a write was refused, if that was kept. */
  findRejection({ sessionId, sequence }: SessionWrite, stored = noArchiveReader): KeptRejection | undefined {
    const session = this.#sessions.get(sessionId);
    const copies = this.#findCopies(sessionId, session, sequence, stored);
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
  record(
    write: SessionWrite,
    index: number,
    outcome: AppliedWrite | null,
    rules = presentSessionRules,
    stored = noArchiveReader,
  ): void {
    const { sessionId } = write;
    if (sessionId === 0) return;
    let session = this.#sessions.get(sessionId);
    if (session === undefined) session = this.#activate(write, stored, rules);
    else {
      assert(index >= session.lastIndex, 'log indexes of one shard do not go back');
      if (sessionId !== this.#newest) {
        this.#sessions.delete(sessionId);
        this.#put(sessionId, session);
      }
    }
    session.lastIndex = index;
    session.idleRank = undefined;
    const sequencesMax = this.#limits.sequences * rules.keptWindows;
    raiseWatermark(session, write.ackedBelow);
    for (const whole of write.partOf) noteRefused(session, whole, sequencesMax);
    if (outcome === null) noteRefused(session, write.sequence, sequencesMax);
    else noteApplied(session, write.sequence, outcome, sequencesMax);
    this.#changed(sessionId);
    // A new leader may stamp an older version, but a table with archives never evicts again.
    if (rules.evictSession !== null && this.hasSurplus && this.#archives.length === 0)
      this.#remove(rules.evictSession(this.#forgotten, this.#sessions));
  }

  /** Begins a session with its latest copy for all keys of the shard, if it has one. */
  #activate(
    { sessionId, sequence, ackedBelow }: SessionWrite,
    stored: ArchiveReader,
    rules: SessionRules,
  ): ActiveSession {
    const copies = this.#findCopies(sessionId, undefined, sequence, stored);
    const latest = copies.find(({ archive }) => !archive.predatesMerge)?.record;
    const session = this.#begin(sessionId, latest ?? emptyRecord);
    const { evicted } = this.#forgotten;
    if (evicted !== null) rules.getEvictionRules().markSession(evicted, sessionId, session);
    session.archivedBelow = findMergedEnd(copies);
    // The session will outlive the copies from before a merge, and with them all that its watermark does not cover.
    const needsCopies = session.archivedBelow > Math.max(session.ackedBelow, ackedBelow);
    if (needsCopies || (latest === undefined && this.mayHaveExpired(sessionId))) session.expiredBefore = true;
    return session;
  }

  /** If there are too many active sessions, returns the least recently used ones, which free a quarter of the table. */
  listSurplus(): number[] {
    if (!this.hasSurplus) return [];
    const oldest = [...this.#sessions].sort(compareUse).slice(0, this.#sessions.size - this.#keptCount);
    return oldest.map(([sessionId]) => sessionId);
  }

  /** Adds the engine keys that archive() reads for the present surplus. */
  addSurplusKeys(keys: Buffer[]): void {
    const open = findOpenArchive(this.#archives);
    if (open === undefined) return;
    for (const sessionId of this.listSurplus()) if (open.mayContain(sessionId)) keys.push(open.keyOf(sessionId));
  }

  /** Archives the sessions that listSurplus() returned before an entry, unless that entry has used them. */
  archive(surplus: readonly number[], span: ShardSpan, writer: ArchiveWriter): void {
    const rows: ShardStateRow[] = [];
    for (const sessionId of surplus) {
      const session = this.#sessions.get(sessionId);
      if (session === undefined || session.lastIndex === writer.index) continue;
      rows.push([sessionId, toSessionRecord(session)]);
      this.#remove(sessionId);
    }
    if (rows.length === 0) return;
    markReached('sessions-archived');
    this.#archives = addCopies(this.#archives, rows, span, writer);
  }

  /** The lowest log index for which expire() changes anything, or null if there is none. */
  get oldestUse(): number | null {
    const [oldest] = this.#sessions.values();
    let index = Math.min(oldest?.lastIndex ?? Infinity, findOpenArchive(this.#archives)?.openedIndex ?? Infinity);
    for (const { lastIndex } of this.#archives) index = Math.min(index, lastIndex);
    return index === Infinity ? null : index;
  }

  /**
   * Drops the sessions and archives that have not been used after a log index. Every archive is at least as old
   * as every active session, so no session falls back to an earlier copy. `oldDigests` names further archives.
   */
  expire(lastIndex: number, rules = presentSessionRules, oldDigests: readonly Uint8Array[] = []): void {
    if (this.#archives.length > 0) this.#expireArchives(lastIndex, oldDigests);
    for (const [sessionId, session] of this.#sessions) {
      if (session.lastIndex > lastIndex) return;
      assert(this.#archives.length === 0, 'a session outlives its archived copies');
      this.#remove(sessionId);
      this.#forgotten.noteExpired(sessionId, rules.isHashedSession(sessionId));
    }
    this.#sessions = noSessions;
  }

  #expireArchives(lastIndex: number, oldDigests: readonly Uint8Array[]): void {
    const names = new Set(oldDigests.map(toHexName));
    const isOld = (one: SessionArchive): boolean => one.lastIndex <= lastIndex || names.has(one.digestName);
    const dropped = new Set(selectDroppable(this.#archives, isOld));
    for (const archive of dropped) {
      markReached('session-archive-expired');
      for (const sessionId of archive.summary.highestIds) this.#forgotten.noteExpired(sessionId);
    }
    const kept = this.#archives.filter((one) => !dropped.has(one));
    // An archive that kept growing would never expire.
    this.#archives = (findOpenArchive(kept)?.openedIndex ?? Infinity) <= lastIndex ? closeArchives(kept) : kept;
  }

  get hasEvictions(): boolean {
    return this.#forgotten.evicted !== null;
  }

  ageEvictions(lastIndex: number, index: number, rules: SessionRules): void {
    if (!this.hasEvictions) return;
    const changed = rules.getEvictionRules().age(this.#forgotten, this.#sessions, lastIndex, index);
    for (const sessionId of changed) this.#changed(sessionId);
  }

  mayHaveExpired(sessionId: number): boolean {
    return this.#forgotten.mayHaveExpired(sessionId);
  }

  forgottenIds(): ForgottenIds {
    return this.#forgotten.toIds();
  }

  #begin(sessionId: number, record: SessionRecord): ActiveSession {
    const session = toActiveSession(record);
    if (this.#sessions === noSessions) this.#sessions = new Map();
    this.#put(sessionId, session);
    return session;
  }

  #put(sessionId: number, session: ActiveSession): void {
    this.#sessions.set(sessionId, session);
    this.#newest = sessionId;
  }

  #remove(sessionId: number): void {
    this.#sessions.delete(sessionId);
    if (sessionId === this.#newest) this.#newest = 0;
    this.#changed(sessionId);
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
      changes.push([sessionId, session === undefined ? null : toSessionRecord(session)]);
    }
    this.#dirty = null;
    if (this.#archives === this.#storedArchives) return changes;
    for (const change of listArchiveChanges(this.#storedArchives, this.#archives)) changes.push(change);
    this.#storedArchives = this.#archives;
    return changes;
  }

  *rows(): IterableIterator<ShardStateRow> {
    yield* this.#listActiveRows();
    yield* this.#archives.map((archive) => archive.toRow());
  }

  #listActiveRows(): ShardStateRow[] {
    return Array.from(this.#sessions, ([sessionId, session]) => [sessionId, toSessionRecord(session)]);
  }
}

/** Returns the lowest of a write's own sequence and those of its wholes. */
export function findLowestSequence({ sequence, partOf }: Pick<SessionWrite, 'sequence' | 'partOf'>): number {
  let lowest = sequence;
  for (const whole of partOf) lowest = Math.min(lowest, whole);
  return lowest;
}

function mayHaveForgotten(
  session: ActiveSession,
  sequence: number,
  isRecent: boolean,
  keys: WriteKeys | undefined,
  rules: SessionRules,
): boolean {
  if (!isRecent && session.expiredBefore === true) return true;
  return session.droppedBefore && rules.getEvictionRules().isWithinBound(session.droppedBound, sequence, keys);
}

/** Returns the sequence from which the copies from before a merge say nothing. */
function findMergedEnd(copies: readonly SessionCopy[]): number {
  let end = 0;
  for (const { record, archive } of copies) if (archive.predatesMerge) end = Math.max(end, findSequenceEnd(record));
  return end;
}

/** Whether the copies of a session have lost nothing to an expiry. */
function isComplete(copies: readonly SessionCopy[]): boolean {
  return copies.some(({ record, archive }) => !archive.predatesMerge && record.expiredBefore !== true);
}

/** Returns the record of a session that lists a sequence. */
function findOutcome(
  session: ActiveSession | undefined,
  copies: readonly SessionCopy[],
  list: 'applied' | 'refused',
  sequence: number,
): SessionOutcomes | undefined {
  if (session !== undefined && listsSequence(session, list, sequence)) return session;
  for (const { record } of copies) if (listsSequence(record, list, sequence)) return record;
  return undefined;
}
