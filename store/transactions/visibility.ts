import type { Row } from '../../src/storage/engine.js';
import type { RowRange } from '../../src/storage/keys.js';
import type { TransactionId } from '../../src/gen/skerry/v1/kv.js';
import { isExpired } from '../../src/net/wire/row_codec.js';
import { isSameTransaction, type LockConflict, type LockTable, matchesPrefix, prepareTimeUs } from './lock_table.js';

/**
 * Decides whether a stored row may be reported, for every path that reads one: gets, scans, copies, the
 * checks of a write and the expiry sweeper. There are two rules.
 *
 * 1. A key with a write lock cannot be read, because its transaction may already have committed.
 * 2. An entry that expired while it was locked cannot be reported as missing, because the lock's transaction
 *    relies on it until it commits. An entry that had expired before it was locked is simply missing. Only
 *    some replicas may still have its row.
 *
 * A read with a staleness bound may miss the latest transactions. It passes a lock horizon, and rule 1 then
 * ignores the locks above that revision.
 *
 * Each function returns the lock for which the read must wait, or null.
 */

/** `row` is null if the key has no row or has not been read yet. Locks of `except` are ignored for rule 2. */
export function findKeyBlocker(
  locks: LockTable,
  key: Buffer,
  row: Buffer | null,
  timeUs: number,
  except: TransactionId | null = null,
): LockConflict | null {
  return locks.findReadConflict(key) ?? findExpiryBlocker(locks, key, row, timeUs, except);
}

/** Applies rule 1 before the rows of some keys are read. */
export function findKeysBlocker(locks: LockTable, keys: readonly Buffer[], horizon = Infinity): LockConflict | null {
  if (locks.isEmpty) return null;
  for (const key of keys) {
    const conflict = locks.findReadConflict(key);
    if (conflict !== null && conflict.lock.revision <= horizon) return conflict;
  }
  return null;
}

/** Applies rule 2 to the rows that were read at `keys`. */
export function findRowsBlocker(
  locks: LockTable,
  keys: readonly Buffer[],
  rows: readonly (Buffer | null)[],
  timeUs: number,
): LockConflict | null {
  if (locks.isEmpty) return null;
  for (const [at, row] of rows.entries()) {
    const key = keys[at];
    const conflict = key === undefined ? null : findExpiryBlocker(locks, key, row, timeUs, null);
    if (conflict !== null) return conflict;
  }
  return null;
}

/** Applies both rules to a range and all rows that were found in it. See matchesPrefix() for `prefix`. */
export function findRangeBlocker(
  locks: LockTable,
  range: RowRange & { readonly prefix?: Uint8Array | undefined },
  rows: readonly Row[],
  timeUs: number,
  horizon = Infinity,
): LockConflict | null {
  for (const conflict of pendingWrites(locks, range)) {
    if (conflict.lock.revision <= horizon && matchesPrefix(conflict.key, range.prefix)) return conflict;
  }
  for (const { key, value } of rows) {
    const conflict = findExpiryBlocker(locks, key, value, timeUs, null);
    if (conflict !== null) return conflict;
  }
  return null;
}

/**
 * Yields the write locks in a range. A read that starts after they are resolved sees every acknowledged
 * write.
 */
export function* pendingWrites(locks: LockTable, { start, end }: RowRange): Generator<LockConflict, void> {
  for (const conflict of locks.keyLocks(start, end)) if (conflict.lock.write !== undefined) yield conflict;
}

/** Whether the row of an expired entry may be deleted. While it is locked, rule 2 may still need it. */
export function mayRemoveExpired(locks: LockTable, key: Buffer): boolean {
  return locks.findWriteConflict(key, null) === null;
}

function findExpiryBlocker(
  locks: LockTable,
  key: Buffer,
  row: Buffer | null,
  timeUs: number,
  except: TransactionId | null,
): LockConflict | null {
  if (row === null || !isExpired(row, timeUs)) return null;
  return locks.find(key, (lock) => !isSameTransaction(lock.id, except) && !isExpired(row, prepareTimeUs(lock)));
}
