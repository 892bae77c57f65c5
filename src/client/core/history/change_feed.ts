import { keyAfter, type KeySpan, spanFrom } from '../../../model/encoded_key.js';
import { findIndexSpan } from '../../../model/index_rows.js';
import { historyStepMs, scanRowsDefault } from '../../../base/limits.js';
import { asBuffer } from '../../../net/wire/generated_messages.js';
import { readRevision } from '../../../net/wire/row_codec.js';
import type { WaitLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import { SkerryError } from '../../errors.js';
import type { BufferMeter } from '../raw_types.js';
import { ChangeReader, type LoggedChange, type SpanPosition } from './change_reader.js';
import { CursorCodec, type FeedPosition, type SavedPosition } from './feed_cursor.js';
import { callShards, hasReason, highest, isTransient, retryTransient, type Selection } from './history_calls.js';
import { KnownTimelines } from './known_timelines.js';
import { emptyBatchIntervalMs, historyTimeoutMsDefault } from './limits.js';
import { ReadSnapshot } from './read_snapshot.js';

export interface FeedRequest {
  readonly selection: Selection;
  /** A cursor or a revision. */
  readonly after: string | undefined;
  /** Whether a feed without `after` starts with the existing entries. */
  readonly withSnapshot: boolean;
  readonly isOrdered: boolean;
  /** How long a shard may fail to respond, or Infinity. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** It is told of the changes that the feed has read ahead, but not of the batches that it has yielded. */
  readonly meter?: BufferMeter | undefined;
}

export interface FeedBatch {
  readonly changes: readonly LoggedChange[];
  readonly cursor: string;
  /** True if the changes are existing entries from the initial snapshot. */
  readonly isInitial: boolean;
}

/**
 * A change feed with a cursor. It delivers the entries of a snapshot if they are wanted, and then the changes
 * after the snapshot's revision.
 *
 * A feed that is interrupted during its snapshot takes a new one of the remaining keys. Each span of keys
 * then continues from the revision of its own snapshot, so no change is skipped and no key goes back to an
 * older value. An ordered feed first brings all spans to one revision, because a transaction between their
 * revisions is in some of them and not in others.
 */
export class ChangeFeed {
  readonly #core: ClientCore;
  readonly #request: FeedRequest;
  readonly #snapshots: Set<ReadSnapshot>;
  readonly #cursors: CursorCodec;
  readonly #limits: WaitLimits;
  /** Null until a feed that starts now has chosen its revision. */
  readonly #position: SavedPosition | null;

  /** @throws SkerryError INVALID_ARGUMENT if the cursor does not belong to this feed */
  constructor(core: ClientCore, request: FeedRequest, snapshots: Set<ReadSnapshot>) {
    const { selection, after, withSnapshot, timeoutMs, signal } = request;
    this.#core = core;
    this.#request = request;
    this.#snapshots = snapshots;
    this.#cursors = new CursorCodec(core.clusterId, core.keyspace.keyspaceId, selection);
    this.#limits = { time: { timeoutMs: Math.min(timeoutMs, historyTimeoutMsDefault), endMs: Infinity }, signal };
    if (after !== undefined) this.#position = this.#cursors.decode(after);
    else this.#position = withSnapshot ? { spans: [], snapshotFrom: selection.startKey, timeline: null } : null;
  }

  async *batches(): AsyncGenerator<FeedBatch, void, undefined> {
    const { runtime } = this.#core;
    const expected = this.#position?.timeline ?? null;
    // The timelines come first, so that everything that the feed reads is at least as new as they are.
    const timelines = await this.#retry(() =>
      KnownTimelines.find(this.#core, this.#request.selection, expected, this.#limits),
    );
    let position: FeedPosition | null = this.#position;
    let isStarting = position?.snapshotFrom !== null;
    if (position === null) position = await this.#retry(() => this.#startNow());
    else if (position.snapshotFrom !== null) position = yield* this.#initialEntries(position, timelines);
    if (this.#request.isOrdered && new Set(position.spans.map(({ after }) => after)).size > 1) {
      position = yield* this.#alignSpans(position, timelines);
      isStarting = true;
    }
    if (isStarting) yield { changes: [], cursor: this.#cursors.encode(position, timelines.digest), isInitial: false };
    const reader = this.#openReader(position, timelines, Infinity);
    let yieldedAtMs = runtime.nowMs();
    for await (const batch of reader.batches()) {
      const changes = this.#selectChanges(batch.changes);
      // A batch without changes keeps the consumer's cursor from expiring while its keys are not written.
      const intervalMs = Math.min(emptyBatchIntervalMs, historyStepMs(reader.retainMs));
      if (changes.length === 0 && runtime.nowMs() - yieldedAtMs < intervalMs) continue;
      yieldedAtMs = runtime.nowMs();
      yield {
        changes,
        cursor: this.#cursors.encode({ spans: reader.positions, snapshotFrom: null }, timelines.digest),
        isInitial: false,
      };
    }
  }

  /** A range deletion that starts among index rows is kept if it reaches beyond them. */
  #selectChanges(changes: readonly LoggedChange[]): readonly LoggedChange[] {
    if (this.#request.selection.hidesIndexRows !== true) return changes;
    return changes.filter((change) => {
      const hidden = findIndexSpan(this.#core.keyspace.partitioning, change.key);
      if (hidden === null) return true;
      return change.type === 'deleteRange' && (change.endKey.length === 0 || change.endKey.compare(hidden.endKey) > 0);
    });
  }

  #openReader({ spans }: FeedPosition, timelines: KnownTimelines, upTo: number): ChangeReader {
    const { prefix } = this.#request.selection;
    const isResumed = this.#request.after !== undefined;
    return new ChangeReader(this.#core, { ...this.#request, positions: spans, prefix, timelines, upTo, isResumed });
  }

  /** Yields the changes that bring all spans to one revision, and returns that position. */
  async *#alignSpans(
    start: FeedPosition,
    timelines: KnownTimelines,
  ): AsyncGenerator<FeedBatch, FeedPosition, undefined> {
    // A cursor with many spans keeps only lower bounds of their revisions, so the shards are asked.
    const upTo = Math.max(await this.#retry(() => this.#checkHistory()), ...start.spans.map(({ after }) => after));
    const reader = this.#openReader(start, timelines, upTo);
    const position = (): FeedPosition => ({ spans: reader.positions, snapshotFrom: null });
    for await (const batch of reader.batches()) {
      const changes = this.#selectChanges(batch.changes);
      if (changes.length > 0)
        yield { changes, cursor: this.#cursors.encode(position(), timelines.digest), isInitial: true };
    }
    return position();
  }

  /** Starts after every acknowledged write, and before every write that begins later. */
  async #startNow(): Promise<FeedPosition> {
    const { startKey, endKey } = this.#request.selection;
    const after = await this.#checkHistory();
    await callShards(this.#core, { startKey, endKey }, { $case: 'close', value: after }, this.#limits);
    return { spans: [{ startKey, endKey, after }], snapshotFrom: null };
  }

  /** Fails early if a shard has no log or may not be read. Returns the highest revision of the shards. */
  async #checkHistory(): Promise<number> {
    const statuses = await callShards(
      this.#core,
      this.#request.selection,
      { $case: 'status', value: true },
      this.#limits,
    );
    if (statuses.every(({ logFrom }) => logFrom !== undefined))
      return highest(statuses.map(({ revision }) => revision));
    const { name } = this.#core.keyspace;
    const message =
      `keyspace ${name} keeps no history: ` + `turn it on with \`skerry keyspace history set ${name} --retain 24h\``;
    throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'HISTORY_OFF' } });
  }

  /** Yields the existing entries, and returns the position from which the changes follow. */
  async *#initialEntries(
    start: FeedPosition,
    timelines: KnownTimelines,
  ): AsyncGenerator<FeedBatch, FeedPosition, undefined> {
    const { selection } = this.#request;
    await this.#retry(() => this.#checkHistory());
    let position = start;
    while (position.snapshotFrom !== null) {
      const earlier = position.spans;
      const span: KeySpan = { startKey: position.snapshotFrom, endKey: selection.endKey };
      const snapshot = await this.#retry(() => ReadSnapshot.open(this.#core, span, this.#limits, this.#snapshots));
      const positionAt = (rest: KeySpan | null): FeedPosition => {
        const done: SpanPosition = { ...span, endKey: rest?.startKey ?? span.endKey, after: snapshot.revision };
        return { spans: [...earlier, done], snapshotFrom: rest?.startKey ?? null };
      };
      try {
        const scan = {
          ...span,
          prefix: selection.prefix,
          hidesIndexRows: selection.hidesIndexRows,
          limit: Infinity,
          pageSize: scanRowsDefault,
          keysOnly: false,
        };
        for await (const rows of snapshot.pages(scan, this.#limits)) {
          const last = rows.at(-1);
          if (last === undefined) continue;
          position = positionAt(spanFrom(keyAfter(last.key), span));
          const changes = rows.map(({ key, row }): LoggedChange => {
            return { type: 'set', revision: readRevision(asBuffer(row)), key: Buffer.from(key), row: Buffer.from(row) };
          });
          yield { changes, cursor: this.#cursors.encode(position, timelines.digest), isInitial: true };
        }
        position = positionAt(null);
      } catch (error) {
        const mayRetry =
          hasReason(error, 'SNAPSHOT_LOST') || (isTransient(error) && this.#request.timeoutMs === Infinity);
        if (!mayRetry) throw error;
      } finally {
        void snapshot.close();
      }
    }
    return position;
  }

  #retry<T>(work: () => Promise<T>): Promise<T> {
    return retryTransient(this.#core, this.#request, work);
  }
}
