import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { checkIsObject, checkOptionNames, type OperationOptions, type ReadOptions } from '../../core/arguments.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import type { Committed } from '../../core/transactions/runner.js';
import { invalidArgument, SkerryError } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import { scanFlat } from '../../kv/flat_scan.js';
import { type CollectionDefinition, withReading } from './definition.js';
import { findFingerprint, plainFingerprint } from './fingerprint.js';
import type { CollectionLayout, IndexReading, StoredIndex } from './layout.js';
import type { LookupSource } from './index_count.js';
import { rethrowWithoutCallback } from './timeouts.js';
import type { IndexDefinition } from './types.js';

const layoutVersion = 1;
/** Each index adds up to two mutations to every write. */
const indexesMax = 64;
const indexOptionNames: ReadonlySet<string> = new Set(['on', 'unique']);

/** The stored definition of a collection. Every write checks it, so none can miss a new index. */
export class CollectionCatalog {
  readonly layout: CollectionLayout;
  readonly key: Buffer;
  readonly keyField: string;
  /** The indexes that this program knows. */
  readonly declared = new Map<string, Pick<StoredIndex, 'on' | 'unique'>>();
  /** Whether the program has put off the builds, and has not finished them yet. */
  isBuildDeferred = false;
  /** For each index, the number of marks that the last call has had to read. */
  readonly marksRead = new Map<string, number>();
  /** The indexes whose marks a call of this object is replacing by entries. */
  readonly catchingUp = new Set<string>();
  /** For each declared index, the incarnation of the collection in which this object has last had it. */
  readonly #incarnations = new Map<string, number | undefined>();
  readonly #fingerprints = new Map<string, string>();
  #last: CollectionDefinition;
  #lastRevision = -1;

  constructor(layout: CollectionLayout, keyField: string, indexes: Readonly<Record<string, IndexDefinition>>) {
    if (!isField(keyField)) throw invalidArgument('key', 'WRONG_TYPE', "key must be the name of a field, such as 'id'");
    checkIsObject(indexes, "{ byEmail: { on: ['email'] } }");
    for (const [name, index] of Object.entries(indexes)) {
      checkOptionNames(index, indexOptionNames);
      const { on, unique = false }: { on: unknown; unique?: unknown } = index;
      if (!Array.isArray(on) || on.length === 0 || !on.every(isField) || typeof unique !== 'boolean') {
        const message = `${layout.describe(name)} must have the form { on: ['field', ...], unique: true or false }`;
        throw invalidArgument('indexes', 'WRONG_TYPE', message);
      }
      if (on.some((field) => field.includes('.'))) {
        // Such an index would silently stay empty, and enforce nothing.
        throw invalidArgument(
          'indexes',
          'MALFORMED',
          `${layout.describe(name)} names a path: copy that value to a top-level field without a dot`,
        );
      }
      this.declared.set(name, { on: [...on], unique });
    }
    this.layout = layout;
    this.key = layout.keys.encode([0]);
    this.keyField = keyField;
    this.#last = { version: layoutVersion, key: keyField, indexes: [], nextId: 1, dropped: [] };
  }

  /** The definition that was read last, which may be outdated. */
  get last(): CollectionDefinition {
    return this.#last;
  }

  async read(transaction: RawTransaction): Promise<CollectionDefinition> {
    return this.resolve(await transaction.getEntry(this.key), transaction);
  }

  async readLatest({ timeoutMs, deadline, signal }: OperationOptions): Promise<CollectionDefinition> {
    const options = { timeoutMs, deadline, signal, consistency: 'linearizable' } as const;
    return this.resolve(await this.layout.documents.client.getEntry(this.key, options), null, options);
  }

  /**
   * Decodes the definition. If it was deleted together with all documents, as between two tests, the last one still
   * holds, and its empty indexes are complete. A caller that writes a document must then store it again.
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
    if (done === true) return this.#recreate();
    // Another writer may have stored the definition and a document since the first read.
    const stored = await source.getEntry(this.key, {
      ...options,
      ...(transaction === null ? {} : { validate: false }),
    });
    if (stored !== null) return this.#decode(stored);
    const message = `the collection ${JSON.stringify(this.layout.name)} was deleted: call collection() again`;
    throw stateError('COLLECTION_DELETED', message);
  }

  #recreate(): CollectionDefinition {
    const empty = { ...this.#last, dropped: [], incarnation: this.layout.documents.client.runtime.random() };
    const definition = this.withMissing(empty, [...this.declared.keys()]);
    const indexes = definition.indexes.map((index): StoredIndex => {
      const readings = index.readings?.map(({ id, fingerprint }) => ({ id, fingerprint, state: 'ready' as const }));
      return { ...index, state: 'ready', readings };
    });
    return { ...definition, indexes };
  }

  #decode(row: DecodedRow): CollectionDefinition {
    if (row.revision === this.#lastRevision) return this.#last;
    const subject = `the collection ${JSON.stringify(this.layout.name)}`;
    const definition = row.tag === codecs.json.tag ? (codecs.json.decode(row.value) as CollectionDefinition) : null;
    if (definition?.version !== layoutVersion) {
      throw stateError('UNKNOWN_LAYOUT', `${subject} has a layout that this client does not know: upgrade the client`);
    }
    if (definition.key !== this.keyField) {
      const message = `${subject} has the key ${JSON.stringify(definition.key)}: use that, or another collection`;
      throw stateError('KEY_CHANGED', message);
    }
    // The transaction that has written this row may never commit.
    if (row.revision === 0) return definition;
    this.#last = definition;
    this.#lastRevision = row.revision;
    for (const name of this.#incarnations.keys()) {
      if (!this.isLost(definition, name)) this.#incarnations.set(name, definition.incarnation);
    }
    return definition;
  }

  /** Whether the collection was deleted and created again, and this declared index is not complete in the new one. */
  isLost({ incarnation, indexes }: CollectionDefinition, name: string): boolean {
    if (!this.#incarnations.has(name) || this.#incarnations.get(name) === incarnation) return false;
    return !indexes.some((one) => one.name === name && one.state === 'ready');
  }

  listLost(definition: CollectionDefinition): string[] {
    return [...this.#incarnations.keys()].filter((name) => this.isLost(definition, name));
  }

  findFingerprint({ on }: Pick<StoredIndex, 'on'>): string {
    const name = on.join('.');
    const fingerprint = this.#fingerprints.get(name) ?? findFingerprint(this.layout.documents.values.schema, on);
    this.#fingerprints.set(name, fingerprint);
    return fingerprint;
  }

  /** Returns this program's reading of an index, if it is registered. */
  findReading(index: StoredIndex): IndexReading | undefined {
    return index.readings?.find(({ fingerprint }) => fingerprint === this.findFingerprint(index));
  }

  /** Adds those of the named indexes that are lost, and their readings. Returns `old` if it lacks nothing. */
  withMissing(old: CollectionDefinition, names: readonly string[]): CollectionDefinition {
    let definition = this.#withIndexes(
      old,
      names.filter((name) => this.isLost(old, name)),
    );
    for (const index of definition.indexes.filter(({ name }) => names.includes(name))) {
      const fingerprint = this.findFingerprint(index);
      if (fingerprint !== plainFingerprint) definition = withReading(definition, index.name, fingerprint);
    }
    return definition;
  }

  #withIndexes(old: CollectionDefinition, names: readonly string[]): CollectionDefinition {
    const indexes = [...old.indexes];
    let { nextId } = old;
    for (const [name, index] of this.declared) {
      if (!names.includes(name)) continue;
      if (indexes.some((one) => one.name === name)) this.find(old, name);
      else indexes.push({ name, ...index, id: nextId++, state: 'building' });
    }
    if (indexes.length > indexesMax) {
      throw invalidArgument('indexes', 'TOO_MANY', `a collection has at most ${indexesMax} indexes: drop some`);
    }
    return nextId === old.nextId ? old : { ...old, indexes, nextId };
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

  #transact<T>(body: (transaction: RawTransaction) => Promise<T>, options: OperationOptions): Promise<Committed<T>> {
    return this.layout.documents.client.transaction(body, options).catch(rethrowWithoutCallback);
  }

  /** Stores the declared indexes. It writes nothing if they exist, so that a read grant suffices. */
  async register(options: OperationOptions): Promise<void> {
    const empty = { ...this.#last, incarnation: this.layout.documents.client.runtime.random() };
    const { value } = await this.#transact(async (transaction) => {
      const row = await transaction.getEntry(this.key);
      const old = row === null ? empty : this.#decode(row);
      const definition = this.#withIndexes(old, [...this.declared.keys()]);
      if (row === null || definition !== old) this.write(transaction, definition);
      return definition;
    }, options);
    this.#last = value;
    this.#lastRevision = -1;
    for (const name of this.declared.keys()) this.#incarnations.set(name, value.incarnation);
  }

  /** Stores the result of withMissing(), unless `known` lacks nothing. */
  async registerMissing(
    known: CollectionDefinition,
    names: readonly string[],
    options: OperationOptions,
  ): Promise<CollectionDefinition> {
    if (this.withMissing(known, names) === known) return known;
    const { value } = await this.#transact(async (transaction) => {
      const old = await this.read(transaction);
      const definition = this.withMissing(old, names);
      if (definition !== old) this.write(transaction, definition);
      return definition;
    }, options);
    return value;
  }

  /** Drops an index, which this object then no longer restores. */
  dropIndex(name: string, options: OperationOptions): Promise<boolean> {
    this.#incarnations.delete(name);
    return this.drop((index) => index.name === name, options);
  }

  /** Drops the selected indexes, finishes interrupted drops, and returns whether any was selected. */
  async drop(isSelected: (index: StoredIndex) => boolean, options: OperationOptions): Promise<boolean> {
    const { documents, keys } = this.layout;
    const { value } = await this.#transact(async (transaction) => {
      const old = await this.read(transaction);
      const ids = old.indexes
        .filter(isSelected)
        .flatMap(({ id, readings = [] }) => [id, ...readings.map((one) => one.id)]);
      const dropped = [...old.dropped, ...ids];
      const indexes = old.indexes.filter((one) => !isSelected(one));
      if (ids.length > 0) this.write(transaction, { ...old, indexes, dropped });
      for (const id of dropped) transaction.add({ type: 'delete', key: this.progressKey(id) });
      return { dropped, wasFound: ids.length > 0 };
    }, options);
    for (const id of value.dropped) {
      await documents.client.deleteRange({ prefix: keys.encodePrefix([id]), fullScan: true }, options);
      await this.#transact(async (transaction) => {
        const old = await this.read(transaction);
        this.write(transaction, { ...old, dropped: old.dropped.filter((one) => one !== id) });
      }, options);
    }
    return value.wasFound;
  }

  write(transaction: RawTransaction, definition: CollectionDefinition): void {
    transaction.add({ type: 'set', key: this.key, tag: codecs.json.tag, value: codecs.json.encode(definition) });
  }

  /** A build records its position outside the definition, or each batch would conflict with all writers. */
  progressKey(indexId: number): Buffer {
    return this.layout.keys.encode([0, indexId]);
  }
}

function isField(field: unknown): field is string {
  return typeof field === 'string' && field !== '';
}

export function stateError(reason: string, message: string, index?: string): SkerryError {
  return new SkerryError('FAILED_PRECONDITION', message, {
    details: index === undefined ? { reason } : { reason, index },
    retryable: reason === 'INDEX_BUILDING',
  });
}
