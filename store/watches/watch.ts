import type { Permissions } from '../../src/access/permissions.js';
import { keyAfter } from '../../src/model/encoded_key.js';
import { type ScanOp, encodeWatchResult } from '../../src/net/wire/kv_codec.js';
import {
  encodeExpiredWrite,
  encodeTombstone,
  isExpired,
  isExpirySweep,
  readRevision,
} from '../../src/net/wire/row_codec.js';
import type { Caller } from '../kv/kv_call.js';
import { resultOverheadBytes, watchedBytesMax, watchResultBytesMax } from '../limits.js';
import type { ShardKeys } from '../shard/shard_keys.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { AppliedChange, ChangeListener } from '../shard/applied_changes.js';

/** One applied change, shared by all watches that match it. */
interface Change {
  /** The user key. */
  readonly key: Buffer;
  /** The new row, or a tombstone (row_codec.ts). */
  readonly row: Buffer;
  /** The encoded result that contains only this change. Created lazily and shared between watches. */
  encodedResult: Buffer | null;
}

/** The keys that a watch covers. */
interface Target {
  /** Engine keys. */
  readonly start: Buffer;
  readonly end: Buffer;
  /** The common prefix of these engine keys, or each whole key for a watch of single keys. */
  readonly names: readonly string[];
  readonly isKey: boolean;
  /** In a hash keyspace, the prefix that user keys must have. An empty filter matches all keys. */
  readonly filter: string;
}

/** Returns the listed keys, or else the part of the range that is in the shard, or null if that is empty. */
export function parseTarget(keys: ShardKeys, scan: ScanOp): Target | null {
  const { prefix, watchedKeys = [] } = scan;
  if (watchedKeys.length > 0) return toKeysTarget(watchedKeys.map((key) => keys.engineKey(key)));
  const { start, end } = keys.scanRange(scan);
  if (start.compare(end) >= 0) return null;
  const filter = keys.hashed ? prefix.toString('latin1') : '';
  // Single-key watches are notified without checking the filter, so they must not have one.
  const isKey = filter === '' && end.equals(keyAfter(start));
  return {
    start,
    end,
    names: [(isKey ? start : keys.hashed ? keys.prefix : keys.fromEncoded(prefix)).toString('latin1')],
    isKey,
    filter,
  };
}

function toKeysTarget(engineKeys: readonly Buffer[]): Target {
  const start = engineKeys.reduce((least, key) => (key.compare(least) < 0 ? key : least));
  const last = engineKeys.reduce((most, key) => (key.compare(most) > 0 ? key : most));
  const names = [...new Set(engineKeys.map((key) => key.toString('latin1')))];
  return { start, end: keyAfter(last), names, isKey: true, filter: '' };
}

/**
 * One client's watch. Its pending events are either the latest change of each key, or a request to reread the
 * whole range.
 */
export class StoreWatch {
  readonly id: number;
  readonly shardId: number;
  readonly caller: Caller;
  /** The permissions that authorized the watch, or null if the caller is unrestricted. */
  readonly permissions: Permissions | null;
  readonly target: Target;
  /** The flow control credit: how many more results may be sent. */
  credit = 0;
  /** True if the watch is queued to be flushed after the current apply batch. */
  isDue = false;
  /** The undelivered bytes that are charged to the store's limit for this watch. */
  countedBytes = 0;
  bytes = 0;
  /** True once a reread has taken the place of a change. */
  hasDroppedChange = false;
  #mustRead = false;
  /** Pending changes by engine key. Null when there are none, because most watches are idle. */
  #changes: Map<string, Change> | null = null;

  constructor(id: number, shardId: number, caller: Caller, permissions: Permissions | null, target: Target) {
    this.id = id;
    this.shardId = shardId;
    this.caller = caller;
    this.permissions = permissions;
    this.target = target;
  }

  get hasPendingUpdates(): boolean {
    return this.#mustRead || this.#changes !== null;
  }

  addChange(name: string, change: Change): void {
    // The client will see this change when it rereads the range.
    this.hasDroppedChange ||= this.#mustRead;
    if (this.#mustRead) return;
    this.#changes ??= new Map();
    const before = this.#changes.get(name);
    if (before !== undefined) {
      this.bytes -= changeSize(before);
      // Move the key to the end, so that changes are delivered in revision order.
      this.#changes.delete(name);
    }
    // A client that watches a missing key ignores a sweep, so a sweep must not hide the write before it.
    const hidesWrite = before !== undefined && isExpirySweep(change.row);
    const latest = hidesWrite
      ? { key: change.key, row: encodeExpiredWrite(readRevision(change.row)), encodedResult: null }
      : change;
    this.#changes.set(name, latest);
    this.bytes += changeSize(latest);
    if (this.bytes > watchedBytesMax && this.#changes.size > 1) this.requireReread();
  }

  /** Drops the pending changes, so the client must reread its keys. */
  requireReread(): void {
    this.hasDroppedChange ||= this.#changes !== null;
    this.#mustRead = true;
    this.#changes = null;
    this.bytes = 0;
  }

  /** Returns the next result. `clock` is the shard's current revision. */
  take(clock: number): Buffer {
    if (this.#mustRead || this.#changes === null) {
      this.#mustRead = false;
      return encodeWatchResult({ changes: [], sinceRevision: clock });
    }
    const taken: Change[] = [];
    let bytes = 0;
    for (const [name, change] of this.#changes) {
      const size = changeSize(change);
      if (taken.length > 0 && bytes + size > watchResultBytesMax) break;
      taken.push(change);
      bytes += size;
      this.#changes.delete(name);
    }
    this.bytes -= bytes;
    if (this.#changes.size === 0) this.#changes = null;
    const [only] = taken;
    if (only === undefined || taken.length > 1) return encodeWatchResult({ changes: taken, sinceRevision: 0 });
    return (only.encodedResult ??= encodeWatchResult({ changes: taken, sinceRevision: 0 }));
  }
}

function changeSize({ key, row }: Change): number {
  return key.length + row.length + resultOverheadBytes;
}

type Index = Map<string, Set<StoreWatch>>;

/**
 * The watches of one shard, indexed by key and by prefix. A change is looked up under its key and under each
 * watched prefix length. Ranges without a prefix are indexed under the keyspace's prefix, so every change is
 * compared with all of them.
 */
export class ShardWatches implements ChangeListener {
  readonly machine: ShardStateMachine;
  /** The version of the shard's epoch. The shard's range does not change while it is current. */
  readonly version: number;
  readonly #all = new Set<StoreWatch>();
  readonly #byKey: Index = new Map();
  /** By the length of the prefix, then by the prefix. */
  readonly #byPrefix = new Map<number, Index>();
  readonly #markPending: (watch: StoreWatch) => void;

  constructor(machine: ShardStateMachine, version: number, markPending: (watch: StoreWatch) => void) {
    this.machine = machine;
    this.version = version;
    this.#markPending = markPending;
  }

  get isEmpty(): boolean {
    return this.#all.size === 0;
  }

  all(): Iterable<StoreWatch> {
    return this.#all;
  }

  /** Returns the watches of single keys that cover this engine key. */
  findByKey(key: Buffer): Iterable<StoreWatch> {
    return this.#byKey.get(key.toString('latin1')) ?? [];
  }

  add(watch: StoreWatch): void {
    const { isKey, names } = watch.target;
    this.#all.add(watch);
    for (const name of names) {
      let index = isKey ? this.#byKey : this.#byPrefix.get(name.length);
      if (index === undefined) this.#byPrefix.set(name.length, (index = new Map<string, Set<StoreWatch>>()));
      const watches = index.get(name);
      if (watches === undefined) index.set(name, new Set([watch]));
      else watches.add(watch);
    }
  }

  delete(watch: StoreWatch): void {
    const { isKey, names } = watch.target;
    this.#all.delete(watch);
    for (const name of names) {
      const index = isKey ? this.#byKey : this.#byPrefix.get(name.length);
      const watches = index?.get(name);
      watches?.delete(watch);
      if (watches?.size === 0) index?.delete(name);
      if (!isKey && index?.size === 0) this.#byPrefix.delete(name.length);
    }
  }

  changed(change: AppliedChange): void {
    if (change.kind === 'internal') return;
    const { revision } = change;
    if (change.kind === 'deleteRange') this.#auditRecorded(change.start, change.end);
    else if (change.kind === 'expire') this.#notify(change.key, () => encodeTombstone('expire', revision));
    else if (change.kind === 'delete') {
      const cause = change.expiry === undefined ? 'delete' : 'expire';
      if (change.expiry !== 'gone') this.#notify(change.key, () => encodeTombstone(cause, revision));
    } else {
      const { key, head, value } = change;
      const { clock } = this.machine.state;
      // Report the expiry now. The clock may not advance before the sweep, and watchers would then ignore it.
      if (isExpired(head, clock.hasOwnTime ? clock.timeUs : revision))
        this.#notify(key, () => encodeExpiredWrite(revision));
      // Otherwise only the expiry has changed, which watchers are not notified of.
      else if (readRevision(head) === revision) this.#notify(key, () => Buffer.concat([head, value]));
    }
  }

  #auditRecorded(start: Buffer, end: Buffer): void {
    for (const watch of this.all()) {
      if (watch.target.start.compare(end) >= 0 || watch.target.end.compare(start) <= 0) continue;
      watch.requireReread();
      this.#markPending(watch);
    }
  }

  #notify(key: Buffer, getRow: () => Buffer): void {
    const name = key.toString('latin1');
    const { shardKeys } = this.machine;
    let change: Change | null = null;
    const notifyOne = (watch: StoreWatch): void => {
      change ??= { key: shardKeys.userKey(key), row: getRow(), encodedResult: null };
      watch.addChange(name, change);
      this.#markPending(watch);
    };
    this.#byKey.get(name)?.forEach(notifyOne);
    for (const [length, index] of this.#byPrefix) {
      index.get(name.slice(0, length))?.forEach((watch) => {
        const { start, end, filter } = watch.target;
        const isWithin = key.compare(start) >= 0 && key.compare(end) < 0;
        if (isWithin && name.startsWith(filter, shardKeys.userKeyAt)) notifyOne(watch);
      });
    }
  }
}
