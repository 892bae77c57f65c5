import { noOptions, type OperationOptions } from '../../core/arguments.js';
import { runTransaction, type Transaction } from '../../kv/transaction.js';
import { findExtent, listBatch, type PassPosition, retryBatch, start } from './batches.js';
import type { CollectionCatalog } from './catalog.js';
import { writeDocument } from './document_writes.js';

/**
 * Deletes all documents, each together with its index entries, so that an interruption leaves a smaller collection
 * that is intact. Range deletions of the two prefixes could separate a concurrent write from its entries.
 */
export async function clearDocuments(catalog: CollectionCatalog, options: OperationOptions): Promise<void> {
  const { documents } = catalog.layout;
  const extent = await findExtent(catalog.layout, documents.keys, options);
  const deleteBatch = async (transaction: Transaction, from: PassPosition): Promise<PassPosition | null> => {
    const batch = await listBatch(transaction.state.raw, extent, from);
    if (batch === null) return null;
    // Each write would otherwise send a read of its own, which includes the definition.
    await transaction.state.raw.prefetch([catalog.key, ...batch.rows.map(({ key }) => key)]);
    const keys = batch.rows.map(({ key }) => documents.keys.decode(key));
    await Promise.all(keys.map((key) => writeDocument(catalog, transaction, { key, row: null }, noOptions)));
    return batch.position;
  };
  let position: PassPosition | null = start;
  while (position !== null) {
    const from: PassPosition = position;
    position = await retryBatch(() => runTransaction(documents, (tx) => deleteBatch(tx, from), options));
  }
}
