import { parseRevision, revisionText, type DecodedRow as StoredEntry } from '../../net/wire/row_codec.js';
import { hasErrorCode, invalidArgument } from '../errors.js';
import type { LeaseHost } from '../recipes/locks/lease.js';
import type { SkerryClient } from '../skerry_client.js';
import type { Key, KeyCodec } from './key_codec.js';
import { withOrigin } from './origin.js';
import { nameUnreadableKey } from './unreadable.js';
import type { ValueCodec } from './value_codec.js';

/**
 * The version of a write: 20 hex digits from its shard's hybrid logical clock. Later writes to a key sort
 * higher, and all writes of one commit share a revision.
 */
export type Revision = string;

export interface Entry<T> {
  /** It is relative to the view that has read the entry, and the writes of other views refuse it. */
  readonly key: Key;
  readonly value: T;
  readonly revision: Revision;
  /** The expiry time in milliseconds since the Unix epoch, or null if the entry never expires. */
  readonly expiresAt: number | null;
}

/** An entry that may not exist. Test `revision !== null` to find out, which also narrows the type. */
export type MaybeEntry<T> = Entry<T> | NoEntry;

export interface NoEntry {
  readonly key: Key;
  readonly value: null;
  readonly revision: null;
  readonly expiresAt: null;
}

/** The context that a Kv shares with the objects that it creates. */
export interface Scope extends LeaseHost {
  /** The public form of `client`, which `kv.raw` returns. */
  readonly raw: SkerryClient;
  readonly keys: KeyCodec;
  readonly values: ValueCodec;
  /** The default timeout of a call. */
  readonly timeoutMs: number;
  /** The running queue consumers, which close() aborts. fail() reports the loss of the database. */
  readonly consumers: Set<{ abort(): void; fail(error: unknown): void }>;
}

/** Decodes an entry. The cast to T is unchecked unless there is a schema. See ValueCodec for `isBorrowed`. */
export function decodeEntry<T>({ keys, values }: Scope, key: Key, stored: StoredEntry, isBorrowed = false): Entry<T> {
  const { expiresAtMs, revision } = stored;
  try {
    const value = values.decode(stored, isBorrowed) as T;
    const expiresAt = expiresAtMs === 0 ? null : expiresAtMs;
    return withOrigin(keys, { key, value, revision: revisionText(revision), expiresAt });
  } catch (error) {
    throw hasErrorCode(error, 'UNREADABLE') ? nameUnreadableKey(error, key, keys.encode(key)) : error;
  }
}

export function decodeMaybeEntry<T>(scope: Scope, key: Key, stored: StoredEntry | null): MaybeEntry<T> {
  const own = scope.keys.adopt(key);
  return stored === null ? withOrigin(scope.keys, noEntry(own)) : decodeEntry<T>(scope, own, stored);
}

export function noEntry(key: Key): NoEntry {
  return { key, value: null, revision: null, expiresAt: null };
}

/** Converts a revision to the number that stores use. 0 stands for "no entry". */
export function revisionNumber(revision: Revision | null): number {
  if (revision === null) return 0;
  const number = parseRevision(revision);
  if (number !== null) return number;
  throw invalidArgument(
    'revision',
    'WRONG_TYPE',
    'revision must be the revision string of an entry, or null for a missing entry',
  );
}
