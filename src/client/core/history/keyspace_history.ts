import { keyAfter, type KeySpan, noKey } from '../../../model/encoded_key.js';
import { timelineIdEnd } from '../../../model/timeline.js';
import { holdTtlMsMax, retainMsMax, retainMsMin } from '../../../base/limits.js';
import type { HistoryResult } from '../../../gen/skerry/v1/history.js';
import { decodeRow } from '../../../net/wire/row_codec.js';
import type { KeyEntry } from '../raw_types.js';
import * as check from '../arguments.js';
import type { KeyBounds, OperationOptions, WaitLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import { closedError, invalidArgument, SkerryError } from '../../errors.js';
import { encodedRange } from '../router/range_scan.js';
import { ChangeFeed, type FeedRequest } from './change_feed.js';
import { ChangeReader, type LogBatch } from './change_reader.js';
import { callShards, highest, readTimeline, retryTransient, wholeKeyspace } from './history_calls.js';
import { KnownTimelines } from './known_timelines.js';
import { historyTimeoutMsDefault, retentionPassesMax } from './limits.js';
import { ReadSnapshot } from './read_snapshot.js';
import { type Duration, toMs } from '../time_values.js';
import { makeInterruptible } from '../call_abort.js';

export interface HistoryStatus {
  /** The shortest retention of any shard, in milliseconds. 0 means that history is off. */
  readonly retainMs: number;
  readonly shards: number;
  /** The shards that keep a log. An interrupted setRetention() can leave some out. */
  readonly loggingShards: number;
  /** The log has every change above this revision. Null unless all shards keep a log. */
  readonly availableAfter: number | null;
  /** The highest revision of any shard. */
  readonly revision: number;
  /** The number of holds. */
  readonly holds: number;
  /** It changes with every shard recovery and accepted restore. Null below cluster version 9. */
  readonly timeline: number | null;
}

export interface HistoryHold {
  readonly id: string;
  /** How long the hold lasts unless it is renewed, in milliseconds. At most 24 hours. */
  readonly ttlMs: Duration;
  /**
   * The changes above this revision are kept. By default, an existing hold keeps its position, and a new hold
   * starts at the current revision.
   */
  readonly keepAfter?: number | undefined;
}

export interface LogRequest {
  /** The revision above which changes are read. */
  readonly after: number;
  /**
   * The `timeline` of a status from before `after` was chosen. If it has changed, the read fails with
   * CURSOR_EXPIRED.
   */
  readonly timeline?: number | null | undefined;
  /** The last revision to read. Without it, the log is followed forever. */
  readonly upTo?: number | undefined;
  /** Encoded keys. The default is the whole keyspace. */
  readonly startKey?: Buffer | undefined;
  readonly endKey?: Buffer | undefined;
}

export interface LogOptions {
  /** How long a shard may be unavailable, in milliseconds. By default there is no limit. */
  readonly timeoutMs?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

const closeOptionNames: ReadonlySet<string> = new Set([...check.writeOptionNames, 'atLeast']);
const logOptionNames: ReadonlySet<string> = new Set(['timeoutMs', 'signal']);

/**
 * The byte-level interface to the closed revisions and the change log of a keyspace (docs/history.md).
 * Applications use `kv.snapshot()` and `kv.changes()`. The settings are replicated in each shard, so these
 * calls visit all shards, and `timeoutMs` applies to each one. All of them are idempotent.
 */
export class KeyspaceHistory {
  readonly #binding: { readonly core: ClientCore };
  readonly #snapshots = new Set<ReadSnapshot>();
  readonly #shardStatuses = new Map<KeySpan, Promise<HistoryResult[]>>();

  /** @internal */
  constructor(binding: { readonly core: ClientCore }) {
    this.#binding = binding;
  }

  get #core(): ClientCore {
    return this.#binding.core;
  }

  async status(options: OperationOptions = check.noOptions): Promise<HistoryStatus> {
    return summarize(await this.#statuses(this.#limits(options)));
  }

  /**
   * Keeps the changes of the keyspace for this many milliseconds. 0 turns history off and deletes it, except
   * for what holds keep. It needs the admin grant on the keyspace.
   */
  async setRetention(retention: Duration, options: OperationOptions = check.noOptions): Promise<HistoryStatus> {
    const retainMs = toMs(retention, 'retainMs');
    if (retainMs !== 0) check.validateWholeNumber(retainMs, 'retainMs', retainMsMin, retainMsMax);
    const limits = this.#limits(options);
    for (let pass = 0; pass < retentionPassesMax; pass++) {
      const results = await callShards(this.#core, wholeKeyspace, { $case: 'setRetention', value: retainMs }, limits);
      if (retainMs > 0) await this.#close(highest(results.map(({ revision }) => revision)), limits);
      const statuses = await this.#statuses(limits);
      if (statuses.every((status) => status.retainMs === retainMs)) return summarize(statuses);
    }
    const message =
      'the retention could not be set on all shards: check that no other client is changing it, and retry';
    throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'RETENTION_CONTENDED' } });
  }

  /**
   * Takes or renews a hold. Until it expires, the keyspace logs its changes even without a retention, and
   * keeps those above the hold's position. Resolves with a closed revision, above which the log of a new hold
   * is complete. It needs the read grant on the whole keyspace.
   */
  async hold({ id, ttlMs: ttl, keepAfter }: HistoryHold, options: OperationOptions = check.noOptions): Promise<number> {
    const ttlMs = check.validateDuration(ttl, 'ttlMs', 1, holdTtlMsMax);
    if (keepAfter !== undefined) check.validateRevision(keepAfter);
    const limits = this.#limits(options);
    const value = { id: validateHoldId(id), ttlMs, keepAfter };
    const results = await callShards(this.#core, wholeKeyspace, { $case: 'hold', value }, limits);
    return this.#close(highest(results.map(({ revision }) => revision)), limits);
  }

  async release(id: string, options: OperationOptions = check.noOptions): Promise<void> {
    await callShards(this.#core, wholeKeyspace, { $case: 'release', value: validateHoldId(id) }, this.#limits(options));
  }

  /**
   * Chooses a revision that is at least the current time and the revision of every acknowledged write, and
   * closes it. Every change at or below it has then been applied, and every later change is above it.
   */
  async closeRevision(options: OperationOptions & { readonly atLeast?: number | undefined } = {}): Promise<number> {
    check.checkOptionNames(options, closeOptionNames);
    const { atLeast = 0, ...rest } = options;
    check.validateRevision(atLeast);
    const limits = this.#limits(rest);
    const statuses = await this.#statuses(limits);
    return this.#close(
      highest([atLeast, ...statuses.flatMap(({ revision, timeMs }) => [revision, timeMs * 1000])]),
      limits,
    );
  }

  /**
   * Reads each change of a span once, in revision order. A batch never ends within a revision, and may be
   * empty if only `resolved` has advanced.
   * @throws SkerryError FAILED_PRECONDITION with the reason HISTORY_OFF or CURSOR_EXPIRED
   */
  changes(request: LogRequest, options: LogOptions = check.noOptions): AsyncGenerator<LogBatch, void, undefined> {
    return makeInterruptible(options, (signal) => this.#readLog(request, options, signal));
  }

  async *#readLog(
    request: LogRequest,
    options: LogOptions,
    signal: AbortSignal,
  ): AsyncGenerator<LogBatch, void, undefined> {
    check.checkOptionNames(options, logOptionNames);
    const { startKey = noKey, endKey = noKey, timeline = null } = request;
    const after = check.validateRevision(request.after);
    const upTo = request.upTo === undefined ? Infinity : check.validateRevision(request.upTo);
    const timeoutMs = options.timeoutMs === undefined ? Infinity : check.validateTimeoutMs(options.timeoutMs);
    if (timeline !== null) check.validateWholeNumber(timeline, 'timeline', 0, timelineIdEnd - 1);
    const core = this.#core;
    const span = timeline === null ? { startKey, endKey } : wholeKeyspace;
    const limits = { time: { timeoutMs: Math.min(timeoutMs, historyTimeoutMsDefault), endMs: Infinity }, signal };
    const timelines = await retryTransient(core, { timeoutMs, signal }, () =>
      KnownTimelines.find(core, span, timeline, limits),
    );
    const positions = [{ startKey, endKey, after }];
    yield* new ChangeReader(core, {
      positions,
      prefix: noKey,
      timelines,
      isOrdered: true,
      upTo,
      timeoutMs,
      signal,
    }).batches();
  }

  /** @internal Returns the statuses of the cached shard of a user key. Concurrent calls for a shard share a request. */
  findShardStatuses(userKey: Buffer, options: OperationOptions): Promise<HistoryResult[]> {
    const key = this.#core.encodedKey(userKey);
    const shard = this.#core.findShard(userKey) ?? { startKey: key, endKey: keyAfter(key) };
    const statuses = (): Promise<HistoryResult[]> =>
      callShards(this.#core, shard, { $case: 'status', value: false }, this.#limits(options)).finally(() =>
        this.#shardStatuses.delete(shard),
      );
    const pending = this.#shardStatuses.get(shard) ?? statuses();
    this.#shardStatuses.set(shard, pending);
    return pending;
  }

  /** @internal Returns the encoded keys of a range of user keys. @throws SkerryError if it is empty */
  spanFor(bounds: KeyBounds): KeySpan {
    const span = encodedRange(this.#core.keyspace.partitioning, bounds);
    if (span === null) throw invalidArgument('range', 'RANGE_EMPTY', 'the range contains no keys');
    return span;
  }

  /** @internal See Kv.snapshot. */
  openSnapshot(span: KeySpan, options: OperationOptions, { waitsForRoom = true } = {}): Promise<ReadSnapshot> {
    return ReadSnapshot.open(this.#core, span, this.#limits(options), this.#snapshots, { waitsForRoom });
  }

  /** @internal Scans a snapshot of a range. The keys and values are views of their page. */
  async *scanSnapshot(scan: check.ScanOptions): AsyncGenerator<KeyEntry, void, undefined> {
    const core = this.#core;
    const limits = { time: check.resolveTimeLimits(scan, core.timeoutMs, core.runtime), signal: scan.signal };
    const snapshot = await ReadSnapshot.open(core, this.spanFor(check.parseBounds(scan)), limits, this.#snapshots);
    try {
      for await (const rows of snapshot.scanPages(scan, limits)) {
        for (const { key, row } of rows) yield { key, ...decodeRow(row) };
      }
    } finally {
      await snapshot.close();
    }
  }

  /** @internal See Kv.changes. */
  openFeed(request: FeedRequest): ChangeFeed {
    return new ChangeFeed(this.#core, request, this.#snapshots);
  }

  /** @internal Releases the open snapshots, because the client is closing. */
  async closeSnapshots(message?: string): Promise<void> {
    await Promise.all([...this.#snapshots].map((snapshot) => snapshot.close(closedError(message))));
  }

  #statuses(limits: WaitLimits): Promise<HistoryResult[]> {
    return callShards(this.#core, wholeKeyspace, { $case: 'status', value: false }, limits);
  }

  async #close(revision: number, limits: WaitLimits): Promise<number> {
    await callShards(this.#core, wholeKeyspace, { $case: 'close', value: revision }, limits);
    return revision;
  }

  #limits(options: OperationOptions): WaitLimits {
    check.checkOptionNames(options, check.writeOptionNames);
    const { runtime, timeoutMs } = this.#core;
    const time = check.resolveTimeLimits(options, Math.max(timeoutMs, historyTimeoutMsDefault), runtime);
    return { time, signal: options.signal };
  }
}

function validateHoldId(id: unknown): string {
  if (typeof id === 'string') return id;
  throw invalidArgument('id', 'WRONG_TYPE', 'the id of a hold must be a string');
}

function summarize(results: readonly HistoryResult[]): HistoryStatus {
  const shards = [...new Map(results.map((result) => [result.shardId, result])).values()];
  const starts = shards.flatMap(({ logFrom }) => logFrom ?? []);
  return {
    retainMs: shards.reduce((shortest, { retainMs }) => Math.min(shortest, retainMs), Infinity),
    shards: shards.length,
    loggingShards: starts.length,
    availableAfter: starts.length === shards.length ? highest(starts) : null,
    revision: highest(shards.map(({ revision }) => revision)),
    holds: highest(shards.map(({ holds }) => holds)),
    timeline: readTimeline(results),
  };
}
