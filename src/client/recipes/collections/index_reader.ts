import { encodeKey, partitioningHash, partitioningRange, toMapKey } from '../../../model/encoded_key.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import {
  checkOptionNames,
  checkRange,
  noOptions,
  type ReadOptions,
  readOptionNames,
  type ScanOptions,
} from '../../core/arguments.js';
import { hasErrorCode, invalidArgument, type SkerryError } from '../../errors.js';
import type { Access, CallOrder } from '../../kv/call_order.js';
import { decodeMaybeEntry, type MaybeEntry, noEntry } from '../../kv/entry.js';
import { type EncodedRange, isInRange, type KeyPart } from '../../kv/key_codec.js';
import { toPrefixSpan } from '../../kv/key_spans.js';
import { List, type ListOptions, type ReferencedRow } from '../../kv/list.js';
import { type CollectionCatalog, stateError } from './catalog.js';
import { catchUp, hasGap, needsCatchUp } from './catch_up.js';
import type { CollectionDefinition } from './definition.js';
import { findEntryKeys } from './entry_keys.js';
import { encodeSortedRange, isFarDate } from './far_dates.js';
import { countAtInstant, type LookupSource } from './index_count.js';
import { decodeReference, encodeReference, type StoredIndex, toKeyPart } from './layout.js';
import { normalizeValue } from './lookups.js';
import { rethrowWithoutCallback } from './timeouts.js';
import type { IndexRange, IndexValue } from './types.js';
import { fetchedDocumentsMax, findGap, type IndexGap, listUnindexed } from './unindexed.js';

/** The id of a lost index that is not registered again yet. No entry has it. */
const unregisteredId = -1;

/** An index as a lookup has found it at its start. */
interface OpenIndex {
  readonly index: StoredIndex;
  readonly gap: IndexGap;
  readonly readingId: number | undefined;
}

/** The entries that a list uses. `exactDates` is the number of far dates in its prefix. */
interface SortedRange {
  readonly bounds: EncodedRange;
  readonly exactDates: number;
}

/** An entry that is stored, or that stands in for a missing one. Duplicates share a key, but not their position. */
interface Candidate {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly position?: Buffer;
}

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

  async #get(parts: readonly KeyPart[], options: ReadOptions, isRestart = false): Promise<MaybeEntry<T>> {
    const { layout } = this.#catalog;
    const open = await this.#open(options, isRestart);
    const { index } = open;
    if (!index.unique || parts.length !== index.on.length) {
      const remedy = `call list({ prefix }) on ${layout.describe(index.name)}`;
      const message = `get() needs a unique index and all of its values: ${remedy}`;
      throw invalidArgument('values', 'NOT_UNIQUE', message);
    }
    const key = layout.encodeValues(index, this.#normalize(index, parts));
    const unindexed = await this.#listUnindexed(open, Infinity, (one) => one.equals(key), options);
    const [entry = null] = await this.#read([key], options);
    const entries = [...(entry === null ? [] : [{ key, value: entry.value }]), ...unindexed];
    const { rows, now } = await this.#fetch(index, entries, null, options);
    if (!isStillValid(open, now)) return this.#get(parts, options, true);
    const [row] = rows;
    if (row !== undefined) return decodeMaybeEntry(layout.documents, layout.documents.keys.decode(row.key), row);
    if (entries.length === 0 || this.#transaction !== null) return noEntry([]);
    // The value may have moved to another document between the two reads.
    const { timeoutMs, deadline, signal } = options;
    const read = (transaction: LookupSource): Promise<MaybeEntry<T>> =>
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

  /** Counts the documents of a range at one instant. It has to read them. */
  async count(range: IndexRange<Values> = {}, options: ReadOptions = noOptions): Promise<number> {
    checkOptionNames(options, readOptionNames);
    if (this.#transaction !== null) {
      return this.#order?.run(this.#access, () => this.#count(range, options)) ?? this.#count(range, options);
    }
    // Only a lookup outside a transaction catches up with the index.
    await this.#open(options, false);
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
    const open = await this.#openAt(after, options, isRestart);
    const { index } = open;
    const [prefix = [index.id], start, end] = (['prefix', 'start', 'end'] as const).map((bound) => {
      if (range[bound] === undefined) return undefined;
      const values = toValues(range[bound], bound);
      // A bound is a position, and need not be a value that a document could have.
      return [index.id, ...(bound === 'prefix' ? this.#normalize(index, values) : values)];
    });
    const bounds = encodeSortedRange(keys, { prefix, start, end, fullScan: range.fullScan ?? false });
    const sorted = { bounds, exactDates: prefix.filter(isFarDate).length };
    const request = { ...options, ...bounds, after, reverse, pageSize: fetchedDocumentsMax };
    // The marks are read before the entries, because a mark is deleted together with the write of its entry.
    const unindexed = await this.#listUnindexed(open, sorted.exactDates, (key) => isInRange(key, bounds), options);
    let candidates: AsyncIterable<Candidate> = (this.#transaction ?? documents.client).scan(request);
    if (unindexed.length > 0) {
      const partitioning = documents.client.isOrdered ? partitioningRange : partitioningHash;
      const compare = (one: Buffer, other: Buffer): number =>
        encodeKey(partitioning, one).compare(encodeKey(partitioning, other)) * (reverse === true ? -1 : 1);
      const isAhead = ({ key, position = key }: Candidate): boolean =>
        !Buffer.isBuffer(after) || compare(position, after) > 0;
      candidates = mergeEntries(candidates, unindexed.filter(isAhead), compare);
    }
    let isFirst = true;
    for await (const entries of toBatches(candidates, limit)) {
      const { rows, now } = await this.#fetch(index, entries, sorted, options);
      if (now.index.id !== index.id && (!isFirst || after !== undefined))
        throw this.#restartError('was dropped and built again');
      if (isFirst && !isStillValid(open, now)) return yield* this.#scan(range, scan, true);
      isFirst = false;
      yield rows;
    }
  }

  /** Returns the entries that the documents of the gap should have, and that `isSelected` accepts. */
  async #listUnindexed(
    { index, gap }: OpenIndex,
    exactDates: number,
    isSelected: (key: Buffer) => boolean,
    options: ReadOptions,
  ): Promise<Candidate[]> {
    if (gap === 'none') return [];
    const found: Candidate[] = [];
    for await (const { key, keys } of listUnindexed(this.#catalog, { index, gap }, this.#transaction, options)) {
      const entryKey = keys.sortable?.read[exactDates] ?? keys.read;
      if (entryKey !== null && isSelected(entryKey)) found.push({ key: entryKey, value: encodeReference(key) });
    }
    if (!index.unique || found.length === 0) return found;
    const keys = found.map(({ key }) => key);
    const stored = await (this.#transaction?.getEntries(keys, { validate: false }) ?? this.#read(keys, options));
    const owners = new Map<string, Buffer>();
    return found.map((entry, at) => {
      const owner = owners.get(toMapKey(entry.key)) ?? stored[at]?.value ?? entry.value;
      owners.set(toMapKey(entry.key), owner);
      return owner.equals(entry.value) ? entry : { ...entry, position: Buffer.concat([entry.key, entry.value]) };
    });
  }

  /** An index without a gap is assumed to stay so. #fetch() notices if it has not. */
  async #open(options: ReadOptions, isRestart: boolean): Promise<OpenIndex> {
    const [catalog, name] = [this.#catalog, this.#name];
    const isReady = catalog.last.indexes.some((one) => one.name === name && one.state === 'ready');
    if (isReady && !isRestart && !hasGap(catalog, catalog.last, name)) return this.#findReady(catalog.last);
    const read = async (): Promise<CollectionDefinition> =>
      catalog.resolve((await this.#read([catalog.key], options))[0] ?? null, this.#transaction, options);
    const definition = await read();
    const { timeoutMs, deadline, signal, consistency = 'linearizable', maxStaleness } = options;
    // A read that accepts old data must not depend on a leader.
    const canWrite = this.#transaction === null && consistency === 'linearizable' && maxStaleness === undefined;
    if (!canWrite || !needsCatchUp(catalog, definition, name)) return this.#findReady(definition);
    await catchUp(catalog, definition, [name], { timeoutMs, deadline, signal });
    return this.#findReady(await read());
  }

  /** A cursor contains the id of its index, and would lie before or after all entries of another one. */
  async #openAt(after: ScanOptions['after'], options: ReadOptions, isRestart: boolean): Promise<OpenIndex> {
    const hasCursor = ({ index: { id } }: OpenIndex): boolean =>
      !Buffer.isBuffer(after) || isInRange(after, { prefix: this.#catalog.layout.keys.encodePrefix([id]) });
    const known = await this.#open(options, isRestart);
    const open = hasCursor(known) ? known : await this.#open(options, true);
    if (hasCursor(open)) return open;
    throw this.#restartError('was dropped and built again, or the cursor is that of another list');
  }

  #restartError(cause: string): SkerryError {
    const message = `${this.#catalog.layout.describe(this.#name)} ${cause}: restart the list`;
    return stateError('INDEX_NOT_FOUND', message, this.#name);
  }

  #findReady(definition: CollectionDefinition): OpenIndex {
    const [catalog, name] = [this.#catalog, this.#name];
    if (catalog.isLost(definition, name)) {
      const index = catalog.find(catalog.withMissing(definition, [name]), name);
      const id = index.id < definition.nextId ? index.id : unregisteredId;
      return { index: { ...index, id }, gap: 'any', readingId: undefined };
    }
    const index = catalog.find(definition, name);
    if (index.state === 'ready') {
      return { index, gap: findGap(catalog, definition, index), readingId: catalog.findReading(index)?.id };
    }
    throw stateError('INDEX_BUILDING', `${catalog.layout.describe(name)} is not complete: await build()`, name);
  }

  /** Returns the matching documents, and the present state of the index. `sorted` is null for exact values. */
  async #fetch(
    index: StoredIndex,
    entries: readonly Candidate[],
    sorted: SortedRange | null,
    options: ReadOptions,
  ): Promise<{ readonly rows: ReferencedRow[]; readonly now: OpenIndex }> {
    const catalog = this.#catalog;
    const targets = entries.map((entry) => ({
      entry,
      key: catalog.layout.documents.keys.encode(decodeReference(entry)),
    }));
    const [definition = null, ...rows] = await this.#read([catalog.key, ...targets.map(({ key }) => key)], options);
    const now = this.#findReady(await catalog.resolve(definition, this.#transaction, options));
    const found = targets.flatMap(({ entry, key }, at) => {
      const row = rows[at] ?? null;
      const match = row && this.#match(index, entry, row, sorted);
      return row === null || match === null
        ? []
        : [{ ...match, row: { ...row, key, position: entry.position ?? entry.key } }];
    });
    const replaced = found.flatMap(({ replacement }) => replacement ?? []);
    const replacements = replaced.length === 0 ? [] : await this.#read(replaced, options);
    const isListed = (replacement: Buffer | null): boolean =>
      replacement === null || replacements[replaced.indexOf(replacement)] === null;
    return { rows: found.filter(({ replacement }) => isListed(replacement)).map(({ row }) => row), now };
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
    entry: Candidate,
    row: DecodedRow,
    sorted: SortedRange | null,
  ): { readonly replacement: Buffer | null } | null {
    try {
      const { read, sortable } = findEntryKeys(this.#catalog.layout, index, decodeReference(entry), row);
      const replacement = sortable?.read[sorted?.exactDates ?? 0] ?? null;
      const isPlain = read?.equals(entry.key) === true;
      if (sorted === null || replacement === null) return isPlain ? { replacement: null } : null;
      if (replacement.equals(entry.key)) return { replacement: null };
      return isPlain && isInRange(replacement, sorted.bounds) ? { replacement } : null;
    } catch (error) {
      // The caller gets this error when the row is decoded again, and can then skip it.
      if (hasErrorCode(error, 'UNREADABLE')) return { replacement: null };
      throw error;
    }
  }

  #read(keys: readonly Buffer[], options: ReadOptions): Promise<(DecodedRow | null)[]> {
    return (
      this.#transaction?.getEntries(keys) ?? this.#catalog.layout.documents.client.getEntriesByShard(keys, options)
    );
  }
}

/** Whether a lookup that began with `open` has considered every document. */
function isStillValid(open: OpenIndex, now: OpenIndex): boolean {
  if (open.index.id !== now.index.id) return false;
  return open.gap === 'any' || (open.readingId === now.readingId && (open.gap !== 'none' || now.gap === 'none'));
}

/** Merges two sorted lists. The entries of `unindexed` replace all stored ones of their documents. */
async function* mergeEntries(
  stored: AsyncIterable<Candidate>,
  unindexed: readonly Candidate[],
  compare: (one: Buffer, other: Buffer) => number,
): AsyncGenerator<Candidate> {
  const replaced = new Set(unindexed.map(({ value }) => toMapKey(value)));
  const rest = unindexed.toSorted((one, other) => compare(other.position ?? other.key, one.position ?? one.key));
  for await (const entry of stored) {
    for (let next = rest.at(-1); next && compare(next.position ?? next.key, entry.key) < 0; next = rest.at(-1)) {
      yield* rest.splice(-1);
    }
    if (!replaced.has(toMapKey(entry.value))) yield entry;
  }
  yield* rest.reverse();
}

/** The batches grow, because with a small limit each stale entry would otherwise cost a round trip. */
async function* toBatches(entries: AsyncIterable<Candidate>, limit: number): AsyncGenerator<Candidate[]> {
  const batch: Candidate[] = [];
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
