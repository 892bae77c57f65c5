import { revisionOfText, revisionText, type DecodedRow as StoredEntry } from '../../wire/row_codec.js';
import { invalidArgument } from '../errors.js';
import type { LeaseHost } from '../locks/lease.js';
import type { Key, KeyCodec } from './key_codec.js';
import type { ValueCodec } from './value_codec.js';

/** Of a write: 20 hex digits by its shard's clock. A key's later writes sort higher; a commit has one. */
export type Revision = string;

export interface Entry<T> {
  readonly key: Key;
  readonly value: T;
  readonly revision: Revision;
  /** Milliseconds since the Unix epoch; null: never. */
  readonly expiresAt: number | null;
}

/** An entry, or none: `revision !== null` tells them apart, also for TypeScript. */
export type MaybeEntry<T> = Entry<T> | NoEntry;

export interface NoEntry {
  readonly key: Key;
  readonly value: null;
  readonly revision: null;
  readonly expiresAt: null;
}

/** What a Kv and all that it makes work with. */
export interface Scope extends LeaseHost {
  readonly keys: KeyCodec;
  readonly values: ValueCodec;
  /** The time of a call that names none. */
  readonly timeoutMs: number;
}

/** The entry, of the type that the caller expects: only a schema checks that. */
export function entryOf<T>({ values }: Scope, key: Key, stored: StoredEntry): Entry<T> {
  const { expiresAtMs, revision } = stored;
  const value = values.decode(stored) as T;
  return { key, value, revision: revisionText(revision), expiresAt: expiresAtMs === 0 ? null : expiresAtMs };
}

export function maybeEntryOf<T>(scope: Scope, key: Key, stored: StoredEntry | null): MaybeEntry<T> {
  return stored === null ? noEntry(key) : entryOf<T>(scope, key, stored);
}

export function noEntry(key: Key): NoEntry {
  return { key, value: null, revision: null, expiresAt: null };
}

/** The number that the store knows a revision by; 0 stands for "no entry". */
export function revisionNumber(revision: Revision | null): number {
  if (revision === null) return 0;
  const number = revisionOfText(revision);
  if (number !== null) return number;
  throw invalidArgument(
    'revision',
    'WRONG_TYPE',
    'revision must be the revision string of an entry, or null for a missing entry',
  );
}
