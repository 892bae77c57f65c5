import { types } from 'node:util';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import {
  checkOptionNames,
  checkRange,
  noOptions,
  type ReadOptions,
  readOptionNames,
  type ScanOptions,
} from '../../core/arguments.js';
import { invalidArgument, type SkerryError } from '../../errors.js';
import type { Access, CallOrder } from '../../kv/call_order.js';
import { decodeMaybeEntry, type MaybeEntry, noEntry } from '../../kv/entry.js';
import { isInRange } from '../../kv/key_codec.js';
import { toPrefixSpan } from '../../kv/key_spans.js';
import { List, type ListOptions, type ReferencedRow } from '../../kv/list.js';
import { type CollectionCatalog, stateError } from './catalog.js';
import type { CollectionDefinition, StoredIndex } from './definition.js';
import { countAtInstant, type LookupSource } from './index_count.js';
import { toKeyPart } from './index_values.js';
import { decodeReference, isExclusive } from './layout.js';
import { normalizeValue } from './lookups.js';
import { rethrowWithoutCallback } from './timeouts.js';
import type { IndexRange, IndexValue } from './types.js';

/** The documents that one request fetches. */
const fetchedDocumentsMax = 128;

type IndexEntry = Pick<ReferencedRow, 'key' | 'value'>;

/** The lookups of one index. They compare each document with its entry, and skip those that do not match. */
export class CollectionIndex<T, Values extends readonly unknown[] = readonly IndexValue[]> {
  readonly #catalog: CollectionCatalog;
  readonly #name: string;
  readonly #transaction: LookupSource | null;
  /** Orders the lookups among the other calls of an application's transaction. */
  readonly #order: CallOrder | undefined;

  /** @internal */
  constructor(catalog: CollectionCatalog, name: string, transaction: LookupSource | null, order?: CallOrder) {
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

  async #get(parts: readonly unknown[], options: ReadOptions, isRestart = false): Promise<MaybeEntry<T>> {
    const { layout } = this.#catalog;
    const index = await this.#open(options, isRestart);
    if (!index.unique || parts.length !== index.on.length) {
      const remedy = `call list({ prefix }) on ${layout.describe(index.name)}`;
      const message = `get() needs a unique index and all of its values: ${remedy}`;
      throw invalidArgument('values', 'NOT_UNIQUE', message);
    }
    const toEntry = (row: ReferencedRow): MaybeEntry<T> =>
      decodeMaybeEntry(layout.documents, layout.documents.keys.decode(row.key), row);
    const key = layout.encodeValues(index, this.#normalize(index, parts));
    if (isExclusive(index)) {
      const [entry = null] = await this.#read([key], options);
      const { rows, now } = await this.#fetch(entry === null ? [] : [{ key, value: entry.value }], options);
      if (now.id !== index.id) return this.#get(parts, options, true);
      if (rows[0] !== undefined) return toEntry(rows[0]);
      if (entry === null) return noEntry([]);
    } else {
      const range = { prefix: parts, fullScan: true } as IndexRange<Values>;
      for await (const [row] of this.#scan(range, options)) if (row !== undefined) return toEntry(row);
    }
    if (this.#transaction !== null) return noEntry([]);
    // The value may have moved to another document between the two reads.
    const { timeoutMs, deadline, signal } = options;
    const read = (transaction: LookupSource): Promise<MaybeEntry<T>> =>
      new CollectionIndex<T>(this.#catalog, this.#name, transaction).#get(parts, noOptions);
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

  /** Counts the documents of a range at one instant. It has to read them. */
  async count(range: IndexRange<Values> = {}, options: ReadOptions = noOptions): Promise<number> {
    checkOptionNames(options, readOptionNames);
    if (this.#transaction !== null) {
      return this.#order?.run(this.#access, () => this.#count(range, options)) ?? this.#count(range, options);
    }
    // The source of an instant cannot be restarted.
    await this.#open(options, true);
    const [catalog, name] = [this.#catalog, this.#name];
    return countAtInstant(catalog.layout, options, (source) =>
      new CollectionIndex<T, Values>(catalog, name, source).count(range),
    );
  }

  async #count(range: IndexRange<Values>, options: ReadOptions): Promise<number> {
    let count = 0;
    for await (const rows of this.#scan(range, options)) count += rows.length;
    return count;
  }

  async *#scan(
    range: IndexRange<Values>,
    scan: ScanOptions,
    isRestart = false,
  ): AsyncGenerator<ReferencedRow[], void, undefined> {
    checkRange(range);
    const { timeoutMs, deadline, signal, consistency, maxStaleness, after, reverse, limit = Infinity } = scan;
    const options = { timeoutMs, deadline, signal, consistency, maxStaleness };
    const { keys, documents } = this.#catalog.layout;
    const index = await this.#openAt(after, options, isRestart);
    const [prefix = [index.id], start, end] = (['prefix', 'start', 'end'] as const).map((bound) => {
      if (range[bound] === undefined) return undefined;
      const values = toValues(range[bound], bound);
      // A bound is a position, and need not be a value that a document could have.
      return [index.id, ...(bound === 'prefix' ? this.#normalize(index, values) : values).map(toKeyPart)];
    });
    const bounds = keys.encodeRange({ prefix, start, end, fullScan: range.fullScan ?? false });
    const request = { ...options, ...bounds, after, reverse, pageSize: fetchedDocumentsMax };
    let isFirst = true;
    for await (const entries of toBatches((this.#transaction ?? documents.client).scan(request), limit)) {
      const { rows, now } = await this.#fetch(entries, options);
      if (now.id !== index.id) {
        if (!isFirst || after !== undefined) throw this.#restartError('was dropped and built again');
        return yield* this.#scan(range, scan, true);
      }
      isFirst = false;
      yield rows;
    }
  }

  /** An index that was ready is assumed to stay so. #fetch() notices if it has not. */
  async #open(options: ReadOptions, isRestart: boolean): Promise<StoredIndex> {
    const catalog = this.#catalog;
    const known = catalog.last.indexes.find(({ name }) => name === this.#name);
    if (known !== undefined && !isRestart && catalog.isReady(known)) return known;
    return this.#findReady((await this.#read([catalog.key], options))[0] ?? null, options);
  }

  /** A cursor contains the id of its index, and would lie before or after all entries of another one. */
  async #openAt(after: ScanOptions['after'], options: ReadOptions, isRestart: boolean): Promise<StoredIndex> {
    const hasCursor = ({ id }: StoredIndex): boolean =>
      !Buffer.isBuffer(after) || isInRange(after, { prefix: this.#catalog.layout.keys.encodePrefix([id]) });
    const known = await this.#open(options, isRestart);
    const index = hasCursor(known) ? known : await this.#open(options, true);
    if (hasCursor(index)) return index;
    throw this.#restartError('was dropped and built again, or the cursor is that of another list');
  }

  #restartError(cause: string): SkerryError {
    const message = `${this.#catalog.layout.describe(this.#name)} ${cause}: restart the list`;
    return stateError('INDEX_NOT_FOUND', message, this.#name);
  }

  /** After a collection was opened again, the index has an id that no entry has, so that the lookup restarts. */
  async #findReady(row: DecodedRow | null, options: ReadOptions, hasBegun = false): Promise<StoredIndex> {
    const [catalog, name, transaction] = [this.#catalog, this.#name, this.#transaction];
    let definition: CollectionDefinition = await catalog.resolve(row, transaction, options);
    const isLost = catalog.isLost(definition);
    if (isLost) definition = await (transaction === null ? catalog.readLatest(options) : catalog.restart(transaction));
    const index = catalog.find(definition, name);
    if (catalog.isReady(index)) return isLost && hasBegun ? { ...index, id: -1 } : index;
    throw stateError('INDEX_BUILDING', `${catalog.layout.describe(name)} is not complete: await build()`, name);
  }

  /** Returns the documents that match their entries, and the present state of the index. */
  async #fetch(
    entries: readonly IndexEntry[],
    options: ReadOptions,
  ): Promise<{ readonly rows: ReferencedRow[]; readonly now: StoredIndex }> {
    const { layout, key: definitionKey } = this.#catalog;
    const targets = entries.map((entry) => {
      const id = decodeReference(entry);
      return { id, key: layout.documents.keys.encode(id), position: entry.key };
    });
    const [definition = null, ...found] = await this.#read([definitionKey, ...targets.map(({ key }) => key)], options);
    const now = await this.#findReady(definition, options, true);
    const rows = targets.flatMap(({ id, key, position }, at) => {
      const row = found[at] ?? null;
      if (row === null) return [];
      // The caller gets the error of an unreadable document when it is decoded again, and can then skip it.
      const isListed =
        !layout.canDecode(id, row) || layout.findEntryKey(now, id, row, now.defaults ?? [])?.equals(position);
      return isListed === true ? [{ ...row, key, position }] : [];
    });
    return { rows, now };
  }

  #normalize({ on }: StoredIndex, values: readonly unknown[]): unknown[] {
    return values.map((value, at) => normalizeValue(this.#catalog.layout, on[at], value));
  }

  #read(keys: readonly Buffer[], options: ReadOptions): Promise<(DecodedRow | null)[]> {
    return (
      this.#transaction?.getEntries(keys) ?? this.#catalog.layout.documents.client.getEntriesByShard(keys, options)
    );
  }
}

/** The batches grow, because with a small limit each stale entry would otherwise cost a round trip. */
async function* toBatches(entries: AsyncIterable<IndexEntry>, limit: number): AsyncGenerator<IndexEntry[]> {
  const batch: IndexEntry[] = [];
  let wanted = limit;
  for await (const entry of entries) {
    if (batch.push(entry) < Math.min(wanted, fetchedDocumentsMax)) continue;
    yield batch.splice(0);
    wanted *= 2;
  }
  yield batch;
}

function toValues(values: unknown, field: string): unknown[] {
  if (Array.isArray(values)) return values.map((value: unknown) => (types.isDate(value) ? value.toJSON() : value));
  throw invalidArgument(field, 'WRONG_TYPE', `${field} must be an array with values of the indexed fields`);
}
