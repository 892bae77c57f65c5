import { revisionText } from '../../../net/wire/row_codec.js';
import {
  checkOptionNames,
  noOptions,
  type OperationOptions,
  type ReadOptions,
  readOptionNames,
  writeOptionNames,
} from '../../core/arguments.js';
import type { Committed } from '../../core/transactions/runner.js';
import { invalidArgument } from '../../errors.js';
import { checkExpiry, type CounterExpiry, counterExpiryNames, type Expiry, expiryNames } from '../../kv/atomic.js';
import { decodeMaybeEntry, type MaybeEntry, type Revision, type Scope } from '../../kv/entry.js';
import type { Key, KeyPart, KeyRange } from '../../kv/key_codec.js';
import { countKeys, List, type ListOptions } from '../../kv/list.js';
import {
  type ReadOnlyTransaction,
  runTransaction,
  Transaction,
  type TransactionListOptions,
  update,
} from '../../kv/transaction.js';
import { type Changes, type KvWatchOptions, watch } from '../../kv/watch.js';
import { CollectionCatalog } from './catalog.js';
import { clearDocuments } from './clear.js';
import { type DocumentWrite, encodeDocument, writeDocument } from './document_writes.js';
import { type DocumentId, toDocumentKey, toDocumentKeys, toWatchedKeys, type WatchedDocuments } from './ids.js';
import { CollectionIndex } from './index_reader.js';
import { encodeReference, CollectionLayout, layoutSuffix, readField, type StoredIndex } from './layout.js';
import { buildIndexes, verifyIndexes } from './maintenance.js';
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

type AnyIndexes = Readonly<Record<string, IndexDefinition>>;
type Change<T> = (old: T | null) => T | null | Promise<T | null>;

const documentOptionNames: ReadonlySet<string> = new Set([...counterExpiryNames, ...writeOptionNames]);
const createOptionNames: ReadonlySet<string> = new Set([...expiryNames, ...writeOptionNames]);
const buildOptionNames: ReadonlySet<string> = new Set(['onProgress', ...writeOptionNames]);
const verifyOptionNames: ReadonlySet<string> = new Set(['repair', ...buildOptionNames]);
const openOptionNames: ReadonlySet<string> = new Set(['key', 'schema', 'indexes', 'build', ...buildOptionNames]);

/** Implements Kv.collection(). */
export async function openCollection<T, Id extends KeyPart, Indexes extends AnyIndexes>(
  scope: Scope,
  name: string,
  options: CollectionOptions<T, string, Indexes>,
): Promise<Collection<T, Id, Indexes>> {
  const isText: boolean = typeof name === 'string';
  if (!isText || name === '' || name.endsWith(layoutSuffix)) {
    const message = `the name of a collection must be a string that is not empty and does not end in ${layoutSuffix}`;
    throw invalidArgument('name', 'MALFORMED', message);
  }
  checkOptions(options, openOptionNames);
  const { schema, key, indexes = {}, build = true, onProgress, ...call } = options;
  const values = schema === undefined ? scope.values : scope.values.typed(schema);
  const catalog = new CollectionCatalog(new CollectionLayout({ ...scope, values }, name), key, indexes);
  await catalog.register(call);
  const collection = new Collection<T, Id, Indexes>(catalog);
  if (build) await collection.build({ ...call, onProgress });
  return collection;
}

/** Documents with indexes, which each write updates in the same transaction. See docs/collections.md. */
export class Collection<T, Id extends KeyPart = KeyPart, Indexes extends AnyIndexes = AnyIndexes> {
  readonly #catalog: CollectionCatalog;
  readonly #scope: Scope;

  /** @internal */
  constructor(catalog: CollectionCatalog) {
    this.#catalog = catalog;
    this.#scope = catalog.layout.documents;
  }

  /** Reads a document. The key of its entry is `[id]`. */
  async get(id: DocumentId<Id>, options?: ReadOptions): Promise<MaybeEntry<T>> {
    const { client, keys } = this.#scope;
    const key = toDocumentKey(id);
    return decodeMaybeEntry(this.#scope, key, await client.getEntry(keys.encode(key), options));
  }

  /** Reads several documents, and returns them in the order of `ids`. See Kv.getMany(). */
  async getMany(ids: readonly DocumentId<Id>[], options?: ReadOptions): Promise<MaybeEntry<T>[]> {
    const { client, keys } = this.#scope;
    const keyList = toDocumentKeys(ids);
    const encoded = keyList.map((key) => keys.encode(key));
    const found = await client.getEntries(encoded, options);
    return keyList.map((key, at) => decodeMaybeEntry(this.#scope, key, found[at] ?? null));
  }

  /** Creates or replaces a document. @throws SkerryError ALREADY_EXISTS if a unique value is taken */
  set(document: T, options: OperationOptions & CounterExpiry = noOptions): Promise<Revision> {
    return this.#scope.client.refuseIfOverloaded(options) ?? this.#set(document, options);
  }

  async #set(document: T, options: OperationOptions & CounterExpiry): Promise<Revision> {
    checkOptionNames(options, documentOptionNames);
    return revisionText((await this.#write(encodeDocument(this.#catalog, document), options)).revision);
  }

  /**
   * Writes a document only if its id is free. Resolves with the revision, or with null if it exists.
   * @throws SkerryError ALREADY_EXISTS if the id is free, but a unique value is taken
   */
  async create(document: T, options: OperationOptions & Expiry = noOptions): Promise<Revision | null> {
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
  }

  /** Like Kv.update(). The new document must have the same key. */
  async update(
    id: DocumentId<Id>,
    change: Change<T>,
    options: OperationOptions & CounterExpiry = noOptions,
  ): Promise<MaybeEntry<T>> {
    checkOptionNames(options, documentOptionNames);
    const key = toDocumentKey(id);
    return update(this.#scope, key, change, options, (transaction, document, expiry) =>
      writeDocument(this.#catalog, transaction, toReplacement(this.#catalog, key, document), expiry),
    );
  }

  /** Resolves with false if the document did not exist. */
  async delete(id: DocumentId<Id>, options: OperationOptions = noOptions): Promise<boolean> {
    checkOptionNames(options, writeOptionNames);
    return (await this.#write({ key: toDocumentKey(id), row: null }, options)).value;
  }

  /** Like Kv.touch(). The index entries follow the new expiry. */
  async touch(id: DocumentId<Id>, expireIn: number | null, options: OperationOptions = noOptions): Promise<boolean> {
    checkOptionNames(options, writeOptionNames);
    const key = toDocumentKey(id);
    return (await this.#commit(key, options, ({ state }) => touchDocument(this.#catalog, state.raw, key, expireIn)))
      .value;
  }

  /**
   * Deletes all documents in batches, and keeps the definitions of the indexes. Documents that are written meanwhile
   * may remain. `timeoutMs` applies to each of three attempts of a batch, and `deadline` and `signal` to the call.
   */
  async clear(options: OperationOptions = noOptions): Promise<void> {
    checkOptionNames(options, writeOptionNames);
    await clearDocuments(this.#catalog, options);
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

  /** Counts the documents that list() would return. It has to read their keys. */
  async count(range: KeyRange = {}, options: ReadOptions = noOptions): Promise<number> {
    checkOptionNames(options, readOptionNames);
    return countKeys(this.list(range, options));
  }

  /** Watches a document, a list of documents (`{ keys }`) or a range, by default all. See Kv.watch(). */
  watch(what: WatchedDocuments<Id> = {}, options?: KvWatchOptions): Changes<T> {
    return watch(this.#scope, toWatchedKeys(what), options);
  }

  index<Name extends keyof Indexes & string>(name: Name): CollectionIndex<T, IndexValues<T, Indexes[Name]['on']>> {
    return new CollectionIndex(this.#catalog, name, null);
  }

  /** Returns this collection as a part of a transaction. Its writes must be awaited, because they read. */
  in<Other>(tx: Transaction<Other>): CollectionTransaction<T, Id, Indexes>;
  in<Other>(
    tx: ReadOnlyTransaction<Other>,
  ): Omit<CollectionTransaction<T, Id, Indexes>, 'set' | 'update' | 'delete' | 'touch'>;
  in(tx: ReadOnlyTransaction): CollectionTransaction<T, Id, Indexes> {
    if (!('state' in Object(tx))) {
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
    return (await this.#readIndexes(options)).map(({ name, on, unique, state }) => ({
      name,
      on: [...on],
      unique,
      state,
    }));
  }

  /**
   * Builds the declared indexes that are not complete, from where any earlier build has stopped.
   * @throws SkerryError ALREADY_EXISTS or FAILED_PRECONDITION, with the documents in `details.violations`
   */
  async build(options: BuildOptions = noOptions): Promise<void> {
    checkOptions(options, buildOptionNames);
    await buildIndexes(this.#catalog, { indexes: await this.#readIndexes(options) }, options);
  }

  /** Deletes an index, and resolves with false if it did not exist. No program may declare it any more. */
  async dropIndex(name: string, options: OperationOptions = noOptions): Promise<boolean> {
    checkOptionNames(options, writeOptionNames);
    return this.#catalog.drop((index) => index.name === name, options);
  }

  /** Compares the complete indexes with the documents, and repairs them. Writes can continue meanwhile. */
  async verify(options: VerifyOptions = noOptions): Promise<VerifyResult> {
    checkOptions(options, verifyOptionNames);
    const complete = (await this.#readIndexes(options)).filter(({ state }) => state === 'ready');
    return verifyIndexes(this.#catalog, complete, options);
  }

  async #readIndexes({ timeoutMs, deadline, signal }: OperationOptions): Promise<readonly StoredIndex[]> {
    const options = { timeoutMs, deadline, signal, consistency: 'linearizable' } as const;
    const row = await this.#scope.client.getEntry(this.#catalog.key, options);
    return (await this.#catalog.resolve(row, null, options)).indexes;
  }
}

/** A collection within a transaction. A write that fails leaves nothing in the transaction. */
export class CollectionTransaction<T, Id extends KeyPart = KeyPart, Indexes extends AnyIndexes = AnyIndexes> {
  readonly #catalog: CollectionCatalog;
  readonly #view: ReadOnlyTransaction;

  /** @internal */
  constructor(catalog: CollectionCatalog, view: ReadOnlyTransaction) {
    this.#catalog = catalog;
    this.#view = view;
  }

  get(id: DocumentId<Id>): Promise<MaybeEntry<T>> {
    return this.#view.get(toDocumentKey(id));
  }

  async getMany(ids: readonly DocumentId<Id>[]): Promise<MaybeEntry<T>[]> {
    return this.#view.getMany(toDocumentKeys(ids));
  }

  async set(document: T, expiry: CounterExpiry = noOptions): Promise<void> {
    await this.#write(encodeDocument(this.#catalog, document), expiry);
  }

  /** Resolves with what `change` has returned. */
  async update(id: DocumentId<Id>, change: Change<T>, expiry: CounterExpiry = noOptions): Promise<T | null> {
    const document = await change((await this.get(id)).value);
    await this.#write(toReplacement(this.#catalog, toDocumentKey(id), document), expiry);
    return document;
  }

  async delete(id: DocumentId<Id>): Promise<boolean> {
    return this.#write({ key: toDocumentKey(id), row: null }, noOptions);
  }

  /** Resolves with false if the document does not exist. */
  async touch(id: DocumentId<Id>, expireIn: number | null): Promise<boolean> {
    return touchDocument(this.#catalog, this.#writable.state.raw, toDocumentKey(id), expireIn);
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
    return countKeys(this.list(range));
  }

  index<Name extends keyof Indexes & string>(name: Name): CollectionIndex<T, IndexValues<T, Indexes[Name]['on']>> {
    return new CollectionIndex(this.#catalog, name, this.#view.state.raw);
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

function toReplacement(catalog: CollectionCatalog, key: Key, document: unknown): DocumentWrite {
  if (document === null) return { key, row: null };
  const encoded = encodeDocument(catalog, document);
  if (encodeReference(encoded.key).equals(encodeReference(key))) return encoded;
  const field = JSON.stringify(catalog.keyField);
  const message = `update() cannot change ${field}: call delete() and set() in a transaction`;
  throw invalidArgument('value', 'BAD_DOCUMENT_KEY', message);
}
