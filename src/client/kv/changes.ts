import { decodeKey, encodeKey, inRange, partitioningHash, partitioningRange } from '../../model/encoded_key.js';
import { mustHideIndexRows } from '../../model/index_rows.js';
import { decodeRow, revisionText } from '../../net/wire/row_codec.js';
import { parseBounds, checkOptionNames, noOptions, validateFlag, validateTimeoutMs } from '../core/arguments.js';
import { SkerryError } from '../errors.js';
import type { LoggedChange } from '../core/history/change_reader.js';
import { type Entry, decodeEntry, type Revision, type Scope } from './entry.js';
import type { Key, KeyRange } from './key_codec.js';
import { withOrigin } from './origin.js';
import { checkOnUnreadable, decodeReadable, explainHowToSkip, type UnreadableOptions } from './unreadable.js';
import type { Duration } from '../core/time_values.js';

/**
 * A committed change. `sortKey` is the key as the stores order it. Save it with a copy of the entry if you
 * want to apply range deletions as `sortKey >= start AND sortKey < end`.
 */
export type FeedChange<T> =
  /** After a `touch()`, `entry.revision` is older than `revision`, because only the expiry has changed. */
  | {
      readonly type: 'set';
      readonly key: Key;
      readonly entry: Entry<T>;
      readonly revision: Revision;
      readonly sortKey: Buffer;
    }
  /** It is also delivered if the entry did not exist. */
  | { readonly type: 'delete'; readonly key: Key; readonly revision: Revision; readonly sortKey: Buffer }
  | RangeDeletion;

/** One shard's part of a `deleteRange()`, limited to the range of the feed. */
export interface RangeDeletion {
  readonly type: 'deleteRange';
  readonly revision: Revision;
  /** The sort keys from `start` up to the exclusive `end` were deleted. A null end means no bound. */
  readonly start: Buffer;
  readonly end: Buffer | null;
  /** Whether a key is among the deleted ones. */
  contains(key: Key): boolean;
}

export interface ChangeBatch<T> {
  /** It may be empty, if only the cursor has advanced. */
  readonly changes: readonly FeedChange<T>[];
  /** Pass it as `after` to continue after this batch. It is URL-safe. */
  readonly cursor: string;
  /**
   * True if the changes are existing entries, from the snapshot with which the feed starts. If that was
   * interrupted, a feed of transactions also delivers the changes of the meantime in such batches.
   */
  readonly initial: boolean;
}

export interface TransactionBatch<T> extends ChangeBatch<T> {
  /** The changes of the batch, grouped by revision in ascending order. It is empty in an initial batch. */
  readonly transactions: readonly { readonly revision: Revision; readonly changes: readonly FeedChange<T>[] }[];
}

export interface ChangesOptions extends UnreadableOptions {
  /** The cursor of an earlier batch with the same range, or a revision. Without it, the feed starts now. */
  readonly after?: string | null | undefined;
  /**
   * If true and `after` is not given, the feed first delivers the existing entries, and continues without a
   * gap.
   */
  readonly snapshot?: boolean | undefined;
  /** If true, batches consist of whole transactions in revision order, and a cursor repeats no change. */
  readonly transactions?: boolean | undefined;
  /** How long a shard may be unavailable before the feed fails, in milliseconds. By default it waits. */
  readonly timeoutMs?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

export type Feed<Batch> = AsyncIterableIterator<Batch, undefined, undefined> & AsyncDisposable;

const changesOptionNames: ReadonlySet<string> = new Set([
  'after',
  'snapshot',
  'transactions',
  'timeoutMs',
  'signal',
  'onUnreadable',
]);
const finished = Object.freeze({ done: true, value: undefined });

/** See Kv.changes. */
export function followChanges<T>(
  scope: Scope,
  range: KeyRange,
  options: ChangesOptions = noOptions,
): Feed<ChangeBatch<T>> {
  checkOptionNames(options, changesOptionNames);
  checkOnUnreadable(options);
  const { history } = scope.client;
  const { signal, onUnreadable } = options;
  const bounds = parseBounds(scope.keys.encodeRange(range));
  const isOrdered = validateFlag(options.transactions, 'transactions');
  // An async generator would queue return() behind a next() that waits for changes.
  const stop = new AbortController();
  const feed = history.openFeed({
    selection: {
      ...history.spanFor({ ...bounds, fullScan: true }),
      prefix: bounds.prefix,
      hidesIndexRows: mustHideIndexRows(bounds.prefix),
    },
    after: options.after === '' ? undefined : (options.after ?? undefined),
    withSnapshot: validateFlag(options.snapshot, 'snapshot'),
    isOrdered,
    timeoutMs: options.timeoutMs === undefined ? Infinity : validateTimeoutMs(options.timeoutMs),
    signal: signal === undefined ? stop.signal : AbortSignal.any([signal, stop.signal]),
  });
  const batches = feed.batches();
  const end = async (): Promise<typeof finished> => {
    stop.abort();
    await batches.return();
    return finished;
  };
  let cursor = options.after ?? '';
  /** The error for the unreadable changes of the last batch, whose other changes have been delivered. */
  let failure: SkerryError | null = null;
  const next = async (): Promise<IteratorResult<ChangeBatch<T>, undefined>> => {
    try {
      if (failure !== null) throw failure;
      const { done, value: batch } = await batches.next();
      if (done === true) return finished;
      const errors: SkerryError[] = [];
      const decode = (change: LoggedChange): FeedChange<T> | null => decodeChange<T>(scope, change);
      const changes = decodeReadable(batch.changes, decode, onUnreadable ?? ((error) => errors.push(error)));
      const [first] = errors;
      // The batch cannot be divided without tearing a transaction or repeating a change.
      if (first !== undefined && isOrdered) throw explainHowToSkip(first);
      if (first === undefined) ({ cursor } = batch);
      else failure = explainHowToSkip(withAllKeys(first, errors), batch.cursor);
      const decoded = { changes, cursor, initial: batch.isInitial };
      return { done: false, value: isOrdered ? withTransactions(decoded) : decoded };
    } catch (error) {
      if (stop.signal.aborted) return finished;
      // `for await` does not call return() on an iterator that throws.
      await end();
      throw error;
    }
  };
  const iterator: Feed<ChangeBatch<T>> = {
    next,
    return: end,
    [Symbol.asyncIterator]: () => iterator,
    [Symbol.asyncDispose]: async () => {
      await end();
    },
  };
  return iterator;
}

/** Names every key whose change is lost by continuing after the error's cursor. */
function withAllKeys({ code, message, cause, details }: SkerryError, errors: readonly SkerryError[]): SkerryError {
  const keys = errors.map((error) => error.details['key']);
  return new SkerryError(code, message, { cause, details: { ...details, keys } });
}

function withTransactions<T>(batch: ChangeBatch<T>): TransactionBatch<T> {
  const transactions: { revision: Revision; changes: FeedChange<T>[] }[] = [];
  for (const change of batch.initial ? [] : batch.changes) {
    const last = transactions.at(-1);
    if (last?.revision === change.revision) last.changes.push(change);
    else transactions.push({ revision: change.revision, changes: [change] });
  }
  return { ...batch, transactions };
}

/** Returns null for the internal keys of locks. */
function decodeChange<T>(scope: Scope, change: LoggedChange): FeedChange<T> | null {
  const { keys, client } = scope;
  const partitioning = client.isOrdered ? partitioningRange : partitioningHash;
  const revision = revisionText(change.revision);
  const sortKey = change.key;
  const userKey = decodeKey(partitioning, sortKey);
  if (!keys.has(userKey)) return null;
  if (change.type === 'deleteRange') {
    const { endKey } = change;
    const contains = (key: Key): boolean => inRange(encodeKey(partitioning, keys.encode(key)), sortKey, endKey);
    return { type: 'deleteRange', revision, start: sortKey, end: endKey.length === 0 ? null : endKey, contains };
  }
  const key = keys.decodeForCaller(userKey);
  if (change.type === 'delete') return withOrigin(keys, { type: 'delete', key, revision, sortKey });
  const entry = decodeEntry<T>(scope, key, decodeRow(change.row));
  return withOrigin(keys, { type: 'set', key, entry, revision, sortKey });
}
