import { checkOptionNames, positiveIntegerOf, readOptionNames, type ReadOptions } from '../arguments.js';
import { scanPageRowsDefault } from '../limits.js';
import type { KeyEntry } from '../skerry_client.js';
import { entryOf, type Entry, type Scope } from './entry.js';
import type { EncodedRange, Key, KeyRange } from './key_codec.js';

export interface ListOptions extends ReadOptions {
  /** Entries to read; default: all. */
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  /** The cursor of an earlier list of the same range and direction: this one goes on behind it. */
  readonly after?: string | undefined;
}

const listOptionNames: ReadonlySet<string> = new Set(['limit', 'reverse', 'after', ...readOptionNames]);

/** Entries in the order of their keys, read a page at a time. Only each page is of one point in time. */
export class List<T> implements AsyncIterable<Entry<T>> {
  readonly #scope: Scope;
  readonly #range: KeyRange;
  readonly #options: ListOptions;
  #cursor: string | undefined;

  constructor(scope: Scope, range: KeyRange, options: ListOptions) {
    this.#scope = scope;
    this.#range = range;
    this.#options = options;
    this.#cursor = options.after;
  }

  /** The place behind the last entry that was taken, for `after`: text that fits into a URL. */
  get cursor(): string | undefined {
    return this.#cursor;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Entry<T>, void, undefined> {
    for await (const row of this.#rows(false)) yield entryOf(this.#scope, this.#scope.keys.decode(row.key), row);
  }

  /** The keys alone: values are not sent. */
  async *keys(): AsyncGenerator<Key, void, undefined> {
    for await (const row of this.#rows(true)) yield this.#scope.keys.decode(row.key);
  }

  async *#rows(keysOnly: boolean): AsyncGenerator<KeyEntry, void, undefined> {
    checkOptionNames(this.#options, listOptionNames);
    const { after, limit, ...options } = this.#options;
    const { keys, raw } = this.#scope;
    const range = keys.encodeRange(this.#range);
    if (after !== undefined) continueFrom(range, Buffer.from(after, 'base64url'), options.reverse ?? false);
    let left = limit === undefined ? Infinity : positiveIntegerOf(limit, 'limit');
    // Without bounds, entries are read that do not count.
    const isBounded = range.prefix.length > 0 || range.end !== undefined;
    const most = isBounded ? { limit } : { pageSize: Math.min(left, scanPageRowsDefault) };
    const fullScan = range.fullScan ?? false;
    for await (const row of raw.scan({ ...options, ...range, ...most, keysOnly, fullScan })) {
      if (!keys.has(row.key)) continue;
      this.#cursor = row.key.toString('base64url');
      yield row;
      if (--left === 0) return;
    }
  }
}

/** A cursor may come from a stranger, so it only ever narrows the range. */
function continueFrom(range: EncodedRange, last: Buffer, reverse: boolean): void {
  if (reverse) {
    if (range.end === undefined || last.compare(range.end) < 0) range.end = last;
    return;
  }
  const next = Buffer.concat([last, Buffer.of(0)]);
  if (range.start === undefined || next.compare(range.start) > 0) range.start = next;
}
