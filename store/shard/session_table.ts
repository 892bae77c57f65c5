import { ownerOf } from '../../src/access/session_owner.js';
import { assert, must } from '../../src/base/assert.js';
import { added } from '../../src/base/short_list.js';
import { type Finding as StoredFinding, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { Finding, WriteCommand } from '../../src/wire/kv_codec.js';
import { sessionResultsMax, sessionSequencesMax, shardSessionsMax } from '../limits.js';
import { type ClockRecord, ShardClock } from './shard_clock.js';

/**
 * The client sessions of one shard: which writes took effect, so that a retried one takes effect once
 * (INV-44; Raft thesis §6.3). The table is a part of the replicated state. Every replica has the same table
 * at the same log index, whether it applied the entries, restarted, or began with a snapshot or a split's
 * copy. So there is no clock here: the age of a session is the log index of its last use.
 *
 *   ackedBelow   the floor: every sequence below it has been answered or forgotten
 *   applied      sequences at or above the floor that took effect
 *   refused      sequences at or above the floor that had no effect and must not have one any more
 *
 * - A write below the floor is `expired`. Its client has an answer or has given up, so this is a late
 *   attempt, and it must not undo what came after.
 * - A failed compare-and-swap is refused from then on. Its client may know that it failed, so a late attempt
 *   must not swap.
 *
 * One sequence stands for one set of mutations, which takes effect as a whole. If a split separates the keys
 * of a write whose outcome is not known, each part gets a sequence of its own and names that of the whole
 * (`partOf`). The part is a duplicate if the whole took effect before the split. Otherwise the whole never
 * will: once one part has taken effect it is refused. So merged shards need not know whose sequence was whose
 * (session_merge.ts).
 *
 * The table is bounded. Of the user who has most sessions it drops the one that was used longest ago, and
 * keeps the highest id that it dropped of each user (SessionOwners). An unknown session whose id is not above
 * that one may have been dropped:
 *
 * - A retry of it is `expired`, since the first attempt may have taken effect.
 * - A first attempt takes effect and begins the session again. What the session had applied before is not
 *   known any more. So from then on each of its retries that is not on record is `expired`, too
 *   (`droppedBefore`).
 *
 * Ids come from placement and grow, so a session that has just begun is not in doubt. Whoever invents an id
 * casts doubt only on its own sessions.
 *
 * The answer to a retry is that of the first attempt. So the table keeps the revision of each applied write,
 * and what it found if its client asked. The table's own row also stores the shard's clock (shard_clock.ts),
 * so the clock follows the table into snapshots, splits and merges.
 *
 * Assumption: an attempt without `retry` is the first to arrive. The network could break it: it would have to
 * hold a first attempt back while a retry is answered and more sessions come by than the table holds. Then
 * the write would take effect twice.
 */
type WriteVerdict = 'apply' | 'duplicate' | 'refused' | 'expired';

/** Row id of the table's own record (tableRecord()). No client session has id 0. */
export const tableRecordId = 0;

/** A session's row without the fields of the table's own record: there may be 100,000s of sessions. */
interface Session extends Omit<SessionRecord, keyof ClockRecord | 'mayExpire' | 'droppedUpTo'> {
  reports: { readonly sequence: number; readonly findings: Finding[] }[];
}

/** What the table needs to know of a write. */
export type SessionWrite = Omit<WriteCommand, 'mutations' | 'checks'>;

/** A row to be written; null: to be deleted. */
export type SessionChange = readonly [sessionId: number, record: SessionRecord | null];

/** What a write that took effect is answered with. */
export interface AppliedWrite {
  readonly revision: number;
  /** One for each mutation, if its client asked. */
  readonly findings: readonly Finding[];
}

const defaultLimits = { sessions: shardSessionsMax, sequences: sessionSequencesMax };
/** Shared by all shards without sessions: ten thousand empty maps would waste heap. Never written to. */
const noSessions = new Map<number, Session>();
const noFindings: readonly Finding[] = [];
/** Its lists are shared, too. */
const blank = { ...SessionRecord.create(), reports: [] } satisfies SessionRecord;

export class SessionTable {
  /** In the order of lastIndex: the least recently used first. */
  private sessions = noSessions;
  /** The last one in that order; 0: not known. */
  private newest = 0;
  /** Sessions whose rows must be written; null: none. */
  private dirty: Set<number> | null = null;
  private readonly limits: Readonly<typeof defaultLimits>;
  /** null: there are no sessions, and there were none. */
  private owners: SessionOwners | null = null;
  private shardClock = new ShardClock();
  private hasExpiry = false;

  constructor(limits: Readonly<typeof defaultLimits> = defaultLimits) {
    this.limits = limits;
  }

  /** A table from its rows, in any order. */
  static load(
    rows: Iterable<readonly [sessionId: number, record: SessionRecord]>,
    limits?: Readonly<typeof defaultLimits>,
  ): SessionTable {
    const table = new SessionTable(limits);
    const sorted = [...rows].sort((a, b) => a[1].lastIndex - b[1].lastIndex || a[0] - b[0]);
    for (const [sessionId, record] of sorted) {
      if (sessionId === tableRecordId) {
        if (record.droppedUpTo.length > 0) table.owners = new SessionOwners(record.droppedUpTo);
        table.shardClock = new ShardClock(record);
        table.hasExpiry = record.mayExpire;
      } else table.begin(sessionId, record);
    }
    return table;
  }

  /** For the new shard of a split: every session counts as last used where its log begins. Ties go by id. */
  copyFor(firstIndex: number): SessionTable {
    const rows = [...this.rows()].map(([id, row]) => [id, { ...row, lastIndex: firstIndex }] as const);
    return SessionTable.load(rows, this.limits);
  }

  /** The shard's clock. Call clockChanged() after changing it. */
  get clock(): ShardClock {
    return this.shardClock;
  }

  clockChanged(): void {
    this.changed(tableRecordId);
  }

  /** Whether the shard may have an entry with an expiry: it has had one. */
  get mayExpire(): boolean {
    return this.hasExpiry;
  }

  noteExpiry(): void {
    if (this.hasExpiry) return;
    this.hasExpiry = true;
    this.changed(tableRecordId);
  }

  /** Whether a write should take effect. Writes of session 0, which is no session, always do. */
  judge({ sessionId, sequence, retry, partOf }: SessionWrite): WriteVerdict {
    if (sessionId === 0) return 'apply';
    const session = this.sessions.get(sessionId);
    if (session === undefined) return retry && this.mayHaveDropped(sessionId) ? 'expired' : 'apply';
    for (const whole of partOf) {
      const verdict = judgeIn(session, whole, true);
      if (verdict === 'duplicate' || verdict === 'expired') return verdict;
    }
    return judgeIn(session, sequence, retry);
  }

  /** The answer of the first attempt, for one that judge() calls a duplicate. */
  answerOf({ sessionId, sequence, partOf }: SessionWrite): AppliedWrite {
    const session = must(this.sessions.get(sessionId), 'the session of a duplicate');
    for (const one of [sequence, ...partOf]) {
      const at = placeOf(session.applied, one);
      if (session.applied[at] !== one) continue;
      const findings = session.reports.find((report) => report.sequence === one)?.findings ?? noFindings;
      return { revision: session.revisions[at] ?? 0, findings };
    }
    throw new Error('a duplicate is on record');
  }

  /** Notes the result of a write at a log index; null: a condition of it did not hold. */
  record(write: SessionWrite, index: number, outcome: AppliedWrite | null): void {
    const { sessionId } = write;
    if (sessionId === 0) return;
    let session = this.sessions.get(sessionId);
    if (session === undefined) {
      const droppedBefore = this.mayHaveDropped(sessionId);
      session = this.begin(sessionId, { ...blank, lastIndex: index, droppedBefore });
    } else {
      assert(index >= session.lastIndex, 'log indexes of one shard do not go back');
      if (sessionId !== this.newest) {
        this.sessions.delete(sessionId);
        this.put(sessionId, session);
      }
    }
    session.lastIndex = index;
    raiseFloor(session, write.ackedBelow);
    for (const whole of write.partOf) this.note(session, session.refused, whole);
    if (outcome === null) this.note(session, session.refused, write.sequence);
    else this.noteApplied(session, write.sequence, outcome);
    this.changed(sessionId);
    if (this.sessions.size > this.limits.sessions) this.evict();
  }

  private noteApplied(session: Session, sequence: number, { revision, findings }: AppliedWrite): void {
    if (sequence < session.ackedBelow) return;
    insert(session.revisions, placeOf(session.applied, sequence), revision);
    if (findings.length > 0) session.reports = added(session.reports, { sequence, findings: copiesOf(findings) });
    this.note(session, session.applied, sequence);
    if (findings.length > 0) boundReports(session);
  }

  private note(session: Session, list: number[], sequence: number): void {
    if (sequence < session.ackedBelow) return;
    const at = placeOf(list, sequence);
    if (list[at] !== sequence) insert(list, at, sequence);
    const surplus = list.length - this.limits.sequences;
    if (surplus > 0) raiseFloor(session, (list[surplus - 1] ?? 0) + 1);
  }

  /** Copies the lists of the record. Those that were decoded have spare capacity. */
  private begin(sessionId: number, record: SessionRecord): Session {
    const { ackedBelow, lastIndex, droppedBefore, reports } = record;
    const session: Session = {
      ackedBelow,
      applied: [...record.applied],
      revisions: [...record.revisions],
      refused: [...record.refused],
      reports: reports.length === 0 ? blank.reports : reports.map((r) => ({ ...r, findings: copiesOf(r.findings) })),
      lastIndex,
      droppedBefore,
    };
    if (this.sessions === noSessions) this.sessions = new Map();
    (this.owners ??= new SessionOwners()).add(sessionId);
    this.put(sessionId, session);
    return session;
  }

  private put(sessionId: number, session: Session): void {
    this.sessions.set(sessionId, session);
    this.newest = sessionId;
  }

  private changed(sessionId: number): void {
    this.dirty ??= new Set();
    this.dirty.add(sessionId);
  }

  /** The rows that changed since the last call. Encode them before the table changes. */
  takeChanges(): SessionChange[] {
    const changes: SessionChange[] = [];
    for (const sessionId of this.dirty ?? []) {
      const session = this.sessions.get(sessionId);
      const record = session === undefined ? null : recordOf(session);
      changes.push([sessionId, sessionId === tableRecordId ? this.ownRecord() : record]);
    }
    this.dirty = null;
    return changes;
  }

  *rows(): IterableIterator<[sessionId: number, record: SessionRecord]> {
    const own = this.ownRecord();
    if (own.clock > 0 || own.droppedUpTo.length > 0) yield [tableRecordId, own];
    for (const [sessionId, session] of this.sessions) yield [sessionId, recordOf(session)];
  }

  private ownRecord(): SessionRecord {
    return tableRecord(this.owners?.droppedIds() ?? [], this.shardClock.toRecord(), this.hasExpiry);
  }

  private mayHaveDropped(sessionId: number): boolean {
    return this.owners?.mayHaveDropped(sessionId) ?? false;
  }

  /** Drops the least recently used session of whoever has most. Ties are broken by the lowest id. */
  private evict(): void {
    const owners = must(this.owners, 'the owner of a session');
    const mayGo = owners.mayGo();
    let oldest = 0;
    let oldestIndex = 0;
    for (const [sessionId, session] of this.sessions) {
      if (!mayGo(sessionId)) continue;
      if (oldest === 0) oldestIndex = session.lastIndex;
      if (session.lastIndex > oldestIndex) break;
      if (oldest === 0 || sessionId < oldest) oldest = sessionId;
    }
    this.sessions.delete(oldest);
    if (oldest === this.newest) this.newest = 0;
    owners.drop(oldest);
    this.changed(oldest);
    this.changed(tableRecordId);
  }
}

/**
 * The users whose sessions a shard remembers. Whoever has most of them is the first to lose one. So a user
 * who begins very many sessions, or invents ids for them, makes the shard forget its own, not those of
 * others.
 */
export class SessionOwners {
  private readonly sessions = new Map<number, number>();
  /** The highest id of the dropped sessions of each user. */
  private readonly droppedUpTo = new Map<number, number>();

  /** `dropped`: ids of sessions that are not here any more. */
  constructor(dropped: readonly number[] = []) {
    for (const sessionId of dropped) this.noteDropped(sessionId);
  }

  add(sessionId: number): void {
    const owner = ownerOf(sessionId);
    this.sessions.set(owner, (this.sessions.get(owner) ?? 0) + 1);
  }

  drop(sessionId: number): void {
    const owner = ownerOf(sessionId);
    const left = (this.sessions.get(owner) ?? 0) - 1;
    if (left > 0) this.sessions.set(owner, left);
    else this.sessions.delete(owner);
    this.noteDropped(sessionId);
  }

  private noteDropped(sessionId: number): void {
    if (!this.mayHaveDropped(sessionId)) this.droppedUpTo.set(ownerOf(sessionId), sessionId);
  }

  /** Ids of one user grow, so the highest one tells of all. */
  mayHaveDropped(sessionId: number): boolean {
    return sessionId <= (this.droppedUpTo.get(ownerOf(sessionId)) ?? 0);
  }

  /** For a copy: one id for each user who lost a session, ascending. */
  droppedIds(): number[] {
    return [...this.droppedUpTo.values()].sort((a, b) => a - b);
  }

  /** Tells of which sessions one may go: those of the users who have most. */
  mayGo(): (sessionId: number) => boolean {
    const most = Math.max(...this.sessions.values());
    return (sessionId) => this.sessions.get(ownerOf(sessionId)) === most;
  }
}

/** Its lists change with the session. With `...session` each write would take microseconds more. */
function recordOf(session: Session): SessionRecord {
  const { ackedBelow, applied, revisions, refused, reports, lastIndex, droppedBefore } = session;
  const { clock, timeMs, timeEpoch, mayExpire, droppedUpTo } = blank;
  return {
    ackedBelow,
    applied,
    revisions,
    refused,
    reports,
    lastIndex,
    droppedBefore,
    clock,
    timeMs,
    timeEpoch,
    mayExpire,
    droppedUpTo,
  };
}

/** Copies, because a counter may be a view of its log entry or row and would keep that in memory. */
function copiesOf(findings: readonly StoredFinding[]): Finding[] {
  return findings.map(({ found, counter, expiresAtMs }) => {
    const copy = { found, counter: Buffer.from(counter) };
    return expiresAtMs === undefined ? copy : { ...copy, expiresAtMs };
  });
}

/** The table's own row: which sessions may have been dropped, the clock, and whether entries may expire. */
export function tableRecord(
  droppedUpTo: number[],
  { clock, timeMs, timeEpoch }: ClockRecord,
  mayExpire: boolean,
): SessionRecord {
  return { ...blank, droppedUpTo, clock, timeMs, timeEpoch, mayExpire };
}

function judgeIn(session: Session, sequence: number, retry: boolean): WriteVerdict {
  if (sequence < session.ackedBelow) return 'expired';
  if (has(session.applied, sequence)) return 'duplicate';
  if (has(session.refused, sequence)) return 'refused';
  return retry && session.droppedBefore ? 'expired' : 'apply';
}

function raiseFloor(session: Session, floor: number): void {
  if (floor <= session.ackedBelow) return;
  session.ackedBelow = floor;
  const forgotten = placeOf(session.applied, floor);
  if (forgotten > 0) {
    dropFirst(session.applied, forgotten);
    dropFirst(session.revisions, forgotten);
    if (session.reports.length > 0) session.reports = session.reports.filter(({ sequence }) => sequence >= floor);
  }
  dropFirst(session.refused, placeOf(session.refused, floor));
}

/** Forgets the oldest reports past the limit, with their sequences. */
function boundReports(session: Session): void {
  const { reports } = session;
  let left = sessionResultsMax;
  let floor = 0;
  for (let at = reports.length - 1; at >= 0; at--) {
    const { sequence, findings } = must(reports[at], 'a report');
    left -= findings.length;
    if (left < 0) floor = Math.max(floor, sequence + 1);
  }
  // A client chooses its sequences. Past the highest one the floor would fit no row.
  floor = Math.min(floor, Number.MAX_SAFE_INTEGER);
  raiseFloor(session, floor);
}

/** splice() makes a list of what it removes, even if that is nothing. */
function dropFirst(list: number[], count: number): void {
  if (count === 1) list.shift();
  else if (count > 1) list.splice(0, count);
}

function insert(list: number[], at: number, value: number): void {
  if (at === list.length) list.push(value);
  else list.splice(at, 0, value);
}

function has(list: readonly number[], wanted: number): boolean {
  return list[placeOf(list, wanted)] === wanted;
}

/** Where a number is or belongs in an ascending list. Most are the largest, so the end is tried first. */
function placeOf(list: readonly number[], wanted: number): number {
  const last = list.at(-1);
  if (last === undefined || last < wanted) return list.length;
  let low = 0;
  let high = list.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((list[middle] ?? 0) < wanted) low = middle + 1;
    else high = middle;
  }
  return low;
}
