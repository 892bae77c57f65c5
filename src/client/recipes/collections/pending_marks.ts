import type { ClientMutation } from '../../core/mutations.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { toExpiryOptions } from '../../kv/atomic.js';
import type { Key } from '../../kv/key_codec.js';
import type { CollectionCatalog } from './catalog.js';
import { type CollectionDefinition, replaceReading, withReading } from './definition.js';
import { plainFingerprint } from './fingerprint.js';
import { encodeReference, type IndexReading, type StoredIndex } from './layout.js';

/** A reading whose programs have ignored its marks for this long is removed. They would build it again. */
const readingIdleMsMax = 7 * 24 * 3_600_000;

/** Collects the marks of one transaction, each of which tells a reading to index a document (definition.ts). */
export class PendingMarks {
  readonly #catalog: CollectionCatalog;
  readonly #mutations: ClientMutation[] = [];
  #definition: CollectionDefinition;

  constructor(catalog: CollectionCatalog, definition: CollectionDefinition) {
    this.#catalog = catalog;
    this.#definition = definition;
  }

  /** The document has changed. Every writer maintains the entries of the plain reading. */
  markChanged(index: StoredIndex, key: Key, ttlMs: number | undefined): void {
    for (const reading of this.#listOthers(index)) {
      if (reading.fingerprint !== plainFingerprint) this.#mark(reading, key, ttlMs);
    }
  }

  /** Another document has the unique entry that other readings may need for this one. */
  markDisplaced(index: StoredIndex, key: Key, isStoredValue: boolean): void {
    if (isStoredValue) this.#definition = withReading(this.#definition, index.name, plainFingerprint);
    for (const reading of this.#listOthers(index)) this.#mark(reading, key);
  }

  /** The document cannot get its entry, because it is a duplicate in this program's reading. */
  markDuplicate(index: StoredIndex, key: Key): void {
    const reading = this.#catalog.findReading({ ...index, readings: this.#list(index) });
    if (reading !== undefined) this.#mark(reading, key);
  }

  /** This program has indexed the document, or has deleted it, which ends the marks of all readings. */
  unmark(index: StoredIndex, key: Key, isDeleted: boolean): void {
    for (const reading of index.readings ?? []) {
      if (reading.pendingSinceMs === undefined || !(isDeleted || reading === this.#catalog.findReading(index)))
        continue;
      this.#mutations.push({ type: 'delete', key: this.#catalog.layout.marksOf(reading).encode(key) });
    }
  }

  /** Buffers the marks, and the definition if it differs from `stored`. */
  addTo(raw: RawTransaction, stored: CollectionDefinition | null): void {
    for (const mutation of this.#mutations) raw.add(mutation);
    if (this.#definition !== stored) this.#catalog.write(raw, this.#definition);
  }

  #list({ id }: StoredIndex): readonly IndexReading[] {
    return this.#definition.indexes.find((one) => one.id === id)?.readings ?? [];
  }

  #listOthers(index: StoredIndex): IndexReading[] {
    return this.#list(index).filter(({ fingerprint }) => fingerprint !== this.#catalog.findFingerprint(index));
  }

  #mark(reading: IndexReading, key: Key, ttlMs?: number): void {
    const { layout } = this.#catalog;
    const nowMs = layout.documents.client.clusterTimeMs();
    if (reading.pendingSinceMs === undefined) {
      this.#definition = replaceReading(this.#definition, reading.id, { ...reading, pendingSinceMs: nowMs });
    } else if (reading.fingerprint !== plainFingerprint && nowMs - reading.pendingSinceMs > readingIdleMsMax) {
      this.#definition = replaceReading(this.#definition, reading.id, null);
      return;
    }
    const mark = { key: layout.marksOf(reading).encode(key), value: encodeReference(key) };
    this.#mutations.push({ type: 'set', ...mark, ...toExpiryOptions(ttlMs) });
  }
}
