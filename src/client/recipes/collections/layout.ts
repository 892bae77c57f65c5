import { types } from 'node:util';
import { expireInMsMax, transactionLifetimeMsMax } from '../../../base/limits.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import { invalidArgument, SkerryError } from '../../errors.js';
import { decodeEntry, type Scope } from '../../kv/entry.js';
import { type Key, KeyCodec, type KeyPart, toParts } from '../../kv/key_codec.js';
import type { IndexStatus } from './types.js';

/** An index id is never reused, so that the entries of a dropped index cannot affect a later one. */
export interface StoredIndex extends IndexStatus {
  readonly id: number;
  readonly readings?: readonly IndexReading[] | undefined;
}

/** How some schemas read the fields of an index. See definition.ts. */
export interface IndexReading {
  readonly id: number;
  readonly fingerprint: string;
  readonly state: IndexStatus['state'];
  /** It is set while marks may exist, and is the time since which the reading has not been seen in use. */
  readonly pendingSinceMs?: number | undefined;
}

export const layoutSuffix = '#indexes';

/** Each shard computes its own expiry during a commit, and an index entry must outlive its document. */
const expiryGraceMs = 2 * transactionLifetimeMsMax;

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
    this.keys = parent.keys.at([name + layoutSuffix]);
    this.#stored = { ...this.documents, values: parent.values.withoutSchema };
  }

  /** Returns the stored form of a document. @throws SkerryError UNREADABLE */
  decode(key: Key, row: DecodedRow): unknown {
    return decodeEntry(this.#stored, key, row).value;
  }

  /** Returns null if the document lacks a field. @throws SkerryError INVALID_ARGUMENT */
  encodeEntryKey(index: StoredIndex, key: Key, document: unknown): Buffer | null {
    const values = index.on.map((field) => readField(document, field));
    if (values.some((value) => value === undefined || value === null)) return null;
    return this.encodeValues(index, values, index.unique ? undefined : toParts(key));
  }

  /** The last part lets a prefix with all values match. @throws SkerryError INVALID_ARGUMENT */
  encodeValues(index: StoredIndex, values: readonly unknown[], last: readonly KeyPart[] = [true]): Buffer {
    try {
      return this.keys.encode([index.id, ...values.map(toKeyPart), ...last]);
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      const message = `${this.describe(index.name)} cannot hold this value of ${index.on.join(', ')}: ${error.message}`;
      throw invalidArgument('value', 'NOT_INDEXABLE', message);
    }
  }

  /** The subspace of a reading's marks. Its hash tag spares a lookup the scan of a whole hash keyspace. */
  marksOf({ id }: IndexReading): KeyCodec {
    return this.keys.at([id, '{', '}']);
  }

  describe(indexName: string): string {
    return `the index ${JSON.stringify(indexName)} of the collection ${JSON.stringify(this.name)}`;
  }
}

export function readField(document: unknown, field: string): unknown {
  const hasField = typeof document === 'object' && document !== null && Object.hasOwn(document, field);
  return hasField ? (document as Record<string, unknown>)[field] : undefined;
}

/** The key codec rejects what is not a part. */
export function toKeyPart(value: unknown): KeyPart {
  return (types.isDate(value) ? value.toJSON() : value) as KeyPart;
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
  return ['leased', ...toParts(key)];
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
