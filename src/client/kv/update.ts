import { toMapKey } from '../../model/encoded_key.js';
import { type DecodedRow, revisionText } from '../../net/wire/row_codec.js';
import type { OperationOptions } from '../core/arguments.js';
import { runCallback } from '../core/nested_writes.js';
import { invalidArgument } from '../errors.js';
import { checkExpiry, type CounterExpiry, toExpiryOptions } from './atomic.js';
import { codecs } from './codecs.js';
import { decodeEntry, decodeMaybeEntry, type MaybeEntry, type Scope } from './entry.js';
import { copyKey, type Key } from './key_codec.js';
import { withOrigin } from './origin.js';
import { type AttemptState, runTransaction, type Transaction } from './transaction.js';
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
  /** The entry that the update has replaced. */
  readonly old: DecodedRow | null;
}

type AnyChange = (old: never) => unknown;

export function checkChange(change: unknown): void {
  if (typeof change !== 'function') throw invalidArgument('change', 'WRONG_TYPE', 'update() takes a function');
}

/** An update keeps the expiry unless its options name another. */
export function withUpdateDefaults(expiry: CounterExpiry): CounterExpiry {
  checkExpiry(expiry);
  const { expireIn, lease, keepExpiry = expireIn === undefined && lease === undefined } = expiry;
  return { expireIn, lease, keepExpiry };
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
    const next = await encodeUpdate(scope, key, stored, (old) => runCallback(scope.client, () => change(old)));
    // Even an entry that was read as permanent needs `keepExpiry`, because a touch() causes no conflict.
    const options = stored === null ? { ...expiry, keepExpiry: false } : expiry;
    if (next !== null) transaction.typed({ ...codecs.bytes, tag: next.tag }).set(key, next.value, options);
    else if (stored !== null) transaction.delete(key);
    return { key, value: next && (scope.values.decode(next, true) as T), old: stored };
  });
}

/** Runs an update as a transaction. `write` buffers the entry first. */
export async function commitUpdate<T>(
  scope: Scope,
  callersKey: Key,
  { expireIn, lease, keepExpiry, ...call }: OperationOptions & CounterExpiry,
  write: (transaction: Transaction, key: Key, expiry: CounterExpiry) => Promise<UpdateResult<T>>,
): Promise<MaybeEntry<T>> {
  const keys = [scope.keys.encodeTarget(callersKey)];
  const key = copyKey(callersKey);
  const expiry = withUpdateDefaults({ expireIn, lease, keepExpiry });
  let leased: AttemptState['leased'] | undefined;
  const attempt = (transaction: Transaction): Promise<UpdateResult<T>> => {
    ({ leased } = transaction.state);
    return write(transaction, key, expiry);
  };
  const options = { ...call, keys, report: true };
  const { value: result, revision, findings } = await runTransaction(scope, attempt, options);
  if (result.value === null) return decodeMaybeEntry(scope, result.key, null);
  const leaseTtlMs = leased?.size ? leased.get(toMapKey(scope.keys.encode(result.key)))?.lease.ttl : undefined;
  const kept = leaseTtlMs === undefined && expiry.keepExpiry === true ? result.old : null;
  // A commit across shards does not report the expiry.
  const expiresAt =
    findings[0]?.expiresAtMs ??
    deriveExpiry(kept, leaseTtlMs ?? toExpiryOptions(expireIn).expireInMs ?? null, revision);
  return withOrigin(scope.keys, {
    key: scope.keys.adopt(result.key),
    value: result.value,
    revision: revisionText(revision),
    expiresAt,
  });
}

function deriveExpiry(kept: DecodedRow | null, ttlMs: number | null, revision: number): number | null {
  if (kept !== null) return kept.expiresAtMs === 0 ? null : kept.expiresAtMs;
  return ttlMs === null ? null : Math.floor(revision / 1000) + ttlMs;
}
