import { revisionText } from '../../net/wire/row_codec.js';
import * as check from '../core/arguments.js';
import type { OperationOptions, WaitLimits } from '../core/arguments.js';
import { invalidArgument } from '../errors.js';
import type { ReadSnapshot } from '../core/history/read_snapshot.js';
import { type MaybeEntry, decodeMaybeEntry, type Revision, type Scope } from './entry.js';
import type { Key, KeyRange } from './key_codec.js';
import { List, type ListOptions } from './list.js';

export interface SnapshotOptions extends OperationOptions {
  /** Limits the snapshot to a range, so that it involves only the shards of that range. */
  readonly range?: KeyRange | undefined;
}

/** A snapshot is read forwards only. */
export type SnapshotListOptions = Omit<ListOptions, 'reverse' | 'consistency' | 'maxStaleness'>;

const snapshotOptionNames: ReadonlySet<string> = new Set([...check.writeOptionNames, 'range']);
const listOptionNames: ReadonlySet<string> = new Set([...check.writeOptionNames, 'limit', 'after', 'onUnreadable']);

/** See Kv.snapshot. */
export async function takeSnapshot<V>(scope: Scope, options: SnapshotOptions = check.noOptions): Promise<Snapshot<V>> {
  check.checkOptionNames(options, snapshotOptionNames);
  const { range = {}, ...call } = options;
  const { history } = scope.client;
  const span = history.spanFor({ ...check.parseBounds(scope.keys.encodeRange(range)), fullScan: true });
  return new Snapshot(scope, await history.openSnapshot(span, call));
}

/**
 * The entries of a keyspace at one revision. It contains each atomic write completely or not at all, and
 * later writes do not change it. Close it when you are done, because the stores keep its entries until then.
 *
 * Reads reject with FAILED_PRECONDITION and the reason SNAPSHOT_LOST if all stores with some of its keys have
 * been restarted, or if it was not read for ten minutes.
 */
export class Snapshot<V = unknown> implements AsyncDisposable {
  /** The snapshot has every write up to this revision. Pass it to `changes()` as `after` for the later ones. */
  readonly revision: Revision;
  readonly #scope: Scope;
  readonly #source: ReadSnapshot;

  /** @internal */
  constructor(scope: Scope, source: ReadSnapshot) {
    this.revision = revisionText(source.revision);
    this.#scope = scope;
    this.#source = source;
  }

  /** Reads an entry. If the key did not exist, `value`, `revision` and `expiresAt` are null. */
  async get<T extends V = V>(key: Key, options: OperationOptions = check.noOptions): Promise<MaybeEntry<T>> {
    check.checkOptionNames(options, check.writeOptionNames);
    const { client, keys } = this.#scope;
    const encoded = check.validateKey(keys.encode(key));
    const found = await client.pending.follow(this.#source.getEntry(encoded, this.#toLimits(options)));
    return decodeMaybeEntry(this.#scope, key, found);
  }

  /** Reads several entries, and returns them in the order of `keyList`. */
  async getMany<T extends V = V>(
    keyList: readonly Key[],
    options: OperationOptions = check.noOptions,
  ): Promise<MaybeEntry<T>[]> {
    const isList: boolean = Array.isArray(keyList);
    if (!isList) throw invalidArgument('keys', 'WRONG_TYPE', 'getMany() takes an array of keys');
    check.checkOptionNames(options, check.writeOptionNames);
    const { client, keys } = this.#scope;
    const wanted = [...keyList];
    const encoded = wanted.map((key) => check.validateKey(keys.encode(key)));
    const found = await client.pending.follow(this.#source.getEntries(encoded, this.#toLimits(options)));
    return wanted.map((key, at) => decodeMaybeEntry(this.#scope, key, found[at] ?? null));
  }

  /** Lists the entries of a range in key order. `{}` selects all. Pages are fetched as you iterate. */
  list<T extends V = V>(range: KeyRange, options: SnapshotListOptions = {}): List<T> {
    check.checkOptionNames(options, listOptionNames);
    const { pending } = this.#scope.client;
    return new List(this.#scope, range, options, (scan) =>
      pending.followPages(this.#source.scanPages(scan, this.#toLimits(scan))),
    );
  }

  #toLimits(options: OperationOptions): WaitLimits {
    const { timeoutMs, runtime } = this.#scope;
    return { time: check.resolveTimeLimits(options, timeoutMs, runtime), signal: options.signal };
  }

  /** Releases the snapshot. The call is idempotent and never rejects. */
  close(): Promise<void> {
    return this.#source.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
