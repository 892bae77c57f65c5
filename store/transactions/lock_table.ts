import { assert } from '../../src/base/assert.js';
import { BTree } from '../../src/base/btree.js';
import { hasPrefix, tokenBytes, toMapKey } from '../../src/model/encoded_key.js';
import { transactionMsMax } from '../../src/base/limits.js';
import type { Row } from '../../src/storage/engine.js';
import { lockKeyToDataKey, dataRange, toEncodedKey, readKeyspaceId } from '../../src/storage/keys.js';
import { type CommitRecord, KeyLocks, type Lock, type TransactionId } from '../../src/gen/skerry/v1/kv.js';
import { encodeKeyLocks } from '../../src/net/wire/lock_codec.js';
import { keyLocksMax } from '../limits.js';

/** The content of one key's lock row. */
interface RowContent {
  readonly locks: readonly Lock[];
  /** The range locks that start at this key. */
  readonly ranges: readonly Lock[];
  readonly records: readonly CommitRecord[];
}

interface LockRow extends RowContent {
  /** The engine key of the entry. */
  readonly key: Buffer;
  /** The size of the encoded row. */
  readonly bytes: number;
  /** The engine key at which each range lock ends, as a latin1 string. */
  readonly rangeEnds: readonly string[];
}

/** A lock that blocks a request. */
export interface LockConflict {
  /** The engine key of the entry, or the start of a range lock. */
  readonly key: Buffer;
  readonly lock: Lock;
}

export interface LockUsage {
  count: number;
  bytes: number;
}

export interface LockSplit {
  readonly right: LockTable;
  /** The rows of the left part that have changed. */
  readonly leftRows: readonly { readonly key: Buffer; readonly row: Buffer | null }[];
  /** The new row of the split key, or null if it is unchanged. */
  readonly boundaryRow: Buffer | null;
}

/** Rows by engine key, as toMapKey() converts it. */
type Rows = BTree<string, LockRow>;

const emptyContent: RowContent = { locks: [], ranges: [], records: [] };
const noEnds: readonly string[] = [];
const noWaiters: readonly (() => void)[] = [];

/**
 * The two-phase commit state of one shard: the locks of unfinished transactions, and the commit records of
 * those for which it is the primary shard. docs/internals/protocol.md describes the order of the steps.
 *
 * The table is part of the replicated state. Each key with locks or records has a separate row in the engine
 * (KeyLocks, src/storage/keys.ts), so a split moves no rows. The table mirrors these rows in memory. It is
 * empty in most shards, and then allocates nothing.
 */
export class LockTable {
  #rows: Rows | null = null;
  /** The rows that have range locks. */
  #rangeRows: Rows | null = null;
  #lockCount = 0;
  #recordCount = 0;
  #bytes = 0;
  #rangeCount = 0;
  #rangeBytes = 0;
  #putCount = 0;
  /** Callbacks of local requests that wait for a lock, or null if there are none. They are not replicated. */
  #waiters: Set<() => void> | null = null;

  /** Builds a table from its rows in the engine. */
  static load(rows: Iterable<Row>): LockTable {
    const table = new LockTable();
    // Copy the value, because the decoder returns views and the engine reuses its memory.
    for (const { key, value } of rows)
      table.#put(lockKeyToDataKey(key), KeyLocks.decode(Buffer.from(value)), value.length);
    return table;
  }

  /** True for most shards, which can then skip all lock checks. */
  get isEmpty(): boolean {
    return this.#rows === null;
  }

  /** Whether a transaction has locked a key or a range. Commit records do not count. */
  get hasLocks(): boolean {
    return this.#lockCount + this.#rangeCount > 0;
  }

  /** Increases whenever a lock may have been taken. It is local to this table and is not replicated. */
  get putCount(): number {
    return this.#putCount;
  }

  /** The number of locks and commit records. */
  get size(): number {
    return this.#lockCount + this.#rangeCount + this.#recordCount;
  }

  get usage(): LockUsage {
    return { count: this.size, bytes: this.#bytes };
  }

  /** The number of range locks, and the size of the rows that contain them. */
  get rangeUsage(): LockUsage {
    return { count: this.#rangeCount, bytes: this.#rangeBytes };
  }

  bytesAt(key: Buffer): number {
    return this.#at(key)?.bytes ?? 0;
  }

  /** Returns a copy for lookups that later changes do not affect. It takes constant time. */
  snapshot(): LockTable {
    const copy = new LockTable();
    copy.#rows = this.#rows?.clone() ?? null;
    copy.#rangeRows = this.#rangeRows?.clone() ?? null;
    return copy;
  }

  /** Returns a lock that blocks writing a key, or null. Locks of the transaction `except` are ignored. */
  findWriteConflict(key: Buffer, except: TransactionId | null): LockConflict | null {
    return this.find(key, (lock) => !isSameTransaction(lock.id, except));
  }

  /** Returns a write lock that blocks reading a key, or null. */
  findReadConflict(key: Buffer): LockConflict | null {
    const lock = this.#at(key)?.locks.find(({ write }) => write !== undefined);
    return lock === undefined ? null : { key, lock };
  }

  /** Returns a matching lock on a key, or on a range that contains the key. */
  find(key: Buffer, matches: (lock: Lock) => boolean): LockConflict | null {
    const lock = this.#at(key)?.locks.find(matches);
    if (lock !== undefined) return { key, lock };
    if (this.#rangeRows === null) return null;
    const name = toMapKey(key);
    for (const one of this.#rangeLocks(name, `${name}\0`)) {
      if (matchesPrefix(key, one.lock.range?.prefix) && matches(one.lock)) return one;
    }
    return null;
  }

  /** Returns the oldest lock on a key that has reached its lock limit, or null if it can take another. */
  findLockIfFull(key: Buffer): LockConflict | null {
    const locks = this.#at(key)?.locks ?? [];
    const [lock] = locks;
    return lock === undefined || locks.length < keyLocksMax ? null : { key, lock };
  }

  /** Whether a lock still exists. */
  has({ key, lock }: LockConflict): boolean {
    const row = this.#at(key);
    return (
      (lock.range === undefined ? row?.locks : row?.ranges)?.some(({ id }) => isSameTransaction(id, lock.id)) ?? false
    );
  }

  /** Yields the locks on single keys in an engine key range, in key order. */
  *keyLocks(start: Buffer, end: Buffer): Generator<LockConflict, void> {
    for (const { key, locks } of this.#rowsIn(start, end)) for (const lock of locks) yield { key, lock };
  }

  /** Returns a lock on a key in an engine key range, or on an overlapping range. */
  anyWithin(start: Buffer, end: Buffer): LockConflict | null {
    const [keyLock] = this.keyLocks(start, end);
    const [rangeLock = null] = this.#rangeLocks(toMapKey(start), toMapKey(end));
    return keyLock ?? rangeLock;
  }

  /** Yields the keys in an engine key range at which a transaction has a lock, or the start of one. */
  *lockedKeys(id: TransactionId, start: Buffer, end: Buffer): Generator<Buffer, void> {
    const isOwn = (lock: Lock): boolean => isSameTransaction(lock.id, id);
    for (const { key, locks, ranges } of this.#rowsIn(start, end))
      if (locks.some(isOwn) || ranges.some(isOwn)) yield key;
  }

  /** Calls `resume` once, after the next step in this shard that releases locks. */
  addWaiter(resume: () => void): void {
    (this.#waiters ??= new Set()).add(resume);
  }

  /** A lock may last for seconds, during which many waiters time out. */
  removeWaiter(resume: () => void): void {
    this.#waiters?.delete(resume);
  }

  /** The number of waiters. */
  get waiting(): number {
    return this.#waiters?.size ?? 0;
  }

  /** Called when the effects of a step that releases locks are in the engine. */
  wakeWaiters(): void {
    const waiters = this.#waiters;
    this.#waiters = null;
    for (const resume of waiters ?? noWaiters) resume();
  }

  /** Yields all locks and records in key order. A record is returned as a lock without a primary key. */
  *all(): Generator<LockConflict, void> {
    for (const { key, locks, ranges, records } of this.#rows?.values() ?? []) {
      for (const lock of locks) yield { key, lock };
      for (const lock of ranges) yield { key, lock };
      for (const { id, revision, span } of records) {
        yield { key, lock: { id, revision, primaryKey: Buffer.alloc(0), write: undefined, timeMs: 0, range: span } };
      }
    }
  }

  /** Returns some lock or record, or null if the table is empty. */
  any(): LockConflict | null {
    const [first = null] = this.all();
    return first;
  }

  findRecord(key: Buffer, id: TransactionId): CommitRecord | null {
    return this.#at(key)?.records.find((record) => isSameTransaction(record.id, id)) ?? null;
  }

  /** Adds a lock on a key, or on a range that starts at the key. Returns the key's row. */
  lock(key: Buffer, lock: Lock): Buffer | null {
    const row = this.#at(key) ?? emptyContent;
    if (lock.range !== undefined) return this.#change(key, { ...row, ranges: [...row.ranges, lock] });
    assert(
      row.locks.every((other) => isSameTransaction(other.id, lock.id) || (other.write ?? lock.write) === undefined),
      'a write lock excludes the locks of other transactions',
    );
    return this.#change(key, { ...row, locks: [...row.locks, lock] });
  }

  /** Adds a commit record. Returns the key's row. */
  record(key: Buffer, record: CommitRecord): Buffer | null {
    const row = this.#at(key) ?? emptyContent;
    return this.#change(key, { ...row, records: [...row.records, record] });
  }

  /**
   * Removes a transaction's lock from a key, together with its commit record or its range locks there.
   * Returns the lock and the remaining row, or null if nothing was removed.
   */
  remove(
    key: Buffer,
    id: TransactionId,
    also: 'records' | 'ranges',
  ): { readonly lock: Lock | null; readonly row: Buffer | null } | null {
    const row = this.#at(key);
    if (row === undefined) return null;
    const isOther = (item: Lock | CommitRecord): boolean => !isSameTransaction(item.id, id);
    const locks = row.locks.filter(isOther);
    const ranges = also === 'ranges' ? row.ranges.filter(isOther) : row.ranges;
    const records = also === 'records' ? row.records.filter(isOther) : row.records;
    const rest = { locks, ranges, records };
    if (countItems(rest) === countItems(row)) return null;
    return { lock: row.locks.find((one) => !isOther(one)) ?? null, row: this.#change(row.key, rest) };
  }

  /** Removes the part of the table from an engine key onward. Range locks that cross the key are cut in two. */
  splitAt(key: Buffer): LockSplit {
    const right = new LockTable();
    const sizeBefore = this.size;
    const name = toMapKey(key);
    for (const [, row] of [...(this.#rows?.entries(name) ?? [])]) {
      this.#drop(row);
      right.#put(row.key, row, row.bytes);
    }
    const crossing: Lock[] = [];
    const leftRows = [...(this.#rangeRows?.values() ?? [])]
      .filter(({ rangeEnds }) => rangeEnds.some((end) => end > name))
      .map((row) => {
        const ranges = row.ranges.map((lock, at) => {
          if (lock.range === undefined || (row.rangeEnds[at] ?? '') <= name) return lock;
          crossing.push(lock);
          return { ...lock, range: { ...lock.range, endKey: toEncodedKey(key) } };
        });
        return { key: row.key, row: this.#change(row.key, { ...row, ranges }) };
      });
    assert(this.size + right.size === sizeBefore, 'INV-49: a split loses no lock and no commit record');
    if (crossing.length === 0) return { right, leftRows, boundaryRow: null };
    const row = right.#at(key) ?? emptyContent;
    return { right, leftRows, boundaryRow: right.#change(key, { ...row, ranges: [...row.ranges, ...crossing] }) };
  }

  /** Adds the contents of another shard's table, for a merge. No key may be in both. */
  take(other: LockTable): void {
    for (const row of other.#rows?.values() ?? []) this.#put(row.key, row, row.bytes);
  }

  /** Yields the range locks that start below `end` and end above `start`. */
  *#rangeLocks(start: string, end: string): Generator<LockConflict, void> {
    for (const [name, { key, ranges, rangeEnds }] of this.#rangeRows?.entries() ?? []) {
      if (name >= end) return;
      for (const [at, lock] of ranges.entries()) if ((rangeEnds[at] ?? '') > start) yield { key, lock };
    }
  }

  *#rowsIn(start: Buffer, end: Buffer): Generator<LockRow, void> {
    const endName = toMapKey(end);
    for (const [name, row] of this.#rows?.entries(toMapKey(start)) ?? []) {
      if (name >= endName) return;
      yield row;
    }
  }

  #at(key: Buffer): LockRow | undefined {
    return this.#rows?.get(toMapKey(key));
  }

  /** Returns the encoded row, or null if it is empty. */
  #change(key: Buffer, content: RowContent): Buffer | null {
    const before = this.#at(key);
    if (before !== undefined) this.#drop(before);
    if (countItems(content) === 0) return null;
    const encoded = encodeKeyLocks(content);
    this.#put(key, content, encoded.length);
    return encoded;
  }

  #put(key: Buffer, { locks, ranges, records }: RowContent, bytes: number): void {
    const rangeEnds = ranges.length === 0 ? noEnds : ranges.map((lock) => toMapKey(rangeEnd(key, lock)));
    const row = { key, locks, ranges, records, bytes, rangeEnds };
    const isNew = (this.#rows ??= new BTree()).set(toMapKey(key), row);
    assert(isNew, 'a key has one lock row');
    if (ranges.length > 0) (this.#rangeRows ??= new BTree()).set(toMapKey(key), row);
    this.#account(row, 1);
    this.#putCount++;
  }

  #drop(row: LockRow): void {
    const existed = this.#rows?.delete(toMapKey(row.key)) ?? false;
    assert(existed, 'a removed row was in the table');
    if (row.ranges.length > 0) this.#rangeRows?.delete(toMapKey(row.key));
    this.#account(row, -1);
    if (this.#rows?.size === 0) this.#rows = null;
    if (this.#rangeRows?.size === 0) this.#rangeRows = null;
    assert(this.isEmpty === (this.size === 0), 'a table without rows counts no locks, and every row has one');
    assert((this.#rangeRows === null) === (this.#rangeCount === 0), 'every range lock is indexed');
  }

  #account({ locks, ranges, records, bytes }: LockRow, sign: 1 | -1): void {
    this.#lockCount += sign * locks.length;
    this.#rangeCount += sign * ranges.length;
    this.#recordCount += sign * records.length;
    this.#bytes += sign * bytes;
    if (ranges.length > 0) this.#rangeBytes += sign * bytes;
  }
}

/** The shard's time when the lock was taken, in microseconds since the Unix epoch. */
export function prepareTimeUs({ timeMs, revision }: Lock): number {
  return timeMs > 0 ? timeMs * 1000 : revision;
}

/** How long a transaction may take from its first lock to its commit, in milliseconds. */
export function transactionLifetimeMs({ lifetimeMs = 0 }: { readonly lifetimeMs?: number | undefined }): number {
  return Math.max(lifetimeMs, transactionMsMax);
}

/** Whether an engine key is selected by the prefix of a range, which only hash keyspaces use. */
export function matchesPrefix(key: Buffer, prefix: Uint8Array | undefined): boolean {
  if (prefix === undefined || prefix.length === 0) return true;
  return hasPrefix(toEncodedKey(key).subarray(tokenBytes), Buffer.from(prefix));
}

function rangeEnd(start: Buffer, { range }: Lock): Buffer {
  assert(range !== undefined, 'a range lock has a range');
  return dataRange(readKeyspaceId(start), range.startKey, range.endKey).end;
}

function countItems({ locks, ranges, records }: RowContent): number {
  return locks.length + ranges.length + records.length;
}

export function isSameTransaction(one: TransactionId | undefined, other: TransactionId | null | undefined): boolean {
  return one !== undefined && one.sessionId === other?.sessionId && one.number === other.number;
}
