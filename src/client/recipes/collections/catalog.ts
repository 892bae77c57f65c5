import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { checkIsObject, checkOptionNames, type OperationOptions, type ReadOptions } from '../../core/arguments.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import type { Committed } from '../../core/transactions/runner.js';
import { invalidArgument, SkerryError } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import { scanFlat } from '../../kv/flat_scan.js';
import type { CollectionLayout, StoredIndex } from './layout.js';
import { rethrowWithoutCallback } from './timeouts.js';
import type { IndexDefinition } from './types.js';

const layoutVersion = 1;
/** Each index adds up to two mutations to every write. */
const indexesMax = 64;
const indexOptionNames: ReadonlySet<string> = new Set(['on', 'unique']);

interface Definition {
  readonly version: number;
  readonly key: string;
  readonly indexes: readonly StoredIndex[];
  readonly nextId: number;
  /** The ids of dropped indexes whose entries may still exist. */
  readonly dropped: readonly number[];
}

/** The stored definition of a collection. Every write checks it, so none can miss a new index. */
export class CollectionCatalog {
  readonly layout: CollectionLayout;
  readonly key: Buffer;
  readonly keyField: string;
  /** The indexes that this program knows. */
  readonly declared = new Map<string, Pick<StoredIndex, 'on' | 'unique'>>();
  #last: Definition;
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
  get last(): Definition {
    return this.#last;
  }

  async read(transaction: RawTransaction): Promise<Definition> {
    return this.resolve(await transaction.getEntry(this.key), transaction);
  }

  /**
   * Decodes the definition. If it was deleted together with all documents, as between two tests, the last one still
   * holds, and its empty indexes are complete. A caller that writes a document must then store it again.
   */
  async resolve(
    row: DecodedRow | null,
    transaction: RawTransaction | null,
    options?: ReadOptions,
  ): Promise<Definition> {
    if (row !== null) return this.#decode(row);
    const { documents } = this.layout;
    const source = transaction ?? documents.client;
    const request = { ...options, prefix: documents.keys.encodePrefix([]), keysOnly: true, fullScan: true, limit: 1 };
    const pages = scanFlat<KeyEntry>(documents, (scan) => source.scan(scan), request);
    const { done } = await pages.next();
    await pages.return();
    const indexes = this.#last.indexes.map((one): StoredIndex => ({ ...one, state: 'ready' }));
    if (done === true) return { ...this.#last, indexes, dropped: [] };
    // Another writer may have stored the definition and a document since the first read.
    const stored = await source.getEntry(this.key, {
      ...options,
      ...(transaction === null ? {} : { validate: false }),
    });
    if (stored !== null) return this.#decode(stored);
    const message = `the collection ${JSON.stringify(this.layout.name)} was deleted: call collection() again`;
    throw stateError('COLLECTION_DELETED', message);
  }

  #decode(row: DecodedRow): Definition {
    if (row.revision === this.#lastRevision) return this.#last;
    const subject = `the collection ${JSON.stringify(this.layout.name)}`;
    const definition = row.tag === codecs.json.tag ? (codecs.json.decode(row.value) as Definition) : null;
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
    return definition;
  }

  /** Returns a stored index. @throws SkerryError FAILED_PRECONDITION unless it is as this program expects */
  find({ indexes }: Pick<Definition, 'indexes'>, name: string, id?: number): StoredIndex {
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
    const empty = this.#last;
    const { value } = await this.#transact(async (transaction) => {
      const row = await transaction.getEntry(this.key);
      const old = row === null ? empty : this.#decode(row);
      const indexes = [...old.indexes];
      let { nextId } = old;
      for (const [name, index] of this.declared) {
        if (indexes.some((one) => one.name === name)) this.find(old, name);
        else indexes.push({ name, ...index, id: nextId++, state: 'building' });
      }
      if (indexes.length > indexesMax) {
        throw invalidArgument('indexes', 'TOO_MANY', `a collection has at most ${indexesMax} indexes: drop some`);
      }
      if (row === null || nextId !== old.nextId) this.write(transaction, { ...old, indexes, nextId });
      return { ...old, indexes, nextId };
    }, options);
    this.#last = value;
    this.#lastRevision = -1;
  }

  /** Drops the selected indexes, finishes interrupted drops, and returns whether any was selected. */
  async drop(isSelected: (index: StoredIndex) => boolean, options: OperationOptions): Promise<boolean> {
    const { documents, keys } = this.layout;
    const { value } = await this.#transact(async (transaction) => {
      const old = await this.read(transaction);
      const ids = old.indexes.filter(isSelected).map(({ id }) => id);
      const dropped = [...old.dropped, ...ids];
      const indexes = old.indexes.filter((one) => !isSelected(one));
      if (ids.length > 0) this.write(transaction, { ...old, indexes, dropped });
      for (const id of ids) transaction.add({ type: 'delete', key: this.progressKey(id) });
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

  write(transaction: RawTransaction, definition: Definition): void {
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
