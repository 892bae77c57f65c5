import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { scannedRowsMax } from '../limits.js';
import { allDatabaseRows, areaStart, databaseOfRow, keyOfRow, slotOfRow } from './rows.js';

export interface KeyRowPage {
  readonly rows: readonly { readonly key: Buffer; readonly expiresAtMs: number }[];
  /** The row at which to continue, or null after the last page. */
  readonly next: Buffer | null;
}

/** Reads one page of the key rows of all databases. It skips the elements of large collections. */
export async function readKeyRows(client: KeyspaceClient, start: Buffer): Promise<KeyRowPage> {
  const range = { start, end: allDatabaseRows.end, keysOnly: true, limit: scannedRowsMax, pageSize: scannedRowsMax };
  const found: KeyRowPage['rows'][number][] = [];
  for await (const { key, expiresAtMs } of client.scan(range)) found.push({ key, expiresAtMs });
  const last = found[scannedRowsMax - 1]?.key;
  if (last === undefined) return { rows: found.filter(isKeyRow), next: null };
  // The last row of a full page begins the next one.
  const next = keyOfRow(last) === null ? areaStart(slotOfRow(last) + 1, 0, databaseOfRow(last)) : last;
  return { rows: found.slice(0, -1).filter(isKeyRow), next: next.equals(allDatabaseRows.end) ? null : next };
}

function isKeyRow({ key }: { readonly key: Buffer }): boolean {
  return keyOfRow(key) !== null;
}
