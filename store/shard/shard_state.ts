import { assert } from '../../src/base/assert.js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { CollectionGuard, ShardHistory, TimelineSpan } from '../../src/gen/skerry/v1/history.js';
import type { SessionRecord } from '../../src/gen/skerry/v1/kv.js';
import type { ShardMirror } from '../../src/gen/skerry/v1/mirror.js';
import { noKey } from '../../src/model/encoded_key.js';
import { clipTimelines } from '../../src/model/timeline.js';
import { initialPosition } from '../../src/model/initial_position.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import { GuardTable } from '../collections/guard_table.js';
import { mergeTimelines, noTimelines } from '../history/shard_timelines.js';
import { mergeMirrors } from '../mirror/shard_mirror.js';
import { mergeHistories, type ShardProgress, splitHistory } from '../history/shard_history.js';
import { LockTable, type LockSplit } from '../transactions/lock_table.js';
import { RollbackRecords } from '../transactions/rollback_records.js';
import { type ApplyRules, presentRules } from './apply_rules.js';
import type { MergeBoundary } from './key_watermarks.js';
import type { ArchiveWriter } from './session_archive.js';
import { emptyRecord } from './session_record.js';
import { type RowChange, type SessionLimits, SessionTable, type ShardStateRow } from './session_table.js';
import { mergeClocks, ShardClock } from './shard_clock.js';

/** Row id of the clock, forgotten session ids and other small state. No session has id 0. */
export const headerRowId = 0;
/** Row id of the history and the timelines, which change rarely. It is above every session id of a client. */
export const historyRowId = 2 ** 63;

/**
 * The replicated state that a shard keeps in memory: its clock, sessions, locks and history. Every replica
 * has the same state at the same log index, whether it applied the entries, restarted, or started from a
 * snapshot or a split. Only the code that applies commands may change it.
 *
 * Locks are stored by key, and their rows are written as they change (lock_table.ts). Everything else is
 * stored by shard, in rows of one format (SessionRecord): the header, one row per active session, the
 * summary of each archive of sessions, each guard of a collection, and the history. takeChanges() returns those
 * once per engine batch.
 */
export class ShardState {
  readonly locks: LockTable;
  readonly rollbacks: RollbackRecords;
  #clock: ShardClock;
  #sessions: SessionTable;
  #history: ShardHistory | null;
  #timelines: readonly TimelineSpan[];
  #mirror: ShardMirror | null;
  #guards: GuardTable | null;
  #mayExpire: boolean;
  /** The revision in the stored header. Every change to the clock raises the revision. */
  #storedRevision: number;
  #isHeaderChanged = false;
  #isHistoryChanged = false;

  /** Builds the state from its rows, in any order. Without rows, it is the state of a new shard. */
  constructor(rows: Iterable<ShardStateRow> = [], locks = new LockTable(), limits?: SessionLimits) {
    const sessions = new Map(rows);
    const header = sessions.get(headerRowId) ?? emptyRecord;
    this.locks = locks;
    this.rollbacks = new RollbackRecords(header.rollbacks);
    this.#clock = new ShardClock(header);
    this.#storedRevision = header.clock;
    this.#mayExpire = header.mayExpire;
    this.#mirror = header.mirror ?? null;
    this.#history = sessions.get(historyRowId)?.history ?? null;
    this.#timelines = sessions.get(historyRowId)?.timelines ?? noTimelines;
    sessions.delete(headerRowId);
    sessions.delete(historyRowId);
    this.#guards = GuardTable.load(sessions);
    this.#sessions = SessionTable.load(sessions, header, limits);
  }

  get clock(): ShardClock {
    return this.#clock;
  }

  get sessions(): SessionTable {
    return this.#sessions;
  }

  /** The result is partly stored in the header. */
  ageEvictions(lastIndex: number, index: number, rules: ApplyRules): void {
    this.#isHeaderChanged ||= this.#sessions.hasEvictions;
    this.#sessions.ageEvictions(lastIndex, index, rules);
  }

  /** The state of the shard's change log, or null if it keeps none (../history/shard_history.ts). */
  get history(): ShardHistory | null {
    return this.#history;
  }

  setHistory(history: ShardHistory | null): void {
    this.#isHistoryChanged ||= history !== this.#history;
    this.#history = history;
  }

  /** The keys that have left the original timeline (../history/shard_timelines.ts). */
  get timelines(): readonly TimelineSpan[] {
    return this.#timelines;
  }

  setTimelines(timelines: readonly TimelineSpan[]): void {
    if (timelines.length + this.#timelines.length === 0) return;
    this.#isHistoryChanged = true;
    this.#timelines = timelines;
  }

  /** The shard's part in mirroring, or null if it has none (../mirror/shard_mirror.ts). */
  get mirror(): ShardMirror | null {
    return this.#mirror;
  }

  setMirror(mirror: ShardMirror | null): void {
    this.#isHeaderChanged ||= mirror !== this.#mirror;
    this.#mirror = mirror;
  }

  /** Null in the many shards that have had no guard. */
  get guards(): GuardTable | null {
    return this.#guards;
  }

  addGuard(guard: CollectionGuard): void {
    (this.#guards ??= new GuardTable()).add(guard, this.#clock.revision);
  }

  /** Whether the shard has ever had an entry with an expiry. */
  get mayExpire(): boolean {
    return this.#mayExpire;
  }

  noteExpiry(): void {
    this.#isHeaderChanged ||= !this.#mayExpire;
    this.#mayExpire = true;
  }

  /** Yields all rows except those of the locks. Encode them before the state changes. */
  *rows(): IterableIterator<ShardStateRow> {
    const header = this.#header();
    if (header.clock > 0 || header.droppedUpTo.length + header.expiredUpTo.length > 0) yield [headerRowId, header];
    yield* this.#sessions.rows();
    yield* this.#guards?.rows() ?? [];
    const history = this.#historyRow();
    if (history !== null) yield [historyRowId, history];
  }

  /** Returns the rows that changed since the last call. Encode them before the state changes. */
  takeChanges(): RowChange[] {
    const changes = this.#sessions.takeChanges();
    const { revision } = this.#clock;
    assert(revision >= this.#storedRevision, 'the revision of a shard does not go back');
    // A deleted session or archive is added to the forgotten ids in the header.
    if (revision > this.#storedRevision || this.#isHeaderChanged || changes.some(isDeletion)) {
      changes.push([headerRowId, this.#header()]);
    }
    this.#guards?.takeChanges(changes);
    if (this.#isHistoryChanged) changes.push([historyRowId, this.#historyRow()]);
    this.#storedRevision = revision;
    this.#isHeaderChanged = this.#isHistoryChanged = false;
    return changes;
  }

  /**
   * Splits off the state for the keys from `engineKey` onward. The new shard takes their locks, and gets a
   * copy of the clock and of all sessions, because a session does not record its keys. The caller must write
   * all rows of the new state, and the lock rows that are returned with it.
   */
  split(
    shardId: number,
    engineKey: Buffer,
    rules = presentRules,
  ): Omit<LockSplit, 'right'> & { readonly right: ShardState } {
    // The history depends on the locks before they are divided.
    const history = splitHistory(this.#history, this.#progress(shardId));
    const { right: locks, leftRows, boundaryRow } = this.locks.splitAt(engineKey);
    if (!locks.isEmpty) markReached('split-inherits-locks');
    const right = new ShardState([[headerRowId, this.#header()]], locks);
    right.#sessions = this.#sessions.copyFor(initialPosition.index, rules);
    right.setHistory(history);
    const splitKey = Buffer.from(toEncodedKey(engineKey));
    right.#guards = this.#guards?.splitAt(splitKey) ?? null;
    right.setTimelines(clipTimelines(this.#timelines, { startKey: splitKey, endKey: noKey }));
    this.setTimelines(clipTimelines(this.#timelines, { startKey: noKey, endKey: splitKey }));
    return { right, leftRows, boundaryRow };
  }

  /**
   * Absorbs the state of a neighbour at a log index of this shard (INV-46). Returns the rows to write, which
   * include the changes that were not taken yet. Lock rows stay where they are.
   */
  merge(
    shardId: number,
    source: ShardState,
    sourceId: number,
    index: number,
    boundary: MergeBoundary,
    rules = presentRules,
    writer?: ArchiveWriter,
  ): RowChange[] {
    assert(source !== this && sourceId !== shardId, 'a shard is not merged into itself');
    const earlierRows = [...this.takeChanges(), ...this.rows()];
    const timeUs = Math.max(this.#clock.timeUs, source.#clock.timeUs);
    this.#history = mergeHistories(this.#progress(shardId), source.#progress(sourceId));
    this.#timelines = mergeTimelines(this.#timelines, source.#timelines, rules.limitTimelines);
    this.#clock = new ShardClock(mergeClocks(this.#clock.toRecord(), source.#clock.toRecord()));
    assert(this.#clock.timeMs === Math.floor(timeUs / 1000), 'INV-48: a merged shard has the later of the two times');
    this.#storedRevision = this.#clock.revision;
    this.#mayExpire ||= source.#mayExpire;
    this.#mirror = mergeMirrors(this.#mirror, source.#mirror);
    this.#sessions = rules.mergeSessions(this.#sessions, source.#sessions, index, boundary, writer);
    if (!source.locks.isEmpty) markReached('merge-inherits-locks');
    this.locks.take(source.locks);
    if (source.#guards !== null) (this.#guards ??= new GuardTable()).take(source.#guards);
    this.rollbacks.take(source.rollbacks, this.#clock.revision);
    const changes = new Map<number, SessionRecord | null>(earlierRows.map(([rowId]) => [rowId, null]));
    for (const [rowId, record] of this.rows()) changes.set(rowId, record);
    // A merge writes the header even if it is empty, and checksums compare the rows of all releases.
    return [...changes.set(headerRowId, this.#header())];
  }

  #progress(shardId: number): ShardProgress & { readonly history: ShardHistory | null } {
    return { shardId, revision: this.#clock.revision, locks: this.locks, history: this.#history };
  }

  #header(): SessionRecord {
    const { clock, timeMs, timeEpoch } = this.#clock.toRecord();
    const { droppedUpTo, droppedIndex, droppedBound, expiredUpTo, expiredHashedUpTo } = this.#sessions.forgottenIds();
    const rollbacks = [...this.rollbacks.list(clock)];
    return {
      ...emptyRecord,
      droppedUpTo,
      droppedIndex,
      droppedBound,
      expiredUpTo,
      expiredHashedUpTo,
      clock,
      timeMs,
      timeEpoch,
      mayExpire: this.#mayExpire,
      rollbacks,
      mirror: this.#mirror ?? undefined,
    };
  }

  #historyRow(): SessionRecord | null {
    if (this.#history === null && this.#timelines.length === 0) return null;
    return { ...emptyRecord, history: this.#history ?? undefined, timelines: [...this.#timelines] };
  }
}

function isDeletion([, record]: RowChange): boolean {
  return record === null;
}
