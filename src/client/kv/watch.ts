import { type Cause, revisionText } from '../../net/wire/row_codec.js';
import { isIndexRow, mustHideIndexRows } from '../../model/index_rows.js';
import { checkIsObject, checkOptionNames, noOptions, type WatchOptions } from '../core/arguments.js';
import { invalidArgument, type SkerryError } from '../errors.js';
import type { KeyChange } from '../core/watch/watch_part.js';
import { decodeEntry, revisionNumber, type Entry, type Revision, type Scope } from './entry.js';
import type { EncodedRange, Key, KeyRange } from './key_codec.js';
import { withOrigin } from './origin.js';
import { checkOnUnreadable, decodeReadable, explainHowToSkip, type UnreadableOptions } from './unreadable.js';

/** A watch event for one key. */
export type Change<T> =
  | { readonly type: 'set'; readonly entry: Entry<T> }
  /** The entry was deleted, has expired, or did not exist when the watch began. */
  | { readonly type: Cause; readonly key: Key; readonly revision: Revision };

export type Changes<T> = AsyncIterableIterator<readonly Change<T>[], undefined, undefined> & AsyncDisposable;

/** A list of keys. The wrapper is needed because a bare array is a single tuple key. */
export interface KeyList {
  readonly keys: readonly Key[];
}

export interface KvWatchOptions extends Omit<WatchOptions, 'sinceRevision'>, UnreadableOptions {
  /** Reports only changes newer than this revision, from an earlier read or write. Requires a single key. */
  readonly since?: Revision | undefined;
}

const watchOptionNames: ReadonlySet<string> = new Set(['since', 'timeoutMs', 'signal', 'onUnreadable']);
const keyListNames: ReadonlySet<string> = new Set(['keys']);

/** See Kv.watch. */
export function watch<T>(
  scope: Scope,
  what: Key | KeyList | KeyRange,
  options: KvWatchOptions = noOptions,
): Changes<T> {
  checkOptionNames(options, watchOptionNames);
  checkOnUnreadable(options);
  const { since, onUnreadable = fail, ...rest } = options;
  const sinceRevision = since === undefined ? undefined : revisionNumber(since);
  const subject = parseSubject(scope, what);
  const hidesIndexRows = 'prefix' in subject && mustHideIndexRows(subject.prefix);
  const changes = scope.client.watch(subject, { ...rest, sinceRevision });
  const next = async (): Promise<IteratorResult<readonly Change<T>[], undefined>> => {
    for (;;) {
      const result = await changes.next();
      if (result.done === true) return result;
      // A watch on a whole keyspace also sees lock keys.
      const own = result.value.filter(({ key }) => scope.keys.has(key) && !(hidesIndexRows && isIndexRow(key)));
      try {
        const value = decodeReadable(own, (change) => decodeChange<T>(scope, change), onUnreadable);
        // An empty list marks the end of the initial state, so skipping changes must not produce one.
        if (value.length > 0 || result.value.length === 0) return { done: false, value };
      } catch (error) {
        // `for await` does not call return() on an iterator that throws.
        await changes.return?.();
        throw error;
      }
    }
  };
  const end = async (): Promise<IteratorResult<readonly Change<T>[], undefined>> => {
    await changes.return?.();
    return { done: true, value: undefined };
  };
  const iterator: Changes<T> = {
    next,
    return: end,
    [Symbol.asyncIterator]: () => iterator,
    [Symbol.asyncDispose]: async () => {
      await end();
    },
  };
  return iterator;
}

function fail(error: SkerryError): never {
  throw explainHowToSkip(error);
}

function parseSubject({ keys }: Scope, what: Key | KeyList | KeyRange): Buffer | Buffer[] | EncodedRange {
  if (typeof what === 'string' || what instanceof Uint8Array || isTuple(what)) return keys.encode(what);
  checkIsObject(what, '{ prefix } or { keys }');
  if (!('keys' in what)) return keys.encodeRange(what);
  checkOptionNames(what, keyListNames);
  const isList: boolean = Array.isArray(what.keys);
  if (!isList) throw invalidArgument('keys', 'WRONG_TYPE', 'keys must be an array of keys');
  return what.keys.map((key) => keys.encode(key));
}

function isTuple(what: object): what is Extract<Key, readonly unknown[]> {
  return Array.isArray(what);
}

function decodeChange<T>(scope: Scope, change: KeyChange): Change<T> {
  const key = scope.keys.decodeForCaller(change.key);
  if (change.type === 'set') return { type: 'set', entry: decodeEntry(scope, key, change) };
  return withOrigin(scope.keys, { type: change.type, key, revision: revisionText(change.revision) });
}
