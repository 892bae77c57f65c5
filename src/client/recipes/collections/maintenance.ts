import { transactionLifetimeMsMax } from '../../../base/limits.js';
import { formatKey } from '../../../model/text_form/keys.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { OperationOptions } from '../../core/arguments.js';
import type { ClientMutation } from '../../core/mutations.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode, SkerryError } from '../../errors.js';
import { toExpiryOptions } from '../../kv/atomic.js';
import { codecs } from '../../kv/codecs.js';
import type { Key, KeyCodec } from '../../kv/key_codec.js';
import { type Extent, findExtent, listBatch, type PassPosition, retryBatch, start } from './batches.js';
import type { CollectionCatalog } from './catalog.js';
import {
  encodeEntryKeys,
  type EntryKeys,
  findEntryKeys,
  findEntryOwner,
  isEntryOf,
  listEntryKeys,
  toEntryTag,
} from './entry_keys.js';
import { plainFingerprint } from './fingerprint.js';
import {
  decodeReference,
  encodeReference,
  findTtlMs,
  type CollectionLayout,
  leaseMarker,
  type StoredIndex,
  toEntryTtlMs,
} from './layout.js';
import { PendingMarks } from './pending_marks.js';
import type { BuildOptions, IndexViolation, VerifyOptions, VerifyResult } from './types.js';

/*
 * Builds and verifies indexes, with one transaction for each batch of keys. A batch does not lock its range,
 * because the writers maintain an index from the moment at which it is defined. It validates only the
 * documents that call for a change.
 */

const violationsMax = 100;
const violationsInMessageMax = 3;
/** An index is not found if its build has failed in another process. */
const reasonsOfOneIndex: ReadonlySet<unknown> = new Set(['INDEX_BUILD_FAILED', 'INDEX_NOT_FOUND']);

interface Batch {
  readonly layout: CollectionLayout;
  readonly transaction: RawTransaction;
  readonly index: StoredIndex;
  /** The commit does not validate them. */
  readonly rows: readonly KeyEntry[];
  readonly repair: boolean;
  readonly marks: PendingMarks;
  /** Other programs have changed the documents, so that a derived entry may have an earlier expiry or lease. */
  readonly isMarked?: boolean;
}

interface Findings {
  readonly count: number;
  readonly violations: readonly IndexViolation[];
}

/** Completes the named indexes. An impossible one does not hold up the others, whose writers it would restrict. */
export async function buildIndexes(
  catalog: CollectionCatalog,
  definition: Parameters<CollectionCatalog['find']>[0],
  names: readonly string[],
  options: BuildOptions,
): Promise<void> {
  let failure: SkerryError | undefined;
  for (const name of names) {
    try {
      const index = catalog.find(definition, name);
      if (index.state === 'building') await buildIndex(catalog, index, options);
    } catch (error) {
      if (!(error instanceof SkerryError) || !reasonsOfOneIndex.has(error.details['reason'])) throw error;
      failure ??= error;
    }
  }
  if (failure !== undefined) throw failure;
}

/** Completes an index. Any number of processes may do so at once. It drops an impossible index. */
async function buildIndex(
  catalog: CollectionCatalog,
  index: StoredIndex,
  { onProgress, ...options }: BuildOptions,
): Promise<void> {
  const violations: IndexViolation[] = [];
  const extent = await findExtent(catalog.layout, catalog.layout.documents.keys, options);
  // The stored position never passes a violation, but this build goes on to name the others.
  let own: PassPosition | null = null;
  while (violations.length < violationsMax) {
    const value = await runBatch(
      catalog.layout,
      (transaction) => buildBatch(catalog, transaction, index, extent, own),
      { ...options, keys: [catalog.progressKey(index.id)] },
    );
    if (value === null) break;
    if (violations.push(...value.violations) > 0) own = value.position;
    onProgress?.({ index: index.name, documents: value.position.documents });
  }
  if (violations.length === 0) return;
  await catalog.drop(({ id, state }) => id === index.id && state === 'building', options);
  throw buildError(catalog.layout, index, violations.slice(0, violationsMax));
}

/** Returns null at the end. */
async function buildBatch(
  catalog: CollectionCatalog,
  transaction: RawTransaction,
  index: StoredIndex,
  extent: Extent,
  own: PassPosition | null,
): Promise<(Pick<Findings, 'violations'> & { readonly position: PassPosition }) | null> {
  const { layout } = catalog;
  const key = catalog.progressKey(index.id);
  const [row = null, stored = null] = await transaction.getEntries([catalog.key, key]);
  const definition = await catalog.resolve(row, transaction);
  if (own !== null && !definition.indexes.some(({ id }) => id === index.id)) return null;
  if (catalog.find(definition, index.name, index.id).state === 'ready') return null;
  const from = own ?? (stored === null ? start : (codecs.json.decode(stored.value) as PassPosition));
  const batch = await listBatch(transaction, extent, from);
  if (batch === null && own === null) {
    const indexes = definition.indexes.map((one): StoredIndex =>
      one.id === index.id ? { ...one, state: 'ready' } : one,
    );
    catalog.write(transaction, { ...definition, indexes });
    transaction.add({ type: 'delete', key });
  }
  if (batch === null) return null;
  const { rows, position } = batch;
  const marks = new PendingMarks(catalog, definition);
  const findings = await addMissing({ layout, transaction, index, rows, repair: true, marks });
  marks.addTo(transaction, definition);
  if (own === null && findings.violations.length === 0) {
    transaction.add({ type: 'set', key, tag: codecs.json.tag, value: codecs.json.encode(position) });
  }
  return { ...findings, position };
}

export async function verifyIndexes(
  catalog: CollectionCatalog,
  indexes: readonly StoredIndex[],
  { onProgress, repair = true, ...options }: VerifyOptions,
): Promise<VerifyResult> {
  const { layout } = catalog;
  const result = { missing: 0, stale: 0, violations: [] as IndexViolation[] };
  const pass = async (index: StoredIndex, kind: 'missing' | 'stale', keys: KeyCodec): Promise<void> => {
    const extent = await findExtent(layout, keys, options);
    for (let from = start; ;) {
      const value = await runBatch(
        layout,
        async (transaction) => {
          const definition = await catalog.read(transaction);
          const current = catalog.find(definition, index.name, index.id);
          const batch = await listBatch(transaction, extent, from);
          if (batch === null) return null;
          const { rows, position } = batch;
          const marks = new PendingMarks(catalog, definition);
          const visit = kind === 'stale' ? removeStale : verifyDocuments;
          const findings = await visit(catalog, { layout, transaction, index: current, rows, repair, marks });
          if (repair) marks.addTo(transaction, definition);
          return { position, ...findings };
        },
        options,
      );
      if (value === null) return;
      from = value.position;
      result[kind] += value.count;
      result.violations.push(...value.violations.slice(0, violationsMax - result.violations.length));
      if (kind === 'missing') onProgress?.({ index: index.name, documents: from.documents });
    }
  };
  for (const index of indexes) {
    await pass(index, 'stale', layout.keys.at([index.id]));
    await pass(index, 'missing', layout.documents.keys);
  }
  if (repair) await catalog.drop(() => false, options);
  return result;
}

export function runBatch<T>(
  { documents: { client } }: CollectionLayout,
  body: (transaction: RawTransaction) => Promise<T>,
  options: OperationOptions & { readonly keys?: readonly Buffer[] },
): Promise<T> {
  return retryBatch(() => client.transaction(body, options));
}

/** A lookup finds a document that has a mark. One that needs a repair may lack the entries of other readings too. */
async function verifyDocuments(catalog: CollectionCatalog, batch: Batch): Promise<Findings> {
  const { layout, transaction, index, marks } = batch;
  const { added, violations } = await addMissing(batch);
  for (const key of added) marks.markChanged(index, key, undefined);
  const reading = catalog.findReading(index);
  if (reading?.pendingSinceMs === undefined) return { count: added.length, violations };
  const found = await transaction.getEntries(added.map((key) => layout.marksOf(reading).encode(key)));
  return { count: found.filter((mark) => mark === null).length, violations };
}

/** Returns the documents that lacked an entry. */
export async function addMissing(batch: Batch): Promise<{ added: Key[]; violations: IndexViolation[] }> {
  const { layout, transaction, index, repair } = batch;
  const documents = batch.rows.map((row) => ({ row, key: layout.documents.keys.decode(row.key) }));
  await transaction.prefetch(
    documents.flatMap(({ key, row }) => {
      const marker = row.expiresAtMs === 0 ? null : layout.keys.encode(leaseMarker(key));
      return [row.key, ...listEntryKeys(findEntryKeys(layout, index, key, row)), marker].filter((one) => one !== null);
    }),
  );
  const violations: IndexViolation[] = [];
  const added: Key[] = [];
  for (const { key, row } of documents) {
    let plan = await planMissing(batch, key, row);
    if (plan === null) continue;
    // At worst, a build adds an entry like those that expired documents leave behind.
    if ('duplicateOf' in plan || index.state === 'ready' || !expiresSoon(layout, row)) {
      const current = await transaction.getEntry(row.key);
      const isSame = current?.revision === row.revision && current.expiresAtMs === row.expiresAtMs;
      if (!isSame) plan = current && (await planMissing(batch, key, current));
    }
    if (plan === null) continue;
    if ('duplicateOf' in plan) violations.push(plan);
    else {
      added.push(key);
      if (repair) for (const mutation of plan) transaction.add(mutation);
    }
  }
  return { added, violations };
}

/** Returns null if the index lacks nothing for this document. */
async function planMissing(
  { layout, transaction, index, marks, isMarked = false }: Batch,
  key: Key,
  row: DecodedRow,
): Promise<readonly ClientMutation[] | IndexViolation | null> {
  let keys: EntryKeys;
  try {
    keys = encodeEntryKeys(layout, index, key, row);
  } catch (error) {
    if (!hasErrorCode(error, 'INVALID_ARGUMENT')) throw error;
    return { index: index.name, key, duplicateOf: null };
  }
  if (keys.read === null && keys.stored === null) return null;
  const isLeased = row.expiresAtMs !== 0 && (await transaction.getEntry(layout.keys.encode(leaseMarker(key)))) !== null;
  const value = encodeReference(key);
  const expiry = toExpiryOptions(isLeased ? undefined : toEntryTtlMs(findTtlMs(row)));
  const mutations: ClientMutation[] = [];
  for (const entryKey of listEntryKeys(keys)) {
    const entry = await transaction.getEntry(entryKey);
    const isTrusted = !isMarked || entryKey === keys.stored;
    if (isTrusted && entry?.value.equals(value) === true && (isLeased || findEndMs(entry) >= findEndMs(row))) continue;
    const owner =
      entry === null ? null : await findEntryOwner(layout, transaction, index, { key, keys, entryKey }, marks);
    if (owner?.isDuplicate === true) return { index: index.name, key, duplicateOf: owner.key };
    if (owner === null)
      mutations.push({ type: 'set', key: entryKey, tag: toEntryTag(keys, entryKey), value, ...expiry });
  }
  return mutations.length === 0 ? null : mutations;
}

async function removeStale(
  catalog: CollectionCatalog,
  { layout, transaction, index, rows, repair }: Batch,
): Promise<Findings> {
  const own = catalog.findReading(index);
  const hasOthers = index.readings?.some((one) => one !== own && one.fingerprint !== plainFingerprint) === true;
  const toDocumentKey = (entry: DecodedRow): Buffer => layout.documents.keys.encode(decodeReference(entry));
  const matches = (key: Buffer, entry: DecodedRow, row: DecodedRow | null): boolean =>
    isEntryOf(findEntryKeys(layout, index, decodeReference(entry), row), key, entry, hasOthers);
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

/** A batch that validated such rows would conflict for as long as the oldest ones keep expiring. */
export function expiresSoon(layout: CollectionLayout, row: DecodedRow): boolean {
  return findEndMs(row) < layout.documents.client.clusterTimeMs() + transactionLifetimeMsMax;
}

function findEndMs({ expiresAtMs }: DecodedRow): number {
  return expiresAtMs === 0 ? Infinity : expiresAtMs;
}

function buildError(
  layout: CollectionLayout,
  { name }: StoredIndex,
  violations: readonly IndexViolation[],
): SkerryError {
  const show = (key: Key): string => formatKey(layout.documents.keys.encode(key));
  const causes = violations
    .slice(0, violationsInMessageMax)
    .map(({ key, duplicateOf }) =>
      duplicateOf === null
        ? `${show(key)} has a value that cannot be indexed`
        : `${show(key)} duplicates ${show(duplicateOf)}`,
    );
  const remedy = 'change the documents in details.violations, and call collection() again';
  const hasDuplicate = violations.some(({ duplicateOf }) => duplicateOf !== null);
  const message = `${layout.describe(name)} was not built, because ${causes.join(', and ')}: ${remedy}`;
  return new SkerryError(hasDuplicate ? 'ALREADY_EXISTS' : 'FAILED_PRECONDITION', message, {
    details: { reason: 'INDEX_BUILD_FAILED', index: name, violations },
  });
}
