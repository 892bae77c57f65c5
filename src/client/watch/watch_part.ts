import { sleep } from '../../base/runtime.js';
import { backoffMs } from '../../base/backoff.js';
import { inRange, type KeySpan } from '../../base/encoded_key.js';
import type { KeyRow } from '../../wire/kv_codec.js';
import { type Cause, readTombstoneCause, decodeRow, type DecodedRow, revisionOf } from '../../wire/row_codec.js';
import type { ClientCore } from '../client_core.js';
import { SkerryError } from '../errors.js';
import { retryDelays, watchPageRows } from '../limits.js';
import { batchGet, itemOf } from '../router/batch.js';
import { consistencyLinearizable } from '../router/consistency.js';
import type { OperationInit } from '../router/operation.js';
import { getOperation } from '../router/repeatable_operations.js';
import { fetchPage, rangeAfter } from '../router/range_scan.js';
import { copyOf, type WatchFeed } from './watch_feed.js';
import { type OpenedWatch, WatchOperation } from './watch_operation.js';

/** One change of a key. */
export type KeyChange =
  | ({ readonly type: 'set'; readonly key: Buffer } & DecodedRow)
  /** There is no entry any more, or none was there in the first place. */
  | { readonly type: Cause; readonly key: Buffer; readonly revision: number };

/** What all parts of a watch share. */
export interface PartHost {
  readonly core: ClientCore;
  /** User keys must begin with it. */
  readonly prefix: Buffer;
  /** Fires when the watch is over. */
  readonly signal: AbortSignal;
  /** How long a part may be out of reach, milliseconds. */
  readonly waitTimeoutMs: number;
  /** Resolves once the consumer has taken the changes. */
  put(changes: readonly KeyChange[]): Promise<void>;
  /** As put, and says to the feed when they are taken. */
  tell(changes: readonly KeyChange[], feed: WatchFeed): void;
  /** Reads rows when it is this part's turn. */
  inTurn<Result>(read: () => Promise<Result>): Promise<Result>;
  /** The part has told its present state for the first time. */
  ready(): void;
  /** The rest of a part belongs to another shard. */
  divide(part: WatchPart): void;
  /** The part that begins with this key. */
  partAt(startKey: Buffer): WatchPart | undefined;
  /** Another part has taken its place. */
  drop(part: WatchPart): void;
  fail(error: unknown): void;
}

/**
 * The part of a watch that lies in one shard. It opens a watch there, reads the rows, and then hears of the
 * changes; again and again, because shards get other leaders and ranges.
 *
 * It remembers which entries it has told about, with their revisions. So it tells nothing twice and nothing
 * old, and finds out which entries are gone when it reads again.
 *
 * A split divides a part. After a merge, a part that opens its watch again takes over those behind it that
 * lie in the same shard.
 */
export class WatchPart {
  readonly #host: PartHost;
  #span: KeySpan;
  /** Not null: the span is this user key alone. */
  readonly #key: Buffer | null;
  /** Revisions by user key. */
  readonly #known: Map<string, number>;
  /** Present states that it has yet to tell for the first time: its own, and those of parts it took over. */
  #unready = 1;
  /** The watch is over, or another part has taken this one's place: it tells nothing more. */
  #isStopped = false;
  #feed: WatchFeed | null = null;
  /** When it last knew the present state. */
  #reachedMs: number;

  constructor(host: PartHost, span: KeySpan, key: Buffer | null, known: Map<string, number>) {
    this.#host = host;
    this.#span = span;
    this.#key = key;
    this.#known = known;
    this.#reachedMs = host.core.runtime.nowMs();
  }

  get startKey(): Buffer {
    return this.#span.startKey;
  }

  /** Never rejects. */
  async run(): Promise<void> {
    const { core, waitTimeoutMs } = this.#host;
    let failures = 0;
    while (!this.#isOver()) {
      try {
        const opened = await this.#open();
        failures = 0;
        this.#feed = opened.feed;
        try {
          if (this.#fitInto(opened.shard.endKey)) await this.#follow(opened);
        } finally {
          opened.feed.close();
        }
      } catch (error) {
        if (this.#isOver()) return;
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

  #isOver(): boolean {
    return this.#isStopped || this.#host.signal.aborted;
  }

  #open(): Promise<OpenedWatch> {
    const { core, signal, prefix } = this.#host;
    return new Promise<OpenedWatch>((resolve, reject) => {
      core.submit(new WatchOperation(this.#init(reject), this.#span, prefix, resolve), signal);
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

  /** The shard ends here. False: the watch that was opened is not that of this part any more. */
  #fitInto(end: Buffer): boolean {
    if (this.#isStopped || this.#takeOver(end)) return false;
    this.#cutAt(end);
    return true;
  }

  /**
   * Takes the place of the parts behind it that end no later than the shard. What they have told is known, so
   * it goes on as each of them would after a lost connection: it reads all rows again.
   */
  #takeOver(end: Buffer): boolean {
    const { endKey } = this.#span;
    if (this.#key !== null || endKey.length === 0) return false;
    // What comes next lies in another shard: no need to look for it.
    if (end.length > 0 && endKey.compare(end) >= 0) return false;
    const next = this.#host.partAt(endKey);
    if (next === undefined) return false;
    const nextEnd = next.#span.endKey;
    if (end.length > 0 && (nextEnd.length === 0 || nextEnd.compare(end) > 0)) return false;
    this.#host.drop(next);
    for (const [name, revision] of next.#known) this.#known.set(name, revision);
    this.#unready += next.#unready;
    this.#span = { startKey: this.#span.startKey, endKey: nextEnd };
    this.#takeOver(end);
    return true;
  }

  /** The shard ends here: what lies behind becomes a part of its own. */
  #cutAt(end: Buffer): void {
    const { startKey, endKey } = this.#span;
    if (end.length === 0 || (endKey.length > 0 && end.compare(endKey) >= 0)) return;
    const behind = { startKey: end, endKey };
    const known = new Map<string, number>();
    for (const [name, revision] of this.#known) {
      if (!inRange(this.#host.core.encodedKey(Buffer.from(name, 'latin1')), end, endKey)) continue;
      this.#known.delete(name);
      known.set(name, revision);
    }
    this.#span = { startKey, endKey: end };
    this.#host.divide(new WatchPart(this.#host, behind, null, known));
  }

  async #follow({ feed, sinceRevision }: OpenedWatch): Promise<void> {
    let since: number | null = sinceRevision;
    for (;;) {
      while (since !== null) {
        const readTo: number = since;
        since = await this.#host.inTurn(() => this.#read(feed, readTo));
        if (feed.isOver) return;
        for (; this.#unready > 0; this.#unready--) this.#host.ready();
      }
      since = await feed.follow(({ changes }) => {
        try {
          this.#host.tell(this.#newsOf(changes), feed);
        } catch (error) {
          this.#host.fail(error);
        }
      });
      this.#reachedMs = this.#host.core.runtime.nowMs();
      if (since === null) return;
    }
  }

  /**
   * Reads all rows and tells what is new. Changes that come meanwhile are told between two pages, never while
   * one is on its way: such a page may be older than they are. Returns the revision since which changes come
   * if some were dropped meanwhile, so that the rows must be read again.
   */
  async #read(feed: WatchFeed, since: number): Promise<number | null> {
    const unseen = new Set(this.#known.keys());
    let again: number | null = null;
    for await (const rows of this.#pages()) {
      if (feed.isOver) return null;
      for (const { key } of rows) unseen.delete(nameOf(key));
      const changes = this.#newsOf(rows);
      for (let result = feed.shift(); result !== null; result = feed.shift()) {
        for (const { key } of result.changes) unseen.delete(nameOf(key));
        changes.push(...this.#newsOf(result.changes));
        if (result.sinceRevision > 0) again = result.sinceRevision;
        feed.taken();
      }
      await this.#host.put(changes);
    }
    // Whoever took this part's place tells what is gone.
    if (this.#isStopped) return null;
    const gone: KeyChange[] = [];
    for (const name of unseen) {
      // If it was deleted only after that revision, all that is known is: later than its last write.
      const revision = Math.max(since, (this.#known.get(name) ?? 0) + 1);
      this.#known.delete(name);
      gone.push({ type: 'delete', key: Buffer.from(name, 'latin1'), revision });
    }
    await this.#host.put(gone);
    return again;
  }

  async *#pages(): AsyncGenerator<readonly KeyRow[], void, undefined> {
    const { core, signal, prefix } = this.#host;
    const key = this.#key;
    if (key !== null) {
      const row = await new Promise<Buffer | null>((resolve, reject) => {
        core.submit(getOperation(this.#init(reject), key, resolve), signal);
      });
      yield row === null ? [] : [{ key, row }];
      return;
    }
    // Most of what it knows is unchanged: heads are enough, and values are read only where they are new.
    const keysOnly = this.#known.size > 0;
    const request = {
      prefix,
      reverse: false,
      keysOnly,
      pageSize: watchPageRows,
      consistency: consistencyLinearizable,
      time: { timeoutMs: core.timeoutMs, endMs: Infinity },
      signal,
    };
    for (let span: KeySpan | null = this.#span; span !== null;) {
      const page = await fetchPage(core, request, span, Infinity);
      span = rangeAfter(page, span, false);
      yield (keysOnly ? await this.#withValues(page.rows) : page.rows).map(copyOf);
    }
  }

  /** Gives those heads their values that are news. An entry that is gone by now is left out. */
  async #withValues(heads: readonly KeyRow[]): Promise<readonly KeyRow[]> {
    const { core, signal } = this.#host;
    const isNews = ({ key, row }: KeyRow): boolean => revisionOf(row) > (this.#known.get(nameOf(key)) ?? 0);
    const news = heads.filter(isNews);
    if (news.length === 0) return heads;
    const deadlineMs = core.runtime.nowMs() + core.timeoutMs;
    const context = { core, consistency: consistencyLinearizable, deadlineMs, signal };
    const items = news.map(({ key }) => itemOf(core, key, key));
    return [...heads.filter((head) => !isNews(head)), ...(await batchGet(context, items))];
  }

  /** What the consumer does not know yet. */
  #newsOf(rows: readonly KeyRow[]): KeyChange[] {
    const news: KeyChange[] = [];
    for (const { key, row } of rows) {
      const name = nameOf(key);
      const known = this.#known.get(name);
      const revision = revisionOf(row);
      if (known !== undefined && revision <= known) continue;
      const cause = readTombstoneCause(row);
      if (cause === null) {
        this.#known.set(name, revision);
        news.push({ type: 'set', key, ...decodeRow(row) });
      } else if (this.#known.delete(name)) news.push({ type: cause, key, revision });
    }
    return news;
  }
}

/** latin1 maps each byte string to a JavaScript string of its own. */
export function nameOf(key: Buffer): string {
  return key.toString('latin1');
}
