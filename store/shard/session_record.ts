import { must } from '../../src/base/assert.js';
import { countLeading } from '../../src/base/first_index.js';
import { appendCompact } from '../../src/base/short_list.js';
import { retainBytes } from '../../src/base/retain_bytes.js';
import { type EvictionBound, type Finding as StoredFinding, SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { MutationResult } from '../../src/net/wire/kv_codec.js';
import { sessionResultsMax } from '../limits.js';
import { findWatermark } from './key_watermarks.js';
import type { ClockRecord } from './shard_clock.js';

/** What a shard knows about one session (session_table.ts): its watermark, and the outcomes above it. */

/** A session's row without the fields that only other rows use, to save memory across many sessions. */
export interface ActiveSession extends Omit<
  SessionRecord,
  keyof ClockRecord | 'droppedUpTo' | 'expiredUpTo' | 'mayExpire' | 'history' | 'rollbacks' | 'timelines'
> {
  reports: { readonly sequence: number; readonly findings: MutationResult[] }[];
  /** No archived copy affects a sequence from this one on. It is not stored, and Infinity until it is known. */
  archivedBelow: number;
}

type SessionUse = readonly [sessionId: number, use: Pick<SessionRecord, 'lastIndex' | 'idleRank'>];

/** What an active session and an archived copy have in common. */
export type SessionOutcomes = Pick<SessionRecord, 'applied' | 'revisions' | 'refused' | 'reports' | 'rejections'>;

/** The result of an applied write. */
export interface AppliedWrite {
  readonly revision: number;
  /** One result per mutation, if the client requested them. */
  readonly findings: readonly MutationResult[];
}

const noMutationResults: readonly MutationResult[] = [];
/** The default record. Its empty lists are shared too. */
export const emptyRecord = { ...SessionRecord.create(), reports: [] } satisfies SessionRecord;

/** Copies the lists of the record, because decoded arrays have spare capacity. */
export function toActiveSession(record: SessionRecord): ActiveSession {
  const { ackedBelow, lastIndex, droppedBefore, reports, keyWatermarks } = record;
  return {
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
        : keyWatermarks.map((one) => ({ ...one, startKey: retainBytes(one.startKey) })),
  };
}

/** The record shares the session's lists. Fields are listed because a spread costs microseconds per write. */
export function toSessionRecord(session: ActiveSession): SessionRecord {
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
    const copy = { found, counter: retainBytes(counter) };
    return expiresAtMs === undefined ? copy : { ...copy, expiresAtMs };
  });
}

/** Copies the keys, because they may be views of a row. */
export function copyBound(bound: EvictionBound | undefined): EvictionBound | undefined {
  return bound && { watermarks: bound.watermarks.map((one) => ({ ...one, startKey: retainBytes(one.startKey) })) };
}

/** Sorts the least recently used session first. */
export function compareUse([aId, a]: SessionUse, [bId, b]: SessionUse): number {
  return a.lastIndex - b.lastIndex || (b.idleRank ?? 0) - (a.idleRank ?? 0) || aId - bId;
}

export function listsSequence(outcomes: SessionOutcomes, list: 'applied' | 'refused', sequence: number): boolean {
  const sequences = list === 'applied' ? outcomes.applied : outcomes.refused;
  return sequences[findIndex(sequences, sequence)] === sequence;
}

/** Returns the result of a write that is listed as applied. */
export function readAppliedWrite(outcomes: SessionOutcomes, sequence: number): AppliedWrite {
  const findings = outcomes.reports.find((report) => report.sequence === sequence)?.findings;
  const revision = outcomes.revisions[findIndex(outcomes.applied, sequence)] ?? 0;
  return { revision, findings: findings === undefined ? noMutationResults : copyResults(findings) };
}

export function noteApplied(
  session: ActiveSession,
  sequence: number,
  { revision, findings }: AppliedWrite,
  sequencesMax: number,
): void {
  if (sequence < session.ackedBelow) return;
  insert(session.revisions, findIndex(session.applied, sequence), revision);
  if (findings.length > 0)
    session.reports = appendCompact(session.reports, { sequence, findings: copyResults(findings) });
  note(session, session.applied, sequence, sequencesMax);
  if (findings.length > 0) boundReports(session);
}

export function noteRefused(session: ActiveSession, sequence: number, sequencesMax: number): void {
  note(session, session.refused, sequence, sequencesMax);
}

function note(session: ActiveSession, list: number[], sequence: number, sequencesMax: number): void {
  if (sequence < session.ackedBelow) return;
  const at = findIndex(list, sequence);
  if (list[at] !== sequence) insert(list, at, sequence);
  const surplus = list.length - sequencesMax;
  if (surplus > 0) raiseWatermark(session, (list[surplus - 1] ?? 0) + 1);
}

export function raiseWatermark(session: ActiveSession, watermark: number): void {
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
function boundReports(session: ActiveSession): void {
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

/** Returns the insertion index of a number in a sorted list. Appends are common, so the end is tried first. */
function findIndex(list: readonly number[], requested: number): number {
  const last = list.at(-1);
  if (last === undefined || last < requested) return list.length;
  return countLeading(list, (one) => one < requested);
}
