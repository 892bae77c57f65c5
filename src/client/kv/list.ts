import { decodeRow } from '../../net/wire/row_codec.js';
import {
  checkOptionNames,
  validatePositiveInteger,
  readOptionNames,
  type ReadOptions,
  type ScanOptions,
} from '../core/arguments.js';
import { invalidArgument } from '../errors.js';
import { scanPageRowsDefault } from '../limits.js';
import type { KeyEntry } from '../core/raw_types.js';
import { decodeEntry, type Entry, type Scope } from './entry.js';
import type { Key, KeyRange } from './key_codec.js';
import { checkOnUnreadable, explainHowToSkip, isUnreadable, type UnreadableOptions } from './unreadable.js';

export interface ListOptions extends ReadOptions, UnreadableOptions {
  /** The maximum number of entries, including those that `onUnreadable` skips. Default: all. */
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  /**
   * The cursor of an earlier list with the same range and direction. Empty or null selects the first page.
   */
  readonly after?: string | null | undefined;
}

/** A source of rows. It yields single rows or whole pages, which may be views of a larger buffer. */
type Scan = (options: ScanOptions) => AsyncIterable<KeyEntry | readonly KeyEntry[]>;

const listOptionNames: ReadonlySet<string> = new Set(['limit', 'reverse', 'after', 'onUnreadable', ...readOptionNames]);

/**
 * Iterates over entries in key order, one page at a time. Each page is a consistent snapshot, but the list as
 * a whole is not.
 */
export class List<T> implements AsyncIterable<Entry<T>> {
  readonly #scope: Scope;
  readonly #range: KeyRange;
  readonly #options: ListOptions;
  readonly #scan: Scan;
  /** During an iteration this is the last key, which is formatted only on request. */
  #cursor: Buffer | string | undefined;
  #hasMore = true;

  /** `scan` is the source of the rows. The default reads the current entries. */
  constructor(scope: Scope, range: KeyRange, options: ListOptions, scan: Scan = scanCurrent(scope)) {
    this.#scan = scan;
    this.#scope = scope;
    this.#range = range;
    this.#options = options;
    this.#cursor = options.after ?? undefined;
  }

  /** A URL-safe cursor for the last entry returned. Pass it as `after` to continue from there. */
  get cursor(): string | undefined {
    return Buffer.isBuffer(this.#cursor) ? this.#cursor.toString('base64url') : this.#cursor;
  }

  /**
   * Whether another page exists. Read it after the loop: it is true if the list stopped at its `limit` and
   * more entries follow `cursor`. It is also true if you left the loop early.
   */
  get hasMore(): boolean {
    return this.#hasMore;
  }

  [Symbol.asyncIterator](): AsyncGenerator<Entry<T>, void, undefined> {
    return this.#iterate(false, (row) => decodeEntry(this.#scope, this.#scope.keys.decode(row.key), row, true));
  }

  /** Iterates over the keys only, without transferring the values. */
  keys(): AsyncGenerator<Key, void, undefined> {
    return this.#iterate(true, (row) => this.#scope.keys.decode(row.key));
  }

  /** Each row passes through only this one generator, because a generator costs several promises per item. */
  async *#iterate<Item>(keysOnly: boolean, decode: (row: KeyEntry) => Item): AsyncGenerator<Item, void, undefined> {
    checkOptionNames(this.#options, listOptionNames);
    checkOnUnreadable(this.#options);
    const { after, limit, onUnreadable, ...options } = this.#options;
    const { keys, client } = this.#scope;
    const range = keys.encodeRange(this.#range);
    let left = limit === undefined ? Infinity : validatePositiveInteger(limit, 'limit');
    // One entry beyond the limit shows whether another page exists.
    const rowsMax = Math.min(left + 1, Number.MAX_SAFE_INTEGER);
    const end = range.end ?? (client.isOrdered && range.prefix.length === 0 ? keys.ownKeysEnd : undefined);
    // An unbounded scan also returns internal keys, which must not count towards the limit.
    const isBounded = range.prefix.length > 0 || end !== undefined;
    const most = isBounded ? { limit: rowsMax } : { pageSize: Math.min(rowsMax, scanPageRowsDefault) };
    const fullScan = range.fullScan ?? false;
    const scan = { ...options, ...range, end, ...most, keysOnly, fullScan, after: decodeCursor(after) };
    this.#hasMore = true;
    try {
      for await (const found of this.#scan(scan)) {
        for (const row of 'key' in found ? [found] : found) {
          if (!keys.has(row.key)) continue;
          if (left-- === 0) return;
          this.#cursor = row.key;
          let item: Item;
          try {
            item = decode(row);
          } catch (error) {
            if (!isUnreadable(error)) throw error;
            if (onUnreadable === undefined) throw explainHowToSkip(error, this.cursor);
            onUnreadable(error);
            continue;
          }
          yield item;
        }
      }
      this.#hasMore = false;
    } finally {
      // The key is a view, which would keep the last page in memory.
      this.#cursor = this.cursor;
    }
  }
}

/** Returns a source that reads the current entries page by page. */
function scanCurrent({ client }: Scope): Scan {
  return async function* (options) {
    for await (const rows of client.scanPages(options)) {
      yield rows.map(({ key, row }) => {
        const { tag, revision, expiresAtMs, value } = decodeRow(row);
        return { key, tag, revision, expiresAtMs, value };
      });
    }
  };
}

/** A URL without a cursor yields null or an empty string, so both mean the first page. */
function decodeCursor(cursor: unknown): Buffer | undefined {
  if (cursor === undefined || cursor === null || cursor === '') return undefined;
  if (typeof cursor === 'string' && /^[\w-]{2,}$/.test(cursor)) return Buffer.from(cursor, 'base64url');
  throw invalidArgument('after', 'MALFORMED', 'after must be the cursor of an earlier list');
}
