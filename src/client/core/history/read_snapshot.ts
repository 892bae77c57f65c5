import { must } from '../../../base/assert.js';
import { firstIndex } from '../../../base/first_index.js';
import { backoffMs } from '../../../base/backoff.js';
import { scanRowsDefault, scanRowsMax, viewIdleMs } from '../../../base/limits.js';
import { decodeKey, encodeKey, inRange, keyAfter, type KeySpan, noKey, spanFrom } from '../../../model/encoded_key.js';
import { findIndexSpan, isIndexRow } from '../../../model/index_rows.js';
import { type TimerHandle, within } from '../../../base/runtime.js';
import type { ReadSnapshotOp, ReadSnapshotResult, SnapshotRow } from '../../../gen/skerry/v1/history.js';
import { asBuffer } from '../../../net/wire/generated_messages.js';
import { countRowsBelow, type KeyRow } from '../../../net/wire/kv_codec.js';
import { type DecodedRow, decodeRow } from '../../../net/wire/row_codec.js';
import { computeDeadlineMs, parseBounds, type ScanOptions, toKeyBytes, type WaitLimits } from '../arguments.js';
import type { ClientCore } from '../client_core.js';
import type { KeyEntry } from '../raw_types.js';
import { encodedRange, rangeAfterKey } from '../router/range_scan.js';
import { stepThroughSpan } from '../router/span_steps.js';
import { invalidArgument, SkerryError } from '../../errors.js';
import { countedShardsMax } from '../../limits.js';
import { callShards, callStore, hasReason, highest, isTransient, type Selection } from './history_calls.js';
import {
  snapshotGetsMax,
  snapshotRetryDelays,
  snapshotStoreTimeoutMs,
  snapshotUnusedMsMax,
  slowStoreWaitMs,
} from './limits.js';
import { SnapshotGets } from './snapshot_gets.js';
import { CallAbort } from '../call_abort.js';

export interface SnapshotScan extends Selection {
  readonly limit: number;
  readonly pageSize: number;
  readonly keysOnly: boolean;
  /** See ReadSnapshotOp. */
  readonly countBelow?: Buffer;
  readonly keys?: readonly Buffer[];
}

/** One store's part of the snapshot. */
interface Source {
  readonly storeId: number;
  /** The spans that it can serve, in key order. Empty until it has sealed them, and after it has lost them. */
  spans: readonly KeySpan[];
}

type StoreRequest = NonNullable<ReadSnapshotOp['request']>;
const storeLimits: WaitLimits = {
  time: { timeoutMs: snapshotStoreTimeoutMs, endMs: Infinity },
  signal: undefined,
};

/**
 * A consistent snapshot of a key span at one revision. Stores keep no old values, so the snapshot is an
 * engine view that is rolled forward:
 *
 * 1. Each leader reports a revision that covers every acknowledged write.
 * 2. Every store with a replica in the span opens a view and starts collecting the later changes.
 * 3. The snapshot's revision T is the highest revision so far. It is closed in every shard.
 * 4. Each store seals its part: it keeps the collected changes up to T as an overlay on the view.
 *
 * Every replica that has been sealed holds the same entries, so reads continue at another one if a store
 * fails. If a split or merge between steps 2 and 4 leaves some keys without a replica, all steps are
 * repeated.
 */
export class ReadSnapshot {
  revision = 0;
  readonly #core: ClientCore;
  readonly #span: KeySpan;
  readonly #id: number;
  readonly #isBrief: boolean;
  /** The snapshots of the client that are open. */
  readonly #registry: Set<ReadSnapshot>;
  /** In the order of preference. */
  #sources: Source[] = [];
  readonly #gets = new SnapshotGets((keys, limits) => this.#readKeys(keys, limits));
  #renewal: TimerHandle | null = null;
  #usedAtMs: number;
  /** Why reads fail, or null while the snapshot is open. */
  #closeReason: SkerryError | null = null;

  private constructor(core: ClientCore, span: KeySpan, registry: Set<ReadSnapshot>, isBrief: boolean) {
    this.#isBrief = isBrief;
    this.#core = core;
    this.#span = span;
    this.#registry = registry;
    this.#id = Math.floor(core.runtime.random() * Number.MAX_SAFE_INTEGER);
    this.#usedAtMs = core.runtime.nowMs();
  }

  /**
   * The time limit applies to the whole call. `waitsForRoom` retries after TOO_MANY_SNAPSHOTS. See ReadSnapshotOp
   * for `isBrief`.
   */
  static async open(
    core: ClientCore,
    span: KeySpan,
    limits: WaitLimits,
    registry: Set<ReadSnapshot>,
    { waitsForRoom = true, isBrief = false } = {},
  ): Promise<ReadSnapshot> {
    const { runtime } = core;
    const bounded = { ...limits, time: { ...limits.time, endMs: computeDeadlineMs(limits.time, runtime) } };
    const statuses = await callShards(core, span, { $case: 'status', value: true }, bounded);
    const acknowledged = highest(statuses.map(({ revision }) => revision));
    for (let attempt = 0; ; attempt++) {
      const snapshot = new ReadSnapshot(core, span, registry, isBrief);
      try {
        await snapshot.#establish(acknowledged, bounded, slowStoreWaitMs * 2 ** attempt);
        return snapshot;
      } catch (error) {
        void snapshot.close();
        if (!waitsForRoom && hasReason(error, 'TOO_MANY_SNAPSHOTS')) throw error;
        const pauseMs = backoffMs(attempt, snapshotRetryDelays, runtime.random());
        if (!isTransient(error) || runtime.nowMs() + pauseMs >= bounded.time.endMs) throw error;
        await new CallAbort(limits.signal).sleep(runtime, pauseMs);
      }
    }
  }

  /** `waitMs` is how long the slowest stores may delay the snapshot, once the first has opened its view. */
  async #establish(atLeast: number, limits: WaitLimits, waitMs: number): Promise<void> {
    const core = this.#core;
    const failures: unknown[] = [];
    const storeCall = { ...limits, time: { ...limits.time, timeoutMs: snapshotStoreTimeoutMs } };
    const callSource = (source: Source, request: StoreRequest): Promise<ReadSnapshotResult | null> =>
      this.#call(source, request, storeCall).catch((error: unknown) => (failures.push(error), null));
    this.#sources = (await listStores(core, this.#span, limits)).map((storeId) => ({ storeId, spans: [] }));
    const opened = new Map<Source, number>();
    const opening = this.#sources.map(async (source) => {
      const result = await callSource(source, { $case: 'open', value: true });
      if (result !== null) opened.set(source, result.revision);
    });
    await untilTrueOrAllDone(opening, () => opened.size > 0);
    await within(core.runtime, Math.min(waitMs, snapshotStoreTimeoutMs), Promise.all(opening));
    for (const source of this.#sources) if (!opened.has(source)) this.#drop(source);
    if (opened.size === 0) throw cannotOpen(failures);
    this.revision = highest([atLeast, ...opened.values()]);
    await callShards(core, this.#span, { $case: 'close', value: this.revision }, limits);
    const sealing = this.#sources.map(async (source) => {
      const spans = (await callSource(source, { $case: 'seal', value: this.revision }))?.spans ?? [];
      source.spans = spans
        .map(({ startKey, endKey }) => ({
          startKey: Buffer.from(startKey),
          endKey: Buffer.from(endKey),
        }))
        .sort((a, b) => a.startKey.compare(b.startKey));
      if (spans.length === 0) this.#drop(source);
    });
    // The remaining replicas are sealed in the background.
    await untilTrueOrAllDone(sealing, () => this.#isCovered());
    if (!this.#isCovered()) throw cannotOpen(failures);
    this.#registry.add(this);
    this.#renewal = core.runtime.every(viewIdleMs / 4, () => this.#renew());
    this.#renewal.unref?.();
  }

  /** Releases a store that has no part in the snapshot. If that fails, its idle timeout does it. */
  #drop(source: Source): void {
    this.#sources = this.#sources.filter((other) => other !== source);
    void Promise.allSettled([this.#call(source, { $case: 'release', value: true }, storeLimits)]);
  }

  #isCovered(): boolean {
    const spans = this.#sources.flatMap((source) => source.spans).sort((a, b) => a.startKey.compare(b.startKey));
    let rest: KeySpan | null = this.#span;
    for (const { startKey, endKey } of spans) {
      if (rest !== null && inRange(rest.startKey, startKey, endKey)) rest = spanFrom(endKey, rest);
    }
    return rest === null;
  }

  /** Yields the rows of a span one page at a time, and prefetches the next page. Keys are encoded keys. */
  async *pages(scan: SnapshotScan, limits: WaitLimits): AsyncGenerator<readonly SnapshotRow[], void, undefined> {
    const { startKey, endKey } = this.#span;
    const endsInside = endKey.length === 0 || (scan.endKey.length > 0 && scan.endKey.compare(endKey) <= 0);
    if (scan.startKey.compare(startKey) < 0 || !endsInside) throw outsideSnapshotError();
    let remaining = scan.limit;
    const fetch = (span: KeySpan): Promise<ReadSnapshotResult> =>
      this.#readPage({ ...scan, ...span }, Math.min(scan.pageSize, remaining), limits);
    for (let pending: Promise<ReadSnapshotResult> | null = fetch(scan); pending !== null;) {
      const { rows, nextKey }: ReadSnapshotResult = await pending;
      remaining -= rows.length;
      const rest: KeySpan | null = remaining > 0 ? spanFrom(asBuffer(nextKey), scan) : null;
      pending = rest === null ? null : fetch(rest);
      // The failure is reported when the page is awaited. The caller may stop before that.
      pending?.catch(() => undefined);
      yield rows;
    }
  }

  /** Like pages(), but yields decoded rows. They are copies, because a view would keep its page in memory. */
  async *entries(scan: SnapshotScan, limits: WaitLimits): AsyncGenerator<KeyEntry, void, undefined> {
    for await (const rows of this.pages(scan, limits)) {
      for (const { key, row } of rows) yield { key: Buffer.from(key), ...decodeRow(Buffer.from(row)) };
    }
  }

  /** Like pages(), but the range and the rows have user keys. It reads forwards only. */
  async *scanPages(options: ScanOptions, limits: WaitLimits): AsyncGenerator<readonly KeyRow[], void, undefined> {
    const { partitioning } = this.#core.keyspace;
    const bounds = parseBounds(options);
    const { after, limit = Infinity, pageSize = scanRowsDefault, keysOnly = false, hidesIndexRows } = options;
    let span = encodedRange(partitioning, bounds);
    if (span !== null && after !== undefined) {
      span = rangeAfterKey(span, encodeKey(partitioning, toKeyBytes(after, 'after')), false);
    }
    if (span === null) return;
    const scan = { ...span, prefix: bounds.prefix, limit, pageSize, keysOnly, hidesIndexRows };
    for await (const rows of this.pages(scan, limits)) {
      yield this.#toUserRows(rows);
    }
  }

  /** Concurrent calls share their requests. */
  getEntry(userKey: Buffer, limits: WaitLimits): Promise<DecodedRow | null> {
    const key = this.#core.encodedKey(userKey);
    if (!inRange(key, this.#span.startKey, this.#span.endKey)) return Promise.reject(outsideSnapshotError());
    return this.#gets.get(key, this.#findSources(key)[0]?.storeId ?? 0, limits);
  }

  /** Returns the entries in the order of the keys. */
  async getEntries(userKeys: readonly Buffer[], limits: WaitLimits): Promise<(DecodedRow | null)[]> {
    const rows: (DecodedRow | null)[] = [];
    for (let at = 0; at < userKeys.length; at += snapshotGetsMax) {
      const some = userKeys.slice(at, at + snapshotGetsMax);
      rows.push(...(await Promise.all(some.map((key) => this.getEntry(key, limits)))));
    }
    return rows;
  }

  /** Returns the rows of the first keys, and at least one. */
  async #readKeys(keys: readonly Buffer[], limits: WaitLimits): Promise<(DecodedRow | null)[]> {
    const startKey = must(keys[0], 'a key');
    const scan = { startKey, endKey: keyAfter(startKey), prefix: noKey, limit: 1, pageSize: 1, keysOnly: false, keys };
    const { keyRows, rows } = await this.#readPage(scan, 1, limits);
    // A store of the previous release scans the span of the first key.
    const found = keyRows.length > 0 ? keyRows : [rows[0]?.row ?? noKey];
    return found.map((row) => (row.length === 0 ? null : decodeRow(Buffer.from(row))));
  }

  /** Returns the stores that can serve a key, in the order of preference. */
  #findSources(key: Buffer): Source[] {
    return this.#sources.filter(({ spans }) => {
      const span = spans[firstIndex(spans.length, (at) => must(spans[at], 'a span').startKey.compare(key) > 0) - 1];
      return span !== undefined && inRange(key, span.startKey, span.endKey);
    });
  }

  /** Counts the entries whose user keys are below `countBelow`, or all if that is empty. */
  async count(selection: Selection, countBelow: Buffer, limits: WaitLimits): Promise<number> {
    let total = 0;
    await stepThroughSpan(this.#core, selection, limits, countedShardsMax, async (rest, time) => {
      const scan = { ...selection, ...rest, limit: Infinity, pageSize: scanRowsMax, keysOnly: true, countBelow };
      const { count, rows, nextKey } = await this.#readPage(scan, scanRowsMax, { ...limits, time });
      total += count + countRowsBelow(this.#toUserRows(rows), countBelow);
      return spanFrom(asBuffer(nextKey), rest);
    });
    return total;
  }

  #toUserRows(rows: readonly SnapshotRow[]): KeyRow[] {
    const { partitioning } = this.#core.keyspace;
    return rows.map(({ key, row }) => ({ key: decodeKey(partitioning, asBuffer(key)), row: asBuffer(row) }));
  }

  async #readPage(scan: SnapshotScan, rows: number, limits: WaitLimits): Promise<ReadSnapshotResult> {
    const { runtime } = this.#core;
    const endMs = computeDeadlineMs(limits.time, runtime);
    for (let attempt = 0; ; attempt++) {
      if (this.#closeReason !== null) throw this.#closeReason;
      this.#usedAtMs = runtime.nowMs();
      const [source, other] = this.#findSources(scan.startKey);
      if (source === undefined) throw snapshotLostError('the stores that held some of its keys were restarted');
      const timeoutMs = other === undefined ? limits.time.timeoutMs : snapshotStoreTimeoutMs * (attempt + 1);
      try {
        const page = await this.#call(
          source,
          { $case: 'read', value: rows },
          { ...limits, time: { timeoutMs, endMs } },
          scan,
        );
        return scan.hidesIndexRows === true ? this.#skipIndexRows(page) : page;
      } catch (error) {
        const pauseMs = backoffMs(attempt, snapshotRetryDelays, runtime.random());
        if (hasReason(error, 'SNAPSHOT_LOST')) source.spans = [];
        else if (!isTransient(error) || runtime.nowMs() + pauseMs >= endMs) throw error;
        this.#sources = [...this.#sources.filter((one) => one !== source), source];
        await new CallAbort(limits.signal).sleep(runtime, pauseMs);
      }
    }
  }

  /** Removes the index rows of a page. If it ends among such rows, the scan continues beyond all of them. */
  #skipIndexRows(page: ReadSnapshotResult): ReadSnapshotResult {
    const { partitioning } = this.#core.keyspace;
    const rows = page.rows.filter(({ key }) => !isIndexRow(decodeKey(partitioning, asBuffer(key))));
    return { ...page, rows, nextKey: findIndexSpan(partitioning, asBuffer(page.nextKey))?.endKey ?? page.nextKey };
  }

  /** Releases the snapshot. A store that cannot be reached releases its part after an idle timeout. */
  async close(reason = snapshotClosedError()): Promise<void> {
    if (this.#closeReason !== null) return;
    this.#closeReason = reason;
    this.#renewal?.cancel();
    this.#registry.delete(this);
    await within(this.#core.runtime, slowStoreWaitMs, this.#notifyAll({ $case: 'release', value: true }));
  }

  #renew(): void {
    if (this.#core.runtime.nowMs() - this.#usedAtMs < snapshotUnusedMsMax) {
      void this.#notifyAll({ $case: 'renew', value: true });
    } else void this.close(snapshotLostError(`it was not read for ${snapshotUnusedMsMax / 60_000} minutes`));
  }

  /** A failure is reported by the next read that needs this store. */
  async #notifyAll(request: StoreRequest): Promise<void> {
    await Promise.allSettled(this.#sources.map((source) => this.#call(source, request, storeLimits)));
  }

  #call(
    { storeId }: Source,
    request: StoreRequest,
    limits: WaitLimits,
    scan?: SnapshotScan,
  ): Promise<ReadSnapshotResult> {
    const { startKey, endKey, prefix, keysOnly } = scan ?? { ...this.#span, prefix: noKey, keysOnly: false };
    const { keyspaceId } = this.#core.keyspace;
    const op = {
      snapshotId: this.#id,
      keyspaceId,
      startKey,
      endKey,
      prefix,
      keysOnly,
      ...(scan?.hidesIndexRows === true
        ? { countWithoutIndexRowsBelow: scan.countBelow }
        : { countBelow: scan?.countBelow }),
      keys: [...(scan?.keys ?? [])],
      isBrief: this.#isBrief,
      request,
    };
    return callStore(this.#core, storeId, op, limits);
  }
}

/**
 * Returns the stores with a replica in the span, starting at a random one, so that snapshots spread their
 * reads.
 */
async function listStores(core: ClientCore, span: KeySpan, limits: WaitLimits): Promise<number[]> {
  // If a route is missing and no other store has its keys, the snapshot is not covered and starts again.
  const replicas = (await core.divideSpan(span, limits)).flatMap(({ shard }) => shard?.replicas ?? []);
  const storeIds = [...new Set(replicas.map(({ storeId }) => storeId))];
  const first = Math.floor(core.runtime.random() * storeIds.length);
  return [...storeIds.slice(first), ...storeIds.slice(0, first)];
}

/** Checks the condition whenever one of the promises resolves. None of them may reject. */
function untilTrueOrAllDone(work: readonly Promise<void>[], condition: () => boolean): Promise<void> {
  return new Promise((resolve) => {
    const checked = work.map(async (one) => {
      await one;
      if (condition()) resolve();
    });
    void Promise.all(checked).then(() => resolve());
  });
}

/** Returns the most informative reason why some keys have no replica in the snapshot. */
function cannotOpen(failures: readonly unknown[]): unknown {
  const isFull = (error: unknown): boolean => hasReason(error, 'TOO_MANY_SNAPSHOTS');
  const final = failures.find((error) => !isTransient(error) && !isFull(error) && !hasReason(error, 'SNAPSHOT_LOST'));
  if (final !== undefined) return final;
  const full = failures.find(isFull);
  if (full instanceof SkerryError) {
    return new SkerryError('SERVER_BUSY', full.message, { retryable: true, details: full.details });
  }
  const causes = 'too many were being opened, shards were changing or stores were unavailable';
  const message = `a snapshot for this read could not be opened in time, because ${causes}: try again`;
  return new SkerryError('DEADLINE_EXCEEDED', message, { retryable: true, cause: failures[0] });
}

function outsideSnapshotError(): SkerryError {
  return invalidArgument(
    'range',
    'OUTSIDE_SNAPSHOT',
    'the keys are outside the range for which the snapshot was taken',
  );
}

function snapshotLostError(reason: string): SkerryError {
  const message = `the snapshot is no longer available because ${reason}: take a new snapshot`;
  return new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'SNAPSHOT_LOST' } });
}

function snapshotClosedError(): SkerryError {
  return new SkerryError('FAILED_PRECONDITION', 'the snapshot was closed', { details: { reason: 'SNAPSHOT_CLOSED' } });
}
