import { scanRowsMax } from '../../../base/limits.js';
import { indexRowsSuffix } from '../../../model/index_rows.js';
import { revisionText } from '../../../net/wire/row_codec.js';
import {
  checkOptionNames,
  noOptions,
  type OperationOptions,
  type ReadOptions,
  readOptionNames,
  writeOptionNames,
} from '../../core/arguments.js';
import { guardWrite, refuseIfNested } from '../../core/nested_writes.js';
import type { Committed } from '../../core/transactions/runner.js';
import { invalidArgument } from '../../errors.js';
import { checkExpiry, type CounterExpiry, counterExpiryNames, type Expiry, expiryNames } from '../../kv/atomic.js';
import type { MaybeEntry, Revision, Scope } from '../../kv/entry.js';
import type { Key, KeyPart, KeyRange } from '../../kv/key_codec.js';
import { toPrefixSpan } from '../../kv/key_spans.js';
import { countKeys, List, type ListOptions } from '../../kv/list.js';
import {
  type ReadOnlyTransaction,
  readInOrder,
  runTransaction,
  Transaction,
  type TransactionListOptions,
} from '../../kv/transaction.js';
import { checkChange, commitUpdate, type Updater, withUpdateDefaults } from '../../kv/update.js';
import type { EncodedValue } from '../../kv/value_codec.js';
import { type Changes, type KeyList, type KvWatchOptions, watch } from '../../kv/watch.js';
import { buildIndexes, openIndexes } from './builds.js';
import { CollectionCatalog } from './catalog.js';
import { clearDocuments } from './clear.js';
import { type DocumentWrite, encodeDocument, runInTurn, updateDocument, writeDocument } from './document_writes.js';
import {
  type DocumentId,
  type EntryKey,
  toDocumentKey,
  toDocumentKeys,
  toTargetKey,
  toWatchedKeys,
  type WatchedDocuments,
} from './ids.js';
import { CollectionIndex } from './index_reader.js';
import { readField } from './index_values.js';
import { getDocument, getDocuments } from './lookups.js';
import { rethrowWithoutCallback } from './timeouts.js';
import { touchDocument } from './touch.js';
import type {
  BuildOptions,
  CollectionOptions,
  IndexDefinition,
  IndexStatus,
  IndexValues,
  VerifyOptions,
  VerifyResult,
} from './types.js';
import { verifyIndexes } from './verify.js';
import type { Duration } from '../../core/time_values.js';

type AnyIndexes = Readonly<Record<string, IndexDefinition>>;

const documentOptionNames: ReadonlySet<string> = new Set([...counterExpiryNames, ...writeOptionNames]);
const createOptionNames: ReadonlySet<string> = new Set([...expiryNames, ...writeOptionNames]);
const buildOptionNames: ReadonlySet<string> = new Set(['onProgress', ...writeOptionNames]);
const verifyOptionNames: ReadonlySet<string> = new Set(['repair', ...buildOptionNames]);
const openOptionNames: ReadonlySet<string> = new Set(['key', 'schema', 'indexes', 'build', ...buildOptionNames]);

/** Implements Kv.collection(). */
export async function openCollection<T, Id extends KeyPart, Indexes extends AnyIndexes, In>(
  scope: Scope,
  name: string,
  options: CollectionOptions<T, string, Indexes, In>,
): Promise<Collection<T, Id, Indexes, In>> {
  const isText: boolean = typeof name === 'string';
  if (!isText || name === '' || name.endsWith(indexRowsSuffix)) {
    const message = `the name of a collection must be a string that is not empty and does not end in ${indexRowsSuffix}`;
    throw invalidArgument('name', 'MALFORMED', message);
  }
  checkOptions(options, openOptionNames);
  const { schema, key, indexes = {}, build = true, onProgress, ...call } = options;
  const values = schema === undefined ? scope.values : scope.values.typed(schema);
  const reopen = (): Promise<void> => openIndexes(catalog, { build: true, mustWrite: true });
  const catalog: CollectionCatalog = new CollectionCatalog(
    { ...scope, values },
    { name, keyField: key, indexes, reopen },
  );
  await openIndexes(catalog, { ...call, onProgress, build, mustWrite: false });
  return new Collection<T, Id, Indexes, In>(catalog);
}

/** Documents with indexes, which each write updates in the same transaction. See docs/collections.md. */
export class Collection<T, Id extends KeyPart = KeyPart, Indexes extends AnyIndexes = AnyIndexes, In = never> {
  readonly #catalog: CollectionCatalog;
  readonly #scope: Scope;

  /** @internal */
  constructor(catalog: CollectionCatalog) {
    this.#catalog = catalog;
    this.#scope = catalog.layout.documents;
  }

  /** Reads a document. The key of its entry is `[id]`. */
  get(id: DocumentId<Id>, options?: ReadOptions): Promise<MaybeEntry<T>>;
  get<Given extends Key>(key: EntryKey<Given>, options?: ReadOptions): Promise<MaybeEntry<T>>;
  async get(id: DocumentId<Id>, options?: ReadOptions): Promise<MaybeEntry<T>> {
    const { client } = this.#scope;
    return getDocument(this.#catalog, toDocumentKey(this.#catalog, id), (keys) =>
      Promise.all(keys.map((key) => client.getEntry(key, options))),
    );
  }

  /** Reads several documents, and returns them in the order of `ids`. See Kv.getMany(). */
  getMany(ids: readonly DocumentId<Id>[], options?: ReadOptions): Promise<MaybeEntry<T>[]>;
  getMany<Given extends Key>(keys: readonly EntryKey<Given>[], options?: ReadOptions): Promise<MaybeEntry<T>[]>;
  async getMany(ids: readonly DocumentId<Id>[], options?: ReadOptions): Promise<MaybeEntry<T>[]> {
    return getDocuments(this.#catalog, toDocumentKeys(this.#catalog, ids), (keys) =>
      this.#scope.client.getEntries(keys, options),
    );
  }

  /** Creates or replaces a document. @throws SkerryError ALREADY_EXISTS if a unique value is taken */
  set(document: T | In, options: OperationOptions & CounterExpiry = noOptions): Promise<Revision> {
    const { client } = this.#scope;
    return refuseIfNested(client) ?? client.refuseIfOverloaded(options) ?? this.#set(document, options);
  }

  async #set(document: T | In, options: OperationOptions & CounterExpiry): Promise<Revision> {
    checkOptionNames(options, documentOptionNames);
    return revisionText((await this.#write(encodeDocument(this.#catalog, document), options)).revision);
  }

  /**
   * Writes a document only if its id is free. Resolves with the revision, or with null if it exists.
   * @throws SkerryError ALREADY_EXISTS if the id is free, but a unique value is taken
   */
  create(document: T | In, options: OperationOptions & Expiry = noOptions): Promise<Revision | null> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, createOptionNames);
      const { expireIn, lease, ...call } = options;
      const write = encodeDocument(this.#catalog, document);
      // Invalid options fail whether or not the document exists.
      checkExpiry({ expireIn, lease });
      const { value: isNew, revision } = await this.#commit(write.key, call, async (transaction) => {
        const { raw } = transaction.state;
        const encoded = this.#scope.keys.encode(write.key);
        await raw.prefetch([this.#catalog.key, encoded]);
        if ((await raw.getEntry(encoded)) !== null) return false;
        await writeDocument(this.#catalog, transaction, write, { expireIn, lease });
        return true;
      });
      return isNew ? revisionText(revision) : null;
    });
  }

  /** Like Kv.update(). The new document must have the same key. */
  update(
    id: DocumentId<Id>,
    change: Updater<T, In>,
    options?: OperationOptions & CounterExpiry,
  ): Promise<MaybeEntry<T>>;
  update<Given extends Key>(
    key: EntryKey<Given>,
    change: Updater<T, In>,
    options?: OperationOptions & CounterExpiry,
  ): Promise<MaybeEntry<T>>;
  update(
    id: DocumentId<Id>,
    change: Updater<T, In>,
    options: OperationOptions & CounterExpiry = noOptions,
  ): Promise<MaybeEntry<T>> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, documentOptionNames);
      checkChange(change);
      const [callersKey, call] = [toTargetKey(this.#catalog, id), { ...options }];
      return commitUpdate(this.#scope, callersKey, call, (transaction, key, expiry) =>
        updateDocument<T>(this.#catalog, transaction, { key, change }, expiry),
      );
    });
  }

  /** Resolves with false if the document did not exist. */
  delete(id: DocumentId<Id>, options?: OperationOptions): Promise<boolean>;
  delete<Given extends Key>(key: EntryKey<Given>, options?: OperationOptions): Promise<boolean>;
  delete(id: DocumentId<Id>, options: OperationOptions = noOptions): Promise<boolean> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, writeOptionNames);
      return (await this.#write({ key: toTargetKey(this.#catalog, id), row: null }, options)).value;
    });
  }

  /** Like Kv.touch(). The index entries follow the new expiry. */
  touch(id: DocumentId<Id>, expireIn: Duration | null, options?: OperationOptions): Promise<boolean>;
  touch<Given extends Key>(
    key: EntryKey<Given>,
    expireIn: Duration | null,
    options?: OperationOptions,
  ): Promise<boolean>;
  touch(id: DocumentId<Id>, expireIn: Duration | null, options: OperationOptions = noOptions): Promise<boolean> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, writeOptionNames);
      const key = toTargetKey(this.#catalog, id);
      return (await this.#commit(key, options, (transaction) => touchInTurn(this.#catalog, transaction, key, expireIn)))
        .value;
    });
  }

  /**
   * Deletes all documents in batches, and keeps the definitions of the indexes. Documents that are written meanwhile
   * may remain. `timeoutMs` applies to each of three attempts of a batch, and `deadline` and `signal` to the call.
   */
  clear(options: OperationOptions = noOptions): Promise<void> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, writeOptionNames);
      await clearDocuments(this.#catalog, options);
    });
  }

  #write(
    write: DocumentWrite,
    { expireIn, lease, keepExpiry, ...call }: OperationOptions & CounterExpiry,
  ): Promise<Committed<boolean>> {
    const expiry = { expireIn, lease, keepExpiry };
    return this.#commit(write.key, call, (transaction) => writeDocument(this.#catalog, transaction, write, expiry));
  }

  #commit(
    key: Key,
    options: OperationOptions,
    body: (transaction: Transaction) => Promise<boolean>,
  ): Promise<Committed<boolean>> {
    const keys = [this.#scope.keys.encode(key)];
    return runTransaction(this.#scope, body, { ...options, keys }).catch(rethrowWithoutCallback);
  }

  /** Lists the documents in the order of their keys. Bounds have the form `[id]`. */
  list(range: KeyRange = {}, options: ListOptions = {}): List<T> {
    return new List(this.#scope, range, options);
  }

  /** Counts the documents of a range at one instant. It has to read their keys. */
  async count(range: KeyRange = {}, options: ReadOptions = noOptions): Promise<number> {
    checkOptionNames(options, readOptionNames);
    const scope = this.#scope;
    return scope.client.aggregate(scope.keys.encodeRange(range), options, (reader) =>
      countKeys(new List(scope, range, {}, (scan) => reader.scanPages({ ...scan, pageSize: scanRowsMax }))),
    );
  }

  /** Watches a document, a list of documents (`{ keys }`) or a range, by default all. See Kv.watch(). */
  watch(what?: WatchedDocuments<Id>, options?: KvWatchOptions): Changes<T>;
  watch(what: KeyList, options?: KvWatchOptions): Changes<T>;
  watch<Given extends Key>(what: EntryKey<Given>, options?: KvWatchOptions): Changes<T>;
  watch(what: WatchedDocuments<KeyPart> = {}, options?: KvWatchOptions): Changes<T> {
    return watch(this.#scope, toWatchedKeys(this.#catalog, what), options);
  }

  index<Name extends keyof Indexes & string>(name: Name): CollectionIndex<T, IndexValues<T, Indexes[Name]['on']>> {
    return new CollectionIndex(this.#catalog, name, null);
  }

  /** Returns this collection as a part of a transaction. Its writes must be awaited, because they read. */
  in<Other>(tx: Transaction<Other>): CollectionTransaction<T, Id, Indexes, In>;
  in<Other>(
    tx: ReadOnlyTransaction<Other>,
  ): Omit<CollectionTransaction<T, Id, Indexes, In>, 'set' | 'update' | 'delete' | 'touch'>;
  in(tx: ReadOnlyTransaction): CollectionTransaction<T, Id, Indexes, In> {
    if (!('state' in (Object(tx) as object))) {
      throw invalidArgument(
        'transaction',
        'WRONG_TYPE',
        'a collection can join only kv.transaction(), because its writes read',
      );
    }
    return new CollectionTransaction(this.#catalog, tx.view(this.#scope));
  }

  /** Lists the stored indexes, including those that only other programs declare. */
  async indexes(options: OperationOptions = noOptions): Promise<IndexStatus[]> {
    const { indexes } = await this.#catalog.readLatest(options);
    return indexes.map(({ name, on, unique, state }) => ({ name, on: [...on], unique, state }));
  }

  /**
   * Builds the declared indexes that are not complete, from where any earlier build has stopped.
   * @throws SkerryError ALREADY_EXISTS or FAILED_PRECONDITION, with the documents in `details.violations`
   */
  async build(options: BuildOptions = noOptions): Promise<void> {
    checkOptions(options, buildOptionNames);
    const catalog = this.#catalog;
    await buildIndexes(catalog, await catalog.readLatest(options), [...catalog.declared.keys()], options);
  }

  /** Deletes an index, and resolves with false if it did not exist. No program may declare it any more. */
  dropIndex(name: string, options: OperationOptions = noOptions): Promise<boolean> {
    return guardWrite(this.#scope.client, async () => {
      checkOptionNames(options, writeOptionNames);
      return this.#catalog.dropIndex(name, options);
    });
  }

  /** @internal Writes a document in its stored form, for an import. */
  async setStored(key: Key, stored: EncodedValue, options: OperationOptions & Expiry): Promise<Revision> {
    return revisionText(
      (await this.#write({ key, row: { ...stored, revision: 0, expiresAtMs: 0 } }, options)).revision,
    );
  }

  /** Compares the complete indexes with the documents, and repairs them. Writes can continue meanwhile. */
  async verify(options: VerifyOptions = noOptions): Promise<VerifyResult> {
    checkOptions(options, verifyOptionNames);
    return verifyIndexes(this.#catalog, options);
  }
}

/** A collection within a transaction. Its calls take effect in call order, and a write that fails leaves nothing. */
export class CollectionTransaction<
  T,
  Id extends KeyPart = KeyPart,
  Indexes extends AnyIndexes = AnyIndexes,
  In = never,
> {
  readonly #catalog: CollectionCatalog;
  readonly #view: ReadOnlyTransaction;

  /** @internal */
  constructor(catalog: CollectionCatalog, view: ReadOnlyTransaction) {
    this.#catalog = catalog;
    this.#view = view;
  }

  get(id: DocumentId<Id>): Promise<MaybeEntry<T>>;
  get<Given extends Key>(key: EntryKey<Given>): Promise<MaybeEntry<T>>;
  async get(id: DocumentId<Id>): Promise<MaybeEntry<T>> {
    return getDocument(this.#catalog, toDocumentKey(this.#catalog, id), (keys) => readInOrder(this.#view.state, keys));
  }

  getMany(ids: readonly DocumentId<Id>[]): Promise<MaybeEntry<T>[]>;
  getMany<Given extends Key>(keys: readonly EntryKey<Given>[]): Promise<MaybeEntry<T>[]>;
  async getMany(ids: readonly DocumentId<Id>[]): Promise<MaybeEntry<T>[]> {
    return getDocuments(this.#catalog, toDocumentKeys(this.#catalog, ids), (keys) =>
      readInOrder(this.#view.state, keys),
    );
  }

  async set(document: T | In, expiry: CounterExpiry = noOptions): Promise<void> {
    await this.#write(encodeDocument(this.#catalog, document), expiry);
  }

  /** Resolves with the value that get() would now return. */
  update(id: DocumentId<Id>, change: Updater<T, In>, expiry?: CounterExpiry): Promise<T | null>;
  update<Given extends Key>(key: EntryKey<Given>, change: Updater<T, In>, expiry?: CounterExpiry): Promise<T | null>;
  async update(id: DocumentId<Id>, change: Updater<T, In>, expiry: CounterExpiry = noOptions): Promise<T | null> {
    const update = { key: toTargetKey(this.#catalog, id), change };
    return (await updateDocument<T>(this.#catalog, this.#writable, update, withUpdateDefaults(expiry))).value;
  }

  delete(id: DocumentId<Id>): Promise<boolean>;
  delete<Given extends Key>(key: EntryKey<Given>): Promise<boolean>;
  async delete(id: DocumentId<Id>): Promise<boolean> {
    return this.#write({ key: toTargetKey(this.#catalog, id), row: null }, noOptions);
  }

  /** Resolves with false if the document does not exist. */
  touch(id: DocumentId<Id>, expireIn: Duration | null): Promise<boolean>;
  touch<Given extends Key>(key: EntryKey<Given>, expireIn: Duration | null): Promise<boolean>;
  async touch(id: DocumentId<Id>, expireIn: Duration | null): Promise<boolean> {
    return touchInTurn(this.#catalog, this.#writable, toTargetKey(this.#catalog, id), expireIn);
  }

  #write(write: DocumentWrite, expiry: CounterExpiry): Promise<boolean> {
    return writeDocument(this.#catalog, this.#writable, write, expiry);
  }

  get #writable(): Transaction {
    if (this.#view instanceof Transaction) return this.#view;
    throw invalidArgument('transaction', 'READ_ONLY', 'a transaction with readOnly cannot write: remove that option');
  }

  list(range: KeyRange = {}, options?: TransactionListOptions): List<T> {
    return this.#view.list(range, options);
  }

  /** Like list(), it conflicts with any write to the range. */
  async count(range: KeyRange = {}): Promise<number> {
    const { scope, state } = this.#view;
    // A flat list can take several scans, and later writes must wait for all of them.
    const list = new List(scope, range, {}, (scan) => state.raw.scan(scan));
    return state.order.run({ reads: [toPrefixSpan(scope.keys.encodePrefix([]))] }, () => countKeys(list));
  }

  index<Name extends keyof Indexes & string>(name: Name): CollectionIndex<T, IndexValues<T, Indexes[Name]['on']>> {
    return new CollectionIndex(this.#catalog, name, this.#view.state.raw, this.#view.state.order);
  }
}

function checkOptions(options: object, names: ReadonlySet<string>): void {
  checkOptionNames(options, names);
  for (const [name, type] of Object.entries({ build: 'boolean', repair: 'boolean', onProgress: 'function' })) {
    const value = readField(options, name);
    if (value !== undefined && typeof value !== type)
      throw invalidArgument(name, 'WRONG_TYPE', `${name} must be a ${type}`);
  }
}

function touchInTurn(
  catalog: CollectionCatalog,
  transaction: Transaction,
  key: Key,
  expireIn: Duration | null,
): Promise<boolean> {
  return runInTurn(catalog, transaction, { key }, (found) =>
    touchDocument(catalog, transaction.state.raw, found, expireIn),
  );
}
