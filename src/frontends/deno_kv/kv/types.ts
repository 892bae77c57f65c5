import type { KvKey } from './key_codec.js';
import type { KvU64 } from './value_codec.js';
import type { Duration } from '../../../client/core/time_values.js';

/** The types of the Deno KV API. A `versionstamp` has 20 hex digits, and a later write has a greater one. */
export interface KvEntry<T> {
  readonly key: KvKey;
  readonly value: T;
  readonly versionstamp: string;
}

export type KvEntryMaybe<T> = KvEntry<T> | { readonly key: KvKey; readonly value: null; readonly versionstamp: null };

export interface KvReadOptions {
  /** `eventual` may return slightly stale data, but needs no other store. The default is `strong`. */
  readonly consistency?: 'strong' | 'eventual' | undefined;
}

export interface KvSetOptions {
  /** The time until the entry expires, in milliseconds. */
  readonly expireIn?: Duration | undefined;
}

/**
 * Selects a range of keys. A prefix matches whole key parts and excludes the key that equals it. `start` is
 * inclusive and `end` is exclusive.
 */
export type KvListSelector =
  | { readonly prefix: KvKey; readonly start?: never; readonly end?: never }
  | { readonly prefix: KvKey; readonly start: KvKey; readonly end?: never }
  | { readonly prefix: KvKey; readonly start?: never; readonly end: KvKey }
  | { readonly prefix?: never; readonly start: KvKey; readonly end: KvKey };

export interface KvListOptions extends KvReadOptions {
  readonly limit?: number | undefined;
  /** The cursor of an earlier list to continue from. An empty string starts at the beginning. */
  readonly cursor?: string | undefined;
  readonly reverse?: boolean | undefined;
  /** The number of entries that are read at a time, as one snapshot. The maximum is 1,000. */
  readonly batchSize?: number | undefined;
}

export interface KvListIterator<T> extends AsyncIterableIterator<KvEntry<T>, undefined, undefined> {
  /** A cursor that continues after the last returned entry. It is empty once the range is exhausted. */
  readonly cursor: string;
}

export interface KvEnqueueOptions {
  /** The time until the message is due, in milliseconds. The maximum is 30 days. */
  readonly delay?: Duration | undefined;
  /** Keys that are set to the message if all delivery attempts fail. */
  readonly keysIfUndelivered?: readonly KvKey[] | undefined;
  /** The delay after each failed attempt, in milliseconds. The default is 100, 1,000, 5,000, 30,000, 60,000. */
  readonly backoffSchedule?: readonly Duration[] | undefined;
}

export interface AtomicCheck {
  readonly key: KvKey;
  /** The expected versionstamp, or null if the entry must not exist. */
  readonly versionstamp: string | null;
}

export type KvMutation = { readonly key: KvKey } & (
  | { readonly type: 'set'; readonly value: unknown; readonly expireIn?: Duration | undefined }
  | { readonly type: 'delete' }
  | { readonly type: 'sum' | 'min' | 'max'; readonly value: KvU64 }
);

export interface KvCommitResult {
  readonly ok: true;
  readonly versionstamp: string;
}

export interface KvCommitError {
  readonly ok: false;
}
