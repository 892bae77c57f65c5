import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { OperationOptions, ReadOptions } from '../../core/arguments.js';
import { outsideCallbacks } from '../../core/nested_writes.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { invalidArgument, SkerryError } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import type { Scope } from '../../kv/entry.js';
import { scanFlat } from '../../kv/flat_scan.js';
import {
  type CollectionDefinition,
  type DeclaredIndexes,
  isField,
  layoutVersion,
  listDefaults,
  parseIndexes,
  replaceIndex,
  type StoredIndex,
  withDeclared,
  withRecheck,
} from './definition.js';
import { DocumentCodec } from './document_codec.js';
import type { LookupSource } from './index_count.js';
import { CollectionLayout } from './layout.js';
import { rethrowWithoutCallback } from './timeouts.js';
import type { IndexDefinition } from './types.js';

interface CatalogOptions {
  readonly name: string;
  readonly keyField: string;
  readonly indexes: Readonly<Record<string, IndexDefinition>>;
  /** Does again what collection() has done. */
  readonly reopen: () => Promise<void>;
}

/** The stored definition of a collection. Every write checks it, so none can miss a new index. */
export class CollectionCatalog {
  readonly layout: CollectionLayout;
  readonly values: DocumentCodec;
  readonly key: Buffer;
  readonly keyField: string;
  /** The indexes that this program knows. */
  readonly declared: DeclaredIndexes;
  /** The collection that this object has opened, which differs from the stored one after a deletion. */
  incarnation: number | undefined;
  readonly #reopen: () => Promise<void>;
  #reopening: Promise<void> | null = null;
  /** The declared indexes that this object has dropped, and does not restore. */
  readonly #abandoned = new Set<string>();
  #last: CollectionDefinition;
  #lastRevision = -1;

  constructor(scope: Scope, { name, keyField, indexes, reopen }: CatalogOptions) {
    if (!isField(keyField)) throw invalidArgument('key', 'WRONG_TYPE', "key must be the name of a field, such as 'id'");
    this.declared = parseIndexes(name, indexes);
    const rules = { name, keyField, declared: this.declared, nowMs: scope.runtime.wallMs() };
    this.values = new DocumentCodec(scope.values, rules);
    this.layout = new CollectionLayout({ ...scope, values: this.values }, name);
    this.key = this.layout.keys.encode([0]);
    this.keyField = keyField;
    this.#reopen = reopen;
    this.#last = { version: layoutVersion, key: keyField, indexes: [], nextId: 1, dropped: [] };
  }

  /** The definition that was read last, which may be outdated. */
  get last(): CollectionDefinition {
    return this.#last;
  }

  /** Returns the stored definition as it is. */
  async read(transaction: RawTransaction): Promise<CollectionDefinition> {
    return this.resolve(await transaction.getEntry(this.key), transaction);
  }

  /** Returns the present definition, after restoring what it has lost of this program's. */
  async readLatest(options: OperationOptions): Promise<CollectionDefinition> {
    const definition = await this.readStored(options);
    if (!this.isLost(definition)) return definition;
    await this.reopen();
    return this.readStored(options);
  }

  async readStored({ timeoutMs, deadline, signal }: OperationOptions): Promise<CollectionDefinition> {
    const options = { timeoutMs, deadline, signal, consistency: 'linearizable' } as const;
    return this.resolve(await this.layout.documents.client.getEntry(this.key, options), null, options);
  }

  /** Returns the definition for a write. If the collection has to be opened again, the transaction is repeated. */
  async resolveForWrite(
    row: DecodedRow | null,
    raw: RawTransaction,
    isDeletion: boolean,
  ): Promise<CollectionDefinition> {
    const definition = await this.resolve(row, raw);
    const isCurrent =
      definition.version === layoutVersion && (isDeletion || (row !== null && !this.isLost(definition)));
    return isCurrent ? definition : this.restart(raw);
  }

  /** Opens the collection again. That changes the definition, so the error of the attempt is taken for a conflict. */
  async restart(raw: Pick<RawTransaction, 'requireValidation'>): Promise<never> {
    await this.reopen();
    raw.requireValidation();
    throw this.#deletedError();
  }

  reopen(): Promise<void> {
    return (this.#reopening ??= outsideCallbacks(this.#reopen).finally(() => (this.#reopening = null)));
  }

  /** Whether the collection was deleted and created again, without all that this program has declared. */
  isLost(definition: CollectionDefinition): boolean {
    if (definition.incarnation === this.incarnation) return false;
    const isComplete = (index: StoredIndex): boolean => index.pass === undefined || !this.declared.has(index.name);
    if (this.#withDeclared(definition) !== definition || !definition.indexes.every(isComplete)) return true;
    this.incarnation = definition.incarnation;
    return false;
  }

  /**
   * Decodes the definition. If it was deleted together with all documents, as between two tests, the last one still
   * holds for lookups, because its empty indexes are complete.
   */
  async resolve(
    row: DecodedRow | null,
    transaction: LookupSource | null,
    options?: ReadOptions,
  ): Promise<CollectionDefinition> {
    if (row !== null) return this.#decode(row);
    const { documents } = this.layout;
    const source = transaction ?? documents.client;
    const request = { ...options, prefix: documents.keys.encodePrefix([]), keysOnly: true, fullScan: true, limit: 1 };
    const pages = scanFlat<KeyEntry>(documents, (scan) => source.scan(scan), request);
    const { done } = await pages.next();
    await pages.return();
    if (done === true) {
      const empty = { ...this.#withDeclared(this.#last), dropped: [], incarnation: this.incarnation };
      return { ...empty, indexes: empty.indexes.map(toComplete) };
    }
    // Another writer may have stored the definition and a document since the first read.
    const stored = await source.getEntry(this.key, {
      ...options,
      ...(transaction === null ? {} : { validate: false }),
    });
    if (stored === null) throw this.#deletedError();
    return this.#decode(stored);
  }

  #deletedError(): SkerryError {
    const message = `the collection ${JSON.stringify(this.layout.name)} was deleted: call collection() again`;
    return stateError('COLLECTION_DELETED', message);
  }

  #decode(row: DecodedRow): CollectionDefinition {
    if (row.revision === this.#lastRevision) return this.#last;
    const subject = `the collection ${JSON.stringify(this.layout.name)}`;
    const definition = row.tag === codecs.json.tag ? (codecs.json.decode(row.value) as CollectionDefinition) : null;
    if (definition === null || ![1, layoutVersion].includes(definition.version)) {
      throw stateError('UNKNOWN_LAYOUT', `${subject} has a layout that this client does not know: upgrade the client`);
    }
    if (definition.key !== this.keyField) {
      const message = `${subject} has the key ${JSON.stringify(definition.key)}: use that, or another collection`;
      throw stateError('KEY_CHANGED', message);
    }
    // The transaction that has written this row may never commit.
    if (row.revision !== 0) this.#remember(definition, row.revision);
    return definition;
  }

  #remember(definition: CollectionDefinition, revision: number): void {
    this.#last = definition;
    this.#lastRevision = revision;
    this.values.storedDefaults = new Map(listDefaults(definition.indexes, ({ defaults }) => defaults));
  }

  #withDeclared(old: CollectionDefinition): CollectionDefinition {
    const wanted = new Map(this.declared.entries().filter(([name]) => !this.#abandoned.has(name)));
    for (const { name } of old.indexes) if (wanted.has(name)) this.find(old, name);
    return withDeclared(old, wanted, this.values.schemaDefaults);
  }

  /** Returns a stored index. @throws SkerryError FAILED_PRECONDITION unless it is as this program expects */
  find({ indexes }: Pick<CollectionDefinition, 'indexes'>, name: string, id?: number): StoredIndex {
    const index = indexes.find((one) => one.name === name && one.id === (id ?? one.id));
    if (index === undefined) {
      const causes = 'it was not declared, was dropped, or its build failed; declare it in collection()';
      const existing = indexes.map((one) => JSON.stringify(one.name)).join(', ') || 'no indexes';
      const message = `${this.layout.describe(name)} does not exist: ${causes}. The collection has ${existing}`;
      throw stateError('INDEX_NOT_FOUND', message, name);
    }
    const { on, unique } = this.declared.get(name) ?? index;
    if (unique === index.unique && on.length === index.on.length && on.every((one, at) => one === index.on[at]))
      return index;
    const stored = JSON.stringify({ on: index.on, unique: index.unique });
    const message = `${this.layout.describe(name)} is stored as ${stored}: give the changed index a new name`;
    throw stateError('INDEX_CHANGED', message, name);
  }

  /** Whether an index has all documents as this program reads them. */
  isReady({ state, on, defaults }: StoredIndex): boolean {
    const lacksDefault = (field: string, at: number): boolean =>
      this.values.schemaDefaults.has(field) && (defaults?.[at] ?? null) === null;
    return state === 'ready' && !on.some(lacksDefault);
  }

  /** Stores the declared indexes and defaults. It writes nothing if they exist, so that a read grant suffices. */
  register(options: OperationOptions): Promise<CollectionDefinition> {
    const incarnation = this.layout.documents.client.runtime.random();
    return this.#commit(options, async (transaction) => {
      const row = await transaction.getEntry(this.key);
      // A deleted collection gets back the indexes of other programs too.
      const reset = { state: 'building', isInherited: undefined, hasDuplicates: undefined } as const;
      const indexes = this.#last.indexes.map((one) => ({ ...one, ...reset }));
      const old = row === null ? null : this.#decode(row);
      const empty = (): CollectionDefinition => ({ ...withRecheck({ ...this.#last, indexes }), isGuarded: false });
      return { old, next: this.#withDeclared(old ?? { ...empty(), incarnation }) };
    });
  }

  /** Has the stores reject plain writes, if the cluster version allows it. The definition must be stored first. */
  guard(options: OperationOptions): Promise<CollectionDefinition> {
    const { client, keys } = this.layout.documents;
    return this.change(options, async (old) => {
      if (old.indexes.length === 0 || !(await client.addGuard(keys.encodePrefix([]), options))) return old;
      return old.isGuarded === true ? old : { ...withRecheck(old), isGuarded: true };
    });
  }

  /** Changes the stored definition, and returns the result. */
  change(
    options: OperationOptions,
    change: (old: CollectionDefinition) => CollectionDefinition | Promise<CollectionDefinition>,
  ): Promise<CollectionDefinition> {
    return this.#commit(options, async (transaction) => {
      const row = await transaction.getEntry(this.key);
      const old = await this.resolve(row, transaction);
      return { old, next: row === null ? old : await change(old) };
    });
  }

  async #commit(
    options: OperationOptions,
    plan: (transaction: RawTransaction) => Promise<{ old: CollectionDefinition | null; next: CollectionDefinition }>,
  ): Promise<CollectionDefinition> {
    const body = async (transaction: RawTransaction): Promise<CollectionDefinition> => {
      const { old, next } = await plan(transaction);
      if (next !== old) this.write(transaction, old, next);
      return next;
    };
    const { client } = this.layout.documents;
    const { value, revision } = await client.transaction(body, options).catch(rethrowWithoutCallback);
    if (revision !== 0) this.#remember(value, revision);
    return value;
  }

  /** Drops an index, which this object then no longer restores. Resolves with whether it existed. */
  async dropIndex(name: string, options: OperationOptions): Promise<boolean> {
    this.#abandoned.add(name);
    let index: StoredIndex | undefined;
    const definition = await this.change(options, (old) => {
      index = old.indexes.find((one) => one.name === name);
      return index === undefined ? old : replaceIndex(old, index.id, null);
    });
    await this.deleteDropped(definition, options);
    return index !== undefined;
  }

  /** Deletes the keys of dropped indexes, including those whose drop was interrupted. */
  async deleteDropped({ dropped }: CollectionDefinition, options: OperationOptions): Promise<void> {
    const { documents, keys } = this.layout;
    for (const id of dropped) {
      await documents.client.deleteRange({ prefix: keys.encodePrefix([id]), fullScan: true }, options);
      await documents.client.delete(this.progressKey(id), options);
      await this.change(options, (old) => ({ ...old, dropped: old.dropped.filter((one) => one !== id) }));
    }
  }

  write(transaction: RawTransaction, old: CollectionDefinition | null, next: CollectionDefinition): void {
    transaction.add({ type: 'set', key: this.key, tag: codecs.json.tag, value: codecs.json.encode(next) });
    for (const { pass } of old?.indexes ?? []) {
      if (pass === undefined || next.indexes.some((one) => one.pass?.id === pass.id)) continue;
      transaction.add({ type: 'delete', key: this.progressKey(pass.id) });
    }
  }

  /** A pass records its position outside the definition, or each batch would conflict with all writers. */
  progressKey(passId: number): Buffer {
    return this.layout.keys.encode([0, passId]);
  }
}

/** Returns an index as it is after its pass. */
export function toComplete(index: StoredIndex): StoredIndex {
  const defaults = index.pass?.defaults ?? index.defaults;
  return { ...index, state: 'ready', defaults, pass: undefined, isInherited: undefined };
}

export function stateError(reason: string, message: string, index?: string): SkerryError {
  return new SkerryError('FAILED_PRECONDITION', message, {
    details: index === undefined ? { reason } : { reason, index },
    retryable: reason === 'INDEX_BUILDING',
  });
}
