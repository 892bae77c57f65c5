import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import type { KeyCodec } from '../../kv/key_codec.js';
import { findExtent, listBatch, type PassPosition, start } from './batches.js';
import type { CollectionCatalog } from './catalog.js';
import type { StoredIndex } from './definition.js';
import { decodeReference } from './layout.js';
import type { IndexViolation, VerifyOptions, VerifyResult } from './types.js';
import { addMissing, type Batch, expiresSoon, type Findings, runBatch, violationsMax } from './missing_entries.js';

/* Compares the indexes with the documents. */

export async function verifyIndexes(
  catalog: CollectionCatalog,
  { onProgress, repair = true, ...options }: VerifyOptions,
): Promise<VerifyResult> {
  const { layout } = catalog;
  const result = { missing: 0, stale: 0, violations: [] as IndexViolation[] };
  const pass = async ({ name, id }: StoredIndex, kind: 'missing' | 'stale', keys: KeyCodec): Promise<void> => {
    const extent = await findExtent(layout, keys, options);
    for (let from = start; ;) {
      const verifyBatch = async (
        transaction: RawTransaction,
      ): Promise<(Findings & { position: PassPosition }) | null> => {
        const definition = await catalog.read(transaction);
        const index = catalog.find(definition, name, id);
        const batch = await listBatch(transaction, extent, from);
        if (batch === null) return null;
        const visit = kind === 'stale' ? removeStale : addMissing;
        return { ...batch, ...(await visit({ catalog, transaction, index, rows: batch.rows, repair })) };
      };
      const value = await runBatch(layout, verifyBatch, options);
      if (value === null) return;
      from = value.position;
      result[kind] += value.count;
      result.violations.push(...value.violations.slice(0, violationsMax - result.violations.length));
      if (kind === 'missing') onProgress?.({ index: name, documents: from.documents });
    }
  };
  const latest = await catalog.readLatest(options);
  // A byte-level copy has the definition, but not the guard.
  if (repair && latest.isGuarded === true) await catalog.guard(options);
  for (const index of latest.indexes.filter(({ state }) => state === 'ready')) {
    await pass(index, 'stale', layout.keys.at([index.id]));
    await pass(index, 'missing', layout.documents.keys);
  }
  if (repair) await catalog.deleteDropped(catalog.last, options);
  return result;
}

async function removeStale({ catalog: { layout }, transaction, index, rows, repair }: Batch): Promise<Findings> {
  const toDocumentKey = (entry: DecodedRow): Buffer => layout.documents.keys.encode(decodeReference(entry));
  const matches = (key: Buffer, entry: DecodedRow, row: DecodedRow | null): boolean => {
    if (row !== null) layout.checkCodec(decodeReference(entry), row);
    return layout.findEntryKey(index, decodeReference(entry), row)?.equals(key) === true;
  };
  const documents = await transaction.getEntries(rows.map(toDocumentKey), { validate: false });
  const suspects = rows.filter(
    (entry, at) => !expiresSoon(layout, entry) && !matches(entry.key, entry, documents[at] ?? null),
  );
  await transaction.prefetch(suspects.flatMap((entry) => [entry.key, toDocumentKey(entry)]));
  let count = 0;
  for (const { key } of suspects) {
    const entry = await transaction.getEntry(key);
    if (entry === null || matches(key, entry, await transaction.getEntry(toDocumentKey(entry)))) continue;
    // An entry that expires is meant to outlive its document.
    if (entry.expiresAtMs === 0) count++;
    if (repair) transaction.add({ type: 'delete', key });
  }
  return { count, violations: [] };
}
