import { assert, must } from '../../src/base/assert.js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { noKey } from '../../src/model/encoded_key.js';
import { sessionKeyWatermarksMax, sessionResultsMax, sessionSequencesMax } from '../limits.js';
import { joinWatermarks, type MergeBoundary } from './key_watermarks.js';
import { type ArchiveWriter, SessionArchive } from './session_archive.js';
import { mergeArchives } from './session_archives.js';
import { SessionOwners } from './session_owners.js';
import { emptyRecord } from './session_record.js';
import { SessionTable, type ShardStateRow } from './session_table.js';

/**
 * Merges the sessions of a source into those of its target, at a log index of the target. The result may
 * exceed the session limit, in which case later writes archive some.
 *
 * A sequence that either shard has recorded stays recorded (INV-44), and each former shard's keys keep their
 * low watermark. For example, write 50 to the source has an unknown outcome, and later writes have raised the
 * target's watermark to 60. The retry of 50 must be compared with the source's watermark, or it would be
 * expired. A delayed attempt of 55 must still be compared with the target's, which has forgotten it.
 *
 * The client's next writes raise the watermark of all keys. That is correct only if the client knows of the
 * merge, so the shard rejects the writes that were routed before it (merge_rules.ts, isRoutedBeforeMerge).
 *
 * If the two records of a session do not fit into one, both are archived, each with the keys of its shard
 * (session_archives.ts). No number of merges thus loses anything.
 *
 * The two orders of use are interleaved, so that the idle sessions of one shard do not displace the busy ones of the
 * other. The result has no evictions, so the caller must add those (apply_rules.ts).
 */
export function mergeSessions(
  target: SessionTable,
  source: SessionTable,
  index: number,
  boundary: MergeBoundary,
  writer?: ArchiveWriter,
  mergeRecords = mergeSession,
): SessionTable {
  const [ours, theirs] = [new Map(target.exportRows()), new Map(source.exportRows())];
  const merged = new Map<number, SessionRecord>();
  const oversized: Oversized = { target: [], source: [] };
  for (const sessionId of new Set([...ours.keys(), ...theirs.keys()])) {
    const existing = ours.get(sessionId);
    const other = theirs.get(sessionId);
    assert((existing?.lastIndex ?? 0) <= index, 'a merge comes after every write of its target');
    const session = mergeRecords(existing ?? emptyRecord, other ?? emptyRecord, boundary);
    if (session === null) {
      markReached('merge-archives-session');
      if (existing !== undefined) oversized.target.push([sessionId, existing]);
      if (other !== undefined) oversized.source.push([sessionId, other]);
      continue;
    }
    const expiredBefore =
      mayHaveExpired(sessionId, existing, target) || mayHaveExpired(sessionId, other, source) || undefined;
    const idleRank = Math.min(existing?.idleRank ?? Infinity, other?.idleRank ?? Infinity);
    // The source's log indexes mean nothing in this log.
    merged.set(sessionId, { ...session, lastIndex: index, idleRank, expiredBefore });
  }
  const [ourIds, theirIds] = [target.forgottenIds(), source.forgottenIds()];
  const expiredUpTo = new SessionOwners([...ourIds.expiredUpTo, ...theirIds.expiredUpTo]).droppedIds();
  const expiredHashedUpTo = Math.max(ourIds.expiredHashedUpTo ?? 0, theirIds.expiredHashedUpTo ?? 0) || undefined;
  const archives = mergeArchives(target.archives, source.archives, index);
  const all = archiveOversized(archives, oversized, boundary, writer);
  return SessionTable.load(merged, { droppedUpTo: [], expiredUpTo, expiredHashedUpTo }, undefined, all);
}

/** Each shard's records of the sessions whose merged record would be too large. */
type Oversized = Readonly<Record<'target' | 'source', ShardStateRow[]>>;

function archiveOversized(
  archives: readonly SessionArchive[],
  { target, source }: Oversized,
  { key, isSourceLeft, span = { startKey: noKey, endKey: noKey } }: MergeBoundary,
  writer: ArchiveWriter | undefined,
): readonly SessionArchive[] {
  const [left, right] = isSourceLeft ? [source, target] : [target, source];
  const parts = [
    { rows: left, startKey: span.startKey, endKey: key },
    { rows: right, startKey: key, endKey: span.endKey },
  ];
  let all = archives;
  for (const part of parts) {
    if (part.rows.length === 0) continue;
    const output = must(writer, 'a writer for the sessions that a merge archives');
    const place = { lastIndex: output.index, openedIndex: 0, predatesMerge: true };
    all = [...all, SessionArchive.open(all.at(-1), part, output).add(part.rows, output).with(place)];
  }
  return all;
}

/** The merged session will also outlive a copy in the archives of a shard in which it is not active. */
function mayHaveExpired(sessionId: number, record: SessionRecord | undefined, table: SessionTable): boolean {
  if (record !== undefined) return record.expiredBefore === true;
  return table.mayHaveExpired(sessionId) || table.archives.some((archive) => archive.mayContain(sessionId));
}

/** Returns null if the records must be archived instead. */
function mergeSession(target: SessionRecord, source: SessionRecord, boundary: MergeBoundary): SessionRecord | null {
  const session = joinRecords(target, source, boundary);
  if (!hasRoomForRetries(session)) return null;
  return session.keyWatermarks.length === 1 ? { ...session, keyWatermarks: [] } : session;
}

/** Joins two records of a session, with the watermark of each for its keys. The result may be too large. */
export function joinRecords(target: SessionRecord, source: SessionRecord, boundary: MergeBoundary): SessionRecord {
  const [left, right] = boundary.isSourceLeft ? [source, target] : [target, source];
  const keyWatermarks = joinWatermarks(left, right, boundary.key);
  const lowest = Math.min(...keyWatermarks.map(({ ackedBelow }) => ackedBelow));
  return { ...mergeAbove(lowest, target, source), keyWatermarks };
}

/** Whether another full window of the client's writes can be recorded without raising the watermark. */
function hasRoomForRetries(session: SessionRecord): boolean {
  return isWithinLimits(session, sessionSequencesMax, sessionResultsMax / 2);
}

export function isWithinLimits(session: SessionRecord, sequencesMax: number, resultsMax: number): boolean {
  const { keyWatermarks, applied, refused, reports } = session;
  return (
    keyWatermarks.length <= sessionKeyWatermarksMax &&
    Math.max(applied.length, refused.length) <= sequencesMax &&
    reports.reduce((sum, { findings }) => sum + findings.length, 0) <= resultsMax
  );
}

/** Merges what two records know of the sequences at or above a watermark. */
export function mergeAbove(ackedBelow: number, target: SessionRecord, source: SessionRecord): SessionRecord {
  const ascending = (sequences: Iterable<number>): number[] =>
    [...new Set(sequences)].filter((sequence) => sequence >= ackedBelow).sort((x, y) => x - y);
  const revisions = new Map([...appliedRevisions(source), ...appliedRevisions(target)]);
  const applied = ascending(revisions.keys());
  const reported = new Set(target.reports.map(({ sequence }) => sequence));
  const reports = [...target.reports, ...source.reports.filter(({ sequence }) => !reported.has(sequence))];
  const rejections = new Map([...source.rejections, ...target.rejections].map((one) => [one.sequence, one]));
  return {
    ...target,
    rejections: [...rejections.values()].filter(({ sequence }) => sequence >= ackedBelow),
    ackedBelow,
    keyWatermarks: [],
    applied,
    revisions: applied.map((sequence) => revisions.get(sequence) ?? 0),
    reports: reports.filter(({ sequence }) => sequence >= ackedBelow),
    refused: ascending([...target.refused, ...source.refused]),
  };
}

function appliedRevisions({ applied, revisions }: SessionRecord): (readonly [sequence: number, revision: number])[] {
  return applied.map((sequence, at) => [sequence, revisions[at] ?? 0]);
}
