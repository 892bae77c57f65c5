import type { OperationOptions } from '../../core/arguments.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { nullOn } from '../../errors.js';
import { findExtent, listBatch, type PassPosition, start } from './batches.js';
import type { CollectionCatalog } from './catalog.js';
import { type CollectionDefinition, type StoredIndex, withRecheck } from './definition.js';
import { planReplacement } from './index_entries.js';
import { readField } from './index_values.js';
import { normalizeValue } from './lookups.js';
import { hasLease, listSchemaChanges, runBatch } from './missing_entries.js';

/**
 * Layout 1 indexed what a schema reads. The first program that declares such an index with a schema therefore stores
 * the strings that the schema normalizes. Any other change, such as a fallback, could lose data, and is refused when
 * the document is read.
 */
export async function normalizeDocuments(
  catalog: CollectionCatalog,
  definition: CollectionDefinition,
  options: OperationOptions,
): Promise<CollectionDefinition> {
  const { layout, values, declared } = catalog;
  const isDue = ({ name, awaitsSchema = false }: StoredIndex): boolean => awaitsSchema && declared.has(name);
  if (values.schema === null || !definition.indexes.some(isDue)) return definition;
  const extent = await findExtent(layout, layout.documents.keys, options);
  const normalizeBatch = async (transaction: RawTransaction, from: PassPosition): Promise<PassPosition | null> => {
    const current = await catalog.read(transaction);
    const batch = current.indexes.some(isDue) ? await listBatch(transaction, extent, from) : null;
    const changed = batch?.rows.filter((row) => listNormalized(catalog, row).length > 0) ?? [];
    await transaction.prefetch(changed.map(({ key }) => key));
    for (const { key } of changed) await normalize(catalog, transaction, current, key);
    return batch?.position ?? null;
  };
  for (let position: PassPosition | null = start; position !== null;) {
    const from: PassPosition = position;
    position = await runBatch(layout, (transaction) => normalizeBatch(transaction, from), options);
  }
  // The new values may repeat, which only a pass can deal with.
  return catalog.change(options, (old) => {
    const indexes = old.indexes.map((one) => (isDue(one) ? { ...one, awaitsSchema: undefined } : one));
    return old.indexes.some(isDue) ? withRecheck({ ...old, indexes }) : old;
  });
}

function listNormalized(catalog: CollectionCatalog, row: KeyEntry): [field: string, value: unknown][] {
  const { layout } = catalog;
  const key = layout.documents.keys.decode(row.key);
  return listSchemaChanges(catalog, key, row).filter(
    ([field, read]) => normalizeValue(layout, field, readField(layout.decode(key, row), field)) === read,
  );
}

async function normalize(
  catalog: CollectionCatalog,
  transaction: RawTransaction,
  definition: CollectionDefinition,
  encoded: Buffer,
): Promise<void> {
  const { layout } = catalog;
  const [key, plain] = [layout.documents.keys.decode(encoded), catalog.values.withoutSchema];
  const old = await transaction.getEntry(encoded);
  // A write would take a document from its lease.
  if (old === null || (await hasLease(layout, transaction, key, old))) return;
  try {
    const stored = plain.decode(old, true) as object;
    const changes = Object.fromEntries(listNormalized(catalog, { ...old, key: encoded }));
    const row = { ...old, ...plain.beginUpdate(old, stored)({ ...stored, ...changes }) };
    const replacement = { key, old, row, mayRepeat: true };
    const { content } = await planReplacement(layout, transaction, definition, replacement, { keepExpiry: true });
    for (const mutation of content.mutations) transaction.add(mutation);
  } catch (error) {
    // An index cannot hold another value of this document.
    nullOn('INVALID_ARGUMENT')(error);
  }
}
