import { expireInMsMax, transactionLifetimeMsMax } from '../../../base/limits.js';
import { indexRowsSuffix } from '../../../model/index_rows.js';
import { leaseMarkerPart } from '../../../net/wire/collection_rows.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { hasErrorCode, invalidArgument, SkerryError } from '../../errors.js';
import { decodeEntry, type Scope } from '../../kv/entry.js';
import { type Key, KeyCodec, type KeyPart, toParts } from '../../kv/key_codec.js';
import { describeIndex, type FieldDefaults, findWriteDefaults, type StoredIndex } from './definition.js';
import { decodeDefault, readField, toKeyPart } from './index_values.js';

/** Each shard computes its own expiry during a commit, and an index entry must outlive its document. */
const expiryGraceMs = 2 * transactionLifetimeMsMax;

/** A write needs the document for each index. */
const decodedRows = new WeakMap<DecodedRow, unknown>();

/** The keys and values of a collection. docs/collections.md ("Stored layout") defines them. */
export class CollectionLayout {
  readonly name: string;
  readonly documents: Scope;
  /** The subspace of everything but the documents. */
  readonly keys: KeyCodec;
  /** It has no schema, because that of an older program would strip the fields of newer indexes. */
  readonly #stored: Scope;

  constructor(parent: Scope, name: string) {
    this.name = name;
    this.documents = { ...parent, keys: parent.keys.at([name]).flat };
    this.keys = parent.keys.at([name + indexRowsSuffix]);
    this.#stored = { ...this.documents, values: parent.values.withoutSchema };
  }

  /** Returns the stored form of a document. @throws SkerryError UNREADABLE */
  decode(key: Key, row: DecodedRow): unknown {
    return decodedRows.getOrInsertComputed(row, () => decodeEntry(this.#stored, key, row).value);
  }

  canDecode(key: Key, row: DecodedRow): boolean {
    try {
      this.decode(key, row);
      return true;
    } catch (error) {
      if (!hasErrorCode(error, 'UNREADABLE')) throw error;
      return false;
    }
  }

  /** @throws SkerryError UNREADABLE if only a program with another codec could find the entries of a document */
  checkCodec(key: Key, row: DecodedRow): void {
    if (!this.documents.values.hasCodec(row.tag)) this.decode(key, row);
  }

  /**
   * Returns the key of a document's entry in an index, or null if the document lacks a field.
   * @throws SkerryError UNREADABLE, or INVALID_ARGUMENT if the index cannot hold the document
   */
  encodeEntryKey(
    index: StoredIndex,
    key: Key,
    row: DecodedRow | null,
    defaults = findWriteDefaults(index),
  ): Buffer | null {
    // Release 0.6.0 also indexed the longer keys under the prefix.
    if (row === null || toParts(key).length !== 1) return null;
    const document = this.decode(key, row);
    const values = index.on.map((field, at) => {
      const [value, fallback = null] = [readField(document, field), defaults[at]];
      return value === undefined && fallback !== null ? decodeDefault(fallback) : value;
    });
    if (values.some((value) => value === undefined || value === null)) return null;
    return this.encodeValues(index, values, isExclusive(index) ? undefined : toParts(key));
  }

  /** Like encodeEntryKey(), but a document that no index could have has no entry. */
  findEntryKey(index: StoredIndex, key: Key, row: DecodedRow | null, defaults?: FieldDefaults): Buffer | null {
    try {
      return this.encodeEntryKey(index, key, row, defaults);
    } catch (error) {
      if (!hasErrorCode(error, 'INVALID_ARGUMENT', 'UNREADABLE')) throw error;
      return null;
    }
  }

  /** The last part lets a prefix with all values match. @throws SkerryError INVALID_ARGUMENT */
  encodeValues(index: StoredIndex, values: readonly unknown[], last: readonly KeyPart[] = [true]): Buffer {
    try {
      return this.keys.encode([index.id, ...values.map(toKeyPart), ...last]);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      throw this.refuseValue(index, error.message);
    }
  }

  refuseValue({ name, on }: StoredIndex, cause: string): SkerryError {
    const message = `${this.describe(name)} cannot hold this value of ${on.join(', ')}: ${cause}`;
    return invalidArgument('value', 'NOT_INDEXABLE', message);
  }

  describe(indexName: string): string {
    return describeIndex(this.name, indexName);
  }
}

/** Whether the documents with the same values compete for one entry. */
export function isExclusive({ unique, hasDuplicates = false }: StoredIndex): boolean {
  return unique && !hasDuplicates;
}

/** The value of an index entry is the key of its document, relative to the collection. */
export function encodeReference(key: Key): Buffer {
  return KeyCodec.whole.encode(key);
}

export function decodeReference({ value }: Pick<DecodedRow, 'value'>): Key {
  return KeyCodec.whole.decode(value);
}

/** The key that marks a leased document, whose expiry does not say how long it will live. */
export function leaseMarker(key: Key): KeyPart[] {
  return [leaseMarkerPart, ...toParts(key)];
}

/** The key that marks a recent touch(), which changes no revision and so conflicts with no read of the document. */
export function touchMarker(key: Key): KeyPart[] {
  return ['touched', ...toParts(key)];
}

/** Returns an upper bound on the time left, which does not depend on the client's clock. */
export function findTtlMs({ expiresAtMs, revision }: DecodedRow): number | undefined {
  return expiresAtMs === 0 ? undefined : Math.max(0, expiresAtMs - Math.floor(revision / 1000));
}

export function toEntryTtlMs(documentTtlMs: number | undefined): number | undefined {
  const ttlMs = (documentTtlMs ?? Infinity) + expiryGraceMs;
  return ttlMs <= expireInMsMax ? ttlMs : undefined;
}
