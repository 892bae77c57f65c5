import { type KeySpan, noKey, spanFrom } from '../../../model/encoded_key.js';
import { sleep, type TimerHandle } from '../../../base/runtime.js';
import type { ChangeRecord, HistoryResult } from '../../../gen/skerry/v1/history.js';
import { asBuffer } from '../../../net/wire/generated_messages.js';
import type { ClientCore } from '../client_core.js';
import { abortedError } from '../../errors.js';
import type { BufferMeter } from '../raw_types.js';
import { callShard, retryTransient } from './history_calls.js';
import type { KnownTimelines } from './known_timelines.js';
import * as limits from './limits.js';

/** A change in the log. Keys are encoded keys. */
export type LoggedChange =
  /** After a touch or a time repair, the row's own revision is older than that of the change. */
  | { readonly type: 'set'; readonly revision: number; readonly key: Buffer; readonly row: Buffer }
  /** It is also logged if the key did not exist. */
  | { readonly type: 'delete'; readonly revision: number; readonly key: Buffer }
  /** Deletes the keys from `key` up to `endKey`. An empty end means the end of the keyspace. */
  | { readonly type: 'deleteRange'; readonly revision: number; readonly key: Buffer; readonly endKey: Buffer };

export interface LogBatch {
  readonly changes: readonly LoggedChange[];
  /** Every change up to this revision has been delivered. */
  readonly resolved: number;
}

/** A key span, and the revision up to which its changes have been delivered. */
export interface SpanPosition extends KeySpan {
  readonly after: number;
  /** Where the delivered changes end, if that is within the next revision. */
  readonly position?: Buffer;
}

export interface ChangeReaderOptions {
  /** Adjacent spans in key order. */
  readonly positions: readonly SpanPosition[];
  readonly prefix: Buffer;
  readonly timelines: KnownTimelines;
  /** If true, changes are delivered in revision order across shards, and a batch has whole revisions. */
  readonly isOrdered: boolean;
  /** True if the positions come from a cursor. */
  readonly isResumed?: boolean;
  /** The last revision to read, or Infinity. It needs `isOrdered`. */
  readonly upTo: number;
  /** How long a shard may fail to respond, or Infinity. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly meter?: BufferMeter | undefined;
}

/** The keys of one shard, as far as the reader knows. */
interface Part {
  readonly startKey: Buffer;
  endKey: Buffer;
  shardId: number;
  /** The known timelines of its keys. Null until the next poll needs them. */
  timelineIds: number[] | null;
  /** Every change up to this revision has been received. */
  received: number;
  /** Where the last page ended, if that was within the next revision. */
  position: Buffer;
  /** Every change up to this revision has been passed to the consumer. */
  delivered: number;
  /** The position up to which the next revision has been passed on. An ordered reader has none. */
  deliveredPosition: Buffer;
  /** The changes that were received but not delivered, in revision order. */
  buffer: LoggedChange[];
  bufferBytes: number;
  /** True if the shard had no further resolved changes at the last poll. */
  isCaughtUp: boolean;
  isPolling: boolean;
  isClosing: boolean;
  /** The highest revision that this reader has closed in the part. */
  closed: number;
  /** True once its left neighbour has taken over its keys. */
  isMerged: boolean;
  /** When the last poll was sent, and when one last returned changes. */
  polledAtMs: number;
  changedAtMs: number;
}

/**
 * Reads the change log of a key range by polling each of its shards. A position consists of keys and a
 * revision, not of a shard, so it stays valid through splits, merges and failovers. Stores return only
 * resolved changes, which is why a transaction that commits late cannot be missed (INV-70).
 *
 * An unordered reader passes on what each shard returns. An ordered one holds a change back until all shards
 * have resolved its revision, and closes that revision in the shards that are idle.
 *
 * In a cursor, many shards share their lowest position, so it can lag behind an unordered reader. A consumer that
 * resumes after every batch might then never advance. The first changes of such a reader are therefore ordered.
 *
 * Requests are started only while the consumer asks for a batch and a part has free buffer space, which
 * bounds memory.
 */
export class ChangeReader {
  /** The retention of the shard that responded last, in milliseconds. */
  retainMs = 0;
  readonly #core: ClientCore;
  readonly #options: ChangeReaderOptions;
  readonly #stop = new AbortController();
  #parts: Part[];
  #failure: { readonly error: unknown } | null = null;
  #wake: (() => void) | null = null;
  #round: Promise<void> | null = null;
  /** The highest revision of any change so far. */
  #newest = 0;
  #checkpoint = { revision: 0, atMs: -Infinity };
  /** True until a resumed reader has delivered changes, or has held them for too long. */
  #isResuming: boolean;
  #resumingTimer: TimerHandle | null = null;

  constructor(core: ClientCore, options: ChangeReaderOptions) {
    this.#core = core;
    this.#options = options;
    this.#isResuming = options.isResumed === true && !options.isOrdered;
    this.#parts = options.positions.map((span) => {
      // An ordered reader delivers whole revisions, so it repeats one that another reader has begun.
      const position = options.isOrdered ? noKey : (span.position ?? noKey);
      return newPart(span, { received: span.after, position, delivered: span.after, deliveredPosition: position });
    });
  }

  /** The position after the last batch. */
  get positions(): SpanPosition[] {
    return this.#parts.map(({ startKey, endKey, delivered, deliveredPosition }) => ({
      startKey,
      endKey,
      after: delivered,
      position: deliveredPosition,
    }));
  }

  /** Yields a batch whenever there are changes or the resolved revision has advanced. */
  async *batches(): AsyncGenerator<LogBatch, void, undefined> {
    const { signal, upTo } = this.#options;
    const abort = (): void => this.#fail(abortedError(signal?.reason));
    if (signal?.aborted === true) abort();
    signal?.addEventListener('abort', abort);
    try {
      await this.#divideParts();
      for (let resolved = this.#lowest('delivered'); resolved < upTo;) {
        if (this.#failure !== null) throw this.#failure.error;
        const changes = this.#take();
        if (changes.length > 0) this.#endResuming();
        else if (this.#isOrdering) this.#limitResuming();
        this.#request();
        const previous = resolved;
        resolved = this.#lowest('delivered');
        if (changes.length > 0 || resolved > previous) yield { changes, resolved };
        else await new Promise<void>((resolve) => (this.#wake = resolve));
      }
    } finally {
      signal?.removeEventListener('abort', abort);
      this.#endResuming();
      this.#stop.abort();
    }
  }

  /** Whether changes are held back until all shards have resolved their revision. */
  get #isOrdering(): boolean {
    const hasSharedSpans = this.#parts.length > limits.cursorSpansMax;
    return this.#options.isOrdered || (this.#isResuming && hasSharedSpans && this.#newest > 0);
  }

  #limitResuming(): void {
    if (!this.#isResuming) return;
    const waitMs = Math.min(limits.firstBatchWaitMsMax, this.#options.timeoutMs / 2);
    this.#resumingTimer ??= this.#core.runtime.after(waitMs, () => {
      this.#endResuming();
      this.#wake?.();
    });
  }

  #endResuming(): void {
    this.#isResuming = false;
    this.#resumingTimer?.cancel();
    this.#resumingTimer = null;
  }

  /** Lets all shards be polled at once. A part that still spans shards is divided by its first response. */
  async #divideParts(): Promise<void> {
    const { timeoutMs } = this.#options;
    const wait = { time: { timeoutMs, endMs: this.#core.runtime.nowMs() + timeoutMs }, signal: this.#options.signal };
    const parts: Part[] = [];
    for (const whole of this.#parts) {
      for (const span of await this.#core.divideSpan(whole, wait)) parts.push(newPart(span, whole));
    }
    this.#parts = parts;
  }

  #lowest(field: 'received' | 'delivered'): number {
    return this.#parts.reduce((lowest, part) => Math.min(lowest, part[field]), Infinity);
  }

  /** Removes the changes that can be delivered from the buffers. */
  #take(): LoggedChange[] {
    const isOrdering = this.#isOrdering;
    const upTo = isOrdering ? this.#lowest('received') : Infinity;
    const taken: LoggedChange[][] = [];
    for (const part of this.#parts) {
      if (!isOrdering) part.deliveredPosition = part.position;
      else if (upTo > part.delivered) part.deliveredPosition = noKey;
      part.delivered = Math.max(part.delivered, Math.min(part.received, upTo));
      const count = part.buffer.findLastIndex(({ revision }) => revision <= upTo) + 1;
      if (count === 0) continue;
      const changes = part.buffer.splice(0, count);
      this.#countBuffered(part, -totalBytes(changes));
      taken.push(changes);
    }
    const changes = taken.flat();
    // The sort is stable, so the changes of one write keep their order.
    return taken.length > 1 ? changes.sort((a, b) => a.revision - b.revision) : changes;
  }

  #countBuffered(part: Part, bytes: number): void {
    part.bufferBytes += bytes;
    this.#options.meter?.(bytes);
  }

  /** Starts the polls and closes that are due. */
  #request(): void {
    this.#joinMergedParts();
    const share = Math.floor(limits.feedPageBytesTotal / this.#parts.length);
    const pageBytes = Math.max(limits.feedPageBytesMin, Math.min(share, limits.feedPageBytesMax));
    const target = this.#revisionToClose();
    for (const part of this.#parts) {
      if (part.received >= this.#options.upTo) continue;
      // A revision is buffered whole, however large it is.
      const hasCapacity = part.bufferBytes < pageBytes || (part.buffer[0]?.revision ?? 0) > part.received;
      if (!part.isPolling && hasCapacity) this.#inBackground(this.#poll(part, pageBytes));
      const isBehind = part.isCaughtUp && Math.max(part.received, part.closed) < target;
      if (!part.isClosing && isBehind) this.#inBackground(this.#close(part, target));
    }
  }

  /** Closing wakes an idle shard, so it is done only as far as the consumer's progress needs it. */
  #revisionToClose(): number {
    const { upTo } = this.#options;
    if (this.#isOrdering) return upTo === Infinity ? this.#newest : upTo;
    if (this.#parts.length <= limits.cursorSpansMax) return 0;
    const nowMs = this.#core.runtime.nowMs();
    const intervalMs = Math.max(limits.checkpointIntervalMs, this.#parts.length * limits.checkpointMsPerShard);
    if (nowMs - this.#checkpoint.atMs >= intervalMs) this.#checkpoint = { revision: this.#newest, atMs: nowMs };
    return this.#checkpoint.revision;
  }

  /** After a merge, two parts poll the same shard. They are joined when they are at the same position. */
  #joinMergedParts(): void {
    let left: Part | undefined;
    let joined = 0;
    for (const part of this.#parts) {
      const isSame = left?.shardId === part.shardId && part.shardId !== 0 && left.received === part.received;
      if (
        left !== undefined &&
        isSame &&
        !left.isPolling &&
        part.buffer.length + part.position.length + left.position.length === 0 &&
        left.delivered === part.delivered
      ) {
        left.endKey = part.endKey;
        left.timelineIds = null;
        left.closed = Math.min(left.closed, part.closed);
        part.isMerged = true;
        joined++;
      } else left = part;
    }
    if (joined > 0) this.#parts = this.#parts.filter(({ isMerged }) => !isMerged);
  }

  async #poll(part: Part, pageBytes: number): Promise<void> {
    const { runtime } = this.#core;
    const { upTo, timeoutMs } = this.#options;
    part.isPolling = true;
    if (part.isCaughtUp && runtime.nowMs() - part.polledAtMs < limits.pollIntervalMs) await this.#nextRound();
    part.polledAtMs = runtime.nowMs();
    // The first poll does not wait, so that the reader learns whether the shard must be closed.
    const waitMs = part.isCaughtUp ? Math.floor(Math.min(limits.pollWaitMs, timeoutMs / 2)) : 0;
    const { received: after, position } = part;
    const timelines = { ids: (part.timelineIds ??= this.#options.timelines.idsIn(part)) };
    const value = { after, position, upTo: upTo === Infinity ? undefined : upTo, waitMs, pageBytes, timelines };
    const result = await this.#call(part, { $case: 'read', value }, waitMs);
    part.isPolling = false;
    if (!part.isMerged) this.#accept(part, result);
  }

  /** The polls of busy shards are sent together, so that they share a frame and a flush of the store's batch. */
  #nextRound(): Promise<void> {
    this.#round ??= sleep(this.#core.runtime, limits.pollIntervalMs).then(() => void (this.#round = null));
    return this.#round;
  }

  #accept(part: Part, result: HistoryResult): void {
    const rest = spanFrom(asBuffer(result.endKey), part);
    if (rest !== null) {
      this.#parts.splice(this.#parts.indexOf(part) + 1, 0, newPart(rest, part));
      part.endKey = rest.startKey;
    }
    const changes = result.changes.map(toLoggedChange);
    part.buffer = part.buffer.concat(changes);
    this.#countBuffered(part, totalBytes(changes));
    if (changes.length > 0) part.changedAtMs = this.#core.runtime.nowMs();
    part.shardId = result.shardId;
    part.received = result.resolved;
    part.position = Buffer.from(result.position);
    part.isCaughtUp = !result.more;
    this.retainMs = result.retainMs;
    this.#options.timelines.note(result);
    this.#newest = Math.max(this.#newest, changes.at(-1)?.revision ?? 0);
  }

  /** The store then responds to the part's poll, because the resolved revision has advanced. */
  async #close(part: Part, revision: number): Promise<void> {
    part.isClosing = true;
    // A shard that is being written passes the revision by itself, which saves a Raft entry.
    const { runtime } = this.#core;
    const pauseMs = part.changedAtMs + 2 * limits.pollIntervalMs - runtime.nowMs();
    if (pauseMs > 0) await sleep(runtime, pauseMs);
    const { endKey } = part;
    if (part.received < revision) await this.#call(part, { $case: 'close', value: revision }, 0);
    part.isClosing = false;
    if (part.endKey === endKey) part.closed = revision;
  }

  /** Repeats a request while its shard is unavailable. */
  async #call(span: KeySpan, request: Parameters<typeof callShard>[2], waitMs: number): Promise<HistoryResult> {
    const { runtime } = this.#core;
    const { startKey, endKey } = span;
    const selection = { startKey, endKey, prefix: this.#options.prefix };
    const time = { timeoutMs: waitMs + limits.pollTimeoutMs, endMs: runtime.nowMs() + this.#options.timeoutMs };
    const call = (): Promise<HistoryResult> =>
      callShard(this.#core, selection, request, { time, signal: this.#stop.signal });
    return retryTransient(this.#core, this.#options, call, limits.pollIntervalMs);
  }

  #inBackground(work: Promise<void>): void {
    work.then(
      () => this.#wake?.(),
      (error: unknown) => this.#fail(error),
    );
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
    this.#wake?.();
  }
}

type Progress = Pick<Part, 'received' | 'position' | 'delivered' | 'deliveredPosition'>;

function newPart({ startKey, endKey }: KeySpan, { received, position, delivered, deliveredPosition }: Progress): Part {
  const idle = {
    isCaughtUp: false,
    isPolling: false,
    isClosing: false,
    isMerged: false,
    polledAtMs: -Infinity,
    changedAtMs: -Infinity,
  };
  return {
    startKey,
    endKey,
    shardId: 0,
    timelineIds: null,
    received,
    position,
    delivered,
    deliveredPosition,
    buffer: [],
    bufferBytes: 0,
    closed: 0,
    ...idle,
  };
}

/** The buffers are copied, because a view would keep its whole frame in memory. */
function toLoggedChange({ revision, key: keyView, row, endKey }: ChangeRecord): LoggedChange {
  const key = Buffer.from(keyView);
  if (row !== undefined) return { type: 'set', revision, key, row: Buffer.from(row) };
  if (endKey !== undefined) return { type: 'deleteRange', revision, key, endKey: Buffer.from(endKey) };
  return { type: 'delete', revision, key };
}

function totalBytes(changes: readonly LoggedChange[]): number {
  return changes.reduce((sum, change) => sum + change.key.length + (change.type === 'set' ? change.row.length : 0), 0);
}
