import { crc32 } from 'node:zlib';
import { must } from '../../base/assert.js';
import type { LogBatch, LoggedChange } from '../../client/index.js';
import {
  type LineageFork,
  type LineageMark,
  type MirrorLineage,
  type MirrorRecord,
  MirrorRole,
} from '../../gen/skerry/v1/mirror.js';
import { lineageCheckBytes, lineageMarkSpacing } from './limits.js';
import { changeBytes } from './read_ahead.js';

/**
 * A cursor does not identify a history. Revisions follow the clock, so a source that went back to an older
 * copy soon passes the cursor again, without the writes that the standby has from it.
 *
 *     source    ──a──b──┬──────────────x──y──▶
 *     standby   ──a──b──┴──c──d──┤ cursor
 *
 * The lineage of a standby has the source's timeline (src/model/timeline.ts), which every recovery and
 * accepted restore changes. Old stores have no timelines, and an undetected copy starts none.
 *
 * For these, the lineage also has a running digest of the source's change log, with marks at growing
 * distances from its end. The source continues that history if its log still yields the same digest. A
 * rollback loses the end of a log, so it is enough to compare the end. The older marks locate the fork.
 *
 * The source stores nothing for this. The check needs only the grant to read, and works with any release.
 *
 * If only some shards went back, the others may have many later changes, so the end of the log is not enough.
 * If a store reports a restore that started no timeline, the check begins at the oldest mark. A shard may
 * have lost an even older change, so the lineage is partial if the digest matches.
 *
 * Stores of release 0.3.0 and undetected copies report no restore. For them, the check reaches back to the
 * lowest revision of any shard, and must come before the caller closes a revision of the source.
 *
 * Known limitation: a write or a closed revision raises such a shard's revision again. If that hides a
 * restore that no store reports, and the other shards kept `lineageCheckBytes` of later changes, the digest
 * can match.
 */

/** The change log of a source. */
export interface SourceLog {
  /** It has every change above this revision. */
  readonly availableAfter: number;
  /** Null below cluster version 9. */
  readonly timeline: number | null;
  read(after: number, upTo: number): AsyncIterable<LogBatch>;
}

/** Returns the lineage with the changes of a batch that it does not cover yet. */
export function extendLineage(lineage: MirrorLineage, { changes, resolved }: LogBatch): MirrorLineage {
  if (resolved <= lineage.upTo) return lineage;
  const added = changes.filter(({ revision }) => revision > lineage.upTo);
  if (added.length === 0) return { ...lineage, upTo: resolved };
  const last = addChanges(lastMark(lineage), added);
  const distance = ({ bytes }: LineageMark): number =>
    Math.floor(Math.log(last.bytes - bytes) / Math.log(lineageMarkSpacing));
  const kept = lineage.marks.filter((mark, at, all) => at === 0 || distance(mark) !== distance(all[at - 1] ?? mark));
  return { ...lineage, upTo: resolved, marks: [...kept, last] };
}

/**
 * Returns the lineage of a keyspace that equals the source at a revision. It must contain the source's last
 * change. The log can only be read forwards and may be huge, so its end is found by bisection.
 */
export async function startLineage(log: SourceLog, upTo: number, isPartial: boolean): Promise<MirrorLineage> {
  const timeline = log.timeline ?? undefined;
  let [low, high] = [Math.min(log.availableAfter, upTo), upTo];
  for (let after = low; ; after = low + Math.floor((high - low) / 2)) {
    let lineage: MirrorLineage = {
      upTo: after,
      marks: [{ revision: after, bytes: 0, digest: 0 }],
      isPartial,
      timeline,
    };
    for await (const batch of log.read(after, upTo)) {
      lineage = extendLineage(lineage, batch);
      if (lastMark(lineage).bytes > lineageCheckBytes && lineage.upTo < high) break;
    }
    const { revision, bytes } = lastMark(lineage);
    if (lineage.upTo < upTo) low = revision - 1;
    else if (bytes === 0 && after > low) high = after;
    else return lineage;
  }
}

/** Returns the mark from which findFork() compares the log. */
export function findCheckStart(log: SourceLog, lineage: MirrorLineage, lowestRevision = Infinity): LineageMark {
  const last = lastMark(lineage);
  const marks = lineage.marks.filter(({ revision }) => revision >= log.availableAfter);
  const isFarEnough = ({ revision, bytes }: LineageMark): boolean =>
    last.bytes - bytes >= lineageCheckBytes && revision <= lowestRevision;
  return marks.findLast(isFarEnough) ?? marks[0] ?? last;
}

/**
 * Returns where the source's history differs from a lineage, or null if it continues it. `lowestRevision` is
 * the lowest one to which a shard of the source may have gone back.
 */
export async function findFork(
  log: SourceLog,
  lineage: MirrorLineage,
  lowestRevision = Infinity,
): Promise<LineageFork | null> {
  const last = lastMark(lineage);
  const marks = lineage.marks.filter(({ revision }) => revision >= log.availableAfter);
  const start = findCheckStart(log, lineage, lowestRevision);
  let found = start;
  for await (const { changes } of log.read(Math.max(start.revision, log.availableAfter), lineage.upTo))
    found = addChanges(found, changes);
  const hasMark = ({ revision }: LineageMark): Promise<boolean> => hasChanges(log, revision - 1, revision);
  // A log is trimmed only up to a revision that its shard has reached, so a trimmed mark counts as found.
  const hasLast = start !== last || last.revision <= log.availableAfter || (await hasMark(last));
  if (hasLast && found.digest === last.digest) return null;
  let upTo = lineage.upTo;
  for (const mark of marks.filter(({ bytes }) => bytes > 0).reverse()) {
    if (!(await hasMark(mark))) upTo = mark.revision;
    // A mark above the revision of a shard is a change of another shard, and not a common point.
    else if (mark.revision <= lowestRevision) return { after: mark === last ? 0 : mark.revision, upTo };
  }
  return { after: 0, upTo };
}

/**
 * Returns the change of a record that stores a fork. Cluster version 6 drops the lineage, so the fork is also
 * stored in fields that it keeps: a standby has no other use for `consistentAt`, and a damaged copy starts
 * over.
 */
export function markFork({ role, lineage }: MirrorRecord, fork: LineageFork): Partial<MirrorRecord> {
  const mark = role === MirrorRole.STANDBY ? { consistentAt: fork.upTo } : { isDamaged: true };
  return { ...mark, lineage: lineage && { ...lineage, fork } };
}

/** Returns the fork that markFork() has stored, if any. */
export function readFork(record: MirrorRecord | undefined): LineageFork | undefined {
  if (record === undefined) return undefined;
  const isMarked = record.role !== MirrorRole.COPYING && record.consistentAt > 0;
  return record.lineage?.fork ?? (isMarked ? { after: 0, upTo: record.consistentAt } : undefined);
}

/** Whether the available log has a change in a range of revisions. */
export async function hasChanges(log: SourceLog, after: number, upTo: number): Promise<boolean> {
  for await (const { changes } of log.read(Math.max(after, log.availableAfter), upTo))
    if (changes.length > 0) return true;
  return false;
}

function lastMark({ marks }: MirrorLineage): LineageMark {
  return must(marks.at(-1), 'a mark in a lineage');
}

/** The digest is a sum, because shards return the changes of one revision in any order. */
function addChanges(mark: LineageMark, changes: readonly LoggedChange[]): LineageMark {
  let { revision, bytes, digest } = mark;
  let rangeRevision = 0;
  for (const change of changes) {
    ({ revision } = change);
    bytes += changeBytes(change);
    const seed = crc32(String(revision));
    // A split divides a logged range deletion, so those of one revision count once, and without their keys.
    if (change.type !== 'deleteRange') digest = (digest + crc32(change.key, seed)) >>> 0;
    else if (revision !== rangeRevision) [digest, rangeRevision] = [(digest + seed) >>> 0, revision];
  }
  return { revision, bytes, digest };
}
