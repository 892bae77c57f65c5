import { transactionLifetimeMsMax } from '../../../base/limits.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { OperationOptions } from '../../core/arguments.js';
import type { ClientMutation } from '../../core/mutations.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode } from '../../errors.js';
import { toExpiryOptions } from '../../kv/atomic.js';
import type { Key } from '../../kv/key_codec.js';
import { retryBatch } from './batches.js';
import type { CollectionCatalog } from './catalog.js';
import type { StoredIndex } from './definition.js';
import { findOwner } from './index_entries.js';
import { type CollectionLayout, encodeReference, findTtlMs, leaseMarker, toEntryTtlMs } from './layout.js';
import type { IndexViolation } from './types.js';

/*
 * Adds the index entries that a batch of documents lacks. A batch does not lock its range, because the writers
 * maintain an index from the moment at which it is defined. It validates only the documents that call for a change.
 */

export const violationsMax = 100;

export interface Batch {
  readonly catalog: CollectionCatalog;
  readonly transaction: RawTransaction;
  readonly index: StoredIndex;
  /** The commit does not validate them. */
  readonly rows: readonly KeyEntry[];
  readonly repair: boolean;
}

export interface Findings {
  readonly count: number;
  readonly violations: readonly IndexViolation[];
}

export function runBatch<T>(
  { documents: { client } }: CollectionLayout,
  body: (transaction: RawTransaction) => Promise<T>,
  options: OperationOptions & { readonly keys?: readonly Buffer[] },
): Promise<T> {
  return retryBatch(() => client.transaction(body, options));
}

export async function addMissing(batch: Batch): Promise<Findings> {
  const { catalog, transaction, index, repair } = batch;
  const { layout } = catalog;
  const documents = batch.rows.map((row) => ({ row, key: layout.documents.keys.decode(row.key) }));
  await transaction.prefetch(
    documents.flatMap(({ key, row }) => {
      const marker = row.expiresAtMs === 0 ? null : layout.keys.encode(leaseMarker(key));
      return [row.key, layout.findEntryKey(index, key, row), marker].filter((one) => one !== null);
    }),
  );
  const violations: IndexViolation[] = [];
  let count = 0;
  for (const { key, row } of documents) {
    let plan = await planMissing(batch, key, row);
    if (plan === null) continue;
    // At worst, a pass adds an entry like those that expired documents leave behind.
    if ('duplicateOf' in plan || index.pass === undefined || !expiresSoon(layout, row)) {
      const current = await transaction.getEntry(row.key);
      const isSame = current?.revision === row.revision && current.expiresAtMs === row.expiresAtMs;
      if (!isSame) plan = current && (await planMissing(batch, key, current));
    }
    if (plan === null) continue;
    if ('duplicateOf' in plan) violations.push(plan);
    else {
      count++;
      if (repair) for (const mutation of plan) transaction.add(mutation);
    }
  }
  return { count, violations };
}

type Plan = readonly ClientMutation[] | IndexViolation | null;

/** Returns null if the index lacks nothing for this document. */
async function planMissing(batch: Batch, key: Key, row: DecodedRow): Promise<Plan> {
  const { catalog, transaction, index } = batch;
  const { layout } = catalog;
  const unfit = { index: index.name, key, duplicateOf: null };
  layout.checkCodec(key, row);
  const isLeased = await hasLease(layout, transaction, key, row);
  if (index.isInherited !== true && listSchemaChanges(catalog, key, row).some(([field]) => index.on.includes(field)))
    return unfit;
  try {
    const entryKey = layout.encodeEntryKey(index, key, row);
    if (entryKey === null) return null;
    const [entry, value] = [await transaction.getEntry(entryKey), encodeReference(key)];
    // While an index with duplicates is built, they are only to be listed.
    const mayRepeat = index.hasDuplicates === true && index.pass !== undefined;
    const owner = mayRepeat ? null : await findOwner(layout, transaction, index, key, entryKey);
    if (owner !== null) return { ...unfit, duplicateOf: owner };
    if (entry?.value.equals(value) === true && (isLeased || findEndMs(entry) >= findEndMs(row))) return null;
    const expiry = toExpiryOptions(isLeased ? undefined : toEntryTtlMs(findTtlMs(row)));
    return [{ type: 'set', key: entryKey, value, ...expiry }];
  } catch (error) {
    if (!hasErrorCode(error, 'INVALID_ARGUMENT', 'UNREADABLE')) throw error;
    return unfit;
  }
}

export function listSchemaChanges(
  { layout, values }: CollectionCatalog,
  key: Key,
  row: DecodedRow,
): [string, unknown][] {
  try {
    return values.schema === null ? [] : values.listChanges(layout.decode(key, row), values.plain.decode(row));
  } catch (error) {
    // The document may be that of a newer schema, and its reader gets the error.
    if (!hasErrorCode(error, 'UNREADABLE')) throw error;
    return [];
  }
}

export async function hasLease(
  layout: CollectionLayout,
  transaction: RawTransaction,
  key: Key,
  row: DecodedRow,
): Promise<boolean> {
  return row.expiresAtMs !== 0 && (await transaction.getEntry(layout.keys.encode(leaseMarker(key)))) !== null;
}

/** A batch that validated such rows would conflict for as long as the oldest ones keep expiring. */
export function expiresSoon(layout: CollectionLayout, row: DecodedRow): boolean {
  return findEndMs(row) < layout.documents.client.clusterTimeMs() + transactionLifetimeMsMax;
}

function findEndMs({ expiresAtMs }: DecodedRow): number {
  return expiresAtMs === 0 ? Infinity : expiresAtMs;
}
