import { scanRowsDefault } from '../../base/limits.js';
import { mustHideIndexRows } from '../../model/index_rows.js';
import type { KeyRow } from '../../net/wire/kv_codec.js';
import { decodeRowInPlace } from '../../net/wire/row_codec.js';
import {
  checkOptionNames,
  type CountOptions,
  validatePositiveInteger,
  readOptionNames,
  type ReadOptions,
  type ScanOptions,
} from '../core/arguments.js';
import { hasErrorCode, invalidArgument } from '../errors.js';
import type { KeyEntry } from '../core/raw_types.js';
import { decodeEntry, type Entry, type Scope } from './entry.js';
import { scanFlat } from './flat_scan.js';
import { flattenPages } from './flatten_pages.js';
import type { EncodedRange, Key, KeyCodec, KeyRange } from './key_codec.js';
import { checkOnUnreadable, explainHowToSkip, type UnreadableOptions } from './unreadable.js';

export interface ListOptions extends ReadOptions, UnreadableOptions {
  /** The maximum number of entries, including those that `onUnreadable` skips. Default: all. */
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  /** The cursor of an earlier list with the same range and direction. Empty or null selects the first page. */
  readonly after?: string | null | undefined;
}

/** A source of rows. It yields single rows or whole pages, which may be views of a larger buffer. */
type Scan = (options: ScanOptions) => AsyncIterable<KeyEntry | readonly ListedRow[]>;

/** A row that was found through another key, which is its position in the list. */
export interface ReferencedRow extends KeyEntry {
  readonly position: Buffer;
}

type ListedRow = KeyEntry | KeyRow | ReferencedRow;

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
  constructor(scope: Scope, range: KeyRange, options: ListOptions, scan: Scan = (all) => scope.client.scanPages(all)) {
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
    const scope = this.#scope;
    // A row is decoded only when it is needed, so that its garbage does not survive a collection.
    const decode = (row: ListedRow): Entry<T> =>
      decodeEntry(scope, scope.keys.decodeForCaller(row.key), 'row' in row ? decodeRowInPlace(row.row) : row, true);
    return flattenPages(this.#readPages(false, decode));
  }

  /** Iterates over the keys only, without transferring the values. */
  keys(): AsyncGenerator<Key, void, undefined> {
    return flattenPages(this.#readPages(true, (row) => this.#scope.keys.decodeForCaller(row.key)));
  }

  /** Each page must be consumed before the next is requested. */
  async *#readPages<Item>(
    keysOnly: boolean,
    decode: (row: ListedRow) => Item,
  ): AsyncGenerator<Generator<Item, void, undefined>, void, undefined> {
    checkOptionNames(this.#options, listOptionNames);
    checkOnUnreadable(this.#options);
    const { after, limit, onUnreadable, ...options } = this.#options;
    const { keys, client } = this.#scope;
    const range = keys.encodeRange(this.#range);
    const left = limit === undefined ? Infinity : validatePositiveInteger(limit, 'limit');
    // One entry beyond the limit shows whether another page exists.
    const rowsMax = Math.min(left + 1, Number.MAX_SAFE_INTEGER);
    const end = range.end ?? (client.isOrdered && range.prefix.length === 0 ? keys.ownKeysEnd : undefined);
    // An unbounded scan also returns internal keys, which must not count towards the limit.
    const isBounded = range.prefix.length > 0 || end !== undefined;
    const most = isBounded ? { limit: rowsMax } : { pageSize: Math.min(rowsMax, scanRowsDefault) };
    const fullScan = range.fullScan ?? false;
    // scanFlat() skips all longer keys.
    const hidesIndexRows = !keys.isFlat && mustHideIndexRows(range.prefix);
    const scan = { ...options, ...range, end, ...most, keysOnly, fullScan, hidesIndexRows, after: decodeCursor(after) };
    const progress = { left, onUnreadable };
    this.#hasMore = true;
    try {
      for await (const found of keys.isFlat ? scanFlat<ListedRow>(this.#scope, this.#scan, scan) : this.#scan(scan)) {
        yield this.#decodePage('key' in found ? [found] : found, decode, progress);
        if (progress.left < 0) return;
      }
      this.#hasMore = false;
    } finally {
      // The key is a view, which would keep the last page in memory.
      this.#cursor = this.cursor;
    }
  }

  /** `progress.left` becomes negative at the first row beyond the limit. */
  *#decodePage<Item>(
    rows: readonly ListedRow[],
    decode: (row: ListedRow) => Item,
    progress: { left: number } & UnreadableOptions,
  ): Generator<Item, void, undefined> {
    for (const row of rows) {
      if (!this.#scope.keys.has(row.key)) continue;
      if (progress.left-- === 0) return;
      this.#cursor = 'position' in row ? row.position : row.key;
      let item: Item;
      try {
        item = decode(row);
      } catch (error) {
        const { onUnreadable } = progress;
        if (!hasErrorCode(error, 'UNREADABLE')) throw error;
        if (onUnreadable === undefined) throw explainHowToSkip(error, this.cursor);
        onUnreadable(error);
        continue;
      }
      yield item;
    }
  }
}

/** Implements Kv.count(). */
export async function countRange({ client, keys }: Scope, range: KeyRange, options: ReadOptions): Promise<number> {
  checkOptionNames(options, readOptionNames);
  return client.count({ ...options, ...encodeCountedRange(keys, range) });
}

/** Selects the rows that a list of the range returns. */
export function encodeCountedRange(keys: KeyCodec, range: KeyRange): CountOptions & EncodedRange {
  const encoded = keys.encodeRange(range);
  const hidesIndexRows = mustHideIndexRows(encoded.prefix);
  return { ...encoded, fullScan: encoded.fullScan ?? false, below: keys.ownKeysEnd, hidesIndexRows };
}

/** Counts the entries of a flat subspace, which the stores cannot tell from longer keys. */
export async function countKeys(list: List<unknown>): Promise<number> {
  const keys = list.keys();
  let count = 0;
  while ((await keys.next()).done !== true) count++;
  return count;
}

/** A URL without a cursor yields null or an empty string, so both mean the first page. */
export function decodeCursor(cursor: unknown, field = 'after'): Buffer | undefined {
  if (cursor === undefined || cursor === null || cursor === '') return undefined;
  // The decoder ignores what it does not understand, so only a text that it can reproduce is a cursor.
  const key = typeof cursor === 'string' ? Buffer.from(cursor, 'base64url') : null;
  if (key?.toString('base64url') === cursor) return key;
  throw invalidArgument(field, 'MALFORMED', `${field} must be the cursor of an earlier list`);
}
