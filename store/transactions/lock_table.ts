import { assert } from '../../src/base/assert.js';
import type { Row } from '../../src/engine/engine.js';
import { dataKeyOfLock } from '../../src/engine/keys.js';
import { KeyLocks, type CommitRecord, type Lock, type TransactionId } from '../../src/gen/skerry/v1/kv.js';
import { encodeKeyLocks } from '../../src/wire/lock_codec.js';
import { keyLocksMax, shardLockedBytesMax, shardLocksMax } from '../limits.js';

/**
 * The two-phase commit state of one shard: the locks of unfinished transactions, and the commit records of
 * those for which it is the primary shard. docs/protocol.md describes the order of the steps.
 *
 * The table is part of the replicated state. Each key with locks or records has a separate row in the engine
 * (KeyLocks, src/engine/keys.ts), so a split moves no rows. The table mirrors these rows in memory. It is
 * small, and empty in most shards.
 */
interface Held {
  /** Engine key of the entry. */
  readonly key: Buffer;
  readonly locks: readonly Lock[];
  readonly records: readonly CommitRecord[];
  /** Bytes of its row. */
  readonly bytes: number;
}

/** A lock that blocks a request. */
export interface LockConflict {
  /** Engine key of the entry. */
  readonly key: Buffer;
  readonly lock: Lock;
}

/** Shared by all shards without locks, because ten thousand empty maps would waste heap. Never written to. */
const nothingHeld = new Map<string, Held>();
const noWaiters: readonly (() => void)[] = [];

export class LockTable {
  /** By engine key; the oldest change first. */
  private held = nothingHeld;
  private count = 0;
  private bytes = 0;
  /** Callbacks of local requests that wait for a lock, or null if there are none. They are not replicated. */
  private waiters: Set<() => void> | null = null;

  /** A table from its rows in the engine. */
  static load(rows: Iterable<Row>): LockTable {
    const table = new LockTable();
    for (const { key, value } of rows) {
      // Copy the value, because the decoder returns views and the engine reuses its memory.
      const { locks, records } = KeyLocks.decode(Buffer.from(value));
      table.put({ key: dataKeyOfLock(key), locks, records, bytes: value.length });
    }
    return table;
  }

  /** True for most shards, which can then skip all lock checks. */
  get isEmpty(): boolean {
    return this.held.size === 0;
  }

  /** Whether a transaction has locked a key. Commit records do not count. */
  get hasLocks(): boolean {
    return [...this.held.values()].some(({ locks }) => locks.length > 0);
  }

  get size(): number {
    return this.count;
  }

  /** Whether the table has capacity for these locks. An empty table accepts any single step. */
  hasRoomFor(count: number, bytes: number): boolean {
    return this.isEmpty || (this.count + count <= shardLocksMax && this.bytes + bytes <= shardLockedBytesMax);
  }

  /** Returns a lock that blocks writing a key, or null. Locks of the transaction `except` are ignored. */
  inWayOfWriter(key: Buffer, except: TransactionId | null): LockConflict | null {
    return this.find(key, (lock) => !isSame(lock.id, except));
  }

  /** Returns a write lock that blocks reading a key, or null. */
  inWayOfReader(key: Buffer): LockConflict | null {
    return this.find(key, (lock) => lock.write !== undefined);
  }

  /** Returns the oldest lock on a key that has reached its lock limit, or null if it can take another. */
  crowdAt(key: Buffer): LockConflict | null {
    const locks = this.at(key)?.locks ?? [];
    const [lock] = locks;
    return lock === undefined || locks.length < keyLocksMax ? null : { key, lock };
  }

  /** Whether a lock is still there. */
  has({ key, lock }: LockConflict): boolean {
    return this.find(key, ({ id }) => isSame(id, lock.id)) !== null;
  }

  /** Returns one lock for each locked key in an engine key range, and prefers write locks. */
  within(start: Buffer, end: Buffer): LockConflict[] {
    const met: LockConflict[] = [];
    for (const { key, locks } of this.held.values()) {
      if (key.compare(start) < 0 || key.compare(end) >= 0) continue;
      const lock = locks.find(({ write }) => write !== undefined) ?? locks[0];
      if (lock !== undefined) met.push({ key, lock });
    }
    return met;
  }

  /** Calls `goOn` once, after the next settle step in this shard. */
  whenSettled(goOn: () => void): void {
    (this.waiters ??= new Set()).add(goOn);
  }

  /** Removes a waiter. A lock may last for seconds, during which many waiters time out. */
  waitsNoMore(goOn: () => void): void {
    this.waiters?.delete(goOn);
  }

  /** The number of waiters. */
  get waiting(): number {
    return this.waiters?.size ?? 0;
  }

  /** Wakes the waiters. Called when the effects of a settle step are in the engine. */
  settled(): void {
    const { waiters } = this;
    this.waiters = null;
    for (const goOn of waiters ?? noWaiters) goOn();
  }

  /** All locks and records, the oldest change first. A record comes as a lock without a primary key. */
  *all(): Generator<LockConflict, void> {
    for (const { key, locks, records } of this.held.values()) {
      for (const lock of locks) yield { key, lock };
      for (const { id, revision } of records) {
        yield { key, lock: { id, revision, primaryKey: Buffer.alloc(0), write: undefined, timeMs: 0 } };
      }
    }
  }

  /** The lock or record that has been there longest. */
  oldest(): LockConflict | null {
    const [first = null] = this.all();
    return first;
  }

  recordOf(key: Buffer, id: TransactionId): CommitRecord | null {
    return this.at(key)?.records.find((record) => isSame(record.id, id)) ?? null;
  }

  /** Adds a lock. Returns the key's row. */
  lock(key: Buffer, lock: Lock): Buffer {
    const held = this.at(key);
    return this.change(key, [...(held?.locks ?? []), lock], held?.records ?? []);
  }

  /** Adds a record. Returns the key's row. */
  record(key: Buffer, record: CommitRecord): Buffer {
    const held = this.at(key);
    return this.change(key, held?.locks ?? [], [...(held?.records ?? []), record]);
  }

  /**
   * Removes a transaction's lock or record from a key. Returns the lock and the remaining row, or null if the
   * transaction had nothing there.
   */
  remove(key: Buffer, id: TransactionId): { readonly lock: Lock | null; readonly row: Buffer | null } | null {
    const held = this.at(key);
    if (held === undefined) return null;
    const locks = held.locks.filter((lock) => !isSame(lock.id, id));
    const records = held.records.filter((record) => !isSame(record.id, id));
    if (locks.length === held.locks.length && records.length === held.records.length) return null;
    const lock = held.locks.find((one) => !locks.includes(one)) ?? null;
    if (locks.length + records.length > 0) return { lock, row: this.change(held.key, locks, records) };
    this.drop(held);
    return { lock, row: null };
  }

  /** Removes and returns the part of the table from an engine key onward, for a split. */
  splitAt(key: Buffer): LockTable {
    const right = new LockTable();
    for (const held of [...this.held.values()]) {
      if (held.key.compare(key) < 0) continue;
      this.drop(held);
      right.put(held);
    }
    return right;
  }

  /** Adds the contents of another shard's table, for a merge. No key may be in both. */
  take(other: LockTable): void {
    for (const held of other.held.values()) this.put(held);
  }

  private find(key: Buffer, isInWay: (lock: Lock) => boolean): LockConflict | null {
    const lock = this.at(key)?.locks.find(isInWay);
    return lock === undefined ? null : { key, lock };
  }

  private at(key: Buffer): Held | undefined {
    // latin1 maps distinct byte strings to distinct JavaScript strings.
    return this.held.size === 0 ? undefined : this.held.get(key.toString('latin1'));
  }

  private change(key: Buffer, locks: readonly Lock[], records: readonly CommitRecord[]): Buffer {
    const before = this.at(key);
    if (before !== undefined) this.drop(before);
    const row = encodeKeyLocks({ locks, records });
    this.put({ key, locks, records, bytes: row.length });
    return row;
  }

  private put(held: Held): void {
    if (this.held === nothingHeld) this.held = new Map();
    this.held.set(held.key.toString('latin1'), held);
    this.count += held.locks.length + held.records.length;
    this.bytes += held.bytes;
  }

  private drop(held: Held): void {
    const wasThere = this.held.delete(held.key.toString('latin1'));
    assert(wasThere, 'a removed item was in the table');
    this.count -= held.locks.length + held.records.length;
    this.bytes -= held.bytes;
    if (this.held.size === 0) this.held = nothingHeld;
  }
}

/** The shard's time when the lock was taken, in microseconds since the Unix epoch. */
export function prepareTimeUs({ timeMs, revision }: Lock): number {
  return timeMs > 0 ? timeMs * 1000 : revision;
}

function isSame(one: TransactionId | undefined, other: TransactionId | null | undefined): boolean {
  return one !== undefined && one.sessionId === other?.sessionId && one.number === other.number;
}
