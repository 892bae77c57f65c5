import { type DecodedRow, revisionText } from '../../net/wire/row_codec.js';
import type { OperationOptions } from '../core/arguments.js';
import { invalidArgument } from '../errors.js';
import type { CounterExpiry } from './atomic.js';
import { codecs } from './codecs.js';
import { decodeEntry, decodeMaybeEntry, type MaybeEntry, type Scope, withOrigin } from './entry.js';
import { copyKey, type Key } from './key_codec.js';
import { runTransaction, type Transaction } from './transaction.js';
import type { EncodedValue } from './value_codec.js';

/** The output of a schema, in which any part can be an input instead. */
export type Updated<T, In> =
  | T
  | In
  | {
      [Field in keyof In]: Field extends keyof NonNullable<T> ? Updated<NonNullable<T>[Field], In[Field]> : In[Field];
    };

/** The callback of update(). It gets null if the entry does not exist, and returns null to delete it. */
export type Updater<T, In = never> = (old: T | null) => Updated<T, In> | null | Promise<Updated<T, In> | null>;

/** The key that an update has written, and a read of its value. */
export interface UpdateResult<T> {
  readonly key: Key;
  readonly value: T | null;
}

type AnyChange = (old: never) => unknown;

export function checkChange(change: unknown): void {
  if (typeof change !== 'function') throw invalidArgument('change', 'WRONG_TYPE', 'update() takes a function');
}

/** Calls `change` with a read of `stored`, and returns what is to be stored, or null for a deletion. */
export async function encodeUpdate(
  scope: Scope,
  key: Key,
  stored: DecodedRow | null,
  change: AnyChange,
): Promise<EncodedValue | null> {
  const { values } = scope;
  // The callback may modify its argument, which must not share memory with `stored`.
  const old = stored === null ? null : decodeEntry(scope, key, stored, true).value;
  const encode = values.beginUpdate(stored, old);
  const value = await change(old as never);
  return value === null ? null : encode(value);
}

/** Implements Kv.update(). */
export function update<T>(
  scope: Scope,
  callersKey: Key,
  change: AnyChange,
  options: OperationOptions & CounterExpiry,
): Promise<MaybeEntry<T>> {
  checkChange(change);
  return commitUpdate(scope, callersKey, options, async (transaction, key, expiry) => {
    const stored = await transaction.state.raw.getEntry(scope.keys.encode(key));
    const next = await encodeUpdate(scope, key, stored, change);
    if (next !== null) transaction.typed({ ...codecs.bytes, tag: next.tag }).set(key, next.value, expiry);
    else if (stored !== null) transaction.delete(key);
    return { key: callersKey, value: next && (scope.values.decode(next, true) as T) };
  });
}

/** Runs an update as a transaction. `write` buffers the entry first. */
export async function commitUpdate<T>(
  scope: Scope,
  callersKey: Key,
  { expireIn, lease, keepExpiry, ...call }: OperationOptions & CounterExpiry,
  write: (transaction: Transaction, key: Key, expiry: CounterExpiry) => Promise<UpdateResult<T>>,
): Promise<MaybeEntry<T>> {
  const key = copyKey(callersKey);
  const ttlMs = expireIn ?? lease?.ttl;
  const report = ttlMs !== undefined || keepExpiry === true;
  const {
    value: result,
    revision,
    findings,
  } = await runTransaction(scope, (transaction) => write(transaction, key, { expireIn, lease, keepExpiry }), {
    ...call,
    keys: [scope.keys.encode(key)],
    report,
  });
  if (result.value === null) return decodeMaybeEntry(scope, result.key, null);
  // Stores at cluster version 1 do not report the expiry, so it is derived from the revision.
  const derived = ttlMs === undefined || keepExpiry === true ? null : Math.floor(revision / 1000) + ttlMs;
  const expiresAt = findings[0]?.expiresAtMs ?? derived;
  return withOrigin(scope.keys, { key: result.key, value: result.value, revision: revisionText(revision), expiresAt });
}
