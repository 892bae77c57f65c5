import type { DecodedRow } from '../../../net/wire/row_codec.js';
import {
  checkOptionNames,
  checkRange,
  noOptions,
  type ReadOptions,
  readOptionNames,
  type ScanOptions,
} from '../../core/arguments.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode, invalidArgument, type SkerryError } from '../../errors.js';
import type { Access, CallOrder } from '../../kv/call_order.js';
import { decodeMaybeEntry, type MaybeEntry, noEntry } from '../../kv/entry.js';
import { type EncodedRange, isInRange, type KeyPart } from '../../kv/key_codec.js';
import { toPrefixSpan } from '../../kv/key_spans.js';
import { List, type ListOptions, type ReferencedRow } from '../../kv/list.js';
import { type CollectionCatalog, stateError } from './catalog.js';
import { findEntryKeys } from './entry_keys.js';
import { isFarDate, toSortable } from './far_dates.js';
import { decodeReference, type StoredIndex, toKeyPart } from './layout.js';
import { normalizeValue } from './lookups.js';
import { rethrowWithoutCallback } from './timeouts.js';
import type { IndexRange, IndexValue } from './types.js';

/** The documents that one request of a lookup fetches. */
const fetchedDocumentsMax = 128;

/** The lookups of one index. They compare each document with its entry, and skip those that do not match. */
export class CollectionIndex<T, Values extends readonly unknown[] = readonly IndexValue[]> {
  readonly #catalog: CollectionCatalog;
  readonly #name: string;
  readonly #transaction: RawTransaction | null;
  /** Orders the lookups among the other calls of an application's transaction. */
  readonly #order: CallOrder | undefined;

  /** @internal */
  constructor(catalog: CollectionCatalog, name: string, transaction: RawTransaction | null, order?: CallOrder) {
    this.#catalog = catalog;
    this.#name = name;
    this.#transaction = transaction;
    this.#order = order;
  }

  get #access(): Access {
    const { keys, documents } = this.#catalog.layout;
    return { reads: [keys, documents.keys].map((one) => toPrefixSpan(one.encodePrefix([]))) };
  }

  /** Reads the document with these values of a unique index. If there is none, the entry has an empty key. */
  async get(values: Values, options: ReadOptions = noOptions): Promise<MaybeEntry<T>> {
    checkOptionNames(options, readOptionNames);
    const parts = toValues(values, 'values');
    return this.#order?.run(this.#access, () => this.#get(parts, options)) ?? this.#get(parts, options);
  }

  async #get(parts: readonly KeyPart[], options: ReadOptions): Promise<MaybeEntry<T>> {
    const { layout } = this.#catalog;
    const index = await this.#open(options);
    if (!index.unique || parts.length !== index.on.length) {
      const remedy = `call list({ prefix }) on ${layout.describe(index.name)}`;
      const message = `get() needs a unique index and all of its values: ${remedy}`;
      throw invalidArgument('values', 'NOT_UNIQUE', message);
    }
    const key = layout.encodeValues(index, this.#normalize(index, parts));
    const [entry = null] = await this.#read([key], options);
    const rows = await this.#fetch(index, entry === null ? [] : [{ ...entry, key }], null, options);
    if (rows === null) return this.#get(parts, options);
    const [row] = rows;
    if (row !== undefined) return decodeMaybeEntry(layout.documents, layout.documents.keys.decode(row.key), row);
    if (entry === null || this.#transaction !== null) return noEntry([]);
    // The value may have moved to another document between the two reads.
    const { timeoutMs, deadline, signal } = options;
    const read = (transaction: RawTransaction): Promise<MaybeEntry<T>> =>
      new CollectionIndex<T>(this.#catalog, this.#name, transaction).get(parts);
    const reading = layout.documents.client.transaction(read, { timeoutMs, deadline, signal });
    return (await reading.catch(rethrowWithoutCallback)).value;
  }

  /** Lists documents in the order of the index. Outside a transaction, the list is not a snapshot. */
  list(range: IndexRange<Values> = {}, options: ListOptions = {}): List<T> {
    return new List(this.#catalog.layout.documents, {}, options, (scan) => {
      const pages = this.#scan(range, scan);
      return this.#order?.iterate(this.#access, pages) ?? pages;
    });
  }

  /** Counts the documents that list() would return. It has to read them. */
  async count(range: IndexRange<Values> = {}, options: ReadOptions = noOptions): Promise<number> {
    checkOptionNames(options, readOptionNames);
    return this.#order?.run(this.#access, () => this.#count(range, options)) ?? this.#count(range, options);
  }

  async #count(range: IndexRange<Values>, options: ReadOptions): Promise<number> {
    let count = 0;
    for await (const rows of this.#scan(range, options)) count += rows.length;
    return count;
  }

  async *#scan(range: IndexRange<Values>, scan: ScanOptions): AsyncGenerator<ReferencedRow[], void, undefined> {
    checkRange(range);
    const { timeoutMs, deadline, signal, consistency, maxStaleness, after, reverse, limit = Infinity } = scan;
    const options = { timeoutMs, deadline, signal, consistency, maxStaleness };
    const { keys, documents } = this.#catalog.layout;
    const index = await this.#openAt(after, options);
    const [prefix = [index.id], start, end] = (['prefix', 'start', 'end'] as const).map((bound) => {
      if (range[bound] === undefined) return undefined;
      const values = toValues(range[bound], bound);
      // A bound is a position, and need not be a value that a document could have.
      return [index.id, ...(bound === 'prefix' ? this.#normalize(index, values) : values)];
    });
    // A prefix selects exact values, for which the entries of every release serve.
    const isExact = prefix.some(isFarDate);
    const [from, to] = [start, end].map((bound) => (isExact ? bound : bound?.map(toSortable)));
    const bounds = keys.encodeRange({ prefix, start: from, end: to, fullScan: range.fullScan ?? false });
    const request = { ...options, ...bounds, after, reverse, pageSize: fetchedDocumentsMax };
    let hasPosition = after !== undefined;
    for await (const entries of toBatches((this.#transaction ?? documents.client).scan(request), limit)) {
      const rows = await this.#fetch(index, entries, isExact ? null : bounds, options);
      if (rows === null) {
        if (!hasPosition) return yield* this.#scan(range, scan);
        throw this.#restartError('was dropped and built again');
      }
      hasPosition = true;
      yield rows;
    }
  }

  /** An index that was once ready stays so until it is dropped, which #fetch() notices. */
  async #open(options: ReadOptions): Promise<StoredIndex> {
    const catalog = this.#catalog;
    const isReady = catalog.last.indexes.some(({ name, state }) => name === this.#name && state === 'ready');
    return isReady ? catalog.find(catalog.last, this.#name) : this.#reopen(options);
  }

  async #reopen(options: ReadOptions): Promise<StoredIndex> {
    return this.#findReady((await this.#read([this.#catalog.key], options))[0] ?? null, options);
  }

  /** A cursor contains the id of its index, and would lie before or after all entries of another one. */
  async #openAt(after: ScanOptions['after'], options: ReadOptions): Promise<StoredIndex> {
    const hasCursor = ({ id }: StoredIndex): boolean =>
      !Buffer.isBuffer(after) || isInRange(after, { prefix: this.#catalog.layout.keys.encodePrefix([id]) });
    const known = await this.#open(options);
    const index = hasCursor(known) ? known : await this.#reopen(options);
    if (hasCursor(index)) return index;
    throw this.#restartError('was dropped and built again, or the cursor is that of another list');
  }

  #restartError(cause: string): SkerryError {
    const message = `${this.#catalog.layout.describe(this.#name)} ${cause}: restart the list`;
    return stateError('INDEX_NOT_FOUND', message, this.#name);
  }

  async #findReady(definition: DecodedRow | null, options: ReadOptions): Promise<StoredIndex> {
    const catalog = this.#catalog;
    const index = catalog.find(await catalog.resolve(definition, this.#transaction, options), this.#name);
    if (index.state === 'ready') return index;
    const message = `${this.#catalog.layout.describe(index.name)} is not complete: await build()`;
    throw stateError('INDEX_BUILDING', message, index.name);
  }

  /**
   * Returns the matching documents, or null if the index has been dropped and built again. `sortedRange` is the range
   * of a list that uses the sortable entries of far dates.
   */
  async #fetch(
    index: StoredIndex,
    entries: readonly KeyEntry[],
    sortedRange: EncodedRange | null,
    options: ReadOptions,
  ): Promise<ReferencedRow[] | null> {
    const catalog = this.#catalog;
    const targets = entries.map((entry) => ({
      entry,
      key: catalog.layout.documents.keys.encode(decodeReference(entry)),
    }));
    const [definition = null, ...rows] = await this.#read([catalog.key, ...targets.map(({ key }) => key)], options);
    if ((await this.#findReady(definition, options)).id !== index.id) return null;
    const found = targets.flatMap(({ entry, key }, at) => {
      const row = rows[at] ?? null;
      const match = row && this.#match(index, entry, row, sortedRange);
      return row === null || match === null ? [] : [{ ...match, row: { ...row, key, position: entry.key } }];
    });
    const replaced = found.flatMap(({ replacement }) => replacement ?? []);
    const replacements = replaced.length === 0 ? [] : await this.#read(replaced, options);
    const isListed = (replacement: Buffer | null): boolean =>
      replacement === null || replacements[replaced.indexOf(replacement)] === null;
    return found.filter(({ replacement }) => isListed(replacement)).map(({ row }) => row);
  }

  #normalize({ on }: StoredIndex, values: readonly KeyPart[]): KeyPart[] {
    return values.map((value, at) => normalizeValue(this.#catalog.layout, on[at], value));
  }

  /**
   * Returns null if the entry is not that of the document. If `replacement` exists, the document is listed there
   * instead. Release 0.6.0 does not write that entry, and its documents must not be lost.
   */
  #match(
    index: StoredIndex,
    entry: KeyEntry,
    row: DecodedRow,
    sortedRange: EncodedRange | null,
  ): { readonly replacement: Buffer | null } | null {
    try {
      const { read, sortable } = findEntryKeys(this.#catalog.layout, index, decodeReference(entry), row);
      const replacement = sortable?.read ?? null;
      const isPlain = read?.equals(entry.key) === true;
      if (sortedRange === null || replacement === null) return isPlain ? { replacement: null } : null;
      if (replacement.equals(entry.key)) return { replacement: null };
      return isPlain && isInRange(replacement, sortedRange) ? { replacement } : null;
    } catch (error) {
      // The caller gets this error when the row is decoded again, and can then skip it.
      if (hasErrorCode(error, 'UNREADABLE')) return { replacement: null };
      throw error;
    }
  }

  #read(keys: readonly Buffer[], options: ReadOptions): Promise<(DecodedRow | null)[]> {
    return this.#transaction?.getEntries(keys) ?? this.#catalog.layout.documents.client.getEntries(keys, options);
  }
}

/** The batches grow, because with a small limit each stale entry would otherwise cost a round trip. */
async function* toBatches(entries: AsyncIterable<KeyEntry>, limit: number): AsyncGenerator<KeyEntry[]> {
  const batch: KeyEntry[] = [];
  let wanted = limit;
  for await (const entry of entries) {
    if (batch.push(entry) < Math.min(wanted, fetchedDocumentsMax)) continue;
    yield batch.splice(0);
    wanted *= 2;
  }
  yield batch;
}

function toValues(values: unknown, field: string): KeyPart[] {
  if (Array.isArray(values)) return values.map(toKeyPart);
  throw invalidArgument(field, 'WRONG_TYPE', `${field} must be an array with values of the indexed fields`);
}
