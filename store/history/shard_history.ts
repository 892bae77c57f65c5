import { assert } from '../../src/base/assert.js';
import { historyStepMs, holdTtlMsMax, recoveryTermIncrement } from '../../src/base/limits.js';
import { isStandby } from '../../src/model/mirror_state.js';
import type { RowRange } from '../../src/storage/keys.js';
import {
  type HistoryCommand,
  type HistoryHold,
  type LogStream,
  ShardHistory,
} from '../../src/gen/skerry/v1/history.js';
import type { Epoch } from '../../src/gen/skerry/v1/meta.js';
import type { MirrorRecord } from '../../src/gen/skerry/v1/mirror.js';
import type { LockTable } from '../transactions/lock_table.js';
import { holdsMax, inheritedStreamsMax, revisionMarksMax } from './limits.js';

/**
 * The rules for a shard's history: whether it logs its changes, since when, and in which streams
 * (log_rows.ts). The state is replicated and immutable, and null means that the shard keeps no log. A store
 * deletes rows only once this state no longer refers to them, so all replicas have the same log (INV-71).
 *
 * Retention is measured in time, but revisions can run ahead of the time. The state therefore marks the
 * shard's revision at intervals. When a mark is older than the retention, the changes up to it are dropped.
 */

/** The progress of a shard at one position in its Raft log. */
export interface ShardProgress {
  readonly shardId: number;
  /** The last revision. */
  readonly revision: number;
  readonly locks: LockTable;
}

/**
 * Returns the resolved revision: every change at or below it has been applied, and all later changes are
 * above it (INV-70). A transaction commits above the revisions of its locks, so the oldest write lock bounds
 * it. With `range`, only changes to those keys count.
 */
export function resolvedRevision({ revision, locks }: Omit<ShardProgress, 'shardId'>, range?: RowRange): number {
  let resolved = revision;
  if (locks.isEmpty) return resolved;
  for (const { key, lock } of locks.all()) {
    if (lock.write === undefined || lock.revision >= resolved) continue;
    if (range === undefined || (key.compare(range.start) >= 0 && key.compare(range.end) < 0)) resolved = lock.revision;
  }
  return resolved;
}

/** The streams that contain the shard's log, each limited to the revisions that belong to it. */
export function listStreams(history: ShardHistory, { shardId, revision }: Omit<ShardProgress, 'locks'>): LogStream[] {
  const streams = [...history.inherited, { shardId, after: history.ownAfter, upTo: revision }];
  return streams.map((stream) => ({ ...stream, after: Math.max(stream.after, history.logFrom) }));
}

export function applyHistoryCommand(
  before: ShardHistory | null,
  { nowMs, change }: HistoryCommand,
  shard: ShardProgress,
): ShardHistory | null {
  const { revision } = shard;
  let history = before ?? ShardHistory.fromPartial({ logFrom: revision, ownAfter: revision });
  let holds = history.holds.filter(({ expiresAtMs }) => expiresAtMs > nowMs);
  if (change?.$case === 'setRetention') history = { ...history, retainMs: change.value };
  else if (change?.$case === 'release') holds = holds.filter(({ id }) => id !== change.value);
  else if (change?.$case === 'hold') {
    const { id, ttlMs, keepAfter } = change.value;
    const position = keepAfter ?? history.holds.find((hold) => hold.id === id)?.keepAfter ?? resolvedRevision(shard);
    const isNew = holds.every((hold) => hold.id !== id);
    if (!isNew || holds.length < holdsMax) {
      const hold = { id, keepAfter: Math.min(position, revision), expiresAtMs: nowMs + ttlMs };
      holds = [...holds.filter((other) => other.id !== id), hold];
    }
  }
  if (history.retainMs === 0 && holds.length === 0) return null;
  // After a time repair, times that lie in the future must not keep the log for longer.
  holds = holds.map((hold) => ({ ...hold, expiresAtMs: Math.min(hold.expiresAtMs, nowMs + holdTtlMsMax) }));
  history = advanceMarks({ ...history, holds }, nowMs, revision);
  const retained = history.retainMs > 0 ? history.agedUpTo : revision;
  const after = dropChanges(history, Math.min(retained, ...holds.map(({ keepAfter }) => keepAfter)));
  assert(
    after.logFrom === history.logFrom || holds.every(({ keepAfter }) => after.logFrom <= keepAfter),
    'INV-71: retention drops no change that a hold keeps',
  );
  return after;
}

/** Whether a HistoryCommand would change anything. It stays false for an idle shard, which can hibernate. */
export function isRetentionDue(history: ShardHistory, nowMs: number, revision: number): boolean {
  const stepMs = historyStepMs(history.retainMs);
  return (
    history.holds.some(({ expiresAtMs }) => expiresAtMs <= nowMs || expiresAtMs > nowMs + holdTtlMsMax + stepMs) ||
    history.marks.some(({ timeMs }) => hasAged(history, timeMs, nowMs) || timeMs > nowMs + stepMs) ||
    needsMark(history, nowMs, revision)
  );
}

function advanceMarks(history: ShardHistory, nowMs: number, revision: number): ShardHistory {
  if (history.retainMs === 0) return { ...history, marks: [] };
  const aged = history.marks.filter(({ timeMs }) => hasAged(history, timeMs, nowMs));
  const marks = history.marks
    .filter((mark) => !aged.includes(mark))
    .map((mark) => ({ ...mark, timeMs: Math.min(mark.timeMs, nowMs) }));
  if (needsMark(history, nowMs, revision)) marks.push({ timeMs: nowMs, revision });
  return { ...history, marks, agedUpTo: Math.max(history.agedUpTo, ...aged.map((mark) => mark.revision)) };
}

/** The extra step covers a feed's cursor, which may lag by one step in an idle shard. */
function hasAged({ retainMs }: ShardHistory, timeMs: number, nowMs: number): boolean {
  return nowMs - timeMs >= retainMs + historyStepMs(retainMs);
}

function needsMark({ retainMs, marks, agedUpTo }: ShardHistory, nowMs: number, revision: number): boolean {
  const last = marks.at(-1);
  if (retainMs === 0 || revision <= (last?.revision ?? agedUpTo)) return false;
  return last === undefined || nowMs - last.timeMs >= historyStepMs(retainMs);
}

/** Drops the changes up to a revision. */
export function dropChanges(history: ShardHistory, upTo: number): ShardHistory {
  const newestFirst = history.inherited.map((stream) => stream.upTo).sort((a, b) => b - a);
  const logFrom = Math.max(history.logFrom, upTo, newestFirst[inheritedStreamsMax] ?? 0);
  return { ...history, logFrom, inherited: history.inherited.filter((stream) => stream.upTo > logFrom) };
}

/** Returns the history of a log that starts again at a revision. */
export function restartLog(history: ShardHistory, revision: number): ShardHistory {
  return dropChanges({ ...history, ownAfter: revision }, revision);
}

/**
 * Returns a revision up to which an unsafe recovery below cluster version 9 may have lost changes, or 0. It
 * can be too high.
 *
 * A recovery adds a large increment to `confVer`, and restarts the log at `ownAfter`. Retention never changes
 * `ownAfter`, so it remains a bound for the recovery.
 *
 * If the recovered shard is merged into its neighbor, both values are lost. The only evidence is then that
 * `logFrom` is higher than both `ownAfter` and `agedUpTo`. It lasts until `agedUpTo` reaches `logFrom`.
 */
export function findRecoveryBound(
  { logFrom, ownAfter, agedUpTo }: ShardHistory,
  { confVer }: Epoch,
  record: MirrorRecord | undefined,
): number {
  // A standby also drops its log whenever it is copied.
  if (!isStandby(record) && logFrom > Math.max(ownAfter, agedUpTo, record?.promotedAt ?? 0)) return logFrom;
  return confVer > recoveryTermIncrement ? ownAfter : 0;
}

/** Returns the history of the new shard of a split. Call it before the locks are divided. */
export function splitHistory(history: ShardHistory | null, parent: ShardProgress): ShardHistory | null {
  if (history === null) return null;
  return dropChanges({ ...history, ownAfter: resolvedRevision(parent), inherited: listStreams(history, parent) }, 0);
}

interface MergedShard extends ShardProgress {
  readonly history: ShardHistory | null;
}

/** Returns the history of a merged shard. Its log is complete only as far back as both logs are. */
export function mergeHistories(target: MergedShard, source: MergedShard): ShardHistory | null {
  const [ours, theirs] = [target.history, source.history];
  if (ours === null || theirs === null) {
    const only = ours ?? theirs;
    const revision = Math.max(target.revision, source.revision);
    return only === null ? null : restartLog(only, revision);
  }
  const streams = new Map<number, LogStream>();
  for (const stream of [...ours.inherited, ...listStreams(theirs, source)]) {
    const { after, upTo } = streams.get(stream.shardId) ?? stream;
    streams.set(stream.shardId, { ...stream, after: Math.min(after, stream.after), upTo: Math.max(upTo, stream.upTo) });
  }
  // The source's open transactions will commit into the target's stream.
  const ownAfter = Math.min(ours.ownAfter, streams.get(target.shardId)?.after ?? Infinity, resolvedRevision(source));
  streams.delete(target.shardId);
  const holds = new Map<string, HistoryHold>();
  for (const hold of [...ours.holds, ...theirs.holds]) {
    const other = holds.get(hold.id) ?? hold;
    const expiresAtMs = Math.max(other.expiresAtMs, hold.expiresAtMs);
    holds.set(hold.id, { id: hold.id, keepAfter: Math.min(other.keepAfter, hold.keepAfter), expiresAtMs });
  }
  const merged: ShardHistory = {
    retainMs: Math.max(ours.retainMs, theirs.retainMs),
    logFrom: ours.logFrom,
    holds: [...holds.values()],
    marks: thinMarks([...ours.marks, ...theirs.marks].sort((a, b) => a.timeMs - b.timeMs)),
    agedUpTo: Math.max(ours.agedUpTo, theirs.agedUpTo),
    ownAfter,
    inherited: [...streams.values()],
  };
  const history = dropChanges(merged, theirs.logFrom);
  assert(
    history.logFrom >= Math.max(ours.logFrom, theirs.logFrom),
    'INV-71: a merged log begins where both are complete',
  );
  return history;
}

function thinMarks(marks: ShardHistory['marks']): ShardHistory['marks'] {
  return marks.length <= revisionMarksMax ? marks : marks.filter((_, at) => (marks.length - at) % 2 === 1);
}
