import { createHash } from 'node:crypto';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import type { ClientMutation, RawTransaction } from '../../../client/index.js';
import { stringTag } from '../data/head.js';
import { readKeyRows } from '../data/key_rows.js';
import type { RowTransaction } from '../data/row_transaction.js';
import { allDatabaseRows, databaseOfRow, expiryIndexRows } from '../data/rows.js';
import { expiredKeysPerStepMax } from '../limits.js';

/**
 * An expired key just becomes invisible, so no command or change reports it. While `expired` events are on,
 * this index lists the keys that will expire:
 *
 *   expiryIndexRows ‖ database u8 ‖ time u48 ‖ SHA-256 of the key row   →  the key row
 *   expiryIndexRows ‖ ff                                                →  where the backfill continues
 *
 * A command updates the index in the transaction that changes or deletes the key. A row that is still there
 * when its time has passed therefore belongs to a key that has expired.
 */

const timeBytes = 6;
const backfillRow = Buffer.concat([expiryIndexRows, Buffer.of(0xff)]);

/** Requests that the existing keys be added to the index. */
export const startBackfill: ClientMutation = { type: 'set', key: backfillRow, value: allDatabaseRows.start };

/** Returns the prefix of the index rows of one database, or of the whole index. */
export function expiryIndexPrefix(database?: number): Buffer {
  return database === undefined ? expiryIndexRows : Buffer.concat([expiryIndexRows, Buffer.of(database)]);
}

function indexBound(database: number, timeMs: number): Buffer {
  const time = Buffer.allocUnsafe(timeBytes);
  time.writeUIntBE(Math.floor(timeMs), 0, timeBytes);
  return Buffer.concat([expiryIndexPrefix(database), time]);
}

function indexRow(keyRow: Buffer, expiresAtMs: number): Buffer {
  return Buffer.concat([indexBound(databaseOfRow(keyRow), expiresAtMs), createHash('sha256').update(keyRow).digest()]);
}

/** Records that the expiry of a key has changed. 0 stands for a key that does not expire or does not exist. */
export function updateExpiryIndex(tx: RowTransaction, keyRow: Buffer, beforeMs: number, afterMs: number): void {
  if (beforeMs === afterMs) return;
  if (beforeMs !== 0) tx.delete(indexRow(keyRow, beforeMs));
  if (afterMs !== 0) tx.set(indexRow(keyRow, afterMs), { value: keyRow, tag: stringTag, expiresAtMs: 0 });
}

/**
 * Removes some of the due rows of a database from the index, and returns the key rows that have expired. No
 * two callers get the same one.
 */
export async function takeExpiredKeys(client: KeyspaceClient, database: number, nowMs: number): Promise<Buffer[]> {
  const due: { readonly key: Buffer; readonly value: Buffer }[] = [];
  const range = { prefix: expiryIndexPrefix(database), end: indexBound(database, nowMs) };
  for await (const row of client.scan({ ...range, limit: expiredKeysPerStepMax })) due.push(row);
  if (due.length === 0) return [];
  const { value } = await client.transaction(async (transaction) => {
    const indexed = await transaction.getEntries(due.map(({ key }) => key));
    // A command that renews a key also deletes its index row, so the keys themselves need no validation.
    const keys = await transaction.getEntries(
      due.map(({ value: keyRow }) => keyRow),
      { validate: false },
    );
    const expired = due.filter(({ key, value: keyRow }, at) => {
      // The clock of the key's shard may be slightly behind.
      const isAlive = indexRow(keyRow, keys[at]?.expiresAtMs ?? 0).equals(key);
      return indexed[at] !== null && !isAlive;
    });
    for (const { key } of expired) transaction.add({ type: 'delete', key });
    return expired.map(({ value: keyRow }) => keyRow);
  });
  return value;
}

/**
 * Adds one page of the keys that were given their expiry before the index existed. Returns false if none
 * remain.
 */
export async function backfillStep(client: KeyspaceClient): Promise<boolean> {
  const { value } = await client.transaction(async (transaction) => {
    const position = await transaction.getEntry(backfillRow);
    if (position === null) return false;
    const { rows, next } = await readKeyRows(client, position.value);
    const expiring = rows.filter(({ expiresAtMs }) => expiresAtMs !== 0).map(({ key }) => key);
    await addToIndex(transaction, expiring);
    transaction.add(
      next === null ? { type: 'delete', key: backfillRow } : { type: 'set', key: backfillRow, value: next },
    );
    return next !== null;
  });
  return value;
}

async function addToIndex(transaction: RawTransaction, keyRows: readonly Buffer[]): Promise<void> {
  const rows = await transaction.getEntries(keyRows);
  for (const [at, keyRow] of keyRows.entries()) {
    const expiresAtMs = rows[at]?.expiresAtMs ?? 0;
    if (expiresAtMs !== 0) transaction.add({ type: 'set', key: indexRow(keyRow, expiresAtMs), value: keyRow });
  }
}
