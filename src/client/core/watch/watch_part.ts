import { sleep } from '../../../base/runtime.js';
import { backoffMs } from '../../../base/backoff.js';
import { inRange, type KeySpan, toMapKey } from '../../../model/encoded_key.js';
import type { KeyRow } from '../../../net/wire/kv_codec.js';
import {
  type Cause,
  readTombstoneCause,
  decodeRow,
  type DecodedRow,
  readRevision,
} from '../../../net/wire/row_codec.js';
import type { ClientCore } from '../client_core.js';
import { SkerryError } from '../../errors.js';
import { meteredPage, retryDelays, watchPageRows } from '../../limits.js';
import type { BufferMeter } from '../raw_types.js';
import { batchGet, toBatchItem } from '../router/batch.js';
import { consistencyLinearizable } from '../router/consistency.js';
import type { OperationInit } from '../router/operation.js';
import { getOperation } from '../router/repeatable_operations.js';
import { fetchPage, rangeAfter } from '../router/range_scan.js';
import { copyRow, sumRowBytes, type WatchFeed } from './watch_feed.js';
import { type OpenedWatch, WatchOperation } from './watch_operation.js';

/** One change of a key. */
export type KeyChange =
  | ({ readonly type: 'set'; readonly key: Buffer } & DecodedRow)
  /** The entry was deleted, has expired, or did not exist when the watch began. */
  | { readonly type: Cause; readonly key: Buffer; readonly revision: number };

interface Page {
  readonly rows: readonly KeyRow[];
  readonly rest: KeySpan | null;
}

/** The interface through which the parts of a watch reach the watch. */
export interface PartHost {
  readonly core: ClientCore;
  /** The prefix that user keys must have. */
  readonly prefix: Buffer;
  /** Fires when the watch ends. */
  readonly signal: AbortSignal;
  /** How many milliseconds a part may be unreachable. */
  readonly waitTimeoutMs: number;
  readonly meter: BufferMeter | undefined;
  /** Resolves once the consumer has taken the changes. */
  put(changes: readonly KeyChange[]): Promise<void>;
  /** Like put(), but notifies the feed when the consumer has taken the changes. */
  deliver(changes: readonly KeyChange[], feed: WatchFeed): void;
  /** Resolves when a part may open its watch. Returns null if it may do so at once. */
  waitToOpen(): Promise<void> | null;
  /** Runs `read` within the limit on concurrent scans. */
  withScanPermit<Result>(read: () => Promise<Result>): Promise<Result>;
  /** Reports that a part has delivered its initial state. */
  ready(): void;
  /** Adds and starts a part, for the remainder of a range that belongs to another shard. */
  divide(part: WatchPart): void;
  /** Returns the part that starts at this key. */
  partAt(startKey: Buffer): WatchPart | undefined;
  /** Removes a part that another part has absorbed. */
  drop(part: WatchPart): void;
  fail(error: unknown): void;
}

/**
 * The part of a watch that lies in one shard. It opens a watch on the shard, scans the current rows, and then
 * receives changes. It repeats this whenever the shard's leader or range changes.
 *
 * It remembers the revision of every entry that it has reported. This lets it suppress duplicate and stale
 * events, and detect deleted entries when it scans again.
 *
 * A shard split divides a part. After a merge, a part that reopens its watch absorbs the following parts that
 * are now in the same shard.
 */
export class WatchPart {
  readonly #host: PartHost;
  #span: KeySpan;
  /** The user key if this part watches a single key, or else null. */
  readonly #key: Buffer | null;
  /** The last revision that the part has seen of each user key. */
  readonly #known: Map<string, number>;
  /** The consumer already has the changes up to this revision. */
  readonly #sinceRevision: number;
  /** The number of initial states still to deliver: its own, and those of the parts that it absorbed. */
  #initialStatesDue = 1;
  /** True once the watch has ended or another part has absorbed this one. It then reports nothing more. */
  #isStopped = false;
  #feed: WatchFeed | null = null;
  /** When this part was last known to be up to date. */
  #reachedMs: number;

  constructor(host: PartHost, span: KeySpan, key: Buffer | null, known: Map<string, number>, sinceRevision = 0) {
    this.#sinceRevision = sinceRevision;
    this.#host = host;
    this.#span = span;
    this.#key = key;
    this.#known = known;
    this.#reachedMs = host.core.runtime.nowMs();
  }

  get startKey(): Buffer {
    return this.#span.startKey;
  }

  /** Runs the part until it is stopped. The promise never rejects. */
  async run(): Promise<void> {
    const { core, waitTimeoutMs } = this.#host;
    let failures = 0;
    while (!this.#isClosed()) {
      const delay = this.#host.waitToOpen();
      if (delay !== null) await delay;
      if (this.#isClosed()) return;
      try {
        const opened = await this.#open();
        failures = 0;
        this.#feed = opened.feed;
        try {
          if (this.#alignToShard(opened.shard.endKey)) await this.#follow(opened);
        } finally {
          opened.feed.close();
        }
      } catch (error) {
        if (this.#isClosed()) return;
        const mayRetry = error instanceof SkerryError && error.retryable;
        if (!mayRetry || core.runtime.nowMs() - this.#reachedMs >= waitTimeoutMs) {
          this.#host.fail(error);
          return;
        }
        await sleep(core.runtime, backoffMs(failures++, retryDelays, core.runtime.random()));
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#feed?.close();
  }

  #isClosed(): boolean {
    return this.#isStopped || this.#host.signal.aborted;
  }

  #open(): Promise<OpenedWatch> {
    const { core, signal } = this.#host;
    return new Promise<OpenedWatch>((resolve, reject) => {
      core.submit(new WatchOperation(this.#init(reject), this.#span, this.#host, resolve), { signal });
    });
  }

  #init(reject: OperationInit['reject']): OperationInit {
    const { core, waitTimeoutMs } = this.#host;
    const { startKey, endKey } = this.#span;
    return {
      key: startKey,
      consistency: consistencyLinearizable,
      deadlineMs: core.runtime.nowMs() + Math.min(core.timeoutMs, waitTimeoutMs),
      bytes: startKey.length + endKey.length,
      reject,
    };
  }

  /**
   * Fits the part to a shard that ends at `end`. Returns false if the opened watch no longer matches the
   * part.
   */
  #alignToShard(end: Buffer): boolean {
    if (this.#isStopped || this.#absorbParts(end)) return false;
    this.#splitAt(end);
    return true;
  }

  /**
   * Absorbs the following parts that end within the shard. It inherits their reported revisions and rescans
   * all rows, as each of them would after a lost connection.
   */
  #absorbParts(end: Buffer): boolean {
    const { endKey } = this.#span;
    if (this.#key !== null || endKey.length === 0) return false;
    // The next part is in another shard, so there is no need to search for it.
    if (end.length > 0 && endKey.compare(end) >= 0) return false;
    const next = this.#host.partAt(endKey);
    if (next === undefined) return false;
    const nextEnd = next.#span.endKey;
    if (end.length > 0 && (nextEnd.length === 0 || nextEnd.compare(end) > 0)) return false;
    this.#host.drop(next);
    for (const [name, revision] of next.#known) this.#known.set(name, revision);
    this.#initialStatesDue += next.#initialStatesDue;
    this.#span = { startKey: this.#span.startKey, endKey: nextEnd };
    this.#absorbParts(end);
    return true;
  }

  /** Moves the keys from `end` onwards, which are in another shard, into a new part. */
  #splitAt(end: Buffer): void {
    const { startKey, endKey } = this.#span;
    if (end.length === 0 || (endKey.length > 0 && end.compare(endKey) >= 0)) return;
    const remainder = { startKey: end, endKey };
    const known = new Map<string, number>();
    for (const [name, revision] of this.#known) {
      if (!inRange(this.#host.core.encodedKey(Buffer.from(name, 'latin1')), end, endKey)) continue;
      this.#known.delete(name);
      known.set(name, revision);
    }
    this.#span = { startKey, endKey: end };
    this.#host.divide(new WatchPart(this.#host, remainder, null, known));
  }

  async #follow({ feed, sinceRevision }: OpenedWatch): Promise<void> {
    let since: number | null = sinceRevision;
    for (;;) {
      while (since !== null) {
        const readTo: number = since;
        since = await this.#host.withScanPermit(() => this.#read(feed, readTo));
        if (feed.isClosed) return;
        for (; this.#initialStatesDue > 0; this.#initialStatesDue--) this.#host.ready();
      }
      since = await feed.follow(({ changes }) => {
        try {
          this.#host.deliver(this.#findChanges(changes, 'events'), feed);
        } catch (error) {
          this.#host.fail(error);
        }
      });
      this.#reachedMs = this.#host.core.runtime.nowMs();
      if (since === null) return;
    }
  }

  /**
   * Scans all rows and reports the new ones. Changes that arrive meanwhile are reported between pages, never
   * while a page is in flight, because that page may be older than they are.
   *
   * If the store dropped changes meanwhile, returns the revision from which the feed is complete again, and
   * the rows must be rescanned. Otherwise returns null.
   */
  async #read(feed: WatchFeed, since: number): Promise<number | null> {
    if (this.#isClosed()) return null;
    const unseen = new Set(this.#known.keys());
    let rescanFrom: number | null = null;
    for await (const rows of this.#pages()) {
      if (feed.isClosed) return null;
      for (const { key } of rows) unseen.delete(toMapKey(key));
      const changes = this.#findChanges(rows, 'page');
      for (let result = feed.shift(); result !== null; result = feed.shift()) {
        for (const { key } of result.changes) unseen.delete(toMapKey(key));
        changes.push(...this.#findChanges(result.changes, 'events'));
        if (result.sinceRevision > 0) rescanFrom = result.sinceRevision;
        feed.recordConsumed();
      }
      await this.#host.put(changes);
    }
    // The part that absorbed this one reports the deletions.
    if (this.#isStopped) return null;
    const deleted: KeyChange[] = [];
    for (const name of unseen) {
      // The exact revision of the deletion is unknown, but it is higher than that of the entry's last write.
      const revision = Math.max(since, this.#sinceRevision + 1, (this.#known.get(name) ?? 0) + 1);
      this.#known.delete(name);
      deleted.push({ type: 'delete', key: Buffer.from(name, 'latin1'), revision });
    }
    await this.#host.put(deleted);
    return rescanFrom;
  }

  async *#pages(): AsyncGenerator<readonly KeyRow[], void, undefined> {
    const { core, signal, meter } = this.#host;
    const key = this.#key;
    if (key !== null) {
      const row = await new Promise<Buffer | null>((resolve, reject) => {
        core.submit(getOperation(this.#init(reject), key, resolve), { signal });
      });
      yield row === null ? [] : [{ key, row }];
      return;
    }
    // On a rescan most entries are unchanged, so read only the row headers, and fetch values for new
    // revisions.
    const keysOnly = this.#known.size > 0;
    const isMetered = meter !== undefined;
    let pageSize = isMetered ? meteredPage.firstRows : watchPageRows;
    for (let span: KeySpan | null = this.#span; span !== null;) {
      const page = await this.#readPage(span, pageSize, keysOnly);
      span = page.rest;
      if (isMetered) pageSize = nextPageSize(page.rows, pageSize);
      yield page.rows;
    }
  }

  /** This is a function of its own, so that the page's frame is freed while the consumer has the rows. */
  async #readPage(span: KeySpan, pageSize: number, keysOnly: boolean): Promise<Page> {
    const { core, signal, prefix } = this.#host;
    const time = { timeoutMs: core.timeoutMs, endMs: Infinity };
    const request = { prefix, reverse: false, keysOnly, pageSize, consistency: consistencyLinearizable, time, signal };
    const page = await fetchPage(core, request, span, Infinity);
    const rows = (keysOnly ? await this.#withValues(page.rows) : page.rows).map(copyRow);
    return { rows, rest: rangeAfter(page, span, false) };
  }

  /** Fetches the values for the row headers with new revisions. Entries deleted in the meantime are omitted. */
  async #withValues(headers: readonly KeyRow[]): Promise<readonly KeyRow[]> {
    const { core, signal } = this.#host;
    const isChanged = ({ key, row }: KeyRow): boolean => readRevision(row) !== this.#known.get(toMapKey(key));
    const changed = headers.filter(isChanged);
    if (changed.length === 0) return headers;
    const deadlineMs = core.runtime.nowMs() + core.timeoutMs;
    const context = { core, consistency: consistencyLinearizable, deadlineMs, signal, lane: 'queued' } as const;
    const items = changed.map(({ key }) => toBatchItem(core, key, key));
    return [...headers.filter((head) => !isChanged(head)), ...(await batchGet(context, items))];
  }

  /**
   * Returns the changes that have not been reported yet, and records them as reported. A page is read after
   * all that was reported, so an older revision in it means that a restore or a recovery has lost a write.
   */
  #findChanges(rows: readonly KeyRow[], source: 'page' | 'events'): KeyChange[] {
    const changed: KeyChange[] = [];
    for (const { key, row } of rows) {
      const name = toMapKey(key);
      const known = this.#known.get(name);
      const revision = readRevision(row);
      const isOlder = known !== undefined && revision < known;
      if (revision === known || (isOlder && source === 'events')) continue;
      const isNews = isOlder || revision > this.#sinceRevision;
      const cause = readTombstoneCause(row);
      if (cause === null) {
        this.#known.set(name, revision);
        if (isNews) changed.push({ type: 'set', key, ...decodeRow(row) });
      } else if (isNews && this.#known.delete(name)) changed.push({ type: cause, key, revision });
    }
    return changed;
  }
}

/** Assumes that the next rows are as large as the last ones. */
function nextPageSize(rows: readonly KeyRow[], pageSize: number): number {
  if (rows.length === 0) return pageSize;
  const fitting = Math.floor((rows.length * meteredPage.bytes) / sumRowBytes(rows));
  return Math.min(Math.max(fitting, 1), watchPageRows);
}
