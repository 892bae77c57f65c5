import { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import { rangesOverlap } from '../../src/model/encoded_key.js';
import { findWatermark, type ShardSpan, type WriteKeys } from './key_watermarks.js';
import type { ShardStateRow } from './replica_records.js';
import { type ArchiveReader, type ArchiveWriter, findNextRowId, SessionArchive } from './session_archive.js';

/**
 * The sessions that have made room in a shard's table (session_table.ts). Each is a row of the engine, called a
 * **copy**. An **archive** is a set of copies that expire together. A replica keeps only its summary in memory
 * (session_archive.ts), and reads a copy like any other row, when a write of that session is applied.
 *
 *   open ──it is large or old, or the shard splits or merges──▶ closed ──its last use is old──▶ dropped
 *
 * Only the last archive of a shard can be open, and only its rows change. Splits and merges therefore pass on
 * summaries and write no copy. The replicas of a store share the rows, and the store deletes them once no
 * summary refers to them (../replicas/archive_collector.ts).
 *
 * If its client writes again, a session continues from its latest copy, which replaces all earlier ones. A merge
 * cannot join the copies of two shards without reading them. What they say stays true, so a write is also judged
 * by every copy that **predates a merge**: an outcome counts wherever it is, and a watermark counts for the keys
 * that the shard had at the time.
 */
export const noArchives: readonly SessionArchive[] = [];
export const noCopies: readonly SessionCopy[] = [];

export interface SessionCopy {
  readonly record: SessionRecord;
  readonly archive: SessionArchive;
}

export function findOpenArchive(archives: readonly SessionArchive[]): SessionArchive | undefined {
  const last = archives.at(-1);
  return last !== undefined && last.openedIndex > 0 ? last : undefined;
}

export function closeArchives(archives: readonly SessionArchive[]): readonly SessionArchive[] {
  const open = findOpenArchive(archives);
  return open === undefined ? archives : archives.with(-1, open.with({ openedIndex: 0 }));
}

/** Returns the copies that no later one replaces. */
export function findCopies(
  archives: readonly SessionArchive[],
  sessionId: number,
  stored: ArchiveReader,
): readonly SessionCopy[] {
  let copies = noCopies;
  for (const archive of archives.toReversed()) {
    if (!archive.predatesMerge && copies.length > 0) continue;
    const row = stored.read(archive.keyOf(sessionId));
    if (row !== null) copies = [...copies, { record: SessionRecord.decode(row), archive }];
  }
  return copies;
}

/** Returns the watermark of a copy for the keys of a write. Without keys, it always applies. */
export function findCopyWatermark({ record, archive }: SessionCopy, keys?: WriteKeys): number {
  const { startKey, endKey } = archive.summary;
  const spans = archive.predatesMerge ? (keys?.encodedSpans() ?? []) : [];
  const applies = spans.length === 0 || spans.some((one) => rangesOverlap(one.startKey, one.endKey, startKey, endKey));
  return applies ? findWatermark(record, keys) : 0;
}

/** Writes the records that sessions had while the shard had the keys of `span`, to the open archive or a new one. */
export function addCopies(
  archives: readonly SessionArchive[],
  sessions: readonly ShardStateRow[],
  span: ShardSpan,
  writer: ArchiveWriter,
): readonly SessionArchive[] {
  const open = findOpenArchive(archives);
  if (open !== undefined) return archives.with(-1, open.add(sessions, writer));
  return [...archives, SessionArchive.open(archives.at(-1), span, writer).add(sessions, writer)];
}

/** Joins the archives of a merge at a log index of the target. Those that a split gave to both count once. */
export function mergeArchives(
  target: readonly SessionArchive[],
  source: readonly SessionArchive[],
  index: number,
): readonly SessionArchive[] {
  const merged = { openedIndex: 0, predatesMerge: true };
  const all = target.map((archive) => archive.with(merged));
  const names = new Set(target.map(({ contentName }) => contentName));
  for (const archive of source) {
    if (names.has(archive.contentName)) continue;
    all.push(archive.with({ ...merged, rowId: findNextRowId(all.at(-1)), lastIndex: index }));
  }
  return all;
}

/**
 * Returns the old archives that can be dropped. One that follows the last merge goes only with the earlier ones
 * since then, or a session would fall back to a copy that was replaced.
 */
export function selectDroppable(
  archives: readonly SessionArchive[],
  isOld: (archive: SessionArchive) => boolean,
): SessionArchive[] {
  const firstKept = archives.findIndex((one) => !one.predatesMerge && !isOld(one));
  return archives.filter((one, at) => isOld(one) && (firstKept === -1 || at < firstKept));
}

/** Returns the rows of summaries that turn one list into another. A null record deletes its row. */
export function listArchiveChanges(
  before: readonly SessionArchive[],
  after: readonly SessionArchive[],
): (readonly [rowId: number, record: SessionRecord | null])[] {
  const kept = new Set(after.map(({ rowId }) => rowId));
  const unchanged = new Set(before);
  return [
    ...after.filter((archive) => !unchanged.has(archive)).map((archive) => archive.toRow()),
    ...before.filter(({ rowId }) => !kept.has(rowId)).map(({ rowId }) => [rowId, null] as const),
  ];
}
